package cli

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/wiber/wiber/config"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/topics/backup"
	"github.com/wiber/wiber/topics/wire"
)

func TestCompactedTopicsCountOffsets(t *testing.T) {
	t.Parallel()
	now := time.Date(2026, 12, 23, 8, 0, 0, 0, time.UTC)
	cleaning := v1alpha1.PartitionCleaning{UncleanedBytes: 512, LastPass: v1alpha1.MicroTime{Time: now.Add(-time.Minute)}, Problem: "offset 7 is unreadable"}
	for name, c := range map[string]struct {
		policy v1alpha1.CompactionPolicy
		gaps   bool
		want   []string
	}{
		"ordinary":       {"", false, []string{"PARTITIONS MESSAGES", "Leader Messages", "Kept: all messages"}},
		"policy removed": {"", true, []string{"PARTITIONS OFFSETS", "Leader Offsets", "Kept: all messages"}},
		"compacted": {v1alpha1.Compact, true, []string{
			"PARTITIONS OFFSETS", " compacted ", "Leader Offsets", "policy: Compact", "Kept: the newest message of each key", "0 " + bytesCell(512) + " 60s ago offset 7 is unreadable",
		}},
	} {
		topic := v1alpha1.NewTopic()
		topic.Name, topic.Spec.Compaction.Policy = "a", c.policy
		topic.Status.Partitions = []v1alpha1.PartitionStatus{{Next: 9, Gaps: c.gaps, Cleaning: cleaning}}
		item, _ := json.Marshal(topic)
		d, err := newDescription(v1alpha1.KindTopic, item)
		if err != nil {
			t.Fatal(err)
		}
		described, err := d.text(now)
		r, err2 := rowsOf(found{resource: v1alpha1.KindTopic, items: []json.RawMessage{item}}, now)
		if err := cmp.Or(err, err2); err != nil {
			t.Fatal(err)
		}
		var b strings.Builder
		r.table(v1alpha1.KindTopic, false, true).print(&b, false)
		got := strings.Join(strings.Fields(b.String()+described), " ")
		for _, want := range c.want {
			if !strings.Contains(got, want) || strings.Contains(got, "Cleaning:") != (c.policy != "") {
				t.Errorf("%s: want %q in\n%s%s", name, want, &b, described)
			}
		}
	}
}

func TestRemovalsFromCompactedTopicsCountOffsets(t *testing.T) {
	t.Parallel()
	if got := describeRemoval(v1alpha1.Removal{Messages: 1, Stored: 9, Gaps: true}); !strings.Contains(got, "1 of its 9 offsets") {
		t.Error(got)
	}
}

func TestAGroupMemberReportsOnlyExpiredOffsets(t *testing.T) {
	t.Parallel()
	for first, want := range map[int64]string{0: "", 3: "", 6: "offsets 3 to 5 were removed", 9: "offsets 3 to 8 were removed"} {
		var said strings.Builder
		m := &groupMember{app: &app{stderr: &said}, next: map[topicPartition]int64{{"a", 0}: 3}, first: map[topicPartition]int64{}}
		r := &kgo.Record{Topic: "a", Offset: 9}
		m.noteFirstOffsets(kgo.Fetches{{Topics: []kgo.FetchTopic{{Topic: "a", Partitions: []kgo.FetchPartition{{LogStartOffset: first, Records: []*kgo.Record{r}}}}}}})
		if m.checkGap(r); !strings.Contains(said.String(), want) || want == "" && said.Len() > 0 {
			t.Errorf("first offset %d: printed %q, want %q", first, &said, want)
		}
	}
}

func TestBackupFollowsReplacedMessages(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		first, growth uint64 // the partition's first offset, and by how much its end moves at each request
		removed       func(offset uint64) bool
		want          string
	}{
		"no gaps":            {0, 2, func(uint64) bool { return false }, "0 1 2 3"},
		"an idle topic":      {0, 0, func(o uint64) bool { return o == 0 || o == 3 }, "gap(1) 1 2 gap(1)"},
		"replaced twice":     {0, 2, func(o uint64) bool { return o == 3 || o == 4 }, "0 1 2 gap(2) 5 6 7"},
		"expired, and a gap": {1, 0, func(o uint64) bool { return o == 1 }, "gap(1) 2 3"},
		"too fast":           {0, 2, func(o uint64) bool { return o%2 == 0 }, "a/0 is compacted faster than it can be copied"},
	} {
		topic := v1alpha1.NewTopic()
		topic.Name = "a"
		var stream bytes.Buffer
		w, err := backup.NewWriter(&stream, &backup.Info{Topics: []backup.Topic{{Object: *topic, Next: []uint64{4}, Gaps: true}}})
		if err != nil {
			t.Fatal(err)
		}
		end := uint64(4)
		copying := partitionCopy{to: w, topic: "a", end: func() (uint64, error) { end += c.growth; return end, nil }}
		copying.read = func(from, until uint64) (n uint64, err error) {
			if from < c.first {
				return 0, wire.BelowStartError(wire.TopicSelector{Name: "a"}, from, c.first)
			}
			for o := from; o < until && err == nil; o++ {
				if !c.removed(o) {
					n, err = n+1, w.Add(&wire.Message{Topic: "a", Offset: o, Stamp: wire.Stamp{TS: 1}, Value: []byte{}})
				}
			}
			return n, err
		}
		if err = copying.run(end); err == nil {
			_, err = w.Close()
		}
		if err != nil {
			if !strings.HasPrefix(err.Error(), c.want) {
				t.Errorf("%s: %v", name, err)
			}
		} else if got := offsetsOf(t, stream.Bytes()); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}

// offsetsOf returns the offsets of a backup's messages, and the lengths of its gaps.
func offsetsOf(t *testing.T, stream []byte) string {
	t.Helper()
	r, err := backup.NewReader(bytes.NewReader(stream))
	if err != nil {
		t.Fatal(err)
	}
	var words []string
	add := func(m *wire.Message) error {
		if m.Gap > 0 {
			words = append(words, fmt.Sprintf("gap(%d)", m.Gap))
		}
		words = append(words, fmt.Sprint(m.Offset))
		return nil
	}
	for m, err := range r.All {
		switch {
		case err != nil:
		case m.Value == nil:
			words = append(words, fmt.Sprintf("gap(%d)", m.Records))
		case m.Records > 0:
			err = backup.Split(m, add)
		default:
			err = add(m)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	return strings.Join(words, " ")
}

type roundTripper func(*http.Request) (*http.Response, error)

func (f roundTripper) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

func TestGapsNeedTheFeatureLevel(t *testing.T) {
	t.Parallel()
	topic := v1alpha1.NewTopic()
	topic.Name = "a"
	for _, c := range []struct {
		gaps   bool
		levels map[string]int
		want   string
	}{
		{false, nil, "<nil>"},
		{true, map[string]int{"n1": 5, "n2": 6}, "<nil>"},
		{true, map[string]int{"n1": 5, "n2": 5}, "topic a is compacted, which needs feature level 6, but the cluster has level 5"},
	} {
		a := &app{clock: timesvc.NewSystem(timesvc.Skew{}), settings: config.New(map[string]string{config.Nodes: "n1:1,n2:1"})}
		a.http = &http.Client{Transport: roundTripper(func(r *http.Request) (*http.Response, error) {
			body := strings.NewReader(fmt.Sprintf(`{"level":%d}`, c.levels[r.URL.Hostname()]))
			return &http.Response{StatusCode: http.StatusOK, Header: http.Header{"Content-Type": {"application/json"}}, Body: io.NopCloser(body), Request: r}, nil
		})}
		if got := fmt.Sprint(a.checkCompactionLevel(t.Context(), []backup.Topic{{Object: *topic, Gaps: c.gaps}})); !strings.HasPrefix(got, c.want) {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}
