package cli

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/wiber/wiber/timesvc"
)

// silentInput is a standard input on which the user never types: Read closes readc and blocks
// forever.
type silentInput struct{ readc chan struct{} }

func (s *silentInput) Read([]byte) (int, error) {
	close(s.readc)
	select {}
}

func TestInterruptWhileReadingStandardInput(t *testing.T) {
	for _, command := range []string{
		"apply -f -", "apply -f - --dry-run=client", "delete -f -", "up -f -", "node --id n1 --config -",
		"pub orders - --nodes 127.0.0.1:1",
	} {
		t.Run(command, func(t *testing.T) {
			stdin := &silentInput{make(chan struct{})}
			clock := timesvc.NewSystem(timesvc.Skew{})
			a := &app{stdin: stdin, stdout: newOutput(io.Discard, clock), stderr: io.Discard, clock: clock}
			root := a.root()
			root.SetArgs(strings.Fields(command))
			ctx, interrupt := context.WithCancel(t.Context())
			endc := make(chan error, 1)
			go func() { endc <- root.ExecuteContext(ctx) }()
			select {
			case <-stdin.readc:
			case err := <-endc:
				t.Fatalf("ended before it read anything: %v", err)
			}
			interrupt()
			select {
			case err := <-endc:
				if err == nil || !strings.HasPrefix(err.Error(), "interrupted") {
					t.Errorf("got %v", err)
				}
			case <-time.After(time.Minute):
				t.Error("still reads after a minute")
			}
		})
	}
}

func TestOutputReportsItsFirstError(t *testing.T) {
	full := errors.New("no space left")
	r, w := io.Pipe()
	r.CloseWithError(full)
	o := newOutput(w, timesvc.NewSystem(timesvc.Skew{}))
	for range 2 {
		if n, err := o.Write([]byte("text")); n != 4 || err != nil {
			t.Errorf("wrote %d: %v", n, err)
		}
	}
	o.awaitLost(t.Context())
	if err := o.close(); !errors.Is(err, full) {
		t.Errorf("got %v", err)
	}
}

func TestFrameFitsTheTerminal(t *testing.T) {
	for _, c := range []struct {
		text          string
		columns, rows int
		want          string
	}{
		{"one\ntwo\n", 80, 24, "\x1b[Hone\x1b[K\ntwo\x1b[K\n\x1b[J"},
		{"one\ntwo\n", 0, 0, "\x1b[Hone\x1b[K\ntwo\x1b[K\n\x1b[J"},
		{"±12345\ntwo\nthree\n", 3, 3, "\x1b[H±12\x1b[K\ntwo\x1b[K\n\x1b[J"},
	} {
		if got := frame(c.text, c.columns, c.rows); got != c.want {
			t.Errorf("%q on %d×%d: got %q, want %q", c.text, c.columns, c.rows, got, c.want)
		}
	}
}

func TestProgressIsShownAfterASecond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var screen strings.Builder
		clock := timesvc.NewSystem(timesvc.Skew{})
		p := &progress{w: &screen, clock: clock, start: clock.Mono(), what: "lines acknowledged"}
		for count := range 4 {
			p.show(count)
			if err := pause(t.Context(), clock, 500*time.Millisecond); err != nil {
				t.Fatal(err)
			}
		}
		p.clear()
		p.clear()
		if got, want := screen.String(), "2 lines acknowledged\r\x1b[K3 lines acknowledged\r\x1b[K"; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}
