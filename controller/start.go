package controller

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/wiber/wiber/controller/internal/datadir"
	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// start starts the node's process.
//
// The node's record (store.Run) is written twice. The first write happens before the process
// starts. The second adds the identity of the process, and happens before the start is reported. If
// the controller exits between the two writes, the next controller finds the process by asking the
// node's HTTP port. Until the node answers there, the lock that the process holds on its log file
// prevents a second process from being started.
func (c *Controller) start(ctx context.Context, n *node) error {
	file, cl, err := c.files.Write(n.key.cluster)
	if err != nil && (cl == nil || !datadir.HasSettings(file, cl)) {
		return err
	}
	spec, ok := cl.Spec.Node(n.key.node)
	if !ok {
		return errors.New("it has been removed from the spec")
	}
	if spec.Host != n.machine.place.host {
		return errors.New("its host has just changed")
	}
	if err := c.share.CheckMayJoin(cl, spec.ID); err != nil {
		return err
	}
	if err := c.folders.MissingData(cl); err != nil {
		return err
	}
	if err := c.roots.Take(c.ctx, cl.Spec.DataRoot, spec.ID); err != nil {
		return err
	}
	shared := c.keyOf(ctx, n, cl)
	if err := c.keepKey(n.key, cl, shared); err != nil {
		return err
	}
	if err := c.portsFree(ctx, n.key, &cl.Spec, spec); err != nil {
		return err
	}
	if err := c.releaseIf(n, func(h *holding) bool { return h.expired(c.clock.Mono()) }); err != nil {
		return err
	}
	run := n.machine.run
	run.Process = nil
	run.Starts++
	run.StartedAt = c.clock.Now()
	run.Executable, run.DataDir = c.exe, filepath.Join(cl.Spec.DataRoot, spec.ID)
	run.LogFile = datadir.LogFile(cl.Spec.DataRoot, spec.ID)
	run.Ports = []int{spec.Port, spec.PeerPort, spec.HTTPPort, spec.KafkaPort}
	run.Address = n.machine.place.address
	run.Settings, run.Generation = cl.Spec.SettingsHash(), cl.Generation
	run.KeyID = shared.ID()
	run.NextStart = time.Time{}
	run.Stopping = false
	run.Incarnation = 0
	run.EndLine = ""
	if run.Again {
		run.Again = false
		run.Restarts++
		run.RestartedAt = run.StartedAt
	}
	if err := c.store.PutRun(run); err != nil {
		return err
	}
	p, err := c.procs.Start(proc.Spec{
		Node:       n.key.node,
		Executable: run.Executable,
		Args:       append([]string{"node", "--id", spec.ID, "--config", file, "--data-root", cl.Spec.DataRoot, "--key-file", shared.Path}, c.accessArgs()...),
		Dir:        run.DataDir,
		LogFile:    run.LogFile,
	})
	if err != nil {
		return err
	}
	id := p.Identity()
	run.Process = &id
	n.machine.run = run
	c.attach(n, p, false)
	n.machine.unsaved = true // reconcileNode saves the record before it reports the start
	return nil
}

// accessArgs returns the command-line arguments that give a node's HTTP server the same allowed
// hosts, allowed origins and TLS certificate as the controller has.
func (c *Controller) accessArgs() (args []string) {
	if list := c.o.AllowedHosts; len(list) > 0 {
		args = append(args, "--allowed-hosts", strings.Join(list, ","))
	}
	if list := c.o.AllowedOrigins; len(list) > 0 {
		args = append(args, "--allowed-origins", strings.Join(list, ","))
	}
	if own := c.o.Certificate; own.Cert != "" {
		args = append(args, "--tls-cert", own.Cert, "--tls-key", own.Key)
	}
	return args
}

// wantedHash returns a hash of the parts of the spec that affect the node with this id. A halted
// node is started again when this hash changes, because the new spec may have fixed the cause.
func wantedHash(spec *v1alpha1.ClusterSpec, id string) string {
	s := (&v1alpha1.Cluster{Spec: *spec}).Clone().Spec
	s.Access = nil
	for i := range s.Nodes {
		if s.Nodes[i].ID != id {
			s.Nodes[i].Stopped, s.Nodes[i].Labels = false, nil
		}
	}
	return hash(s)
}

func hash(v any) string {
	b, err := json.Marshal(v)
	if err != nil {
		panic(fmt.Sprintf("controller: encode a spec: %v", err)) // specs contain only values that can be encoded
	}
	sum := sha256.Sum256(b)
	return hex.EncodeToString(sum[:16])
}
