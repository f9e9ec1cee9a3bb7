package cli

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/wiber/wiber/cmd/internal/apiclient"
	"github.com/wiber/wiber/cmd/internal/scratch"
	"github.com/wiber/wiber/cmd/internal/verify"
	"github.com/wiber/wiber/cmd/internal/verify/history"
	verifyreport "github.com/wiber/wiber/cmd/internal/verify/report"
	"github.com/wiber/wiber/config"
	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/client"
)

// verifyFlags are the flags of verify.
type verifyFlags struct {
	verify.Options
	existing  bool
	bootstrap []string
	acks      string
	keep      string
	report    string
	tls       bool // --ca-file is given
}

const verifyHelp = `Checks that a cluster keeps its guarantees under faults. Clients publish and read while
nodes are killed, paused, cut off and slowed down. Then verify reads every replica, and
looks for lost, duplicated, reordered or diverged messages, stale reads, lost commits,
crashes, stuck clients and wrongly compacted keys.

By default it starts three nodes in a temporary folder, and removes them at the end.

  --existing   uses the controller's cluster. If that has spec.allowFaults, the faults
               affect all its clients, and all nodes are killed.
  --bootstrap  uses any Kafka cluster, with only Kafka clients and no faults: cause those
               yourself. It logs in with SASL/PLAIN only if WIBER_LOGIN=NAME:PASSWORD is set.
               It uses TLS with --ca-file, and for a login on another machine.

verify creates and deletes only topics and a group named wiber-verify-RANDOM*. Ctrl-C heals
the faults, and checks what has been recorded. The seed fixes the faults, not their timing.

The exit status is 0 for a pass and 1 for a violation. It is 2 if there is no verdict: after
an error, if nothing was acknowledged, if a replica could not be read, or if verify was to
inject faults and none took effect. A run with --bootstrap, or on a cluster that does not
allow faults, can pass without them.`

// verifyCommand checks the guarantees of a cluster.
func (a *app) verifyCommand() *cobra.Command {
	var f verifyFlags
	cmd := &cobra.Command{
		Use:   "verify",
		Short: "Check the guarantees of a cluster under faults",
		Long:  verifyHelp,
		Example: `  wiberctl verify
  wiberctl verify --duration 5m --seed 4711 --report run.html -o json
  wiberctl verify --existing --plays kill,partition
  wiberctl verify --bootstrap 127.0.0.1:9092 --acks 1`,
		Annotations: map[string]string{outputsKey: "json", errorStatusKey: "2"},
		Args:        noArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := f.check(cmd.Flags().Changed); err != nil {
				return usage(cmd, err)
			}
			if !cmd.Flags().Changed("seed") {
				f.Seed = 1 + rand.Uint64N(1_000_000)
			}
			f.tls = cmd.Flags().Changed(config.CAFile)
			return a.verify(cmd.Context(), &f)
		},
	}
	flags := cmd.Flags()
	flags.DurationVar(&f.Duration, "duration", time.Minute, "how long to run; the last play is completed")
	flags.Uint64Var(&f.Seed, "seed", 0, "the `number` that fixes the schedule of faults (default: random)")
	flags.IntVar(&f.Rate, "rate", 2000, "`messages` per second, of all publishers together")
	flags.StringSliceVar(&f.Plays, "plays", nil, "use only the plays with these `names`: "+strings.Join(verify.PlayNames(), ", "))
	flags.StringVar(&f.report, "report", "", "write a report with a timeline to this HTML `file`")
	flags.StringVar(&f.keep, "keep", "", "keep the logs and data of the temporary cluster in this `folder`")
	flags.BoolVar(&f.existing, "existing", false, "verify the controller's cluster")
	flags.StringSliceVar(&f.bootstrap, "bootstrap", nil, "verify the Kafka cluster with these `addresses`, as host:port,…")
	flags.StringVar(&f.acks, "acks", "all", "`all|1`: the acknowledgements that producers wait for, with --bootstrap")
	for _, name := range []string{"duration", "seed", "rate", "bootstrap"} {
		complete(cmd, name, cobra.NoFileCompletions)
	}
	complete(cmd, "plays", oneOf(verify.PlayNames()...))
	complete(cmd, "acks", oneOf("all", "1"))
	return cmd
}

// check validates the flags. given reports whether one is on the command line.
func (f *verifyFlags) check(given func(flag string) bool) error {
	foreign := given("bootstrap")
	for _, rule := range []struct {
		flag    string
		allowed bool
		why     string
	}{
		{"existing", !foreign || !f.existing, "cannot be used with --bootstrap"},
		{"plays", !foreign, "cannot be used with --bootstrap, which injects no faults"},
		{"seed", !foreign, "cannot be used with --bootstrap, which injects no faults"},
		{"acks", foreign, "needs --bootstrap"},
		{"keep", !foreign && !f.existing, "is only for the temporary cluster, not for --existing or --bootstrap"},
		{config.Server, f.existing, "needs --existing"},
		{config.Cluster, f.existing, "needs --existing"},
		{config.KeyFile, f.existing, "needs --existing"},
		{config.CAFile, f.existing || foreign, "needs --existing or --bootstrap"},
		{"plays", len(f.Plays) > 0, "must not be empty"},
		{"bootstrap", len(f.bootstrap) > 0, "must not be empty"},
		{"report", f.report != "", "must not be empty"},
		{"keep", f.keep != "", "must not be empty"},
	} {
		if given(rule.flag) && !rule.allowed {
			return fmt.Errorf("--%s %s", rule.flag, rule.why)
		}
	}
	if f.acks != "all" && f.acks != "1" {
		return fmt.Errorf("--acks %q: must be all or 1", f.acks)
	}
	for _, address := range f.bootstrap {
		host, digits, err := net.SplitHostPort(address)
		if port, _ := strconv.ParseUint(digits, 10, 32); err != nil || host == "" || port == 0 || port > 65535 {
			return fmt.Errorf("--bootstrap %q: must be host:port, such as 127.0.0.1:9092", address)
		}
	}
	return f.Check()
}

// verify makes a run, prints its result, and returns the exit status as an error.
func (a *app) verify(ctx context.Context, f *verifyFlags) error {
	if err := checkWritable(f.report); err != nil {
		return fmt.Errorf("--report: %w", err)
	}
	f.Kafka.Clock = a.clock
	f.Log.Progress = func(line string) { fmt.Fprintln(a.stderr, line) }
	f.Log.Warn = func(err error) { a.warn([]string{err.Error()}) }
	run := a.verifyScratch
	if f.existing {
		run = a.verifyExisting
	} else if len(f.bootstrap) > 0 {
		run = a.verifyKafka
	}
	record, err := run(ctx, f)
	if err != nil {
		return err
	}
	result := history.Check(record)
	write := verifyreport.Text
	if a.output == "json" {
		write = verifyreport.JSON
	}
	err = write(a.stdout, record, result)
	if f.report != "" {
		err = errors.Join(err, writeHTMLReport(f.report, record, result))
	}
	if result.Verdict == history.Pass {
		return err
	}
	if err != nil {
		printError(a.stderr, err)
	}
	return silentError{int(result.Verdict)}
}

// checkWritable returns an error if a file cannot be written, and leaves it as it is. The path may
// be empty.
func checkWritable(path string) error {
	if path == "" {
		return nil
	}
	_, missing := os.Lstat(path)
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	if missing != nil {
		defer os.Remove(path)
	}
	return file.Close()
}

func writeHTMLReport(path string, record *history.Record, result *history.Result) error {
	file, err := os.Create(path)
	if err != nil {
		return err
	}
	return errors.Join(verifyreport.HTML(file, record, result), file.Close())
}

// verifyScratch verifies a temporary cluster. It uses none of the user's settings.
func (a *app) verifyScratch(ctx context.Context, f *verifyFlags) (*history.Record, error) {
	object := scratch.DefaultCluster()
	object.Spec.SegmentSize = verify.SegmentBytes
	// On a slow machine, a node that is killed for making no progress would count as a crash.
	object.Spec.LivenessTimeout = new(v1alpha1.Duration)
	c, err := scratch.Start(ctx, scratch.Options{Replicas: 3, Cluster: object, Keep: f.keep, Clock: a.clock})
	if err != nil {
		return nil, err
	}
	defer func() {
		if err := c.Stop(); err != nil {
			f.Log.Warn(err)
		}
	}()
	api := *c.API
	api.Cluster = c.Name
	f.Target, f.KeepTopic, f.Kafka.Brokers = "a temporary cluster of 3 nodes", true, c.Brokers()
	f.announce()
	return verify.Run(ctx, &verify.Cluster{API: &api, Nodes: c.Nodes}, f.Options)
}

// verifyExisting verifies the controller's cluster, whose nodes must all be ready.
func (a *app) verifyExisting(ctx context.Context, f *verifyFlags) (*history.Record, error) {
	c := &verify.Cluster{API: a.controller(), Login: a.login}
	c.Dial = func(ctx context.Context, address string) (net.Conn, error) { return a.connect(ctx, "tcp", address) }
	nodes, err := apiclient.List[v1alpha1.Node](ctx, c.API, "nodes", nil)
	if err == nil {
		nodes, err = nodesOfOneCluster(nodes)
	}
	if err != nil {
		return nil, err
	}
	for i, n := range nodes {
		if !v1alpha1.IsConditionTrue(n.Status.Conditions, v1alpha1.NodeReady) {
			return nil, fmt.Errorf(`node %[1]s is not ready, and verify reads every replica; see "wiberctl why node %[1]s"`, n.Name)
		}
		nodes[i].Spec.NodeSpec = n.Listening()
		c.Nodes = append(c.Nodes, n.Listening())
	}
	c.API.Cluster = nodes[0].Namespace
	text, err := a.client(nodeAddresses(nodes, ""), client.Options{})
	if err != nil {
		return nil, err
	}
	defer text.Close()
	if err := checkAccess(ctx, text); err != nil {
		return nil, err
	}
	f.Target = fmt.Sprintf("cluster %s at %s", c.API.Cluster, c.API.Base)
	f.Kafka.Brokers, f.Kafka.Dial = kafkaAddresses(c.Nodes), a.newKafkaRoutes(ctx, text, c.Nodes).dial
	f.announce()
	return verify.Run(ctx, c, f.Options)
}

func (f *verifyFlags) announce() {
	f.Log.Progress(fmt.Sprintf("verifying %s for %s, seed %d", f.Target, f.Duration, f.Seed))
}

// verifyKafka verifies the cluster in --bootstrap.
func (a *app) verifyKafka(ctx context.Context, f *verifyFlags) (record *history.Record, err error) {
	if f.Kafka.Dial, err = a.foreignDial(f.tls); err != nil {
		return nil, err
	}
	f.Target, f.Kafka.Brokers = "the Kafka cluster at "+strings.Join(f.bootstrap, ","), f.bootstrap
	f.Log.Progress(fmt.Sprintf("verifying %s for %s, acks=%s", f.Target, f.Duration, f.acks))
	return verify.RunKafka(ctx, f.Options, f.acks == "1")
}

// foreignDial returns the dial function for a Kafka cluster that the user has named. It never uses
// app.login, the key or the settings file, because their passwords are for Wiber's cluster.
func (a *app) foreignDial(withCAFile bool) (access.DialFunc, error) {
	var name, password string
	if a.settings.From(config.Login) == "WIBER_LOGIN" {
		login, err := a.settings.Login()
		if err != nil {
			return nil, err
		}
		name, password, _ = strings.Cut(login, ":")
	}
	trusted := trust{advice: "specify the certificate of its authority with --ca-file"}
	if withCAFile {
		path, err := a.settings.CAFile()
		if err == nil {
			trusted, err = trustFile(path)
		}
		if err != nil {
			return nil, err
		}
		trusted.advice = "check that " + path + " has the certificate of its authority"
	}
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
		defer cancel()
		conn, err := new(net.Dialer).DialContext(ctx, network, address)
		if err == nil && (withCAFile || name != "" && !access.OnLoopback(conn)) {
			conn, err = access.StartTLS(ctx, conn, address, trusted.config)
		}
		if err != nil || name == "" {
			return conn, trusted.explain(err)
		}
		return logInOrClose(ctx, conn, name, password)
	}, nil
}
