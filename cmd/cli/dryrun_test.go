package cli

import (
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/wiber/wiber/timesvc"
)

func testRoot() *cobra.Command {
	clock := timesvc.NewSystem(timesvc.Skew{})
	return (&app{stdout: newOutput(io.Discard, clock), stderr: io.Discard, clock: clock}).root()
}

func TestOptionalValuesOfFlags(t *testing.T) {
	for line, want := range map[string]string{ // the value of --dry-run and the arguments, or the error
		"apply --dry-run -f x":                     "client []",
		"apply -f x --dry-run":                     "client []",
		"apply --dry-run server -f x":              "server []",
		"--dry-run none apply -f x":                "none []",
		"apply --dry-run=true -f x":                "client []",
		"apply --dry-run false -f x":               "none []",
		"create topic --dry-run orders":            "client [topic orders]",
		"restore --dry-run monday":                 "client [monday]",
		"restore --dry-run client monday":          "client [monday]",
		"restore -- --dry-run client":              "none [--dry-run client]",
		"migrate --dry-run old":                    "client [old]",
		"reset group g --dry-run=server":           "true [group g]",
		"reset group g --dry-run=none":             "false [group g]",
		"reset group --dry-run server":             "true [group server]",
		"rollout finish --dry-run=client":          "true []",
		"migrate --data-root --dry-run=client old": "--data-root needs a value, but is followed by --dry-run=client",
		"apply -f --dry-run":                       "-f needs a value, but is followed by --dry-run",
		"delete cluster c --purge-data false":      `--purge-data takes no separate value: omit it, or write --purge-data=false`,
		"delete topic t --allow-data-loss false":   `--allow-data-loss takes no separate value: omit it, or write --allow-data-loss=false`,
	} {
		root := testRoot()
		args, err := optionalValues(root, strings.Fields(line))
		got, _, _ := strings.Cut(fmt.Sprint(err), "\n")
		if err == nil {
			cmd, rest, err := root.Find(args)
			if err != nil {
				t.Fatal(err)
			}
			if err := cmd.ParseFlags(rest); err != nil {
				t.Fatalf("%s: %v", line, err)
			}
			got = fmt.Sprint(cmd.Flag("dry-run").Value, " ", cmd.Flags().Args())
		}
		if got != want {
			t.Errorf("%s: got %s, want %s", line, got, want)
		}
	}
}
