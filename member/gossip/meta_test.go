package gossip

import (
	"bytes"
	"encoding/hex"
	"reflect"
	"strings"
	"testing"
	"time"
)

var fullMeta = Meta{Heartbeat: 3, Incarnation: 9, Leaving: true, Leader: true, Leads: []uint32{0, 1, 4}, Host: "127.0.0.1", ClientPort: 9101, HTTPPort: 9301,
	CPUMillis: 250}

func TestMetaRoundTrip(t *testing.T) {
	for _, m := range []Meta{{}, fullMeta, {Leaving: true, Heartbeat: 7}} {
		got, err := decodeMeta(m.encode())
		if err != nil || !reflect.DeepEqual(got, m) {
			t.Errorf("%+v was decoded as %+v, %v", m, got, err)
		}
	}
	const golden = "020303000000000000000900000000000000fa0000008d235524093132372e302e302e3103000000000100000004000000"
	if got := hex.EncodeToString(fullMeta.encode()); got != golden {
		t.Errorf("the format has changed: increment metaVersion\n%s", got)
	}
}

func TestMetaSizeIsLimited(t *testing.T) {
	m := fullMeta
	m.Host, m.Leads = strings.Repeat("h", maxHostBytes), make([]uint32, 5000)
	b := m.encode()
	if got, err := decodeMeta(b); err != nil || len(b) > metaBytes || len(got.Leads) != maxLeads || got.Host != m.Host {
		t.Fatalf("%d bytes, %v", len(b), err)
	}
	m.Host += "h"
	if got, err := decodeMeta(m.encode()); err != nil || got.Host != "" {
		t.Fatalf("%q, %v", got.Host, err)
	}
	later := append(fullMeta.encode(), 1, 2, 3)
	later[0]++
	if got, err := decodeMeta(later); err != nil || got.Heartbeat != 3 {
		t.Fatalf("a later version: %+v, %v", got, err)
	}
}

// An outdated message is ignored. So is a message with an extremely high incarnation or heartbeat
// number, because accepting it would make all later messages look outdated.
func TestMetaFollows(t *testing.T) {
	const start = 7<<32 | 123
	last := Meta{Incarnation: start, Heartbeat: 50}
	for _, c := range []struct {
		next Meta
		want bool
	}{
		{Meta{Incarnation: start, Heartbeat: 50}, true},
		{Meta{Incarnation: start, Heartbeat: 51}, true},
		{Meta{Incarnation: start, Heartbeat: 49}, false},
		{Meta{Incarnation: start, Heartbeat: 1 << 63}, false},
		{Meta{Incarnation: 8 << 32, Heartbeat: 1}, true},
		{Meta{Incarnation: 6 << 32, Heartbeat: 99}, false},
		{Meta{Incarnation: 1<<64 - 1, Heartbeat: 1}, false},
		{Meta{Incarnation: 8 << 32, Heartbeat: 1 << 63}, false},
	} {
		if got := c.next.follows(&last); got != c.want {
			t.Errorf("%+v: %v", c.next, got)
		}
	}
	if first := (Meta{Incarnation: 1 << 60, Heartbeat: 3}); !first.follows(&Meta{}) {
		t.Error("the first message of a node is ignored")
	}
}

// FuzzMeta checks that decoding never panics, and that decoded metadata is encoded to the same
// bytes.
func FuzzMeta(f *testing.F) {
	f.Add(fullMeta.encode())
	f.Add((&Meta{}).encode())
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, b []byte) {
		m, err := decodeMeta(b)
		if err != nil {
			return
		}
		again := m.encode()
		if len(again) > metaBytes || len(again) > len(b) || b[0] == metaVersion && !bytes.Equal(again, b[:len(again)]) {
			t.Fatalf("%x encodes to %x", b, again)
		}
	})
}

// A node was started with the wrong folder and reported a high incarnation. It now runs with its
// own folder, whose incarnation is lower. After the node has connected, its messages with the lower
// incarnation must be accepted, even if a message with the high one arrives again in between.
func TestConnectedIncarnationIsAccepted(t *testing.T) {
	v := newView([]string{"n1"}, time.Second, time.Time{}, 0)
	wrong, own := Meta{Incarnation: 3 << 32, Heartbeat: 5}, Meta{Incarnation: 1 << 32, Heartbeat: 1}
	v.heard("n1", &wrong, time.Time{}, 0)
	if v.heard("n1", &own, time.Time{}, 0); v.list()[0].Meta.Incarnation != wrong.Incarnation {
		t.Fatal("a lower incarnation is accepted")
	}
	v.connected("n1", own.Incarnation)
	for range 2 {
		v.heard("n1", &own, time.Time{}, 0)
		if got := v.list()[0].Meta.Incarnation; got != own.Incarnation {
			t.Fatalf("incarnation %x is accepted", got)
		}
		v.heard("n1", &wrong, time.Time{}, 0)
	}
}
