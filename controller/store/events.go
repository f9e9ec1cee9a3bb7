package store

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"go.etcd.io/bbolt"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

const (
	// EventsPerCluster is how many events are kept for a cluster and its nodes. The events of the
	// cluster's topics are counted separately, with the same limit.
	EventsPerCluster = 1000
	// deletedClusters limits the number of deleted clusters whose events are kept. If there are
	// more, only the clusters with the most recent events keep theirs.
	deletedClusters = 16
)

var eventsBucket = []byte("events")

// rings has, for each ring, the number of events and the version of the newest event. A ring is a
// bounded list of events that drops the oldest first. Each cluster has one ring for the events of
// its topics and one for all other events, so that a flood of topic events cannot displace the
// events of its nodes.
type rings map[string]ring

// topicRing is appended to a cluster's name to form the name of the ring for its topics. The result
// cannot be the name of another cluster, because cluster names contain no slash.
const topicRing = "/topics"

// ringOf returns the name of the ring to which an event belongs.
func ringOf(e *v1alpha1.Event) string {
	if e.InvolvedObject.Kind == v1alpha1.KindTopic {
		return e.Namespace + topicRing
	}
	return e.Namespace
}

type ring struct {
	count int
	last  uint64
}

// PutEvents writes events in one transaction. An event whose name is already stored replaces the
// stored one. Any other event gets a name, a uid and a creation time. If an event has no
// InvolvedObject.UID, PutEvents looks up that object in the store and fills in its uid. On success
// the elements of events are updated to what was stored.
func (s *Store) PutEvents(events []*v1alpha1.Event) error {
	s.writeMu.Lock()
	defer s.writeMu.Unlock()
	now := v1alpha1.Time{Time: s.clock.Now()}
	var written []*v1alpha1.Event
	var changes []Change
	var rings rings
	err := s.commit(func(tx *bbolt.Tx) error {
		written, changes = written[:0], changes[:0]
		rings = maps.Clone(s.rings)
		for _, e := range events {
			e = e.Clone()
			change, err := s.putEvent(tx, e, now, rings)
			if err != nil {
				return fmt.Errorf("store: write an event of cluster %s: %w", e.Namespace, err)
			}
			written, changes = append(written, e), append(changes, change)
		}
		dropped, err := dropEvents(tx, rings)
		changes = append(changes, dropped...)
		return err
	})
	if err != nil {
		return err
	}
	s.rings = rings
	s.history[v1alpha1.KindEvent].append(changes...)
	for i, e := range written {
		*events[i] = *e
	}
	return nil
}

func (s *Store) putEvent(tx *bbolt.Tx, e *v1alpha1.Event, now v1alpha1.Time, rings rings) (c Change, err error) {
	e.TypeMeta = v1alpha1.TypeMeta{APIVersion: v1alpha1.APIVersion, Kind: v1alpha1.KindEvent}
	bucket := tx.Bucket(eventsBucket)
	c.Type = v1alpha1.WatchModified
	if c.Version, err = bump(tx, v1alpha1.KindEvent); err != nil {
		return c, err
	}
	e.ResourceVersion = formatVersion(c.Version)
	in := ringOf(e)
	k, known := eventKey(in, e.Name)
	if !known || bucket.Get(k) == nil {
		c.Type = v1alpha1.WatchAdded
		e.Name = eventName(e.InvolvedObject.Name, c.Version)
		e.UID, e.CreationTimestamp = s.uid(), now
		k, _ = eventKey(in, e.Name)
		rings[in] = ring{rings[in].count + 1, c.Version}
	}
	if o := &e.InvolvedObject; o.UID == "" {
		about, err := read(tx, Key{Kind: o.Kind, Namespace: o.Namespace, Name: o.Name})
		if err != nil {
			return c, err
		}
		o.UID = about.Metadata.UID
	}
	if c.Object, err = json.Marshal(e); err != nil {
		return c, err
	}
	c.Key = KeyOf(e)
	return c, bucket.Put(k, c.Object)
}

// dropEvents removes the oldest events beyond the limits, and returns the deletions so that they
// can be sent to clients that watch events.
func dropEvents(tx *bbolt.Tx, rings rings) (dropped []Change, err error) {
	c := tx.Bucket(eventsBucket).Cursor()
	drop := func(ring string, keep int) error {
		prefix := []byte(ring + sep)
		for r := rings[ring]; r.count > keep; {
			k, v := c.Seek(prefix)
			if !bytes.HasPrefix(k, prefix) {
				return fmt.Errorf("store: %d events of %s are missing", r.count-keep, ring)
			}
			change, err := droppedEvent(tx, v)
			if err == nil {
				err = c.Delete()
			}
			if err != nil {
				return err
			}
			dropped = append(dropped, change)
			r.count--
			rings[ring] = r
		}
		return nil
	}
	deleted := map[string]uint64{} // cluster -> version of its last event
	for _, ring := range slices.Sorted(maps.Keys(rings)) {
		if err := drop(ring, EventsPerCluster); err != nil {
			return nil, err
		}
		cluster := strings.TrimSuffix(ring, topicRing)
		if tx.Bucket(objectsBucket).Get(Key{Kind: v1alpha1.KindCluster, Name: cluster}.bytes()) == nil {
			deleted[cluster] = max(deleted[cluster], rings[ring].last)
		}
	}
	oldest := slices.SortedFunc(maps.Keys(deleted), func(a, b string) int { return cmp.Compare(deleted[a], deleted[b]) })
	for _, cluster := range oldest[:max(0, len(oldest)-deletedClusters)] {
		for _, ring := range []string{cluster, cluster + topicRing} {
			if err := drop(ring, 0); err != nil {
				return nil, err
			}
			delete(rings, ring)
		}
	}
	return dropped, nil
}

func droppedEvent(tx *bbolt.Tx, v []byte) (c Change, err error) {
	var e v1alpha1.Event
	if err := json.Unmarshal(v, &e); err != nil {
		return c, err
	}
	version, err := bump(tx, v1alpha1.KindEvent)
	if err != nil {
		return c, err
	}
	e.ResourceVersion = formatVersion(version)
	last, err := json.Marshal(&e)
	return Change{v1alpha1.WatchDeleted, KeyOf(&e), version, last}, err
}

// loadRings counts the stored events.
func loadRings(tx *bbolt.Tx) rings {
	rings := rings{}
	c := tx.Bucket(eventsBucket).Cursor()
	for k, _ := c.First(); k != nil; k, _ = c.Next() {
		if in, n, ok := bytes.Cut(k, []byte(sep)); ok && len(n) == 8 {
			rings[string(in)] = ring{rings[string(in)].count + 1, binary.BigEndian.Uint64(n)}
		}
	}
	return rings
}

// Events returns the events of a cluster, or of all clusters if the name is empty. They are ordered
// by the time of their last occurrence. version is the resourceVersion of the list.
func (s *Store) Events(cluster string) (items []v1alpha1.Event, version string, err error) {
	err = s.view(func(tx *bbolt.Tx) error {
		version = formatVersion(revision(tx))
		prefixes := []string{""}
		if cluster != "" {
			prefixes = []string{cluster + sep, cluster + topicRing + sep}
		}
		c := tx.Bucket(eventsBucket).Cursor()
		for _, prefix := range prefixes {
			for k, v := c.Seek([]byte(prefix)); bytes.HasPrefix(k, []byte(prefix)) && k != nil; k, v = c.Next() {
				var e v1alpha1.Event
				if err := json.Unmarshal(v, &e); err != nil {
					return fmt.Errorf("store: read an event of cluster %s: %w", cluster, err)
				}
				items = append(items, e)
			}
		}
		return nil
	})
	slices.SortStableFunc(items, func(a, b v1alpha1.Event) int {
		return a.LastTimestamp.Compare(b.LastTimestamp.Time)
	})
	return items, version, err
}

// Event returns an event, or ErrNotFound.
func (s *Store) Event(cluster, name string) (*v1alpha1.Event, error) {
	e := new(v1alpha1.Event)
	err := s.view(func(tx *bbolt.Tx) error {
		for _, ring := range []string{cluster, cluster + topicRing} {
			if k, ok := eventKey(ring, name); ok {
				if v := tx.Bucket(eventsBucket).Get(k); v != nil {
					return json.Unmarshal(v, e)
				}
			}
		}
		return ErrNotFound
	})
	if err == nil && e.Name != name {
		err = ErrNotFound
	}
	return e, err
}

// eventName returns the name of a new event, such as "n1.2f". The part before the dot names the
// object that the event is about. The part after it is the event's first resourceVersion, in
// hexadecimal.
func eventName(object string, version uint64) string {
	return object + "." + strconv.FormatUint(version, 16)
}

// eventKey returns the bbolt key of an event. The key ends with the version from the event's name,
// so the events of a ring are sorted in the order of their creation.
func eventKey(ring, name string) (k []byte, ok bool) {
	i := strings.LastIndexByte(name, '.')
	version, err := strconv.ParseUint(name[i+1:], 16, 64)
	if i < 0 || err != nil {
		return nil, false
	}
	return binary.BigEndian.AppendUint64([]byte(ring+sep), version), true
}
