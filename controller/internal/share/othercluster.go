package share

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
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
func (x *Exchanger) clusterIDs(name string, s v1alpha1.Shared, first string) (map[string]v1alpha1.ClusterIDs, error) {
	stored, err := x.o.Store.ClusterIDs(name)
	if err != nil || s.Cluster == nil {
		return stored, err
	}
	ids := map[string]v1alpha1.ClusterIDs{}
	for _, t := range s.Deleted {
		if last, ok := stored[t.UID]; ok {
			ids[t.UID] = last
		}
	}
	current, _ := x.o.Folders.ClusterID(s.Cluster)
	ids[s.Cluster.UID] = v1alpha1.ClusterIDs{First: cmp.Or(stored[s.Cluster.UID].First, first, current), Current: current}
	if maps.Equal(ids, stored) {
		return ids, nil
	}
	return ids, x.o.Store.PutClusterIDs(name, ids)
}

// StoreIDs updates the cluster ids after cl, the copy of another controller, has been stored. The
// other arguments are those of Machine.Take.
func (x *Exchanger) StoreIDs(cl *v1alpha1.Cluster, ids v1alpha1.ClusterIDs, deleted []v1alpha1.Tombstone) error {
	_, err := x.clusterIDs(cl.Name, v1alpha1.Shared{Cluster: cl, Deleted: deleted}, ids.First)
	return err
}

// CheckLocalData returns an error if this machine has data of another cluster than the one to which
// the copy belongs. The copy must be valid.
func (x *Exchanger) CheckLocalData(cl *v1alpha1.Cluster, ids v1alpha1.ClusterIDs) error {
	id, dir := x.o.Folders.ClusterID(cl)
	if id == "" || ids.Current == "" || id == ids.Current {
		return nil
	}
	err := fmt.Errorf("%s has the data of another cluster named %s; if that is the old one, move the folder aside, and its node gets a new copy", dir, cl.Name)
	x.o.Events.Warning(cl.Name, "", v1alpha1.EventRefused, "the settings of another controller are not used: %v", err)
	return err
}

// Outvoted lists the clusters of which this machine probably has an old one: more peers have another
// cluster than have this one, and no node on this machine is ready. It is safe for concurrent use.
type Outvoted struct{ problems sync.Map } // cluster name -> message for the user

// Problem returns what is wrong and what to do, or "" if this machine is not outvoted.
func (o *Outvoted) Problem(cluster string) string {
	text, _ := o.problems.Load(cluster)
	problem, _ := text.(string)
	return problem
}

// set stores the result of Problem, and reports whether it has changed.
func (o *Outvoted) set(cluster, problem string) bool {
	changed := o.Problem(cluster) != problem
	if problem == "" {
		o.problems.Delete(cluster)
	} else {
		o.problems.Store(cluster, problem)
	}
	return changed
}

// countVotes updates Options.Outvoted after a round of exchanges.
func (x *Exchanger) countVotes(cl *v1alpha1.Cluster, peers []peer) {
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
	problem := ""
	if len(others) > agree && !x.o.Machine.Serves(cl.Name) {
		folders := []string{x.o.State}
		for _, n := range cl.AllNodes() {
			if !x.o.Machine.IsElsewhere(cl, n) {
				folders = append(folders, filepath.Join(cl.Spec.DataRoot, n.ID))
			}
		}
		problem = fmt.Sprintf(`another cluster named %s runs at %s; this machine keeps its own settings and data; if they are the old ones, run "wiberctl down" here, move %s aside, and start the controller again with the same key`,
			cl.Name, strings.Join(others, ", "), strings.Join(folders, " and "))
	}
	if x.o.Outvoted.set(cl.Name, problem) {
		x.o.Machine.Changed(cl.Name)
	}
}

// CheckMayJoin returns an error if a node without data must not start. It would join the other
// cluster with the settings of this one, whose retention would then remove that cluster's messages.
func (x *Exchanger) CheckMayJoin(cl *v1alpha1.Cluster, id string) error {
	problem := x.o.Outvoted.Problem(cl.Name)
	if problem == "" {
		return nil
	}
	if found, _ := datadir.OwnerOf(filepath.Join(cl.Spec.DataRoot, id)); found != nil && found.ClusterID != "" {
		return nil
	}
	return errors.New(problem)
}
