package controller

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/wiber/wiber/controller/internal/datadir"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// A cluster can be wiped and created again while one of its machines is away. That machine then has
// another cluster with the same name and hosts. This file tells the two apart by the cluster ids in
// the node folders (see plan.Unrelated), and keeps the machine from affecting the new cluster.

// otherClusterError refuses the copy of another cluster. Both controllers show its text.
type otherClusterError struct{ name string }

func (e otherClusterError) Error() string {
	return fmt.Sprintf(`the two machines have different clusters named %s, and exchange no settings; on the machine with the old one, run "wiberctl down", move its state folder and its node folders aside, and start its controller again with the same key`, e.name)
}

// clusterIDs returns the cluster ids that belong to s. It first updates those of s.Cluster from the
// node folders, and stores them, because they are still needed when the folders are gone. first is
// the first id of s.Cluster according to another controller, or empty.
func (c *Controller) clusterIDs(name string, s v1alpha1.Shared, first string) (map[string]v1alpha1.ClusterIDs, error) {
	stored, err := c.store.ClusterIDs(name)
	if err != nil || s.Cluster == nil {
		return stored, err
	}
	ids := map[string]v1alpha1.ClusterIDs{}
	for _, t := range s.Deleted {
		if last, ok := stored[t.UID]; ok {
			ids[t.UID] = last
		}
	}
	current, _ := c.folders.ClusterID(s.Cluster)
	ids[s.Cluster.UID] = v1alpha1.ClusterIDs{First: cmp.Or(stored[s.Cluster.UID].First, first, current), Current: current}
	if maps.Equal(ids, stored) {
		return ids, nil
	}
	return ids, c.store.PutClusterIDs(name, ids)
}

// checkLocalData returns an error if this machine has data of another cluster than the one to which
// the copy belongs. The copy must be valid.
func (c *Controller) checkLocalData(cl *v1alpha1.Cluster, ids v1alpha1.ClusterIDs) error {
	id, dir := c.folders.ClusterID(cl)
	if id == "" || ids.Current == "" || id == ids.Current {
		return nil
	}
	err := fmt.Errorf("%s has the data of another cluster named %s; if that is the old one, move the folder aside, and its node gets a new copy", dir, cl.Name)
	c.events.Warning(cl.Name, "", v1alpha1.EventRefused, "the settings of another controller are not used: %v", err)
	return err
}

// outvoted lists the clusters of which this machine probably has an old one: more peers have another
// cluster than have this one, and no node on this machine is ready. It is safe for concurrent use.
type outvoted struct{ problems sync.Map } // cluster name -> message for the user

// problem returns what is wrong and what to do, or "" if this machine is not outvoted.
func (o *outvoted) problem(cluster string) string {
	text, _ := o.problems.Load(cluster)
	problem, _ := text.(string)
	return problem
}

// set stores the result of problem, and reports whether it has changed.
func (o *outvoted) set(cluster, problem string) bool {
	changed := o.problem(cluster) != problem
	if problem == "" {
		o.problems.Delete(cluster)
	} else {
		o.problems.Store(cluster, problem)
	}
	return changed
}

// countVotes updates c.outvoted after a round of exchanges.
func (c *Controller) countVotes(cl *v1alpha1.Cluster, peers []peer) {
	var others []string
	agree := 0
	for _, p := range peers {
		switch p.reason {
		case "":
			agree++
		case v1alpha1.OtherCluster:
			others = append(others, p.addr)
		}
	}
	c.mu.Lock()
	serves := slices.ContainsFunc(c.nodesLocked(cl.Name), func(n *node) bool { return n.observed.Ready && !n.observed.Elsewhere })
	c.mu.Unlock()
	problem := ""
	if len(others) > agree && !serves {
		folders := []string{c.o.State}
		for _, n := range cl.Spec.Nodes {
			if !c.isElsewhere(cl, n) {
				folders = append(folders, filepath.Join(cl.Spec.DataRoot, n.ID))
			}
		}
		problem = fmt.Sprintf(`another cluster named %s runs at %s; this machine keeps its own settings and data; if they are the old ones, run "wiberctl down" here, move %s aside, and start the controller again with the same key`,
			cl.Name, strings.Join(others, ", "), strings.Join(folders, " and "))
	}
	if c.outvoted.set(cl.Name, problem) {
		c.permissions.current.Store(false)
		c.queue.Add(key{cluster: cl.Name})
	}
}

// checkMayJoin returns an error if a node without data must not start. It would join the other
// cluster with the settings of this one, whose retention would then remove that cluster's messages.
func (c *Controller) checkMayJoin(cl *v1alpha1.Cluster, id string) error {
	problem := c.outvoted.problem(cl.Name)
	if problem == "" {
		return nil
	}
	if found, _ := datadir.OwnerOf(filepath.Join(cl.Spec.DataRoot, id)); found != nil && found.ClusterID != "" {
		return nil
	}
	return errors.New(problem)
}
