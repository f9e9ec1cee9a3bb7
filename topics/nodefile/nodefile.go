// Package nodefile implements the format of node.json, the file with a node's identity and its
// checkpoint manifest.
//
// The first line of the file is a header. The rest is an indented JSON object, and the header
// contains its checksum. docs/internals/formats/identity.md describes the values.
//
// Invariants, each with a test of the same name:
//
//	DamageIsFound: a file that was changed or truncated is not decoded.
//
// Package topics/store reads and writes the file. The meaning of the values is defined in member
// and topics/store. Start reading at Encode.
package nodefile

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
)

const (
	// Name is the file's name in a node's folder.
	Name = "node.json"
	// Purged is the name that the file has while the node's folder is being deleted (purged). A
	// node refuses to start in such a folder. If the deletion is interrupted, this name shows that
	// it can be resumed.
	Purged = Name + ".purged"
	// Replaced is the suffix that is added to the names of a node's old data, including this file,
	// when the node is replaced by a new replica.
	Replaced = ".replaced"
	// MaxBytes is the maximum size of the file.
	MaxBytes = 64 << 20

	format = "wiber-node"
	// newestVersion is the version of the highest feature level. All versions have the same layout:
	// a higher one only keeps programs out of the folder that cannot read its other files.
	newestVersion = 6
)

var (
	// ErrDamaged means that the file was changed or truncated after it was written.
	ErrDamaged = errors.New("the file is damaged")
	// ErrVersion means that another version of Wiber has written the file.
	ErrVersion = errors.New("the file was written by another version of Wiber: use that version")
)

// Values is the content of the file: the JSON value for each key.
type Values map[string]json.RawMessage

type header struct {
	Format  string `json:"format"`
	Version int    `json:"version"`
	CRC32C  string `json:"crc32c"`
}

// headerOf returns the header for a body. The checksum also covers the version number, so that a
// file with a corrupted version number is reported as damaged, not as written by another version of
// Wiber.
func headerOf(version int, body []byte) header {
	sum := crc32.Update(uint32(version-1), crc32.MakeTable(crc32.Castagnoli), body)
	return header{format, version, fmt.Sprintf("%08x", sum)}
}

// Encode returns the content of a file of version 1.
func Encode(v Values) ([]byte, error) { return EncodeVersion(v, 1) }

// EncodeVersion returns the content of a file of the given version.
func EncodeVersion(v Values, version int) ([]byte, error) {
	body, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return nil, err
	}
	body = append(body, '\n')
	head, err := json.Marshal(headerOf(version, body))
	if err != nil {
		return nil, err
	}
	b := append(append(head, '\n'), body...)
	if len(b) > MaxBytes {
		return nil, fmt.Errorf("%s would have %d bytes, the limit is %d", Name, len(b), MaxBytes)
	}
	return b, nil
}

// Decode decodes the content of the file. An error wraps ErrDamaged or ErrVersion.
func Decode(b []byte) (Values, error) {
	v, _, err := DecodeVersion(b)
	return v, err
}

// DecodeVersion is like Decode, and also returns the file's version.
func DecodeVersion(b []byte) (v Values, version int, err error) {
	head, body, _ := bytes.Cut(b, []byte("\n"))
	var h header
	if json.Unmarshal(head, &h) != nil || h != headerOf(h.Version, body) {
		return nil, 0, ErrDamaged
	}
	if h.Version < 1 || h.Version > newestVersion {
		return nil, 0, fmt.Errorf("%w: it has version %d, but this version of Wiber supports only 1 to %d", ErrVersion, h.Version, newestVersion)
	}
	if want, err := json.Marshal(h); err != nil || !bytes.Equal(head, want) {
		return nil, 0, ErrDamaged
	}
	if err := json.Unmarshal(body, &v); err != nil {
		return nil, 0, fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	return v, h.Version, nil
}
