package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/topics/client"
	"github.com/wiber/wiber/topics/wire"
)

const (
	// pubInFlight limits how many messages pub may have sent without having handled their outcomes
	// yet, for example by printing their receipts.
	pubInFlight = 8192
	// unanswered is the maximum number of sent messages that are waiting for a response. The
	// cluster remembers only this many receipts per producer. Staying within that limit ensures
	// that a retried message still gets a receipt with its offset.
	unanswered = 1000
	// leaderTimeout is how long a node waits for a leader before it returns an error. The client
	// gives up on a silent node after client.Options.Stall. leaderTimeout is shorter than the
	// default of that option, so that the client does not mistake a waiting node for a dead one.
	leaderTimeout = 4 * time.Second
	// pubDeadline is how long a publish is retried.
	pubDeadline = time.Minute
)

// pubFlags are the flags of pub.
type pubFlags struct {
	key, id   string
	headers   []string
	count     int
	json      bool
	quiet     bool
	raw       bool
	stripCR   bool
	tombstone bool
	// separator separates the key and the value of a line. If it is empty, lines have no key.
	separator string

	hasKey, hasID, hasSeparator bool
}

// pubCommand publishes a text, or the lines of standard input.
func (a *app) pubCommand() *cobra.Command {
	var f pubFlags
	cmd := &cobra.Command{
		Use:   "pub TOPIC[/PARTITION] [TEXT|-]",
		Short: "Publish messages",
		Long: `Publishes TEXT, or with - each line of standard input, and prints a receipt for each
message. Lines end with LF: a CR is part of the message unless --strip-cr is set, an empty
line is an empty message, and the last line needs no LF. Put -- before a TEXT that begins
with -, as in pub temperatures -- -5. If standard input is a pipe or a file, - may be
left out.

A byte order mark is skipped, and UTF-16 is converted to UTF-8, without the CR of its line
ends; --raw turns both off. With --key-separator and --json, blank lines are skipped. If
standard input is a file, all its lines are checked before the first is published.

If standard input is a file and the output is a terminal, pub shows its progress and a
summary instead of the receipts, as with -q. Use --quiet=false to see the receipts.

With --key-separator, each line consists of a key, the separator and the value: with
--key-separator : the line "table-7:two coffees" has the key table-7. The key ends at the
first separator, and a line without a separator is an error. '\t' is a tab.

With --json, each line of standard input is a message as "history -o json" prints it. Its
key, id, headers and value are published. Its topic, partition, offset, time and all other
fields that the cluster sets are ignored. A topic stores an id only once within its
dedupWindow: pub reports the lines that are not stored for that reason, publishes the
others, and exits with an error. To store all of them, publish to a topic with
dedupWindow: 0s.

pub sends messages without waiting for the previous ones to be acknowledged. Each is
stored once and in order within its partition, even if a node dies. While a topic gets
more partitions, only messages with the same key stay in order. If a message is refused,
or it is unknown whether it was stored, pub stops with an error that names the line. It
does not stop if the topic already has a message with the same id.`,
		Example: `  wiberctl pub orders 'two coffees' --key table-7
  wiberctl pub prices --key tea --tombstone
  seq 1000 | wiberctl pub numbers - -q
  wiberctl pub orders - --key-separator : < orders.txt
  wiberctl history orders -o json | wiberctl pub copy --json -q`,
		Args:              func(_ *cobra.Command, args []string) error { return f.arguments(args, a.stdin) },
		ValidArgsFunction: a.completeTopic,
		Annotations:       map[string]string{outputsKey: "json"},
		RunE: func(cmd *cobra.Command, args []string) error {
			f.hasKey, f.hasID = cmd.Flags().Changed("key"), cmd.Flags().Changed("id")
			f.hasSeparator = cmd.Flags().Changed("key-separator")
			if f.tombstone {
				args = append(args, "")
			}
			fromStdin := f.fromStdin(cmd, args)
			m, err := f.message(args[0], fromStdin)
			if err != nil {
				return usage(cmd, err)
			}
			if fromStdin && a.output == "" && !cmd.Flags().Changed("quiet") {
				f.quiet = isRegularFile(a.stdin) && isTerminal(a.stdout.w)
			}
			var next func() (numbered, error)
			if !fromStdin {
				m.Value = []byte(args[1])
				next = repeat(m, f.count)
			} else if next, err = f.input(cmd.Context(), m, a.stdin, func(text string) { a.warn([]string{text}) }); err != nil {
				return err
			}
			if err := a.pub(cmd.Context(), f, args[0], next, fromStdin); err != nil {
				return err
			}
			if st, err := os.Stat(args[len(args)-1]); !fromStdin && err == nil && st.Mode().IsRegular() {
				a.warn([]string{fmt.Sprintf("%[1]s was published as a text; to publish the lines of that file, use pub %[2]s - < %[1]s", args[1], args[0])})
			}
			return nil
		},
	}
	cmd.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		advice := "put -- before a text that begins with -, as in pub temperatures -- -5"
		return usage(cmd, suggestFlag(cmd, flagError(err), advice))
	})
	flags := cmd.Flags()
	flags.StringVar(&f.key, "key", "", "the `key` of the messages; messages with the same key go to the same partition")
	flags.StringVarP(&f.separator, "key-separator", "K", "", "split each line of standard input into key and value at this `text`")
	flags.StringVar(&f.id, "id", "", "the `id` of the message; messages with the same id are stored only once within the topic's dedupWindow (default 10m)")
	flags.StringArrayVar(&f.headers, "header", nil, "a header, as `name=value`; may be repeated")
	flags.IntVar(&f.count, "count", 1, "publish TEXT `N` times")
	flags.BoolVar(&f.tombstone, "tombstone", false, "publish a null value instead of TEXT; in a compacted topic, it deletes the key")
	flags.BoolVar(&f.json, "json", false, "read messages with key, id and headers from standard input, a JSON object per line")
	flags.BoolVar(&f.stripCR, "strip-cr", false, "remove the CR at the end of each line, as in files from Windows")
	flags.BoolVar(&f.raw, "raw", false, "publish the bytes of each line unchanged, even if they look like a byte order mark or UTF-16")
	flags.BoolVarP(&f.quiet, "quiet", "q", false, "print a summary instead of a receipt for each message")
	complete(cmd, "key-separator", cobra.NoFileCompletions)
	nodesFlag(cmd)
	return cmd
}

// arguments checks that there is a topic, and a text or an input.
func (f *pubFlags) arguments(args []string, stdin io.Reader) error {
	switch {
	case len(args) == 0:
		return errors.New("specify a topic and a text: pub TOPIC TEXT")
	case f.tombstone && (len(args) > 1 || f.json):
		return errors.New("--tombstone has no value: remove TEXT and --json")
	case f.tombstone:
	case len(args) == 1 && !f.json && isDevice(stdin):
		return fmt.Errorf("specify what to publish: pub %s TEXT, or pub %s - for the lines of standard input", args[0], args[0])
	case len(args) == 3 && args[1] == "-":
		return fmt.Errorf("- reads standard input: pub %s - < %s", args[0], args[2])
	case len(args) > 2:
		return fmt.Errorf("a text of several words needs quotes: pub %s '%s'", args[0], strings.Join(args[1:], " "))
	}
	return nil
}

// isDevice reports whether r is a terminal or /dev/null. With such an input, a missing text is a
// mistake, and pub would wait or publish nothing.
func isDevice(r io.Reader) bool {
	file, ok := r.(*os.File)
	if !ok {
		return false
	}
	info, err := file.Stat()
	return err != nil || info.Mode()&os.ModeCharDevice != 0
}

// fromStdin reports whether the messages come from standard input. The argument "-" normally
// selects standard input, but after "--" it is the text to publish.
func (f *pubFlags) fromStdin(cmd *cobra.Command, args []string) bool {
	dash := cmd.ArgsLenAtDash()
	return len(args) == 1 || args[1] == "-" && (dash < 0 || dash > 1)
}

// message checks the flags and returns a message with the topic, key, id and headers that the
// command line specifies. All published messages start as copies of it.
func (f *pubFlags) message(topic string, fromStdin bool) (client.Message, error) {
	m := client.Message{Topic: topic}
	switch {
	case f.count < 1:
		return m, errors.New("--count must be 1 or more")
	case f.json && !fromStdin:
		return m, errors.New("--json reads messages from standard input and takes no TEXT")
	case f.json && (f.hasKey || f.hasID || len(f.headers) > 0):
		return m, errors.New("--json reads keys, ids and headers from standard input: remove --key, --id and --header")
	case f.hasSeparator && f.tombstone:
		return m, errors.New("--tombstone deletes one key and does not read standard input: use --key instead of --key-separator")
	case f.hasSeparator && !fromStdin:
		return m, errors.New("--key-separator only applies to standard input: use --key for the key of a TEXT")
	case f.hasSeparator && (f.json || f.hasKey):
		return m, errors.New("--key-separator cannot be used with --key or --json")
	case f.hasSeparator && f.separator == "":
		return m, errors.New("--key-separator is empty")
	case (f.raw || f.stripCR) && !fromStdin:
		return m, errors.New("--raw and --strip-cr only apply to standard input")
	case fromStdin && f.count > 1:
		return m, errors.New("--count cannot be used with standard input")
	case fromStdin && f.hasID:
		return m, errors.New("--id cannot be used with standard input: only the first line would be stored")
	case f.count > 1 && f.hasID:
		return m, errors.New("--id cannot be used with --count: only the first message would be stored")
	case f.tombstone && !f.hasKey:
		return m, errors.New("--tombstone needs --key")
	case f.hasID && f.id == "":
		return m, errors.New("--id is empty")
	}
	m.Null = f.tombstone
	if f.hasKey {
		m.Key = []byte(f.key)
	}
	if f.hasID {
		m.ID = []byte(f.id)
	}
	for _, h := range f.headers {
		name, value, ok := strings.Cut(h, "=")
		if !ok || name == "" {
			return m, fmt.Errorf("--header %q is not of the form name=value", h)
		}
		m.Headers = append(m.Headers, wire.Header{Name: []byte(name), Value: []byte(value)})
	}
	return m, nil
}

// published is the summary that -q prints.
type published struct {
	Messages   int     `json:"messages"`
	Duplicates int     `json:"duplicates"`
	Seconds    float64 `json:"seconds"`
}

// pub publishes the messages that next returns and prints the receipts. Another goroutine reads and
// sends the messages. After an error pub does not wait for that goroutine, because it may be
// blocked reading from a terminal.
func (a *app) pub(ctx context.Context, f pubFlags, topic string, next func() (numbered, error), fromStdin bool) error {
	c, q, err := a.dial(ctx, "", client.Options{WindowMessages: unanswered, Timeout: leaderTimeout, Deadline: pubDeadline})
	if err != nil {
		return err
	}
	defer c.Close()
	producer, err := c.Producer(client.ProducerOptions{})
	if err != nil {
		return err
	}
	defer producer.Close()
	q.producer, q.limit = producer, pubDeadline

	start := a.clock.Mono()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	noun := "message"
	if fromStdin {
		noun = "line"
	}
	out := send(ctx, producer, next)

	sum := published{}
	p := &printer{out: a.stdout, format: a.output}
	lines := copied{}
	several := fromStdin || f.count > 1
	refused := 0
	watched := several && isTerminal(a.stderr) && !isTerminal(a.stdin)
	var bar *progress
	// Show a progress line only if no receipts are printed to the terminal, because receipts
	// already show the progress.
	if watched && (f.quiet || !isTerminal(a.stdout.w)) {
		bar = &progress{w: a.stderr, clock: a.clock, start: start, what: noun + "s acknowledged"}
		defer bar.clear()
	}
	take := func(r outcome) error {
		if f.json {
			r.Err = lines.check(&r)
		}
		switch {
		case several && isDuplicateID(r.Err):
			if refused++; refused <= refusedShown {
				bar.clear()
				fmt.Fprintf(a.stderr, "%s %d: %v\n", noun, r.number, r.Err)
			}
		case r.Err != nil:
			r.Err = q.explain(ctx, r.Err)
			return outcomeError(r, noun, several, out.behind(ctx, producer))
		default:
			sum.Messages++
			if r.Receipt.Duplicate {
				sum.Duplicates++
			}
			if !f.quiet {
				p.receipt(&r.Receipt)
			}
		}
		<-out.tokens
		return nil
	}
	look := func() {
		bar.clear()
		q.look(ctx, sum.Messages, len(out.tokens) > 0)
		bar.show(sum.Messages)
	}
	if err := out.drain(ctx, a.clock, take, look); err != nil {
		return err
	}
	// Write out the buffered receipts, so that they appear before any text on standard error.
	a.stdout.flush()
	if ctx.Err() != nil {
		return fmt.Errorf("interrupted: %ss acknowledged: %d, sent with unknown outcome: %d", noun, sum.Messages, len(out.tokens))
	}
	if out.err != nil {
		err := q.explain(ctx, out.err)
		if several && out.at > 0 {
			err = fmt.Errorf("%s %d: %w", noun, out.at, err)
		}
		return fmt.Errorf("%w; %ss acknowledged: %d", err, noun, sum.Messages)
	}
	bar.clear()
	elapsed := a.clock.Mono() - start
	sum.Seconds = elapsed.Seconds()
	if f.quiet {
		err = printPublished(a.stdout, topic, sum, a.output)
	} else if watched && elapsed >= progressAfter {
		err = printPublished(a.stderr, topic, sum, "")
	}
	if err != nil {
		return err
	}
	if f.tombstone {
		if compacted, err := everCompacted(ctx, c, topic); err == nil && !compacted {
			a.warn([]string{fmt.Sprintf("topic %s is not compacted, so the tombstone is stored as a null value and deletes nothing", topic)})
		}
	}
	if refused > 0 {
		return fmt.Errorf("%ss not stored because of duplicate ids: %d; all others are acknowledged", noun, refused)
	}
	return nil
}

// refusedShown is the maximum number of errors that pub prints for messages with duplicate ids.
// Further such errors are only counted.
const refusedShown = 10

// isDuplicateID reports whether a message was refused because of its id. pub continues after such
// an error.
func isDuplicateID(err error) bool {
	return errors.Is(err, client.ErrReused) || errors.Is(err, errRepeated)
}

// sending is the state that the two goroutines of pub share. One sends the messages, and the other
// handles their outcomes.
type sending struct {
	tokens chan struct{} // holds a token for each sent message whose outcome is not yet handled
	// resultc delivers the outcomes in order. It has the same capacity as tokens, so sending to it
	// never blocks. It is never closed.
	resultc chan outcome
	endc    chan struct{} // closed when the last outcome is in resultc
	// err is the reason why sending ended early. If producer.Send returned the error, the field
	// "at" holds the number of the message that failed, counted from 1. For other errors, "at" is
	// 0. Both fields may be read only after endc is closed.
	err error
	at  int
}

// send starts a goroutine that calls next repeatedly and sends each message that it returns. The
// goroutine stops at io.EOF, after an error, or when ctx ends.
func send(ctx context.Context, producer *client.Producer, next func() (numbered, error)) *sending {
	out := &sending{
		tokens:  make(chan struct{}, pubInFlight),
		resultc: make(chan outcome, pubInFlight),
		endc:    make(chan struct{}),
	}
	go func() {
		defer close(out.endc)
		out.err = out.run(ctx, producer, next)
		// Keep the error of Flush only if ctx has ended. Any other error means that a message failed,
		// and that message's outcome already reports the failure.
		if err := producer.Flush(ctx); ctx.Err() != nil && out.err == nil {
			out.err = err
		}
	}()
	return out
}

// run sends the messages that next returns. When next returns io.EOF, run returns nil.
func (out *sending) run(ctx context.Context, producer *client.Producer, next func() (numbered, error)) error {
	for {
		m, err := next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		select {
		case out.tokens <- struct{}{}:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		id, number := string(m.ID), m.number
		if err := producer.Send(ctx, m.Message, func(r client.Result) { out.resultc <- outcome{r, id, number} }); err != nil {
			out.at = number
			return err
		}
	}
}

// drain calls take for each outcome. It returns when all outcomes are handled, when take returns an
// error, or when ctx ends. While it runs, it also calls look periodically.
func (out *sending) drain(ctx context.Context, clock timesvc.Clock, take func(outcome) error, look func()) error {
	ticker := clock.NewTicker(quietFor / 4)
	defer ticker.Stop()
	for ended := false; !ended || len(out.resultc) > 0; {
		select {
		case r := <-out.resultc:
			if err := take(r); err != nil {
				return err
			}
		case <-ticker.C():
			look()
		case <-ctx.Done(): // do not wait for the sender, which may be blocked reading input
			ended = true
		case <-out.endc:
			ended = true
		}
	}
	return nil
}

// behind waits for the outcomes of the messages sent after a failed one. It returns how many of
// them were or may have been stored.
func (out *sending) behind(ctx context.Context, producer *client.Producer) (stored int) {
	_ = producer.Flush(ctx)
	for len(out.resultc) > 0 {
		r := <-out.resultc
		var e *client.PublishError
		if r.Err == nil || errors.As(r.Err, &e) && e.Class == wire.Unknown {
			stored++
		}
	}
	return stored
}

// outcomeError returns the error of a failed message. If pub was publishing several messages, the
// error also tells the user which message failed and what happened to the others. All earlier
// messages are acknowledged, because outcomes arrive in order. The argument behind is the number of
// later messages that may have been stored.
func outcomeError(r outcome, noun string, several bool, behind int) error {
	if !several {
		return r.Err
	}
	before := fmt.Sprintf("the %d before it are acknowledged", r.N-1)
	if r.N == 1 && strings.Contains(r.Err.Error(), "is compacted") { // scripts may match the text for other topics
		before = "nothing was published before it"
	}
	err := fmt.Errorf("%s %d: %w; %s", noun, r.number, r.Err, before)
	if behind > 0 {
		err = fmt.Errorf("%w, and %d after it may have been stored: check the topic before you send them again", err, behind)
	}
	return err
}

// printPublished prints the summary.
func printPublished(w io.Writer, topic string, sum published, format string) error {
	if format == "json" {
		return json.NewEncoder(w).Encode(sum)
	}
	elapsed := time.Duration(sum.Seconds * float64(time.Second)).Round(time.Millisecond)
	_, err := fmt.Fprintf(w, "%d messages published to %s in %s, %d of them duplicates\n", sum.Messages, topic, elapsed, sum.Duplicates)
	return err
}
