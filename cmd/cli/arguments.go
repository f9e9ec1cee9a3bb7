package cli

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/wire"
)

// elsewhere maps commands that users know from other tools to a hint about what to use in wiberctl.
// The tools are kubectl, docker compose, kcat, redis-cli and Kafka's command-line tools.
var elsewhere = byName(map[string]string{
	"annotate, label":           `"wiberctl edit" and "wiberctl patch" change labels and annotations`,
	"api-resources":             `"wiberctl get" shows clusters, nodes, topics, groups, faults and events`,
	"attach":                    `"wiberctl logs -f NODE" follows the output of a node`,
	"autoscale":                 `"wiberctl scale --replicas N" changes the number of nodes`,
	"cat, read, xrange":         `"wiberctl history TOPIC" prints the messages of a topic`,
	"chaos, fault, inject":      `"wiberctl create fault ACTION NODE" injects a fault`,
	"faults":                    `"wiberctl get faults" lists the faults`,
	"heal":                      `"wiberctl delete faults --all" heals all faults`,
	"cluster-info, info":        `"wiberctl status" shows the cluster and its nodes`,
	"consume, subscribe, xread": `"wiberctl sub TOPIC" reads messages`,
	"cordon":                    `"wiberctl stop NODE" stops a node until "wiberctl start NODE"`,
	"debug":                     `"wiberctl describe node NODE" and "wiberctl logs NODE" show what a node does`,
	"drain":                     `"wiberctl stop NODE" drains and stops a node`,
	"exec":                      `a node is a process, not a container; "wiberctl logs NODE" shows its output`,
	"grep, search":              `"wiberctl history TOPIC --grep TEXT" finds messages`,
	"groups":                    `"wiberctl get groups" lists the consumer groups`,
	"list, ls":                  `"wiberctl get topics" and "wiberctl get nodes" list what exists`,
	"monitor":                   `"wiberctl events -w" shows what happens in the cluster`,
	"nodes, ps":                 `"wiberctl get nodes" lists the nodes`,
	"set":                       `"wiberctl patch", "wiberctl edit" and "wiberctl apply" change clusters and topics`,
	"ping":                      `"wiberctl status" shows whether the nodes answer`,
	"port-forward":              `"wiberctl get nodes -o wide" shows the ports of the nodes`,
	"produce, publish, xadd":    `"wiberctl pub TOPIC TEXT" publishes messages`,
	"replace":                   `"wiberctl apply -f FILE" replaces clusters and topics`,
	"rm":                        `"wiberctl delete" deletes clusters and topics`,
	"stats":                     `"wiberctl top" shows what the nodes use`,
	"tail":                      `"wiberctl sub TOPIC" follows a topic, "wiberctl logs -f NODE" the output of a node`,
	"topic":                     `"wiberctl create topic NAME" creates a topic, "wiberctl get topics" lists them`,
	"topics":                    `"wiberctl get topics" lists the topics`,
	"uncordon":                  `"wiberctl start NODE" starts a node that was stopped`,
	"xlen":                      `"wiberctl get topic TOPIC" shows how many messages a topic has`,
})

// byName returns a copy of advice in which each key that lists several names, such as "list, ls",
// is split into one entry per name.
func byName(advice map[string]string) map[string]string {
	all := map[string]string{}
	for names, text := range advice {
		for name := range strings.SplitSeq(names, ", ") {
			all[name] = text
		}
	}
	return all
}

// suggestCommand adds a hint to cobra's error about an unknown command, if the map "elsewhere" has
// a hint for that command.
func suggestCommand(err error) error {
	if err == nil {
		return nil
	}
	var word string
	if n, _ := fmt.Sscanf(err.Error(), "unknown command %q for", &word); n == 1 && elsewhere[word] != "" {
		return fmt.Errorf("unknown command %q: %s", word, elsewhere[word])
	}
	return err
}

// flagsElsewhere has hints for flags that a command does not have, but that users may try because
// they know them from other tools or commands. Each key has the form "command flag", and the value
// says what to use instead.
var flagsElsewhere = byName(map[string]string{
	"create --replicas, create --replication-factor":       "every node holds every topic",
	"create --retention":                                   "use --retention-age, --retention-bytes or --retention-messages",
	"create -p":                                            "use --partitions N",
	"down -v, down --volumes":                              "use --purge-data to delete the nodes' data",
	"events -f, events --follow":                           "use -w to follow the events",
	"history --from-beginning":                             "history begins at the first message",
	"history --json, sub --json":                           "use -o json",
	"history --offset":                                     "use TOPIC@OFFSET for one message, or --from OFFSET",
	"history --since, sub --last, sub --since, sub --tail": "use --from, as in --from 10m",
	"history --tail":                                       "use --last N",
	"history -f, history --follow":                         `use "wiberctl sub TOPIC" to follow a topic`,
	"history -i, history --ignore-case":                    "to ignore case, use --grep '(?i)TEXT'",
	"history -t, pub -t, sub -t":                           "the topic is the first argument",
	"pub -f, pub --file, pub -l":                           "to publish the lines of a file, use pub TOPIC - < FILE",
	"pub -k":                                               "use --key KEY",
	"sub --from-beginning":                                 "use --from earliest",
	"sub --grep":                                           `use "wiberctl history TOPIC --grep TEXT" to search`,
	"sub --key":                                            `use "wiberctl history TOPIC --key KEY" to search`,
	"sub --offset":                                         "use --from OFFSET",
	"sub -f, sub --follow":                                 "sub always follows",
	"sub -n":                                               "use --from, as in --from 10m, or --limit N",
})

// suggestFlag adds a hint to the error about an unknown flag. The hint comes from flagsElsewhere.
// If that map has none for the flag, the parameter advice is the hint.
func suggestFlag(cmd *cobra.Command, err error, advice string) error {
	var unknown *pflag.NotExistError
	if !errors.As(err, &unknown) {
		return err
	}
	flag := "--" + unknown.GetSpecifiedName()
	if unknown.GetSpecifiedShortnames() != "" {
		flag = flag[1:]
	}
	if advice = cmp.Or(flagsElsewhere[cmd.Name()+" "+flag], advice); advice == "" {
		return err
	}
	return fmt.Errorf("%w; %s", err, advice)
}

// arguments returns a validator for the number of arguments, which must be in the range from
// "least" to "most". tooFew and tooMany are the error messages for a number outside that range.
func arguments(least, most int, tooFew, tooMany string) cobra.PositionalArgs {
	return func(_ *cobra.Command, args []string) error {
		switch {
		case len(args) < least:
			return errors.New(tooFew)
		case len(args) > most:
			return fmt.Errorf("%s, not %q", tooMany, strings.Join(args, " "))
		}
		return nil
	}
}

// parsed returns a validator that parses the arguments with parse and stores the result in *to.
func parsed[T any](to *T, parse func(args []string) (T, error)) cobra.PositionalArgs {
	return func(_ *cobra.Command, args []string) (err error) {
		*to, err = parse(args)
		return err
	}
}

// noArguments returns an error if there are arguments. If the command has a flag that the user
// probably meant, such as -f, the error suggests it.
func noArguments(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	for _, f := range []struct{ flag, noun, written string }{
		{"filename", "a file", "-f"}, {"id", "the node", "--id"}, {"node", "the node", "--node"},
	} {
		if cmd.Flags().Lookup(f.flag) != nil {
			return fmt.Errorf("use %s for %s: %s %s %s%s", f.written, f.noun, cmd.Name(), f.written, args[0], previewFlags(cmd))
		}
	}
	return fmt.Errorf("%s takes no arguments, not %q", cmd.Name(), strings.Join(args, " "))
}

// flagError rewrites pflag's error about a missing or invalid flag value, so that the message says
// which kind of value is expected.
func flagError(err error) error {
	var missing *pflag.ValueRequiredError
	if errors.As(err, &missing) {
		noun, _ := pflag.UnquoteUsage(missing.GetFlag())
		return fmt.Errorf("--%s needs a value: --%s %s", missing.GetFlag().Name, missing.GetFlag().Name, strings.ToUpper(noun))
	}
	var invalid *pflag.InvalidValueError
	if !errors.As(err, &invalid) {
		return err
	}
	// A flag of type "func" has its own parse function, whose error already says what is expected.
	if invalid.GetFlag().Value.Type() == "func" {
		return fmt.Errorf("--%s: %w", invalid.GetFlag().Name, invalid.Unwrap())
	}
	want := map[string]string{
		"int":      "a whole number",
		"int64":    "a whole number",
		"uint64":   "a whole number, 0 or more",
		"bool":     "true or false",
		"duration": "a duration with its unit, such as 500ms, 30s or 5m",
	}[invalid.GetFlag().Value.Type()]
	if want == "" {
		return err
	}
	return fmt.Errorf("--%s %s: must be %s", invalid.GetFlag().Name, invalid.GetValue(), want)
}

// readTime converts a local date or time to RFC 3339. It takes the time zone from the parameter
// "now", and also the date if text has only a time of day. Text in any other format is returned
// unchanged.
//
// If past is set, it is an error if text has only a time of day and that time is later than now.
// The user may have meant yesterday.
func readTime(text string, now time.Time, past bool) (string, error) {
	for _, layout := range []string{"2006-01-02T15:04:05", "2006-01-02 15:04:05", "2006-01-02T15:04", "2006-01-02 15:04", "2006-01-02"} {
		if t, err := time.ParseInLocation(layout, text, now.Location()); err == nil {
			return t.Format(time.RFC3339Nano), nil
		}
	}
	for _, layout := range []string{"15:04:05", "15:04"} {
		t, err := time.Parse(layout, text)
		if err != nil {
			continue
		}
		at := time.Date(now.Year(), now.Month(), now.Day(), t.Hour(), t.Minute(), t.Second(), t.Nanosecond(), now.Location())
		if past && at.After(now) {
			return "", fmt.Errorf("%s is in the future; for another day, add the date, as in \"%s %s\"", text, now.AddDate(0, 0, -1).Format(time.DateOnly), text)
		}
		return at.Format(time.RFC3339Nano), nil
	}
	return text, nil
}

// position parses the value of a flag, such as --from, as a position in a topic. A relative time
// always refers to the past, because there are no messages in the future. So "10m" means the same
// as "-10m".
func position(flag, value string, now time.Time) (wire.Position, error) {
	if value == "" {
		return wire.Position{}, nil
	}
	text, err := readTime(value, now, flag == "--from")
	if err != nil {
		return wire.Position{}, fmt.Errorf("%s: %w", flag, err)
	}
	text = v1alpha1.ExpandDays(text)
	if _, err := strconv.ParseUint(text, 10, 64); err != nil {
		if back, err := time.ParseDuration(text); err == nil && back >= 0 {
			return wire.Position{Kind: wire.BackInTime, Back: back}, nil
		}
	}
	p, refused := wire.ParsePosition(text)
	if refused != nil {
		return p, fmt.Errorf("%s: %s", flag, refused.Text)
	}
	return p, nil
}
