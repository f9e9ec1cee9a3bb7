package controller

import (
	"fmt"

	"github.com/wiber/wiber/controller/internal/recorder"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/nodestatus"
)

// repairs counts the repaired files that the current process of a node has reported. The controller
// detects repairs by this count, not by the node's list of current problems, because a repair can
// begin and end between two probes.
//
// The count is kept only in memory. A controller that adopts a node therefore records events for
// all earlier repairs of that process again. That is better than missing the repairs that were made
// while no controller was running.
type repairs struct {
	incarnation uint64
	count       uint64
}

// update returns events for the repairs since the previous report.
func (r *repairs) update(k key, st *nodestatus.Status) (news []v1alpha1.Event) {
	s := st.Storage
	if st.Incarnation != r.incarnation || s.Repairs < r.count {
		*r = repairs{incarnation: st.Incarnation}
	}
	added := int(s.Repairs - r.count)
	r.count = s.Repairs
	warn := func(text string) {
		news = append(news, recorder.About(k.cluster, k.node, v1alpha1.EventWarning, v1alpha1.EventDataRepaired, text+"; check the disk"))
	}
	if added > len(s.Repaired) {
		warn(fmt.Sprintf("%d damaged files have been repaired, see the node's log", added))
	}
	for _, file := range s.Repaired[max(0, len(s.Repaired)-added):] {
		warn(file + " was damaged and has been repaired")
	}
	return news
}
