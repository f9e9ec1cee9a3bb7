package cli

import (
	"testing"

	"github.com/wiber/wiber/topics/client"
	"github.com/wiber/wiber/topics/wire"
)

func TestLinesWithTheSameOffsetAreReported(t *testing.T) {
	lines := copied{}
	for _, c := range []struct {
		why       string
		partition int
		offset    uint64
		duplicate bool
		lost      bool
	}{
		{"written", 0, 9000, false, false},
		{"known from an earlier run", 0, 17, true, false},
		{"written, and repeated by the client", 0, 9001, true, false},
		{"the same offset of another partition", 1, 9001, false, false},
		{"old, so that its place is not known", 0, wire.NoOffset, true, false},
		{"another one", 0, wire.NoOffset, true, false},
		{"the line of the earlier run again", 0, 17, true, true},
		{"the first line again", 0, 9000, true, true},
	} {
		r := wire.Receipt{Topic: "t", Partition: c.partition, Ack: wire.Ack{Offset: c.offset, Duplicate: c.duplicate}}
		if err := lines.check(&outcome{Result: client.Result{Receipt: r}, id: "x"}); (err != nil) != c.lost {
			t.Errorf("%s: %v", c.why, err)
		}
	}
}
