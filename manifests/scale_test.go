package manifests

import (
	"fmt"
	"testing"
)

func TestMoreReplicasKeepThePortsAndGetFreeOnes(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	existing, _ := placeFrom(t, dir, "c.yaml", manifest("a", "replicas: 9")+manifest("b", "replicas: 1"), nil, nil)
	clusters, _ := placeFrom(t, dir, "c.yaml", manifest("a", "replicas: 12")+manifest("b", "replicas: 2"), existing, func(port int) bool { return port != 9413 })
	var ports [2][]int
	for i, c := range clusters {
		for _, n := range c.Spec.Nodes {
			ports[i] = append(ports[i], n.Port)
		}
	}
	if got, want := fmt.Sprint(ports), "[[9101 9102 9103 9104 9105 9106 9107 9108 9109 9110 9112 9114] [9111 9115]]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
