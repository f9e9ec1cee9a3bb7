package transport

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"log/slog"
	"net"
	"slices"
	"strconv"
)

// The node that opens a connection is its dialler, and the other node is its acceptor. A connection
// starts with a greeting from the dialler and an answer from the acceptor. After that, only the
// dialler sends.
const (
	greetMagic      = "Rwib" // the peer port distinguishes protocols by the first byte
	answerMagic     = "rwib"
	version         = 8
	oldestVersion   = 7                             // has no extension; for peers that negotiate version 1 in the TLS handshake
	headBytes       = 4 + 2 + 2 + 8 + 8 + 4 + 8 + 8 // see appendHead for the fields
	maxClusterBytes = 64
	maxGroups       = 1 << 13
	maxExtension    = 4096
	extensionBytes  = 2 + 2 + 2 + 8 + 1 + 1 // the level, the ports, the recovery number and the lengths of two texts
	maxTextBytes    = 255
)

// Hello is the information that each of the two nodes sends to the other at the start of a
// connection.
type Hello struct {
	// Incarnation identifies the current start of the sending node.
	Incarnation uint64
	// Committed has, for each group, the highest index that the sending node knows to be committed.
	// The slice must have the same length as Known.Synced.
	Committed []uint64
	Known
	// Level is the highest feature level that the sending node supports. It is 0 if the node's
	// program does not report one.
	Level uint16
	// Ports are those of the sending node. They are 0 if the node's program does not report them.
	Ports Ports
	// Recovery counts the sending node's recoveries from a lost majority. Nodes with different
	// numbers do not connect; see Receiver.OnRecovery.
	Recovery uint64
	// Name and Host are those of the sending node. With them and Ports.Peer, a node that does not
	// know the sender yet can dial it. A text of more than 255 bytes is sent as "".
	Name, Host string
}

// addr returns the address of the sending node's peer port, or "" if the node has not said who and
// where it is.
func (h *Hello) addr() string {
	if h.Name == "" || h.Host == "" || h.Ports.Peer == 0 {
		return ""
	}
	return net.JoinHostPort(h.Host, strconv.Itoa(int(h.Ports.Peer)))
}

// Ports are the ports of a node that other nodes need to know. While a cluster changes its ports,
// they differ from those in the settings of the other nodes.
type Ports struct{ Peer, Kafka uint16 }

// Known is what this node knows about another node. It is sent to that other node as part of a
// Hello.
type Known struct {
	// ID is the other node's raft id, as far as this node knows. The other node compares ID with
	// its actual id. If ID is lower, the fields below describe a folder that the other node had
	// earlier. If ID is higher, the other node is running on a folder that has been replaced by a
	// newer one. If the method Receiver.Hello leaves ID at 0, the transport sets ID to the raft id
	// that it passed to that method.
	ID uint64
	// Start is the newest incarnation in which the other node took part in the cluster; 0 if unknown.
	Start uint64
	// Synced has, for each group, the index up to which the other node has acknowledged the log.
	Synced []uint64
}

// verdict is the part of an answer that says whether the acceptor accepts the connection, and if
// not, why.
type verdict uint16

const (
	welcome verdict = iota
	otherVersion
	otherCluster
	otherNode
	unknownPeer
	oldIncarnation
	declined
	shutDown
	replaced
	otherRecovery
)

var verdicts = [...]string{
	welcome:        "welcome",
	otherVersion:   "it uses another version of the peer protocol: run the same version of wiberctl on both nodes",
	otherCluster:   "it belongs to another cluster: check the peer addresses",
	otherNode:      "it is another node than expected: check the peer addresses",
	unknownPeer:    "this node is not one of its peers",
	oldIncarnation: "it has seen a later start of this node: only one process may run per node",
	declined:       "it does not accept this node: see its log",
	shutDown:       "it is shutting down",
	replaced:       "the folder of this node was replaced by a newer one",
	otherRecovery:  recoveryRefusal,
}

const recoveryRefusal = "only one of the two nodes took part in the last recovery from a lost majority"

func (v verdict) String() string {
	if int(v) < len(verdicts) {
		return verdicts[v]
	}
	return fmt.Sprintf("refused with code %d", uint16(v))
}

// RefusedError means that the peer or this node refused a connection.
type RefusedError struct {
	Peer   string // the peer's name
	Reason string
}

func (e *RefusedError) Error() string {
	return fmt.Sprintf("transport: connection with node %s refused: %s", e.Peer, e.Reason)
}

// supersededError is the refusal of a raft id that the cluster has given up. That is how a removed
// or replaced node learns of it, so it is no reason for a warning.
type supersededError struct{ *RefusedError }

func (e supersededError) Unwrap() error { return e.RefusedError }

// refuse returns the error of a connection that has ended with this verdict.
func (v verdict) refuse(peer, reason string) error {
	err := &RefusedError{Peer: peer, Reason: reason}
	if v == replaced {
		return supersededError{err}
	}
	return err
}

// levelOf returns the level at which a refusal is logged.
func levelOf(err error) slog.Level {
	if errors.As(err, new(supersededError)) {
		return slog.LevelInfo
	}
	return slog.LevelWarn
}

// greeting is the first message of the dialler.
type greeting struct {
	Hello
	version uint16
	from    uint64
	cluster string
}

func (g *greeting) append(b []byte) []byte {
	start := len(b)
	return g.appendRest(g.appendHead(b, greetMagic, g.version, uint16(len(g.cluster)), g.from), start, g.version, g.cluster)
}

// appendHead appends the head, which is the fixed-size start of both greetings and answers. Its
// fields are: magic, version, x, the sender's incarnation, Known.Start, the number of groups, the
// sender's raft id and Known.ID. In a greeting, x is the length of the cluster's id. In an answer,
// x is the verdict.
func (h *Hello) appendHead(b []byte, magic string, version, x uint16, from uint64) []byte {
	b = append(b, magic...)
	b = binary.LittleEndian.AppendUint16(b, version)
	b = binary.LittleEndian.AppendUint16(b, x)
	b = binary.LittleEndian.AppendUint64(b, h.Incarnation)
	b = binary.LittleEndian.AppendUint64(b, h.Start)
	b = binary.LittleEndian.AppendUint32(b, uint32(len(h.Synced)))
	b = binary.LittleEndian.AppendUint64(b, from)
	return binary.LittleEndian.AppendUint64(b, h.ID)
}

// appendRest appends the fields that follow the head, and the checksum of b[start:]. They begin with
// the extension: its length, and fields to which later programs may add.
func (h *Hello) appendRest(b []byte, start int, v uint16, text string) []byte {
	if v == version {
		b = h.appendExtension(b)
	}
	for i, index := range h.Synced {
		b = binary.LittleEndian.AppendUint64(b, index)
		b = binary.LittleEndian.AppendUint64(b, h.Committed[i])
	}
	b = append(b, text...)
	return binary.LittleEndian.AppendUint32(b, crc32.Checksum(b[start:], castagnoli))
}

func (h *Hello) appendExtension(b []byte) []byte {
	start := len(b)
	for _, field := range []uint16{0, h.Level, h.Ports.Peer, h.Ports.Kafka} {
		b = binary.LittleEndian.AppendUint16(b, field)
	}
	b = binary.LittleEndian.AppendUint64(b, h.Recovery)
	for _, text := range []string{h.Name, h.Host} {
		if len(text) > maxTextBytes {
			text = ""
		}
		b = append(append(b, byte(len(text))), text...)
	}
	binary.LittleEndian.PutUint16(b[start:], uint16(len(b)-start-2))
	return b
}

// decodeExtension sets the fields that b contains in full. b begins with the level.
func (h *Hello) decodeExtension(b []byte) {
	h.Level = binary.LittleEndian.Uint16(b)
	if len(b) < 6 {
		return
	}
	h.Ports = Ports{binary.LittleEndian.Uint16(b[2:]), binary.LittleEndian.Uint16(b[4:])}
	if len(b) < 14 {
		return
	}
	h.Recovery, b = binary.LittleEndian.Uint64(b[6:]), b[14:]
	for _, text := range []*string{&h.Name, &h.Host} {
		if len(b) == 0 || len(b) <= int(b[0]) {
			return
		}
		end := 1 + int(b[0])
		*text, b = string(b[1:end]), b[end:]
	}
}

// readGreeting reads exactly one greeting.
func readGreeting(r io.Reader) (g greeting, err error) {
	var head [headBytes]byte
	if err := readHead(r, head[:], greetMagic); err != nil {
		return g, fmt.Errorf("transport: read a greeting: %w", err)
	}
	g.version = binary.LittleEndian.Uint16(head[4:])
	g.Hello, g.from, g.cluster, err = readRest(r, head[:], int(binary.LittleEndian.Uint16(head[6:])))
	if err != nil {
		return g, fmt.Errorf("transport: read a greeting: %w", err)
	}
	return g, nil
}

func readHead(r io.Reader, head []byte, magic string) error {
	if _, err := io.ReadFull(r, head); err != nil {
		return err
	}
	if string(head[:4]) != magic {
		return &FrameError{"it uses another protocol"}
	}
	return nil
}

// readRest reads the part of a greeting or an answer that follows the head. That part includes a
// text of n bytes, which is the cluster's id in a greeting and is empty in an answer.
func readRest(r io.Reader, head []byte, n int) (h Hello, from uint64, text string, err error) {
	h.Incarnation, h.Start = binary.LittleEndian.Uint64(head[8:]), binary.LittleEndian.Uint64(head[16:])
	groups := binary.LittleEndian.Uint32(head[24:])
	from, h.ID = binary.LittleEndian.Uint64(head[28:]), binary.LittleEndian.Uint64(head[36:])
	if groups > maxGroups || n > maxClusterBytes {
		return h, 0, "", &FrameError{fmt.Sprintf("%d groups and a cluster id of %d bytes", groups, n)}
	}
	if binary.LittleEndian.Uint16(head[4:]) == version {
		extension, err := readExtension(r)
		if err != nil {
			return h, 0, "", err
		}
		h.decodeExtension(extension[2:])
		head = slices.Concat(head, extension)
	}
	rest := make([]byte, int(groups)*16+n+4)
	if _, err := io.ReadFull(r, rest); err != nil {
		return h, 0, "", err
	}
	end := len(rest) - 4
	if crc32.Update(crc32.Checksum(head, castagnoli), castagnoli, rest[:end]) != binary.LittleEndian.Uint32(rest[end:]) {
		return h, 0, "", &FrameError{"its checksum is wrong"}
	}
	h.Synced, h.Committed = make([]uint64, groups), make([]uint64, groups)
	for i := range h.Synced {
		h.Synced[i], h.Committed[i] = binary.LittleEndian.Uint64(rest[i*16:]), binary.LittleEndian.Uint64(rest[i*16+8:])
	}
	return h, from, string(rest[groups*16 : end]), nil
}

// readExtension returns the extension with its length. It has at least the level.
func readExtension(r io.Reader) ([]byte, error) {
	b := make([]byte, 2)
	if _, err := io.ReadFull(r, b); err != nil {
		return nil, err
	}
	n := binary.LittleEndian.Uint16(b)
	if n < 2 || n > maxExtension {
		return nil, &FrameError{fmt.Sprintf("an extension of %d bytes", n)}
	}
	b = append(b, make([]byte, n)...)
	_, err := io.ReadFull(r, b[2:])
	return b, err
}

// answer is the acceptor's answer to a greeting.
type answer struct {
	Hello
	version uint16
	verdict verdict
	from    uint64
}

func (a *answer) append(b []byte) []byte {
	start := len(b)
	return a.appendRest(a.appendHead(b, answerMagic, a.version, uint16(a.verdict), a.from), start, a.version, "")
}

func readAnswer(r io.Reader) (a answer, err error) {
	var head [headBytes]byte
	if err := readHead(r, head[:], answerMagic); err != nil {
		return a, fmt.Errorf("transport: read the answer to a greeting: %w", err)
	}
	a.version, a.verdict = binary.LittleEndian.Uint16(head[4:]), verdict(binary.LittleEndian.Uint16(head[6:]))
	if a.Hello, a.from, _, err = readRest(r, head[:], 0); err != nil {
		return a, fmt.Errorf("transport: read the answer to a greeting: %w", err)
	}
	return a, nil
}
