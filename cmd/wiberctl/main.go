// Command wiberctl is Wiber's only binary. It contains the command-line client, the controller
// ("wiberctl controller") and the node ("wiberctl node"). The implementation is in package cli.
package main

import (
	"os"

	"github.com/wiber/wiber/cmd/cli"
)

func main() {
	os.Exit(cli.Main(os.Args[1:], os.Stdin, os.Stdout, os.Stderr))
}
