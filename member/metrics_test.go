package member

import (
	"bufio"
	"fmt"
	"net"
	"net/http"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

// scrape returns a node's /metrics, or nil if it does not respond.
func scrape(c *v1alpha1.Cluster, id string) map[string]float64 {
	spec, _ := c.Spec.Node(id)
	resp, err := http.Get("http://" + net.JoinHostPort(spec.Host, strconv.Itoa(spec.HTTPPort)) + "/metrics")
	if err != nil {
		return nil
	}
	defer resp.Body.Close()
	all := make(map[string]float64)
	for lines := bufio.NewScanner(resp.Body); lines.Scan(); {
		if name, value, ok := strings.Cut(lines.Text(), "} "); ok {
			all[name+"}"], _ = strconv.ParseFloat(value, 64)
		} else if name, value, ok := strings.Cut(lines.Text(), " "); ok && name != "#" {
			all[name], _ = strconv.ParseFloat(value, 64)
		}
	}
	return all
}

func TestMetricsOfARunningCluster(t *testing.T) {
	if testing.Short() {
		t.Skip("runs nodes for seconds")
	}
	parallel(t)
	c := testCluster(t, 3)
	nodes := startAll(t, c)
	// A publish needs only one link, and the rates below cover only the last seconds.
	eventually(t, 20*time.Second, func() bool { return seesAllPeers(c.Spec.Nodes[0]) })
	v := dialNode(t, c, "n1")
	if got := v.ask("PUB orders first"); !strings.HasPrefix(got, "+ACK ") {
		t.Fatal(got)
	}
	before := scrape(c, "n1")
	if got := v.ask("SUB orders s1"); got != "+SUB s1" {
		t.Fatal(got)
	}
	payload := strings.Repeat("x", 10_000)
	for range 10 {
		v.say("PUB orders %s", payload)
		for acks, messages := 0, 0; acks+messages < 2; { // the ack and the message may arrive in either order
			switch line := v.line(); {
			case strings.HasPrefix(line, "+ACK "):
				acks++
			case strings.HasPrefix(line, "MSG "):
				v.line()
				messages++
			default:
				t.Fatal(line)
			}
		}
	}
	var now map[string]float64
	rose := func(name string, by float64) bool { return now[name] >= before[name]+by }
	led := func() bool { // reports whether n1 has seen a leader in every group
		for _, group := range []string{"catalogue", "0", "1", "2", "3"} {
			if now[fmt.Sprintf(`wiber_group_leader_changes_total{group="%s"}`, group)] < 1 {
				return false
			}
		}
		return true
	}
	eventually(t, 10*time.Second, func() bool {
		now = scrape(c, "n1")
		return led() && rose("wiber_log_sync_seconds_count", 1) && rose("wiber_log_frames_total", 10) && rose("wiber_log_bytes_total", 100_000) &&
			rose(`wiber_clock_probes_total{what="asked"}`, 1) && rose(`wiber_clock_probes_total{what="answered"}`, 1) &&
			rose(`wiber_peer_packets_total{what="sent"}`, 2) && rose(`wiber_peer_packets_total{what="received"}`, 2)
	})
	eventually(t, 10*time.Second, func() bool {
		l := loadOf(t, c, "n1")
		return l.MessagesPerSecond > 0 && l.PublishMicros != nil && l.SyncMicros != nil && l.Clients == 1 && l.Subscriptions == 1 &&
			l.CPU != nil && (l.MemoryBytes > 1<<20 || runtime.GOOS != "linux") && l.DiskBytes > 4<<20 && l.DiskFreeBytes != nil
	})
	now = scrape(c, "n1")
	if now["wiber_data_folder_bytes"] == 0 || now["wiber_data_folder_free_bytes"] == 0 {
		t.Errorf("data folder: %v bytes, %v free", now["wiber_data_folder_bytes"], now["wiber_data_folder_free_bytes"])
	}
	for name, want := range map[string]float64{
		`wiber_link_up{peer="n2"}`: 1, `wiber_link_up{peer="n3"}`: 1, "wiber_subscriptions": 1, `wiber_forwards{state="waiting"}`: 0,
	} {
		if now[name] != want {
			t.Errorf("%s is %v", name, now[name])
		}
	}
	if now["wiber_clock_eps_microseconds"] <= 0 {
		t.Errorf("eps is %v", now["wiber_clock_eps_microseconds"])
	}
	if got := v.ask("UNSUB s1"); got != "+OK" {
		t.Fatal(got)
	}
	if err := nodes["n3"].end(t); err != nil {
		t.Fatal(err)
	}
	eventually(t, 10*time.Second, func() bool {
		now = scrape(c, "n1")
		return now[`wiber_link_up{peer="n3"}`] == 0 && now["wiber_subscriptions"] == 0
	})
	for _, id := range []string{"n1", "n2"} {
		nodes[id].stop()
	}
	for _, id := range []string{"n1", "n2"} {
		if err := <-nodes[id].done; err != nil {
			t.Error(err)
		}
	}
}
