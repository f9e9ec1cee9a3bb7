package cli

import (
	"bufio"
	"io"
	"net"
	"strings"
	"testing"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/backup"
	"github.com/wiber/wiber/topics/client"
	"github.com/wiber/wiber/topics/wire"
)

// A backup may begin after offset 0 only if the node confirms that the earlier messages have expired.
func TestBackupChecksWhereAPartitionBegins(t *testing.T) {
	t.Parallel()
	message := wire.AppendMessage(nil, "-", &wire.Message{Topic: "a", Offset: 2, Stamp: wire.Stamp{TS: 1}, Value: []byte("x")})
	end := wire.AppendEnd(nil, &wire.End{Topic: "a", Next: wire.OffsetPosition(3)})
	expired := func(first uint64) string {
		return string(wire.AppendError(nil, wire.BelowStartError(wire.TopicSelector{Name: "a"}, 0, first)))
	}
	for name, c := range map[string]struct{ all, earlier, says string }{
		"no message":            {string(end), string(end), "offsets 0 to 2"},
		"only the last message": {string(message) + string(end), string(end), "offsets 0 to 1"},
		"fewer have expired":    {string(end), expired(1), "offsets 0 to 2"},
		"all have expired":      {string(end), expired(3), ""},
		"two have expired":      {string(message) + string(end), expired(2), ""},
	} {
		node, err := client.New(client.Options{Nodes: []string{answerHistory(t, c.all, c.earlier)}})
		if err != nil {
			t.Fatal(err)
		}
		defer node.Close()
		topic := v1alpha1.NewTopic()
		topic.Name = "a"
		info := &backup.Info{Topics: []backup.Topic{{Object: *topic, Next: []uint64{3}}}}
		w, err := backup.NewWriter(io.Discard, info)
		if err != nil {
			t.Fatal(err)
		}
		_, err = (&app{stderr: io.Discard}).readTopics(t.Context(), node, w, wire.ReadLinearizable, info)
		if (err == nil) != (c.says == "") || err != nil && !strings.Contains(err.Error(), c.says) {
			t.Errorf("%s: %v, want %q", name, err, c.says)
		}
	}
}

// answerHistory returns the address of a fake node. It answers requests that have from= with
// earlier, and other requests with all.
func answerHistory(t *testing.T, all, earlier string) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	serve := func(conn net.Conn) {
		defer conn.Close()
		io.WriteString(conn, "+HELLO wiber/1 node=n1 cluster=c now=1 eps=1 max=1048576\n")
		for lines := bufio.NewScanner(conn); lines.Scan(); {
			if strings.Contains(lines.Text(), "from=") {
				io.WriteString(conn, earlier)
			} else {
				io.WriteString(conn, all)
			}
		}
	}
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			go serve(conn)
		}
	}()
	return l.Addr().String()
}
