//go:build planted

package proc

// In a build with planted bugs, nodes get the bug of the process that starts them.
func init() { Inherited = append(Inherited, "WIBER_PLANTED_BUG") }
