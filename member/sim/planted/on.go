//go:build planted

package planted

import "os"

// Bug is the name of the planted bug.
var Bug = os.Getenv("WIBER_PLANTED_BUG")
