package dataroot

import (
	"io/fs"
	"slices"
	"strings"
)

// systemFiles are what file systems, file servers and file managers create in a folder, apart from
// hidden files.
var systemFiles = []string{"lost+found", "System Volume Information", "$RECYCLE.BIN", "Thumbs.db", "desktop.ini", "@eaDir", "#recycle", "#snapshot"}

// Incidental reports whether a folder counts as empty although it has a file with this name. That
// is true of hidden files such as .DS_Store, and of others that appear without a user's doing, such
// as lost+found on a new disk.
func Incidental(name string) bool {
	return strings.HasPrefix(name, ".") || slices.ContainsFunc(systemFiles, func(s string) bool { return strings.EqualFold(s, name) })
}

// Empty reports whether all entries of a folder are incidental.
func Empty(entries []fs.DirEntry) bool {
	return !slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return !Incidental(e.Name()) })
}
