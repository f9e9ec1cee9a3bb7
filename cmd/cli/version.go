package cli

import (
	"fmt"
	"regexp"
	"runtime"
	"runtime/debug"
	"strings"

	"github.com/spf13/cobra"
)

// number is the version under development. It is released by tagging a commit with v0.1.0.
const number = "0.1.0"

// pseudoVersion matches the version that Go gives a commit without a tag.
var pseudoVersion = regexp.MustCompile(`[.-]\d{14}-([0-9a-f]{12})(\+dirty)?$`)

// versionOf returns the semantic version of a build: 0.1.0 for a build of the tagged release, and
// 0.1.0-dev+COMMIT for a build of a commit without a tag.
func versionOf(info *debug.BuildInfo) string {
	if info == nil {
		return number + "-dev"
	}
	module := info.Main.Version
	commit := pseudoVersion.FindStringSubmatch(module)
	switch {
	case commit != nil:
		return number + "-dev+" + commit[1] + strings.Replace(commit[2], "+", ".", 1)
	case strings.HasPrefix(module, "v"):
		return module[1:]
	}
	return number + "-dev"
}

// version returns the version of this program.
func version() string {
	info, _ := debug.ReadBuildInfo()
	return versionOf(info)
}

// versionText is the output of "wiberctl version" and "wiberctl --version".
func versionText() string {
	return fmt.Sprintf("wiberctl %s (%s, %s/%s)\n", version(), runtime.Version(), runtime.GOOS, runtime.GOARCH)
}

// versionCommand prints the version.
func (a *app) versionCommand() *cobra.Command {
	return &cobra.Command{
		Use:         "version",
		Short:       "Print the version of this program",
		Args:        noArguments,
		Annotations: map[string]string{outputsKey: "json"},
		RunE: func(*cobra.Command, []string) error {
			if a.output == "json" {
				return printJSON(a.stdout, map[string]string{
					"version": version(), "go": runtime.Version(), "platform": runtime.GOOS + "/" + runtime.GOARCH,
				})
			}
			fmt.Fprint(a.stdout, versionText())
			return nil
		},
	}
}
