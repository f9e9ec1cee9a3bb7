package promises

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/wiber/wiber/topics/nodestatus"
)

// The current program gives the same answers about a release's data root as the release did.
//
// The data does not age: ids, producers, groups and messages expire by the time for which a cluster
// has run, not by the date.
func TestReleasedDataRootsOpen(t *testing.T) {
	t.Parallel()
	for _, release := range releasesWith(t, ".tar.gz") {
		t.Run(release, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, currentProgram(t), "n1", "n2", "n3")
			recorded := unpack(t, release, c.dir)
			c.movePorts(recorded.Base)
			members := c.members()
			c.startController()
			c.awaitReady()

			answers := c.answers(string(recorded.Retries))
			if release == "0ee8579d" {
				dropUncommitted(t, answers["groups"].([]any))
			}
			compare(t, recorded.Answers, answers)
			events := c.events()
			for _, want := range recorded.Events {
				if !slices.ContainsFunc(events, func(got any) bool { return difference(want, got) == "" }) {
					t.Errorf("an event is missing: %v", want)
				}
			}
			c.checkPublishesContinue()

			// A node that cannot read its files gets the messages from the others, which would hide the fault.
			if now := c.members(); !slices.Equal(now, members) {
				t.Errorf("a node was replaced or has changed its level: got %s, want %s", now, members)
			}
			for _, node := range c.nodes {
				if s := c.status(node).Storage; s.Repairs > 0 || s.Snapshots > 0 || s.FetchedBytes > 0 {
					t.Errorf("%s has fetched data from its peers: %+v", node, s)
				}
			}
		})
	}
}

func TestReleasedBackupsAreRestored(t *testing.T) {
	t.Parallel()
	for _, release := range releasesWith(t, ".tar.gz") {
		for _, backup := range []string{backupFolder, backupTar} {
			t.Run(release+"/"+backup, func(t *testing.T) {
				t.Parallel()
				c, dir := newCluster(t, currentProgram(t), "n1"), t.TempDir()
				recorded := unpack(t, release, dir)
				c.create("")
				c.run("restore", filepath.Join(dir, backup))
				compare(t, recorded.Restored, c.restoredAnswers())
			})
		}
	}
}

// dropUncommitted removes the partitions without a committed offset from consumer groups, and their
// share from the lag. 0ee8579d left them out, so its lag was too low.
func dropUncommitted(t *testing.T, groups []any) {
	number := func(v any) int64 { return must(v.(json.Number).Int64())(t) }
	for _, group := range groups {
		status := group.(map[string]any)["status"].(map[string]any)
		lag := number(status["lag"])
		status["partitions"] = slices.DeleteFunc(status["partitions"].([]any), func(item any) bool {
			p := item.(map[string]any)
			if p["committed"] == nil {
				lag -= number(p["next"]) - number(p["first"])
			}
			return p["committed"] == nil
		})
		status["lag"] = lag
	}
}

func compare(t *testing.T, recorded, answers map[string]any) {
	t.Helper()
	if len(recorded) == 0 {
		t.Fatal("no answers are recorded")
	}
	var got map[string]any
	check(t, decode(string(must(json.Marshal(answers))(t)), &got))
	for _, question := range slices.Sorted(maps.Keys(recorded)) {
		if d := difference(recorded[question], got[question]); d != "" {
			t.Errorf("%s%s", question, d)
		}
	}
}

// checkPublishesContinue checks that a new message gets the next offset of its partition.
func (c *cluster) checkPublishesContinue() {
	for _, topic := range c.topics() {
		for _, p := range topic.Status.Partitions {
			reply := c.say(fmt.Sprintf("PUB %s/%d new\n", topic.Name, p.Partition))[0]
			if words := strings.Fields(reply); words[0] != "+ACK" || words[2] != fmt.Sprint(p.Next) {
				c.t.Errorf("a new message in %s/%d: got %q, want the offset %d", topic.Name, p.Partition, reply, p.Next)
			}
		}
	}
}

// members returns the uid of each node's folder, and the version of its node.json. That version
// rises with the feature level, and then the release can no longer open the folder.
func (c *cluster) members() (members []string) {
	for _, node := range c.nodes {
		header, body, _ := strings.Cut(string(must(os.ReadFile(filepath.Join(c.dir, dataRoot, node, "node.json")))(c.t)), "\n")
		var file struct {
			Version  int
			Identity struct{ UID string }
		}
		check(c.t, decode(header, &file))
		check(c.t, decode(body, &file))
		members = append(members, fmt.Sprint(file.Identity.UID, " version=", file.Version))
	}
	return members
}

func (c *cluster) status(node string) (status nodestatus.Status) {
	_, body := c.request(http.MethodGet, "http://"+c.address(node, httpPort)+"/v1/status")
	check(c.t, decode(body, &status))
	return status
}
