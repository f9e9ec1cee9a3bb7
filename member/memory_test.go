package member

import (
	"testing"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

func TestLimitsFitIntoHalfOfTheMemory(t *testing.T) {
	for _, total := range []v1alpha1.Size{v1alpha1.MinMemory, 300e6, v1alpha1.DefaultMemory, 64 << 30} {
		for _, nodes := range []int{1, 3, 5, v1alpha1.MaxNodes} {
			for _, groups := range []int{2, 5, 17} {
				m := divideMemory(total, groups, nodes)
				if sum := m.sum(groups, nodes); sum > int64(total)/2 {
					t.Errorf("%v, %d groups, %d nodes: the limits add up to %d bytes: %+v", total, groups, nodes, sum, m)
				}
			}
		}
	}
}

// Every part gets some memory, even with the minimum spec.memory and the maximum number of groups.
func TestEachPartHasMemory(t *testing.T) {
	m := divideMemory(v1alpha1.MinMemory, v1alpha1.MaxShards+1, 5)
	for name, n := range map[string]int{"clients": m.clients * sessionBytes, "requests": m.requests, "leader": m.leader, "window": m.window, "link": m.link, "apply": m.apply, "tail": int(m.tail), "index": int(m.index)} {
		if n < 32<<10 {
			t.Errorf("%s: %d bytes", name, n)
		}
	}
}

// sum returns the most memory that all parts can use together. It leaves out m.window, because the
// requests in a window come from clients and are already counted in m.requests.
func (m memory) sum(groups, nodes int) int64 {
	// The server has three budgets: m.requests for unanswered requests, m.requests/2 for partly
	// received requests, and another m.requests for large messages to clients. The Kafka port adds
	// m.requests/4 for decoded requests.
	requests := int64(m.requests) * 11 / 4
	return int64(m.clients*sessionBytes) + requests + int64((m.leader+m.apply)*groups) + int64(m.link*nodes) + m.tail + m.index
}
