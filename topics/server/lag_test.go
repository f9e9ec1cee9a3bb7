package server

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/batch"
	"github.com/wiber/wiber/topics/kafka"
	"github.com/wiber/wiber/topics/wire"
)

const lagMetric = `wiber_consumer_group_lag_messages{consumer_group="g"} `

// commit stores an offset of group g in topic t.
func (d *door) commit(partition uint32, offset uint64) {
	t, _ := d.fake.Topic("t")
	d.fake.ChangeGroup(topics.GroupChange{Name: "g", Offsets: []topics.Committed{{Stream: t.Stream(partition), Offset: offset}}}, func(error) {})
}

// setMembers gives group g one consumer for each topic name. The consumers have no partitions.
func (d *door) setMembers(names ...string) {
	value := kmsg.GroupMetadataValue{Version: 3, ProtocolType: "consumer"}
	for _, name := range names {
		subscription := kmsg.ConsumerMemberMetadata{Topics: []string{name}}
		value.Members = append(value.Members, kmsg.GroupMetadataValueMember{MemberID: name, Subscription: subscription.AppendTo(nil)})
	}
	membership := &topics.Membership{Generation: 1, Members: uint32(len(names)), Data: value.AppendTo(nil)}
	d.fake.ChangeGroup(topics.GroupChange{Name: "g", Term: 1, Membership: membership}, func(error) {})
}

func (d *door) expectNoLagMetric() {
	d.t.Helper()
	if _, text, _ := d.ask("GET", "/metrics", "", ""); strings.Contains(text, lagMetric) {
		d.t.Error("the metrics have a lag, although it is unknown")
	}
}

func TestLagCountsPartitionsWithoutACommit(t *testing.T) {
	t.Parallel()
	d := groupDoor(t)
	d.fake.Trim("t", 0, 1)
	d.commit(1, 0)
	d.expect("GET /v1/groups/g", "", 200, `"lag":2,"lagSeconds":20,"members":[],"partitions":[{"topic":"t","partition":0,"first":1,"next":3,"lag":2,"lagSeconds":20},`)
	d.expect("GET /metrics", "", 200, lagMetric+"2\n")
}

func TestLagAfterANegativeCommit(t *testing.T) {
	t.Parallel()
	d := groupDoor(t)
	d.fake.Trim("t", 0, 1)
	d.commit(0, topics.StoredOffset(-2))
	d.expect("GET /v1/groups/g", "", 200, `{"topic":"t","partition":0,"committed":1,"first":1,"next":3,"lag":2,`)
	d.expect("POST /v1/groups/g/reset?to=latest&dry-run=true", "", 200, `"partition":0,"old":1,"new":3`)
	d.commit(0, topics.StoredOffset(-1))
	d.expect("GET /v1/groups/g", "", 200, `{"topic":"t","partition":0,"first":1,"next":3,"lag":2,`)
	d.expect("POST /v1/groups/g/reset?to=latest&dry-run=true", "", 200, `"partition":0,"new":3`)
}

func TestGroupWithAnEmptyName(t *testing.T) {
	t.Parallel()
	d := groupDoor(t)
	orders, _ := d.fake.Topic("t")
	d.fake.ChangeGroup(topics.GroupChange{Offsets: []topics.Committed{{Stream: orders.Stream(0)}}}, func(error) {})
	d.expect("GET /v1/groups", "", 200, `"name":"%empty"`)
	d.expect("POST /v1/groups/%25empty/reset?to=latest", "", 200, `"old":0,"new":3`)
	d.expect("DELETE /v1/groups/%25empty", "", 200, `{}`)
	d.expect("GET /v1/groups/%25empty", "", 404, `group %empty does not exist`)
}

func TestLagOfAMemberThatNeverCommits(t *testing.T) {
	t.Parallel()
	d := groupDoor(t)
	d.setMembers("t", "missing")
	d.expect("GET /v1/groups", "", 200, `"lag":3,"lagSeconds":30,"members"`)
	d.expect("GET /metrics", "", 200, lagMetric+"3\n")
	d.expect("GET /metrics", "", 200, `wiber_consumer_group_lag_seconds{consumer_group="g"} 30`)

	d.setMembers() // now nothing tells which topics the group reads
	d.expect("GET /v1/groups/g", "", 200, `"lag":0,"lagUnknown":true,"members"`)
	d.expectNoLagMetric()
}

func TestCommitPastTheEndMakesTheLagUnknown(t *testing.T) {
	t.Parallel()
	d := groupDoor(t)
	d.commit(1, 5)
	d.expect("GET /v1/groups/g", "", 200, `"lag":3,"lagUnknown":true,"members"`)
	d.expect("GET /v1/groups/g", "", 200, `"committed":5,"first":0,"next":0,"pastEnd":true}`)
	d.expect("GET /metrics", "", 200, lagMetric+"3\n")
	d.expect("GET /metrics", "", 200, `wiber_consumer_group_unknown_partitions{consumer_group="g"} 1`)
}

// The consumer has read a message from the leader that this node has not applied yet.
func TestReplicaThatIsBehindReportsNoCommitPastTheEnd(t *testing.T) {
	t.Parallel()
	d := groupDoor(t)
	d.commit(0, 4)
	var cutOff atomic.Bool
	cutOff.Store(true)
	d.fake.OnBarrier(func(context.Context, wire.Consistency, []backend.MinIndex) error {
		if cutOff.Load() {
			return context.DeadlineExceeded
		}
		d.fake.Append("t", 0, batch.AppendRecord(nil, &batch.Record{}))
		return nil
	})
	d.expect("GET /v1/groups/g", "", 200, `"committed":4,"first":0,"next":3}`)
	cutOff.Store(false)
	d.expect("GET /metrics", "", 200, `wiber_consumer_group_unknown_partitions{consumer_group="g"} 0`)
}

func TestLagIsUnknownWithoutAMajority(t *testing.T) {
	t.Parallel()
	d := groupDoor(t)
	d.commit(0, 1)
	d.fake.OnBarrier(func(context.Context, wire.Consistency, []backend.MinIndex) error { return context.DeadlineExceeded })
	d.expect("GET /v1/groups", "", 200, `"lag":2,"lagUnknown":true,"members"`)
	d.expect("GET /v1/groups/g", "", 200, `"lag":2,"lagUnknown":true,"members"`)
}

func TestLagOfTooManyPartitionsIsUnknown(t *testing.T) {
	t.Parallel()
	d := newDoor(t)
	var members []kafka.Member
	for i := range maxListedPartitions/v1alpha1.MaxPartitions + 1 {
		name := fmt.Sprint("t", i)
		d.expect("PUT /v1/topics/"+name, fmt.Sprintf(`{"partitions":%d}`, v1alpha1.MaxPartitions), 201, "")
		members = append(members, kafka.Member{Topics: []string{name}})
	}
	meter := lagMeter{Server: &Server{backend: d.fake}}
	if all, complete := meter.partitions(members, nil); len(all) != maxListedPartitions || complete {
		t.Errorf("%d partitions, complete: %v", len(all), complete)
	}
}
