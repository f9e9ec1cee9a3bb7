package page

import (
	"strings"
	"testing"
)

func TestPageShowsACompactedTopic(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 3)
	b := newTab(t)
	b.Open(f.server.URL + "/#/topic/orders")
	b.Press("Settings…")
	b.Await("the form is open", "document.querySelector('#t-compaction')")
	b.Choose("#t-compaction", 1)
	b.Press("Save")
	b.AwaitTexts(".cleaning", "policy Compact", "2.0 KiB", "Partition 0: the batch at offset 7 is unreadable")
	b.AwaitText(".viewhead", " offsets · ")
	b.AwaitText(".partitions", "The newest message of each key is kept")

	b.AwaitText(".messages [role=status]", "Listening")
	f.arrive(0, "first")
	f.grow(5) // compacted before they were sent
	f.mu.Lock()
	tombstone := f.add(0, now, "")
	tombstone["null"] = true
	frame := encode(tombstone)
	f.mu.Unlock()
	f.send("stream", frame)
	b.AwaitText(".msgs", "tombstone")
	b.AwaitText(".live", "2 received")

	b.Show("#/topics")
	b.AwaitText(".topiclist thead", "Offsets")
	b.Press("New topic…")
	b.Fill("#t-name", "prices")
	b.Choose("#t-compaction", 2)
	b.Press("Create")
	b.AwaitText(".cleaning", "policy CompactAndExpire")
	b.Press("Settings…")
	b.Await("the form is open", "document.querySelector('#t-compaction')")
	b.Choose("#t-compaction", 0)
	b.Press("Save")
	b.Await("the policy is removed", "!document.querySelector('dialog, .cleaning')")
	if requests := f.requests(); len(requests) != 3 || !strings.Contains(requests[2], `"compaction":{"policy":"None"}`) {
		t.Errorf("the page sent %q", requests)
	}
}
