package cli

import (
	"slices"
	"testing"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/nodestatus"
)

func TestTopCells(t *testing.T) {
	cpu := 0.034
	running := &v1alpha1.Node{Status: v1alpha1.NodeStatus{PID: 7}}
	for _, c := range []struct {
		node *v1alpha1.Node
		load *nodestatus.Load
		want []string
	}{
		{running, &nodestatus.Load{CPU: &cpu, MemoryBytes: 48<<20 + 5, DiskBytes: 3 << 29, MessageBytes: 5 << 20, MessagesPerSecond: 1204.7}, []string{"3%", "48Mi", "5Mi", "1.5Gi", "1205"}},
		{running, &nodestatus.Load{CPU: &cpu, DiskBytes: 1, MessagesPerSecond: 0.4}, []string{"3%", "<unknown>", "0Ki", "1Ki", "0.4"}}, // as on macOS, where the memory use is unknown
		{running, nil, []string{"<unknown>", "<unknown>", "<unknown>", "<unknown>", "<unknown>"}},
		{&v1alpha1.Node{}, nil, []string{"", "", "", "", ""}},
	} {
		if got := loadCells(c.node, c.load); !slices.Equal(got, c.want) {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}

func TestFreeCell(t *testing.T) {
	free := uint64(20 << 30)
	for _, c := range []struct {
		load *nodestatus.Load
		want string
	}{
		{nil, "<unknown>"},
		{&nodestatus.Load{}, "<unknown>"},
		{&nodestatus.Load{DiskFreeBytes: &free}, "20.0Gi"},
		{&nodestatus.Load{DiskFreeBytes: &free, DiskFullSeconds: 3*24*3600 + 7}, "20.0Gi, full in 3d"},
	} {
		if got := freeCell(c.load); got != c.want {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}
