package history

import "time"

// Property is a guarantee that Check checks. It is named after its violation.
type Property int

// The properties.
const (
	Lost Property = iota
	Duplicate
	Phantom
	Order
	Diverged
	Stale
	WrongDelivery
	LostCommit
	Crash
	Stuck
	Compaction

	// Properties is the number of properties.
	Properties
)

var properties = [Properties]struct{ name, meaning string }{
	Lost:          {"lost", "each acknowledged message is at its offset on every replica"},
	Duplicate:     {"duplicate", "nothing is stored twice"},
	Phantom:       {"phantom", "each stored message was sent, is intact, and was not refused"},
	Order:         {"order", "offsets have no gaps; producers' numbers and stamps increase"},
	Diverged:      {"diverged", "replicas return the same messages"},
	Stale:         {"stale", "a linearizable read has all that was acknowledged before it"},
	WrongDelivery: {"delivery", "readers get what the final log has, and skip nothing"},
	LostCommit:    {"commit", "an acknowledged commit is never lost"},
	Crash:         {"crash", "no node exits unless it is killed"},
	Stuck:         {"stuck", "all clients progress within 30 s after healing"},
	Compaction:    {"compaction", "replaying a compacted topic gives each key's latest value"},
}

// String returns the name of the property, such as "lost".
func (p Property) String() string { return properties[p].name }

// Meaning returns the guarantee in words.
func (p Property) Meaning() string { return properties[p].meaning }

// Verdict is the outcome of a run. Its value is the exit code of "wiberctl verify".
type Verdict int

// The verdicts.
const (
	Pass      Verdict = iota
	Fail              // a property was violated
	NoVerdict         // nothing was violated, but the run does not show that the cluster is correct
)

// String returns "pass", "fail" or "none".
func (v Verdict) String() string { return [...]string{"pass", "fail", "none"}[v] }

// MaxViolations is the number of violations that a Result describes.
const MaxViolations = 20

// Result is what Check found.
type Result struct {
	Verdict  Verdict
	Reason   string // the verdict's reason in one sentence
	Findings [Properties]Finding
	// Violations are the first MaxViolations, in the order of time. The violated properties share
	// these places evenly, so that a flood of one kind does not hide the others.
	Violations []Violation
	Counts     Counts
	// Pauses has, for each of the record's faults, the longest time during which a partition
	// acknowledged nothing, among the times that overlap the fault.
	Pauses    []time.Duration
	Unchecked []string // a sentence for everything that was not checked
}

// Count returns the number of violations of a property.
func (r *Result) Count(p Property) int { return r.Findings[p].Violations }

// Finding is the result for one property.
type Finding struct {
	Checked    bool
	Violations int
	Tolerated  int // cases that would be violations, but that acks=1 allows
}

// Violation is one case in which a property does not hold.
type Violation struct {
	Property   Property
	At         time.Duration // the time of the operation that was affected
	Text       string
	Operations []Operation
}

// Operation describes an operation that is involved in a violation.
type Operation struct {
	Span
	Client string
	Text   string
}

// Counts says how much a run did.
type Counts struct {
	// Messages by their best outcome. A message is refused only if all its attempts were.
	Acknowledged, Refused, Unknown int
	Suppressed                     int // receipts that reported a duplicate
	Stored                         int // messages in the longest log of each partition
	Reads, Deliveries              int
	Commits                        int // acknowledged ones
	Faults                         int // those that took effect
	LeaderChanges                  int
}
