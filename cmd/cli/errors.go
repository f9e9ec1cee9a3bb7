package cli

import (
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
)

// serverError is a refusal by the controller, with the reason and message of the response. It
// is printed as kubectl prints it.
type serverError struct {
	Code    int    // HTTP status
	Reason  string // NotFound, Conflict, Invalid, …
	Message string
}

func (e *serverError) Error() string {
	return fmt.Sprintf("Error from server (%s): %s", e.Reason, e.Message)
}

// refusalCode returns the HTTP status if err is a refusal by the controller, otherwise 0.
func refusalCode(err error) int {
	if refused := new(serverError); errors.As(err, &refused) {
		return refused.Code
	}
	return 0
}

// usageError is a mistake in the command's arguments or flags.
type usageError struct {
	command string
	err     error
}

func (e *usageError) Error() string {
	return fmt.Sprintf("%v\nSee '%s --help' for usage.", e.err, e.command)
}

// helpArgumentKey names a command annotation. Its value is appended to the command's name in the
// hint "See '... --help' for usage". For example, " topic" gives "wiberctl create topic --help".
const helpArgumentKey = "wiber.dev/help-argument"

// usage returns err as a mistake in the use of a command. It returns nil if err is nil.
func usage(cmd *cobra.Command, err error) error {
	if err == nil {
		return nil
	}
	return &usageError{cmd.CommandPath() + cmd.Annotations[helpArgumentKey], err}
}

func (e *usageError) Unwrap() error { return e.err }

// errInterrupted means that a signal stopped a command before it was complete.
var errInterrupted = errors.New("interrupted")

// silentError makes a command fail after the reason has already been printed. If status is 0, the
// command's usual error status is used.
type silentError struct{ status int }

func (silentError) Error() string { return "already reported" }

func (e silentError) ExitCode() int { return e.status }

// errorStatusKey is the annotation that sets a command's exit status for errors. diff needs it,
// because its status 1 means that there are differences.
const errorStatusKey = "wiber.dev/error-status"

// errorStatus returns the exit status of a command's errors.
func errorStatus(cmd *cobra.Command) int {
	if status, err := strconv.Atoi(cmd.Annotations[errorStatusKey]); err == nil {
		return status
	}
	return 1
}

// exitCoder is implemented by errors with an exit status of their own, such as that of a node
// that must not be restarted.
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
	if refusalCode(err) == 0 {
		text = "error: " + text
	}
	fmt.Fprintln(w, text)
}

// fail prints an error about one of several objects and records it. The command continues with the
// other objects and returns a.failure() at the end.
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
