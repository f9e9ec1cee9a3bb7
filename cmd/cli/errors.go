package cli

import (
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/wiber/wiber/cmd/internal/apiclient"
)

// usageError is a mistake in the command's arguments or flags.
type usageError struct {
	command string
	err     error
}

func (e *usageError) Error() string {
	return fmt.Sprintf("%v\nSee '%s --help' for usage.", e.err, e.command)
}

// helpArgumentKey is a key in the Annotations of a cobra command. The annotation's value is
// appended to the command's name in the hint "See '... --help' for usage". For example, the value
// " topic" (with a leading space) gives "wiberctl create topic --help".
const helpArgumentKey = "wiber.dev/help-argument"

// usage wraps err in a usageError, whose message points to the help of cmd. It returns nil if err
// is nil.
func usage(cmd *cobra.Command, err error) error {
	if err == nil {
		return nil
	}
	return &usageError{cmd.CommandPath() + cmd.Annotations[helpArgumentKey], err}
}

func (e *usageError) Unwrap() error { return e.err }

// errInterrupted means that a signal stopped a command before it was complete.
var errInterrupted = errors.New("interrupted")

// silentError makes a command fail without printing anything, because the reason has already been
// printed. status is the exit status; 0 selects the status that the command uses for other errors.
type silentError struct{ status int }

func (silentError) Error() string { return "already reported" }

func (e silentError) ExitCode() int { return e.status }

// errorStatusKey is a key in the Annotations of a cobra command. The annotation's value is the
// status with which the command exits after an error, instead of 1. "wiberctl diff" needs this,
// because there status 1 means that differences were found.
const errorStatusKey = "wiber.dev/error-status"

// errorStatus returns the status with which cmd exits after an error.
func errorStatus(cmd *cobra.Command) int {
	if status, err := strconv.Atoi(cmd.Annotations[errorStatusKey]); err == nil {
		return status
	}
	return 1
}

// exitCoder is implemented by errors that determine the exit status. For example, a node exits with
// a special status if it must not be restarted.
type exitCoder interface{ ExitCode() int }

// report prints err, if any, and returns the exit status. status is the default for errors without
// their own exit code.
func report(w io.Writer, err error, status int) int {
	if err == nil {
		return 0
	}
	var coder exitCoder
	if errors.As(err, &coder) && coder.ExitCode() > 0 {
		status = coder.ExitCode()
	}
	if errors.As(err, &silentError{}) {
		return status
	}
	printError(w, err)
	return status
}

// printError prints an error, with the prefix "error: " unless it is a refusal by the
// controller.
func printError(w io.Writer, err error) {
	text := strings.TrimRight(err.Error(), "\n")
	if apiclient.RefusalCode(err) == 0 {
		text = "error: " + text
	}
	fmt.Fprintln(w, text)
}

// fail is for commands that work on several objects. It prints the error for one object and records
// that there was a failure. The command then continues with the other objects and returns
// a.failure() at the end.
func (a *app) fail(err error) {
	a.failed = true
	printError(a.stderr, err)
}

// failure returns an error if fail was called.
func (a *app) failure() error {
	if a.failed {
		return silentError{}
	}
	return nil
}
