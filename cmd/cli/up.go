package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/wiber/wiber/cmd/internal/apiclient"
	"github.com/wiber/wiber/config"
	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/manifests"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// upOptions are the flags of up.
type upOptions struct {
	file         string
	detach, open bool
	withFaults   bool
}

// exitTimeout is how long a controller that is being shut down may take to exit.
const exitTimeout = time.Minute

// upCommand starts a cluster and prints its events.
func (a *app) upCommand() *cobra.Command {
	var o upOptions
	cmd := &cobra.Command{
		Use:   "up",
		Short: "Start a cluster and print its events",
		Long: `Starts a controller and a cluster, and prints their events. The cluster is that of the file
given with -f, or else of ./config/cluster.yaml, ./cluster.yaml or ./cluster.yml, or else a
built-in one with three nodes. By default it stores its data in .data in the current folder.

Ctrl-C stops all nodes and the controller; a second Ctrl-C leaves them running. Closing the
terminal stops them too.

With -d everything runs in the background: up returns when the cluster is ready, and
"wiberctl down" stops it.

If a controller is already running, up uses it and prints its events; Ctrl-C then stops
nothing. Without -f, up continues with the existing cluster.`,
		Example: `  wiberctl up
  wiberctl up -d
  wiberctl up -d -f cluster.yaml`,
		Args: noArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return orOtherPort(a.up(cmd.Context(), o))
		},
	}
	cmd.Flags().StringVarP(&o.file, "filename", "f", "", "the `file` to apply (default: ./"+config.ClusterFile+", ./cluster.yaml or ./cluster.yml, if there is no cluster yet)")
	cmd.Flags().BoolVarP(&o.detach, "detach", "d", false, "run in the background; return when the cluster is ready")
	cmd.Flags().BoolVar(&o.open, "open", false, "open the page in a browser when the cluster is ready")
	cmd.Flags().BoolVar(&o.withFaults, "allow-faults", false, `set spec.allowFaults, for "wiberctl create fault"; this restarts nodes that are running`)
	controllerFlags(cmd)
	return cmd
}

// up finds or starts the controller, applies the manifests and prints the events. If the controller
// runs in this process, up stops the controller and the nodes before it returns.
func (a *app) up(ctx context.Context, o upOptions) error {
	documents, err := a.upDocuments(ctx, o.file)
	if err != nil {
		return err
	}
	listen, err := a.settings.Listen()
	if err != nil {
		return err
	}
	s := a.controllerAt(baseOf(listen))
	who, err := s.Look(ctx)
	if err == nil {
		err = checkPort(s, who)
	}
	if err != nil {
		return err
	}
	if who == apiclient.Controller {
		a.warnOfUnusedFlags()
	}
	// up prints the events of all clusters that it applies, not only of the one in the settings.
	f := &follower{
		app: a, server: s.Unscoped(), upOptions: o, joins: who == apiclient.Controller && !o.detach, since: a.clock.Now(),
		clusters: clustersOf(documents), waiting: map[string]*waitingStart{}, down: map[string]string{},
	}
	host, _, _ := net.SplitHostPort(listen)
	f.loopback = who != apiclient.Controller && access.IsLoopback(ctx, host)
	if o.detach {
		return f.detached(ctx, s, who, listen, documents)
	}
	if who == apiclient.Controller {
		if _, err := f.begin(ctx, s, documents); err != nil {
			return err
		}
		return f.whileRead(ctx, func(ctx context.Context) error { return f.follow(ctx, f.stderr) })
	}

	if err := a.checkWritable(); err != nil {
		return err
	}
	options, err := a.controllerOptions()
	if err != nil {
		return err
	}
	if err := a.continueLastStart(&options); err != nil {
		return err
	}
	// Log only errors, because the controller's warnings are also printed as events.
	options.Logger = slog.New(slog.NewTextHandler(a.stderr, &slog.HandlerOptions{Level: slog.LevelError}))
	own := startController(options)
	defer own.cancel()
	stop := sync.OnceValues(func() (apiclient.Shutdown, error) { return stopOwn(s, own, nil) })
	// After a signal, stop the cluster from another goroutine, because the current goroutine may be
	// blocked writing output, as in "wiberctl up | less".
	defer context.AfterFunc(ctx, func() { _, _ = stop() })()
	running, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(own.exited, func() { cancel(context.Cause(own.exited)) })()
	err = f.run(running, s, documents)
	var exited *exitedError
	switch {
	case ctx.Err() != nil:
		err = nil // a signal is not an error
	case errors.As(context.Cause(running), &exited):
		if exited.err == nil { // "wiberctl down" stopped the controller
			fmt.Fprintln(a.stdout, "controller stopped")
		}
		return exited.err
	}
	fmt.Fprintln(a.stdout, "stopping all nodes; Ctrl-C again exits without waiting for them")
	done, failed := stop()
	a.printStopped(done)
	if failed == nil {
		a.forgetState(s)
		fmt.Fprintln(a.stdout, "controller stopped")
	}
	if f.existed && a.failed { // the file was refused
		fmt.Fprintf(a.stderr, "The cluster was not changed. To change or delete it, start it in the background first: %s up -d\n", programName(os.Args[0]))
	}
	return errors.Join(err, failed)
}

// run applies the documents to the controller that runs in this process, and prints the events
// until ctx ends.
func (f *follower) run(ctx context.Context, s *apiclient.Client, documents []manifests.Document) error {
	if err := awaitController(ctx, s); err != nil {
		return err
	}
	fmt.Fprintf(f.stdout, "controller started; the page is at %s\n", s.Base)
	_, err := f.begin(ctx, s, documents)
	if apiclient.RefusalCode(err) == http.StatusServiceUnavailable || errors.As(err, new(*apiclient.UnreachableError)) {
		// Another command, such as down, is shutting the controller down. Wait for it to exit.
		_ = pause(ctx, f.clock, exitTimeout)
	}
	if err != nil {
		return err
	}
	// Discard the notices about a lost connection. The controller runs in this process, so the
	// connection is lost only when the controller exits.
	return f.follow(ctx, io.Discard)
}

// begin applies the documents, or continues with the existing clusters. Without -f, the first cluster
// comes from firstDocuments instead. begin returns the names of the clusters.
func (f *follower) begin(ctx context.Context, s *apiclient.Client, documents []manifests.Document) (clusters []string, err error) {
	clusters, err = f.existing(ctx, documents)
	if err != nil {
		return nil, err
	}
	if f.file == "" && !f.existed {
		var source string
		if documents, source, err = firstDocuments(); err != nil {
			return nil, err
		}
		fmt.Fprintln(f.stdout, source)
		f.clusters = clustersOf(documents)
	}
	switch {
	case f.joins && clusters != nil:
		fmt.Fprintf(f.stdout, "a controller is already running at %s: following its cluster; to apply a file, use -f FILE\n", f.server.Base)
	case f.joins:
		fmt.Fprintf(f.stdout, "a controller is already running at %s: applying the cluster and following it\n", f.server.Base)
	case clusters != nil:
		fmt.Fprintf(f.stdout, "continuing with cluster %s; to apply a file, use -f FILE\n", strings.Join(clusters, ", "))
	}
	if clusters != nil && f.withFaults {
		return clusters, f.allowFaults(ctx, s, clusters)
	}
	if clusters != nil {
		return clusters, nil
	}
	for _, d := range documents {
		if cl, ok := d.Object.(*v1alpha1.Cluster); ok && f.withFaults {
			cl.Spec.AllowFaults = true
		}
	}
	if err := f.place(ctx, s, documents); err != nil {
		return nil, err
	}
	return clusterNames(documents), f.send(ctx, s, documents)
}

// existing decides whether up continues with the clusters that the controller already has. That is
// the case if no file was given with -f, the controller has clusters, and the built-in cluster is
// not among them. The result is then the names of those clusters. Otherwise the result is nil, and
// up must apply the documents.
func (f *follower) existing(ctx context.Context, documents []manifests.Document) (names []string, err error) {
	var there v1alpha1.ClusterList
	warnings, err := f.server.Read(ctx, http.MethodGet, apiclient.Path+"clusters", nil, &there)
	if err != nil {
		return nil, err
	}
	f.warn(warnings)
	f.existed = len(there.Items) > 0
	if i := slices.IndexFunc(there.Items, func(c v1alpha1.Cluster) bool { return c.Spec.IsSpread() }); i >= 0 && f.loopback {
		fmt.Fprintf(f.stderr, "Warning: cluster %s is on several machines, but the others cannot reach this controller; run \"wiberctl down\", and start again with --listen ADDRESS:PORT\n", there.Items[i].Name)
	}
	builtIn, ok := documents[0].Object.(*v1alpha1.Cluster)
	if !ok || f.file != "" || !f.existed {
		return nil, nil
	}
	f.warnOfOtherData(there.Items, builtIn.Spec.DataRoot)
	if warning := unappliedFile(there.Items); warning != "" {
		f.warn([]string{warning})
	}
	for _, c := range there.Items {
		if isSameCluster(&c, builtIn) {
			builtIn.Spec.DataRoot = c.Spec.DataRoot
			return nil, nil
		}
		names = append(names, c.Name)
	}
	f.clusters = nil
	return names, nil
}

// warnOfOtherData prints a warning if a running cluster keeps its data in a folder other than root.
// That happens, for example, if the cluster was started from another folder, or if the current
// folder is a copy of the one from which it was started. If root exists, a data root with another
// name was probably chosen in a manifest, and causes no warning.
func (f *follower) warnOfOtherData(clusters []v1alpha1.Cluster, root string) {
	own, missing := os.Stat(root)
	for _, c := range clusters {
		used, err := os.Stat(c.Spec.DataRoot)
		switch {
		case missing != nil && c.Spec.DataRoot != root:
			fmt.Fprintf(f.stderr, "Warning: using cluster %s, which runs already and has its data in %s; to start one in this folder, run \"wiberctl down\" first\n", c.Name, c.Spec.DataRoot)
		case missing == nil && err == nil && !os.SameFile(own, used) && filepath.Base(c.Spec.DataRoot) == filepath.Base(root):
			fmt.Fprintf(f.stderr, "Warning: cluster %s has its data in %s, not in %s; to use the data here, run \"wiberctl down\" first\n", c.Name, c.Spec.DataRoot, root)
		}
	}
}

// clustersOf returns the names of all clusters that the documents mention, either as a Cluster
// object or as the cluster of a topic.
func clustersOf(documents []manifests.Document) map[string]bool {
	all := map[string]bool{}
	for _, d := range documents {
		name := d.Object.Meta().Namespace
		if d.Object.Type().Kind == v1alpha1.KindCluster {
			name = d.Object.Meta().Name
		}
		if name != "" {
			all[name] = true
		}
	}
	return all
}

// upDocuments reads the file of -f, or else the built-in cluster.
func (a *app) upDocuments(ctx context.Context, file string) ([]manifests.Document, error) {
	if file == "" {
		return builtInDocuments()
	}
	documents, err := a.decode(ctx, []string{file})
	if err != nil {
		return nil, err
	}
	return prepare(documents)
}

// baseOf converts the address on which a controller listens into the URL at which this machine can
// reach that controller.
func baseOf(listen string) string {
	host, port, err := net.SplitHostPort(listen)
	if err != nil {
		return "http://" + listen
	}
	if ip := net.ParseIP(host); host == "" || ip != nil && ip.IsUnspecified() {
		host = "127.0.0.1"
	}
	if !access.IsLoopback(context.Background(), host) {
		return "https://" + net.JoinHostPort(host, port)
	}
	return "http://" + net.JoinHostPort(host, port)
}

// awaitController waits until the controller responds or ctx ends.
func awaitController(ctx context.Context, s *apiclient.Client) error {
	return until(ctx, s.Clock, func() bool {
		who, _ := s.Look(ctx)
		return who == apiclient.Controller
	})
}

// stopOwn stops the controller that runs in this process, and its nodes.
func stopOwn(s *apiclient.Client, own *ownController, query url.Values) (done apiclient.Shutdown, err error) {
	if awaitController(own.exited, s) == nil {
		done, err = s.Shutdown(context.Background(), query)
	}
	own.cancel()
	<-own.exited.Done()
	if exited := errors.Unwrap(context.Cause(own.exited)); !errors.Is(exited, context.Canceled) {
		err = errors.Join(err, exited)
	}
	return done, err
}

// programName returns the command with which the user can run this program again. That is normally
// arg0. Under "go run", arg0 is a temporary file, so the result is a "go run" command.
func programName(arg0 string) string {
	if strings.Contains(arg0, string(filepath.Separator)+"go-build") {
		return "go run ./cmd/wiberctl"
	}
	return arg0
}
