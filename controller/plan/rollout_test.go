package plan

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

// In each run, the nodes are spread over up to three machines whose controllers decide in a random
// order. A node that gets the revision fails in some way in every step, and outdated nodes are
// sometimes not ready for a moment.
func TestStopsAtOneNode(t *testing.T) {
	t.Parallel()
	failures := []Node{
		{Halted: "exit code 78"},
		{NotBefore: time.Hour},
		{Alive: true, Crashed: true},
		{Alive: true, Crashed: true, Ready: true},
		{Alive: true},
		{Alive: true, Ready: true, Behind: true},
	}
	for seed := range uint64(200) {
		r := rand.New(rand.NewPCG(seed, 0))
		s, machines := spec(3+2*r.IntN(3)), 1+r.IntN(3)
		var broken []string
		for now := range time.Duration(30) {
			own, st := r.IntN(machines), State{Now: now}
			hiccup := r.IntN(2 * len(s.Nodes))
			for i, want := range s.Nodes {
				n := Node{Alive: true, Ready: i != hiccup, Outdated: true}
				if slices.Contains(broken, want.ID) {
					n = failures[r.IntN(len(failures))]
				}
				n.ID, n.Elsewhere, n.Missing = want.ID, i%machines != own, !n.Alive
				st.Nodes = append(st.Nodes, n)
			}
			for _, a := range Cluster(s, st) {
				if a.Kind == Stop {
					broken = append(broken, a.Node)
				}
			}
		}
		if len(broken) != 1 {
			t.Fatalf("seed %d: of %d nodes on %d machines, %v got the broken revision", seed, len(s.Nodes), machines, broken)
		}
	}
}

func TestUnproven(t *testing.T) {
	t.Parallel()
	st := State{Nodes: []Node{
		up("n1"),
		{ID: "n2", Alive: true, Outdated: true},
		{ID: "n3", Alive: true},
		{ID: "n4", Elsewhere: true},
		{ID: "n5", Elsewhere: true, Missing: true},
		{ID: "n6", Halted: "exit code 78"},
		{ID: "n7", Halted: "exit code 78"},
	}}
	if got := fmt.Sprint(Unproven(spec(7, "n7"), st)); got != "[n3 n5 n6]" {
		t.Errorf("got %s, want [n3 n5 n6]", got)
	}
}
