package member

import (
	"bytes"
	cryptorand "crypto/rand"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/raftnode/vfs/vfstest"
	"github.com/wiber/wiber/topics/nodefile"
)

// If the manifest (node.json) is damaged or missing, restarting the node cannot help. The node must
// exit with code 78 (ExitNoRestart) and an error that says what to do, and must not change the
// folder.
func TestDamagedManifestIsReported(t *testing.T) {
	if testing.Short() {
		t.Skip("runs nodes for seconds")
	}
	parallel(t)
	c := testCluster(t, 1)
	acknowledge := func(offset int) {
		t.Helper()
		n := startNode(t, c, "n1")
		if got := dialNode(t, c, "n1").ask("PUB orders one"); !strings.HasPrefix(got, fmt.Sprintf("+ACK orders %d ", offset)) {
			t.Fatal(got)
		}
		if err := n.end(t); err != nil {
			t.Fatal(err)
		}
	}
	acknowledge(0)
	file := filepath.Join(c.Spec.DataRoot, "n1", nodefile.Name)
	whole, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	for name, damaged := range map[string][]byte{
		"one letter":    bytes.Replace(whole, []byte(`"raftId": 1`), []byte(`"raftId": 2`), 1),
		"cut off":       whole[:len(whole)/2],
		"empty":         {},
		"another text":  []byte("not what a node writes"),
		"gone entirely": nil,
	} {
		t.Run(name, func(t *testing.T) {
			if damaged == nil {
				err = os.Remove(file)
			} else {
				err = os.WriteFile(file, damaged, 0o600)
			}
			if err != nil {
				t.Fatal(err)
			}
			err := startNode(t, c, "n1").ends(t)
			if code := exitCode(err); err == nil || code != v1alpha1.ExitNoRestart || !strings.Contains(err.Error(), file) || !strings.Contains(err.Error(), "backup") {
				t.Errorf("exit code %d, %v", code, err)
			}
			if now, _ := os.ReadFile(file); !bytes.Equal(now, damaged) {
				t.Error("the file was changed")
			}
		})
	}
	if err := os.WriteFile(file, whole, 0o600); err != nil {
		t.Fatal(err)
	}
	acknowledge(1)
}

// n1 finds n2's data in its folder, and refuses to start. The error also warns against starting n2
// on that data, because the data may be an outdated copy.
func TestFolderOfAnotherNodeIsRefused(t *testing.T) {
	disk := vfstest.NewMem(rand.New(rand.NewPCG(1, 1)))
	if _, err := OpenFolder(disk, ".", "n2", cryptorand.Reader); err != nil {
		t.Fatal(err)
	}
	_, err := OpenFolder(disk, ".", "n1", cryptorand.Reader)
	if exitCode(err) != v1alpha1.ExitNoRestart || !strings.Contains(err.Error(), `do not start "n2" with it`) || !strings.HasSuffix(err.Error(), restoreAdvice) {
		t.Errorf("%v", err)
	}
}

// A node's node.json is replaced by an older copy, whose count of starts is too low. The node must
// still choose a new start number. If it reused the number of its previous start, leaders would
// mistake its new requests for repeats of old ones. They would then send the old answers instead of
// storing the new messages.
func TestOlderNodeFileLosesNoMessages(t *testing.T) {
	if testing.Short() {
		t.Skip("runs nodes for seconds")
	}
	parallel(t)
	c := testCluster(t, 3)
	nodes := startAll(t, c)
	publish := func(start int) {
		t.Helper()
		v := dialNode(t, c, "n1")
		for i := range 40 {
			if got := v.ask(fmt.Sprintf("PUB orders id=%d-%d message", start, i)); !strings.HasPrefix(got, fmt.Sprintf("+ACK orders %d ", start*40+i)) || strings.Contains(got, "dup=1") {
				t.Fatalf("start %d, message %d: %s", start, i, got)
			}
		}
	}
	restart := func(between func()) {
		t.Helper()
		if err := nodes["n1"].end(t); err != nil {
			t.Fatal(err)
		}
		between()
		nodes["n1"] = startNode(t, c, "n1")
	}
	file := filepath.Join(c.Spec.DataRoot, "n1", nodefile.Name)
	var older []byte
	restart(func() {
		var err error
		if older, err = os.ReadFile(file); err != nil {
			t.Fatal(err)
		}
	})
	publish(0)
	restart(func() {
		if err := os.WriteFile(file, older, 0o600); err != nil {
			t.Fatal(err)
		}
	})
	publish(1)
	endAll(t, nodes)
}
