package page

import (
	"net/http"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/wiber/wiber/cmd/e2e/internal/browser"
)

// If the outcome of a publish is unknown, the page keeps the message and its id for a retry, even
// if the user opens another view.
func TestPageKeepsUnpublishedMessages(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 3)
	f.others = map[string]int{"payments": 1}
	b := newTab(t)
	b.Open(f.server.URL + "/#/topic/orders")
	b.Fill("#p-value", "precious")
	b.Excuse(true)
	f.refuse(&refusal{http.StatusGatewayTimeout, "TIMEOUT", "the outcome is unknown (NO_QUORUM: shard 1 has no leader: nothing was written; try again)", ""})
	b.Press("Publish")
	b.AwaitText(".answer", "It is unknown whether the message was stored.")
	b.AwaitText("label[for=p-id]", "once per dedup window")
	b.Await("it does not claim that nothing was written", "!document.querySelector('.answer').textContent.includes('nothing was written')")
	id := browser.Ask[string](b, "document.querySelector('#p-id').value")
	b.Show("#/topic/payments")
	b.Await("another topic has a form of its own", "document.querySelector('h1').textContent.includes('payments') && document.querySelector('#p-value').value === ''")
	b.Show("#/topic/orders")
	b.Await("the message is there", "document.querySelector('#p-value')?.value === 'precious'")
	b.AwaitText(".answer", "It is unknown whether the message was stored.")
	f.refuse(nil)
	b.Press("Publish again")
	b.AwaitText(".receipt", "Already stored")
	if sent := f.sent(); id == "" || len(sent) != 2 || sent[1]["id"] != id {
		t.Errorf("the field had the id %q, and the page published %v", id, sent)
	}
}

// If a message header has no name, or two headers have the same name, the page shows an error
// instead of publishing the message without that header.
func TestPagePublishesWholeHeaders(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 3)
	b := newTab(t)
	b.Open(f.server.URL + "/#/topic/orders")
	b.Fill("#p-value", "with headers")
	b.Press("+ Header")
	b.Fill("[aria-label='Value of header 1']", "abc")
	b.Press("Publish")
	b.AwaitText(".answer", "A header has a value but no name.")
	b.Await("the name can be typed", "document.activeElement.ariaLabel === 'Name of header 1'")
	b.Keys("trace")
	b.Press("+ Header")
	b.Fill("[aria-label='Name of header 2']", "trace")
	b.Press("Publish")
	b.AwaitText(".answer", "Two headers have the name trace.")
	b.Await("the second can be renamed", "document.activeElement.ariaLabel === 'Name of header 2'")
	b.Keys("2")
	b.Press("Publish")
	b.AwaitText(".receipt", "Acknowledged")
	if sent := f.sent(); len(sent) != 1 || encode(sent[0]["headers"]) != `{"trace":"abc","trace2":""}` {
		t.Errorf("the page published %v", sent)
	}
}

// If reading messages fails, the page shows why, and retries until the read succeeds.
func TestPageRetriesReads(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 3)
	noQuorum := &refusal{http.StatusServiceUnavailable, "NO_QUORUM", "the shard has no leader: read with read=local", "1"}
	f.refuseReads(noQuorum)
	b := newTab(t)
	b.Excuse(true)
	b.Open(f.server.URL + "/#/topic/orders")
	b.AwaitText(".messages", "Earlier messages cannot be read; retrying.")
	f.refuseReads(nil)
	b.AwaitText(".msgrow", `"order":179`)
	b.Await("it is no longer shown", "!document.querySelector('.messages').textContent.includes('cannot be read')")

	b.Press("History")
	b.AwaitText(".foot", "offsets 130 – 179")
	f.refuseReads(noQuorum)
	b.Press("Older messages")
	b.AwaitText(".messages [role=alert]", "No leader is available, so messages cannot be read.")
	f.change(1, object{"phase": "Stopped", "pid": 0})
	f.change(2, object{"phase": "Stopped", "pid": 0})
	b.AwaitText(".messages [role=alert]", "No majority of the nodes is ready (1 of 3), so messages cannot be read.")
	f.refuseReads(nil)
	b.AwaitText(".foot", "offsets 80 – 129")
	b.Await("the refusal is gone", "!document.querySelector('.messages [role=alert]')")
}

// If fewer than a majority of the nodes are running, the page explains at once why messages cannot
// be read and why a publish is waiting. It does not show the topic as if it were empty.
func TestPageShowsWhyReadsFail(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 3)
	stopped := object{"phase": "Stopped", "pid": 0}
	for i := range 3 {
		f.change(i, stopped)
	}
	b := newTab(t)
	const noNode = "No node is running, so messages cannot be read. Start nodes on the cluster page"
	b.Open(f.server.URL + "/#/topic/orders")
	b.AwaitText(".messages .blank", noNode)
	b.AwaitText(".messages .live", "Waiting")
	b.Press("History")
	b.AwaitText(".messages .blank", noNode)
	b.Show("#/topics")
	b.AwaitText(".topics .blank", "No node is running, so topics cannot be read.")

	// One of the three nodes starts. That is not a majority, so there is no leader and reads must
	// wait.
	f.mu.Lock()
	f.leaderless = true
	f.mu.Unlock()
	f.change(0, object{"phase": "Running", "pid": 4001})
	const noMajority = "No majority of the nodes is ready (1 of 3)"
	b.Show("#/topic/orders?show=history")
	b.AwaitText(".messages [role=alert]", noMajority+", so messages cannot be read.")
	b.AwaitText(".viewhead", "last message cannot be read")
	b.Press("Arriving")
	b.AwaitText(".messages .blank", noMajority+", so messages cannot be read.")
	b.Fill("#p-value", "two coffees")
	f.mu.Lock() // the fake controller cannot respond while the test holds this lock
	b.Press("Publish")
	b.AwaitText(".answer", noMajority+". Waiting up to 10 s.")
	f.leaderless = false
	f.mu.Unlock()
	f.change(1, object{"phase": "Running", "pid": 4002})
	b.AwaitText(".receipt", "Acknowledged")
	b.AwaitText(".messages .live", "Listening")
	b.AwaitText(".msgrow", "two coffees")

	// The majority is lost again while messages are shown.
	f.mu.Lock()
	f.leaderless = true
	f.mu.Unlock()
	f.change(1, stopped)
	b.AwaitText(".messages .live", noMajority)
	b.AwaitText(".msgrow", "two coffees")
}

// The page lists the topics even if all nodes are read-only because their disks are full.
func TestPageTopicsOfReadOnlyNodes(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 3)
	f.mu.Lock()
	f.leaderless = true
	f.mu.Unlock()
	for i := range 3 {
		f.change(i, object{"phase": "Starting", "reason": "read-only until 16 MiB of disk space are free", "role": "follower", "pid": 4001 + i})
	}
	b := newTab(t)
	b.Open(f.server.URL + "/#/topics")
	b.AwaitText(".topiclist tbody tr", "orders")
}

// While the page cannot reach the controller, it disables publishing and the creation and deletion
// of topics.
func TestPageTopicsWithoutController(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 3)
	b := newTab(t)
	b.Open(f.server.URL + "/#/topics")
	b.AwaitText(".topiclist", "orders")
	b.Show("#/topic/orders")
	b.Fill("#p-value", "precious")
	b.AwaitText(".viewhead", "180 messages")
	b.Excuse(true)
	f.setDown(true)
	b.AwaitText(".conn", "Offline")
	b.Await("nothing can be published or deleted", "document.querySelector('.publish .primary').disabled && document.querySelector('.viewhead .danger').disabled")
	browser.Ask[chromedp.Void](b, "document.querySelector('#p-value').dispatchEvent(new KeyboardEvent('keydown', {key: 'Enter', ctrlKey: true, bubbles: true}))")
	b.Await("not by a key either", "!document.querySelector('.answer .refusal')")
	b.Show("#/topics")
	b.Await("nothing can be created", "document.querySelector('.viewhead button:last-child')?.disabled")
	f.retryNow(b)
	b.Press("New topic")
	b.Await("it can again", "document.querySelector('dialog[open]')")
	b.Keys(kb.Escape)
}

// When the nodes stop, the page shows the message rate as unknown. It does not keep showing the
// last known rate.
func TestPageTopicsOfStoppedNodes(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 1)
	b := newTab(t)
	b.Open(f.server.URL + "/#/topics")
	b.AwaitText(".topiclist tbody tr", "180")
	f.keepGrowing(100)
	b.Await("it grows", "/ [1-9][0-9.]*k? messages.s/.test(document.querySelector('.viewhead').textContent)")
	f.change(0, object{"phase": "Stopped", "pid": 0})
	b.AwaitText(".viewhead", "– messages/s")
}
