package recovery

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/wiber/wiber/member/sim/planted"
	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/raftnode/wal"
	"github.com/wiber/wiber/topics"
)

// ErrRestart means that a node has begun a recovery, and must restart now.
var ErrRestart = errors.New("a recovery from a lost majority has begun")

// ErrGivenUp means that the other nodes have recovered without this one.
var ErrGivenUp = errors.New("the cluster has recovered from a lost majority without this node")

// Node is what a Survivor needs of the node that it runs on.
type Node interface {
	// Describe returns the node's report, without Node, Recovery and Plan.
	Describe() (*Report, error)
	// StorePlan replaces the stored plan. Like StoreID, it returns when the change is on disk.
	StorePlan(*Plan) error
	// StoreID sets the node's recovery id.
	StoreID(ID) error
}

// Self identifies a node.
type Self struct {
	Cluster string // the cluster's id
	Name    string
}

// Survivor takes a node's part in recoveries during one start of the node. Any goroutine may call
// its methods.
type Survivor struct {
	node Node
	self Self
	id   ID          // with which the node has started
	sent atomic.Bool // Record has an unanswered request

	mu    sync.Mutex // guards the fields below; held while the folder is written
	plan  *Plan      // nil if the folder has none
	begun bool       // the folder has a later id than the field id
}

// NewSurvivor returns the Survivor of a node whose folder has this id and plan.
func NewSurvivor(node Node, self Self, id ID, plan *Plan) *Survivor {
	return &Survivor{node: node, self: self, id: id, plan: plan}
}

// ID returns the id that the node sends in its greetings.
func (s *Survivor) ID() ID {
	if planted.Bug == planted.LostNodeAccepted {
		return 0
	}
	return s.id
}

// Handle answers a request. If restart is true, the node must restart once it has sent the response.
func (s *Survivor) Handle(q Request) (a Response, restart bool) {
	var err error
	if q.Cluster != s.self.Cluster || q.Node != s.self.Name {
		err = errors.New("another node responds at its address")
	} else if q.Prepare == nil && q.Begin == 0 {
		a.Report, err = s.node.Describe()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case err != nil:
	case q.Begin != 0 && q.Begin == s.id:
	case q.Begin != 0:
		err = s.beginLocked(q.Begin)
	case s.begun:
		err = errors.New("it is restarting for a recovery; try again")
	case q.Prepare == nil:
		a.Report.Node, a.Report.Recovery, a.Report.Plan = s.self.Name, s.id, s.plan
	case q.Prepare.ID.Number() <= s.id.Number():
		err = errors.New("another recovery has begun")
	default:
		if err = s.node.StorePlan(q.Prepare); err == nil {
			s.plan = q.Prepare
		}
	}
	if err != nil {
		return Response{Refused: err.Error()}, false
	}
	return a, s.begun
}

func (s *Survivor) beginLocked(id ID) error {
	if s.plan == nil || s.plan.ID != id {
		return errors.New("it has another plan; run only one recovery at a time")
	}
	if err := s.node.StoreID(id); err != nil {
		return err
	}
	s.begun = true
	return nil
}

// maxMissed limits how many recoveries a peer may be ahead, so that a faulty one cannot make this
// node exit.
const maxMissed = 1 << 10

// Greeted checks the id in a peer's greeting. After an error the link must be refused, before
// anything else in the greeting is used. After ErrRestart and ErrGivenUp the node must stop too.
func (s *Survivor) Greeted(id ID) error {
	if id == s.id {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case id.Number() < s.id.Number():
		return fmt.Errorf("it has not taken part in recovery %d", s.id.Number())
	case id.Number() == s.id.Number() || id.Number() > s.id.Number()+maxMissed:
		return errors.New("it has recovered separately from this node; keep the folders of all nodes, and see docs/troubleshooting/data.md")
	case s.plan == nil || s.plan.ID != id:
		return ErrGivenUp
	}
	if err := s.beginLocked(id); err != nil {
		return err
	}
	return ErrRestart
}

// current returns the plan of the recovery with which the node has started, or nil.
func (s *Survivor) current() *Plan {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.plan == nil || s.plan.ID != s.id {
		return nil
	}
	return s.plan
}

// TakeOver takes a group over if the plan says so. It must be called at each start, before raft
// uses the log. conf and applied are those of the group's checkpoint.
func (s *Survivor) TakeOver(log *wal.WAL, g raftnode.GroupID, self uint64, conf *raftnode.ConfState, applied uint64) error {
	plan := s.current()
	if plan == nil {
		return nil
	}
	for _, t := range plan.Takeovers {
		if t.Group != g || t.RaftID != self {
			continue
		}
		takeover := raftnode.Takeover{ID: self, Term: t.Term, Conf: conf, Applied: applied}
		if g == raftnode.Catalogue {
			// No request may precede the command, because it could create a topic with a used uid.
			takeover.Data, takeover.Last = topics.RecoveredEntry(plan.Command), plan.CatalogueIndex
		}
		return raftnode.TakeOver(log, g, takeover)
	}
	return nil
}

// Record submits the Recovered command to a catalogue that has kept its majority. Call it at each
// tick. recorded is topics.Layout.Recovery in this node's copy, and submit must call done when the
// request has ended.
func (s *Survivor) Record(recorded uint64, submit func(r topics.Request, done func())) {
	if recorded >= s.id.Number() {
		return
	}
	if plan := s.current(); plan != nil && !s.sent.Swap(true) {
		submit(topics.Request{Kind: topics.KindRecovered, Body: plan.Command}, func() { s.sent.Store(false) })
	}
}
