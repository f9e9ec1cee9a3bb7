package nodestatus

import "embed"

// Source has the Go file that declares the types which are also part of a Node object. "wiberctl
// explain" shows their comments.
//
//go:embed nodestatus.go
var Source embed.FS
