// Package promises tests the two promises to users: a program that was written against a release
// keeps working, and data that a release has stored opens, whole, in every later one.
//
// It contains only tests. The folder testdata has two kinds of files for a release, both recorded
// from the release itself and never edited: COMMIT.txt lists what it offered, and COMMIT.tar.gz has
// a data root, backups, and the release's answers about them. To add a release:
//
//	make record-release COMMIT=0ee8579d
//
// Go names are compared by .ci/apidiff. Start reading at TestListsOnlyGrow and
// TestReleasedDataRootsOpen.
package promises
