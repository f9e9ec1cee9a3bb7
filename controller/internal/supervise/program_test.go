package supervise

import (
	"testing"

	"github.com/wiber/wiber/topics/nodestatus"
)

func TestProgramsDiffer(t *testing.T) {
	t.Parallel()
	node := func(version, build string) *Node {
		return &Node{Report: nodestatus.Status{Version: version, Process: nodestatus.Process{Build: build}}}
	}
	for _, c := range []struct {
		name string
		a, b *Node
		want bool
	}{
		{"two versions", node("0.1.0", "linux/amd64 1"), node("0.2.0", "linux/arm64 2"), true},
		{"two builds of one release", node("0.1.0", "linux/amd64 1"), node("0.1.0", "linux/amd64 2"), false},
		{"one development build", node("0.1.0-dev", "linux/amd64 1"), node("0.1.0-dev", "linux/amd64 1"), false},
		{"two development builds", node("0.1.0-dev", "linux/amd64 1"), node("0.1.0-dev", "linux/amd64 2"), true},
		{"two platforms", node("0.1.0-dev", "linux/amd64 1"), node("0.1.0-dev", "linux/arm64 2"), false},
		{"a program without builds", node("0.1.0-dev", ""), node("0.1.0-dev", "linux/amd64 1"), true},
	} {
		if c.a.differsFrom(c.b) != c.want || c.b.differsFrom(c.a) != c.want {
			t.Errorf("%s differ: want %v", c.name, c.want)
		}
	}
}
