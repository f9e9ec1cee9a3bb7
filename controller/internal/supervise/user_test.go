package supervise_test

import (
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/wiber/wiber/controller/internal/supervise"
	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// user gives commands to the controller of one machine. Each method returns when its command has
// ended, which may be before the cluster has settled.
type user struct {
	*world
	at *machine
}

func (u user) connect() {
	u.await("the controller", func() bool { return u.at.up && (u.at.cluster != nil || u.at.disk.cluster == nil) })
}

func (u user) settle() { u.await("the cluster to settle", u.settled) }

// send makes a request until it succeeds. If there is no reply, it is repeated only if tookEffect
// returns false. Otherwise the next controller must complete it by itself.
func (u user) send(request func() supervise.Request, tookEffect func() bool) {
	for attempt := 1; ; attempt++ {
		if u.connect(); u.broken != nil {
			return
		}
		r := request()
		u.note("user", fmt.Sprintf("%T", r))
		err := u.at.request(r)
		switch {
		case err == nil, errors.Is(err, errNoReply) && tookEffect():
			return
		case attempt == 20:
			u.violate(sameEnd, "%T keeps failing: %v", r, err)
		case !errors.Is(err, errNoReply):
			u.note("user", err)
			u.runFor(time.Second)
		}
	}
}

// manifest returns the cluster that the user applies.
func (w *world) manifest() *v1alpha1.Cluster {
	cl := v1alpha1.NewCluster()
	cl.Name, cl.UID, cl.Generation, cl.Spec.DataRoot = "demo", "uid", 1, "/data"
	cl.Spec.TerminationGracePeriod = v1alpha1.Duration(3 * time.Second)
	cl.Spec.LivenessTimeout = new(v1alpha1.Duration(4 * time.Second))
	cl.Spec.Backoff = v1alpha1.Backoff{Initial: v1alpha1.Duration(100 * time.Millisecond), Max: v1alpha1.Duration(time.Second)}
	for _, id := range nodeIDs {
		cl.Spec.Nodes = append(cl.Spec.Nodes, w.spec(id))
	}
	return cl
}

func (u user) create() { u.at.put(u.manifest()) }

// awaitProcess returns as soon as the node has a process.
func (u user) awaitProcess(node string) {
	u.await("a process", func() bool { return u.processOf(node) != nil })
}

// startByHand starts all nodes without a controller, and waits until they work.
func (u user) startByHand() {
	cl := u.manifest()
	for _, id := range nodeIDs {
		u.spawn(id, &storedCluster{cl, cl.Spec.SettingsHash(), cl.RevisionHash()}, 0)
	}
	u.runFor(joinsAfter)
}

func (u user) edit(change func(*v1alpha1.Cluster)) {
	if u.connect(); u.broken == nil {
		u.note("user", "edits the cluster")
		u.at.update(change)
	}
}

func (u user) setDedupIDs(n int) { u.edit(func(cl *v1alpha1.Cluster) { cl.Spec.DedupIDs = n }) }

// restartAll is "rollout restart".
func (u user) restartAll() { u.setToken(u.time().Wall.Format(time.RFC3339Nano)) }

// undo is "rollout undo" to the revision that had this setting.
func (u user) undo(dedupIDs int) {
	u.edit(func(cl *v1alpha1.Cluster) {
		cl.Spec.DedupIDs = dedupIDs
		cl.SetAnnotation(v1alpha1.AnnotationRolledBack, "true")
	})
}

// awaitExit fails the run unless p exits.
func (u user) awaitExit(p *process) {
	u.await("an exit", func() bool { return p == nil || p.exit != nil })
}

func (u user) kill(node string) {
	p := u.processOf(node)
	u.send(func() supervise.Request { return &supervise.Kill{Node: node, Signal: syscall.SIGKILL} },
		func() bool { return p.exit != nil })
	u.awaitExit(p)
}

func (u user) hold(node string, d time.Duration) {
	u.send(func() supervise.Request {
		return &supervise.Kill{Node: node, Signal: syscall.SIGKILL, Hold: true, For: d}
	}, func() bool { return u.at.disk.holds[node] != nil })
}

func (u user) restart(node string) {
	p := u.processOf(node)
	u.send(func() supervise.Request { return &supervise.Restart{Node: node} },
		func() bool { return p != nil && (p.exit != nil || p.draining || u.at.disk.records[node].Stopping) })
	u.awaitExit(p)
}

// tryRestart makes a single attempt, which may be refused.
func (u user) tryRestart(node string) {
	if u.connect(); u.broken == nil {
		u.note("user", fmt.Sprint("tries a restart: ", u.at.request(&supervise.Restart{Node: node})))
	}
}

func (u user) stopped(node string) bool {
	spec, _ := u.at.disk.cluster.Spec.Node(node)
	return spec.Stopped
}

func (u user) stop(nodes ...string) {
	u.forced = len(nodes) > 1
	replied := true
	u.send(func() supervise.Request { return &supervise.StopNodes{Nodes: nodes, Check: len(nodes) == 1} },
		func() bool { replied = !u.stopped(nodes[0]); return !replied })
	for _, id := range nodes {
		if p := u.processOf(id); replied && p != nil && !p.draining && u.machineOf(id) == u.at {
			u.violate(oneProcess, "%s has survived its stop", p)
		}
	}
}

func (u user) start(nodes ...string) {
	u.forced = false
	u.send(func() supervise.Request { return &supervise.StartNodes{Nodes: nodes} },
		func() bool { return !u.stopped(nodes[0]) && u.at.disk.holds[nodes[0]] == nil })
}

// shutDown stores nothing, so it is always repeated.
func (u user) shutDown() {
	u.forced = true
	u.send(func() supervise.Request { return new(supervise.Shutdown) }, func() bool { return false })
	u.at.checkNoProcess("the shutdown")
	u.at.off = true
	u.at.crash()
}

func (u user) delete(purge bool) {
	if u.connect(); u.broken == nil {
		u.forced = true
		u.note("user", "deletes the cluster")
		u.at.markDeleted(purge)
	}
}

// crashNode makes a node's process fail.
func (u user) crashNode(node string) {
	if p := u.processOf(node); p != nil {
		u.exit(p, proc.Exit{Known: true, Code: 2})
	}
}

// hang makes a node's process stop responding, and returns it.
func (u user) hang(node string) *process {
	p := u.processOf(node)
	u.note(node, "hangs")
	p.hung = true
	return p
}
