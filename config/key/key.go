// Package key derives the nodes' shared secrets from one 32-byte key. These secrets are the TLS
// certificates, the keys that protect packets between nodes, and the passwords of clients. Any
// process that has the key is trusted as a node, so an operator has no certificates to issue, renew
// or revoke.
//
// A key file may have a second key, which a process accepts from others but does not use itself.
// This lets a running cluster change to a new key (TestEachStepOfARotationWorksWithTheNext).
//
// Invariants: the same key leads to the same CA certificate everywhere
// (TestAKeyGivesOneCertificate). Certificates are verified without the clock, so nodes accept
// each other whatever their clocks show (TestClocksYearsApart).
//
// Start reading at Read and Key.Client.
package key

import (
	"bytes"
	"cmp"
	"crypto/ecdsa"
	"crypto/hkdf"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
)

// File is the name of the key file in a controller's state folder.
const File = "key"

// Bytes is the size of a key.
const Bytes = 32

// maxFileBytes is the maximum number of bytes read from a key file.
const maxFileBytes = 1 << 10

// Key is the key of an installation. It is safe for concurrent use. fmt and slog do not print
// its value.
type Key struct {
	secret [Bytes]byte
	second *Key   // accepted from others, but not used by this process; nil if the file has only one key
	id     string // what ID returns
	signer *ecdsa.PrivateKey
	ca     *x509.Certificate
	// remote and local are TLS configurations with this process's certificate. Each is used both to
	// dial and to accept. A connection that uses remote stays encrypted. A connection within one
	// machine can use local, which allows a switch to plain text after the greeting. The greeting
	// is the first message that a node sends after the TLS handshake (see Greeted).
	remote, local *tls.Config
}

// New returns a Key from its bytes.
func New(secret [Bytes]byte) (*Key, error) { return newWithSecond([][Bytes]byte{secret}) }

// newWithSecond returns a Key from one or two secrets.
func newWithSecond(secrets [][Bytes]byte) (k *Key, err error) {
	k = &Key{secret: secrets[0]}
	k.id = hex.EncodeToString(k.derive("", "id", 8))
	if len(secrets) > 1 {
		if k.second, err = New(secrets[1]); err != nil {
			return nil, err
		}
		k.id += "," + k.second.id
	}
	if err := k.configure(); err != nil {
		return nil, fmt.Errorf("make a certificate from the key: %w", err)
	}
	return k, nil
}

// Read reads a key file: one or two lines of 64 hexadecimal digits, in a file that other users
// cannot access.
func Read(path string) (*Key, error) {
	secrets, err := read(path)
	if err != nil {
		return nil, err
	}
	return newWithSecond(secrets)
}

func read(path string) (secrets [][Bytes]byte, err error) {
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("key file %s: %w; copy it from a machine that has it, or create it with %s", path, fs.ErrNotExist, CreateCommand(path))
	}
	if err != nil {
		return nil, fmt.Errorf("key file: %w", err)
	}
	defer f.Close()
	st, err := f.Stat()
	if err != nil {
		return nil, fmt.Errorf("key file: %w", err)
	}
	if st.IsDir() {
		return nil, fmt.Errorf("key file %s is a folder: specify the file in it that contains the key", path)
	}
	if err := checkMode(path, st.Mode().Perm(), int(st.Sys().(*syscall.Stat_t).Uid), os.Geteuid()); err != nil {
		return nil, err
	}
	text, err := io.ReadAll(io.LimitReader(f, maxFileBytes))
	if err != nil {
		return nil, fmt.Errorf("key file: %w", err)
	}
	if secrets, err = parseLines(text); err != nil {
		return nil, fmt.Errorf("key file %s: %w", path, err)
	}
	return secrets, nil
}

// CreateCommand returns the shell command that creates a key file. The command is enclosed in
// double quotes, for use in messages.
func CreateCommand(path string) string {
	return fmt.Sprintf("\"(umask 077; openssl rand -hex 32 >%s)\"", shellWord(path))
}

// shellWord quotes a path for a shell if necessary.
func shellWord(path string) string {
	if !strings.ContainsAny(path, " \t\n\"'\\$`*?[]{}()<>|&;#~!") {
		return path
	}
	return "'" + strings.ReplaceAll(path, "'", `'\''`) + "'"
}

// parseLines reads the content of a key file. Its errors do not contain the content.
func parseLines(text []byte) ([][Bytes]byte, error) {
	text = bytes.TrimPrefix(text, []byte("\ufeff")) // some editors add a byte order mark
	lines := bytes.Fields(text)
	if len(lines) != 2 || len(lines[0]) != hex.EncodedLen(Bytes) {
		if len(lines) > 2 && len(lines[0]) == hex.EncodedLen(Bytes) {
			return nil, errors.New("it has more than two keys; keep the one to use in the first line, and at most one more")
		}
		secret, err := parse(text)
		return [][Bytes]byte{secret}, err
	}
	first, err := parse(lines[0])
	if err != nil {
		return nil, err
	}
	second, err := parse(lines[1])
	if err != nil {
		return nil, fmt.Errorf("the second key: %w", err)
	}
	return [][Bytes]byte{first, second}, nil
}

// parse reads one key.
func parse(text []byte) (secret [Bytes]byte, err error) {
	digits := strings.TrimSpace(string(text))
	if len(digits) != hex.EncodedLen(Bytes) {
		return secret, fmt.Errorf("it has %d characters instead of the 64 hexadecimal digits that \"openssl rand -hex 32\" prints", len(digits))
	}
	if _, err := hex.Decode(secret[:], []byte(digits)); err != nil {
		return secret, errors.New("it contains characters other than the 64 hexadecimal digits that \"openssl rand -hex 32\" prints")
	}
	return secret, nil
}

// ReadOrCreate reads a key file. If there is none, it creates the file with a random key.
// Concurrent calls, also in different processes, return the same key.
func ReadOrCreate(path string) (k *Key, created bool, err error) {
	return readOrCreate(path, os.Link)
}

func readOrCreate(path string, link func(old, new string) error) (k *Key, created bool, err error) {
	if _, err := os.Lstat(path); errors.Is(err, fs.ErrNotExist) {
		var secret [Bytes]byte
		_, _ = rand.Read(secret[:])
		err := write(path, fmt.Appendf(nil, "%x\n", secret), link)
		if err != nil && !errors.Is(err, fs.ErrExist) {
			return nil, false, fmt.Errorf("create a key file: %w; create it with %s", err, CreateCommand(path))
		}
		created = err == nil
	}
	k, err = Read(path)
	return k, created, err
}

// Restore writes the keys of k to the key file at path if that file is missing, and reports whether
// it did. An existing file is never changed, but it is checked: Restore returns an error if the
// keys in that file would not let a node connect to the nodes that use k.
func (k *Key) Restore(path string) (restored bool, err error) {
	now, err := Read(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		var text []byte
		for _, each := range k.All() {
			text = fmt.Appendf(text, "%x\n", each.secret)
		}
		if err := write(path, text, os.Rename); err != nil {
			return false, fmt.Errorf("write the key file again: %w", err)
		}
		return true, nil
	case err != nil:
		return false, err
	case !k.WorksWith(now.ID()):
		return false, fmt.Errorf("key file %s does not have the key of the running nodes: delete the file to restore it, or change the key of all nodes with wiberctl down, then wiberctl up", path)
	}
	return false, nil
}

// write writes a key file atomically. It writes a temporary file and then calls publish to put it
// at path. publish is os.Rename, or os.Link if an existing file must not be replaced.
func write(path string, text []byte, publish func(old, new string) error) error {
	dir := filepath.Dir(path)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	f, err := os.CreateTemp(dir, filepath.Base(path)+".*.tmp") // CreateTemp gives the file mode 0600
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	defer f.Close()
	if _, err := f.Write(text); err != nil {
		return err
	}
	if err := f.Sync(); err != nil {
		return err
	}
	if err := publish(f.Name(), path); err != nil {
		return err
	}
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer d.Close()
	return d.Sync()
}

// All returns the accepted keys: k itself, and then the second key of the file if there is one.
func (k *Key) All() []*Key {
	if k.second == nil {
		return []*Key{k}
	}
	return []*Key{k, k.second}
}

// DeriveSecond is like Derive, but uses the second key of the key file. It returns nil if there is
// no second key.
func (k *Key) DeriveSecond(clusterID, purpose string) []byte {
	if k.second == nil {
		return nil
	}
	key := k.second.Derive(clusterID, purpose)
	return key[:]
}

// Derive returns a key that is unique for the cluster and the purpose.
func (k *Key) Derive(clusterID, purpose string) (key [32]byte) {
	copy(key[:], k.derive(clusterID, purpose, len(key)))
	return key
}

func (k *Key) derive(salt, purpose string, n int) []byte {
	b, err := hkdf.Key(sha256.New, k.secret[:], []byte(salt), "wiber/1 "+purpose, n)
	if err != nil {
		panic(err) // only for an invalid length
	}
	return b
}

// Password returns the password with which the named client logs in to the controller and the
// nodes. It has 32 hexadecimal digits.
func (k *Key) Password(name string) string {
	mac := hmac.New(sha256.New, k.derive("", "passwords", sha256.Size))
	mac.Write([]byte(name))
	return hex.EncodeToString(mac.Sum(nil)[:16])
}

// SecondPassword returns the other password that is accepted for a client: the one from the second
// key. Without a second key, it is the same as Password.
func (k *Key) SecondPassword(name string) string { return cmp.Or(k.second, k).Password(name) }

// ID returns a string that identifies the key without revealing it. If the file has a second key,
// the string continues with a comma and the id of that key.
func (k *Key) ID() string { return k.id }

// WorksWith reports whether this process can connect to another process whose Key has the given ID.
// That requires each of the two processes to accept the key that the other uses.
func (k *Key) WorksWith(id string) bool {
	ours, theirs := strings.Split(k.ID(), ","), strings.Split(id, ",")
	return slices.Contains(ours, theirs[0]) && slices.Contains(theirs, ours[0])
}

// String implements fmt.Stringer. It does not reveal the key.
func (*Key) String() string { return "(key)" }

// GoString implements fmt.GoStringer. It does not reveal the key.
func (*Key) GoString() string { return "(key)" }

// LogValue implements slog.LogValuer. It does not reveal the key.
func (*Key) LogValue() slog.Value { return slog.StringValue("(key)") }
