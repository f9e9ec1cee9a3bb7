package kafka

import (
	"cmp"
	"fmt"
	"log/slog"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/topics/wire"
)

// TestCoordinator runs the scripts in testdata/groups; the flag -rewrite updates their expected
// output. Each command prints the responses that arrive while it runs. A and B below are names of
// clients, each of which remembers its member id and generation between commands. A command applies
// to the consumer group "g" unless it has the argument group=. The commands are:
//
//	join A [v=3] [instance=] [topics=orders] [owned=] [protocols=range] [type=consumer] [session=10s] [rebalance=30s] [bytes=]
//	sync A [B=0,1 …] [bytes=]     if A leads the group, B=0,1 assigns these partitions of "orders" to B
//	heartbeat A, leave A          these and all other requests of members accept generation= and instance=
//	commit A offset= [topic=orders] [bytes=]
//	offsets, describe, list [states=], delete
//	stored                        print the group as it is stored in the log
//	wait 5s
//	hold, release, fail           hold delays writes to the log, release applies them, and fail lets
//	                              them time out
//	leader 2                      start a new raft term, led by node 2; the coordinator is on node 1
//	usurp                         start a new raft term without the coordinator knowing it
//	restart                       replace the coordinator with a new one, in a new raft term
//	delay 3s                      restart with this InitialRebalanceDelay
//	drop orders [behind]          delete a topic; with "behind", the node instead acts as if it had
//	                              not heard of the topic yet
func TestCoordinator(t *testing.T) {
	datadriven.Walk(t, "testdata/groups", func(t *testing.T, path string) {
		s := &story{node: newNode(), t: t, members: map[string]*storyMember{}}
		s.restart()
		datadriven.RunTest(t, path, func(_ *testing.T, d *datadriven.TestData) string { return s.run(d) })
		if s.unanswered != 0 {
			t.Errorf("%d requests are unanswered", s.unanswered)
		}
	})
}

type story struct {
	*node
	t           *testing.T
	coordinator *Coordinator
	now, delay  time.Duration
	members     map[string]*storyMember
	ids         []string // the random parts of member ids, in the order of their appearance
	unanswered  int

	args map[string]string // the arguments of the current command
	out  strings.Builder
}

type storyMember struct {
	id         string
	instanceID *string
	generation int32
}

var randomPart = regexp.MustCompile(`-[0-9a-f]{24}`)

func (s *story) restart() {
	s.coordinator = NewCoordinator(CoordinatorOptions{Backend: s.node, Shards: testShards, Mono: func() time.Duration { return s.now }, Logger: slog.New(slog.DiscardHandler),
		InitialRebalanceDelay: s.delay})
}

func (s *story) run(d *datadriven.TestData) string {
	s.out.Reset()
	s.args = map[string]string{}
	subject := ""
	for i, a := range d.CmdArgs {
		if s.args[a.Key] = strings.Join(a.Vals, ","); i == 0 {
			subject = a.Key
		}
	}
	switch d.Cmd {
	case "join", "sync", "heartbeat", "leave", "commit":
		s.memberRequest(d.Cmd, subject)
	case "offsets", "describe", "list", "delete", "stored":
		s.inspect(d.Cmd)
	default:
		s.event(d.Cmd, subject)
	}
	return randomPart.ReplaceAllStringFunc(s.out.String(), func(id string) string {
		if !slices.Contains(s.ids, id) {
			s.ids = append(s.ids, id)
		}
		return fmt.Sprint("-", slices.Index(s.ids, id)+1)
	})
}

func (s *story) arg(name, otherwise string) string { return cmp.Or(s.args[name], otherwise) }
func (s *story) list(name, otherwise string) []string {
	return strings.FieldsFunc(s.arg(name, otherwise), func(r rune) bool { return r == ',' })
}

func (s *story) number(text string) int32 {
	n, err := strconv.Atoi(text)
	if err != nil {
		s.t.Fatal(err)
	}
	return int32(n)
}

func (s *story) duration(text string) time.Duration {
	d, err := time.ParseDuration(text)
	if err != nil {
		s.t.Fatal(err)
	}
	return d
}

func (s *story) partitions(name string) (all []int32) {
	for _, p := range s.list(name, "") {
		all = append(all, s.number(p))
	}
	return all
}

func (s *story) printf(format string, args ...any) { fmt.Fprintf(&s.out, format+"\n", args...) }

var codeNames = map[code]string{
	0: "ok", 3: "UNKNOWN_TOPIC_OR_PARTITION", 12: "OFFSET_METADATA_TOO_LARGE", 14: "COORDINATOR_LOAD_IN_PROGRESS", 15: "COORDINATOR_NOT_AVAILABLE",
	16: "NOT_COORDINATOR", 22: "ILLEGAL_GENERATION", 23: "INCONSISTENT_GROUP_PROTOCOL", 24: "INVALID_GROUP_ID", 25: "UNKNOWN_MEMBER_ID",
	26: "INVALID_SESSION_TIMEOUT", 27: "REBALANCE_IN_PROGRESS", 68: "NON_EMPTY_GROUP", 69: "GROUP_ID_NOT_FOUND", 79: "MEMBER_ID_REQUIRED",
	81: "GROUP_MAX_SIZE_REACHED", 82: "FENCED_INSTANCE_ID",
}

// handle sends a request to the coordinator. When the response arrives, handle passes it to the
// callback "describe", and prints the code and the details that the callback returns.
func handle[R kmsg.Response](s *story, who string, req kmsg.Request, describe func(R) (code, string)) {
	answered := false
	s.unanswered++
	s.coordinator.Handle(req, Client{ID: who}, func(resp kmsg.Response) {
		if answered {
			s.t.Errorf("%s was answered twice", show(req))
		}
		answered = true
		s.unanswered--
		c, details := describe(resp.(R))
		s.printf("%s", strings.TrimSpace(fmt.Sprintf("%s %s: %s %s", who, kmsg.NameForKey(req.Key()), codeNames[c], details)))
	})
}

func (s *story) memberRequest(command, who string) {
	if s.members[who] == nil {
		s.members[who] = &storyMember{generation: -1}
	}
	m, group := s.members[who], s.arg("group", "g")
	if id, ok := s.args["instance"]; ok {
		m.instanceID = &id
	}
	generation, padding := s.number(s.arg("generation", fmt.Sprint(m.generation))), make([]byte, s.number(s.arg("bytes", "0")))
	switch command {
	case "join":
		s.join(who, m, padding)
	case "sync":
		req := &kmsg.SyncGroupRequest{Group: group, MemberID: m.id, InstanceID: m.instanceID, Generation: generation}
		for name, other := range s.members {
			if s.args[name] != "" {
				a := kmsg.ConsumerMemberAssignment{UserData: padding, Topics: []kmsg.ConsumerMemberAssignmentTopic{{Topic: "orders", Partitions: s.partitions(name)}}}
				req.GroupAssignment = append(req.GroupAssignment, kmsg.SyncGroupRequestGroupAssignment{MemberID: other.id, MemberAssignment: a.AppendTo(nil)})
			}
		}
		handle(s, who, req, func(r *kmsg.SyncGroupResponse) (code, string) {
			return r.ErrorCode, fmt.Sprint(assignedPartitions(r.MemberAssignment)["orders"])
		})
		for _, a := range req.GroupAssignment {
			clear(a.MemberAssignment) // a real connection also overwrites the request after Handle
		}
	case "heartbeat":
		handle(s, who, &kmsg.HeartbeatRequest{Group: group, MemberID: m.id, InstanceID: m.instanceID, Generation: generation},
			func(r *kmsg.HeartbeatResponse) (code, string) { return r.ErrorCode, "" })
	case "leave":
		handle(s, who, &kmsg.LeaveGroupRequest{Version: 4, Group: group, Members: []kmsg.LeaveGroupRequestMember{{MemberID: m.id, InstanceID: m.instanceID}}},
			func(r *kmsg.LeaveGroupResponse) (code, string) {
				if r.ErrorCode != none {
					return r.ErrorCode, ""
				}
				return r.Members[0].ErrorCode, ""
			})
	case "commit":
		p := kmsg.OffsetCommitRequestTopicPartition{Offset: int64(s.number(s.args["offset"])), Metadata: new(string(padding))}
		handle(s, who, &kmsg.OffsetCommitRequest{Group: group, MemberID: m.id, InstanceID: m.instanceID, Generation: generation,
			Topics: []kmsg.OffsetCommitRequestTopic{{Topic: s.arg("topic", "orders"), Partitions: []kmsg.OffsetCommitRequestTopicPartition{p}}},
		}, func(r *kmsg.OffsetCommitResponse) (code, string) { return r.Topics[0].Partitions[0].ErrorCode, "" })
	}
}

func (s *story) join(who string, m *storyMember, padding []byte) {
	metadata := kmsg.ConsumerMemberMetadata{Version: 1, Topics: s.list("topics", "orders"), UserData: padding,
		OwnedPartitions: []kmsg.ConsumerMemberMetadataOwnedPartition{{Topic: "orders", Partitions: s.partitions("owned")}}}
	req := &kmsg.JoinGroupRequest{
		Version: int16(s.number(s.arg("v", "3"))), Group: s.arg("group", "g"), MemberID: m.id, InstanceID: m.instanceID, ProtocolType: s.arg("type", consumerProtocol),
		SessionTimeoutMillis:   int32(s.duration(s.arg("session", "10s")).Milliseconds()),
		RebalanceTimeoutMillis: int32(s.duration(s.arg("rebalance", "30s")).Milliseconds()),
	}
	if m.instanceID != nil {
		req.Version = 7
	}
	for _, name := range s.list("protocols", "range") {
		req.Protocols = append(req.Protocols, kmsg.JoinGroupRequestProtocol{Name: name, Metadata: metadata.AppendTo(nil)})
	}
	handle(s, who, req, func(r *kmsg.JoinGroupResponse) (code, string) {
		switch r.ErrorCode {
		case none:
		case memberIDRequired:
			m.id = r.MemberID
			return r.ErrorCode, "id=" + m.id
		case unknownMemberID:
			m.id = ""
			fallthrough
		default:
			return r.ErrorCode, ""
		}
		m.id, m.generation = r.MemberID, r.Generation
		text := fmt.Sprintf("id=%s generation=%d protocol=%s leader=%s", m.id, m.generation, *r.Protocol, r.LeaderID)
		for _, other := range r.Members {
			text += fmt.Sprint(" ", other.MemberID, subscribedTopics(other.ProtocolMetadata))
		}
		return none, text
	})
	for _, p := range req.Protocols {
		clear(p.Metadata) // a real connection also overwrites the request after Handle
	}
}

func (s *story) inspect(command string) {
	group := s.arg("group", "g")
	switch command {
	case "offsets":
		handle(s, "", &kmsg.OffsetFetchRequest{Group: group}, func(r *kmsg.OffsetFetchResponse) (c code, text string) {
			for _, t := range r.Topics {
				text += fmt.Sprintf("%s=%d ", t.Topic, t.Partitions[0].Offset)
			}
			return r.ErrorCode, text
		})
	case "describe":
		handle(s, "", &kmsg.DescribeGroupsRequest{Groups: []string{group}}, func(r *kmsg.DescribeGroupsResponse) (code, string) {
			text := r.Groups[0].State
			for _, m := range r.Groups[0].Members {
				text += fmt.Sprint(" ", m.MemberID, assignedPartitions(m.MemberAssignment)["orders"])
			}
			return r.Groups[0].ErrorCode, text
		})
	case "list":
		handle(s, "", &kmsg.ListGroupsRequest{StatesFilter: s.list("states", "")}, func(r *kmsg.ListGroupsResponse) (code, string) { return r.ErrorCode, show(r.Groups) })
	case "delete":
		handle(s, "", &kmsg.DeleteGroupsRequest{Groups: []string{group}}, func(r *kmsg.DeleteGroupsResponse) (code, string) { return r.Groups[0].ErrorCode, "" })
	case "stored":
		stored, exists := s.ConsumerGroup(group)
		s.printf("exists=%v generation=%d offsets=%d", exists, stored.Generation, len(s.Committed(group)))
		_, members := Members(stored.Membership)
		for _, m := range members {
			s.printf("%s%v", m.ID, m.Partitions["orders"])
		}
	}
}

func (s *story) event(command, subject string) {
	switch command {
	case "wait":
		for until := s.now + s.duration(subject); s.now < until; {
			s.now += TickEvery
			s.coordinator.Tick()
		}
	case "hold":
		s.holdChanges = true
	case "release":
		s.releaseChanges(nil)
	case "fail":
		s.releaseChanges(wire.Errorf(wire.Timeout, "timed out"))
	case "leader":
		s.term += s.missedTerms + 1
		s.leader, s.missedTerms = int(s.number(subject)), 0
		s.coordinator.Tick()
	case "usurp":
		s.missedTerms++
	case "restart":
		s.term++
		s.restart()
	case "delay":
		s.delay = s.duration(subject)
		s.restart()
	case "drop":
		_, s.behind = s.args["behind"]
		_ = s.DeleteTopic(s.t.Context(), subject, true)
	default:
		s.t.Fatalf("unknown command %s", command)
	}
}

func TestCoordinatorLimitsItsMemory(t *testing.T) {
	s := &story{node: newNode(), t: t}
	s.restart()
	join := func(group string) (c code) {
		req := sample(kmsg.JoinGroup, 3).(*kmsg.JoinGroupRequest)
		req.Group, req.MemberID = group, ""
		req.Protocols[0].Metadata = make([]byte, 2<<20)
		s.coordinator.Handle(req, Client{}, func(r kmsg.Response) { c = r.(*kmsg.JoinGroupResponse).ErrorCode })
		return c
	}
	admitted := 0
	for admitted < 20 && join(fmt.Sprint(admitted)) == none {
		admitted++
	}
	if c := join(strings.Repeat("g", 256)); admitted != 15 || c != invalidGroupID {
		t.Errorf("%d members of 2 MiB were admitted, and a long group name gets the code %d", admitted, c)
	}
	if s.event("wait", "10s"); len(s.coordinator.groups) > 0 || join("later") != none {
		t.Error("the expired members still take up memory")
	}
}
