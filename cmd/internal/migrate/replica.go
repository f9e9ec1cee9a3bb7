package migrate

import (
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"go.etcd.io/bbolt"

	"github.com/wiber/wiber/config/dataroot"
	"github.com/wiber/wiber/controller/store/boltfile"
	"github.com/wiber/wiber/topics/nodefile"
)

// Limits of release 21388d6d.
const (
	maxShards = 4096
	maxNodes  = 1024
)

// replica is the folder of one node.
type replica struct {
	dir string
	log string // the folder with the segments
	meta
	views []view // by group; set by survey
}

// meta is the content of meta.db.
type meta struct {
	Node   string     `json:"node"`
	Member membership `json:"member"`

	segment     uint64 // the number of the log's last segment; 0 if unknown
	checkpoints map[uint64]checkpoint
}

type membership struct {
	ClusterID string `json:"clusterId"`
	Cluster   string `json:"cluster"`
	Shards    int    `json:"shards"`
	Nodes     []struct {
		Name string `json:"name"`
	} `json:"nodes"`
}

// checkpoint is the chain hash that a node had computed at a committed index.
type checkpoint struct {
	index uint64
	chain chain
}

// openReplicas finds and locks the folders of the nodes, and reads their identities.
func (s *Source) openReplicas() error {
	dirs, err := nodeFolders(s.dir)
	if err != nil {
		return err
	}
	for _, dir := range dirs {
		r := &replica{dir: dir, log: logOf(dir)}
		// A later node that runs in the folder holds these locks, but does not use the old log.
		if dataroot.CheckNode(dir) != nil {
			if err := errors.Join(s.locks.take(filepath.Join(dir, "lock")), s.locks.take(filepath.Join(s.dir, "controller.lock"))); errors.Is(err, syscall.EWOULDBLOCK) {
				return fmt.Errorf(`%s is in use by a running node or controller: stop the cluster first, for example with "wiberctl down"`, s.dir)
			} else if err != nil {
				return err
			}
		}
		if r.meta, err = readMeta(filepath.Join(dir, dataroot.MetaDB)); errors.Is(err, fs.ErrPermission) {
			return err
		} else if err != nil {
			s.warn("%s is not used: %v", dir, err)
		} else if r.log == "" {
			s.warn("%s is not used: it no longer has a log of release 21388d6d", dir)
		} else if err := s.add(r); err != nil {
			return err
		}
	}
	if len(s.replicas) == 0 {
		return fmt.Errorf("%s has no usable folder of a node", s.dir)
	}
	for _, n := range s.identity.Nodes {
		if slices.ContainsFunc(s.replicas, func(r *replica) bool { return r.Node == n.Name }) {
			continue
		}
		if root := filepath.Dir(s.dir); isNode(s.dir) && isNode(filepath.Join(root, n.Name)) {
			return fmt.Errorf("%s is the folder of only one node, and %s is beside it: specify the data root, %s", s.dir, n.Name, root)
		}
		s.warn("the data of node %s is missing", n.Name)
	}
	return nil
}

func (s *Source) add(r *replica) error {
	for _, other := range s.replicas {
		if other.Member.ClusterID != r.Member.ClusterID || other.Member.Shards != r.Member.Shards {
			return fmt.Errorf("%s and %s belong to different clusters: move the folders of one cluster elsewhere", other.dir, r.dir)
		}
		if other.Node == r.Node {
			return fmt.Errorf("%s and %s both belong to node %q: move the older copy elsewhere", other.dir, r.dir, r.Node)
		}
	}
	s.identity, s.replicas = r.Member, append(s.replicas, r)
	return nil
}

func isNode(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, dataroot.MetaDB))
	return err == nil || dataroot.CheckNode(dir) != nil
}

// nodeFolders returns the folders of release 21388d6d in dir, or dir if it is one.
func nodeFolders(dir string) (dirs []string, err error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	if isNode(dir) {
		return []string{dir}, nil
	}
	for _, e := range entries {
		if path := filepath.Join(dir, e.Name()); isNode(path) {
			dirs = append(dirs, path)
		}
	}
	if len(dirs) == 0 {
		return nil, fmt.Errorf("%s is not a data root of release 21388d6d: none of its folders has a %s; the data of later releases needs no migration", dir, dataroot.MetaDB)
	}
	return dirs, nil
}

// logOf returns the folder with a node's old log, or "". A later node may have moved it aside.
func logOf(dir string) string {
	for _, name := range []string{"log" + nodefile.Replaced, dataroot.KeptLog} {
		if log := filepath.Join(dir, name); dataroot.IsMetaDBLog(log) {
			return log
		}
	}
	if dataroot.CheckNode(dir) == nil {
		return ""
	}
	return filepath.Join(dir, "log")
}

// locks are shared locks on files that nodes and controllers lock exclusively.
type locks []*os.File

// take locks a file. A file that does not exist is not locked by anyone, and is not created.
func (l *locks) take(path string) error {
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	*l = append(*l, f)
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_SH|syscall.LOCK_NB); err != nil {
		return fmt.Errorf("lock %s: %w", path, err)
	}
	return nil
}

func (l *locks) release() {
	for _, f := range *l {
		f.Close()
	}
	*l = nil
}

func readMeta(path string) (m meta, err error) {
	if err := boltfile.Check(path); err != nil {
		return m, err
	}
	db, err := bbolt.Open(path, 0, &bbolt.Options{ReadOnly: true, Timeout: time.Second})
	if err != nil {
		return m, fmt.Errorf("open %s: %w", path, err)
	}
	defer db.Close()
	err = db.View(func(tx *bbolt.Tx) error {
		bucket := tx.Bucket([]byte("wiber-meta-1"))
		if bucket == nil {
			return errors.New("it has no bucket wiber-meta-1")
		}
		return bucket.ForEach(func(key, value []byte) error {
			if len(value) < 4 || le.Uint32(value) != crc32.Update(crc32.Checksum(key, castagnoli), castagnoli, value[4:]) {
				return fmt.Errorf("the checksum of the value %q is wrong", key)
			}
			return m.set(string(key), value[4:])
		})
	})
	if c := m.Member; err == nil && (c.Shards < 1 || c.Shards > maxShards || len(c.Nodes) < 1 || len(c.Nodes) > maxNodes) {
		err = errors.New("the node has not joined a cluster")
	}
	if err != nil {
		return m, fmt.Errorf("%s: %w", path, err)
	}
	return m, nil
}

// set decodes a value of meta.db.
func (m *meta) set(key string, value []byte) error {
	r := reader{rest: value}
	number, isCheckpoint := strings.CutPrefix(key, "checkpoint/")
	switch {
	case key == "identity":
		return json.Unmarshal(value, m)
	case key == "segment":
		m.segment = r.u64()
	case isCheckpoint:
		group, err := strconv.ParseUint(number, 10, 64)
		r.require(err == nil && group <= maxShards && r.u8() == 1)
		index, _, sum := r.u64(), r.u64(), r.hash()
		if m.checkpoints == nil {
			m.checkpoints = map[uint64]checkpoint{}
		}
		m.checkpoints[group] = checkpoint{index, sum}
	}
	if r.failed {
		return fmt.Errorf("the value %q is malformed", key)
	}
	return nil
}
