package member

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/raftnode/vfs/vfstest"
	"github.com/wiber/wiber/raftnode/wal"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/nodefile"
	"github.com/wiber/wiber/topics/store"
)

// Only a damaged or incomplete folder causes a LostError, because only such damage can be repaired
// by copying the data from the other nodes.
func TestLostErrorMeansThatTheOthersHaveTheData(t *testing.T) {
	for name, c := range map[string]struct {
		err  error
		lost bool
	}{
		"a damaged log":                     {&wal.CorruptError{}, true},
		"a damaged checkpoint":              {&store.CorruptError{}, true},
		"a damaged node.json":               {nodefile.ErrDamaged, true},
		"a log that ends too early":         {raftnode.ErrLost, true},
		"entries that the others have lost": {raftnode.ErrOthersLost, false},
		"an entry of a newer version":       {topics.ErrMalformed, false},
		"other data than the majority":      {&topics.DivergedError{}, true},
		"a log without node.json":           {openWithout(t, nodefile.Name), true},
		"node.json without a log":           {openWithout(t, "log"), true},
		"a log of another version":          {&wal.VersionError{}, false},
		"a node.json of another version":    {nodefile.ErrVersion, false},
		"the folder of another node":        {&RefusedError{}, false},
		"an error that a restart can fix":   {errors.New("no space left on device"), false},
	} {
		err := refusal(fmt.Errorf("start: %w", c.err))
		var lost *LostError
		if errors.As(err, &lost) != c.lost || c.lost && !errors.Is(err, ErrNotRestartable) {
			t.Errorf("%s: %T %v", name, err, err)
		}
	}
}

// openWithout starts a node, removes a file or folder, and returns the error of the next start.
func openWithout(t *testing.T, name string) error {
	t.Helper()
	disk := vfstest.NewMem(rand.New(rand.NewPCG(1, 1)))
	log, err := openSmallLog(startFolder(t, disk, "n1", onlyN1))
	if err != nil {
		t.Fatal(err)
	}
	log.Close()
	disk = disk.Kill()
	names := []string{name}
	if files, err := disk.ReadDir(name); err == nil {
		names = names[:0]
		for _, file := range files {
			names = append(names, name+"/"+file)
		}
	}
	for _, name := range names {
		if err := disk.Remove(name); err != nil {
			t.Fatal(err)
		}
	}
	f, err := OpenFolder(disk, ".", "n1", rand.NewChaCha8([32]byte{}))
	if err == nil {
		_, err = openSmallLog(f)
	}
	return err
}
