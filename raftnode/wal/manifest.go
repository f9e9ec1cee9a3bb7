package wal

import (
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"slices"
)

// The name and layout of the manifest file; see docs/internals/formats/store.md.
const (
	manifestName     = "manifest"
	manifestMagic    = "WIBERMAN"
	manifestHead     = 16 // size of the header in bytes: magic, version and checksum
	maxManifestBytes = 256 << 20
)

// manifest says where the raft log begins, and which other files contain messages. A log has no
// manifest until a segment is freed or a store segment is added.
type manifest struct {
	First   uint64          `json:"first"`  // the first segment of the raft log
	Starts  []uint64        `json:"starts"` // see WAL.Starts
	Groups  []manifestGroup `json:"groups"`
	Archive []manifestFile  `json:"archive"` // sorted by segment number
}

// manifestGroup is the state that a group had just before the first segment of the raft log.
type manifestGroup struct {
	Group uint64 `json:"group"`
	Index uint64 `json:"index"` // the last entry that is no longer in the raft log
	Term  uint64 `json:"term"`
	// Last is the index at which the group's log ended just before the first segment. It is above
	// Index if the entries after Index were replaced in a later segment.
	Last uint64 `json:"last"`
	Stored
}

// manifestFile is an archived segment.
type manifestFile struct {
	Number uint64       `json:"number"`
	Life   uint64       `json:"life"`
	End    int64        `json:"end"`
	Groups []GroupRange `json:"groups"`
}

// sealManifest adds the header to a manifest's JSON and returns the file's content.
func sealManifest(text []byte) []byte {
	b := le.AppendUint32([]byte(manifestMagic), formatVersion)
	return append(le.AppendUint32(b, manifestCRC(formatVersion, text)), text...)
}

// manifestCRC returns the checksum of a manifest. It depends on the version, so that a damaged version
// field is not mistaken for another version.
func manifestCRC(version uint32, text []byte) uint32 {
	return crc32.Update(version-1, castagnoli, text)
}

func decodeManifest(b []byte) (m manifest, err error) {
	switch {
	case len(b) < manifestHead || string(b[:8]) != manifestMagic:
		return m, errors.New("no manifest header")
	case le.Uint32(b[12:]) != manifestCRC(le.Uint32(b[8:]), b[manifestHead:]):
		return m, errors.New("the checksum is wrong")
	case le.Uint32(b[8:]) != formatVersion:
		return m, errVersion
	}
	if err := json.Unmarshal(b[manifestHead:], &m); err != nil {
		return m, err
	}
	if m.First == 0 || slices.ContainsFunc(m.Groups, func(g manifestGroup) bool { return g.Last < g.Index || g.Last > 1<<62 }) {
		return m, errors.New("the manifest has an invalid value")
	}
	return m, nil
}

func (w *WAL) readManifest() (manifest, error) {
	name := w.path(manifestName)
	b, err := w.fs.ReadFile(name, maxManifestBytes)
	if errors.Is(err, fs.ErrNotExist) {
		return manifest{First: 1}, nil
	}
	if err != nil {
		return manifest{}, fmt.Errorf("wal: %w", err)
	}
	m, err := decodeManifest(b)
	if errors.Is(err, errVersion) {
		return m, &VersionError{name, le.Uint32(b[8:])}
	}
	if err != nil {
		return m, &CorruptError{name, 0, err}
	}
	return m, nil
}

// loadManifest reads the manifest and opens the archive. It gives each group the state that the
// group had just before the first segment of the raft log. If the group was restored from a
// snapshot after that point, it gets the state of the snapshot instead.
func (w *WAL) loadManifest() error {
	m, err := w.readManifest()
	if err != nil {
		return err
	}
	w.first, w.starts = m.First, m.Starts
	for _, saved := range m.Groups {
		g := w.groupLocked(saved.Group)
		g.reset(saved.Index, saved.Term)
		g.reserve(saved.Last, &segment{number: m.First - 1})
		g.stored = saved.Stored
	}
	for _, s := range w.o.Snapshots {
		g := w.groupLocked(s.Group)
		if g.stored.Through < s.Index {
			return &CorruptError{w.path(manifestName), 0, errors.New("the file is missing, or is an older copy")}
		}
		if s.At.Segment >= m.First {
			g.reset(s.Index, s.Term)
			g.begins = s.At
		}
	}
	for _, f := range m.Archive {
		seg := &segment{number: f.Number, life: f.Life, end: f.End, sealed: true, ranges: f.Groups}
		if seg.index, err = w.readIndex(seg); err != nil {
			if seg.lost = damagedIndex(err); seg.lost == nil {
				return err
			}
		}
		w.archive = append(w.archive, seg)
		w.lastStore = max(w.lastStore, f.Number)
	}
	return nil
}

// manifestLocked returns the manifest that describes the log after a change: the first n segments
// have left the raft log, and the archive consists of the given segments.
func (w *WAL) manifestLocked(archive []*segment, n int) manifest {
	m := manifest{First: w.segments[n].number, Starts: w.starts}
	for _, seg := range archive {
		m.Archive = append(m.Archive, manifestFile{seg.number, seg.life, seg.end, seg.ranges})
	}
	lasts := w.before
	if n > 0 {
		lasts = w.segments[n-1].lasts
	}
	for _, id := range w.groupIDs() {
		g := w.groups[id]
		saved := manifestGroup{Group: id, Index: g.base, Stored: g.stored}
		for _, sp := range g.spans {
			if sp.seg.number < m.First {
				saved.Index = sp.end() - 1
			}
		}
		saved.Term, saved.Last = g.termLocked(saved.Index), saved.Index
		if i := slices.IndexFunc(lasts, func(l groupLast) bool { return l.group == id }); i >= 0 {
			saved.Last = max(saved.Last, lasts[i].last)
		}
		saved.Through = max(saved.Through, saved.Index)
		m.Groups = append(m.Groups, saved)
	}
	return m
}
