package client

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/wiber/wiber/topics/wire"
)

// follow answers NODES.
func (n *fakeNode) follow(out *fakeQueue) {
	n.c.mu.Lock()
	defer n.c.mu.Unlock()
	n.told = append(n.told, out)
	out.put(n.c.nodesLineLocked())
}

func (c *fakeCluster) nodesLineLocked() []byte {
	list := wire.NodeList{Reached: "somewhere:1"}
	for _, addr := range c.listed {
		list.Nodes = append(list.Nodes, wire.Field{Name: addr, Value: addr})
	}
	return wire.AppendNodes(nil, &list)
}

// scale announces the nodes, starts them, and stops all others.
func (c *fakeCluster) scale(nodes ...string) {
	c.mu.Lock()
	c.listed = nodes
	for _, n := range c.nodes {
		n.down = !slices.Contains(nodes, n.addr)
		for _, out := range n.told {
			out.put(c.nodesLineLocked())
		}
	}
	c.mu.Unlock()
	synctest.Wait()
	for addr := range c.nodes {
		if !slices.Contains(nodes, addr) {
			c.cut(addr)
		}
	}
}

// newScalingCluster returns a cluster of which only a:1 is in use.
func newScalingCluster() *fakeCluster {
	c := newFakeCluster("a:1", "b:1", "c:1")
	c.id = "one"
	c.create("t", 1, 0)
	c.scale("a:1")
	return c
}

func publishOne(t *testing.T, cl *Client) error {
	_, err := cl.Publish(t.Context(), Message{Topic: "t", Value: []byte("x"), Timeout: 5 * time.Second})
	synctest.Wait()
	return err
}

func TestClientSurvivesTheRemovalOfAllGivenNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newScalingCluster()
		cl := c.client(t, nil, "a:1")
		p, _ := cl.Producer(ProducerOptions{})
		s := cl.Subscribe(t.Context(), "t", SubscribeOptions{}) // it is not read during the changes
		defer s.Close()
		s.Begin()
		var want []string
		for _, nodes := range [][]string{{"a:1", "b:1"}, {"b:1"}, {"c:1"}, {"a:1"}} {
			for range 10 {
				want = append(want, strconv.Itoa(len(want)))
				if err := p.Send(t.Context(), Message{Topic: "t", Value: []byte(want[len(want)-1])}, nil); err != nil {
					t.Fatal(err)
				}
			}
			c.scale(nodes...)
			if err := p.Flush(t.Context()); err != nil {
				t.Fatalf("with %v: %v", nodes, err)
			}
			time.Sleep(2 * time.Second)
		}
		c.scale("b:1")
		var got []string
		for len(got) < len(want) && s.Next() {
			got = append(got, string(s.Message().Value))
		}
		if stored := c.values("t", 0); !slices.Equal(got, want) || !slices.Equal(stored, want) {
			t.Errorf("read %v (%v), stored %v, want %v", got, s.Err(), stored, want)
		}
	})
}

func TestIdleClientLearnsAndForgetsNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newScalingCluster()
		cl := c.client(t, nil, "a:1")
		if _, err := cl.Topics(t.Context()); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		c.scale("b:1", "c:1")
		time.Sleep(2 * time.Second)
		c.scale("c:1")
		time.Sleep(2 * time.Second)
		if got := cl.nodes.current(); !slices.Equal(got.addresses, []string{"c:1", "a:1"}) || got.preferred != 1 {
			t.Errorf("the client has %+v, want c:1, and a:1 as a last resort", got)
		}
		if err := publishOne(t, cl); err != nil {
			t.Error(err)
		}
	})
}

func TestLearnedNodesAreUsedOnlyIfTheGivenOnesAreUnreachable(t *testing.T) {
	for _, only := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c := newScalingCluster()
			c.scale("a:1", "b:1")
			cl := c.client(t, func(o *Options) { o.OnlyNodes = only }, "a:1")
			c.set("a:1", func(n *fakeNode) {
				n.script = func(int, *wire.Request) fakeAction {
					return fakeAction{refuse: wire.Errorf(wire.NoQuorum, "no leader")}
				}
			})
			if err := publishOne(t, cl); err == nil || c.dials("b:1") != 0 {
				t.Errorf("while a:1 responds: %v, and %d connections to b:1", err, c.dials("b:1"))
			}
			c.set("a:1", func(n *fakeNode) { n.down = true })
			c.cut("a:1")
			if err := publishOne(t, cl); (err != nil) != only {
				t.Errorf("OnlyNodes is %v, and a:1 is down: %v", only, err)
			}
		})
	}
}

func TestStaysInItsCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, other := newScalingCluster(), newFakeCluster("b:1")
		other.id, other.password = "two", "secret"
		c.scale("a:1", "b:1")
		cl := c.client(t, func(o *Options) {
			o.Login = func() (string, string, error) { return "me", "secret", nil }
			o.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
				if addr == "b:1" {
					return other.dial(ctx, addr)
				}
				return c.dial(ctx, addr)
			}
		}, "a:1")
		if err := publishOne(t, cl); err != nil {
			t.Fatal(err)
		}
		c.scale("b:1")
		if err := publishOne(t, cl); err == nil || other.dials("b:1") == 0 || other.questions("AUTH") != 0 {
			t.Errorf("publish: %v; the other cluster got %d connections and %d passwords", err, other.dials("b:1"), other.questions("AUTH"))
		}
	})
}

func TestLoopbackAddressesAreNotLearnedThroughAForwardedPort(t *testing.T) {
	list := &wire.NodeList{Reached: "127.0.0.1:9101", Nodes: []wire.Field{
		{Name: "n1", Value: "127.0.0.1:9101"}, {Name: "n2", Value: "localhost:9102"}, {Name: "n3", Value: "m3:9101"}, {Name: "n4", Value: "nonsense"}}}
	for port, want := range map[int]string{9101: "[127.0.0.1:9101 localhost:9102 m3:9101]", 5555: "[m3:9101]"} {
		if got := fmt.Sprint(usable(list, &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: port})); got != want {
			t.Errorf("through port %d: %s, want %s", port, got, want)
		}
	}
}
