package gossip

import (
	"encoding/binary"
	"errors"
	"slices"

	"github.com/hashicorp/memberlist"
)

// Meta is what a node reports about itself.
type Meta struct {
	Heartbeat   uint64 // counts the heartbeats since the node started
	Incarnation uint64 // the node's start number; see member.Start
	Leaving     bool   // the node is stopping
	Leader      bool   // the node leads at least one group
	// Leads lists the groups that the node leads: 0 is the catalogue, and s + 1 is data shard s.
	// Only the first maxLeads are sent.
	Leads []uint32
	// Host and the two ports are where clients and browsers reach the node. Host is sent as "" if
	// it is longer than maxHostBytes.
	Host                 string
	ClientPort, HTTPPort uint16
	CPUMillis            uint32 // CPU time per second, measured over about the last second
}

const (
	metaBytes    = memberlist.MetaMaxSize // maximum size of an encoded Meta
	metaVersion  = 2
	maxHostBytes = 128
	maxLeads     = 64

	flagLeaving = 1
	flagLeader  = 2
	knownFlags  = flagLeaving | flagLeader
)

var errMeta = errors.New("gossip: malformed metadata")

// metaHead is the first part of an encoded Meta (docs/internals/formats/gossip.md). It is followed by Host and
// Leads, each prefixed with its length.
type metaHead struct {
	Version, Flags         uint8
	Heartbeat, Incarnation uint64
	CPUMillis              uint32
	ClientPort, HTTPPort   uint16
}

// encode returns the encoding of m, which is at most metaBytes long.
func (m *Meta) encode() []byte {
	h := metaHead{Version: metaVersion, Heartbeat: m.Heartbeat, Incarnation: m.Incarnation, CPUMillis: m.CPUMillis,
		ClientPort: m.ClientPort, HTTPPort: m.HTTPPort}
	if m.Leaving {
		h.Flags |= flagLeaving
	}
	if m.Leader {
		h.Flags |= flagLeader
	}
	host := m.Host
	if len(host) > maxHostBytes {
		host = ""
	}
	leads := m.Leads[:min(len(m.Leads), maxLeads)]
	b, _ := binary.Append(nil, binary.LittleEndian, h)
	b = append(append(b, byte(len(host))), host...)
	b, _ = binary.Append(append(b, byte(len(leads))), binary.LittleEndian, leads)
	return b
}

// decodeMeta decodes the result of encode. It ignores any bytes at the end, so that later versions
// of the format can add fields.
func decodeMeta(b []byte) (Meta, error) {
	var h metaHead
	n, err := binary.Decode(b, binary.LittleEndian, &h)
	if err != nil || len(b) > metaBytes || h.Version < metaVersion || h.Version == metaVersion && h.Flags&^knownFlags != 0 {
		return Meta{}, errMeta
	}
	host, b, ok := cutBytes(b[n:], maxHostBytes, 1)
	leads, _, ok2 := cutBytes(b, maxLeads, 4)
	if !ok || !ok2 {
		return Meta{}, errMeta
	}
	m := Meta{Heartbeat: h.Heartbeat, Incarnation: h.Incarnation, CPUMillis: h.CPUMillis,
		Leaving: h.Flags&flagLeaving != 0, Leader: h.Flags&flagLeader != 0,
		Host: string(host), ClientPort: h.ClientPort, HTTPPort: h.HTTPPort}
	for ; len(leads) > 0; leads = leads[4:] {
		m.Leads = append(m.Leads, binary.LittleEndian.Uint32(leads))
	}
	return m, nil
}

// cutBytes splits a list off the start of b. The first byte of b is the number of items, and each
// item is size bytes long. ok is false if b is too short, or if the list has more items than the
// limit given by "most".
func cutBytes(b []byte, most, size int) (items, rest []byte, ok bool) {
	if len(b) == 0 || int(b[0]) > most || len(b) <= int(b[0])*size {
		return nil, nil, false
	}
	end := 1 + int(b[0])*size
	return b[1:end], b[end:], true
}

// These constants limit how much the counters in a node's message may exceed those in its previous
// message. The count of starts (the upper half of Incarnation) may grow by about a million, and
// Heartbeat by about a century's worth of heartbeats. Without the limits, one message with an
// extreme number would make all later ones look outdated.
const (
	maxStartsMissed     = 1 << 20
	maxHeartbeatsMissed = 1 << 32
)

// follows reports whether m may be accepted after o, the previous message of the same node. That is
// the case if m has the same counters as o, or is newer within the limits above.
func (m *Meta) follows(o *Meta) bool {
	if o.Heartbeat == 0 {
		return true // o is empty, so m is the node's first message
	}
	if m.Incarnation != o.Incarnation {
		return m.Incarnation > o.Incarnation && m.Incarnation>>32-o.Incarnation>>32 <= maxStartsMissed && m.Heartbeat <= maxHeartbeatsMissed
	}
	return m.Heartbeat >= o.Heartbeat && m.Heartbeat-o.Heartbeat <= maxHeartbeatsMissed
}

// clone returns a deep copy.
func (m Meta) clone() Meta {
	m.Leads = slices.Clone(m.Leads)
	return m
}
