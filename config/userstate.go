package config

import (
	"os"
	"path/filepath"
	"syscall"
)

// UserState is the folder in which commands remember things that belong to no working folder:
// wiber in $XDG_STATE_HOME, or else in ~/.local/state. It may not exist yet. The result is empty if
// the user has no home folder, or if it belongs to another user, as it may under sudo.
func (c *Config) UserState() string {
	base, below := os.Getenv("XDG_STATE_HOME"), "wiber"
	if !filepath.IsAbs(base) {
		base, below = os.Getenv("HOME"), ".local/state/wiber"
	}
	if st, err := os.Stat(base); err != nil || !filepath.IsAbs(base) || int(st.Sys().(*syscall.Stat_t).Uid) != os.Geteuid() {
		return ""
	}
	return filepath.Join(base, below)
}
