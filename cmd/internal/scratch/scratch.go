// Package scratch runs a throw-away cluster: a real controller and real nodes, with a temporary
// folder and ports that the kernel has chosen. It reads none of the user's settings, and knows no
// commands except the hidden flag by which its processes are started.
//
// The process that calls Start owns the cluster, also after it has replaced its program. The
// controller creates the folder and holds the ports, so the owner has nothing to clean up.
//
// When the owner exits, even by SIGKILL and during the start, the controller and the nodes exit and
// the folder is removed; cmd/e2e tests that. If the controller is killed too, the next cluster removes
// the folder, and nothing else (TestSweepRemovesOnlyStaleFolders).
//
// Start reading at Start, then at Serve.
package scratch

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/wiber/wiber/cmd/internal/apiclient"
	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/manifests"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/timesvc"
)

const (
	// startTimeout limits Start, and each request that changes an object.
	startTimeout = time.Minute
	// suspectAfter is how long Start waits for the cluster before it also looks for failed nodes.
	suspectAfter = 300 * time.Millisecond
	// logLines is the number of lines that Logs takes from each log.
	logLines = 30
)

// Options configure a cluster.
type Options struct {
	// Replicas is the number of nodes. Default: that of Cluster, or else 1.
	Replicas int
	// Cluster has the name and the settings. Its nodes and data root are replaced, and faults are
	// allowed. Default: DefaultCluster.
	Cluster *v1alpha1.Cluster
	// Keep is a new or empty folder for the logs and the data, which is not removed afterwards.
	// Default: a temporary folder.
	Keep string
	// Executable is the path of wiberctl. Default: this program.
	Executable string
	// Clock provides the timers. Default: the machine's clock.
	Clock timesvc.Clock
}

// Cluster is a running cluster. Its methods may be called concurrently.
type Cluster struct {
	Name   string
	Folder string
	Nodes  []v1alpha1.NodeSpec
	// API is a client of the controller. It needs no password.
	API *apiclient.Client

	controller proc.Identity
}

// DefaultCluster returns a cluster with the default settings, for Options.Cluster.
func DefaultCluster() *v1alpha1.Cluster {
	c := v1alpha1.NewCluster()
	c.Name = manifests.DefaultCluster
	return c
}

// Start starts a cluster, and returns when it is ready. The cluster runs until Stop is called or this
// process exits. Signals from the terminal do not reach it. An error includes the end of the logs.
func Start(ctx context.Context, o Options) (*Cluster, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, startTimeout, fmt.Errorf("timed out after %s", startTimeout))
	defer cancel()
	spec := cmp.Or(o.Cluster, DefaultCluster()).Clone()
	r, err := newRequest(o, cmp.Or(o.Replicas, len(spec.Spec.Nodes), 1))
	if err != nil {
		return nil, err
	}
	started, err := launch(ctx, r)
	if err != nil {
		return nil, err
	}
	if o.Clock == nil {
		o.Clock = timesvc.NewSystem(timesvc.Skew{})
	}
	transport := &http.Transport{DialContext: access.DialOwner(net.Dialer{})}
	c := &Cluster{
		Name: spec.Name, Folder: started.Folder, Nodes: started.Nodes, controller: started.Controller,
		API: &apiclient.Client{Base: started.URL, Cluster: spec.Name, HTTP: &http.Client{Transport: transport}, Clock: o.Clock, Timeout: startTimeout},
	}
	if err := c.create(ctx, spec); err != nil {
		return nil, errors.Join(fmt.Errorf("start the cluster: %w\n%s", err, c.Logs()), c.Stop())
	}
	return c, nil
}

func newRequest(o Options, replicas int) (r request, err error) {
	if replicas < 1 || replicas > v1alpha1.MaxNodes {
		return r, fmt.Errorf("a cluster has 1 to %d nodes, not %d", v1alpha1.MaxNodes, replicas)
	}
	r = request{Replicas: replicas, Executable: o.Executable, Keep: o.Keep != ""}
	if r.Executable == "" {
		if r.Executable, err = os.Executable(); err != nil {
			return r, fmt.Errorf("find this program's file: %w", err)
		}
	}
	if r.Folder, err = filepath.Abs(cmp.Or(o.Keep, os.TempDir())); err != nil {
		return r, err
	}
	processes := proc.NewOS()
	defer processes.Close()
	r.Owner, err = processes.Identify(os.Getpid())
	return r, err
}

// launch starts the controller and returns its report.
func launch(ctx context.Context, r request) (started report, err error) {
	in, out, err := os.Pipe()
	if err != nil {
		return started, err
	}
	defer in.Close()
	processes := proc.NewOS()
	defer processes.Close()
	launcher, err := processes.Start(r.process(out))
	out.Close()
	if err != nil {
		return started, err
	}
	defer context.AfterFunc(ctx, func() { in.Close() })()
	text, err := io.ReadAll(io.LimitReader(in, 1<<20))
	if err != nil {
		return started, cmp.Or(context.Cause(ctx), err)
	}
	<-launcher.Done()
	// The Go runtime may have printed lines before the report, as it does with GODEBUG.
	for line := range strings.Lines(string(text)) {
		if json.Unmarshal([]byte(line), &started) == nil && started.URL != "" {
			return started, nil
		}
	}
	return started, errors.New(cmp.Or(strings.TrimPrefix(strings.TrimSpace(string(text)), "error: "), "the controller exited without a message"))
}

// create applies the Cluster object and waits until it is ready.
func (c *Cluster) create(ctx context.Context, spec *v1alpha1.Cluster) error {
	s := &spec.Spec
	s.Nodes, s.Replicas, s.NodeTemplate, s.ReplicationFactor = c.Nodes, 0, v1alpha1.NodeTemplate{}, 0
	s.DataRoot, s.AllowFaults = folder(c.Folder).data(), true
	if _, err := c.API.Put(ctx, spec, nil); err != nil {
		return err
	}
	clock := c.API.Clock
	for began := clock.Mono(); ; {
		var latest v1alpha1.Cluster
		if err := c.API.Get(ctx, apiclient.ObjectPath(v1alpha1.KindCluster, c.Name), nil, &latest); err != nil {
			return err
		}
		if ready := v1alpha1.FindCondition(latest.Status.Conditions, v1alpha1.ClusterReady); ready != nil && ready.Status == v1alpha1.ConditionTrue {
			return nil
		}
		elapsed := clock.Mono() - began
		if elapsed > suspectAfter {
			if err := c.failure(ctx); err != nil {
				return err
			}
		}
		timer := clock.NewTimer(min(max(elapsed/16, 8*time.Millisecond), 200*time.Millisecond))
		select {
		case <-timer.C():
		case <-ctx.Done(): // the next request fails
			timer.Stop()
		}
	}
}

// failure returns an error if a node has exited, or will not be started.
func (c *Cluster) failure(ctx context.Context) error {
	nodes, err := apiclient.List[v1alpha1.Node](ctx, c.API, "nodes", nil)
	for _, n := range nodes {
		s := n.Status
		if s.LastTermination != nil || s.Phase == v1alpha1.NodeStopped && s.Reason != "" && s.NextStart == nil {
			return fmt.Errorf("node %s: %s", n.Name, cmp.Or(s.Reason, "exited"))
		}
	}
	return err
}

// Addresses returns the nodes' addresses for the text protocol.
func (c *Cluster) Addresses() []string {
	return c.addresses(func(n v1alpha1.NodeSpec) int { return n.Port })
}

// Brokers returns the nodes' addresses for Kafka clients.
func (c *Cluster) Brokers() []string {
	return c.addresses(func(n v1alpha1.NodeSpec) int { return n.KafkaPort })
}

func (c *Cluster) addresses(port func(v1alpha1.NodeSpec) int) (all []string) {
	for _, n := range c.Nodes {
		all = append(all, net.JoinHostPort(n.Host, strconv.Itoa(port(n))))
	}
	return all
}

// Logs returns the last lines of the logs of the controller and of each node. Call it before Stop.
func (c *Cluster) Logs() string {
	var b strings.Builder
	add := func(name, file string) {
		log, err := proc.ReadLog(file, proc.LogOptions{Tail: logLines})
		if err != nil {
			return // the process has not been started
		}
		defer log.Close()
		fmt.Fprintf(&b, "--- log of %s\n", name)
		for {
			line, err := log.Next(context.Background())
			if err != nil {
				return
			}
			fmt.Fprintln(&b, strings.TrimSuffix(string(line), "\n"))
		}
	}
	f := folder(c.Folder)
	add("the controller", f.log())
	for _, n := range c.Nodes {
		add(n.ID, filepath.Join(f.data(), n.ID, "logs", "console.log"))
	}
	return b.String()
}

// Stop kills the nodes, and returns when the controller has removed the folder and exited.
func (c *Cluster) Stop() error {
	c.API.HTTP.CloseIdleConnections()
	processes := proc.NewOS()
	defer processes.Close()
	controller, err := processes.Find(c.controller)
	if err == nil {
		err = controller.Signal(syscall.SIGTERM)
	}
	switch {
	case err == nil:
		<-controller.Done()
	case !errors.Is(err, proc.ErrGone):
		return fmt.Errorf("stop the controller: %w", err)
	}
	return nil
}
