package controller

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/wiber/wiber/controller/internal/datadir"
	"github.com/wiber/wiber/controller/internal/supervise"
	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// prepare writes the cluster file, creates the node's folder, and checks that the node may start.
func (c *Controller) prepare(ctx context.Context, e supervise.Prepare) (in supervise.Prepared) {
	in.Node = e.Spec.ID
	file, cl, err := c.files.Write(e.Cluster.Name)
	if err != nil && (cl == nil || !datadir.HasSettings(file, cl)) {
		in.Err = err
		return in
	}
	in.Settings = cl.Spec.SettingsHash()
	if in.Err = c.share.CheckMayJoin(cl, e.Spec.ID); in.Err != nil {
		return in
	}
	if in.Err = c.folders.MissingData(cl); in.Err != nil {
		return in
	}
	if in.Err = c.roots.Take(ctx, cl.Spec.DataRoot, e.Spec.ID); in.Err != nil {
		return in
	}
	if in.Linked = datadir.LinkedKey(cl, c.o.key); in.Linked != nil {
		for _, spec := range cl.AllNodes() { // they may be running without having been adopted yet
			if answer, err := c.o.nodes.Identity(ctx, httpAddress(spec)); err == nil && answer.Cluster == cl.Name {
				in.KeyIDs = append(in.KeyIDs, answer.KeyID)
			}
		}
	}
	in.Running, in.Err = c.prober(cl.Name).checkPorts(ctx, &cl.Spec, e.Spec)
	return in
}

// start starts a node's process. It first writes the key file again if that is missing.
func (c *Controller) start(e supervise.Start) (proc.Process, error) {
	run := e.Record
	restored, err := e.Key.Restore(e.Key.Path)
	if restored {
		c.log.Warn("the key file was missing and has been restored", "file", e.Key.Path)
		c.events.Warning(run.Cluster, run.Node, v1alpha1.EventKeyRestored, "the key file %s was missing and has been restored", e.Key.Path)
	}
	if err != nil {
		return nil, err
	}
	args := []string{"node", "--id", run.Node, "--config", c.files.Path(run.Cluster), "--data-root", e.DataRoot, "--key-file", e.Key.Path}
	for _, address := range e.Join {
		args = append(args, "--join", address)
	}
	return c.procs.Start(proc.Spec{Node: run.Node, Executable: run.Executable, Args: append(args, c.accessArgs()...), Dir: run.DataDir, LogFile: run.LogFile})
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

func hash(v any) string {
	b, err := json.Marshal(v)
	if err != nil {
		panic(fmt.Sprintf("controller: encode a spec: %v", err)) // specs contain only values that can be encoded
	}
	sum := sha256.Sum256(b)
	return hex.EncodeToString(sum[:16])
}
