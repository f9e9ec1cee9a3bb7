package nodestatus

import (
	"crypto/sha256"
	"fmt"
	"io"
	"os"
	"runtime"
)

// buildIDBytes is the length of the start of a Go program that contains its build id.
const buildIDBytes = 64 << 10

// BuildOf returns the value of Process.Build for a program of this platform, such as
// "linux/amd64 3f2a9c1d". It reads only the start of the file, and returns "" if it cannot.
func BuildOf(path string) string {
	f, err := os.Open(path)
	if err != nil {
		return ""
	}
	defer f.Close()
	start, err := io.ReadAll(io.LimitReader(f, buildIDBytes))
	if err != nil {
		return ""
	}
	sum := sha256.Sum256(start)
	return fmt.Sprintf("%s/%s %x", runtime.GOOS, runtime.GOARCH, sum[:4])
}
