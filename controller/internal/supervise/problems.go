package supervise

import (
	"fmt"
	"slices"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/nodestatus"
)

// seen is what a node has reported about its own troubles. Each is an event only once.
type seen struct {
	problems []nodestatus.Problem
	// diskFilling is set from a DiskFilling event until the disk has enough space again.
	diskFilling bool
	repairs     repairs
}

// recordReport records events for what is new in the node's latest status.
func (n *Node) recordReport(s *step) {
	st := &n.Report
	for _, g := range st.Groups {
		s.reports.updateLeader(s, g)
	}
	s.reports.updateView(s, n.Spec.ID, st.Gossip)
	for _, p := range st.Problems {
		if !slices.ContainsFunc(n.seen.problems, func(o nodestatus.Problem) bool { return o.Reason == p.Reason && o.Group == p.Group && o.File == p.File }) {
			s.warning(n, p.Reason, "%s", problemText(p))
		}
	}
	n.seen.problems = st.Problems
	for _, text := range n.seen.repairs.update(st) {
		s.warning(n, v1alpha1.EventDataRepaired, "%s; check the disk", text)
	}
	if text := diskFilling(st.Load, n.seen.diskFilling); st.Load != nil && (text != "") != n.seen.diskFilling {
		if n.seen.diskFilling = text != ""; n.seen.diskFilling {
			s.warning(n, v1alpha1.EventDiskFilling, "%s", text)
		}
	}
}

// problemText returns the message of a problem, after the name of its raft group if it has one.
func problemText(p nodestatus.Problem) string {
	if p.Group == "" {
		return p.Message
	}
	return groupName(p.Group) + ": " + p.Message
}

const (
	// A disk causes a warning if it will be full within fullSoon, or has fewer than littleSpace
	// bytes free.
	fullSoon    = 24 * time.Hour
	littleSpace = 1 << 30
)

// diskFilling returns a warning if a node's disk will soon be full, and "" otherwise. warned says
// that the warning is already in effect. The thresholds are then doubled, so that small
// fluctuations do not end the warning and cause it again.
func diskFilling(l *nodestatus.Load, warned bool) string {
	factor := 1
	if warned {
		factor = 2
	}
	if l == nil || l.DiskFreeBytes == nil {
		return ""
	}
	free := fmt.Sprintf("%.1f GiB", float64(*l.DiskFreeBytes)/(1<<30))
	left := time.Duration(l.DiskFullSeconds) * time.Second
	switch {
	case left > 0 && left <= fullSoon*time.Duration(factor):
		in := fmt.Sprintf("%d minutes", int(left.Minutes())+1)
		if left > 2*time.Hour {
			in = fmt.Sprintf("%.0f hours", left.Hours())
		}
		return fmt.Sprintf("its disk will be full in about %s at the current rate of growth; %s are free", in, free)
	case *l.DiskFreeBytes < littleSpace*uint64(factor):
		return fmt.Sprintf("its disk is nearly full: only %s are free", free)
	}
	return ""
}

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

// update describes the repairs since the previous report.
func (r *repairs) update(st *nodestatus.Status) (news []string) {
	s := st.Storage
	if st.Incarnation != r.incarnation || s.Repairs < r.count {
		*r = repairs{incarnation: st.Incarnation}
	}
	added := int(s.Repairs - r.count)
	r.count = s.Repairs
	if added > len(s.Repaired) {
		news = append(news, fmt.Sprintf("%d damaged files have been repaired, see the node's log", added))
	}
	for _, file := range s.Repaired[max(0, len(s.Repaired)-added):] {
		news = append(news, file+" was damaged and has been repaired")
	}
	return news
}
