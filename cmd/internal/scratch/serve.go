package scratch

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"slices"
	"strconv"
	"sync"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/controller"
	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// Flag is the hidden flag of "wiberctl controller" whose value goes to Serve, and the one of
// "wiberctl node" whose value goes to Attach.
const Flag = "scratch"

// request tells a controller what to run.
type request struct {
	Owner      proc.Identity
	Executable string
	Replicas   int
	// Folder is the cluster's folder if Keep is set, and otherwise the folder to create it in.
	Folder string
	Keep   bool
	// Detached is false in a first process, which only starts the controller. The controller must not
	// be a child of the owner, whose next program may wait for all its children.
	Detached bool
}

// process returns the process that handles the request.
func (r request) process(output *os.File) proc.Spec {
	encoded, _ := json.Marshal(r) // it has only values that can be encoded
	return proc.Spec{Node: "the controller", Executable: r.Executable, Args: []string{"controller", "--" + Flag, string(encoded)}, Dir: "/", Output: output}
}

// report is what a controller prints when it accepts requests.
type report struct {
	Controller  proc.Identity
	Folder, URL string
	Nodes       []v1alpha1.NodeSpec // with the ports that the controller holds
}

// Serve is the main function of the controller's process. It returns when ctx ends, the owner exits
// or the controller is shut down. The nodes have then exited, and the folder is removed.
func Serve(ctx context.Context, encoded, version string) (err error) {
	var r request
	if err := json.Unmarshal([]byte(encoded), &r); err != nil {
		return fmt.Errorf("--%s: %w", Flag, err)
	}
	if !r.Detached {
		r.Detached = true
		_, err := proc.StartDetached(r.process(os.Stdout))
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stop, err := afterExit(r.Owner, cancel)
	if err != nil {
		return err
	}
	defer stop()
	f, lock, err := createFolder(r.Folder, r.Keep)
	if err != nil {
		return err
	}
	defer lock.Close()
	if !r.Keep {
		var sweeper sync.WaitGroup
		sweeper.Go(func() { sweep(r.Folder, os.Geteuid()) })
		defer sweeper.Wait()
		defer func() { err = errors.Join(err, os.RemoveAll(string(f))) }()
	}
	return runController(ctx, r, f, version)
}

func runController(ctx context.Context, r request, f folder, version string) error {
	var held ports
	defer held.release()
	address := net.JoinHostPort(v1alpha1.DefaultHost, strconv.Itoa(held.next()))
	started := report{Folder: string(f), URL: "http://" + address}
	for i := range r.Replicas {
		started.Nodes = append(started.Nodes, v1alpha1.NodeSpec{
			ID: fmt.Sprintf("n%d", i+1), Host: v1alpha1.DefaultHost,
			Port: held.next(), PeerPort: held.next(), HTTPPort: held.next(), KafkaPort: held.next(),
		})
	}
	if held.err != nil {
		return held.err
	}
	if err := f.fill(r, address); err != nil {
		return err
	}
	log, err := proc.OpenLog(f.log())
	if err != nil {
		return err
	}
	defer log.Close()
	processes := &nodes{OS: proc.NewOS(), folder: f}
	if started.Controller, err = processes.Identify(os.Getpid()); err != nil {
		return err
	}
	access.TrustLoopback()
	return controller.Run(ctx, controller.Options{
		Listen: address, State: f.state(), Executable: r.Executable, Temporary: true, Version: version,
		Processes: processes, Logger: slog.New(slog.NewTextHandler(log, nil)),
		Listening: func(string) {
			// The owner reads until the pipe is closed. If the write fails, it has given up.
			_ = json.NewEncoder(os.Stdout).Encode(started)
			_ = proc.Redirect(os.Stdout, log)
			_ = proc.Redirect(os.Stderr, log)
		},
	})
}

// ports holds ports. After an error, next does nothing.
type ports struct {
	sockets []*os.File
	err     error
}

func (p *ports) next() int {
	if p.err != nil {
		return 0
	}
	port, socket, err := access.HoldPort()
	if p.err = err; err == nil {
		p.sockets = append(p.sockets, socket)
	}
	return port
}

func (p *ports) release() {
	for _, socket := range p.sockets {
		socket.Close()
	}
}

// nodes starts the processes of nodes so that they call Attach, and kills them when the controller
// exits.
type nodes struct {
	*proc.OS
	folder folder

	mu      sync.Mutex
	started []proc.Process
}

// Start implements proc.Processes.
func (n *nodes) Start(spec proc.Spec) (proc.Process, error) {
	spec.Args = append(slices.Clone(spec.Args), "--"+Flag, string(n.folder))
	p, err := n.OS.Start(spec)
	if err == nil {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.started = append(n.started, p)
	}
	return p, err
}

// Close implements proc.Processes.
func (n *nodes) Close() {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, p := range n.started {
		_ = p.Signal(os.Kill) // it may have exited
	}
	for _, p := range n.started {
		<-p.Done()
	}
	n.OS.Close()
}

// Attach makes the process of a node exit at once when the owner of the cluster in a folder exits,
// even if the controller has been killed. Until detach is called, the folder does not count as stale.
func Attach(path string) (detach func(), err error) {
	lock, err := lockFolder(path)
	if err != nil {
		return nil, err
	}
	owner, err := folder(path).owner()
	var stop func()
	if err == nil {
		stop, err = afterExit(owner, func() { os.Exit(0) })
	}
	if err != nil {
		lock.Close()
		return nil, err
	}
	access.TrustLoopback()
	return func() {
		stop()
		lock.Close()
	}, nil
}

// afterExit calls f when the owner exits, unless stop is called first.
func afterExit(owner proc.Identity, f func()) (stop func(), err error) {
	processes := proc.NewOS()
	p, err := processes.Find(owner)
	if err != nil {
		processes.Close()
		return nil, fmt.Errorf("watch the cluster's owner (%s): %w", owner, err)
	}
	stopc := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() {
		select {
		case <-p.Done():
			f()
		case <-stopc:
		}
	})
	return func() {
		close(stopc)
		wg.Wait()
		processes.Close()
	}, nil
}
