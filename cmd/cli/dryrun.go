package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// dryRunValues maps each word that --dry-run accepts to its meaning, as in kubectl.
var dryRunValues = map[string]string{"none": "none", "client": "client", "server": "server", "false": "none", "true": "client"}

// dryRunFlag adds the flag --dry-run, which means "client" without a value. The command must validate
// the value with checkDryRun.
func dryRunFlag(cmd *cobra.Command, value *string, help string) {
	cmd.Flags().StringVar(value, "dry-run", "none", "`none|client|server`: "+help)
	cmd.Flags().Lookup("dry-run").NoOptDefVal = "client"
	complete(cmd, "dry-run", oneOf("none", "client", "server"))
}

func checkDryRun(value string) error {
	if !slices.Contains([]string{"none", "client", "server"}, value) {
		return fmt.Errorf("--dry-run must be none, client or server, not %q", value)
	}
	return nil
}

// dryRunSuffix returns what follows a result such as "created" for a value of --dry-run.
func dryRunSuffix(value string) string {
	if value == "none" {
		return ""
	}
	return " (" + value + " dry run)"
}

// previewFlags returns those flags of the command line that keep a command from changing anything,
// each after a space. An error that suggests another command line must repeat them.
func previewFlags(cmd *cobra.Command) (text string) {
	cmd.Flags().Visit(func(f *pflag.Flag) {
		if f.Name == "dry-run" || f.Name == "plan" {
			text += strings.TrimSuffix(" --"+f.Name+"="+f.Value.String(), "=true")
		}
	})
	return text
}

// optionalValues prepares a command line for pflag, which takes a flag's optional value only after
// "=", and takes any word as a required value. It makes every --dry-run accept the same values, also
// as in "--dry-run server". It returns an error where pflag would turn a dry run into a real one, or
// delete data that the user meant to keep.
func optionalValues(root *cobra.Command, args []string) ([]string, error) {
	cmd, _, err := root.Find(args)
	if err != nil {
		return args, nil // cobra reports the unknown command
	}
	var result []string
	for i := 0; i < len(args); i++ {
		arg, next := args[i], ""
		if arg == "--" {
			return append(result, args[i:]...), nil
		}
		if i+1 < len(args) {
			next = args[i+1]
		}
		name, value, hasValue := strings.Cut(arg, "=")
		switch flag := lookUpFlag(cmd, name); {
		case flag == nil:
		case flag.Name == "dry-run":
			isBool := flag.Value.Type() == "bool"
			if !hasValue && !isBool && dryRunValues[next] != "" {
				value = next
				i++
			}
			if meaning := dryRunValues[value]; meaning != "" && isBool {
				arg = fmt.Sprint(name, "=", meaning != "none")
			} else if meaning != "" {
				arg = name + "=" + meaning
			}
		case hasValue:
		case flag.NoOptDefVal == "" && i+1 < len(args):
			if other, _, _ := strings.Cut(next, "="); (other == "--dry-run" || other == "--plan") && lookUpFlag(cmd, other) != nil {
				return nil, usage(cmd, fmt.Errorf("%s needs a value, but is followed by %s", name, next))
			}
			result, arg = append(result, arg), next
			i++
		case next == "false" && (flag.Name == "purge-data" || flag.Name == "allow-data-loss"):
			return nil, usage(cmd, fmt.Errorf("%s takes no separate value: omit it, or write %[1]s=false", name))
		}
		result = append(result, arg)
	}
	return result, nil
}

// lookUpFlag returns the flag that a word such as --filename or -f names, or nil.
func lookUpFlag(cmd *cobra.Command, word string) *pflag.Flag {
	if name, ok := strings.CutPrefix(word, "--"); ok {
		return cmd.Flag(name)
	}
	if letter, ok := strings.CutPrefix(word, "-"); ok && len(letter) == 1 {
		if flag := cmd.Flags().ShorthandLookup(letter); flag != nil {
			return flag
		}
		return cmd.InheritedFlags().ShorthandLookup(letter)
	}
	return nil
}
