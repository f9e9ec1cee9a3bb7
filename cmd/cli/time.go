package cli

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/wiber/wiber/topics/client"
	"github.com/wiber/wiber/topics/wire"
)

// timeCommand shows the nodes' clocks.
func (a *app) timeCommand() *cobra.Command {
	var node string
	cmd := &cobra.Command{
		Use:   "time",
		Short: "Compare the nodes' clocks with the cluster's time",
		Long: `Shows how far each node's clock differs from the cluster's time. Every node reports its
own clock, and the other nodes report that of a node that does not respond. With --node,
all clocks are shown as that node sees them.

  OFFSET   how far the clock is ahead of the cluster's time, which is the median of the
           nodes' clocks; negative if the clock is behind
  EPS      the maximum error of OFFSET and of the node's timestamps
  DRIFT    how much faster the clock runs, in parts per million
  LAMPORT  the node's logical clock, which rises with every message

It prints a warning if the cluster's time differs from this machine's clock.

With --nodes it works without a controller.`,
		Example: `  wiberctl time
  wiberctl time --node n2            # as n2 sees them
  wiberctl time -o json`,
		Args:        noArguments,
		Annotations: map[string]string{outputsKey: "json"},
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.time(cmd.Context(), node)
		},
	}
	a.nodeFlag(cmd, &node, "show the clocks as the node with this `id` sees them")
	nodesFlag(cmd)
	return cmd
}

// clockJSON is the format of one clock in the output of -o json. The fields have the same names as
// in a node's /v1/status.
type clockJSON struct {
	Node         string   `json:"node"`
	State        string   `json:"state"`
	OffsetMicros *int64   `json:"offsetMicros"` // null if unknown
	Eps          int64    `json:"eps"`          // -1 if unknown
	DriftPPM     *float64 `json:"driftPpm"`
	Lamport      uint64   `json:"lamport"`
	TestClock    bool     `json:"testClock"`
}

// time prints the clocks.
func (a *app) time(ctx context.Context, node string) error {
	addresses, err := a.addresses(ctx, node)
	if err != nil {
		return err
	}
	report, err := a.clocks(ctx, addresses)
	if err != nil {
		return err
	}
	lines := report.lines
	if warning := wallWarning(report.ahead, lines); warning != "" {
		defer a.warn([]string{warning})
	}
	if a.output == "json" {
		all := []clockJSON{}
		for _, l := range lines {
			clock := clockJSON{Node: l.Node, State: l.State, Eps: l.Eps, Lamport: l.Lamport, TestClock: l.Test}
			if l.Known {
				clock.OffsetMicros = &l.Offset
			}
			if l.DriftKnown {
				clock.DriftPPM = &l.Drift
			}
			all = append(all, clock)
		}
		return printJSON(a.stdout, all)
	}
	t := newTable("NODE", "OFFSET", "EPS", "DRIFT", "STATE", "LAMPORT")
	for _, l := range lines {
		t.add(l.Node, offsetCell(&l), epsCell(&l), driftCell(&l), clockState(&l), fmt.Sprint(l.Lamport))
	}
	return a.printTable(t)
}

// clockReport contains the clocks of nodes.
type clockReport struct {
	lines []wire.ClockLine // a line for each node
	// ahead is how far the cluster's time is ahead of this machine's clock; 0 if unknown.
	ahead time.Duration
}

// clocks asks the node at each address for its view of all nodes' clocks, and merges the responses.
// A node's report about itself takes precedence over what other nodes report about it. An error is
// returned only if no node responds.
func (a *app) clocks(ctx context.Context, addresses []string) (clockReport, error) {
	type view struct {
		node  string // the node that responded
		knows bool   // whether that node knows the cluster's time
		ahead time.Duration
		lines []wire.ClockLine
		err   error
	}
	views := make([]view, len(addresses))
	var wg sync.WaitGroup
	for i, address := range addresses {
		wg.Go(func() {
			v := &views[i]
			limited, cancel := context.WithTimeout(ctx, helloTimeout)
			defer cancel()
			before := a.clock.Now()
			hello, err := a.greet(limited, address)
			if err != nil {
				v.err = err
				return
			}
			v.knows, v.ahead = hello.Eps >= 0, wallDifference(&hello, before, a.clock.Now())
			c, err := a.client([]string{address}, client.Options{OnlyNodes: true})
			if err != nil {
				v.err = err
				return
			}
			defer c.Close()
			v.node = hello.Node
			v.lines, v.err = c.Time(limited)
		})
	}
	wg.Wait()
	var report clockReport
	byNode, known := map[string]wire.ClockLine{}, false
	var errs []error
	for _, v := range views {
		if v.knows && (!known || v.ahead.Abs() < report.ahead.Abs()) {
			known, report.ahead = true, v.ahead
		}
		errs = append(errs, v.err)
		for _, l := range v.lines {
			if _, known := byNode[l.Node]; !known || l.Node == v.node {
				byNode[l.Node] = l
			}
		}
	}
	if len(byNode) == 0 {
		return report, joinFailures(errs)
	}
	for _, node := range slices.Sorted(maps.Keys(byNode)) {
		report.lines = append(report.lines, byNode[node])
	}
	return report, nil
}

const unknownCell = "<unknown>"

func offsetCell(l *wire.ClockLine) string {
	if !l.Known {
		return unknownCell
	}
	return fmt.Sprintf("%+.3fms", millis(l.Offset))
}

func epsCell(l *wire.ClockLine) string {
	if l.Eps < 0 {
		return unknownCell
	}
	return fmt.Sprintf("±%.3fms", millis(l.Eps))
}

func driftCell(l *wire.ClockLine) string {
	if !l.DriftKnown {
		return unknownCell
	}
	return fmt.Sprintf("%+.1fppm", l.Drift)
}

// clockState returns the state of a clock. It appends ", test clock" if the node's clock is
// deliberately skewed with WIBER_TEST_CLOCK.
func clockState(l *wire.ClockLine) string {
	if l.Test {
		return l.State + ", test clock"
	}
	return l.State
}

func millis(micros int64) float64 {
	return float64(micros) / float64(time.Millisecond/time.Microsecond)
}

// wallTolerance is how far the cluster's time may differ from this machine's clock before a warning
// is printed.
const wallTolerance = time.Second

// wallDifference returns how far the cluster's time is ahead of this machine's clock. The result is
// negative if the cluster's time is behind. h is a node's greeting, which contains the cluster's
// time. The arguments before and after are the local times before connecting and after receiving h.
//
// Because of the network delay and the clock error h.Eps, the difference is only known to lie
// within a range. The result is the value in that range that is closest to zero.
func wallDifference(h *wire.Hello, before, after time.Time) time.Duration {
	reported, eps := time.UnixMicro(int64(h.Now)), time.Duration(max(h.Eps, 0))*time.Microsecond
	if ahead := reported.Sub(after) - eps; ahead > 0 {
		return ahead
	}
	return min(reported.Sub(before)+eps, 0)
}

// wallWarning returns a warning if the cluster's time differs from this machine's clock.
func wallWarning(ahead time.Duration, clocks []wire.ClockLine) string {
	if ahead.Abs() < wallTolerance {
		return ""
	}
	side := "ahead of"
	if ahead < 0 {
		side = "behind"
	}
	advice := "Check the clocks of the machines (NTP), then restart the nodes one at a time with wiberctl restart: a node reads its machine's clock only when it starts"
	if slices.ContainsFunc(clocks, func(l wire.ClockLine) bool { return l.Test }) {
		advice = "Nodes run with WIBER_TEST_CLOCK: restart them without it, one at a time, with wiberctl restart"
	}
	precision := 100 * time.Millisecond
	if ahead.Abs() > 30*time.Minute {
		precision = time.Minute // the last digits would show only how long the request took
	}
	return fmt.Sprintf("the cluster's time is %s %s this machine's clock. %s", ahead.Abs().Round(precision), side, advice)
}
