package topics

import "slices"

// rememberedResults is the number of recent results that are kept for each forwarding session. It
// is also the maximum number of unanswered requests in a session, because the result of each of
// them must still be available if the request is resent.
const rememberedResults = 4096

// session is the replicated state of a node's forwarding session. Only the session of the node's
// latest start is kept.
type session struct {
	ForwardingSession
	next  uint64 // the sequence number that Apply accepts next
	saved uint64 // the results of all sequence numbers below this one are in a checkpoint
	// ring holds the newest results, at most rememberedResults. The result of sequence number n is at
	// index (n-1) % rememberedResults.
	ring []Result
}

func (m *machine) LastStart(raftID uint64) uint64 {
	if s := m.sessions[raftID]; s != nil {
		return s.Start
	}
	return 0
}

func (m *machine) NextSequence(from ForwardingSession) (uint64, bool) {
	s := m.sessions[from.RaftID]
	if s == nil || s.Start < from.Start {
		return 1, true
	}
	return s.next, s.Start == from.Start
}

// expecting returns the state of the given forwarding session if sequence is the number that the
// session expects next. Otherwise it returns nil. The first request from a node that has restarted
// replaces that node's earlier session with a new one.
func (m *machine) expecting(from ForwardingSession, sequence uint64) *session {
	if next, ok := m.NextSequence(from); !ok || next != sequence {
		return nil
	}
	s := m.sessions[from.RaftID]
	if s == nil {
		s = &session{}
		m.sessions[from.RaftID] = s
	}
	if s.ForwardingSession != from {
		*s = session{ForwardingSession: from, next: 1, ring: s.ring[:0]}
	}
	return s
}

func (s *session) remember(r Result) {
	if at := int((r.Sequence - 1) % rememberedResults); at < len(s.ring) {
		s.ring[at] = r
	} else {
		s.ring = append(s.ring, r)
	}
	s.next = r.Sequence + 1
}

// retain drops the session and the synced index (see Machine.Synced) of each replica that was
// replaced. A replica counts as replaced if members does not contain it, but contains a newer
// replica of the same node. Its state is no longer needed, because its raft id is never used again.
// Other replicas that are not in members keep their state, because a new replica may send requests
// before it becomes a member.
func (m *machine) retain(members []uint64) {
	replaced := func(id uint64) bool {
		return !slices.Contains(members, id) &&
			slices.ContainsFunc(members, func(member uint64) bool { return member > id && (member-id)%replacement == 0 })
	}
	for id := range m.sessions {
		if replaced(id) {
			m.removed[id] = true
			delete(m.sessions, id)
		}
	}
	for id := range m.synced {
		if replaced(id) {
			m.removed[id] = true
			delete(m.synced, id)
		}
	}
}

// oldest returns the lowest sequence number whose result is remembered.
func (s *session) oldest() uint64 { return max(s.next, rememberedResults+1) - rememberedResults }

// unsaved returns a copy of the remembered results that are not in a checkpoint yet.
func (s *session) unsaved() []Result {
	first := max(s.saved, s.oldest())
	from, to := (first-1)%rememberedResults, (s.next-1)%rememberedResults
	if first == s.next || from < to {
		return slices.Clone(s.ring[from:to])
	}
	return slices.Concat(s.ring[from:], s.ring[:to])
}

func (m *machine) Remembered(from ForwardingSession, sequence uint64) (Result, bool) {
	s := m.sessions[from.RaftID]
	if s == nil || s.ForwardingSession != from || sequence < s.oldest() || sequence >= s.next {
		return Result{}, false
	}
	return s.ring[(sequence-1)%rememberedResults], true
}
