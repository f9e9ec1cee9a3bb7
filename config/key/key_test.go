package key

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func newKey(t testing.TB, first byte) *Key {
	t.Helper()
	k, err := New([Bytes]byte{first})
	if err != nil {
		t.Fatal(err)
	}
	return k
}

// Every machine computes the same CA certificate from a key, even if its program was built with
// another version of Go.
func TestAKeyGivesOneCertificate(t *testing.T) {
	k := newKey(t, 7)
	for range 2 {
		_, ca, err := k.authority()
		if err != nil {
			t.Fatal(err)
		}
		if sum := sha256.Sum256(ca.Raw); hex.EncodeToString(sum[:8]) != "232f6f2cc5ea4072" {
			t.Fatalf("the CA has changed: nodes of two builds do not accept each other: %x", sum[:8])
		}
	}
	derived := k.Derive("cluster", "gossip")
	if hex.EncodeToString(derived[:4]) != "f64bcbed" {
		t.Fatalf("derived keys have changed: nodes of two builds cannot read each other's packets: %x", derived[:4])
	}
}

func TestDerivedKeysDiffer(t *testing.T) {
	a, b := newKey(t, 1), newKey(t, 2)
	seen := map[[32]byte]bool{}
	for _, k := range [][32]byte{a.Derive("a", "gossip"), a.Derive("a", "probe"), a.Derive("b", "gossip"), b.Derive("a", "gossip"), a.secret} {
		if seen[k] {
			t.Fatal("two keys are the same")
		}
		seen[k] = true
	}
	if a.ID() != newKey(t, 1).ID() || a.ID() == b.ID() {
		t.Fatal("the ids of two keys are the same")
	}
}

// Passwords must not change between versions, because clients store them in their settings.
func TestPasswordsStayTheSame(t *testing.T) {
	a, b := newKey(t, 1), newKey(t, 2)
	if got := a.Password("billing"); got != "fd3679740ce0c3af2c7331090213778c" {
		t.Fatal("passwords have changed: clients must be given new ones:", got)
	}
	if a.Password("billing") == a.Password("shop") || a.Password("billing") == b.Password("billing") {
		t.Fatal("two passwords are equal")
	}
}

func TestAKeyIsNotPrinted(t *testing.T) {
	var secret [Bytes]byte
	for i := range secret {
		secret[i] = 0xab
	}
	k, err := New(secret)
	if err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	slog.New(slog.NewTextHandler(&out, nil)).Info("x", "key", k)
	slog.New(slog.NewJSONHandler(&out, nil)).Info("x", "key", k)
	fmt.Fprintf(&out, "%v %+v %#v %s %+v", k, k, k, k, struct{ K *Key }{k})
	if text := out.String(); strings.Contains(text, "abab") || strings.Contains(text, "171") || strings.Contains(text, "0xab") {
		t.Fatal(text)
	}
}

func TestKeyFile(t *testing.T) {
	digits := strings.Repeat("0f", Bytes)
	for _, test := range []struct {
		name, text string
		mode       os.FileMode
		wrong      string
	}{
		{"as openssl writes it", digits + "\n", 0o600, ""},
		{"read-only", digits, 0o400, ""},
		{"others can read it", digits, 0o644, "(mode 0644): run \"chmod 600 "},
		{"the group can read it", digits, 0o640, "(mode 0640): run \"chmod 600 "},
		{"too short", digits[2:], 0o600, "it has 62 characters instead of the 64 hexadecimal digits"},
		{"two keys", digits + "\n" + digits, 0o600, ""},
		{"two keys without a line end", digits + digits, 0o600, "it has 128 characters"},
		{"empty", "", 0o600, "it has 0 characters"},
		{"no digits", strings.Repeat("xy", Bytes), 0o600, "characters other than the 64 hexadecimal digits"},
		{"large", strings.Repeat("0", 1<<20), 0o600, "it has 1024 characters"},
	} {
		t.Run(test.name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "key")
			if err := os.WriteFile(path, []byte(test.text), test.mode); err != nil {
				t.Fatal(err)
			}
			if err := os.Chmod(path, test.mode); err != nil {
				t.Fatal(err)
			}
			_, err := Read(path)
			if test.wrong == "" && err != nil || test.wrong != "" && (err == nil || !strings.Contains(err.Error(), test.wrong)) {
				t.Fatalf("got %v, want %q", err, test.wrong)
			}
		})
	}
	if _, err := Read(filepath.Join(t.TempDir(), "key")); err == nil || !strings.Contains(err.Error(), "openssl rand -hex 32") {
		t.Fatal(err)
	}
	if _, err := Read(t.TempDir()); err == nil || !strings.Contains(err.Error(), "is a folder") {
		t.Fatal(err)
	}
}

// Nodes that start at the same time on one machine use the same key.
func TestAKeyIsCreatedOnce(t *testing.T) {
	path := filepath.Join(t.TempDir(), "state", "key")
	var wg sync.WaitGroup
	keys := make([]*Key, 8)
	for i := range keys {
		wg.Go(func() {
			var err error
			if keys[i], _, err = ReadOrCreate(path); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	for _, k := range keys {
		if k == nil || k.secret != keys[0].secret || k.secret == [Bytes]byte{} {
			t.Fatal("two keys")
		}
	}
	if st, err := os.Stat(path); err != nil || st.Mode().Perm() != 0o600 {
		t.Fatal(st.Mode(), err)
	}
	if files, _ := os.ReadDir(filepath.Dir(path)); len(files) != 1 {
		t.Fatal(files)
	}
}

func TestKeyFileWithoutHardLinks(t *testing.T) {
	path := filepath.Join(t.TempDir(), "key")
	_, _, err := readOrCreate(path, func(old, new string) error { return &os.LinkError{Op: "link", Old: old, New: new, Err: syscall.EPERM} })
	if err == nil || !strings.Contains(err.Error(), "openssl rand -hex 32 >"+path) {
		t.Fatal(err)
	}
}

// Errors about a key file suggest commands that users paste into a shell. A path with unusual
// characters must therefore be quoted in these commands.
func TestCommandsQuoteThePath(t *testing.T) {
	for _, name := range []string{"key", "w [1] 100%d", "it's", "$HOME `x`"} {
		dir := filepath.Join(t.TempDir(), name)
		if err := os.Mkdir(dir, 0o755); err != nil {
			t.Fatal(err)
		}
		path := filepath.Join(dir, "key")
		_, err := Read(path)
		runAdvice(t, err, "create it with ")
		if _, err := Read(path); err != nil {
			t.Error(err)
		}
		if err := os.Chmod(path, 0o644); err != nil {
			t.Fatal(err)
		}
		_, err = Read(path)
		runAdvice(t, err, "run ")
		if _, err := Read(path); err != nil {
			t.Error(err)
		}
	}
}

// runAdvice runs the shell command that err suggests. In the text of err, the command comes right
// after word and is enclosed in double quotes.
func runAdvice(t *testing.T, err error, word string) {
	t.Helper()
	_, advice, _ := strings.Cut(fmt.Sprint(err), word+`"`)
	command, _, ok := strings.Cut(advice, `"`)
	if !ok {
		t.Fatalf("no command after %q in %v", word, err)
	}
	if out, err := exec.Command("sh", "-c", command).CombinedOutput(); err != nil {
		t.Errorf("%s: %v\n%s", command, err, out)
	}
}

func TestADeletedKeyFileIsWrittenAgain(t *testing.T) {
	path := filepath.Join(t.TempDir(), "key")
	k, created, err := ReadOrCreate(path)
	if err != nil || !created {
		t.Fatal(created, err)
	}
	if restored, err := k.Restore(path); restored || err != nil {
		t.Fatal("the file is there", restored, err)
	}
	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
	if restored, err := k.Restore(path); !restored || err != nil {
		t.Fatal(restored, err)
	}
	if again, err := Read(path); err != nil || again.secret != k.secret {
		t.Fatal("a different key", err)
	}
	if restored, err := newKey(t, 1).Restore(path); restored || err == nil || !strings.Contains(err.Error(), "does not have the key of the running nodes") {
		t.Fatal(restored, err)
	}
}

// meet runs the TLS handshake of both sides.
func meet(t *testing.T, dialler, acceptor *Key, near, far net.Conn) (client, server *Conn, clientErr, serverErr error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	var wg sync.WaitGroup
	wg.Go(func() {
		if server, serverErr = acceptor.Server(ctx, far); serverErr != nil {
			far.Close()
		}
	})
	if client, clientErr = dialler.Client(ctx, near, true); clientErr != nil {
		near.Close()
	}
	wg.Wait()
	return client, server, clientErr, serverErr
}

// connect returns both ends of a TCP connection.
func connect(t *testing.T) (near, far net.Conn) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	if near, err = net.Dial("tcp", ln.Addr().String()); err != nil {
		t.Fatal(err)
	}
	if far, err = ln.Accept(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { near.Close(); far.Close() })
	return near, far
}

func say(t *testing.T, from, to net.Conn, text string) {
	t.Helper()
	go func() { _, _ = io.WriteString(from, text) }()
	got := make([]byte, len(text))
	if _, err := io.ReadFull(to, got); err != nil || string(got) != text {
		t.Fatalf("%q, %v; want %q", got, err, text)
	}
}

// elsewhere is a connection that appears to come from another machine.
type elsewhere struct{ net.Conn }

func (elsewhere) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1), Port: 1} }

// The greeting is the first message after the TLS handshake. Encryption ends after the greeting
// only if both sides see loopback addresses. It is not enough that one side sees them, because that
// side may be connected to a local proxy for a remote node.
func TestEncryptionEndsWithTheGreetingOnLoopback(t *testing.T) {
	for _, test := range []struct {
		name      string
		near, far bool // whether the dialler (near) and the acceptor (far) see a remote peer
		plain     bool
	}{
		{"one machine", false, false, true},
		{"two machines", true, true, false},
		{"a proxy in front of the acceptor", true, false, false},
		{"a proxy in front of the dialler", false, true, false},
	} {
		t.Run(test.name, func(t *testing.T) {
			near, far := connect(t)
			if test.near {
				near = elsewhere{near}
			}
			if test.far {
				far = elsewhere{far}
			}
			client, server, clientErr, serverErr := meet(t, newKey(t, 1), newKey(t, 1), near, far)
			if clientErr != nil || serverErr != nil {
				t.Fatal(clientErr, serverErr)
			}
			go func() { _, _ = io.WriteString(client, "Rwib") }()
			if first, err := server.First(); err != nil || first != 'R' {
				t.Fatal(first, err)
			}
			got := make([]byte, 4)
			if _, err := io.ReadFull(server, got); err != nil || string(got) != "Rwib" {
				t.Fatal(string(got), err)
			}
			say(t, server, client, "answer")
			a, b := Greeted(client), Greeted(server)
			if plain := a == near; plain != test.plain || plain != (b == far) {
				t.Fatalf("plain text: %v and %v", plain, b == far)
			}
			say(t, a, b, "frames")
		})
	}
}

// With different keys, both sides get an error that says what to do.
func TestDifferentKeys(t *testing.T) {
	near, far := connect(t)
	_, _, clientErr, serverErr := meet(t, newKey(t, 1), newKey(t, 2), near, far)
	if !errors.Is(clientErr, ErrOtherKey) || !errors.Is(serverErr, ErrOtherKey) {
		t.Fatalf("dialler: %v\nacceptor: %v", clientErr, serverErr)
	}
}

// Clients are rejected if they use plain text, no certificate or another protocol.
func TestUnknownClients(t *testing.T) {
	for name, test := range map[string]struct {
		stranger func(net.Conn)
		want     string
	}{
		"plain text": {func(c net.Conn) { _, _ = io.WriteString(c, "GET / HTTP/1.1\r\n\r\n") }, "does not use TLS"},
		"no certificate": {func(c net.Conn) {
			_ = tls.Client(c, &tls.Config{InsecureSkipVerify: true, NextProtos: []string{protocol}}).Handshake()
		}, "certificate"},
		"its own protocols": {func(c net.Conn) {
			_ = tls.Client(c, &tls.Config{InsecureSkipVerify: true, NextProtos: []string{"h2"}}).Handshake()
		}, "protocol"},
	} {
		near, far := connect(t)
		go test.stranger(near)
		if _, err := newKey(t, 1).Server(t.Context(), far); err == nil || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// Two nodes accept each other's certificates although one was created in the year 2000 and the
// other today. The test connects them twice: with the clock of synctest, which starts in 2000 and
// is advanced to about 2110, and with the real clock.
func TestClocksYearsApart(t *testing.T) {
	today := newKey(t, 1)
	var old *Key
	check := func(t *testing.T) {
		near, far := net.Pipe()
		defer near.Close()
		defer far.Close()
		client, server, clientErr, serverErr := meet(t, old, today, near, far)
		if clientErr != nil || serverErr != nil {
			t.Fatal(clientErr, serverErr)
		}
		say(t, client, server, "hello")
		say(t, server, client, "hello")
	}
	synctest.Test(t, func(t *testing.T) {
		old = newKey(t, 1)
		time.Sleep(110 * 365 * 24 * time.Hour)
		check(t)
	})
	check(t)
}

func FuzzParse(f *testing.F) {
	f.Add([]byte(strings.Repeat("0f", Bytes) + "\n"))
	f.Add([]byte("key"))
	f.Fuzz(func(t *testing.T, text []byte) {
		secret, err := parse(text)
		if err == nil && !strings.EqualFold(strings.TrimSpace(string(text)), hex.EncodeToString(secret[:])) {
			t.Fatalf("%q was parsed as a different key", text)
		}
	})
}
