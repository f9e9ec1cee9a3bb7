package cli

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/wiber/wiber/cmd/internal/apiclient"
	"github.com/wiber/wiber/controller/apiserver"
	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// logOptions are the flags of logs.
type logOptions struct {
	follow     bool
	previous   bool
	all        bool
	timestamps bool
	tail       int
	since      string
}

// logsCommand prints the logs of nodes.
func (a *app) logsCommand() *cobra.Command {
	var o logOptions
	cmd := &cobra.Command{
		Use:   "logs [NODE]",
		Short: "Print the log of a node, or of all nodes",
		Long: `Prints the log of a node's current process or, if the node is down, of its last one. -p
prints the log of the last process that exited, whether or not the node has restarted
since; its last line shows how the process exited.

--since includes the logs of earlier processes, and -f those of new ones; a line marks
each restart. -f continues after a restart of the controller.

A node on another machine sends its log itself. While it is down, read its log on that
machine.

Without a name it prints the logs of all nodes, merged by time, with the name of the
node in front of each line. With -f, lines appear as they are written. On a terminal
the names are coloured, unless NO_COLOR is set.`,
		Example: `  wiberctl logs -f                    # all nodes
  wiberctl logs n2 -n 20
  wiberctl logs n2 -f --since 5m
  wiberctl logs n2 -p                 # why did it restart, or why is it down?
  wiberctl logs --since 10m           # what happened, also before restarts`,
		Args:              cobra.ArbitraryArgs,
		ValidArgsFunction: a.completeNode,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := o.check(args, a.clock.Now()); err != nil {
				return usage(cmd, err)
			}
			name := ""
			if len(args) > 0 {
				var err error
				if name, err = parseNode(args); err != nil {
					return usage(cmd, err)
				}
			}
			return a.whileRead(cmd.Context(), func(ctx context.Context) error { return a.logs(ctx, o, name) })
		},
	}
	flags := cmd.Flags()
	flags.BoolVarP(&o.follow, "follow", "f", false, "keep printing new lines, until Ctrl-C")
	flags.BoolVarP(&o.previous, "previous", "p", false, "print the log of the last process that exited")
	flags.BoolVar(&o.all, "all", false, "print the logs of all nodes; the default if no node is given")
	flags.BoolVar(&o.timestamps, "timestamps", false, "start every line with a time; a line without its own gets that of the previous line")
	flags.IntVarP(&o.tail, "tail", "n", -1, "only the last `N` lines, of each node; -1 for all")
	flags.StringVar(&o.since, "since", "", "only lines since this `time`, also of earlier processes: a time such as 10:00, or a relative time such as 5m or 2d")
	return cmd
}

func (o *logOptions) check(args []string, now time.Time) error {
	switch {
	case o.all && len(args) > 0:
		return errors.New("specify a node or --all, not both")
	case o.follow && o.previous:
		return errors.New("-f and -p cannot be used together: a process that has exited writes no new lines")
	case o.tail < -1:
		return errors.New("--tail must be a number of lines, or -1 for all")
	}
	if o.since == "" {
		return nil
	}
	text, err := readTime(o.since, now, true)
	var at time.Time
	if err == nil {
		at, err = proc.ParseLogSince(v1alpha1.ExpandDays(text), now)
	}
	if err != nil {
		return fmt.Errorf("--since: %w", err)
	}
	// Convert --since to an absolute time. A relative time would mean a later moment if the request
	// is sent again.
	o.since = at.UTC().Format(time.RFC3339Nano)
	return nil
}

func (o *logOptions) query(cluster string) url.Values {
	q := url.Values{}
	if o.follow {
		q.Set("follow", "1")
	}
	if o.previous {
		q.Set("previous", "true")
	}
	if o.tail >= 0 {
		q.Set("tail", strconv.Itoa(o.tail))
	}
	if o.since != "" {
		q.Set("since", o.since)
	}
	if cluster != "" {
		q.Set("cluster", cluster)
	}
	return q
}

// logs prints the log of one node, or of all nodes if name is empty.
func (a *app) logs(ctx context.Context, o logOptions, name string) error {
	s := a.controller()
	sources := []logSource{{name: name}}
	if name == "" {
		nodes, err := apiclient.List[v1alpha1.Node](ctx, s, "nodes", nil)
		if err != nil {
			return err
		}
		if len(nodes) == 0 {
			fmt.Fprintln(a.stderr, "No resources found.")
			return nil
		}
		sources = logSources(nodes, a.colours())
	}
	if !o.follow {
		return a.mergeLogs(ctx, o, sources)
	}
	return a.followLogs(ctx, s, o, sources, name == "")
}

// addedEvery is how often "logs -f" looks for nodes that were added.
const addedEvery = 2 * time.Second

// followLogs prints logs until all of them have ended. With all, it adds those of new nodes.
func (a *app) followLogs(ctx context.Context, s *apiclient.Client, o logOptions, sources []logSource, all bool) error {
	k := newKeeper(s, a.stderr)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	endedc := make(chan error)
	var errs []error
	seen, running := map[logSource]bool{}, 0
	follow := func(sources []logSource) {
		for _, from := range sources {
			if id := (logSource{name: from.name, cluster: from.cluster, uid: from.uid}); !seen[id] {
				seen[id] = true
				running++
				go func() { endedc <- a.followLog(ctx, k, o, from) }()
			}
		}
	}
	tick := a.clock.NewTicker(addedEvery)
	defer tick.Stop()
	for follow(sources); running > 0; {
		select {
		case err := <-endedc:
			running, errs = running-1, append(errs, err)
			if err != nil && apiclient.RefusalCode(err) == 0 {
				cancel()
			}
		case <-tick.C():
			if all {
				nodes, _ := apiclient.List[v1alpha1.Node](ctx, s, "nodes", nil) // followLog reports a lost connection
				follow(logSources(nodes, a.colours()))
			}
		}
	}
	return errors.Join(errs...)
}

// logSource is the log of a node.
type logSource struct {
	name, cluster string
	uid           string // tells a node from a removed one of the same name
	prefix        string // printed before each line
}

func (l *logSource) path() string { return "/nodes/" + url.PathEscape(l.name) + "/logs" }

// followLog prints a log until ctx ends. After a lost connection it resumes at the time of the last
// line and skips the lines that were already printed.
func (a *app) followLog(ctx context.Context, k *apiclient.Keeper, o logOptions, from logSource) error {
	var at resumePoint
	open := func() (io.ReadCloser, error) {
		query := o.query(from.cluster)
		at.resume(query)
		return k.Client.Open(ctx, from.path(), query)
	}
	return k.Keep(ctx, open, func(body io.Reader) error {
		defer a.stdout.flush() // so that the lines appear before the message about a lost connection
		lines := newLogLines(body)
		for {
			line, err := lines.next()
			if err != nil {
				return err // even io.EOF means a broken stream, because a followed log never ends
			}
			if at.printed(line) {
				continue
			}
			a.printLog(o, from, line, lines.at)
			if string(line) == apiserver.NodeDeletedLine {
				return apiclient.Stop(nil)
			}
		}
	})
}

// resumePoint is the position in a log after the last printed line.
type resumePoint struct {
	last  time.Time // the timestamp of the last line that had one
	since [][]byte  // the lines printed from the first line with that timestamp onwards
	// After a reconnect, the controller sends the lines in the field "since" a second time. The
	// field "again" counts how many of them have arrived so far. It becomes -1 when the first new
	// line arrives.
	again int
}

// maxResumeLines is the maximum number of lines in resumePoint.since. It limits memory use.
const maxResumeLines = 1000

// resume changes query so that the log continues at p.
func (p *resumePoint) resume(query url.Values) {
	p.again = -1
	if p.last.IsZero() {
		return
	}
	p.again = 0
	query.Del("tail")
	query.Del("since")
	query.Set("resume", p.last.UTC().Format(time.RFC3339Nano))
}

// printed reports whether a line was already printed before a reconnect. If not, it records the
// line as printed.
func (p *resumePoint) printed(line []byte) bool {
	if p.again >= 0 {
		if p.again < len(p.since) && bytes.Equal(p.since[p.again], line) {
			p.again++
			return true
		}
		if p.again < len(p.since) && bytes.HasPrefix(line, []byte("--- ")) {
			// A line that starts with "--- " marks a restart of the node. The controller is still
			// resending lines that were printed before the reconnect, so this marker is old too.
			// Skip it.
			return true
		}
		p.again = -1
	}
	if at, ok := proc.LineTime(line); ok && !at.Equal(p.last) {
		p.last, p.since = at, p.since[:0]
	}
	if !p.last.IsZero() && len(p.since) < maxResumeLines && !bytes.HasPrefix(line, []byte("--- ")) {
		p.since = append(p.since, slices.Clone(line))
	}
	return false
}

// logSources returns a logSource for each node. Its prefix has the node's name and, if there are
// several clusters, also the cluster's name.
func logSources(nodes []v1alpha1.Node, colours bool) (sources []logSource) {
	several := slices.ContainsFunc(nodes, func(n v1alpha1.Node) bool { return n.Namespace != nodes[0].Namespace })
	for i := range nodes {
		n := &nodes[i]
		name := "[" + n.Name + "]"
		if several {
			name = "[" + n.Namespace + "/" + n.Name + "]"
		}
		if colours {
			name = fmt.Sprintf("\x1b[%dm%s\x1b[0m", nameColours[i%len(nameColours)], name)
		}
		sources = append(sources, logSource{name: n.Name, cluster: n.Namespace, uid: n.UID, prefix: name + " "})
	}
	return sources
}

// nameColours are the ANSI colour codes for the node names in front of log lines: cyan, yellow,
// green, magenta, blue.
var nameColours = []int{36, 33, 32, 35, 34}

// mergeLogs prints the existing lines of the logs, merged by time. A line without a timestamp is
// printed directly after the previous line of the same log.
func (a *app) mergeLogs(ctx context.Context, o logOptions, sources []logSource) error {
	type reading struct {
		logSource
		*logLines
		line []byte // the next line; nil at the end
	}
	advance := func(r *reading) (err error) {
		if r.line, err = r.next(); err != nil && !errors.Is(err, io.EOF) {
			return fmt.Errorf("read the log of node %s: %w", r.name, err)
		}
		return nil
	}
	var open []*reading
	for _, from := range sources {
		body, err := a.controller().Open(ctx, from.path(), o.query(from.cluster))
		if code := apiclient.RefusalCode(err); from.prefix != "" && (code == http.StatusNotFound || code == http.StatusServiceUnavailable) {
			// The logs of all nodes were requested, and this node has no log, or it is on another
			// machine and is down. Report that, and continue with the other nodes.
			printError(a.stderr, err)
			continue
		}
		if err != nil {
			return err
		}
		defer body.Close()
		r := &reading{logSource: from, logLines: newLogLines(body)}
		if err := advance(r); err != nil {
			return err
		}
		open = append(open, r)
	}
	for {
		open = slices.DeleteFunc(open, func(r *reading) bool { return r.line == nil })
		if len(open) == 0 {
			return nil
		}
		next := slices.MinFunc(open, func(x, y *reading) int { return x.at.Compare(y.at) })
		a.printLog(o, next.logSource, next.line, next.at)
		if err := advance(next); err != nil {
			return err
		}
	}
}

// logLines splits a log into lines. A line that is longer than the buffer is returned in parts.
type logLines struct {
	r  *bufio.Reader
	at time.Time // the timestamp of the last line that had one
}

func newLogLines(r io.Reader) *logLines { return &logLines{r: bufio.NewReaderSize(r, 128<<10)} }

// next returns the next line without its line break, or io.EOF at the end. The line is valid only
// until the next call.
func (l *logLines) next() ([]byte, error) {
	line, err := l.r.ReadSlice('\n')
	if err != nil && !errors.Is(err, bufio.ErrBufferFull) && (len(line) == 0 || !errors.Is(err, io.EOF)) {
		return nil, err
	}
	if at, ok := proc.LineTime(line); ok {
		l.at = at
	}
	return bytes.TrimSuffix(line, []byte("\n")), nil
}

// printLog prints a line of a log. The parameter "at" is the line's timestamp. For a line without a
// timestamp, it is the last timestamp before that line.
func (a *app) printLog(o logOptions, from logSource, line []byte, at time.Time) {
	b := []byte(from.prefix)
	if o.timestamps {
		if _, ok := proc.LineTime(line); ok && bytes.HasPrefix(line, []byte("time=")) {
			_, line, _ = bytes.Cut(line, []byte(" "))
		}
		if at.IsZero() {
			b = append(b, "<unknown> "...)
		} else {
			b = at.UTC().AppendFormat(b, "2006-01-02T15:04:05.000Z07:00 ")
		}
	}
	a.stdout.print(append(append(b, line...), '\n'))
}
