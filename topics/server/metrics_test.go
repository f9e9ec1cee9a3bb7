package server

import (
	"net/http/httptest"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/wiber/wiber/topics/nodestatus"
	"github.com/wiber/wiber/topics/web"
)

// A node's metrics have the expected values after some requests, and docs/monitoring.md lists exactly
// the metrics that a node reports.
func TestAllMetricsAreDocumented(t *testing.T) {
	d := newDoor(t)
	if status, body, _ := d.ask("POST", "/topics/t/messages", "", "hello"); status != 200 {
		t.Fatal(body)
	}
	d.ask("POST", "/topics/t/7/messages", "", "hello")
	d.ask("POST", "/topics/t/messages", "", strings.Repeat("x", 2<<20))
	// This value alone would fit into the maximum message size, but value and key together exceed
	// it.
	d.ask("POST", "/topics/t/messages?key="+strings.Repeat("k", 100), "", strings.Repeat("x", 1<<20))
	d.ask("POST", "/topics/t/messages?timeout=never", "", "x")
	if status, body, _ := d.ask("GET", "/topics/t/messages", "", ""); status != 200 {
		t.Fatal(body)
	}
	d.ask("POST", "/v1/groups/g/reset?topic=t&to=earliest", "", "")
	status, body, _ := d.ask("GET", "/metrics", "", "")
	for _, want := range []string{
		`wiber_publishes_total{result="OK"} 1`, `wiber_publishes_total{result="RANGE"} 1`,
		`wiber_publishes_total{result="TOO_LARGE"} 2`, `wiber_publishes_total{result="SYNTAX"} 1`,
		"wiber_publish_bytes_total 5", "wiber_clients 0", "wiber_messages_sent_total 1", "wiber_data_folder_bytes 4096", "wiber_data_folder_free_bytes 1.073741824e+09", "wiber_publish_seconds_count 1",
		`wiber_group_term{group="catalogue"} 1`, `wiber_group_leader{group="catalogue"} 1`, "wiber_node_ready 1", "process_start_time_seconds",
		`wiber_group_follower_lag{follower="n2",group="catalogue"} 2`, `wiber_group_leader_changes_total{group="catalogue"} 8`, `wiber_link_up{peer="n2"} 1`,
		"wiber_log_sync_seconds_count 1", "wiber_log_syncs_total 1", `wiber_log_sync_seconds_bucket{le="0.001"} 1`, "wiber_log_frames_total 6", "wiber_log_bytes_total 700", "wiber_scrubbed_bytes_total 19", `wiber_damaged_files{file=""} 0`,
		"wiber_freed_bytes_total 20", "wiber_compacted_bytes_total 21", "wiber_fetched_bytes_total 22", "wiber_snapshots_installed_total 23", "wiber_repaired_files_total 24",
		`wiber_forwards{state="sent"} 9`, `wiber_forwards{state="waiting"} 10`, "wiber_raft_messages_dropped_total 11",
		`wiber_peer_packets_total{what="sent"} 12`, `wiber_peer_packets_total{what="received"} 13`, `wiber_peer_packets_total{what="untaken"} 14`,
		`wiber_peer_packets_total{what="strange"} 15`, `wiber_peer_packets_total{what="no-room"} 16`,
		`wiber_clock_probes_total{what="asked"} 17`, `wiber_clock_probes_total{what="answered"} 18`,
		"wiber_clock_eps_microseconds 40", "wiber_clock_offset_microseconds 12", "wiber_clock_drift_ppm -0.5",
		`wiber_gossip_nodes{state="alive"} 1`, `wiber_gossip_nodes{state="suspect"} 1`, "wiber_streams 0", "wiber_subscriptions 0",
	} {
		if status != 200 || !strings.Contains(body, want) {
			t.Errorf("%d, no %s in\n%s", status, want, body)
		}
	}
	names := func(pattern, text string) (all []string) {
		for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
			all = append(all, m[1])
		}
		slices.Sort(all)
		return slices.Compact(all)
	}
	page, err := os.ReadFile("../../docs/monitoring.md")
	if err != nil {
		t.Fatal(err)
	}
	nodes, _, _ := strings.Cut(string(page), "\n## Metrics of the controller\n")
	have, documented := names(`(?m)^# TYPE (wiber_\w+)`, body), names("(?m)^\\| `(wiber_\\w+)", nodes)
	if !slices.Equal(have, documented) {
		t.Errorf("a node has\n%q\nand docs/monitoring.md has\n%q", have, documented)
	}
}

func TestDamagedFilesInMetrics(t *testing.T) {
	problems := []nodestatus.Problem{{Reason: "ReplicasDiffer"}, {File: "log/000000000003.wal"}, {File: "log/000000000004.idx"}}
	w := httptest.NewRecorder()
	if err := web.Metrics(func(out web.Scrape) { scrapeDamage(out, problems) })(w, httptest.NewRequest("GET", "/metrics", nil)); err != nil {
		t.Fatal(err)
	}
	body := w.Body.String()
	if !strings.Contains(body, `wiber_damaged_files{file="log/000000000003.wal"} 1`) || strings.Count(body, "wiber_damaged_files{") != 2 {
		t.Error(body)
	}
}
