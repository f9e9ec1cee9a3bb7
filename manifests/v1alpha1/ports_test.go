package v1alpha1

import (
	"slices"
	"testing"
)

func internalPorts(ports ...int) *Cluster {
	return demo(func(c *Cluster) {
		for i, port := range ports {
			c.Spec.Nodes[i].KafkaInternalPort = port
		}
	})
}

func TestInternalKafkaPortsAreChecked(t *testing.T) {
	t.Parallel()
	expect(t, internalPorts(9501, 9502, 9503).Validate(), nil)
	expect(t, internalPorts(9501, 0, 9503).Validate(), []string{"spec.nodes[1].kafkaInternalPort: is missing, but spec.nodes[0] has one"})
	expect(t, internalPorts(9501, 9502, 70000).Validate(), []string{"spec.nodes[2].kafkaInternalPort: is 70000; a port is 1 to 65535"})
	expect(t, internalPorts(9501, 9502, 9401).Validate(), []string{"spec.nodes[2].kafkaInternalPort: 9401 on 127.0.0.1 is already the kafkaPort of spec.nodes[0]"})
}

func TestNewNodesGetAnInternalKafkaPort(t *testing.T) {
	t.Parallel()
	c := internalPorts(9501, 9502, 9503)
	if _, err := c.Scale(Scale{Replicas: 4}, func(_ string, port int) bool { return port != 9504 }); err != nil {
		t.Fatal(err)
	}
	if got := c.Spec.Nodes[3].Ports().All(); !slices.Equal(got, []int{9105, 9205, 9305, 9405, 9505}) {
		t.Errorf("the new node has the ports %v", got)
	}
	if n := (NodeTemplate{ID: "n{ordinal}", Host: "h{ordinal}", Port: 9101, KafkaInternalPort: 9501}).Node(7); n.KafkaInternalPort != 9501 {
		t.Errorf("the node of a template is %+v", n)
	}
}
