package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"
)

// series holds the contents of /metrics. series[metric][label] lists the values that the label has
// in that metric.
type series map[string]map[string][]string

var (
	sampleLine  = regexp.MustCompile(`(?m)^(\w+)(?:\{(.*)\})? \S+$`)
	sampleLabel = regexp.MustCompile(`(\w+)="((?:[^"\\]|\\.)*)"`)
)

func (s series) scrape(url string) error {
	resp, err := http.Get(url)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s %v", url, resp.Status, err)
	}
	for _, m := range sampleLine.FindAllStringSubmatch(string(text), -1) {
		if s[m[1]] == nil {
			s[m[1]] = map[string][]string{"job": nil, "instance": nil} // Prometheus adds these labels
		}
		for _, l := range sampleLabel.FindAllStringSubmatch(m[2], -1) {
			s[m[1]][l[1]] = append(s[m[1]][l[1]], l[2])
		}
	}
	return nil
}

// promToken matches one token of PromQL, the query language of Prometheus: a string, a number, a
// name, a two-character operator such as =~, or any other single character.
var promToken = regexp.MustCompile(`"(?:[^"\\]|\\.)*"|\d[\w.]*|[a-zA-Z_$][\w:]*|[=!]~|!=|==|\S`)

// promNames are PromQL keywords that could be mistaken for the name of a metric.
var promNames = []string{"and", "or", "unless", "bool", "offset"}

// promLists are the PromQL keywords that are followed by a list of labels.
var promLists = []string{"by", "without", "on", "ignoring", "group_left", "group_right"}

// check returns a description of each metric, label or label value that a PromQL expression uses
// but that does not exist in s.
func (s series) check(expr string) (wrong []string) {
	tokens := promToken.FindAllString(expr, -1)
	at := func(i int) string {
		if i < len(tokens) {
			return tokens[i]
		}
		return ""
	}
	var metrics, grouped []string
	for i := 0; i < len(tokens); i++ {
		switch word := tokens[i]; {
		case word == "[":
			for i < len(tokens) && tokens[i] != "]" {
				i++
			}
		case slices.Contains(promLists, word) && at(i+1) == "(":
			for i += 2; i < len(tokens) && tokens[i] != ")"; i++ {
				if tokens[i] != "," {
					grouped = append(grouped, tokens[i])
				}
			}
		case !regexp.MustCompile(`^[a-zA-Z_]`).MatchString(word), slices.Contains(promNames, word), at(i+1) == "(", slices.Contains(promLists, at(i+1)):
			// The token is not a metric. It is a number, an operator, a function or an aggregation.
		case s[word] == nil:
			wrong = append(wrong, "there is no metric "+word)
		default:
			metrics = append(metrics, word)
			if at(i+1) != "{" {
				continue
			}
			for i += 2; i+2 < len(tokens) && tokens[i] != "}"; i += 3 {
				values, ok := s[word][tokens[i]]
				if !ok {
					wrong = append(wrong, fmt.Sprintf("%s has no label %s", word, tokens[i]))
				}
				for _, value := range strings.Split(strings.Trim(tokens[i+2], `"`), "|") {
					if ok && !slices.Contains(values, value) {
						wrong = append(wrong, fmt.Sprintf("%s has no %s=%q", word, tokens[i], value))
					}
				}
				if at(i+3) == "," {
					i++
				}
			}
		}
	}
	for _, label := range grouped {
		for _, m := range metrics {
			if _, ok := s[m][label]; !ok {
				wrong = append(wrong, fmt.Sprintf("%s has no label %s", m, label))
			}
		}
	}
	if len(metrics) == 0 && len(wrong) == 0 {
		wrong = append(wrong, "it names no metric")
	}
	return wrong
}

func TestExpressionsAreComparedWithTheMetrics(t *testing.T) {
	t.Parallel()
	s := series{"a_total": {"x": {"1", "2"}, "instance": nil}, "b": {"instance": nil}}
	for expr, want := range map[string]string{
		`sum by (x) (rate(a_total{x=~"1|2"}[$__rate_interval])) > 5e9`: "",
		`a_total and on (instance) b or vector(0)`:                     "",
		`rate(c_total[5m])`:                   "there is no metric c_total",
		`a_total{y="1"}`:                      "a_total has no label y",
		`a_total{x!="1",x="3"} == 1`:          `a_total has no x="3"`,
		`max(b) by (x)`:                       "b has no label x",
		`vector(1)`:                           "it names no metric",
		`sum without (instance, z) (a_total)`: "a_total has no label z",
	} {
		if got := strings.Join(s.check(expr), "; "); got != want {
			t.Errorf("%s: %q, want %q", expr, got, want)
		}
	}
}

// expression is a PromQL query from docs/monitoring. The field text is the dashboard legend or the
// alert text for the query, and may refer to labels of the query's result.
type expression struct{ where, expr, text string }

func alertRules(t *testing.T) (all []expression) {
	t.Helper()
	file, err := os.Open("../../docs/monitoring/alerts.yaml")
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	var rules struct {
		Groups []struct {
			Name  string
			Rules []struct {
				Alert, Expr, For string
				Labels           map[string]string
				Annotations      struct{ Summary, Description string }
			}
		}
	}
	d := yaml.NewDecoder(file)
	d.KnownFields(true)
	if err := d.Decode(&rules); err != nil {
		t.Fatal(err)
	}
	section := regexp.MustCompile(`See docs/\S+\.md#[a-z-]+$`) // the tests of package cmd check that it exists
	for _, g := range rules.Groups {
		for _, r := range g.Rules {
			if r.Annotations.Summary == "" || !section.MatchString(r.Annotations.Description) {
				t.Errorf("%s: it needs a summary, and a description that ends with a section of a page in docs", r.Alert)
			}
			all = append(all, expression{r.Alert, r.Expr, r.Annotations.Summary + r.Annotations.Description})
		}
	}
	return all
}

func dashboardQueries(t *testing.T) (all []expression) {
	t.Helper()
	text, err := os.ReadFile("../../docs/monitoring/dashboard.json")
	if err != nil {
		t.Fatal(err)
	}
	var dashboard struct {
		Panels []struct {
			Title   string
			Targets []struct{ Expr, LegendFormat string }
		}
	}
	if err := json.Unmarshal(text, &dashboard); err != nil {
		t.Fatal(err)
	}
	for _, p := range dashboard.Panels {
		for _, q := range p.Targets {
			all = append(all, expression{"panel " + p.Title, q.Expr, q.LegendFormat})
		}
	}
	return all
}

// shownLabel matches a label in a legend or in the text of an alert.
var shownLabel = regexp.MustCompile(`\{\{ ?(?:\$labels\.)?([a-z]\w*) ?\}\}`)

// The alert rules and the dashboard use only existing metrics and labels.
func TestMonitoringUsesRealMetrics(t *testing.T) {
	t.Parallel()
	expressions := append(alertRules(t), dashboardQueries(t)...)
	if len(expressions) < 30 {
		t.Fatalf("only %d expressions were found", len(expressions))
	}
	c := newCluster(t, manifest{})
	c.start()
	c.run("pub", "jobs", "one")
	c.run("reset", "group", "workers", "--topic", "jobs", "--to", "earliest")
	eventually(t, 10*time.Second, "the metrics are there", func() error {
		s := series{}
		err := s.scrape(c.url("/metrics"))
		for _, name := range c.names {
			err = errors.Join(err, s.scrape(c.nodeURL(name, "/metrics")))
		}
		for _, e := range expressions {
			for _, wrong := range s.check(e.expr) {
				err = errors.Join(err, fmt.Errorf("%s: %s: %s", e.where, e.expr, wrong))
			}
			for _, m := range shownLabel.FindAllStringSubmatch(e.text, -1) {
				if !strings.Contains(e.expr, "by (") {
					continue // without "by (...)", the result keeps all labels of the metric
				}
				if !regexp.MustCompile(`by \([^)]*\b` + m[1] + `\b`).MatchString(e.expr) {
					err = errors.Join(err, fmt.Errorf("%s: %s: the result has no label %s", e.where, e.expr, m[1]))
				}
			}
		}
		return err
	})
}
