package server

import (
	"net/http"
	"testing"
)

func TestMain(m *testing.M) {
	// Closing an httptest.Server closes the idle connections of http.DefaultTransport, which can
	// fail a request of another test.
	http.DefaultClient.Transport = http.DefaultTransport.(*http.Transport).Clone()
	m.Run()
}
