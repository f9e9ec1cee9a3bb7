// Package recovery lets the surviving nodes of a cluster continue when a majority is lost for good.
//
// Any survivor coordinates a recovery, in three rounds with all survivors:
//
//	report    each describes its logs, and the coordinator derives a Plan
//	prepare   each stores the plan in node.json, which changes nothing else
//	begin     each takes the plan's id as its recovery id, and restarts
//
// Nodes with different recovery ids refuse each other's links. A node that meets a later id begins
// that recovery if it has the plan, so a failure in the last round does no harm. Otherwise it was
// given up, and exits. At its start, the survivor with a group's most recent log takes the group
// over. The catalogue's Recovered command then gives up the lost folders, and ordinary moves restore
// the copies.
//
// Invariants, each with a test of the same name:
//
//	GroupsWithAMajorityLoseNothing: only a group without a majority is taken over.
//	NoneBeginsBeforeAllArePrepared: a survivor never takes itself for lost.
//
// The package has no goroutine, clock or network. Start reading at Survivor.Coordinate, then decide.
package recovery

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/nodestatus"
)

// Request is a coordinator's message to a survivor. Without Prepare and Begin, it asks for a Report.
type Request struct {
	Cluster string `json:"cluster"` // the cluster's id
	Node    string `json:"node"`    // the receiver's name
	Prepare *Plan  `json:"prepare,omitempty"`
	Begin   ID     `json:"begin,omitempty"`
}

// Response answers a Request.
type Response struct {
	Report  *Report `json:"report,omitempty"`
	Refused string  `json:"refused,omitempty"`
}

// Ask sends a request to a node. The coordinator uses it for its own node too.
type Ask func(topics.Node, Request) (Response, error)

// Coordinate returns what a recovery without the lost nodes may lose, and begins it if accept is set.
// If an earlier call has begun a recovery without the same nodes, it completes that one. Errors are
// of the type *backend.RefusedError.
func (s *Survivor) Coordinate(lost []string, accept bool, ask Ask) (nodestatus.Recovery, error) {
	c := coordinator{self: s.self, lost: slices.Compact(slices.Sorted(slices.Values(lost))), ask: ask}
	summary, err := c.run(accept)
	if err != nil {
		return nodestatus.Recovery{}, &backend.RefusedError{Reason: "cannot recover: " + err.Error()}
	}
	return summary, nil
}

type coordinator struct {
	self    Self
	lost    []string // sorted
	ask     Ask
	reports []*Report     // of the survivors that have responded, the coordinator's first
	nodes   []topics.Node // all nodes that they know
}

func (c *coordinator) run(accept bool) (nodestatus.Recovery, error) {
	if err := c.survey(); err != nil {
		return nodestatus.Recovery{}, err
	}
	plan, started, err := choose(c.lost, c.nodes, c.reports)
	if err != nil {
		return nodestatus.Recovery{}, err
	}
	summary := plan.Summary
	if summary.Started = started || accept; !accept {
		return summary, nil
	}
	if !started {
		for _, r := range c.reports {
			if _, err := c.send(c.nodes[r.number()-1], Request{Prepare: plan}); err != nil {
				return summary, fmt.Errorf("%w; nothing was changed", err)
			}
		}
	}
	return summary, c.begin(plan)
}

// begin tells the survivors to begin a plan. The coordinator is the last, because it restarts. One
// success is enough, because the others begin when they meet that node.
func (c *coordinator) begin(plan *Plan) error {
	var errs []error
	for _, r := range slices.Backward(c.reports) {
		if _, err := c.send(c.nodes[r.number()-1], Request{Begin: plan.ID}); err != nil {
			errs = append(errs, err)
		}
	}
	if len(errs) == len(c.reports) {
		return fmt.Errorf("%w; the recovery may have begun, so run the command again", errs[0])
	}
	return nil
}

// survey gets a report from each node that is neither lost nor removed.
func (c *coordinator) survey() error {
	if slices.Contains(c.lost, c.self.Name) {
		return fmt.Errorf("%s is running with its data; stop it, or remove it from --lost", c.self.Name)
	}
	asked := map[string]error{}
	for next := (topics.Node{Name: c.self.Name}); ; {
		a, err := c.send(next, Request{})
		if err == nil && (a.Report == nil || !a.Report.valid(next.Name, c.reports)) {
			err = fmt.Errorf("%s sent an invalid report", next.Name)
		}
		if asked[next.Name] = err; err == nil {
			c.reports = append(c.reports, a.Report)
			c.nodes = knownNodes(c.reports)
		}
		i := slices.IndexFunc(c.nodes, func(n topics.Node) bool {
			_, done := asked[n.Name]
			return !done && n.State != topics.NodeRemoved && !slices.Contains(c.lost, n.Name)
		})
		if i < 0 {
			break
		}
		next = c.nodes[i]
	}
	if len(c.reports) == 0 {
		return asked[c.self.Name]
	}
	if err := cmp.Or(c.checkLost(), checkLevel(c.reports)); err != nil {
		return err
	}
	c.reports = slices.DeleteFunc(c.reports, func(r *Report) bool { return c.nodes[r.number()-1].State == topics.NodeRemoved })
	var silent []string
	for _, n := range c.nodes {
		if err := asked[n.Name]; err != nil && n.State != topics.NodeRemoved {
			silent = append(silent, err.Error())
		}
	}
	if len(silent) > 0 {
		return errors.New(strings.Join(silent, "; ") + "; every node must be running with its data, or be named in --lost")
	}
	if len(c.reports) == 0 {
		return fmt.Errorf("%s was removed from the cluster, and no other node is left", c.self.Name)
	}
	return nil
}

// checkLost checks the names of the lost nodes. They may include removed ones.
func (c *coordinator) checkLost() error {
	var names []string
	for _, n := range c.nodes {
		if n.State != topics.NodeRemoved {
			names = append(names, n.Name)
		}
	}
	for _, name := range c.lost {
		if !slices.ContainsFunc(c.nodes, func(n topics.Node) bool { return n.Name == name }) {
			return fmt.Errorf("the cluster has no node %q; its nodes are %s", name, strings.Join(names, ", "))
		}
	}
	return nil
}

func (c *coordinator) send(to topics.Node, q Request) (Response, error) {
	q.Cluster, q.Node = c.self.Cluster, to.Name
	a, err := c.ask(to, q)
	switch {
	case err != nil:
		return a, fmt.Errorf("%s does not respond (%w)", to.Name, err)
	case a.Refused != "":
		return a, fmt.Errorf("%s: %s", to.Name, a.Refused)
	}
	return a, nil
}
