//go:build !planted

package planted

// Bug is the name of the planted bug. It is empty in normal builds.
const Bug = ""
