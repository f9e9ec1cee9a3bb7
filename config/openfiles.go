package config

import "syscall"

// OpenFiles returns how many files and connections this process may have open at the same time, as
// shown by "ulimit -n".
func OpenFiles() int {
	const unknown, enough = 1024, 1 << 20
	var limit syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit) != nil {
		return unknown
	}
	return int(min(limit.Cur, enough))
}
