package cli

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"regexp"
	"regexp/syntax"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/wiber/wiber/topics/client"
	"github.com/wiber/wiber/topics/wire"
)

// historyTimeout is how long history and backup wait for a node's response.
const historyTimeout = 10 * time.Second

// historyFlags are the flags of history.
type historyFlags struct {
	from, until, read, node string
	last, limit             uint64
	reverse                 bool
	key, grep               string
}

// historyCommand prints the messages of a topic.
func (a *app) historyCommand() *cobra.Command {
	var f historyFlags
	cmd := &cobra.Command{
		Use:   "history TOPIC[/PARTITION][@OFFSET]",
		Short: "Print the messages of a topic",
		Long: `Prints the messages of a topic and exits. To follow new messages, use sub.

--from and --until take earliest, latest, an offset, a time such as 10:00,
"2026-11-22 10:00" or 2026-11-22T10:00:00Z, or a relative time such as 10m or 2d. A time
without a zone is local time. The range includes the message at --from but not the one at
--until. Messages of several partitions are merged by time. An offset needs a partition,
as in orders/3.

If --limit ends the output early, a line on standard error shows how to continue: with
--from, or with --until if you used --reverse.

With --key or --grep it searches the whole range, and prints only the messages with that
key, or whose value matches the regular expression. --last and --limit then count matching
messages. To search a single partition, specify it, as in orders/3.

With @OFFSET, as in receipts, it prints that one message, or fails if it has expired or
was compacted.`,
		Example: `  wiberctl history orders --last 10
  wiberctl history orders/3 --from 100 --until 200 -o json
  wiberctl history orders/3@42
  wiberctl history orders --key table-7 --grep coffee --from -2h
  wiberctl history orders --node n2 --read local -o value`,
		Args:              historyArguments,
		ValidArgsFunction: a.completeTopic,
		Annotations:       map[string]string{outputsKey: messageOutputs},
		RunE: func(cmd *cobra.Command, args []string) error {
			topic, err := f.place(args[0])
			if err != nil {
				return usage(cmd, err)
			}
			options, err := f.options(a.clock.Now())
			if err != nil {
				return usage(cmd, err)
			}
			match, err := matching(f.key, cmd.Flags().Changed("key"), f.grep)
			if err != nil {
				return usage(cmd, err)
			}
			return a.whileRead(cmd.Context(), func(ctx context.Context) error { return a.history(ctx, topic, f.node, options, match) })
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&f.from, "from", "", "the `position` to start at (default earliest)")
	flags.StringVar(&f.until, "until", "", "the `position` to end before (default the end)")
	flags.Uint64VarP(&f.last, "last", "n", 0, "only the newest `N` messages; 0 for all")
	flags.Uint64Var(&f.limit, "limit", 0, "at most `N` messages; 0 for all")
	flags.StringVar(&f.key, "key", "", "only messages with this `key`")
	flags.StringVar(&f.grep, "grep", "", "only messages whose value matches this regular `expression`, as in grep")
	flags.BoolVar(&f.reverse, "reverse", false, "newest first")
	flags.StringVar(&f.read, "read", "linearizable", "the consistency `level` of the read: linearizable, session or local")
	a.nodeFlag(cmd, &f.node, "read from the node with this `id`")
	complete(cmd, "key", cobra.NoFileCompletions)
	complete(cmd, "grep", cobra.NoFileCompletions)
	complete(cmd, "read", oneOf("linearizable", "session", "local"))
	nodesFlag(cmd)
	return cmd
}

// historyArguments checks that there is one topic.
func historyArguments(cmd *cobra.Command, args []string) error {
	if len(args) == 2 {
		if _, err := strconv.ParseUint(args[1], 10, 63); err == nil {
			return fmt.Errorf("an offset goes behind @: history %s@%s", args[0], args[1])
		}
	}
	return arguments(1, 1, "specify a topic: history TOPIC", "one topic at a time")(cmd, args)
}

// place parses an argument of the form TOPIC or TOPIC@OFFSET and returns the topic. If there is an
// offset, place also changes f to select only the message at that offset.
func (f *historyFlags) place(text string) (topic string, err error) {
	topic, offset, one := strings.Cut(text, "@")
	if !one {
		return topic, nil
	}
	if f.from != "" || f.until != "" || f.last > 0 {
		return "", fmt.Errorf("%s is a single message: remove --from, --until and --last", text)
	}
	n, err := strconv.ParseUint(offset, 10, 63)
	if err != nil {
		return "", fmt.Errorf("%q is not an offset, as in %s@42", offset, topic)
	}
	f.from = offset
	f.until = strconv.FormatUint(n+1, 10)
	f.limit = 0
	return topic, nil
}

// options returns the options for the client.
func (f *historyFlags) options(now time.Time) (client.HistoryOptions, error) {
	options := client.HistoryOptions{Last: f.last, Limit: f.limit, Reverse: f.reverse}
	var err error
	if options.From, err = position("--from", f.from, now); err != nil {
		return options, err
	}
	if options.Until, err = position("--until", f.until, now); err != nil {
		return options, err
	}
	consistency, refused := wire.ParseConsistency(f.read)
	if refused != nil {
		return options, fmt.Errorf("--read: %s", refused.Text)
	}
	options.Read = consistency
	return options, nil
}

// history prints each message as soon as it arrives, so that memory use does not grow with the
// number of messages.
func (a *app) history(ctx context.Context, topic, node string, options client.HistoryOptions, match func(*wire.Message) bool) error {
	c, q, err := a.dial(ctx, node, client.Options{Timeout: historyTimeout, OnlyNodes: node != ""})
	if err != nil {
		return err
	}
	defer c.Close()
	q.limit = historyTimeout
	answered := q.soon(ctx)
	defer answered()
	s := &search{client: c, topic: topic, match: match, heard: answered}
	options.Expired = a.printGap
	limit := options.Limit
	if match != nil && options.Last > 0 {
		if options, err = s.newest(ctx, options); err != nil {
			return inFlags(err)
		}
	}
	p := &printer{out: a.stdout, format: a.output, tombstones: newTombstones(ctx, c)}
	printed, next, err := s.each(ctx, options, p.message)
	a.stdout.flush() // so that the output appears before the notes on standard error
	if err == nil && printed == 0 && match == nil && isOneOffset(options) {
		if compacted, _ := everCompacted(ctx, c, topic); compacted {
			return fmt.Errorf("%s@%d was compacted: a later message has replaced it, or its key was deleted", topic, options.From.Offset)
		}
	}
	switch {
	case err != nil:
		return inFlags(err)
	case limit > 0 && printed == limit:
		flag := "--from"
		if options.Reverse {
			flag = "--until"
		}
		fmt.Fprintf(a.stderr, "limit reached; continue with %s %s\n", flag, next)
	case printed > 0 || a.output != "":
	case match != nil:
		fmt.Fprintln(a.stderr, "No messages match. --key compares the whole key; --grep searches the values, and (?i) before the text ignores case.")
	default:
		fmt.Fprintln(a.stderr, "No messages found.")
	}
	return nil
}

// isOneOffset reports whether o selects one offset. A node refuses one that has expired, or
// has not been written yet.
func isOneOffset(o client.HistoryOptions) bool {
	return o.From == wire.OffsetPosition(o.From.Offset) && o.Until == wire.OffsetPosition(o.From.Offset+1)
}

// search finds messages in the history of a topic. The messages are filtered in wiberctl. Filtering
// on the node would not be faster, because most of the time is spent reading them.
//
// Even a search for one key reads all partitions. Messages with the same key can be in several
// partitions if partitions were added or a publisher chose the partition.
type search struct {
	client *client.Client
	topic  string
	match  func(*wire.Message) bool // selects the messages; if nil, all messages match
	heard  func() bool              // called for each message that arrives
}

// matching returns the filter for --key and --grep, or nil if all messages match. In the
// expression, ^ and $ also match at line breaks.
func matching(key string, hasKey bool, expression string) (func(*wire.Message) bool, error) {
	if !hasKey && expression == "" {
		return nil, nil
	}
	value, err := regexp.Compile("(?m)" + expression)
	if err != nil {
		var wrong *syntax.Error
		if errors.As(err, &wrong) {
			err = fmt.Errorf("%s: %s", wrong.Code, strings.TrimPrefix(wrong.Expr, "(?m)"))
		}
		return nil, fmt.Errorf("--grep: %w; put \\ before characters such as ( [ and * to find them", err)
	}
	wantKey := []byte(key)
	return func(m *wire.Message) bool {
		return (!hasKey || m.Key != nil && bytes.Equal(m.Key, wantKey)) && value.Match(m.Value)
	}, nil
}

// each calls the function take for every matching message. It returns the number of these messages,
// and the position at which a later read can continue.
func (s *search) each(ctx context.Context, options client.HistoryOptions, take func(*wire.Message)) (n uint64, next wire.Position, err error) {
	limit := options.Limit
	if s.match != nil {
		// Apply the limit in the loop below. The node would also count messages that do not match.
		options.Limit = 0
	}
	h := s.client.History(ctx, s.topic, options)
	defer h.Close()
	for h.Next() {
		s.heard()
		if s.match != nil && !s.match(h.Message()) {
			continue
		}
		take(h.Message())
		if n++; s.match != nil && n == limit {
			next, err = h.Place()
			return n, next, err
		}
	}
	return n, h.End().Next, h.Err()
}

// newest returns options that select the newest N matching messages, where N is options.Last. The
// node cannot select them, because it would also count messages that do not match. If the messages
// are to be printed oldest first, newest reads backwards from the end of the range to find the
// first one to print.
func (s *search) newest(ctx context.Context, options client.HistoryOptions) (client.HistoryOptions, error) {
	last := options.Last
	options.Last = 0
	if !options.Reverse {
		back := options
		back.Reverse, back.Limit = true, last
		n, begin, err := s.each(ctx, back, func(*wire.Message) {})
		if err != nil {
			return options, err
		}
		if n == last {
			options.From = begin
		}
	}
	if options.Limit == 0 || last < options.Limit {
		options.Limit = last
	}
	return options, nil
}
