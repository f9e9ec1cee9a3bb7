package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/wiber/wiber/cmd/internal/apiclient"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/topics/backup"
	"github.com/wiber/wiber/topics/batch"
	"github.com/wiber/wiber/topics/wire"
)

// answeringNodes answers HTTP requests with the status that it returns for a host. 0 refuses the connection.
type answeringNodes func(host string, r *http.Request) int

func (f answeringNodes) RoundTrip(r *http.Request) (*http.Response, error) {
	status, body := f(r.URL.Host, r), `{"items":[{"metadata":{"name":"a"}}]}`
	if status == 0 {
		return nil, syscall.ECONNREFUSED
	}
	if status >= 400 {
		body = `{"error":{"code":"X","message":"refused"}}`
	}
	return &http.Response{StatusCode: status, Header: http.Header{"Content-Type": {"application/json"}}, Body: io.NopCloser(strings.NewReader(body)), Request: r}, nil
}

func TestTopicsAreListedWhileANodeIsKilled(t *testing.T) {
	t.Parallel()
	for election, want := range map[time.Duration]error{3 * time.Second: nil, time.Hour: errNoMajority} {
		synctest.Test(t, func(t *testing.T) {
			clock := timesvc.NewSystem(timesvc.Skew{})
			client := &http.Client{Transport: answeringNodes(func(host string, r *http.Request) int {
				switch {
				case host == "n1":
					return 0
				case r.URL.Path == "/v1/topics":
					return http.StatusOK
				case clock.Mono() < election:
					return http.StatusServiceUnavailable
				}
				return http.StatusNotFound
			})}
			store := &topicStore{root: nodePath, servers: []*apiclient.Client{{Base: "http://n1", HTTP: client, Clock: clock}, {Base: "http://n2", HTTP: client, Clock: clock}}}
			if topics, err := store.listCurrent(t.Context()); !errors.Is(err, want) || err == nil && len(topics) != 1 {
				t.Errorf("an election of %v: %d topics, %v", election, len(topics), err)
			}
		})
	}
}

func TestBatchesAreSplitIfTheyCannotBeSentWhole(t *testing.T) {
	t.Parallel()
	b, err := batch.Build(nil, make([]batch.Record, 3))
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		next    uint64
		batches bool
		want    []string
	}{
		{0, true, []string{"10-13"}},
		{13, true, nil},
		{11, true, []string{"11-12", "12-13"}},
		{0, false, []string{"10-11", "11-12", "12-13"}},
	} {
		r := &restoring{app: &app{stderr: io.Discard}, next: map[string][]uint64{"a": {c.next}}, oldest: map[string]uint64{}, batches: c.batches}
		from := func(yield func(*wire.Message, error) bool) {
			yield(&wire.Message{Topic: "a", Offset: 10, Value: b, Records: 3}, nil)
		}
		var got []string
		count, err := r.each(context.Background(), from, func(m *wire.Message) error {
			got = append(got, fmt.Sprint(m.Offset, "-", m.End()))
			return nil
		})
		if err != nil || !slices.Equal(got, c.want) || uint64(count) != 13-max(c.next, 10) {
			t.Errorf("%+v: sent %v, counted %d, %v", c, got, count, err)
		}
	}
}

func TestLimitsAreRaisedOnlyIfTheyWouldRemoveMessages(t *testing.T) {
	t.Parallel()
	type keep = v1alpha1.Retention
	for name, c := range map[string]struct {
		own, want keep
		first     firstBatch
	}{
		"no limits":                {},
		"within the slack":         {own: keep{Bytes: 1550, Messages: 155}, want: keep{Bytes: 1550, Messages: 155}},
		"too many bytes":           {own: keep{Bytes: 1500, Messages: 155}, want: keep{Bytes: 1600, Messages: 155}},
		"too many messages":        {own: keep{Messages: 100}, want: keep{Messages: 160}, first: firstBatch{10, 60, 600}},
		"a first batch that stays": {own: keep{Bytes: 1000, Messages: 100}, want: keep{Bytes: 1000, Messages: 100}, first: firstBatch{10, 61, 601}},
		"another first batch":      {own: keep{Bytes: 1000}, want: keep{Bytes: 1600}, first: firstBatch{0, 61, 601}},
	} {
		topic := v1alpha1.NewTopic()
		topic.Spec.Retention = c.own
		got, warnings := withRoom(topic, []v1alpha1.PartitionStatus{{First: 10, Next: 170, Bytes: 1600}, {}}, []firstBatch{c.first})
		if got.Spec.Retention != c.want || (len(warnings) > 0) != (c.own != c.want) {
			t.Errorf("%s: got %+v and %q, want %+v", name, got.Spec.Retention, warnings, c.want)
		}
	}
}

func TestRestoreWarnsAboutOldMessages(t *testing.T) {
	t.Parallel()
	now := time.Date(2026, 12, 23, 8, 0, 0, 0, time.UTC)
	var topics []backup.Topic
	oldest := map[string]uint64{}
	for name, age := range map[string]time.Duration{"short": time.Hour, "long": 3 * time.Hour, "forever": 0} {
		topic := v1alpha1.NewTopic()
		topic.Name, topic.Spec.Retention.Age = name, v1alpha1.Duration(age)
		topics, oldest[name] = append(topics, backup.Topic{Object: *topic}), uint64(now.Add(-2*time.Hour).UnixMicro())
	}
	if got := ageWarnings(topics, oldest, now); len(got) != 1 || !strings.HasPrefix(got[0], "messages of topic short are older") {
		t.Error(got)
	}
}

func TestHomeFolderInArguments(t *testing.T) {
	t.Setenv("HOME", "/nonexistent")
	t.Chdir(t.TempDir())
	if err := os.MkdirAll("~/old", 0o700); err != nil { // where release 0ee8579d put such a backup
		t.Fatal(err)
	}
	for path, want := range map[string]string{"~/new": "/nonexistent/new", "~/old": "~/old", "a/$b/~": "a/$b/~", "-": "-", "~ada/new": "", "$HOME/new": ""} {
		if got, err := inputPath(path); got != want || (err != nil) != (want == "") {
			t.Errorf("%s: got %q, %v, want %q", path, got, err, want)
		}
	}
	if got, _ := outputPath("~/old"); got != "/nonexistent/old" {
		t.Errorf("a new backup is written to %s", got)
	}
}
