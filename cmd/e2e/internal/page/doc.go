// Package page tests the web page in a browser, against a fake controller. It builds no program and
// starts no node; the tests that do are in cmd/e2e.
//
// It contains only tests. Start reading at fakeController.
package page
