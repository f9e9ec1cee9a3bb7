package report

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/wiber/wiber/cmd/internal/verify/history"
)

// The heights in a lane, in pixels.
const (
	lanePadding  = 5
	faultHeight  = 20 // with the gap below
	leaderHeight = 5  // likewise
)

// timeline is the geometry of the chart. Horizontal positions are percentages of the run and
// vertical ones are pixels, so the chart fills any width without stretching its text.
type timeline struct {
	seconds float64
	Lanes   []lane
	Ticks   []mark
	Marks   []mark // the violations
	Healed  percent
	// Rate is the outline of the acknowledgements per second, in a square of 100 by 100 whose top is
	// TopRate.
	Rate    string
	TopRate int
	Cut     bool // a rate is above TopRate
}

type percent float64

func (p percent) String() string { return fmt.Sprintf("%.2f%%", float64(p)) }

// lane shows one node.
type lane struct {
	Node            string
	Height          int
	Faults, Leaders []bar
	Crashes         []mark
}

type bar struct {
	X, Width            percent
	Y                   int
	Class, Label, Title string
}

type mark struct {
	X     percent
	Label string
}

func newTimeline(r *history.Record, s *summary) *timeline {
	t := &timeline{seconds: max(s.Seconds, 1)}
	t.Healed = t.x(seconds(r.Healed))
	nodes := slices.Clone(r.Nodes)
	for _, l := range r.Leaders { // a foreign cluster's brokers are known only as leaders
		if l.Node != "" && !slices.Contains(nodes, l.Node) {
			nodes = append(nodes, l.Node)
			slices.Sort(nodes[len(r.Nodes):])
		}
	}
	for _, node := range nodes {
		t.Lanes = append(t.Lanes, t.lane(node, r, s.Faults))
	}
	for at, step := 0.0, roundUp(t.seconds/8); at < t.seconds*0.95; at += step {
		t.Ticks = append(t.Ticks, mark{t.x(at), fmt.Sprintf("%.4g s", at)})
	}
	for _, v := range s.Violations {
		t.Marks = append(t.Marks, mark{t.x(v.At), v.Property + ": " + v.Text})
	}
	t.drawRate(r.Publishes)
	return t
}

func (t *timeline) x(seconds float64) percent { return percent(100 * min(seconds/t.seconds, 1)) }

// bar returns a bar that is wide enough to be seen.
func (t *timeline) bar(start, end float64, y int) bar {
	return bar{X: t.x(start), Width: max(t.x(end)-t.x(start), 0.2), Y: y}
}

// lane draws a node's faults, with those that overlap in rows of their own. Below them is a line
// for each partition, drawn while the node leads it.
func (t *timeline) lane(node string, r *history.Record, faults []fault) lane {
	l := lane{Node: node}
	var rows []float64 // when the last fault of each row ends
	for _, f := range faults {
		if !slices.Contains(f.Nodes, node) {
			continue
		}
		row := slices.IndexFunc(rows, func(end float64) bool { return end <= f.Start })
		if row < 0 {
			row, rows = len(rows), append(rows, 0)
		}
		rows[row] = f.End
		b := t.bar(f.Start, f.End, lanePadding+row*faultHeight)
		b.Class, b.Label = kind(f.Action), fitting(b.Width, fmt.Sprint(f.Number, " ", f.Action), fmt.Sprint(f.Number))
		b.Title = fmt.Sprintf("Fault %d: %s, %.1f to %.1f s", f.Number, f.Description(), f.Start, f.End)
		l.Faults = append(l.Faults, b)
	}
	top := lanePadding + len(rows)*faultHeight + 1
	for i, leader := range r.Leaders {
		if leader.Node != node {
			continue
		}
		end := r.End
		if next := slices.IndexFunc(r.Leaders[i+1:], func(o history.Leader) bool { return o.Partition == leader.Partition }); next >= 0 {
			end = r.Leaders[i+1+next].At
		}
		b := t.bar(seconds(leader.At), seconds(end), top+leader.Partition*leaderHeight)
		b.Title = fmt.Sprintf("%s leads partition %d, %.1f to %.1f s", node, leader.Partition, seconds(leader.At), seconds(end))
		l.Leaders = append(l.Leaders, b)
	}
	for _, e := range r.Exits {
		if e.Node == node && !e.Killed {
			l.Crashes = append(l.Crashes, mark{t.x(seconds(e.At)), node + " exited: " + e.Detail})
		}
	}
	l.Height = max(top+r.Partitions*leaderHeight+lanePadding-2, 28)
	return l
}

// drawRate counts the acknowledgements in at most 300 intervals of at least 200 ms.
func (t *timeline) drawRate(publishes []history.Publish) {
	rates := make([]float64, min(int(t.seconds*5), 300))
	interval := t.seconds / float64(len(rates))
	for i := range publishes {
		if p := &publishes[i]; p.Outcome == history.Acknowledged {
			rates[min(int(seconds(p.End)/interval), len(rates)-1)] += 1 / interval
		}
	}
	// After a pause, the waiting messages are acknowledged at once. Such peaks are cut off, because
	// they would flatten the rest.
	busy := slices.DeleteFunc(slices.Sorted(slices.Values(rates)), func(r float64) bool { return r == 0 })
	t.TopRate = 10
	if len(busy) > 0 {
		top := max(1.2*busy[len(busy)*3/4], 10)
		t.TopRate = int(math.Ceil(top/magnitude(top)) * magnitude(top))
		t.Cut = busy[len(busy)-1] > float64(t.TopRate)
	}
	var path strings.Builder
	path.WriteString("M0 100")
	for i, rate := range rates {
		fmt.Fprintf(&path, "V%.1fH%.2f", 100-100*min(rate/float64(t.TopRate), 1), 100*float64(i+1)/float64(len(rates)))
	}
	t.Rate = path.String() + "V100"
}

// fitting returns the first label that fits into a bar when the chart has its full width.
func fitting(width percent, labels ...string) string {
	const letter, margin = 0.65, 0.4 // in percent
	for _, label := range labels {
		if percent(len(label))*letter+margin <= width {
			return label
		}
	}
	return ""
}

// magnitude returns the highest power of ten that is not above x.
func magnitude(x float64) float64 { return math.Pow(10, math.Floor(math.Log10(x))) }

// roundUp returns the next number that is 1, 2 or 5 times a power of ten.
func roundUp(x float64) float64 {
	power := magnitude(x)
	for _, factor := range []float64{1, 2, 5} {
		if x <= factor*power {
			return factor * power
		}
	}
	return 10 * power
}
