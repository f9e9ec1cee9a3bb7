package store

import (
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"go.etcd.io/bbolt"

	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// Run is the controller's record of a node's processes: the running one, how the last one ended,
// and when the next one may start. The next controller needs it to adopt running nodes and to
// continue a back-off.
type Run struct {
	Cluster string `json:"cluster"`
	Node    string `json:"node"`
	// Starts counts the starts. It is written before the process is started, so it may include
	// starts that failed.
	Starts uint64 `json:"starts"`
	// Process is the most recently started process. It is nil once the controller has seen it exit.
	Process *proc.Identity `json:"process,omitempty"`
	// StartedAt is the start time of that process.
	StartedAt time.Time `json:"startedAt,omitzero"`
	// Executable, DataDir, LogFile and Ports are the values that the process was started with.
	Executable string `json:"executable,omitempty"`
	DataDir    string `json:"dataDir,omitempty"`
	LogFile    string `json:"logFile,omitempty"`
	Ports      []int  `json:"ports,omitempty"`
	// Address is the address that the node's host resolved to when the process was started. It is
	// one of this machine's addresses.
	Address string `json:"address,omitempty"`
	// Settings is a hash of the settings that the process was started with. Generation is the
	// latest generation of the cluster's spec that has the same settings.
	Settings   string `json:"settings,omitempty"`
	Generation int64  `json:"generation,omitempty"`
	// Revision is the hash of the revision that the process was started with. Controllers of 0ee8579d
	// do not write it.
	Revision string `json:"revision,omitempty"`
	// AddressHash is the hash of the node's own host and ports in those settings, if it is known.
	AddressHash string `json:"addressHash,omitempty"`
	// UID is the uid of the node's folder, and Incarnation is the folder's start number. Both are
	// reported by the node.
	UID         string `json:"uid,omitempty"`
	Incarnation uint64 `json:"incarnation,omitempty"`
	// KeyID identifies the key that the process was started with.
	KeyID string `json:"keyId,omitempty"`
	// Stopping is set if the process was asked to exit and is still running.
	Stopping bool `json:"stopping,omitempty"`
	// PausedPID is the pid of a process that a user has paused with SIGSTOP, or 0. That process is
	// not killed for hanging.
	PausedPID int `json:"pausedPid,omitempty"`
	// Restarts counts the starts after unexpected exits. RestartedAt is the time of the last restart.
	Restarts    int       `json:"restarts,omitempty"`
	RestartedAt time.Time `json:"restartedAt,omitzero"`
	// Failures counts the unexpected exits in a row; each one doubles the back-off.
	Failures int `json:"failures,omitempty"`
	// NextStart is the end of the back-off.
	NextStart time.Time `json:"nextStart,omitzero"`
	// Again means that the next start counts as a restart. It is set at an unexpected exit, and
	// cleared at the next start.
	Again bool `json:"again,omitempty"`
	// Halted is empty if the node may be started. Otherwise it is the reason why the node stays
	// down until the user acts or changes the spec. HaltedUnder is a hash of the spec at the time
	// when the node was halted.
	Halted      string `json:"halted,omitempty"`
	HaltedUnder string `json:"haltedUnder,omitempty"`
	// LastTermination describes the exit of the last process.
	LastTermination *v1alpha1.Termination `json:"lastTermination,omitempty"`
	// EndLine is a line for the node's log that says how the last process ended. A controller that
	// reads this record appends the line to the log, unless the log already has it. The next start
	// clears EndLine.
	EndLine string `json:"endLine,omitempty"`
}

// Run returns the record of a node, or a new one if there is none.
func (s *Store) Run(cluster, node string) (Run, error) {
	r := Run{Cluster: cluster, Node: node}
	_, err := s.record(runsBucket, cluster, node, &r)
	return r, err
}

// record reads a node's entry in a bucket. found is false if there is none.
func (s *Store) record(bucket []byte, cluster, node string, into any) (found bool, err error) {
	err = s.view(func(tx *bbolt.Tx) error {
		v := tx.Bucket(bucket).Get(nodeKey(cluster, node))
		if found = v != nil; !found {
			return nil
		}
		return json.Unmarshal(v, into)
	})
	if err != nil {
		err = fmt.Errorf("store: read the bucket %s for node %s of cluster %s: %w", bucket, node, cluster, err)
	}
	return found, err
}

func (s *Store) putRecord(bucket []byte, cluster, node string, record any) error {
	v, err := json.Marshal(record)
	if err != nil {
		return err
	}
	return s.commit(func(tx *bbolt.Tx) error { return tx.Bucket(bucket).Put(nodeKey(cluster, node), v) })
}

func nodeKey(cluster, node string) []byte { return []byte(cluster + sep + node) }

// PutRun writes the record of a node. The record is on disk afterwards, unless the store is working
// in memory because the disk accepts no writes (see Unsaved).
func (s *Store) PutRun(r Run) error { return s.putRecord(runsBucket, r.Cluster, r.Node, r) }

// ForgetFailures ends the back-off or halt of a node, so that it can be started at once.
func (s *Store) ForgetFailures(cluster, node string) error {
	r, err := s.Run(cluster, node)
	if err != nil || r.Halted == "" && r.Failures == 0 {
		return err
	}
	r.Halted = ""
	r.HaltedUnder = ""
	r.Failures = 0
	r.NextStart = time.Time{}
	return s.PutRun(r)
}

// DeleteRun removes the record and the hold of a node.
func (s *Store) DeleteRun(cluster, node string) error {
	return s.commit(func(tx *bbolt.Tx) error {
		k := nodeKey(cluster, node)
		return errors.Join(tx.Bucket(holdsBucket).Delete(k), tx.Bucket(runsBucket).Delete(k))
	})
}
