package migrate

import (
	"archive/zip"
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/wiber/wiber/config/dataroot"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// archive has a data root that release 21388d6d wrote, and that release's answers about it.
// TestWriteMetaDBData in cmd/e2e describes how: n1 lags, one log has an entry that was overwritten,
// and one ends with an entry that the others do not have.
var archive = sync.OnceValue(func() map[string][]byte {
	z, err := zip.OpenReader("testdata/21388d6d.zip")
	if err != nil {
		panic(err)
	}
	defer z.Close()
	files := map[string][]byte{}
	for _, f := range z.File {
		if !f.FileInfo().IsDir() {
			if files[f.Name], err = fs.ReadFile(z, f.Name); err != nil {
				panic(err)
			}
		}
	}
	return files
})

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// dataRoot returns a copy of the data root. It leaves out most of the zeros at the end of each log.
func dataRoot(t testing.TB) string {
	root := t.TempDir()
	for name, content := range archive() {
		if name, ok := strings.CutPrefix(name, "root/"); ok {
			if strings.HasSuffix(name, ".wal") && len(content) == 4<<20 {
				content = content[:64<<10]
			}
			must(t, os.MkdirAll(filepath.Dir(filepath.Join(root, name)), 0o755))
			must(t, os.WriteFile(filepath.Join(root, name), content, 0o644))
		}
	}
	return root
}

// answers returns the messages that the release had reported, sorted.
func answers() []string {
	return slices.Sorted(strings.Lines(string(archive()["answers/messages.jsonl"])))
}

// read returns the messages of a data root in the form of answers.
func read(t testing.TB, root string, o Options) (messages, warnings []string, err error) {
	s, err := Open(t.Context(), root, o)
	if err != nil {
		return nil, nil, err
	}
	defer s.Close()
	for m, err := range s.Messages(t.Context()) {
		must(t, err)
		if old, ok := map[string]string{"__.": ".", "_..": ".."}[m.Topic]; ok {
			m.Topic = old
		}
		messages = append(messages, string(m.AppendJSON(nil))+"\n")
	}
	total := 0
	for _, topic := range s.Topics {
		total += int(topic.Messages())
	}
	if total != len(messages) {
		t.Errorf("the partitions end after %d messages, but %d were read", total, len(messages))
	}
	slices.Sort(messages)
	return messages, s.Warnings, nil
}

// acknowledged removes the message whose outcome the publisher never learned.
func acknowledged(messages []string) []string {
	return slices.DeleteFunc(messages, func(m string) bool { return strings.Contains(m, "never acknowledged") })
}

func hashTree(t *testing.T, root string) map[string]string {
	tree := map[string]string{}
	must(t, filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		must(t, err)
		info, err := d.Info()
		content, _ := os.ReadFile(path) // empty for a folder
		tree[path] = fmt.Sprint(info.Mode(), info.ModTime(), sha256.Sum256(content))
		return err
	}))
	return tree
}

func TestSourceIsNotChanged(t *testing.T) {
	t.Parallel()
	root := dataRoot(t)
	must(t, os.Remove(filepath.Join(root, "n2", "lock")))
	for path := range hashTree(t, root) {
		must(t, os.Chmod(path, 0o500))
		t.Cleanup(func() { os.Chmod(path, 0o700) })
	}
	before := hashTree(t, root)
	got, warnings, err := read(t, root, Options{})
	if err != nil || !slices.Equal(got, answers()) || len(warnings) != 2 {
		t.Errorf("%d messages, want %d: %v, %v", len(got), len(answers()), warnings, err)
	}
	s, err := Open(t.Context(), root, Options{})
	must(t, err)
	defer s.Close()
	cl, err := s.Cluster()
	must(t, err)
	if errs := cl.Validate(); len(errs) > 0 || cl.Name != "e2e" || cl.UID != "" || cl.Spec.Shards != 3 || len(cl.Spec.Nodes) != 3 ||
		cl.Spec.DedupIDs != 1000 || cl.Spec.TerminationGracePeriod != v1alpha1.Duration(7*time.Second) {
		t.Errorf("the cluster: %+v, %v", cl, errs)
	}
	if !maps.Equal(hashTree(t, root), before) {
		t.Error("the data root was changed")
	}
}

func TestFoldersOfNodes(t *testing.T) {
	t.Parallel()
	remove := func(names ...string) func(string) error {
		return func(root string) (err error) {
			for _, name := range names {
				err = errors.Join(err, os.RemoveAll(filepath.Join(root, name)))
			}
			return err
		}
	}
	movedAside := func(to string) func(string) error {
		return func(root string) error {
			dir := filepath.Join(root, "n2")
			return errors.Join(remove("n3")(root), os.Rename(filepath.Join(dir, "log"), filepath.Join(dir, to)), os.WriteFile(filepath.Join(dir, "node.json"), nil, 0o600))
		}
	}
	for name, c := range map[string]struct {
		change         func(root string) error
		warning, fails string
	}{
		"without the node that lags": {remove("n1"), "node n1 is missing", ""},
		"without n2":                 {remove("n2"), "node n2 is missing", ""},
		"without n3":                 {remove("n3"), "node n3 is missing", ""},
		"without checkpoints":        {remove("n1/state", "n2/state", "n3/state", "controller"), "", ""},
		"without a meta.db":          {remove("n2/meta.db"), "n2 is not used", ""},
		"without a log":              {remove("n2/log"), "node n2 is incomplete", ""},
		"different segments missing": {remove("n1/log/000000000001.wal", "n2/log/000000000002.wal"), "000000000002.wal is missing", ""},
		"a log that was moved aside": {movedAside("log.replaced"), "", ""},
		"a log that was kept":        {movedAside(dataroot.KeptLog), "", ""},
		"only the node that lags":    {remove("n2", "n3"), "", "fewer than 2 of the 3 nodes"},
		"the last segments missing":  {remove("n2/log/000000000003.wal", "n3/log/000000000003.wal"), "", "--allow-data-loss"},
		"a segment missing on all":   {remove("n1/log/000000000001.wal", "n2/log/000000000001.wal", "n3/log/000000000001.wal"), "", "missing on all nodes"},
		"no node":                    {remove("n1", "n2", "n3"), "", "is not a data root of release 21388d6d"},
		"a copy of a node": {func(root string) error {
			return os.CopyFS(filepath.Join(root, "n1.bak"), os.DirFS(filepath.Join(root, "n1")))
		}, "", `both belong to node "n1"`},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			root := dataRoot(t)
			must(t, c.change(root))
			got, warnings, err := read(t, root, Options{})
			if c.fails != "" {
				if err == nil || !strings.Contains(err.Error(), c.fails) {
					t.Errorf("%v, want %q", err, c.fails)
				}
			} else if err != nil || !slices.Equal(acknowledged(got), answers()) || !strings.Contains(fmt.Sprint(warnings), c.warning) {
				t.Errorf("%d messages, want %d: %v, %v", len(got), len(answers()), warnings, err)
			}
		})
	}
}

func TestFolderOfOneNodeLeadsToItsDataRoot(t *testing.T) {
	t.Parallel()
	root := dataRoot(t)
	for _, o := range []Options{{}, {AllowDataLoss: true}} {
		_, _, err := read(t, filepath.Join(root, "n1"), o)
		if err == nil || !strings.HasSuffix(err.Error(), "specify the data root, "+root) {
			t.Errorf("%+v: %v", o, err)
		}
	}
}

// onlyN1 returns the folder of n1, without the other nodes beside it.
func onlyN1(t *testing.T) string {
	dir := filepath.Join(t.TempDir(), "n1")
	must(t, os.Rename(filepath.Join(dataRoot(t), "n1"), dir))
	return dir
}

func TestAllowDataLoss(t *testing.T) {
	t.Parallel()
	got, warnings, err := read(t, onlyN1(t), Options{AllowDataLoss: true})
	want := slices.DeleteFunc(answers(), func(m string) bool { return strings.Contains(m, "without n1") })
	if err != nil || !slices.Equal(got, want) || !strings.Contains(fmt.Sprint(warnings), "may be missing") {
		t.Errorf("%d messages, want %d: %v, %v", len(got), len(want), warnings, err)
	}
}

func TestRunningClusterIsRefused(t *testing.T) {
	t.Parallel()
	root := dataRoot(t)
	for _, name := range []string{"n3/lock", "controller.lock"} {
		f, err := os.Create(filepath.Join(root, name))
		must(t, err)
		lock := func() error { return syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB) }
		s, err := Open(t.Context(), root, Options{})
		must(t, err)
		if lock() == nil {
			t.Errorf("%s can be locked during a migration", name)
		}
		s.Close()
		must(t, lock())
		if _, err := Open(t.Context(), root, Options{}); err == nil || !strings.Contains(err.Error(), "in use") {
			t.Errorf("%s: %v", name, err)
		}
		must(t, f.Close())
	}
}

// An interrupted migration continues only if the id is the same. A source that has changed since it
// was checked must not pass for a complete one.
func TestReadingAgain(t *testing.T) {
	t.Parallel()
	root := dataRoot(t)
	open := func(dir string) *Source {
		s, err := Open(t.Context(), dir, Options{AllowDataLoss: true})
		must(t, err)
		t.Cleanup(s.Close)
		return s
	}
	s := open(root)
	if same, other := open(dataRoot(t)).ID, open(onlyN1(t)).ID; s.ID != same || s.ID == other {
		t.Errorf("the id is %s, that of a copy %s, and that of other content %s", s.ID, same, other)
	}
	last := func(ctx context.Context) (err error) {
		for _, err = range s.Messages(ctx) {
		}
		return err
	}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if err := last(ended); !errors.Is(err, context.Canceled) {
		t.Errorf("after an interruption: %v", err)
	}
	must(t, errors.Join(os.RemoveAll(filepath.Join(root, "n2")), os.RemoveAll(filepath.Join(root, "n3"))))
	if err := last(t.Context()); err == nil {
		t.Error("no error although messages have disappeared")
	}
}

func TestDamageIsNeverSilent(t *testing.T) {
	t.Parallel()
	root, random := dataRoot(t), rand.New(rand.NewPCG(1, 2))
	covered := map[int]int{}
	for round := range 90 {
		nodes, changed := 1+round%3, map[string][]byte{}
		for _, n := range random.Perm(3)[:nodes] {
			files, err := fs.Glob(os.DirFS(root), fmt.Sprintf("n%d/log/*.wal", n+1))
			must(t, err)
			files = append(files, fmt.Sprintf("n%d/meta.db", n+1))
			path := filepath.Join(root, files[random.IntN(len(files))])
			b, err := os.ReadFile(path)
			must(t, err)
			changed[path] = slices.Clone(b)
			used := len(bytes.TrimRight(b, "\x00"))
			at := random.IntN(used)
			if strings.HasSuffix(path, ".wal") && random.IntN(4) > 0 {
				at = headerBytes + random.IntN(used-headerBytes)
			}
			if random.IntN(4) == 0 {
				b = b[:at]
			} else {
				b[at] ^= 1 << random.IntN(8)
			}
			must(t, os.WriteFile(path, b, 0o644))
		}
		got, _, err := read(t, root, Options{})
		switch {
		case err == nil && slices.Equal(acknowledged(got), answers()):
			covered[nodes]++
		case err == nil || nodes == 1:
			t.Errorf("round %d, %v: %d messages, want %d: %v", round, slices.Collect(maps.Keys(changed)), len(got), len(answers()), err)
		}
		for path, b := range changed {
			must(t, os.WriteFile(path, b, 0o644))
		}
	}
	if covered[2] == 0 || covered[3] == 0 {
		t.Errorf("damage on several nodes was never covered: %v", covered)
	}
}

func TestDifferentResultIsRefused(t *testing.T) {
	t.Parallel()
	s := &Source{dir: dataRoot(t)}
	defer s.Close()
	must(t, errors.Join(s.openReplicas(), s.chooseLogs(t.Context())))
	for group, c := range s.replicas[0].checkpoints {
		s.replicas[0].checkpoints[group] = checkpoint{c.index, chain{1}}
		if err := s.check(t.Context()); err == nil || !strings.Contains(err.Error(), "differs from the checkpoint of node n1") {
			t.Errorf("group %d: %v", group, err)
		}
		s.replicas[0].checkpoints[group] = c
	}
	if n := len(s.replicas[0].checkpoints); n != 4 {
		t.Errorf("%d checkpoints", n)
	}
}

// A model of raft writes logs, without ever recording a commit index.
func TestAcknowledgedIsKept(t *testing.T) {
	t.Parallel()
	for seed := range uint64(3000) {
		random := rand.New(rand.NewPCG(seed, 0))
		nodes := 1 + random.IntN(5)
		logs, views, committed := raftHistory(random, nodes)
		present := nodes - random.IntN(nodes/2+1)
		log, err := new(Source).chooseLog(1, views[:present], nodes)
		if err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		for i, term := range committed {
			if !log.has(entry{index: uint64(i + 1), term: term}) {
				t.Fatalf("seed %d: %+v lacks entry %d of %v; the logs are %v", seed, log, i+1, committed, logs[:present])
			}
		}
		// With all nodes, an entry that only a minority ever had is left out.
		holders := 0
		for _, v := range views {
			if v.matches(log.runs) >= log.last {
				holders++
			}
		}
		if present == nodes && holders <= nodes/2 {
			t.Fatalf("seed %d: %+v ends with an entry of %d nodes; the logs are %v", seed, log, holders, logs)
		}
	}
}

// raftHistory returns the terms of the entries in each node's log, and of the committed ones.
func raftHistory(random *rand.Rand, nodes int) (logs [][]uint64, views []*view, committed []uint64) {
	logs = make([][]uint64, nodes)
	for range nodes {
		views = append(views, &view{highest: map[uint64]uint64{}, before: map[uint64]position{}})
	}
	write := func(node, index int, term uint64) {
		if index > len(logs[node]) || logs[node][index-1] != term {
			logs[node] = append(logs[node][:index-1], term)
			views[node].add(entry{index: uint64(index), term: term})
		}
	}
	end := func(node int) []uint64 {
		return []uint64{slices.Max(append([]uint64{0}, logs[node]...)), uint64(len(logs[node]))}
	}
	for term := uint64(1); term < 8; term++ {
		leader := slices.MaxFunc(random.Perm(nodes)[:nodes/2+1], func(a, b int) int { return slices.Compare(end(a), end(b)) })
		for range random.IntN(4) {
			write(leader, len(logs[leader])+1, term)
		}
		var matched []int
		for node := range nodes {
			n := random.IntN(len(logs[leader]) + 1)
			if node == leader || random.IntN(3) == 0 {
				n = len(logs[leader])
			}
			for i := range n {
				write(node, i+1, logs[leader][i])
			}
			matched = append(matched, n)
		}
		slices.Sort(matched)
		if n := matched[(nodes-1)/2]; n > 0 && logs[leader][n-1] == term {
			committed = slices.Clone(logs[leader][:n])
		}
	}
	return logs, views, committed
}
