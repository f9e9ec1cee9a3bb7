package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/wiber/wiber/cmd/internal/scratch"
	"github.com/wiber/wiber/config"
	"github.com/wiber/wiber/config/dataroot"
	"github.com/wiber/wiber/config/key"
	"github.com/wiber/wiber/controller"
	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/manifests"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// controllerCommand runs a controller.
func (a *app) controllerCommand() *cobra.Command {
	var detach bool
	var file, statefulSet, temporary string
	cmd := &cobra.Command{
		Use:   "controller",
		Short: "Run only the controller",
		Long: `Runs the controller in the foreground. Ctrl-C stops the controller but not the nodes.
Only one controller can use a state folder. With -d it runs in the background, and
"wiberctl down" stops it and the nodes of this machine.

For a cluster on several machines, run a controller on each, all with the same port and
the same key. Then apply the cluster on any of them; the controllers pass it on.

A controller runs the nodes whose host is an address of its machine, and observes the
others. With -f it applies a file when it starts and whenever the file changes. Use this
for the page and the HTTP API of nodes that Kubernetes or systemd runs. In a Pod,
--statefulset also adds and removes nodes when the replica count of that StatefulSet changes.

With --read-only the page has no buttons and the HTTP API refuses all changes, so that
you can share the address. Create the clusters first, with "wiberctl up" or "wiberctl
apply". To make changes, restart the controller without the flag; the nodes keep running.`,
		Example: `  wiberctl controller -d --listen 10.0.0.1:8080 --key-file wiber.key
  wiberctl controller --read-only --listen 0.0.0.0:8080 --allowed-hosts demo.example`,
		Args: noArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if temporary != "" {
				return scratch.Serve(cmd.Context(), temporary, version())
			}
			options, err := a.controllerOptions()
			if err != nil {
				return err
			}
			if options.File, err = followedFile(file); err != nil {
				return usage(cmd, err)
			}
			if statefulSet != "" {
				if options.File == nil || detach {
					return usage(cmd, errors.New("--statefulset needs -f FILE, and cannot be used with -d"))
				}
				address, account, err := a.settings.Kubernetes()
				if err != nil {
					return fmt.Errorf("--statefulset: %w", err)
				}
				options.File.StatefulSet = &controller.StatefulSet{Name: statefulSet, APIServer: address, Account: account}
			}
			if detach {
				return a.detachController(cmd.Context(), options)
			}
			if err := a.continueLastStart(&options); err != nil {
				return err
			}
			out := a.stderr
			if console := a.controllerConsole(options.State); console != nil {
				out = console
				defer console.watch(a.clock)()
			}
			options.Logger = slog.New(slog.NewTextHandler(out, nil))
			return controller.Run(cmd.Context(), options)
		},
	}
	controllerFlags(cmd)
	scratchFlag(cmd, &temporary)
	cmd.Flags().BoolVarP(&detach, "detach", "d", false, "run in the background; return when the controller responds")
	cmd.Flags().Bool(config.ReadOnly, false, "refuse all changes, and show the page without buttons")
	cmd.Flags().StringVarP(&file, filenameFlag, "f", "", "apply this `file` or folder, now and whenever it changes")
	cmd.Flags().StringVar(&statefulSet, "statefulset", "", "scale the cluster of -f with the Kubernetes StatefulSet of this `name`")
	complete(cmd, "statefulset", cobra.NoFileCompletions)
	return cmd
}

// followedFile handles the flag -f of "wiberctl controller". It returns the file or folder that the
// controller applies at its start and after each change. It returns nil if path is empty.
func followedFile(path string) (*controller.File, error) {
	if path == "" {
		return nil, nil
	}
	if path == "-" {
		return nil, errors.New("-f needs a file or a folder, because the controller reads it repeatedly")
	}
	path, err := config.Path(path)
	if err != nil {
		return nil, err
	}
	return &controller.File{Name: path, Read: func() ([]manifests.Document, error) {
		documents, err := manifests.Decode([]string{path}, nil)
		if err != nil {
			return nil, err
		}
		return prepare(documents)
	}}, nil
}

// controllerFlags adds the flags of every command that runs a controller.
func controllerFlags(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.String(config.Listen, "", "the `address` to listen on (default 127.0.0.1:8080, or with GATEWAY_PORT that port)")
	flags.String(config.State, "", "the `folder` in which the controller keeps its state (default .data/controller)")
	flags.String(config.KeyFile, "", "the `file` with the key that the nodes share; controllers on several machines need the same key (default: the file that was last used with this state folder, or a new key in it)")
	flags.String(config.UIDir, "", "serve the web page from this `folder`, such as ui/web, instead of the built-in page")
	accessFlags(cmd)
}

// accessFlags adds the flags of every command that serves HTTP.
func accessFlags(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.String(config.AllowedHosts, "", "additional host `names`, separated by commas, that requests may use; IP addresses, localhost and the names in the cluster's file are always allowed")
	flags.String(config.AllowedOrigins, "", "web `sites` whose pages may use the HTTP API, separated by commas, such as https://ops.example")
	flags.String(config.TLSCert, "", "the PEM `file` with your own certificate for clients, reloaded when it changes (default: for a controller the one that was last used with this state folder; otherwise, or if empty, a certificate derived from the cluster's key)")
	flags.String(config.TLSKey, "", "the PEM `file` with the private key of --tls-cert")
	complete(cmd, config.AllowedHosts, cobra.NoFileCompletions)
	complete(cmd, config.AllowedOrigins, cobra.NoFileCompletions)
}

// controllerOptions returns the options of a controller, without a logger. As a side effect, it
// sets the mode of the key file to 0600 if other users can read the file.
func (a *app) controllerOptions() (controller.Options, error) {
	o := controller.Options{Clock: a.clock, Version: version()}
	err := cmp.Or(
		set(&o.State, a.stateFolder),
		set(&o.Listen, a.settings.Listen),
		set(&o.KeyFile, a.settings.KeyFile),
		set(&o.AllowedHosts, a.settings.AllowedHosts),
		set(&o.AllowedOrigins, a.settings.AllowedOrigins),
		set(&o.Certificate, a.ownCertificate),
		set(&o.UIDir, a.settings.UIDir),
		set(&o.ReadOnly, a.settings.ReadOnly),
		set(&o.Executable, os.Executable),
		set(&o.DefaultCluster, builtInCluster),
	)
	o.FindFile = findClusterFile
	if err == nil {
		a.resumeOrphans(context.Background(), &o)
		err = cmp.Or(controller.CheckState(o.State), scratch.CheckState(o.State)) // before a log file is opened there
	}
	if was, changed := key.MakePrivate(o.KeyFile); changed {
		fmt.Fprintf(a.stderr, "changed the mode of %s from %04o to 0600, so that other users cannot read the key\n", o.KeyFile, was)
	}
	return o, err
}

// set calls read and stores the result in *to.
func set[T any](to *T, read func() (T, error)) (err error) {
	*to, err = read()
	return err
}

// stateFolder returns the absolute path of the controller's state folder.
func (a *app) stateFolder() (string, error) {
	state, err := a.settings.State()
	if err != nil {
		return "", err
	}
	if state, err = filepath.Abs(state); err != nil {
		return "", fmt.Errorf("make --state absolute: %w", err)
	}
	if err := dataroot.Check(state); err != nil {
		return "", fmt.Errorf("the state folder %w", err)
	}
	return state, nil
}

// controllerConsole returns a writer that writes to controller.log and rotates that file when it
// grows too large. This applies only if standard error is redirected to controller.log, as it is
// for a background controller. Otherwise the result is nil.
func (a *app) controllerConsole(state string) *console {
	path := filepath.Join(state, controllerLog)
	if out, ok := a.stderr.(*os.File); ok && proc.HasName(out, path) {
		return &console{out: out, path: path, limit: proc.LogBytes}
	}
	return nil
}

// checkWritable is for commands that start a controller. It returns an error if the settings would
// make the controller read-only.
func (a *app) checkWritable() error {
	readOnly, err := a.settings.ReadOnly()
	if !readOnly || err != nil {
		return err
	}
	return fmt.Errorf("%s: a read-only controller cannot create or stop clusters; set WIBER_READ_ONLY=false for this command, or run \"wiberctl controller\" for clusters that exist", a.settings.From(config.ReadOnly))
}

// builtInCluster returns the default cluster, whose manifest is compiled into wiberctl. The result
// is ready to be applied.
func builtInCluster() (*v1alpha1.Cluster, error) {
	documents, err := builtInDocuments()
	if err != nil {
		return nil, err
	}
	return documents[0].Object.(*v1alpha1.Cluster), nil
}

func builtInDocuments() ([]manifests.Document, error) {
	documents, err := manifests.DecodeBytes(config.ClusterFile, config.ClusterYAML())
	if err != nil {
		return nil, err
	}
	return prepare(documents)
}

// ownController is a controller that runs in this process.
type ownController struct {
	cancel context.CancelFunc
	exited context.Context // done when the controller has exited; the cause is an *exitedError
}

func startController(options controller.Options) *ownController {
	ctx, cancel := context.WithCancel(context.Background())
	exited, exit := context.WithCancelCause(context.Background())
	go func() { exit(&exitedError{controller.Run(ctx, options)}) }()
	return &ownController{cancel, exited}
}

// exitedError means that the controller running in this process has exited. err is the reason, or
// nil after a normal shutdown.
type exitedError struct{ err error }

func (e *exitedError) Error() string { return "the controller exited" }

func (e *exitedError) Unwrap() error { return e.err }
