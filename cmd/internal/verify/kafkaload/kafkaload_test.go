package kafkaload

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/wiber/wiber/cmd/internal/verify/history"
	"github.com/wiber/wiber/member/wibertest"
	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/topics/wire"
)

// A whole run through Kafka's protocol passes, checks what it can, and deletes its topic.
func TestRunThroughKafkasProtocol(t *testing.T) {
	t.Parallel()
	for _, leaderAcks := range []bool{false, true} {
		t.Run(fmt.Sprint("leaderAcks=", leaderAcks), func(t *testing.T) {
			t.Parallel()
			o := Options{Brokers: wibertest.Start(t, wibertest.Options{}).Brokers(), Group: "g", Rate: 400, Clock: timesvc.NewSystem(timesvc.Skew{})}
			setup := history.Setup{Topic: "t", Partitions: 2, Foreign: true, LeaderAcks: leaderAcks}
			if err := CreateTopic(t.Context(), o, setup); err != nil {
				t.Fatal(err)
			}
			if err := CreateTopic(t.Context(), o, setup); !errors.Is(err, kerr.TopicAlreadyExists) {
				t.Errorf("creating an existing topic: %v", err)
			}
			rec := history.NewRecorder(o.Clock, setup)
			load, err := Start(o, rec)
			if err != nil {
				t.Fatal(err)
			}
			rec.Heal()
			ctx, cancel := context.WithTimeout(t.Context(), history.StuckAfter)
			defer cancel()
			for (len(rec.Waiting()) > 0 || len(rec.Record().Leaders) == 0) && o.sleep(ctx, 10*time.Millisecond) {
			}
			load.Stop()
			ReadLogs(t.Context(), o, rec)

			record := rec.Record()
			res := history.Check(record)
			if n := res.Counts; res.Verdict != history.Pass || n.Stored < n.Acknowledged || n.Commits == 0 || len(record.Lookups) == 0 || len(record.Leaders) == 0 {
				t.Errorf("%s: %+v, %d lookups, leaders %v, %+v", res.Reason, n, len(record.Lookups), record.Leaders, res.Violations)
			}
			for range 2 {
				if err := Delete(t.Context(), o, setup.Topic); err != nil {
					t.Error(err)
				}
			}
			if err := CreateTopic(t.Context(), o, setup); err != nil {
				t.Errorf("after Delete: %v", err)
			}
		})
	}
}

func TestUnreachableCluster(t *testing.T) {
	t.Parallel()
	refuse := func(context.Context, string, string) (net.Conn, error) { return nil, errors.New("no route") }
	o := Options{Dial: refuse, Clock: timesvc.NewSystem(timesvc.Skew{})}
	setup := history.Setup{Topic: "t", Partitions: 1, Foreign: true}
	if err := CreateTopic(t.Context(), o, setup); err == nil || !strings.Contains(err.Error(), "no address") {
		t.Errorf("without brokers: %v", err)
	}
	o.Brokers = []string{"127.0.0.1:1"}
	if err := CreateTopic(t.Context(), o, setup); err == nil || !strings.Contains(err.Error(), "no route") {
		t.Errorf("with a broker that cannot be reached: %v", err)
	}

	// A log that was not read must not look like an empty one, in which all messages are lost.
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	rec := history.NewRecorder(o.Clock, setup)
	ReadLogs(ctx, o, rec)
	if logs := rec.Record().Logs; len(logs) != 1 || logs[0].Err == nil {
		t.Errorf("logs %+v, want one with an error", logs)
	}
}

func TestOnlyUnsentRecordsAreRefused(t *testing.T) {
	t.Parallel()
	for err, want := range map[error]history.Outcome{
		nil:                           history.Acknowledged,
		kgo.ErrMaxBuffered:            history.Refused,
		kgo.ErrClientClosed:           history.Unknown,
		context.Canceled:              history.Unknown,
		kerr.NotEnoughReplicas:        history.Unknown,
		kerr.OutOfOrderSequenceNumber: history.Unknown,
	} {
		if got, _ := outcomeOf(&kgo.Record{}, err); got != want {
			t.Errorf("%v: %s, want %s", err, got, want)
		}
	}
	if _, r := outcomeOf(&kgo.Record{Offset: -1}, nil); r.Offset != wire.NoOffset || !r.Duplicate {
		t.Errorf("the receipt of a record without an offset is %+v", r)
	}
}
