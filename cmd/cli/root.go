// Package cli implements the wiberctl command line. Most commands use the controller's HTTP API or
// the nodes' client ports (topics/client). The commands up, controller and node run a controller or
// a node in this process.
//
// Arguments, output, errors and exit statuses follow kubectl where possible. Errors are printed to
// standard error as "error: …" or "Error from server (Reason): …". The exit status is 0 on success
// and 1 after an error, with these exceptions: a node exits with 78 if it must not be restarted and
// with 75 if it was asked to restart, diff exits with 1 if there are differences and 2 after an
// error, and run has the status of its command, or 125 to 127 if that was not run.
//
// If standard output is closed, read-only commands exit early. Commands that change something still
// complete the change.
//
// Other packages do much of the work: package manifests validates manifests, package config provides
// the settings, package apiclient sends the API requests, and package controller handles them. Start
// reading at Main, then at app.root.
package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/wiber/wiber/cmd/internal/apiclient"
	"github.com/wiber/wiber/config"
	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/timesvc"
)

// Main runs a command line and returns the exit status. args does not include the program's name.
// The first SIGINT, SIGTERM or SIGHUP cancels the command. A further SIGINT or SIGTERM terminates
// the process.
func Main(args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	ctx := context.Background()
	if !signal.Ignored(syscall.SIGHUP) { // nohup ignores SIGHUP; keep it that way
		// This handler is never removed, because closing a terminal sends SIGHUP more than once.
		ctx, _ = signal.NotifyContext(ctx, syscall.SIGHUP)
	}
	ctx, stop := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
	// After the first signal, restore the default handling so that a second signal terminates the
	// process.
	//
	// Do not defer stop. That would restore the default handling as soon as the command returns,
	// and a signal at that moment would kill the process and change its exit status.
	context.AfterFunc(ctx, stop)
	// Catch SIGPIPE, so that a write to a closed standard output does not terminate the process.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)

	clock := timesvc.NewSystem(timesvc.Skew{})
	a := &app{stdin: stdin, stdout: newOutput(stdout, clock), stderr: stderr, clock: clock}
	a.http = &http.Client{Transport: &access.Transport{Login: a.login, Base: a.newTransport()}, CheckRedirect: refuseRedirect}
	root := a.root()
	args, err := optionalValues(root, args)
	if err != nil {
		return report(stderr, err, 1)
	}
	root.SetArgs(args)
	cmd, err := root.ExecuteContextC(ctx)
	if cause := context.Cause(ctx); cause != nil && errors.Is(err, cause) {
		err = errInterrupted
	}
	lost := a.stdout.close()
	status := max(report(stderr, suggestCommand(err), errorStatus(cmd)), report(stderr, lost, errorStatus(cmd)))
	if err != nil && a.launched != nil {
		a.launched.stopIfEmpty(stderr)
	}
	return status
}

// app contains the state of a command.
type app struct {
	stdin  io.Reader
	stdout *output
	stderr io.Writer
	clock  timesvc.Clock
	http   *http.Client
	// passwordNeeded is set once a server has asked for a password. On macOS, servers always ask.
	passwordNeeded atomic.Bool

	settings *config.Config // set by readSettings before a command runs
	// output is the output format from -o or the settings. It is empty if none is set, or if the
	// command does not support the format.
	output string
	// cluster is the value of the --cluster flag. Unlike settings.Cluster, it ignores the
	// environment and the settings file.
	cluster    string
	showLabels bool                // the flag --show-labels
	launched   *launched           // the controller that the command has started in the background, if any
	surveyor   *apiclient.Surveyor // set if --nodes replaces the controller; see directFlag
	yes        bool                // the flag --yes
	failed     bool                // whether app.fail has reported an error for any object
}

// outputsKey is the key of an annotation on cobra commands. The annotation's value lists the -o
// formats that the command supports, separated by spaces.
const outputsKey = "wiber.dev/outputs"

// root returns the command tree.
func (a *app) root() *cobra.Command {
	root := &cobra.Command{
		Use:   "wiberctl",
		Short: "Run and use a Wiber cluster",
		Long: `wiberctl runs and manages a Wiber cluster. To get started, run "wiberctl up": it starts three
nodes on this machine and prints the address of the web page.`,
		Version: versionText(),
		// Args is left unset, so that cobra reports an unknown command before any unknown flags.
		SilenceErrors:     true,
		SilenceUsage:      true,
		PersistentPreRunE: func(cmd *cobra.Command, _ []string) error { return a.readSettings(cmd) },
		RunE:              func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	root.SetVersionTemplate("{{.Version}}")
	root.CompletionOptions.DisableDefaultCmd = true
	// Keep the commands in the order given below, so that the help lists the most common ones
	// first.
	cobra.EnableCommandSorting = false
	root.SetIn(a.stdin)
	root.SetOut(a.stdout)
	root.SetErr(a.stderr)
	root.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		return usage(cmd, suggestFlag(cmd, flagError(err), ""))
	})

	// Package config reads these flags, along with the environment and the settings file.
	flags := root.PersistentFlags()
	flags.String(config.Server, "", "the controller's `URL` (default http://127.0.0.1:8080, or with GATEWAY_PORT that port)")
	flags.String(config.KeyFile, "", "the `file` with the cluster's key (default: the one that the controller uses)")
	flags.String(config.CAFile, "", "the `file` with the certificates to trust, as \"wiberctl certificate\" prints them; not needed with the cluster's key")
	flags.String(config.Cluster, "", "the `name` of the cluster (default: the only one, or the one named default)")
	flags.StringP(config.Output, "o", "", "output `format`: wide, json, yaml, name, value or jsonpath=…; supported formats depend on the command")
	flags.Bool(config.NoHeaders, false, "print tables without the header line")

	// Define --version here, because cobra's own definition would also add the shorthand -v.
	root.Flags().Bool("version", false, "print the version of this program")

	help := helpCommand()
	root.SetHelpCommand(help)
	for _, g := range []struct {
		title    string
		commands []*cobra.Command
	}{
		{"Clusters and topics:", []*cobra.Command{a.upCommand(), a.downCommand(), a.runCommand(), a.applyCommand(), a.diffCommand(), a.editCommand(), a.patchCommand(), a.scaleCommand(), a.createCommand(), a.deleteCommand(), a.rolloutCommand(), a.recoverCommand()}},
		{"Messages:", []*cobra.Command{a.pubCommand(), a.subCommand(), a.historyCommand(), a.resetCommand(), a.backupCommand(), a.restoreCommand(), a.migrateCommand(), a.benchCommand(), a.verifyCommand()}},
		{"Status and logs:", []*cobra.Command{a.statusCommand(), a.whyCommand(), a.topCommand(), a.getCommand(), a.describeCommand(), a.explainCommand(), a.eventsCommand(), a.logsCommand(), a.timeCommand(), a.waitCommand()}},
		{"Single nodes:", []*cobra.Command{a.stopCommand(), a.startCommand(), a.restartCommand(), a.killCommand()}},
		{"Other:", []*cobra.Command{a.controllerCommand(), a.nodeCommand(), a.passwordCommand(), a.certificateCommand(), a.completionCommand(), a.versionCommand(), help}},
	} {
		root.AddGroup(&cobra.Group{ID: g.title, Title: g.title})
		for _, cmd := range g.commands {
			cmd.GroupID = g.title
			root.AddCommand(cmd)
		}
	}
	a.completions(root)
	for _, cmd := range root.Commands() {
		if check := cmd.Args; check != nil {
			cmd.Args = func(cmd *cobra.Command, args []string) error { return usage(cmd, check(cmd, args)) }
		}
	}
	return root
}

// helpCommand prints the help of a command: "wiberctl help pub" is "wiberctl pub --help".
func helpCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "help [COMMAND]",
		Short: "Show help for a command",
		Args:  arguments(0, 1, "", "one command at a time"),
		ValidArgsFunction: func(cmd *cobra.Command, args []string, _ string) (names []string, _ cobra.ShellCompDirective) {
			for _, c := range cmd.Root().Commands() {
				if len(args) == 0 && !c.Hidden {
					names = append(names, c.Name())
				}
			}
			return names, noFiles
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			about, _, err := cmd.Root().Find(args)
			if err != nil {
				return err
			}
			about.InitDefaultHelpFlag()
			return about.Help()
		},
	}
}

// readSettings sets up a.settings and checks -o. Other settings are checked when they are used.
func (a *app) readSettings(cmd *cobra.Command) error {
	given := map[string]string{}
	cmd.Flags().Visit(func(f *pflag.Flag) { given[f.Name] = f.Value.String() })
	a.settings, a.cluster = config.New(given), given[config.Cluster]
	if err := a.readDirectFlag(cmd); err != nil {
		return err
	}
	output, err := a.settings.Output()
	// An error can only come from the settings file. It is ignored here, and the command uses its
	// default format.
	if output == "" || err != nil {
		return nil
	}
	known := strings.Fields(cmd.Annotations[outputsKey])
	kind, _, _ := strings.Cut(output, "=")
	switch {
	case slices.Contains(known, kind):
		a.output = output
		return nil
	case given[config.Output] == "": // the format is not from -o, so ignore it if unsupported
		return nil
	case len(known) == 0:
		err = fmt.Errorf("%s does not support -o", cmd.CommandPath())
	default:
		err = fmt.Errorf("-o %s: %s supports %s", output, cmd.CommandPath(), strings.Join(known, ", "))
	}
	return usage(cmd, err)
}

// controller returns a client for the configured controller. If the settings are invalid, every
// request of that client fails with an error that says so.
func (a *app) controller() *apiclient.Client {
	base, err := a.settings.Server()
	s := a.controllerAt(base)
	if err != nil {
		s.Err = err
	}
	s.Instead = a.surveyor
	return s
}

// controllerAt returns a client of the controller at a URL.
func (a *app) controllerAt(base string) *apiclient.Client {
	cluster, err := a.settings.Cluster()
	return &apiclient.Client{Base: base, Cluster: cluster, HTTP: a.http, Clock: a.clock, Err: err}
}

// nodeClient returns a client of a node's HTTP port.
func (a *app) nodeClient(n v1alpha1.NodeSpec) *apiclient.Client {
	return a.controllerAt("http://" + net.JoinHostPort(n.Host, strconv.Itoa(n.HTTPPort))).Unscoped()
}
