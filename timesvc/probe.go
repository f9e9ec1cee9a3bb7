package timesvc

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"hash"
)

// ProbeByte is the first byte of every probe. It distinguishes probes from other packets on
// the peer port.
const ProbeByte = 'P'

// ProbeBytes is the size of every probe. Responses are as large as requests, so that an attacker
// cannot use a node to amplify traffic with forged requests.
const ProbeBytes = 96

const (
	probeVersion = 1
	probeMAC     = 16 // size of the authentication code, a truncated HMAC-SHA256, in bytes
)

// Kinds of probes.
const (
	probeRequest  = 1
	probeResponse = 2
)

// Bits of a probe's flags.
const (
	flagSynchronised = 1 << iota
	flagHoldover
	flagTestClock
	knownFlags = 1<<iota - 1
)

// probe is a packet that compares two clocks. Its layout is described in docs/internals/formats/probe.md.
type probe struct {
	kind, flags uint8
	from, to    uint64 // raft ids
	incarnation uint64 // the sender's start number; incarnation and epoch together identify the sender's clock
	epoch       uint32 // increases when the sender detects that its machine was suspended
	nonce       uint64 // a random number that identifies the request; the response repeats it
	received    int64  // in a response: when the request arrived, on the responder's clock (T2)
	sent        int64  // in a response: when the response was sent, on the same clock (T3)
	eps         int64  // maximum error of the sender's reference time, in µs; -1 if unsynchronised
	lamport     uint64 // the sender's Lamport value
}

// Errors of rejected probes.
var (
	errProbeMalformed = errors.New("timesvc: not a probe")
	errProbeForeign   = errors.New("timesvc: probe is not authentic")
)

// probeCodec encodes and authenticates probes with one key. It is not safe for concurrent use.
type probeCodec struct {
	mac    hash.Hash
	sum    []byte
	second *probeCodec // if not nil, the method open also accepts probes made with this codec's key
}

func newProbeCodec(key []byte) *probeCodec { return &probeCodec{mac: hmac.New(sha256.New, key)} }

// seal appends the encoded probe to dst.
func (c *probeCodec) seal(dst []byte, p *probe) []byte {
	at := len(dst)
	dst = append(dst, ProbeByte, probeVersion, p.kind, p.flags)
	dst = binary.LittleEndian.AppendUint32(dst, p.epoch)
	for _, v := range [...]uint64{p.from, p.to, p.incarnation, p.nonce, uint64(p.received), uint64(p.sent), uint64(p.eps), p.lamport} {
		dst = binary.LittleEndian.AppendUint64(dst, v)
	}
	dst = binary.LittleEndian.AppendUint64(dst, 0)
	return append(dst, c.code(dst[at:])...)
}

func (c *probeCodec) code(b []byte) []byte {
	c.mac.Reset()
	c.mac.Write(b)
	c.sum = c.mac.Sum(c.sum[:0])
	return c.sum[:probeMAC]
}

// open decodes a packet and checks its authentication code.
func (c *probeCodec) open(b []byte) (p probe, err error) {
	if len(b) != ProbeBytes || b[0] != ProbeByte || b[1] != probeVersion {
		return p, errProbeMalformed
	}
	body := b[:ProbeBytes-probeMAC]
	if !hmac.Equal(c.code(body), b[len(body):]) {
		if c.second != nil {
			return c.second.open(b)
		}
		return p, errProbeForeign
	}
	u := func(i int) uint64 { return binary.LittleEndian.Uint64(b[8+8*i:]) }
	p = probe{
		kind: b[2], flags: b[3], epoch: binary.LittleEndian.Uint32(b[4:]),
		from: u(0), to: u(1), incarnation: u(2), nonce: u(3),
		received: int64(u(4)), sent: int64(u(5)), eps: int64(u(6)), lamport: u(7),
	}
	if p.kind != probeRequest && p.kind != probeResponse || p.flags&^knownFlags != 0 || u(8) != 0 {
		return p, errProbeMalformed
	}
	return p, nil
}
