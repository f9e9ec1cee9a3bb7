package promises

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// This file has the lists that a running program provides.

var (
	helpCommand = regexp.MustCompile(`(?m)^  ([a-z][a-z-]*) +[A-Z]`)
	helpAliases = regexp.MustCompile(`(?m)^Aliases:\n  (.*)`)
	helpFlag    = regexp.MustCompile(`(?m)^  (?:(-\w), |    )(--[\w-]+)`)
)

// commands lists the command at path, the commands below it, and their aliases and flags.
func (c *cluster) commands(path ...string) []string {
	name := strings.Join(append([]string{"wiberctl"}, path...), " ")
	_, help, _ := strings.Cut(c.run(append(slices.Clone(path), "--help")...), "Usage:\n")
	items := []string{"command " + name}
	for _, aliases := range submatches(helpAliases, help) {
		for alias := range strings.SplitSeq(aliases, ", ") {
			items = append(items, "command "+name[:strings.LastIndex(name, " ")+1]+alias)
		}
	}
	// A literal first argument, as in "get nodes|topics", is a command to the user.
	for _, words := range submatches(regexp.MustCompile(`(?m)^  `+name+` ([a-z|]+) `), strings.Split(help, "\n\n")[0]) {
		for word := range strings.SplitSeq(words, "|") {
			items = append(items, "command "+name+" "+word)
		}
	}
	for _, flag := range helpFlag.FindAllStringSubmatch(help, -1) {
		items = append(items, "flag "+name+" "+flag[2])
		if flag[1] != "" {
			items = append(items, "flag "+name+" "+flag[1]+" for "+flag[2])
		}
	}
	if strings.Contains(help, name+" [command]") {
		for _, sub := range submatches(helpCommand, help) {
			if sub != "wiberctl" {
				items = append(items, c.commands(append(slices.Clone(path), sub)...)...)
			}
		}
	}
	return items
}

// settings lists the keys of the settings file, which the error for an unknown key names.
func (c *cluster) settings() (items []string) {
	file := filepath.Join(c.dir, "settings.yaml")
	check(c.t, os.WriteFile(file, []byte("unknown: 1\n"), 0o600))
	cmd := c.command(context.Background(), "get", "nodes")
	cmd.Env = append(cmd.Env, "WIBER_CONFIG="+file)
	out, _ := cmd.CombinedOutput()
	_, keys, ok := strings.Cut(strings.TrimSpace(string(out)), "the keys are ")
	if !ok {
		c.t.Fatalf("the error for an unknown setting does not list the keys: %s", out)
	}
	for key := range strings.SplitSeq(keys, ", ") {
		items = append(items, "setting "+key)
	}
	return items
}

var (
	usageVerb     = regexp.MustCompile(`^HELP ([A-Z]+)((?: <\S+)*)(.*)`)
	usageOption   = regexp.MustCompile(`([a-z]+(?:\.<name>)?)=|\[([a-z]+)\]`)
	pathWildcards = regexp.MustCompile(`\{[a-z.]+\}`)
)

// verbs lists the verbs and options of the text protocol that HELP names and the node accepts.
func (c *cluster) verbs() (items []string) {
	for _, line := range c.say("HELP\n") {
		usage := usageVerb.FindStringSubmatch(line)
		if usage == nil {
			continue
		}
		verb := usage[1]
		if verb != "QUIT" && strings.Contains(c.say(verb + "\n")[0], "UNKNOWN_VERB") {
			continue
		}
		items = append(items, "verb "+verb)
		// An option that is given twice is refused too, but with another error than an unknown one.
		refusal := func(option string) string {
			request := fmt.Sprintf("%s%s %s=1 %[3]s=1\n1\n", verb, strings.Repeat(" 1", len(strings.Fields(usage[2]))), option)
			return c.say(request)[0]
		}
		syntax, _, _ := strings.Cut(usage[3], ": ")
		for _, match := range usageOption.FindAllStringSubmatch(syntax, -1) {
			option := strings.NewReplacer("<", "", ">", "").Replace(match[1] + match[2])
			if refusal(option) != strings.ReplaceAll(refusal(unknownName), unknownName, option) {
				items = append(items, "verb "+verb+" "+option)
			}
		}
	}
	return items
}

// unknownName is not the name of any option or parameter.
const unknownName = "xyzzy"

// routes lists the methods that a server allows for each path, and which parameters they accept.
func (c *cluster) routes(server, address string, paths, params []string) (items []string) {
	for _, path := range paths {
		url := "http://" + address + pathWildcards.ReplaceAllString(strings.TrimSuffix(path, "{$}"), "0")
		resp, _ := c.request(http.MethodTrace, url)
		if resp.StatusCode != http.StatusMethodNotAllowed {
			continue
		}
		for method := range strings.SplitSeq(resp.Header.Get("Allow"), ", ") {
			route := fmt.Sprintf("route %s %s %s", server, method, path)
			items = append(items, route)
			// As with options, a parameter is given twice so that the request has no effect.
			refusal := func(param string) string {
				_, body := c.request(method, fmt.Sprintf("%s?%s=0&%[2]s=0", url, param))
				return body
			}
			unknown := refusal(unknownName)
			if !strings.Contains(unknown, unknownName) {
				continue // the route does not check its parameters
			}
			for _, param := range params {
				if refusal(param) != strings.ReplaceAll(unknown, unknownName, param) {
					items = append(items, route+"?"+param)
				}
			}
		}
	}
	return items
}

// kafkaRequests lists each version of each request that ApiVersions announces.
func (c *cluster) kafkaRequests() (items []string) {
	conn := c.dial("n1", kafkaPort)
	defer conn.Close()
	must(conn.Write(kmsg.NewRequestFormatter().AppendRequest(nil, &kmsg.ApiVersionsRequest{}, 1)))(c.t)
	var size uint32
	check(c.t, binary.Read(conn, binary.BigEndian, &size))
	body := must(io.ReadAll(io.LimitReader(conn, int64(size))))(c.t)
	var resp kmsg.ApiVersionsResponse
	check(c.t, resp.ReadFrom(body[4:])) // after the correlation id
	for _, api := range resp.ApiKeys {
		for version := api.MinVersion; version <= api.MaxVersion; version++ {
			items = append(items, fmt.Sprintf("kafka %s v%d", kmsg.NameForKey(api.ApiKey), version))
		}
	}
	return items
}

// submatches returns the first group of each match.
func submatches(re *regexp.Regexp, text string) (groups []string) {
	for _, match := range re.FindAllStringSubmatch(text, -1) {
		groups = append(groups, match[1])
	}
	return groups
}
