package proc

// holder should return the process that listens on an address. On macOS it always returns 0,
// because finding that process requires privileges.
func holder(_, _ string) (pid int, command string) { return 0, "" }
