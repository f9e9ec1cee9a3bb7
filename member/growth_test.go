package member

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/member/internal/group"
	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/raftnode/transport"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/wire"
)

// putPartitions sets the number of partitions of the topic orders through a node's HTTP API.
func putPartitions(ctx context.Context, port, partitions int) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodPut, fmt.Sprintf("http://127.0.0.1:%d/v1/topics/orders", port),
		strings.NewReader(fmt.Sprintf(`{"partitions":%d}`, partitions)))
	if err != nil {
		return err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("%d partitions: %s", partitions, resp.Status)
	}
	return nil
}

// Two publishers, each connected to a different node, publish messages with the same keys while
// their topic gets more partitions. All messages are acknowledged, and each key moves to another
// partition at most once.
func TestPublishersContinueWhileATopicGetsMorePartitions(t *testing.T) {
	if testing.Short() {
		t.Skip("runs nodes for seconds")
	}
	parallel(t)
	c := testCluster(t, 3)
	for _, s := range c.Spec.Nodes {
		n := startNode(t, c, s.ID)
		defer n.end(t)
	}
	n1, _ := c.Spec.Node("n1")
	publishers := []*conversation{dialNode(t, c, "n2"), dialNode(t, c, "n3")}
	const keys = 20
	type written struct{ ts, partition string }
	var messages [keys][]written
	publish := func() {
		for _, v := range publishers {
			for key := range keys {
				v.say("PUBN orders 1 key=%d\nx", key)
			}
		}
		for _, v := range publishers {
			for key := range keys {
				ack := strings.Fields(v.line())
				if len(ack) < 4 || ack[0] != "+ACK" {
					t.Fatal(ack)
				}
				messages[key] = append(messages[key], written{ack[3], strings.Replace(ack[1], "orders/0", "orders", 1)})
			}
		}
	}
	publish()
	grown := make(chan error, 1)
	go func() { grown <- putPartitions(t.Context(), n1.HTTPPort, 3) }()
	for done := false; !done; publish() {
		select {
		case err := <-grown:
			if done = true; err != nil {
				t.Fatal(err)
			}
		default:
		}
	}
	moved := 0
	for key, all := range messages {
		slices.SortStableFunc(all, func(a, b written) int { return strings.Compare(a.ts, b.ts) })
		partitions := slices.CompactFunc(all, func(a, b written) bool { return a.partition == b.partition })
		if len(partitions) > 2 {
			t.Errorf("key %d moves between partitions: %v", key, partitions)
		}
		moved += len(partitions) - 1
	}
	if moved == 0 {
		t.Error("no key has moved")
	}
}

// A topic gets more partitions while a shard has no leader. The client that asked for the change
// gets a timeout. Then the catalogue gets a new leader, which must complete the change as soon as
// the shard has a leader again.
func TestNextLeaderFinishesAddingPartitions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := newLonely(t, 1, quiet)
		e.commit(formed(), made("a"))
		a, _ := e.Topic("a")
		catalogue, shard := e.groups.Catalogue(), e.groups.Of(topics.Stream{UID: a.UID})
		sent := func(g *group.Replica, want topics.Kind) topics.Request {
			t.Helper()
			requests := e.forwarded(g)
			if len(requests) == 0 || requests[len(requests)-1].Kind != want {
				t.Fatalf("%s is sent %+v, want kind %d at last", g.ID().Name(), requests, want)
			}
			return requests[len(requests)-1]
		}
		answer := func(g *group.Replica, r topics.Result) {
			e.Receive(2, transport.Message{Kind: transport.KindResults, Group: uint64(g.ID()), Body: topics.EncodeResults(nil, e.session, []topics.Result{r})})
		}
		apply := func(term uint64, data []byte) {
			t.Helper()
			e.index++
			if err := e.Apply(raftnode.Apply{Group: raftnode.Catalogue, Entries: []raftnode.Entry{{Index: e.index, Term: term, Data: data}}}); err != nil {
				t.Fatal(err)
			}
		}
		inUse := func(want uint32) {
			t.Helper()
			if a, _ := e.Topic("a"); a.Partitions != want {
				t.Fatalf("%d partitions are in use, want %d", a.Partitions, want)
			}
		}

		e.onState(raftnode.State{Group: raftnode.Catalogue, Term: 1, Leader: 2})
		ctx, cancel := context.WithCancel(t.Context())
		var err error
		go func() {
			wanted := v1alpha1.NewTopic()
			wanted.Name, wanted.Spec.Partitions = "a", 3
			_, _, err = e.PutTopic(ctx, wanted)
		}()
		synctest.Wait()
		put := sent(catalogue, topics.KindPut)
		apply(1, topics.AppendCommand(nil, topics.Command{Kind: put.Kind, Session: e.session, Sequence: put.Sequence,
			Stamp: topics.Stamp{TS: 3, Eps: -1, Lamport: 3}, Body: put.Body}))
		answer(catalogue, topics.Result{Sequence: put.Sequence, UID: a.UID, Ack: wire.Ack{Index: e.index}})
		synctest.Wait()
		cancel()
		synctest.Wait()
		var refused *wire.Error
		if !errors.As(err, &refused) || refused.Code != wire.Timeout {
			t.Fatal(err)
		}

		apply(2, nil) // the first entry of the term
		e.onState(raftnode.State{Group: raftnode.Catalogue, Term: 2, Leader: 1, Role: raftnode.Leader, Proposing: true})
		if requests := e.forwarded(shard); len(requests) > 0 {
			t.Fatalf("%+v is sent to a shard without a leader", requests)
		}
		e.onState(raftnode.State{Group: shard.ID(), Term: 1, Leader: 2})
		answer(shard, topics.Result{Sequence: sent(shard, topics.KindConfigure).Sequence, Code: topics.Conflict})
		e.Tick()
		inUse(1)
		answer(shard, topics.Result{Sequence: sent(shard, topics.KindConfigure).Sequence})
		inUse(1)
		e.groups.Flush(e.host) // this node leads the catalogue, so it proposes the confirmation itself
		apply(2, catalogue.NextEntry(2))
		inUse(3)
	})
}

// A topic grows from 1 to 3 and then to 7 partitions. After each step, the earlier messages are
// published again with the same ids, through a different node. Each message must be stored only
// once, and each repeated publish must get the original receipt.
func TestIDsStayKnownWhenATopicGetsMorePartitions(t *testing.T) {
	if testing.Short() {
		t.Skip("runs nodes for seconds")
	}
	parallel(t)
	c := testCluster(t, 3)
	for _, s := range c.Spec.Nodes {
		n := startNode(t, c, s.ID)
		defer n.end(t)
	}
	n1, _ := c.Spec.Node("n1")
	const messages = 100
	place := func(ack string) string { // returns the partition, offset and timestamp of an ack
		fields := strings.Fields(strings.Replace(ack, "orders ", "orders/0 ", 1))
		if len(fields) < 4 || fields[0] != "+ACK" {
			t.Fatal(ack)
		}
		return strings.Join(fields[1:4], " ")
	}
	var first [messages]string
	for round, partitions := range []int{1, 3, 7} {
		node := c.Spec.Nodes[round].ID
		if round > 0 {
			if err := putPartitions(t.Context(), n1.HTTPPort, partitions); err != nil {
				t.Fatal(err)
			}
		}
		v := dialNode(t, c, node)
		published := min(messages, messages/2*(round+1))
		for i := range published {
			numbered := ""
			if i%2 == 0 && round == 0 {
				numbered = fmt.Sprintf(" p=w seq=%d epoch=0", i/2+1)
			}
			v.say("PUBN orders 1 id=%d%s timeout=1m\nx", i, numbered)
		}
		for i := range published {
			got := v.line()
			if first[i] == "" {
				first[i] = place(got)
			} else if place(got) != first[i] || !strings.Contains(got, " dup=1") {
				t.Errorf("round %d: message %d was %s, and is %s", round, i, first[i], got)
			}
		}
		v.say("HISTORY orders read=linearizable")
		stored := 0
		for strings.HasPrefix(v.line(), "MSG ") {
			v.line()
			stored++
		}
		if stored != published {
			t.Fatalf("round %d: %d messages are stored, %d were published", round, stored, published)
		}
	}
	v := dialNode(t, c, "n2")
	if got := v.ask("PUBN orders 1 id=1\ny"); got != "-ERR REUSED id 1 was already used for a different message (orders/0@1)" {
		t.Error(got)
	}
	// The first three messages below are not stored, because other partitions already have messages
	// with their ids. They must still use up the producer's sequence numbers 1 to 3, so that 4 is
	// accepted next.
	for range 2 {
		for seq, id := range []int{1, 2, 8} {
			if got := v.ask("PUBN orders/2 1 partitions=7 id=%d p=x seq=%d epoch=0\nx", id, seq+1); place(got) != first[id] {
				t.Errorf("message %d was %s, and is %s", id, first[id], got)
			}
		}
	}
	if got := v.ask("PUBN orders/2 1 p=x seq=4 epoch=0\nx"); !strings.HasPrefix(got, "+ACK orders/2 ") || !strings.Contains(got, " dup=0") {
		t.Error(got)
	}
}
