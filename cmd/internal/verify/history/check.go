package history

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Check checks all properties of a record, which it does not change.
func Check(r *Record) *Result {
	c := &checker{Record: r, messages: indexMessages(r)}
	c.chooseProperties()
	replicas := c.replicas()
	final := longestLogs(replicas, r.Partitions)
	for _, rep := range replicas {
		c.checkReplica(rep)
	}
	c.checkAgreement(replicas, final)
	c.checkReceipts()
	c.checkReads(final)
	c.checkDeliveries(final)
	c.checkCommits()
	c.checkTable()
	c.checkExits()
	c.checkProgress()

	c.result.Violations = c.examples.first()
	c.result.Counts = count(r, c.messages, final)
	c.result.Pauses = pauses(r)
	c.result.Verdict, c.result.Reason = c.verdict()
	return &c.result
}

// checker is the state of one call of Check.
type checker struct {
	*Record
	messages   messages
	result     Result
	examples   examples
	incomplete string // why the run cannot pass, if a part of it is missing
}

// report counts a violation. It calls describe only if the violation may be shown.
func (c *checker) report(p Property, at time.Duration, describe func() (string, []Operation)) {
	c.result.Findings[p].Violations++
	if c.examples.wants(p, at) {
		text, operations := describe()
		c.examples.add(Violation{p, at, text, operations})
	}
}

// reportIfIdempotent is like report, for a guarantee that producers with acks=1 do not have.
func (c *checker) reportIfIdempotent(p Property, at time.Duration, describe func() (string, []Operation)) {
	if c.LeaderAcks {
		c.result.Findings[p].Tolerated++
		return
	}
	c.report(p, at, describe)
}

// skip notes that properties are not checked, and why.
func (c *checker) skip(why string, skipped ...Property) {
	var names []string
	for _, p := range skipped {
		c.result.Findings[p].Checked = false
		names = append(names, p.String())
	}
	c.result.Unchecked = append(c.result.Unchecked, strings.Join(names, ", ")+": "+why)
}

func (c *checker) chooseProperties() {
	c.result.Unchecked = slices.Clone(c.Unchecked)
	for p := range Properties {
		c.result.Findings[p].Checked = true
	}
	c.result.Findings[Compaction].Checked = c.Table.Topic != "" // otherwise the run has said why not
	switch {
	case c.Foreign:
		c.skip("Kafka's protocol shows neither single replicas nor processes, and has no linearizable reads", Diverged, Stale, Crash)
	case len(c.Reads) == 0:
		c.skip("no linearizable read succeeded", Stale)
	}
	if len(c.Nodes) == 1 && !c.Foreign {
		c.skip("the cluster has only one node", Diverged)
	}
	if c.LeaderAcks {
		c.skip("producers with acks=1 are not idempotent, so repeated and reordered messages are only counted", Duplicate, Order)
	}
	if len(c.Deliveries) == 0 {
		c.skip("no reader got a message", WrongDelivery)
	}
	if len(c.Lookups) == 0 {
		c.skip("no committed offset was read", LostCommit)
	}
}

func (c *checker) checkExits() {
	for _, e := range c.Exits {
		if !e.Killed {
			c.report(Crash, e.At, func() (string, []Operation) {
				return fmt.Sprintf("%s exited although no fault killed it: %s", e.Node, cmp.Or(e.Detail, "the reason is unknown")), nil
			})
		}
	}
}

func (c *checker) checkProgress() {
	if c.Healed == 0 {
		c.skip("the run ended before the clients were watched without faults", Stuck)
		return
	}
	waiting := c.waiting()
	if len(waiting) > 0 && c.End < c.Healed+StuckAfter {
		c.skip("the run ended before all clients had progressed", Stuck)
		c.incomplete = cmp.Or(c.incomplete, "the run ended before "+c.Clients[waiting[0]].Name+" had progressed")
		return
	}
	for _, client := range waiting {
		c.report(Stuck, c.Healed+StuckAfter, func() (string, []Operation) {
			return fmt.Sprintf("%s made no progress within %s after the last fault had healed", c.Clients[client].Name, StuckAfter), c.lastOperation(client)
		})
	}
}

func (c *checker) verdict() (Verdict, string) {
	var violated []string
	for p, f := range c.result.Findings {
		if f.Violations > 0 {
			violated = append(violated, fmt.Sprintf("%s (%d)", Property(p), f.Violations))
		}
	}
	switch counts := c.result.Counts; {
	case len(violated) > 0:
		return Fail, "violated: " + strings.Join(violated, ", ")
	case counts.Acknowledged == 0:
		return NoVerdict, "no message was acknowledged"
	case c.incomplete != "":
		return NoVerdict, c.incomplete
	case c.WantFaults && counts.Faults == 0:
		return NoVerdict, "no fault took effect"
	}
	return Pass, "no property was violated"
}

// examples keeps the earliest MaxViolations violations of each property, in the order of time.
type examples [Properties][]Violation

func (e *examples) wants(p Property, at time.Duration) bool {
	return len(e[p]) < MaxViolations || at < e[p][MaxViolations-1].At
}

func (e *examples) add(v Violation) {
	list := append(e[v.Property], v)
	slices.SortStableFunc(list, byTime)
	e[v.Property] = list[:min(len(list), MaxViolations)]
}

// first takes violations from the properties in turn.
func (e *examples) first() []Violation {
	var chosen []Violation
	for i := range MaxViolations {
		for _, list := range e {
			if i < len(list) && len(chosen) < MaxViolations {
				chosen = append(chosen, list[i])
			}
		}
	}
	slices.SortStableFunc(chosen, byTime)
	return chosen
}

func byTime(a, b Violation) int { return cmp.Compare(a.At, b.At) }
