package v1alpha1

import (
	"fmt"
	"strings"
	"testing"
)

// withNodes returns a cluster with nodes such as "n1@127.0.0.1:9101". The host may be empty.
func withNodes(nodes string) *Cluster {
	c := NewCluster()
	c.Name = "demo"
	for text := range strings.FieldsSeq(nodes) {
		id, address, _ := strings.Cut(text, "@")
		if address[0] == ':' {
			address = DefaultHost + address
		}
		host, port, _ := splitAddress(address)
		c.Spec.Nodes = append(c.Spec.Nodes, NodeSpec{ID: id, Host: host, Port: port})
	}
	c.Default()
	return c
}

func TestScale(t *testing.T) {
	t.Parallel()
	const three, spread = "n1@:9101 n2@:9102 n3@:9103", "n1@a:9101 n2@b:9101"
	for _, c := range []struct {
		name, nodes, leaving string
		to                   Scale
		busy                 int
		want, warning        string
	}{
		{name: "one to three", nodes: "n1@:9101", to: Scale{Replicas: 3}, want: three},
		{name: "unchanged", nodes: spread, to: Scale{Replicas: 2}, want: spread},
		{name: "another pattern", nodes: "db-08@:7000 db-09@:7010", to: Scale{Replicas: 3}, want: "db-08@:7000 db-09@:7010 db-10@:7020"},
		{name: "names without numbers", nodes: "a@:7000 b@:7001", to: Scale{Replicas: 3}, want: "a@:7000 b@:7001 n3@:7002"},
		{name: "a derived port is busy", nodes: three, to: Scale{Replicas: 4}, busy: 9404, want: three + " n4@:9105", warning: "n4 gets port 9105 instead of 9104"},
		{name: "a busy port moves only its node", nodes: three, to: Scale{Replicas: 5}, busy: 9104, want: three + " n4@:9106 n5@:9105", warning: "n4 gets port 9106"},
		{name: "a gap", nodes: "n1@:9101 n2@:9102 n4@:9104", to: Scale{Replicas: 5}, want: "n1@:9101 n2@:9102 n4@:9104 n5@:9105 n6@:9106"},
		{name: "one node deviates", nodes: three + " n4@:9109", to: Scale{Replicas: 5}, want: three + " n4@:9109 n5@:9105"},
		{name: "a pattern across machines", nodes: "n1@a:9101 n2@b:9102", to: Scale{Replicas: 3, Host: "c"}, want: "n1@a:9101 n2@b:9102 n3@c:9103"},
		{name: "ports of the same cluster", nodes: "n1@:9000 n2@:9050", to: Scale{Replicas: 3}, want: "n1@:9000 n2@:9050 n3@:9400", warning: "instead of 9100"},
		{name: "highest first", nodes: "n10@:9110 n2@:9102 n9@:9109", to: Scale{Replicas: 1}, want: "n2@:9102"},
		{name: "a leaving node returns", nodes: three, leaving: "n4@:9107", busy: 9107, to: Scale{Replicas: 4}, want: three + " n4@:9107"},
		{name: "the ports of a leaving node", nodes: three, leaving: "old@:9104", to: Scale{Replicas: 4}, want: three + " n4@:9105", warning: "instead of 9104"},
		{name: "remove by name", nodes: three, to: Scale{Remove: "n2"}, want: "n1@:9101 n3@:9103"},
		{name: "remove several", nodes: three, to: Scale{Remove: "n1,n2"}, want: "n3@:9103"},
		{name: "remove all", nodes: three, to: Scale{Remove: "n1,n2,n3"}, want: "would have no nodes"},
		{name: "another machine", nodes: spread, to: Scale{Replicas: 3, Host: "c"}, want: spread + " n3@c:9101"},
		{name: "two machines", nodes: spread, to: Scale{Replicas: 4, Host: "c,d"}, want: spread + " n3@c:9101 n4@d:9101"},
		{name: "two nodes on one machine", nodes: spread, to: Scale{Replicas: 4, Host: "c"}, want: spread + " n3@c:9101 n4@c:9102", warning: "instead of 9101"},
		{name: "too many hosts", nodes: spread, to: Scale{Replicas: 3, Host: "c,d"}, want: "got 2 hosts, but the number of new nodes is 1"},
		{name: "an empty host", nodes: spread, to: Scale{Replicas: 4, Host: "c,"}, want: `the list of hosts "c," has an empty entry`},
		{name: "no host", nodes: spread, to: Scale{Replicas: 3}, want: "a new node needs a host; specify it with --host"},
		{name: "no choice", nodes: spread, to: Scale{Replicas: 1}, want: "choose the node with --remove"},
		{name: "zero", nodes: three, want: "the range is 1 to 99"},
		{name: "unknown node", nodes: three, to: Scale{Remove: "n1,n7"}, want: `has no node "n7"; its nodes are n1, n2, n3`},
		{name: "the last node", nodes: "n1@:9101", to: Scale{Remove: "n1"}, want: "would have no nodes"},
		{name: "no ports", nodes: "n1@:65235", to: Scale{Replicas: 2}, want: "found no free ports"},
	} {
		cl := withNodes(c.nodes)
		cl.Status.Scaling.Leaving = withNodes(c.leaving).Spec.Nodes
		warnings, err := cl.Scale(c.to, func(_ string, port int) bool { return port != c.busy })
		if (warnings == nil) != (c.warning == "") || !strings.Contains(fmt.Sprint(warnings), c.warning) {
			t.Errorf("%s: warnings %q, want %q", c.name, warnings, c.warning)
		}
		want := c.want
		if !strings.Contains(c.want, "@") {
			if want = c.nodes; err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("%s: error %v, want %q", c.name, err, c.want)
			}
		} else if err != nil {
			t.Errorf("%s: %v", c.name, err)
		}
		if got, want := fmt.Sprint(cl.Spec), fmt.Sprint(withNodes(want).Spec); got != want {
			t.Errorf("%s:\n got %s\nwant %s", c.name, got, want)
		}
	}
}

func TestScaleFollowsTheTemplate(t *testing.T) {
	t.Parallel()
	cl := withNodes("w-0@w-0.w:9101 w-1@w-1.w:9101")
	cl.Spec.NodeTemplate = NodeTemplate{ID: "w-{ordinal}", Host: "w-{ordinal}.w", Port: 9101}
	_, err := cl.Scale(Scale{Replicas: 3}, nil)
	if want := withNodes("w-0@w-0.w:9101 w-1@w-1.w:9101 w-2@w-2.w:9101").Spec.Nodes; err != nil || fmt.Sprint(cl.Spec.Nodes) != fmt.Sprint(want) {
		t.Fatalf("got %v, %v; want %v", cl.Spec.Nodes, err, want)
	}
}
