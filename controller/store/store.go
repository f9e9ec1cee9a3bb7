// Package store stores the controller's state in a bbolt file (docs/internals/formats/controller.md): objects
// with their status, a record of each node's process, the latest revisions and events, and throughput
// data (how many messages each cluster has stored).
//
// An object is a Cluster or a Node of manifests/v1alpha1. Each change gives it a new
// resourceVersion; a change of its spec also increments its generation. A write may include the
// resourceVersion that the writer has read. It then fails if the spec has changed since that
// version.
//
// Invariants, each with a test of the same name:
//
//	UnchangedIsNotWritten:      a Put or UpdateStatus that changes nothing keeps the
//	                            resourceVersion and notifies no watcher.
//	StatusKeepsGeneration:      UpdateStatus never changes the generation, and Put never
//	                            changes the status.
//	VersionsIncrease:           no resourceVersion is used twice, not even after a restart.
//	FollowersMatchList:         a client may list objects and then follow all later changes.
//	                            It gets each change once and in order, or it gets an
//	                            error if some are no longer available.
//	ContinuesWithoutDisk:       while the disk accepts no writes, the store works in
//	                            memory; Save writes the changes once the disk recovers.
//	EventsAreBounded:           the latest EventsPerCluster events of each cluster are
//	                            kept, plus the same number of events about its topics.
//
// Lock order: Store.writeMu, then Store.dbMu, which each transaction holds for reading.
//
// Topics are not stored here but in the cluster's catalogue. Start reading at Store.Put.
package store

import (
	"bytes"
	"crypto/rand"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"strconv"
	"strings"
	"sync"
	"time"

	"go.etcd.io/bbolt"
	bbolterrors "go.etcd.io/bbolt/errors"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/timesvc"
)

// ErrNotFound means that the object does not exist.
var ErrNotFound = errors.New("store: not found")

// ErrConflict means that the object was changed or replaced since the caller read it.
var ErrConflict = errors.New("store: the object has been modified")

// FormatError is the error for a file in a format that this program does not support.
type FormatError struct {
	Path   string
	Format uint64
}

// Error implements error.
func (e *FormatError) Error() string {
	return fmt.Sprintf("store: %s has format %d, but this program supports only format %d: use the version of wiberctl that created it, or another state folder",
		e.Path, e.Format, format)
}

const format = 1

var (
	metaBucket    = []byte("meta")
	objectsBucket = []byte("objects")
	runsBucket    = []byte("runs")
	formatKey     = []byte("format")
	revisionKey   = []byte("revision")
)

// kinds are the kinds of the stored objects.
var kinds = []string{v1alpha1.KindCluster, v1alpha1.KindNode, v1alpha1.KindEvent}

// Key identifies an object. A Cluster has no namespace.
type Key struct {
	Kind, Namespace, Name string
}

// KeyOf returns the key of an object.
func KeyOf(o v1alpha1.Object) Key {
	m := o.Meta()
	return Key{Kind: o.Type().Kind, Namespace: m.Namespace, Name: m.Name}
}

const sep = "\x00" // cannot occur in a kind, name or id

func (k Key) bytes() []byte { return []byte(k.Kind + sep + k.Namespace + sep + k.Name) }

// Result is the effect of a Put.
type Result string

// The results of a Put, as "wiberctl apply" prints them.
const (
	Created    Result = "created"
	Configured Result = "configured"
	Unchanged  Result = "unchanged"
)

// Options configure a Store.
type Options struct {
	// Clock provides creation and deletion times. Default: the machine's clock.
	Clock timesvc.Clock
	// NoSync makes writes faster, but a power failure may damage the file.
	NoSync bool

	newUID func() string // lets tests choose the uids; by default they are random UUIDs
}

// Store is the controller's state. All methods may be called concurrently. It keeps no reference to
// objects that are passed to it or returned by it.
type Store struct {
	path  string
	clock timesvc.Clock
	uid   func() string

	// writeMu is held while objects or events are written, so that the fields history and watch get
	// the changes in order. It also guards the field rings.
	writeMu sync.Mutex
	rings   rings

	// Normally db is the file on disk. While the disk accepts no writes, db is a copy in memory
	// (see unsaved.go). dbMu is held for reading during a transaction, and for writing while db is
	// switched between the two. It may be taken while writeMu is held.
	dbMu    sync.RWMutex
	db      *bbolt.DB
	unsaved error     // the write error that caused the switch to memory; nil if db is the file
	file    *bbolt.DB // the file itself while db is a copy; it stays open to keep its lock

	history map[string]*history // one for each kind of object
	decoded decodeCache

	watch func(Key) // called after each change; nil until Watch sets it. Guarded by writeMu
}

// Open opens or creates the store's file. Only one process may use the file at a time. If the file
// is damaged, Open leaves it unchanged and returns an error that wraps ErrDamaged.
func Open(path string, o Options) (*Store, error) {
	if o.Clock == nil {
		o.Clock = timesvc.NewSystem(timesvc.Skew{})
	}
	if o.newUID == nil {
		o.newUID = newUID
	}
	if err := check(path); err != nil {
		return nil, err
	}
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{Timeout: time.Second, NoSync: o.NoSync})
	if errors.Is(err, bbolterrors.ErrTimeout) {
		return nil, fmt.Errorf("store: %s is in use by another process", path)
	}
	if err != nil {
		return nil, fmt.Errorf("store: open %s: %w", path, err)
	}
	s := &Store{path: path, db: db, clock: o.Clock, uid: o.newUID, history: map[string]*history{}}
	err = s.commit(func(tx *bbolt.Tx) error {
		changed, err := prepare(tx, path)
		if err != nil {
			return err
		}
		if err := verify(tx); err != nil {
			return fmt.Errorf("%w: %s: %w", ErrDamaged, path, err)
		}
		s.rings = loadRings(tx)
		for _, kind := range kinds {
			s.history[kind] = newHistory(lastChange(tx, kind))
		}
		if !changed {
			return errDryRun // roll back to avoid a needless write, because the disk may be full
		}
		return nil
	})
	if err != nil && !errors.Is(err, errDryRun) {
		return nil, errors.Join(err, s.db.Close())
	}
	return s, nil
}

// prepare creates missing buckets and checks the format.
func prepare(tx *bbolt.Tx, path string) (changed bool, err error) {
	buckets := [][]byte{eventsBucket, holdsBucket, throughputBucket, tombstonesBucket, clusterIDsBucket, revisionsBucket} // older files may not have them
	first, _ := tx.Cursor().First()
	if first == nil {
		buckets = append(buckets, metaBucket, objectsBucket, runsBucket)
	}
	for _, name := range buckets {
		if tx.Bucket(name) == nil {
			if _, err := tx.CreateBucket(name); err != nil {
				return false, err
			}
			changed = true
		}
	}
	meta := tx.Bucket(metaBucket)
	if first == nil {
		return true, meta.Put(formatKey, binary.BigEndian.AppendUint64(nil, format))
	}
	var v []byte
	if meta != nil {
		v = meta.Get(formatKey)
	}
	if len(v) != 8 {
		return false, fmt.Errorf("store: %s is not the state of a controller; choose another state folder", path)
	}
	if n := binary.BigEndian.Uint64(v); n != format {
		return false, &FormatError{Path: path, Format: n}
	}
	return changed, nil
}

// Watch registers f as the watcher. From now on, f is called with the key of each object that
// changes. The change can already be read when f is called. f must not block and must not call the
// store. A later call replaces f.
func (s *Store) Watch(f func(Key)) {
	s.writeMu.Lock()
	defer s.writeMu.Unlock()
	s.watch = f
}

// Get reads an object, or returns ErrNotFound.
func (s *Store) Get(k Key, into v1alpha1.Object) error {
	return s.view(func(tx *bbolt.Tx) error {
		v := tx.Bucket(objectsBucket).Get(k.bytes())
		if v == nil {
			return ErrNotFound
		}
		return s.decoded.decode(k, v, into)
	})
}

// List returns the objects of a kind, sorted by namespace and name. An empty namespace means all
// namespaces. version is the resourceVersion of the list.
func List[T any, P interface {
	*T
	v1alpha1.Object
}](s *Store, kind, namespace string) (items []T, version string, err error) {
	err = s.view(func(tx *bbolt.Tx) error {
		version = formatVersion(revision(tx))
		prefix := []byte(kind + sep)
		if namespace != "" {
			prefix = append(prefix, namespace+sep...)
		}
		c := tx.Bucket(objectsBucket).Cursor()
		for k, v := c.Seek(prefix); bytes.HasPrefix(k, prefix); k, v = c.Next() {
			var item T
			if err := s.decoded.decode(Key{Kind: kind, Name: string(k)}, v, P(&item)); err != nil {
				return err
			}
			items = append(items, item)
		}
		return nil
	})
	return items, version, err
}

// stored is the form in which the store handles an object of any kind. Its spec and status remain
// encoded as JSON, so that they can be compared byte by byte.
type stored struct {
	Metadata v1alpha1.ObjectMeta `json:"metadata"`
	Spec     json.RawMessage     `json:"spec"`
	Status   json.RawMessage     `json:"status,omitempty"`
}

func (v stored) written() bool { return v.Metadata.UID != "" }

// read returns the stored object; written() is false if it does not exist.
func read(tx *bbolt.Tx, k Key) (v stored, err error) {
	if b := tx.Bucket(objectsBucket).Get(k.bytes()); b != nil {
		err = json.Unmarshal(b, &v)
	}
	return v, err
}

func split(o v1alpha1.Object) (v stored, err error) {
	b, err := json.Marshal(o)
	if err == nil {
		err = json.Unmarshal(b, &v)
	}
	return v, err
}

var errDryRun = errors.New("dry run")

// Put creates an object, or replaces the parts that users write: spec, labels and annotations. The
// stored status is kept.
//
// Put returns ErrConflict if o has a uid that differs from the stored one, or if o has a
// resourceVersion and the stored spec has changed since that version. On success o is overwritten
// with the stored object. If dryRun is set, nothing is stored, and o is overwritten with the object
// that would have been stored.
func (s *Store) Put(o v1alpha1.Object, dryRun bool) (Result, error) {
	k := KeyOf(o)
	result := Unchanged
	next, err := split(o)
	if err != nil {
		return result, err
	}
	err = s.update(k, dryRun, func(tx *bbolt.Tx) (*Change, error) {
		old, err := read(tx, k)
		if err != nil {
			return nil, err
		}
		if err := checkBase(next.Metadata, old); err != nil {
			return nil, err
		}
		meta := old.Metadata
		if !old.written() {
			result = Created
			meta = v1alpha1.ObjectMeta{Name: k.Name, Namespace: k.Namespace, UID: s.uid(), CreationTimestamp: v1alpha1.Time{Time: s.clock.Now()}}
		} else if !bytes.Equal(old.Spec, next.Spec) || !maps.Equal(meta.Labels, next.Metadata.Labels) || !maps.Equal(meta.Annotations, next.Metadata.Annotations) {
			result = Configured
		}
		if !bytes.Equal(old.Spec, next.Spec) {
			meta.Generation++
		}
		meta.Labels, meta.Annotations = next.Metadata.Labels, next.Metadata.Annotations
		return s.write(tx, k, o, old, stored{meta, next.Spec, old.Status}, result != Unchanged)
	})
	return result, err
}

// checkBase returns ErrConflict if a write is based on an outdated object. An old resourceVersion
// is accepted if the generation is unchanged: then only the status, labels or annotations differ,
// and Put replaces labels and annotations anyway.
func checkBase(m v1alpha1.ObjectMeta, old stored) error {
	sameSpec := m.ResourceVersion == old.Metadata.ResourceVersion || m.Generation != 0 && m.Generation == old.Metadata.Generation
	if m.UID != "" && m.UID != old.Metadata.UID || m.ResourceVersion != "" && !sameSpec {
		return ErrConflict
	}
	return nil
}

// UpdateStatus replaces only the status of the stored object. It returns ErrNotFound if the object
// does not exist, and ErrConflict if the stored uid differs from that of o. On success o is
// overwritten with the stored object.
func (s *Store) UpdateStatus(o v1alpha1.Object) error {
	k := KeyOf(o)
	next, err := split(o)
	if err != nil {
		return err
	}
	return s.update(k, false, func(tx *bbolt.Tx) (*Change, error) {
		old, err := s.readUID(tx, k, next.Metadata.UID)
		if err != nil {
			return nil, err
		}
		return s.write(tx, k, o, old, stored{old.Metadata, old.Spec, next.Status}, !bytes.Equal(old.Status, next.Status))
	})
}

// MarkDeleted sets the object's deletionTimestamp, if it has none yet, and replaces its annotations
// by those of o. Delete removes the object when the deletion is complete.
func (s *Store) MarkDeleted(o v1alpha1.Object) error {
	k := KeyOf(o)
	annotations := maps.Clone(o.Meta().Annotations)
	return s.update(k, false, func(tx *bbolt.Tx) (*Change, error) {
		old, err := s.readUID(tx, k, o.Meta().UID)
		if err != nil {
			return nil, err
		}
		next := old
		next.Metadata.Annotations = annotations
		if next.Metadata.DeletionTimestamp == nil {
			next.Metadata.DeletionTimestamp = &v1alpha1.Time{Time: s.clock.Now()}
		}
		return s.write(tx, k, o, old, next, old.Metadata.DeletionTimestamp == nil || !maps.Equal(old.Metadata.Annotations, annotations))
	})
}

// Delete removes an object. For a cluster it also removes the throughput data and the revisions. It
// returns ErrNotFound if the object does not exist, and ErrConflict if the stored uid differs from the
// given one. An empty uid matches any object.
func (s *Store) Delete(k Key, uid string) error {
	return s.update(k, false, func(tx *bbolt.Tx) (*Change, error) {
		old, err := s.readUID(tx, k, uid)
		if err != nil {
			return nil, err
		}
		if k.Kind == v1alpha1.KindCluster {
			if err := errors.Join(dropThroughput(tx, k.Name), tx.Bucket(revisionsBucket).Delete(nodeKey(k.Name, ""))); err != nil {
				return nil, err
			}
		}
		version, err := bump(tx, k.Kind)
		if err != nil {
			return nil, err
		}
		old.Metadata.ResourceVersion = formatVersion(version)
		last, err := encode(v1alpha1.TypeMeta{APIVersion: v1alpha1.APIVersion, Kind: k.Kind}, old)
		if err != nil {
			return nil, err
		}
		return &Change{v1alpha1.WatchDeleted, k, version, last}, tx.Bucket(objectsBucket).Delete(k.bytes())
	})
}

// readUID reads the stored object if it has this uid. An empty uid matches any.
func (s *Store) readUID(tx *bbolt.Tx, k Key, uid string) (stored, error) {
	old, err := read(tx, k)
	switch {
	case err != nil:
		return old, err
	case !old.written():
		return old, ErrNotFound
	case uid != "" && uid != old.Metadata.UID:
		return old, ErrConflict
	}
	return old, nil
}

// write completes an update; next is the new state of the object. If changed is set, write gives
// next a new resourceVersion, stores it and returns the Change. Whether or not changed is set, o is
// overwritten with next.
func (s *Store) write(tx *bbolt.Tx, k Key, o v1alpha1.Object, old, next stored, changed bool) (*Change, error) {
	var version uint64
	if changed {
		var err error
		if version, err = bump(tx, k.Kind); err != nil {
			return nil, err
		}
		next.Metadata.ResourceVersion = formatVersion(version)
	}
	whole, err := encode(*o.Type(), next)
	if err != nil {
		return nil, err
	}
	if err := s.decoded.decode(k, whole, o); err != nil {
		return nil, err
	}
	if !changed {
		return nil, nil
	}
	change := &Change{v1alpha1.WatchModified, k, version, whole}
	if !old.written() {
		change.Type = v1alpha1.WatchAdded
	}
	return change, tx.Bucket(objectsBucket).Put(k.bytes(), whole)
}

func encode(t v1alpha1.TypeMeta, v stored) ([]byte, error) {
	return json.Marshal(struct {
		v1alpha1.TypeMeta
		stored
	}{t, v})
}

// update runs f in a transaction. If f returns a change, update reports it to the followers and the
// watcher. f runs a second time if the disk does not accept the write.
func (s *Store) update(k Key, dryRun bool, f func(*bbolt.Tx) (*Change, error)) error {
	if strings.Contains(k.Namespace+k.Name, sep) || k.Name == "" || k.Kind == "" {
		return fmt.Errorf("store: %q is not a valid object name", k.Name)
	}
	s.writeMu.Lock()
	defer s.writeMu.Unlock()
	var change *Change
	err := s.commit(func(tx *bbolt.Tx) (err error) {
		if change, err = f(tx); err != nil {
			return err
		}
		if dryRun || change == nil {
			return errDryRun // nothing to write: roll back without an fsync
		}
		return nil
	})
	if errors.Is(err, errDryRun) {
		return nil
	}
	if err != nil {
		return err
	}
	s.history[k.Kind].append(*change)
	if s.watch != nil {
		s.watch(k)
	}
	return nil
}

// Follow returns a Follower that reads the changes to objects of one kind. It starts after version,
// which is the resourceVersion of a list. Follow returns ErrExpired if the version cannot be from
// this store. If the version is merely too old, Follower.Next returns ErrExpired instead. The
// history is kept in memory, so it begins when the controller starts.
func (s *Store) Follow(kind, version string) (*Follower, error) {
	after, err := strconv.ParseUint(version, 10, 64)
	if err != nil {
		return nil, fmt.Errorf("%w: %q is not a version of this controller", ErrExpired, version)
	}
	var newest uint64
	if err := s.view(func(tx *bbolt.Tx) error { newest = revision(tx); return nil }); err != nil {
		return nil, err
	}
	if after > newest {
		return nil, fmt.Errorf("%w: it is %d, and the newest is %d: it belongs to a previous state folder", ErrExpired, after, newest)
	}
	return &Follower{s.history[kind], after}, nil
}

func revision(tx *bbolt.Tx) uint64 {
	if v := tx.Bucket(metaBucket).Get(revisionKey); len(v) == 8 {
		return binary.BigEndian.Uint64(v)
	}
	return 0
}

// lastChange returns the version of the last change of a kind. Older releases of this program do
// not store a version per kind. If such a release made the last write to the file, lastChange
// returns the revision instead, which is the version of the last change of any kind.
func lastChange(tx *bbolt.Tx, kind string) uint64 {
	var last, newest uint64
	for _, k := range kinds {
		if v := tx.Bucket(metaBucket).Get(kindKey(k)); len(v) == 8 {
			n := binary.BigEndian.Uint64(v)
			newest = max(newest, n)
			if k == kind {
				last = n
			}
		}
	}
	if newest != revision(tx) {
		return revision(tx)
	}
	return last
}

func kindKey(kind string) []byte { return []byte(string(revisionKey) + sep + kind) }

// bump returns the next version, for a change of an object of the given kind.
func bump(tx *bbolt.Tx, kind string) (uint64, error) {
	n := revision(tx) + 1
	return n, errors.Join(setRevision(tx, n), tx.Bucket(metaBucket).Put(kindKey(kind), binary.BigEndian.AppendUint64(nil, n)))
}

func setRevision(tx *bbolt.Tx, n uint64) error {
	return tx.Bucket(metaBucket).Put(revisionKey, binary.BigEndian.AppendUint64(nil, n))
}

func formatVersion(n uint64) string { return strconv.FormatUint(n, 10) }

// newUID returns a random UUID, version 4.
func newUID() string {
	var b [16]byte
	_, _ = rand.Read(b[:]) // never fails
	b[6] = b[6]&0x0f | 0x40
	b[8] = b[8]&0x3f | 0x80
	return fmt.Sprintf("%x-%x-%x-%x-%x", b[0:4], b[4:6], b[6:8], b[8:10], b[10:])
}
