package server

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend/backendtest"
	"github.com/wiber/wiber/topics/batch"
)

// groupDoor returns a server with the topic t, which has two partitions. Partition 0 has three
// messages that are 30, 20 and 10 seconds old.
func groupDoor(t *testing.T) *door {
	d := newDoor(t)
	d.expect("PUT /v1/topics/t", `{"partitions":2}`, 201, "")
	for i := range uint64(3) {
		d.fake.AppendAt("t", 0, batch.AppendRecord(nil, &batch.Record{Value: []byte("x")}), backendtest.Start+(i+1)*10e6)
	}
	d.fake.SetTime(backendtest.Start + 40e6)
	return d
}

// expect sends a request such as "GET /", and checks the status and a part of the response.
func (d *door) expect(request, body string, status int, want string) {
	d.t.Helper()
	method, path, _ := strings.Cut(request, " ")
	if got, answer, _ := d.ask(method, path, "", body); got != status || !strings.Contains(answer, want) {
		d.t.Errorf("%s: %d %s\nwant %d %s", request, got, answer, status, want)
	}
}

func TestGroupsAreResetAndDeleted(t *testing.T) {
	d := groupDoor(t)
	for _, c := range []struct {
		request string
		status  int
		want    string
	}{
		{"GET /v1/groups", 200, `"kind":"GroupList","items":[]}`},
		{"POST /v1/groups/g/reset?to=earliest", 404, "NO_GROUP"},
		{"POST /v1/groups/g/reset?to=earliest&topic=t&dry-run=true", 200, `"created":true`},
		{"GET /v1/groups/g", 404, "NO_GROUP"},
		{"POST /v1/groups/g/reset?to=1&topic=t", 400, "needs a single partition"},
		{"POST /v1/groups/g/reset?to=4&topic=t/0", 400, "use 0 to 3"},
		{"POST /v1/groups/g/reset?to=0&topic=t/2", 400, "last partition is 1"},
		{"POST /v1/groups/g/reset?to=0&topic=u", 404, "NO_TOPIC"},
		{"POST /v1/groups/g/reset?topic=t", 400, "SYNTAX"},
		{"POST /v1/groups/" + strings.Repeat("g", 256) + "/reset?to=latest&topic=t", 400, "1 to 255 bytes"},
		{"POST /v1/groups/g/reset?to=1&topic=t/0", 200, `"offsets":[{"topic":"t","partition":0,"new":1,"lag":2}]`},
		{"GET /v1/groups/g", 200, `"lag":2,"lagSeconds":20,"members":[]`},
		{"GET /metrics", 200, `wiber_consumer_group_lag_seconds{consumer_group="g"} 20`},
		{"POST /v1/groups/g/reset?to=-15s", 200, `{"topic":"t","partition":0,"old":1,"new":2,"lag":1},{"topic":"t","partition":1,"new":0,"lag":0}`},
		{"POST /v1/groups/g/reset?to=latest", 200, `"old":2,"new":3`},
		{"GET /v1/groups/g", 200, `"lag":0,"lagSeconds":0,`},
		{"POST /v1/groups/a%2F%FF/reset?to=earliest&topic=t", 200, ""},
		{"GET /v1/groups", 200, `"name":"a%2F%FF"`},
		{"GET /metrics", 200, `wiber_consumer_group_lag_messages{consumer_group="a%2F%FF"} 3`},
		{"DELETE /v1/groups/a%252F%25FF?dry-run=true", 200, ""},
		{"DELETE /v1/groups/a%252F%25FF", 200, ""},
		{"DELETE /v1/groups/a%2F%FF", 404, "NO_GROUP"},
		{"DELETE /v1/topics/t?allow-data-loss=true", 200, ""},
		{"GET /v1/groups/g", 200, `"partitions":[]`},
	} {
		d.expect(c.request, "", c.status, c.want)
	}
}

func TestGroupWithMembers(t *testing.T) {
	d := groupDoor(t)
	d.expect("POST /v1/groups/g/reset?to=earliest&topic=t/0", "", 200, "")
	d.fake.Trim("t", 0, 2)
	assignment := kmsg.ConsumerMemberAssignment{Topics: []kmsg.ConsumerMemberAssignmentTopic{{Topic: "t", Partitions: []int32{1, 7}}, {Topic: "gone", Partitions: []int32{0}}}}
	value := kmsg.GroupMetadataValue{Version: 3, ProtocolType: "consumer", Members: []kmsg.GroupMetadataValueMember{{MemberID: "m", Assignment: assignment.AppendTo(nil)}}}
	d.fake.ChangeGroup(topics.GroupChange{Name: "g", Term: 1, Membership: &topics.Membership{Members: 1, Data: value.AppendTo(nil)}}, func(error) {})

	d.expect("GET /v1/groups/g", "", 200, `"partitions":[{"topic":"t","partition":0,"committed":0,"first":2,"next":3,"expired":2,"lag":1,"lagSeconds":10},`+
		`{"topic":"t","partition":1,"member":"m","first":0,"next":0,"lag":0,"lagSeconds":0}]`)
	d.expect("GET /metrics", "", 200, `wiber_consumer_group_members{consumer_group="g"} 1`)
	d.expect("POST /v1/groups/g/reset?to=latest", "", 409, "has members")
	d.expect("DELETE /v1/groups/g", "", 409, "has members")
}

func TestMetricsOfGroupsAreLimited(t *testing.T) {
	d := newDoor(t)
	for i := range maxScrapedGroups + 2 {
		d.fake.ChangeGroup(topics.GroupChange{Name: fmt.Sprint(i)}, func(error) {})
	}
	d.expect("GET /metrics", "", 200, "wiber_consumer_groups_omitted 2\n")
}
