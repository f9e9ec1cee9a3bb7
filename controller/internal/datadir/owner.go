package datadir

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/wiber/wiber/config/dataroot"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/nodefile"
)

// The data folder of a node contains the node's identity (docs/internals/formats/identity.md). The controller
// checks that identity before it lets a cluster use a folder, and before it removes a folder.

// Files that a node creates in its folder, in addition to its logs.
const (
	lockFile     = "lock"
	manifestFile = nodefile.Name
	// A purge is the removal of a cluster's data. It begins by renaming manifestFile, which holds
	// the node's identity, to purgedFile. No node starts in a folder that contains purgedFile. The
	// renamed file still says who owns the folder, so an interrupted purge can be resumed.
	purgedFile = nodefile.Purged
)

// Owner is the node to which a folder belongs.
type Owner struct {
	Node, UID string
	Cluster   string // empty if the node has not joined a cluster yet
	ClusterID string // tells clusters with the same name apart; empty if Cluster is
	Purged    bool   // a purge of the folder has started
}

func (o *Owner) String() string {
	if o.Cluster == "" {
		return "node " + o.Node
	}
	return "node " + o.Node + " of cluster " + o.Cluster
}

// OwnerOf returns the owner of a folder. It returns nil if the folder does not exist or no node has
// used it, and a *dataroot.MetaDBError if it belongs to release 21388d6d. It may be called while a
// node is running in the folder.
func OwnerOf(dir string) (*Owner, error) {
	if err := dataroot.CheckNode(dir); err != nil {
		return nil, err
	}
	o := new(Owner)
	b, err := os.ReadFile(filepath.Join(dir, manifestFile))
	if errors.Is(err, fs.ErrNotExist) {
		o.Purged = true
		b, err = os.ReadFile(filepath.Join(dir, purgedFile))
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	values, err := nodefile.Decode(b)
	if err != nil {
		return nil, fmt.Errorf("the identity in %s: %w", dir, err)
	}
	var identity struct {
		Node   string `json:"node"`
		UID    string `json:"uid"`
		Member struct {
			Cluster   string `json:"cluster"`
			ClusterID string `json:"clusterId"`
		} `json:"member"`
	}
	if err := json.Unmarshal(values["identity"], &identity); err != nil {
		return nil, fmt.Errorf("the identity in %s: %w", dir, err)
	}
	o.Node = identity.Node
	o.UID = identity.UID
	o.Cluster, o.ClusterID = identity.Member.Cluster, identity.Member.ClusterID
	return o, nil
}

// CheckFolder returns an error if the data folder of the node id belongs to another node or contains
// unrelated files. If the owner of the folder cannot be read, the folder is accepted, and the node
// reports the problem when it starts.
func CheckFolder(cl *v1alpha1.Cluster, id string) error {
	dir := filepath.Join(cl.Spec.DataRoot, id)
	found, err := OwnerOf(dir)
	why := ""
	switch {
	case errors.As(err, new(*dataroot.MetaDBError)):
		return err
	case err != nil:
	case found == nil:
		if others := foreignFiles(dir); len(others) > 0 {
			why = fmt.Sprintf("contains %s, and no data of Wiber; choose another data root", strings.Join(others, ", "))
		}
	case found.Purged:
		why = "was only partly purged; remove it, or choose another data root"
	case found.Cluster != "" && found.Cluster != cl.Name:
		why = fmt.Sprintf("contains the data of %s; choose another data root, or apply the cluster under the name %q to use that data", found, found.Cluster)
	case found.Node != id:
		why = fmt.Sprintf("contains the data of %s; choose another data root", found)
	}
	if why != "" {
		return fmt.Errorf("the folder %s of node %s %s", dir, id, why)
	}
	return nil
}

// foreignFiles returns the names of the files in dir that were created neither by a node nor by the
// operating system. It skips hidden files, and shortens the list to three names.
func foreignFiles(dir string) []string {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, syscall.ENOTDIR) {
		return []string{"a file"}
	}
	var others []string
	for _, e := range entries {
		name := e.Name()
		if !dataroot.Incidental(name) && !slices.Contains([]string{"log", "logs", "state", lockFile, manifestFile, manifestFile + ".tmp"}, strings.TrimSuffix(name, nodefile.Replaced)) {
			others = append(others, name)
		}
	}
	if len(others) > 3 {
		others = append(others[:3], "…")
	}
	return others
}

// LogFile returns the path of a node's log.
func LogFile(dataRoot, node string) string {
	return filepath.Join(dataRoot, node, "logs", "console.log")
}
