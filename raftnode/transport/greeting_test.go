package transport

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"reflect"
	"slices"
	"testing"
)

func TestOnlyGreeting8HasTheLevel(t *testing.T) {
	for v, level := range map[uint16]uint16{oldestVersion: 0, version: 2} {
		g := greeting{Hello: Hello{Incarnation: 77, Committed: []uint64{4}, Known: Known{2, 76, []uint64{5}}, Level: 2}, version: v, from: 1, cluster: "c"}
		b := g.append(nil)
		g.Level = level
		if got, err := readGreeting(bytes.NewReader(b)); err != nil || !reflect.DeepEqual(got, g) {
			t.Errorf("version %d: %+v, %v", v, got, err)
		}
		for i := range b {
			bad := bytes.Clone(b)
			bad[i] ^= 1
			if _, err := readGreeting(bytes.NewReader(bad)); err == nil {
				t.Errorf("version %d: a change of byte %d was not detected", v, i)
			}
		}
	}
}

func TestUnknownFieldsOfAGreetingAreSkipped(t *testing.T) {
	g := greeting{Hello: Hello{Incarnation: 77, Committed: []uint64{4}, Known: Known{2, 76, []uint64{5}}, Level: 3, Ports: Ports{9201, 9401}}, version: version, from: 1, cluster: "c"}
	known := g.append(nil)
	const end = headBytes + 2 + extensionBytes
	for extra, valid := range map[int]bool{5: true, maxExtension - extensionBytes: true, maxExtension - extensionBytes + 1: false} {
		b := slices.Concat(known[:end], make([]byte, extra), known[end:len(known)-4])
		binary.LittleEndian.PutUint16(b[headBytes:], uint16(extensionBytes+extra))
		b = binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
		if got, err := readGreeting(bytes.NewReader(b)); (err == nil) != valid || valid && !reflect.DeepEqual(got, g) {
			t.Errorf("%d more bytes: %+v, %v", extra, got, err)
		}
	}
}
