package cli

import (
	"bytes"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/wiber/wiber/config"
)

func TestVerifyRefusesBadFlags(t *testing.T) {
	for args, want := range map[string]string{
		"--duration 0s":                  "--duration 0s: must be at least 1s",
		"--duration 1h":                  "at most 2000000 messages in memory, which is 16m40s at --rate 2000",
		"--rate 0":                       "--rate 0: must be from 100 to 100000",
		"--plays kil":                    `unknown play "kil"; the plays are leader-returns-last,`,
		"--plays=":                       "--plays must not be empty",
		"--acks 1":                       "--acks needs --bootstrap",
		"--cluster a":                    "--cluster needs --existing",
		"--existing --keep a":            "--keep is only for the temporary cluster",
		"--bootstrap=":                   "--bootstrap must not be empty",
		"--bootstrap :0":                 `--bootstrap ":0": must be host:port`,
		"--bootstrap :0 --acks 0":        `--acks "0": must be all or 1`,
		"--bootstrap :0 --existing":      "--existing cannot be used with --bootstrap",
		"--bootstrap :0 --plays kill":    "--plays cannot be used with --bootstrap",
		"--report /dev/null/report.html": "--report: open /dev/null/report.html",
	} {
		a := &app{}
		root := a.root()
		root.SetArgs(append([]string{"verify"}, strings.Fields(args)...))
		cmd, err := root.ExecuteC()
		if err == nil || !strings.Contains(err.Error(), want) || errorStatus(cmd) != 2 {
			t.Errorf("%s: %v; want %q", args, err, want)
		}
	}
}

// Another Kafka cluster gets the password in WIBER_LOGIN, and never one that is meant for Wiber.
func TestBootstrapSendsOnlyTheLoginOfTheEnvironment(t *testing.T) {
	dir := t.TempDir()
	settings := filepath.Join(dir, "settings.yaml")
	if err := os.WriteFile(settings, []byte("login: admin:secret\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("WIBER_CONFIG", settings)
	for _, login := range []string{"", "anna:own"} {
		t.Setenv("WIBER_LOGIN", login)
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer listener.Close()
		received := make(chan []byte, 1)
		go func() {
			defer close(received)
			if conn, err := listener.Accept(); err == nil {
				defer conn.Close()
				conn.Write([]byte{0, 0, 0, 10, 13: 0}) // accepts the SASL mechanism
				conn.(*net.TCPConn).CloseWrite()
				all, _ := io.ReadAll(conn)
				received <- all
			}
		}()
		a := &app{settings: config.New(nil)}
		dial, err := a.foreignDial(false)
		if err != nil {
			t.Fatal(err)
		}
		if conn, err := dial(t.Context(), "tcp", listener.Addr().String()); err == nil {
			conn.Close()
		}
		if got := <-received; login == "" && len(got) > 0 || login != "" && !bytes.Contains(got, []byte("\x00anna\x00own")) {
			t.Errorf("with WIBER_LOGIN=%s the broker got %q", login, got)
		}
	}
}
