package member

import (
	"bytes"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
)

func TestCommittedOffsetsSurviveACrash(t *testing.T) {
	m := newStoreModel(t, 1)
	change := func(c topics.GroupChange) error {
		err := errors.New("no answer")
		m.ChangeGroup(c, func(result error) { err = result })
		m.pump()
		return err
	}
	m.publish("a", 1)
	offsets := []topics.Committed{{Stream: topics.Stream{UID: 1}, Offset: 1, Metadata: strings.Repeat("m", topics.MaxCommitMetadataBytes)}}
	must(t, change(topics.GroupChange{Name: "g", Offsets: offsets}))
	if err := change(topics.GroupChange{Name: "other", Delete: true}); !errors.Is(err, backend.ErrNoGroup) {
		t.Errorf("delete an unknown group: %v", err)
	}
	if err := change(topics.GroupChange{Name: "g", Term: 99}); !errors.Is(err, backend.ErrNotCoordinator) {
		t.Errorf("a change in another term: %v", err)
	}
	// This change has more than 32 MiB. It must be refused, because an entry of that size would make
	// the leader stop.
	if err := change(topics.GroupChange{Name: "g", Offsets: slices.Repeat(offsets, 9000)}); err == nil || !strings.Contains(err.Error(), "too large") {
		t.Errorf("a change that does not fit into an entry: %v", err)
	}
	m.single = scrubbed(t, m.disk.Crash(), new(bytes.Buffer))
	if got := m.Committed("g"); !slices.Equal(got, offsets) {
		t.Errorf("%d offsets after a crash", len(got))
	}
}
