package cli

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/client"
	"github.com/wiber/wiber/topics/wire"
)

// subCommand prints new messages.
func (a *app) subCommand() *cobra.Command {
	var from, group string
	var limit uint64
	var order string
	var maxDelay time.Duration
	cmd := &cobra.Command{
		Use:   "sub TOPIC[,TOPIC…|PATTERN]",
		Short: "Print new messages until Ctrl-C",
		Long: `Prints messages as they are published, until Ctrl-C. In a pattern, * matches one word
between dots, and > matches all remaining words. The topic does not have to exist yet. If
a node dies, sub continues with another one and neither misses nor repeats a message. It
keeps retrying while no node can be reached.

With --order time, the messages of all topics and partitions are sorted by their
timestamps. sub delays a message while an older one may still arrive, but not longer than
--max-delay. Older messages that arrive after that are marked late.

With --group, all subscribers with the same group name share the partitions, and take over
when one of them exits. The group remembers which messages were printed, or read from a pipe,
and continues after them. A new group starts at the earliest message; "wiberctl reset group"
changes that. This uses the Kafka port, so messages have the time of their creation instead of
a timestamp.`,
		Example: `  wiberctl sub orders --from earliest
  wiberctl sub 'sensors.*.temperature,alerts' -o json
  wiberctl sub orders,payments --order time --max-delay 500ms
  wiberctl sub jobs --group workers`,
		Args:              arguments(1, 1, "specify a topic: sub TOPIC", "separate several topics with commas, as in sub orders,payments"),
		ValidArgsFunction: a.completeTopic,
		Annotations:       map[string]string{outputsKey: messageOutputs},
		RunE: func(cmd *cobra.Command, args []string) error {
			begin, err := position("--from", from, a.clock.Now())
			if err != nil {
				return usage(cmd, err)
			}
			options := client.SubscribeOptions{From: begin, Limit: limit}
			switch byTime := order == "time"; {
			case !byTime && order != "offset":
				err = fmt.Errorf("--order %s: must be offset or time", order)
			case !byTime && cmd.Flags().Changed("max-delay"):
				err = errors.New("--max-delay needs --order time")
			case maxDelay <= 0 || maxDelay > wire.MaxMaxDelay:
				err = fmt.Errorf("--max-delay %v: must be greater than 0 and at most %v", maxDelay, wire.MaxMaxDelay)
			case byTime:
				options.ByTime, options.MaxDelay = true, maxDelay
			}
			if err != nil {
				return usage(cmd, err)
			}
			if cmd.Flags().Changed("group") {
				return a.subGroup(cmd, args[0], group, options)
			}
			return a.whileRead(cmd.Context(), func(ctx context.Context) error { return a.sub(ctx, args[0], options) })
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&from, "from", "", "the `position` to start at: earliest, latest, an offset, a time, or a relative time such as -10m (default latest)")
	flags.StringVar(&order, "order", "offset", "the `order` of messages: offset (each partition by itself) or time (all of them merged)")
	flags.DurationVar(&maxDelay, "max-delay", wire.DefaultMaxDelay, "with --order time: delay a message for at most this `duration`")
	flags.Uint64Var(&limit, "limit", 0, "exit after `N` messages")
	flags.StringVar(&group, "group", "", "share the messages with the other members of the consumer group with this `name`")
	complete(cmd, "group", a.completeName(v1alpha1.KindGroup))
	complete(cmd, "order", oneOf("offset", "time"))
	nodesFlag(cmd)
	return cmd
}

// sub prints messages until ctx ends. That is the normal way to stop, so sub then returns nil.
func (a *app) sub(ctx context.Context, topics string, options client.SubscribeOptions) error {
	c, q, err := a.dial(ctx, "", client.Options{Timeout: math.MaxInt64}) // retry until ctx ends, even if no node is running yet
	if ctx.Err() != nil {
		return nil
	}
	if err != nil {
		return err
	}
	defer c.Close()
	options.Expired = a.printGap
	s := c.Subscribe(ctx, topics, options)
	defer s.Close()

	answered := q.soon(ctx)
	s.Begin()
	answered()
	running, stop := context.WithCancel(context.WithoutCancel(ctx))
	var background sync.WaitGroup
	defer background.Wait()
	defer stop()
	background.Go(func() { a.printMissing(running, c, topics) })
	p := &printer{out: a.stdout, format: a.output, tombstones: newTombstones(ctx, c)}
	for s.Next() {
		p.message(s.Message())
	}
	if ctx.Err() != nil {
		return nil
	}
	return inFlags(s.Err())
}

// printGap prints which messages have expired before they were read.
func (a *app) printGap(g client.Gap) {
	// Write out the buffered messages, so that they appear before the notice about the gap.
	a.stdout.flush()
	fmt.Fprintln(a.stderr, g)
}

// printMissing tells the user which of the requested topics do not exist yet. A subscription waits
// for such topics, so a misspelled name would otherwise go unnoticed.
func (a *app) printMissing(ctx context.Context, c *client.Client, topics string) {
	names := strings.Split(topics, ",")
	found, err := c.Topics(ctx, names...)
	if err != nil {
		return // the subscription reports the error
	}
	for _, name := range names {
		want, err := wire.ParsePattern(name)
		switch {
		case err != nil || slices.ContainsFunc(found, func(t wire.TopicLine) bool { return want.MatchesName(t.Topic) }):
		case want.IsPattern():
			fmt.Fprintf(a.stderr, "no topic matches %s yet; waiting for one\n", name)
		default:
			fmt.Fprintf(a.stderr, "topic %s does not exist yet; waiting for it\n", want.Name)
		}
	}
}
