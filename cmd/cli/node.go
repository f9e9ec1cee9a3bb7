package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/wiber/wiber/cmd/internal/scratch"
	"github.com/wiber/wiber/config"
	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/config/dataroot"
	"github.com/wiber/wiber/config/key"
	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/manifests"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/member"
	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/topics/nodefile"
)

// nodeFlags are the flags of node.
type nodeFlags struct {
	id, config      string
	scratch         string
	bootstrap, join []string
	rescue          bool
}

// nodeCommand runs a node.
func (a *app) nodeCommand() *cobra.Command {
	var f nodeFlags
	cmd := &cobra.Command{
		Use:   "node --id NODE",
		Short: "Run one node without a controller",
		Long: `Runs one node of a cluster in the foreground, without a controller. Its output goes to the
terminal and to <data root>/<node>/logs/console.log. Ctrl-C or SIGTERM drains and stops the
node. If the cluster would lose its majority, the node first keeps serving for up to 70% of
the cluster's terminationGracePeriod; a second signal terminates it at once.
Exit status 78 means that the node cannot run until you fix the problem that is described
in its last lines of output. Exit status 75 means that "wiberctl restart" has asked for a
restart from another machine. The node reloads spec.access and spec.livenessTimeout when the
file changes; other settings need a restart.

To add a node to a running cluster, list it in the file, start it with --join, and run
"wiberctl apply -f FILE --nodes HOST:PORT". A node that is removed in this way exits with 0
when the cluster no longer needs it. Until then it can be restarted, although the file no
longer lists it.

The nodes of a cluster authenticate each other with a shared key. Nodes on one machine use
the key in .data/controller, as does the controller. The data root gets a link to it, for
nodes and controllers that start in other folders. For nodes on several machines, create
a key file with "openssl rand -hex 32", copy it to each machine, and specify it with
--key-file.`,
		Example: `  wiberctl node --id n1
  wiberctl node --id n2 --config cluster.yaml --data-root /var/lib/wiber --key-file wiber.key
  wiberctl node --id n4 --config cluster.yaml --join 127.0.0.1:9201`,
		Args: noArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if f.id == "" {
				return usage(cmd, errors.New("specify a node: --id NODE"))
			}
			if err := checkJoin(f); err != nil {
				return usage(cmd, err)
			}
			if f.scratch != "" {
				detach, err := scratch.Attach(f.scratch)
				if err != nil {
					return err
				}
				defer detach()
			}
			named := cmd.Flags().Changed("config")
			if !named {
				if file := findClusterFile(); file != nil {
					f.config, named = file.Name, true
					fmt.Fprintf(a.stderr, "using %s\n", file.Name)
				}
			}
			return a.node(cmd.Context(), f, named)
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&f.id, "id", "", "the id of the `node` to run")
	flags.StringVar(&f.config, "config", config.ClusterFile, "the `file` that declares the cluster; if the default one does not exist, ./cluster.yaml, ./cluster.yml or the built-in cluster is used")
	flags.String(config.DataRoot, "", "the `folder` that contains the nodes' folders (default: the dataRoot of the cluster)")
	flags.String(config.KeyFile, "", "the `file` with the key of the cluster's nodes (default: the one that the controller uses)")
	accessFlags(cmd)
	scratchFlag(cmd, &f.scratch)
	flags.StringSliceVar(&f.bootstrap, "bootstrap", nil, "form the cluster as soon as these `nodes` respond, without waiting for the others")
	flags.StringSliceVar(&f.join, "join", nil, "join the cluster of the nodes with these peer `addresses` (host:peerPort), and never form a new one")
	flags.BoolVar(&f.rescue, "rescue", false, "run alone and read-only for \"backup --node\", with all messages in the node's log, even unacknowledged ones")
	return cmd
}

func checkJoin(f nodeFlags) error {
	if len(f.join) > 0 && len(f.bootstrap) > 0 {
		return errors.New("--join and --bootstrap cannot be used together: a node either joins a cluster or forms one")
	}
	for _, address := range f.join {
		host, port, _ := net.SplitHostPort(address)
		if n, err := strconv.ParseUint(port, 10, 16); host == "" || n == 0 || err != nil {
			return fmt.Errorf("--join %s: expected the host and peer port of a node, such as 127.0.0.1:9201", address)
		}
	}
	return nil
}

// node runs the node f.id of the cluster that the file f.config declares. The parameter named is
// false if f.config is only the default.
func (a *app) node(ctx context.Context, f nodeFlags, named bool) error {
	cluster, err := a.nodeCluster(ctx, f.config, named)
	if err != nil {
		return err
	}
	cluster, founders := cluster.WithTemplateNode(f.id)
	for _, id := range f.bootstrap {
		if _, ok := cluster.Spec.Node(id); !ok {
			return fmt.Errorf("--bootstrap: cluster %s has no node %q: its nodes are %s", cluster.Name, id, strings.Join(nodeIDs(cluster), ", "))
		}
	}
	skew, err := timesvc.ParseSkew(a.settings.TestClock())
	if err != nil {
		return err
	}
	limitMemory(cluster.Spec.Memory)
	o := member.Options{Node: f.id, Cluster: cluster, Bootstrap: f.bootstrap, Join: append(f.join, founders...), Rescue: f.rescue, Clock: timesvc.NewSystem(skew), Version: version()}
	if err := cmp.Or(
		set(&o.DataRoot, a.settings.DataRoot),
		set(&o.AllowedHosts, a.settings.AllowedHosts),
		set(&o.AllowedOrigins, a.settings.AllowedOrigins),
		set(&o.Certificate, a.ownCertificate),
	); err != nil {
		return err
	}
	if o.DataRoot, err = filepath.Abs(cmp.Or(o.DataRoot, cluster.Spec.DataRoot)); err != nil {
		return fmt.Errorf("make the data root absolute: %w", err)
	}
	// A node that is leaving is no longer listed, and has its address in its folder.
	if _, listed := cluster.Spec.Node(f.id); !listed && (v1alpha1.CheckName(v1alpha1.KindNode, f.id) != nil || isMissing(filepath.Join(o.DataRoot, f.id, nodefile.Name))) {
		return fmt.Errorf("cluster %s has no node %q: its nodes are %s", cluster.Name, f.id, strings.Join(nodeIDs(cluster), ", "))
	}
	if err := dataroot.CheckNode(filepath.Join(o.DataRoot, f.id)); err != nil { // before a key is created beside it
		return err
	}
	if o.Key, err = a.nodeKey(ctx, cluster, o.DataRoot, f.id, len(f.join)+len(founders) > 0); err != nil {
		return err
	}
	console := &console{out: a.stdout.w, path: filepath.Join(o.DataRoot, f.id, "logs", "console.log"), limit: proc.LogBytes}
	defer console.close()
	defer console.watch(a.clock)()
	o.Logger = slog.New(slog.NewTextHandler(console, nil))
	path, _ := config.Path(f.config) // nodeCluster would have failed if the path were invalid
	read := func() (*v1alpha1.Cluster, error) {
		c, err := a.nodeCluster(context.WithoutCancel(ctx), path, true)
		if err == nil {
			c, _ = c.WithTemplateNode(f.id)
		}
		return c, err
	}
	permissions := newAccessFile(cluster, path, read, o.Logger.With("node", f.id))
	defer permissions.watch(a.clock)()
	o.Access, o.LivenessTimeout, o.Console = &permissions.list, permissions.livenessTimeout, console
	o.Latest = permissions.latest.Load
	if err = member.Run(ctx, o); errors.Is(err, member.ErrRestart) {
		return silentError{v1alpha1.ExitRestart}
	}
	return err
}

// limitMemory sets the memory limit and the frequency of the garbage collector. A setting that the
// user has made with the environment variable GOMEMLIMIT or GOGC is left unchanged.
func limitMemory(limit v1alpha1.Size) {
	if os.Getenv("GOMEMLIMIT") == "" {
		// Go's limit covers neither the program's code nor what the kernel holds for the process, and
		// the heap exceeds it while a collection runs.
		debug.SetMemoryLimit(int64(limit - 24<<20 - limit/32))
	}
	if os.Getenv("GOGC") == "" {
		// Collect garbage more often than with Go's default of GOGC=100, to save memory. This is
		// cheap, because most of the heap is messages, which contain no pointers.
		debug.SetGCPercent(75)
	}
}

// nodeKey reads the cluster's key. Without --key-file it uses the key file in the controller's
// state folder, or else the one that the data root links to, and creates the file if it is missing.
//
// If the other nodes are on other machines, or already use a key, they would not get a newly
// created key. In these two cases a missing file is an error.
func (a *app) nodeKey(ctx context.Context, c *v1alpha1.Cluster, root, id string, joins bool) (*key.Key, error) {
	path, err := a.settings.KeyFile()
	if err != nil {
		return nil, err
	}
	if path != "" {
		return key.Read(path)
	}
	if path, err = a.keyFile(); err != nil {
		return nil, err
	}
	if linked := key.LinkedFile(root); isMissing(path) && linked != "" && !isMissing(linked) {
		path = linked
	}
	if isMissing(path) && joins {
		return nil, fmt.Errorf("key file %s does not exist, and node %s needs the key of the cluster that it joins: specify it with --key-file", path, id)
	}
	if isMissing(path) && len(c.Spec.Nodes) > 1 {
		if slices.ContainsFunc(c.Spec.Nodes, func(n v1alpha1.NodeSpec) bool { return !access.IsLoopback(ctx, n.Host) }) {
			return nil, fmt.Errorf("the nodes of cluster %s are on several machines and need the same key: create one with \"(umask 077; openssl rand -hex 32 >wiber.key)\", copy it to each machine, and start every node with --key-file wiber.key", c.Name)
		}
		formed, err := formed(c, root)
		if err != nil {
			return nil, err
		}
		if formed {
			return nil, fmt.Errorf("key file %s does not exist, and with a new key node %s cannot reach the other nodes of cluster %s: if a controller runs, use \"wiberctl start %s\", which writes the file again; otherwise stop all nodes, create a key with %s, and start them", path, id, c.Name, id, key.CreateCommand(path))
		}
	}
	if len(c.Spec.Nodes) > 1 && !c.Spec.IsSpread() {
		path = linkKey(root, path)
	}
	k, created, err := key.ReadOrCreate(path)
	switch {
	case err != nil:
		return nil, err
	case created:
		fmt.Fprintf(a.stderr, "created the key file %s\n", path)
	default:
		fmt.Fprintf(a.stderr, "using the key file %s\n", path)
	}
	return k, nil
}

// linkKey makes the data root link to the key file at path, so that nodes and a controller with other
// working folders find it. It returns the file to use. If path does not exist yet, a link that another
// node has made first wins. Errors are ignored, because a node must start on a full disk too.
func linkKey(root, path string) string {
	own, err := filepath.Abs(path)
	if err != nil {
		return path
	}
	opened, err := dataroot.Open(root)
	if err != nil {
		return path
	}
	opened.Close()
	if !isMissing(own) && key.LinkedFile(root) != own {
		_ = key.Unlink(root)
	}
	_ = key.Link(root, own)
	if linked := key.LinkedFile(root); linked != "" && linked != own && isMissing(own) {
		return linked
	}
	return path
}

func isMissing(path string) bool {
	_, err := os.Stat(path)
	return errors.Is(err, fs.ErrNotExist)
}

// formed reports whether any node with a folder under root has already joined the cluster. If so,
// the nodes already have a key.
func formed(c *v1alpha1.Cluster, root string) (bool, error) {
	for _, n := range c.Spec.Nodes {
		path := filepath.Join(root, n.ID, nodefile.Name)
		b, err := os.ReadFile(path)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return false, err
		}
		values, err := nodefile.Decode(b)
		var id member.Identity
		if err == nil {
			err = json.Unmarshal(values["identity"], &id)
		}
		if err != nil {
			return false, fmt.Errorf("%s: %w", path, err)
		}
		if id.Member != nil {
			return true, nil
		}
	}
	return false, nil
}

// nodeCluster reads the cluster from the file at path. The parameter named is false if path is only
// the default of --config. In that case, if the file does not exist, nodeCluster returns the
// built-in cluster.
func (a *app) nodeCluster(ctx context.Context, path string, named bool) (*v1alpha1.Cluster, error) {
	var documents []manifests.Document
	var err error
	if _, missing := os.Stat(path); !named && errors.Is(missing, fs.ErrNotExist) {
		documents, err = manifests.DecodeBytes(config.ClusterFile, config.ClusterYAML())
	} else {
		documents, err = a.decode(ctx, []string{path})
	}
	if err != nil {
		return nil, err
	}
	var clusters []*v1alpha1.Cluster
	for _, d := range documents {
		if c, ok := d.Object.(*v1alpha1.Cluster); ok {
			clusters = append(clusters, c)
		}
	}
	name, err := a.settings.Cluster()
	if err != nil {
		return nil, err
	}
	if name != "" {
		clusters = slices.DeleteFunc(clusters, func(c *v1alpha1.Cluster) bool { return c.Name != name })
	}
	switch len(clusters) {
	case 1:
		return clusters[0], nil
	case 0:
		return nil, fmt.Errorf("%s does not contain cluster %q", path, name)
	}
	return nil, fmt.Errorf("%s contains several clusters: choose one with --cluster", path)
}

func nodeIDs(c *v1alpha1.Cluster) []string {
	var ids []string
	for _, n := range c.Spec.Nodes {
		ids = append(ids, n.ID)
	}
	return ids
}

// console writes a node's output to the terminal and to console.log in the node's folder. If the
// controller started the node, standard output is already that file, and the output is written only
// once. The file also receives the runtime's crash output.
//
// The first write renames any existing log and opens a new one. A node writes nothing until it has
// locked its folder, so it never renames the log of a running process. The console also starts a
// new file when the log reaches the size limit, or when another program renames the log (see
// watch).
type console struct {
	out   io.Writer
	path  string
	limit int64 // the maximum size of the log, in bytes

	mu     sync.Mutex // guards the fields below
	opened bool
	log    *os.File // console.log; nil if it cannot be opened
	due    int64    // the size at which the log is rotated
}

// openLocked opens the log file, unless c.out is already that file.
func (c *console) openLocked() error {
	if out, ok := c.out.(*os.File); ok && proc.HasName(out, c.path) {
		c.log = out
		return nil
	}
	file, err := proc.OpenLog(c.path)
	if err != nil {
		return err
	}
	return c.useLocked(file)
}

// useLocked closes the current log and switches to file.
func (c *console) useLocked(file *os.File) error {
	// By default the runtime writes crash output only to standard error. Send it to the log too.
	if err := debug.SetCrashOutput(file, debug.CrashOptions{}); err != nil {
		file.Close()
		return fmt.Errorf("write crash output to %s: %w", c.path, err)
	}
	c.closeLocked()
	c.log = file
	return nil
}

// rotateLocked starts a new log file if the current one has reached the size c.due.
func (c *console) rotateLocked() error {
	st, err := c.log.Stat()
	if err != nil || st.Size() < c.due {
		return err
	}
	c.due = st.Size() + c.limit // if the rotation fails, retry at this size
	next, err := proc.RotateLog(c.path)
	if err != nil {
		return err
	}
	return c.continueLocked(next)
}

// continueLocked switches the log to the file "next". When a controller has started the node, c.out
// is the log file itself. In that case continueLocked redirects the file descriptor of c.out to the
// new file. It also redirects standard output and standard error if they point to the old file.
func (c *console) continueLocked(next *os.File) error {
	var err error
	if c.log != c.out {
		err = c.useLocked(next)
	} else {
		defer next.Close()
		old, bad := c.log.Stat()
		if bad != nil {
			return bad
		}
		for _, f := range []*os.File{c.log, os.Stdout, os.Stderr} {
			if st, bad := f.Stat(); bad == nil && os.SameFile(st, old) {
				err = errors.Join(err, proc.Redirect(f, next))
			}
		}
	}
	if err == nil {
		c.due = c.limit
	}
	return err
}

// renamedEvery is how often watch checks whether the log was renamed.
const renamedEvery = time.Second

// watch periodically checks whether another program has renamed or removed the log, and if so
// starts a new file. It runs in the background until stop is called.
func (c *console) watch(clock timesvc.Clock) (stop func()) {
	return repeatEvery(clock, renamedEvery, c.reopen)
}

// reopen starts a new file if the log was renamed or removed.
func (c *console) reopen() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.log == nil || proc.HasName(c.log, c.path) {
		return
	}
	next, err := proc.ReopenLog(c.log, c.path)
	if err == nil {
		err = c.continueLocked(next)
	}
	if err == nil { // after an error, the next check retries
		slog.New(slog.NewTextHandler(c.log, nil)).Info("the log file was renamed or removed and continues here", "path", c.path)
	}
}

// Write implements io.Writer.
func (c *console) Write(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.opened {
		c.opened, c.due = true, c.limit
		if err := c.openLocked(); err != nil {
			fmt.Fprintf(c.out, "writing output only to the terminal: %v\n", err)
		}
	}
	n, err := c.out.Write(p)
	if c.log == nil {
		return n, err
	}
	if c.log != c.out {
		if _, fileErr := c.log.Write(p); err == nil {
			err = fileErr
		}
	}
	if err := c.rotateLocked(); err != nil {
		slog.New(slog.NewTextHandler(c.out, nil)).Warn("the log cannot be rotated and keeps growing", "path", c.path, "err", err)
	}
	return n, err
}

func (c *console) close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closeLocked()
}

// closeLocked closes the log, unless the log is c.out.
func (c *console) closeLocked() {
	if c.log != nil && c.log != c.out {
		c.log.Close()
		c.log = nil
	}
}
