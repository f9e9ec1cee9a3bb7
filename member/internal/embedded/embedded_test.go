package embedded

import (
	"errors"
	"io"
	"net"
	"testing"

	"github.com/wiber/wiber/raftnode/vfs"
)

func TestKilledNodeWritesNothing(t *testing.T) {
	n, dir := New(), t.TempDir()
	fsys, name := n.FS(vfs.OS{}), dir+"/log"
	f, err := fsys.Create(name)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	write := func(text string) error { _, err := f.WriteAt([]byte(text), 0); return err }
	if err := errors.Join(f.Zero(4), write("erased"), f.Zero(5), write("old"), f.Allocate(2), f.Allocate(6), f.Sync()); err != nil {
		t.Fatal(err)
	}
	n.Kill()
	for call, err := range map[string]error{
		"WriteAt": write("new"), "Truncate": f.Truncate(0), "Zero": f.Zero(1), "Allocate": f.Allocate(9),
		"WriteFile": fsys.WriteFile(name, nil), "Rename": fsys.Rename(name, name+"2"), "Remove": fsys.Remove(name),
		"MkdirAll": fsys.MkdirAll(dir + "/folder"),
	} {
		if !errors.Is(err, ErrKilled) {
			t.Errorf("%s: %v", call, err)
		}
	}
	if got, err := fsys.ReadFile(name, 100); string(got) != "old\x00\x00\x00" {
		t.Errorf("the file has %q, %v", got, err)
	}
}

func TestKillClosesConnections(t *testing.T) {
	n := New()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	for _, when := range []string{"before", "after"} {
		client, err := net.Dial("tcp", ln.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()
		server, err := n.Listener(ln).Accept()
		if err != nil {
			t.Fatal(err)
		}
		n.Kill()
		_, _ = server.Write([]byte("response"))
		server.Close()
		if got, _ := io.ReadAll(client); len(got) > 0 {
			t.Errorf("a client that connected %s the kill got %q", when, got)
		}
	}
}
