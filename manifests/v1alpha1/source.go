package v1alpha1

import "embed"

// Source has the Go files of this package. "wiberctl explain" shows the first paragraph of each
// field's comment, so write that for users, and put notes for Go programs in a second one.
//
//go:embed *.go
var Source embed.FS
