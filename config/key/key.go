// Package key derives the nodes' shared secrets from one 32-byte key: certificates for TLS
// between nodes, keys for their packets, and the passwords of clients. A process that has the
// key is a node; there are no certificates to issue, renew or revoke.
//
// Invariants: the same key leads to the same CA certificate everywhere
// (TestAKeyGivesOneCertificate). Certificates are verified without the clock, so nodes accept
// each other whatever their clocks show (TestClocksYearsApart).
//
// Start reading at Read and Key.Client.
package key

import (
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
	second *Key // accepted but not used; nil if the file has only one key
	signer *ecdsa.PrivateKey
	ca     *x509.Certificate
	// remote and local are TLS configurations with this process's certificate. Each is used both to
	// dial and to accept. With remote, a connection stays encrypted. local is for connections
	// within one machine: it lets them switch to plain text after the greeting, the first message
	// that a node sends after the TLS handshake (see Greeted).
	remote, local *tls.Config
}

// New returns a Key from its bytes.
func New(secret [Bytes]byte) (*Key, error) {
	k := &Key{secret: secret}
	if err := k.configure(); err != nil {
		return nil, fmt.Errorf("make a certificate from the key: %w", err)
	}
	return k, nil
}

// Read reads a key file: 64 hexadecimal digits, in a file that only its owner can access.
func Read(path string) (*Key, error) {
	secret, err := read(path)
	if err != nil {
		return nil, err
	}
	return New(secret)
}

func read(path string) (secret [Bytes]byte, err error) {
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return secret, fmt.Errorf("key file %s: %w; copy it from a machine that has it, or create it with %s", path, fs.ErrNotExist, CreateCommand(path))
	}
	if err != nil {
		return secret, fmt.Errorf("key file: %w", err)
	}
	defer f.Close()
	st, err := f.Stat()
	if err != nil {
		return secret, fmt.Errorf("key file: %w", err)
	}
	if st.IsDir() {
		return secret, fmt.Errorf("key file %s is a folder: specify the file in it that contains the key", path)
	}
	if err := checkMode(path, st.Mode().Perm(), int(st.Sys().(*syscall.Stat_t).Uid), os.Geteuid()); err != nil {
		return secret, err
	}
	text, err := io.ReadAll(io.LimitReader(f, maxFileBytes))
	if err != nil {
		return secret, fmt.Errorf("key file: %w", err)
	}
	if secret, err = parse(text); err != nil {
		return secret, fmt.Errorf("key file %s: %w", path, err)
	}
	return secret, nil
}

// CreateCommand returns the shell command that creates a key file, in quotes.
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

// parse reads the content of a key file. Its errors do not contain the content.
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
		err := write(path, secret, link)
		if err != nil && !errors.Is(err, fs.ErrExist) {
			return nil, false, fmt.Errorf("create a key file: %w; create it with %s", err, CreateCommand(path))
		}
		created = err == nil
	}
	k, err = Read(path)
	return k, created, err
}

// Restore writes the key to its file again if the file is missing, and reports whether it did. If
// the file has a different key, Restore returns an error and leaves the file unchanged.
func (k *Key) Restore(path string) (restored bool, err error) {
	secret, err := read(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		if err := write(path, k.secret, os.Rename); err != nil {
			return false, fmt.Errorf("write the key file again: %w", err)
		}
		return true, nil
	case err != nil:
		return false, err
	case secret != k.secret:
		return false, fmt.Errorf("key file %s does not have the key of the running nodes: delete the file to restore it, or change the key of all nodes with wiberctl down, then wiberctl up", path)
	}
	return false, nil
}

// write writes a key file atomically. It writes a temporary file and then calls publish to put it
// at path. publish is os.Rename, or os.Link if an existing file must not be replaced.
func write(path string, secret [Bytes]byte, publish func(old, new string) error) error {
	dir := filepath.Dir(path)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	f, err := os.CreateTemp(dir, filepath.Base(path)+".*.tmp") // mode 0600
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	defer f.Close()
	if _, err := fmt.Fprintf(f, "%x\n", secret); err != nil {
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

// Password returns the password of a client for the controller and the nodes: 32 hexadecimal
// digits.
func (k *Key) Password(name string) string {
	mac := hmac.New(sha256.New, k.derive("", "passwords", sha256.Size))
	mac.Write([]byte(name))
	return hex.EncodeToString(mac.Sum(nil)[:16])
}

// ID identifies the key without revealing it.
func (k *Key) ID() string { return hex.EncodeToString(k.derive("", "id", 8)) }

// String implements fmt.Stringer without the value.
func (*Key) String() string { return "(key)" }

// GoString implements fmt.GoStringer without the value.
func (*Key) GoString() string { return "(key)" }

// LogValue implements slog.LogValuer without the value.
func (*Key) LogValue() slog.Value { return slog.StringValue("(key)") }
