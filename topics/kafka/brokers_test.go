package kafka

import (
	"fmt"
	"net"
	"sync/atomic"
	"testing"

	"github.com/wiber/wiber/topics/backend"
)

// changing is a cluster whose only shard has the same leader as its catalogue.
type changing struct {
	brokerList
	leader int
}

func (c changing) Leadership(uint64) backend.Leadership { return backend.Leadership{Node: c.leader} }

func TestBrokersComeAndGo(t *testing.T) {
	t.Parallel()
	member := func(id int) Broker { return Broker{ID: id, Up: true} }
	joining := func(id int) Broker { return Broker{ID: id, Up: true, Joining: true} }
	leaving := func(id int) Broker { return Broker{ID: id, Up: true, Leaving: true} }
	for _, x := range []struct {
		name    string
		brokers []Broker // this node is the first
		leader  int
		want    string
	}{
		{"gaps", []Broker{member(2), member(5), {ID: 9}}, 5, "brokers [2 5], controller 5, leader 5, replicas [2 5 9], isr [2 5], offline [9], factor 3"},
		{"joining", []Broker{member(1), joining(2), {ID: 3, Joining: true}}, 1, "brokers [1], controller 1, leader 1, replicas [1 2 3], isr [1], offline [3], factor 3"},
		{"a joining leader", []Broker{member(1), joining(2)}, 2, "brokers [1 2], controller 2, leader 2, replicas [1 2], isr [1 2], offline [], factor 2"},
		{"leaving", []Broker{member(1), leaving(2), leaving(3)}, 3, "brokers [1 3], controller 3, leader 3, replicas [1 2 3], isr [1 2 3], offline [], factor 1"},
		{"this node has left", []Broker{leaving(1), member(2)}, 0, "brokers [2], controller 2, leader 0, replicas [1 2], isr [1 2], offline [], factor 1"},
		{"all nodes change", []Broker{leaving(1), joining(2)}, 1, "brokers [1 2], controller 1, leader 1, replicas [1 2], isr [1], offline [], factor 1"},
		{"an unknown leader", []Broker{member(1)}, 4, "brokers [1], controller 1, leader 0, replicas [1], isr [1], offline [], factor 1"},
	} {
		s := &Server{backend: changing{brokerList{all: x.brokers}, x.leader}, o: Options{Node: x.brokers[0].ID, Shards: 1}}
		c := conn{Server: s, nc: addressedConn{local: &net.TCPAddr{}}}
		v := c.view()
		var listed []int
		for _, b := range v.up {
			listed = append(listed, b.ID)
		}
		got := fmt.Sprintf("brokers %v, controller %d, leader %d, replicas %v, isr %v, offline %v, factor %d",
			listed, v.controller, v.leaders[1].Node, v.replicas, v.online, v.offline, s.replicationFactor())
		if got != x.want {
			t.Errorf("%s:\ngot  %s\nwant %s", x.name, got, x.want)
		}
	}
}

// handedOver is a cluster whose catalogue node 1 leads, and whose shard node 2 leads.
type handedOver struct {
	brokerList
	self int
}

func (h handedOver) Leadership(group uint64) backend.Leadership {
	return backend.Leadership{Node: int(group) + 1, Serving: int(group)+1 == h.self}
}

// The catalogue moves last, so its leader may have left some shards hours ago. It would send clients
// to their former leaders.
func TestLeavingLeaderOfTheCatalogueIsNotListed(t *testing.T) {
	t.Parallel()
	cluster := handedOver{brokerList{all: []Broker{{ID: 1, Up: true, Leaving: true}, {ID: 2, Up: true}}}, 2}
	s := &Server{backend: cluster, o: Options{Node: 2, Shards: 1}, confirmer: &confirmer{backend: cluster, leases: make([]atomic.Int64, 2)}}
	c := conn{Server: s, nc: addressedConn{local: &net.TCPAddr{}}}
	v, offsets := c.view(), offsetsTopic.Stream(0)
	if len(v.up) != 1 || v.up[0].ID != 2 || v.controller != 2 || v.leaders[s.raftGroup(offsets)].Node != 2 {
		t.Errorf("brokers %+v, controller %d, leaders %+v", v.up, v.controller, v.leaders)
	}
	if _, err := s.lead(offsets); err != nil {
		t.Errorf("%s on node 2: %v", offsetsTopic.Name, err)
	}
}
