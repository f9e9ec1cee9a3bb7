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
	if got, want := fmt.Sprint(ports), "[[9101 9102 9103 9104 9105 9106 9107 9108 9109 9110 9114 9112] [9111 9115]]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestReplicasFillAGapWithItsPorts(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	existing, _ := placeFrom(t, dir, "c.yaml", manifest("a", "replicas: 4"), nil, nil)
	existing[0].Spec.SetNodes(existing[0].Spec.Nodes[1:])
	for busy, want := range map[int]string{
		0:    "n1 9101 []",
		9201: "n1 9105 [n1 gets port 9105 instead of 9101, because one of the ports [9101 9201 9301 9401] is in use]",
	} {
		clusters, warnings := placeFrom(t, dir, "c.yaml", manifest("a", "replicas: 3"), existing, func(port int) bool { return port != busy })
		if n := clusters[0].Spec.Nodes[0]; fmt.Sprint(n.ID, " ", n.Port, warnings) != want {
			t.Errorf("got %+v and %q, want %s", n, warnings, want)
		}
	}
}
