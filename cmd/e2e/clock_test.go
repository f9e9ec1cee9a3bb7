package e2e

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/wiber/wiber/topics/client"
	"github.com/wiber/wiber/topics/nodestatus"
	"github.com/wiber/wiber/topics/wire"
)

// skewed is a cluster whose nodes are started without a controller, so that each node can be given
// its own skewed clock.
type skewed struct {
	*cluster
	clocks map[string]string // each node's value of WIBER_TEST_CLOCK, which skews its clock
	began  time.Time         // when the first of the running nodes was started
}

// newSkewed creates a cluster and starts its nodes.
func newSkewed(t *testing.T, clocks map[string]string) *skewed {
	t.Helper()
	h := &skewed{cluster: newCluster(t, manifest{}), clocks: clocks}
	h.begin(h.names...)
	h.awaitNodes(h.names...)
	return h
}

// begin starts nodes while none is running.
func (h *skewed) begin(nodes ...string) {
	h.t.Helper()
	h.began = time.Now()
	for _, node := range nodes {
		h.startWithClock(node, h.clocks[node])
	}
}

func (h *skewed) said(node, text string) error {
	if out := h.read(node + ".log"); !strings.Contains(out, text) {
		return fmt.Errorf("%s has not said %q:\n%s", node, text, out)
	}
	return nil
}

func (h *skewed) kill(node string, sig syscall.Signal) {
	h.t.Helper()
	if err := h.byHand[node].Process.Signal(sig); err != nil {
		h.t.Fatal(err)
	}
}

func (h *skewed) awaitNodes(nodes ...string) {
	h.t.Helper()
	eventually(h.t, 60*time.Second, strings.Join(nodes, ", ")+" are ready", func() error {
		for _, node := range nodes {
			if err := getJSON(h.nodeURL(node, "/readyz"), new(any)); err != nil {
				return err
			}
		}
		return nil
	})
}

// now returns the test's own time in microseconds. That is the wall time at which the nodes
// started, plus the monotonic time that has passed since. It does not use the current wall clock,
// which may jump, for example after a virtual machine was paused. Nodes do not follow such a jump
// immediately.
func (h *skewed) now() int64 { return h.began.Add(time.Since(h.began)).UnixMicro() }

// clockOf reads the clock of a node. It also returns the values of h.now just before and just after
// the request.
func (h *skewed) clockOf(node string) (c nodestatus.Clock, before, after int64, err error) {
	var status nodestatus.Status
	before = h.now()
	err = getJSON(h.nodeURL(node, "/v1/status"), &status)
	return status.Clock, before, h.now(), err
}

// publish publishes a message. It checks that the message's timestamp lies between the start and
// the end of the call, with a tolerance of the timestamp's eps.
func (h *skewed) publish(cl *client.Client, m client.Message) wire.Receipt {
	h.t.Helper()
	before := h.now()
	r, err := cl.Publish(context.Background(), m)
	after := h.now()
	if err != nil {
		h.t.Fatal(err)
	}
	ts := int64(r.TS)
	switch {
	case r.Duplicate:
	case r.Eps < 0:
		h.t.Errorf("%s@%d is unsynchronised", r.Topic, r.Offset)
	case ts+r.Eps < before || ts-r.Eps > after:
		h.t.Errorf("%s@%d is stamped %d, eps %d; it was published between %d and %d", r.Topic, r.Offset, ts, r.Eps, before, after)
	}
	return r
}

// ledBy returns a topic whose leader is the given node. If necessary, it creates topics until there
// is such a topic.
func (h *skewed) ledBy(node string) string {
	h.t.Helper()
	topic := ""
	next := 0
	eventually(h.t, 30*time.Second, node+" leads a topic", func() error {
		lines, err := h.topics()
		if err != nil {
			return err
		}
		for _, line := range lines {
			if line.Leader == node {
				topic = line.Topic
				return nil
			}
		}
		if next++; next <= 16 {
			h.run("pub", fmt.Sprintf("led-%d", next), "first", "--nodes", h.addresses(h.names[0])[0])
		}
		return errors.New("it leads none")
	})
	return topic
}

const ppm = 1_000_000

// The clock of n2, one of three nodes, is 250 ms ahead and runs 300 ppm too fast. n2 must report
// this offset and drift, and all timestamps must still be correct within their eps. When n2 loses
// contact with the other nodes, its eps must grow at the maximum drift of 500 ppm.
func TestClockOff(t *testing.T) {
	// Not parallel: it has a limit for the uncertainty of the clocks.
	h := newSkewed(t, map[string]string{"n2": "+250ms,300ppm"})
	// n2's test clock starts to drift at some moment between the start of the process and the
	// process's first output. The checks below use the start of the process as an estimate.
	began := h.byHand["n2"].started
	if h.read("n2.log") == "" {
		t.Fatal("n2 has said nothing")
	}
	cl := h.client(client.Options{}, h.names...)

	t.Run("offset", func(t *testing.T) {
		eventually(t, 30*time.Second, "n2 shows its offset and drift", func() error {
			c, before, after, err := h.clockOf("n2")
			if err != nil {
				return err
			}
			if c.State != "synchronised" || c.DriftPPM == nil || c.TestClock != "+250ms,300ppm" {
				return fmt.Errorf("%+v", c)
			}
			// The expected offset is 250 ms plus 300 ppm of the time since n2's clock started. That
			// moment is not known exactly, so allow for up to a second after the process started.
			least := 250_000 + 300*(before-began.UnixMicro()-1_000_000)/ppm
			most := 250_000 + 300*(after-began.UnixMicro())/ppm
			if c.OffsetMicros+c.Eps < least || c.OffsetMicros-c.Eps > most || c.Eps > 20_000 {
				t.Fatalf("offset %d, eps %d; it is %d to %d", c.OffsetMicros, c.Eps, least, most)
			}
			if *c.DriftPPM < 250 || *c.DriftPPM > 350 {
				return fmt.Errorf("drift %.1f ppm", *c.DriftPPM)
			}
			return nil
		})
		for _, node := range h.names {
			lines, err := h.client(client.Options{}, node).Time(t.Context())
			if err != nil || len(lines) != 3 {
				t.Fatalf("%v %v", lines, err)
			}
			for i, l := range lines {
				off := int64(0)
				if i == 1 {
					off = 250_000 + 300*(h.now()-began.UnixMicro())/ppm
				}
				if l.Node != h.names[i] || l.State != "synchronised" || l.Test != (i == 1) || !l.Known || l.Offset < off-l.Eps-1000 || l.Offset > off+l.Eps+1000 {
					t.Errorf("%s says %+v", node, l)
				}
			}
		}
	})

	t.Run("stamps", func(t *testing.T) {
		for _, node := range h.names {
			topic := h.ledBy(node)
			last := uint64(0)
			for range 30 {
				r := h.publish(cl, client.Message{Topic: topic, Value: []byte("when")})
				if r.TS <= last {
					t.Errorf("%s: %d after %d", topic, r.TS, last)
				}
				last = r.TS
			}
		}
	})

	t.Run("paused", func(t *testing.T) {
		h.kill("n2", syscall.SIGSTOP)
		wait(2 * time.Second)
		h.kill("n2", syscall.SIGCONT)
		// Read the clock repeatedly, to check it both right after the pause and while the node
		// resynchronises.
		for range 20 {
			c, before, after, err := h.clockOf("n2")
			if err != nil {
				t.Fatal(err)
			}
			if c.Eps >= 0 && (c.Reference+c.Eps < before || c.Reference-c.Eps > after) {
				t.Fatalf("after a pause: %+v, between %d and %d", c, before, after)
			}
		}
	})

	t.Run("alone", func(t *testing.T) {
		h.kill("n1", syscall.SIGSTOP)
		h.kill("n3", syscall.SIGSTOP)
		var first nodestatus.Clock
		var from int64
		eventually(t, 20*time.Second, "n2 no longer reads the others", func() (err error) {
			if first, from, _, err = h.clockOf("n2"); err == nil && first.State != "holdover" {
				err = fmt.Errorf("%+v", first)
			}
			return err
		})
		wait(3 * time.Second)
		c, _, to, err := h.clockOf("n2")
		if err != nil {
			t.Fatal(err)
		}
		if grown, most := c.Eps-first.Eps, 500*(to-from)/ppm+100; grown < 1300 || grown > most || c.State != "holdover" {
			t.Errorf("eps grew by %d within %d us: %+v", grown, to-from, c)
		}
		h.kill("n1", syscall.SIGCONT)
		h.kill("n3", syscall.SIGCONT)
		eventually(t, 30*time.Second, "n2 is synchronised again", func() error {
			c, _, _, err := h.clockOf("n2")
			if err == nil && (c.State != "synchronised" || c.Eps > first.Eps+2000) {
				err = fmt.Errorf("%+v", c)
			}
			return err
		})
	})
}

// The wall clock of a leader jumps ten times a second, alternately to three seconds ahead and three
// seconds behind. That must not affect the timestamps or the detection of duplicates, and must not
// cause an election.
func TestStrobedClock(t *testing.T) {
	// Not parallel: a starved leader would cause an election.
	h := newSkewed(t, map[string]string{"n2": "+0s,0ppm,strobe=3s@10Hz"})
	if err := h.said("n2", "strobe=3s@10Hz"); err != nil {
		t.Fatal(err)
	}
	// The groups of a node that has started late move to it after three seconds.
	eventually(t, 30*time.Second, "each group has its preferred leader", func() error {
		groups, err := h.status("n2")
		for i, g := range groups {
			if g.Leader != h.names[i%len(h.names)] {
				return fmt.Errorf("%s leads group %s", g.Leader, g.ID)
			}
		}
		return err
	})
	topic := h.ledBy("n2")
	cl := h.client(client.Options{}, h.names...)
	terms := func() map[string]string {
		groups, err := h.status("n2")
		if err != nil {
			t.Fatal(err)
		}
		m := map[string]string{}
		for _, g := range groups {
			m[g.ID] = fmt.Sprint(g.Leader, g.Term)
		}
		return m
	}
	before := terms()
	var first []wire.Receipt
	last := wire.Receipt{}
	for i := 0; i < 60; i++ {
		r := h.publish(cl, client.Message{Topic: topic, ID: fmt.Appendf(nil, "id-%d", i), Value: []byte(strconv.Itoa(i))})
		if i > 0 && (r.Offset != last.Offset+1 || r.TS <= last.TS || r.Lamport <= last.Lamport) {
			t.Fatalf("%+v after %+v", r, last)
		}
		first, last = append(first, r), r
		wait(50 * time.Millisecond) // 3 s in total, so the clock steps 30 times
	}
	for i, r := range first {
		again := h.publish(cl, client.Message{Topic: topic, ID: fmt.Appendf(nil, "id-%d", i), Value: []byte(strconv.Itoa(i))})
		if !again.Duplicate || again.Offset != r.Offset || again.TS != r.TS {
			t.Fatalf("%+v, and first it was %+v", again, r)
		}
	}
	for id, was := range before {
		if now := terms()[id]; now != was {
			t.Errorf("group %s: leader and term were %s and are %s", id, was, now)
		}
	}
	c, at, until, err := h.clockOf("n2")
	if err != nil || c.State != "synchronised" || c.OffsetMicros+c.Eps < 2_990_000 && c.OffsetMicros-c.Eps > -2_990_000 ||
		c.Reference+c.Eps < at || c.Reference-c.Eps > until {
		t.Errorf("%+v, %v; the driver's clock shows %d to %d", c, err, at, until)
	}
}

// The clocks of n1 and n2 differ by three seconds. While n3 is down, these two nodes serve requests
// but report that they are not ready. Once n3 starts, two of the three clocks agree, and n2's
// clock, which is ahead, no longer affects the timestamps.
func TestTwoClocksThatDiffer(t *testing.T) {
	t.Parallel()
	h := newSkewed(t, map[string]string{"n2": "+3s"})
	topic := h.ledBy("n2")
	for _, p := range h.byHand {
		p.end(syscall.SIGKILL)
	}
	h.begin("n1", "n2")
	two := h.client(client.Options{}, "n1", "n2")
	for _, node := range []string{"n1", "n2"} {
		eventually(t, 30*time.Second, node+" is not ready because of the clocks", func() error {
			err := getJSON(h.nodeURL(node, "/readyz"), new(any))
			if err == nil || !strings.Contains(err.Error(), "the clock is unsynchronised: a clock is more than 500 ms ahead") || strings.Contains(err.Error(), "no leader") {
				return fmt.Errorf("it says %v", err)
			}
			return nil
		})
	}
	r, err := two.Publish(t.Context(), client.Message{Topic: topic, Value: []byte("continues")})
	if err != nil || r.Eps != -1 {
		t.Fatalf("%+v, %v", r, err)
	}
	// Publish to several topics, so that n2 is the leader of some of them. n2 then gives their
	// messages timestamps that are ahead, like its clock.
	for i := range 8 {
		if _, err := two.Publish(t.Context(), client.Message{Topic: fmt.Sprintf("ahead-%d", i), Value: []byte("ahead")}); err != nil {
			t.Fatal(err)
		}
	}
	eventually(t, 20*time.Second, "n1 says that stamps are ahead", func() error {
		c, _, _, err := h.clockOf("n1")
		if err == nil && len(c.Ahead) == 0 {
			err = h.said("n1", "stamps are more than 500 ms ahead")
		}
		return err
	})
	h.startWithClock("n3", "")
	h.awaitNodes(h.names...)
	eventually(t, 30*time.Second, "stamps are no longer ahead", func() error {
		for _, node := range h.names {
			c, _, _, err := h.clockOf(node)
			if err != nil || len(c.Ahead) > 0 || c.State != "synchronised" {
				return fmt.Errorf("%s: %+v, %v", node, c, err)
			}
		}
		return nil
	})
	cl := h.client(client.Options{}, h.names...)
	for _, node := range h.names {
		topic := h.ledBy(node)
		for range 5 {
			h.publish(cl, client.Message{Topic: topic, Value: []byte("right again")})
		}
	}
}

// The nodes' clocks agree with each other, but are 3 h behind the machine's clock. That happens if
// the machine's clock is set forward while the nodes are running. "wiberctl time" and "wiberctl
// status" must print a warning, and restarting the nodes must correct the time.
func TestClocksAgreeOnTheWrongTime(t *testing.T) {
	t.Parallel()
	h := newSkewed(t, map[string]string{"n1": "-3h", "n2": "-3h", "n3": "-3h"})
	const behind = "Warning: the cluster's time is 3h0m0s behind this machine's clock. "
	addresses := strings.Join(h.addresses(h.names...), ",")
	if out, warning, err := h.try("time", "--nodes", addresses); err != nil || !strings.Contains(out, "synchronised") || !strings.HasPrefix(warning, behind) {
		t.Errorf("time: %v\n%s%s", err, out, warning)
	}
	h.start() // starts a controller, which adopts the running nodes
	if out := h.run("status"); !strings.Contains(out, "\n"+behind) {
		t.Errorf("status:\n%s", out)
	}
	// The warning advises restarting the nodes. Check that this fixes the time.
	for _, node := range h.names {
		h.run("restart", node)
		h.awaitReady(h.names...)
	}
	eventually(t, 30*time.Second, "the cluster has the time of the machines", func() error {
		if out, warning, err := h.try("time", "--nodes", addresses); err != nil || warning != "" || strings.Count(out, "synchronised") != 3 {
			return fmt.Errorf("%v\n%s%s", err, out, warning)
		}
		return nil
	})
	if out := h.run("status"); strings.Contains(out, "Warning:") {
		t.Errorf("status:\n%s", out)
	}
}
