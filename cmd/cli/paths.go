package cli

import (
	"os"
	"strings"

	"github.com/wiber/wiber/config"
)

// outputPath expands a leading ~ in an argument, which the shell does not do inside quotes. It
// refuses a path that begins with ~user or a variable.
func outputPath(path string) (string, error) {
	if !strings.HasPrefix(path, "~") && !strings.HasPrefix(path, "$") {
		return path, nil
	}
	return config.Path(path)
}

// inputPath is like outputPath, but returns the path as it is if only that exists.
func inputPath(path string) (string, error) {
	exists := func(path string) bool {
		_, err := os.Stat(path)
		return err == nil
	}
	expanded, err := outputPath(path)
	if (err != nil || !exists(expanded)) && exists(path) {
		return path, nil
	}
	return expanded, err
}
