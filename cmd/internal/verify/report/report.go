// Package report writes the result of "wiberctl verify" as text, JSON or HTML.
//
// It decides nothing: the verdict comes from package history. All three formats show one summary,
// whose JSON form is a promise to scripts. Text from the cluster or the user stays text in each.
package report

import (
	"cmp"
	"encoding/json"
	"io"
	"slices"
	"time"

	"github.com/wiber/wiber/cmd/internal/verify/history"
)

// summary is the content of a report. Times are seconds since the start of the run.
type summary struct {
	Verdict    string      `json:"verdict"`
	Reason     string      `json:"reason"`
	Seed       *uint64     `json:"seed,omitempty"` // nil for a foreign cluster, which gets no faults
	Target     string      `json:"target"`
	Topic      string      `json:"topic"`
	Partitions int         `json:"partitions"`
	Acks       string      `json:"acks"`
	Seconds    float64     `json:"seconds"`
	Counts     counts      `json:"counts"`
	Properties []property  `json:"properties"`
	Faults     []fault     `json:"faults"`
	Violations []violation `json:"violations"`
	Unchecked  []string    `json:"unchecked"`
}

// counts gives history.Counts its names in JSON.
type counts struct {
	Acknowledged  int `json:"acknowledged"`
	Refused       int `json:"refused"`
	Unknown       int `json:"unknown"`
	Suppressed    int `json:"suppressed"`
	Stored        int `json:"stored"`
	Reads         int `json:"reads"`
	Deliveries    int `json:"deliveries"`
	Commits       int `json:"commits"`
	Faults        int `json:"faults"`
	LeaderChanges int `json:"leaderChanges"`
}

type property struct {
	Name       string `json:"name"`
	Meaning    string `json:"meaning"`
	Checked    bool   `json:"checked"`
	Violations int    `json:"violations"`
	Tolerated  int    `json:"tolerated,omitempty"`
}

type fault struct {
	Number    int      `json:"-"`
	Action    string   `json:"action"`
	Nodes     []string `json:"nodes"`
	Detail    string   `json:"detail,omitempty"`
	Play      string   `json:"play,omitempty"`
	Start     float64  `json:"start"`
	End       float64  `json:"end"`
	Effective bool     `json:"effective"`
	Pause     float64  `json:"longestPause"`
}

type violation struct {
	Property   string      `json:"property"`
	At         float64     `json:"at"`
	Text       string      `json:"text"`
	Operations []operation `json:"operations"`
}

type operation struct {
	Client string  `json:"client"`
	Start  float64 `json:"start"`
	End    float64 `json:"end"`
	Text   string  `json:"text"`
}

func summarize(r *history.Record, res *history.Result) *summary {
	s := &summary{
		Verdict: res.Verdict.String(), Reason: res.Reason, Target: r.Target, Topic: r.Topic, Partitions: r.Partitions,
		Acks: "all", Seconds: seconds(r.End), Counts: counts(res.Counts),
		Faults: []fault{}, Violations: []violation{}, Unchecked: append([]string{}, res.Unchecked...), // never null
	}
	if !r.Foreign {
		s.Seed = &r.Seed
	}
	if r.LeaderAcks {
		s.Acks = "1"
	}
	for p := range history.Properties {
		f := res.Findings[p]
		s.Properties = append(s.Properties, property{p.String(), p.Meaning(), f.Checked, f.Violations, f.Tolerated})
	}
	for i, f := range r.Faults {
		s.Faults = append(s.Faults, fault{0, f.Action, append([]string{}, f.Nodes...), f.Detail, f.Play, seconds(f.Start), seconds(f.End), f.Effective, seconds(res.Pauses[i])})
	}
	slices.SortStableFunc(s.Faults, func(a, b fault) int { return cmp.Compare(a.Start, b.Start) })
	for i := range s.Faults {
		s.Faults[i].Number = i + 1
	}
	for _, v := range res.Violations {
		operations := []operation{}
		for _, o := range v.Operations {
			operations = append(operations, operation{o.Client, seconds(o.Start), seconds(o.End), o.Text})
		}
		s.Violations = append(s.Violations, violation{v.Property.String(), seconds(v.At), v.Text, operations})
	}
	return s
}

func seconds(d time.Duration) float64 { return float64(d.Microseconds()) / 1e6 }

// JSON writes the report as one JSON object.
func JSON(w io.Writer, r *history.Record, res *history.Result) error {
	e := json.NewEncoder(w)
	e.SetIndent("", "  ")
	e.SetEscapeHTML(false)
	return e.Encode(summarize(r, res))
}
