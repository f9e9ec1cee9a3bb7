package member

import (
	"encoding/json"
	"errors"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/timesvc/latency"
	"github.com/wiber/wiber/topics/nodestatus"
	"github.com/wiber/wiber/topics/server"
)

// durations returns a histogram with n observations of d.
func durations(n int, d time.Duration) latency.Snapshot {
	var h latency.Histogram
	for range n {
		h.Observe(d)
	}
	return h.Snapshot()
}

func TestLoadOfTheWindow(t *testing.T) {
	before := sample{at: time.Minute, cpu: time.Second, work: server.Work{Published: durations(50, 5*time.Second)}}
	now := sample{at: 70 * time.Second, cpu: 5200 * time.Millisecond, work: server.Work{Clients: 4, Subscriptions: 2}}
	var h latency.Histogram
	for range 50 {
		h.Observe(5 * time.Second)
	}
	for range 3125 {
		h.Observe(time.Millisecond)
	}
	now.work.Published = h.Snapshot()
	got, err := json.Marshal(now.load(before))
	want := `{"seconds":10,"cpu":0.42,"clients":4,"subscriptions":2,"messagesPerSecond":312.5,"publishMicros":{"p50":910,"p99":998,"p999":999}}`
	if err != nil || string(got) != want {
		t.Errorf("%s %v\nwant %s", got, err, want)
	}
}

func TestFolderBytes(t *testing.T) {
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, "log"), 0o700); err != nil {
		t.Fatal(err)
	}
	for name, size := range map[string]int{"node.json": 10, "log/1.wal": 300} {
		if err := os.WriteFile(filepath.Join(dir, name), make([]byte, size), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if got, _ := folderBytes(dir); got != 310 {
		t.Errorf("%d bytes, want 310", got)
	}
	if got, _ := folderBytes(filepath.Join(dir, "missing")); got != 0 {
		t.Errorf("a missing folder has %d bytes", got)
	}
}

func TestFolderIsRarelyMeasuredOnAnIdleDisk(t *testing.T) {
	f := folderSize{dir: t.TempDir()}
	for _, step := range []struct{ size, free, samples, want uint64 }{
		{size: 10, free: 900, samples: 1, want: 10},
		{size: 20, free: 900, samples: folderSamples - 1, want: 10},
		{size: 20, free: 900, samples: 1, want: 20},
		{size: 30, free: 800, samples: 1, want: 30},
	} {
		if err := os.WriteFile(filepath.Join(f.dir, "file"), make([]byte, step.size), 0o600); err != nil {
			t.Fatal(err)
		}
		for range step.samples {
			if got := f.sample(step.free); got != step.want {
				t.Fatalf("%+v: got %d bytes", step, got)
			}
		}
	}
}

// loadOf returns the load in a node's /v1/status.
func loadOf(t *testing.T, c *v1alpha1.Cluster, id string) nodestatus.Load {
	t.Helper()
	spec, _ := c.Spec.Node(id)
	resp, err := http.Get("http://" + net.JoinHostPort(spec.Host, strconv.Itoa(spec.HTTPPort)) + "/v1/status")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	var status nodestatus.Status
	if err := json.NewDecoder(resp.Body).Decode(&status); err != nil {
		t.Fatal(err)
	}
	if status.Load == nil {
		return nodestatus.Load{}
	}
	return *status.Load
}

func TestDiskUseFollowsTheFolder(t *testing.T) {
	if testing.Short() {
		t.Skip("runs nodes for seconds")
	}
	parallel(t)
	c := testCluster(t, 1)
	defer startNode(t, c, "n1").end(t)
	dialNode(t, c, "n1").c.Close() // waits until the node listens
	eventually(t, 5*time.Second, func() bool { return loadOf(t, c, "n1").DiskBytes > 0 })
	const size = 1 << 30 // more than the node's own files
	name := filepath.Join(c.Spec.DataRoot, "n1", "large")
	// The node rarely measures its folder unless the disk's free space changes. The large file is
	// sparse and does not change the free space, so also write a small file that does.
	if err := errors.Join(os.WriteFile(name, nil, 0o600), os.Truncate(name, size), os.WriteFile(name+"2", make([]byte, 64<<10), 0o600)); err != nil {
		t.Fatal(err)
	}
	eventually(t, 5*time.Second, func() bool { return loadOf(t, c, "n1").DiskBytes > size })
}
