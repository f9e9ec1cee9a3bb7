package report

import (
	_ "embed"
	"html/template"
	"io"
	"strings"

	"github.com/wiber/wiber/cmd/internal/verify/history"
)

//go:embed report.html
var page string

// HTML writes the report as one page that has no script and loads nothing.
func HTML(w io.Writer, r *history.Record, res *history.Result) error {
	t, err := template.New("report").Funcs(template.FuncMap{"number": number, "join": strings.Join, "kind": kind}).Parse(page)
	if err != nil {
		return err
	}
	s := summarize(r, res)
	return t.Execute(w, struct {
		Summary  *summary
		Timeline *timeline
	}{s, newTimeline(r, s)})
}

// kind returns the class that gives a fault its colour.
func kind(action string) string {
	switch action {
	case "Kill", "Pause":
		return "process"
	case "Partition", "Delay":
		return "network"
	case "SlowDisk", "FullDisk":
		return "disk"
	}
	return "response"
}
