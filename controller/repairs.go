package controller

import (
	"fmt"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/nodestatus"
)

// repairs is the number of repaired files that a process of a node has reported. A repair can begin
// and end between two probes, so the problems that the node reports at each probe would not reveal
// every repair.
//
// The count is not stored. A controller that adopts a node therefore repeats earlier events, which
// is better than missing the repairs made while no controller was running.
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
		news = append(news, about(k, v1alpha1.EventWarning, v1alpha1.EventDataRepaired, text+"; check the disk"))
	}
	if added > len(s.Repaired) {
		warn(fmt.Sprintf("%d damaged files have been repaired, see the node's log", added))
	}
	for _, file := range s.Repaired[max(0, len(s.Repaired)-added):] {
		warn(file + " was damaged and has been repaired")
	}
	return news
}
