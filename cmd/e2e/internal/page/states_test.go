package page

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/wiber/wiber/cmd/e2e/internal/browser"
)

// A user can hold a node down, either for a limited time or until the user starts it again. The
// page shows both states, with a countdown for the limited time.
func TestPageHeldNode(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 3)
	b := newTab(t)
	b.Open(f.server.URL + "/#/node/n2")
	b.Press("Hold down n2")
	b.Await("the button works again", "!document.querySelector('.actions [aria-disabled=true]')")
	held := func(next any) object {
		gone := object{"type": "Ready", "status": "False", "reason": "NoProcess", "message": "its process is not running"}
		return object{
			"phase": "Stopped", "reason": "Held", "pid": 0, "incarnation": 2, "restarts": 4, "term": 0, "commit": 0, "lag": 0, "nextStart": next,
			"lastTermination": object{"exitCode": -1, "signal": "SIGKILL", "at": now}, "conditions": []object{gone},
		}
	}
	f.change(1, held(now.Add(90*time.Second)))
	b.AwaitText(".nodehead .phase", "Held down for 90 s")
	f.change(1, held(now.Add(2*time.Hour)))
	b.AwaitText(".nodehead .phase", "Held down for 120m")
	b.Advance(time.Minute)
	b.AwaitText(".nodehead .phase", "Held down for 119m")
	f.change(1, held(nil))
	b.Await("it is held without an end", "document.querySelector('.nodehead .phase').textContent.endsWith('Held down')")
	if got := browser.Ask[string](b, "[...document.querySelectorAll('.nodehead button')].map((e) => e.textContent).join()"); got != "Start,Stop,Fault…,Remove…,Why?,Manifest" {
		t.Errorf("the buttons are %s", got)
	}

	// For a node without a process, the page shows a dash for values such as pid and lag. It does
	// not show any value as 0.
	facts := browser.Ask[string](b, "[...document.querySelector('.facts').childNodes].map((e) => e.nodeType === 1 ? [...e.children].map((c) => c.textContent).join('=') : e.data.trim()).join(' ')")
	for _, want := range []string{"pid=–", "up=–", "lag=–", "leads=–", "restarts=4"} {
		if !strings.Contains(facts, want) {
			t.Errorf("%s is not in the facts: %s", want, facts)
		}
	}
	if slices.Contains(strings.Fields(strings.ReplaceAll(facts, "=", " ")), "0") {
		t.Errorf("the facts have a zero: %s", facts)
	}

	// The overview also shows that the node is held down, and uses the same failure style as for a
	// crashed node.
	b.Show("#/")
	b.AwaitText(".nodes li:nth-child(2)", "Held down")
	b.AwaitText(".picture .card.tone-bad", "lag –")
	b.AwaitText(".health", "2/3")
	f.change(1, held(now.Add(90*time.Second)))
	for _, left := range []string{"30 s", "29 s"} {
		b.AwaitText(".nodes li:nth-child(2) .phase", "Held down for "+left)
		b.AwaitText(".picture .card.tone-bad .state", "Held down for "+left)
		b.Advance(time.Second)
	}
	b.Press("Start n2")
	b.Await("the button works again", "!document.querySelector('.actions [aria-disabled=true]')")
	f.awaitRequests(t, "/cluster/node/n2/kill?hold=true", "/cluster/node/n2/start")
}

// A halted node is shown as a failure, with the reason. A node that a user stopped is shown as
// stopped.
func TestPageHaltedNode(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 3)
	b := newTab(t)
	b.Open(f.server.URL + "/#/node/n2")
	const why = "exit code 78: node.json: the file is damaged"
	f.change(1, object{"phase": "Stopped", "reason": why, "pid": 0})
	b.AwaitText(".nodehead .phase.tone-bad", "Down")
	b.AwaitText(".facts", why)
	b.Show("#/")
	b.AwaitText(".nodes li:nth-child(2) .phase.tone-bad", "Down")
	b.AwaitText(".picture .card.tone-bad .state", "Down")
	b.Await("it can be started", "[...document.querySelectorAll('button')].some((e) => e.textContent === 'Start all')")
	f.change(2, object{"phase": "Stopped", "reason": "", "pid": 0})
	b.AwaitText(".nodes li:nth-child(3) .phase.tone-off", "Stopped")
}

// For a node that has lost its data, the page shows why the data was lost, and what percentage the
// node has copied back from the other nodes.
func TestPageNewReplica(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 3)
	b := newTab(t)
	b.Open(f.server.URL + "/#/node/n2")
	f.change(1, object{"phase": "Starting", "reason": "new replica, 42% copied", "pid": 4002,
		"replacement": object{"reason": "its data folder was empty", "since": f.start, "percent": 42}})
	b.AwaitText(".nodehead .phase.tone-busy", "Starting")
	b.AwaitText(".facts", "new replica, 42% copied")
	b.AwaitText(".facts", "its data folder was empty")
}

// The test imitates a node whose process is paused (SIGSTOP): its connections stay open, but the
// page's requests to it hang. The page shows the node first as not ready and then as unknown, and
// draws its links to the other nodes as broken.
func TestPageHangingNode(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 3)
	b := newTab(t)
	b.Open(f.server.URL + "/")
	b.AwaitText(".health", "Ready 3/3")
	b.Await("one link is down", "document.querySelectorAll('.picture .link.broken').length === 1")
	f.hang("demo/n1")
	silent := object{"type": "Ready", "status": "False", "reason": "Running", "message": "no response within 1s"}
	f.change(0, object{"phase": "Running", "pid": 4001, "incarnation": 2, "restarts": 0, "term": 3, "lag": 0, "startedAt": f.start, "conditions": []object{silent}})
	b.AwaitText(".nodes li:nth-child(1)", "Not ready")
	b.AwaitText(".nodes li:nth-child(1)", "no response within 1s")
	b.AwaitText(".health", "2/3")
	f.hears("n2", "n1", "suspect")
	f.hears("n3", "n1", "dead")
	b.Await("its links are drawn broken too", "document.querySelectorAll('.picture .link.broken').length === 3")
	b.AwaitText(".brokenlabel", "n2→n1")
	b.AwaitText(".brokenlabel", "n3→n1")
	unknown := "it is not responding: no response within 1s"
	silent["message"] = unknown
	f.change(0, object{"phase": "Unknown", "reason": unknown, "pid": 4001, "incarnation": 2, "restarts": 0, "term": 3, "lag": 0, "startedAt": f.start, "conditions": []object{silent}})
	b.AwaitText(".picture .card.tone-bad", "Unknown")
	b.AwaitText(".picture .card.tone-bad", "lag –")
	b.Show("#/node/n1")
	b.AwaitText(".facts", unknown)
	if got := browser.Ask[int](b, fmt.Sprintf("document.querySelector('.facts').textContent.split(%q).length - 1", unknown)); got != 1 {
		t.Errorf("the reason is said %d times", got)
	}
}

// Two clusters have nodes with the same names. In every view, the page's URL says which cluster is
// shown.
func TestPageSeveralClusters(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 3)
	f.addCluster("other", 1)
	b := newTab(t)
	b.Open(f.server.URL + "/#/node/n1")
	b.AwaitText(".ln", "node runs in demo")
	choose := func(name string) {
		b.T.Helper()
		browser.Ask[chromedp.Void](b, fmt.Sprintf("{const e = document.querySelector('.health select'); e.value = %q; e.dispatchEvent(new Event('change', {bubbles: true}));}", name))
	}
	choose("other")
	b.Await("the address names it", "location.hash === '#/?cluster=other'")
	b.Await("it has one node", "document.querySelectorAll('.nodes li').length === 1")
	b.Await("its groups have leaders", "document.querySelectorAll('.groups tbody .lead').length === 5")
	b.AwaitText(".nodes .ln", "node runs in other")
	choose("demo")
	b.Await("the consoles are of the other nodes n1 to n3", "document.querySelectorAll('.nodes li').length === 3 && !document.querySelector('.nodes').textContent.includes('in other')")
	b.AwaitText(".nodes .ln", "node runs in demo")
	choose("other")
	b.AwaitText(".nodes .ln", "node runs in other")
	b.Keys("gl")
	b.Await("the timeline is its own", "location.hash === '#/timeline?cluster=other'")
	b.Keys("1")
	b.Await("the node is its own", "location.hash === '#/node/n1?cluster=other'")
	b.AwaitText(".ln", "node runs in other")
	b.Press("Kill n1")
	b.Await("the page asks back for the only node", "document.querySelector('dialog[open] button.danger')")
	browser.Ask[chromedp.Void](b, "document.querySelector('dialog[open] button.danger').click()")
	b.Await("it was asked for", "!document.querySelector('dialog') && !document.querySelector('.actions [aria-disabled=true]')")
	f.awaitRequests(t, "/cluster/node/n1/kill?cluster=other")
	b.Open(f.server.URL + "/#/node/n1?cluster=other")
	b.AwaitText(".ln", "node runs in other")
	b.Show("#/node/n1?cluster=demo")
	b.AwaitText(".ln", "node runs in demo")

	// The page never shows a cluster other than the one in the address.
	b.Show("#/node/n1?cluster=gone")
	b.AwaitText("h1", "Cluster gone not found")
	b.Press("demo")
	b.Await("the cluster is drawn", "document.querySelectorAll('.picture .card').length === 3")
}

// If an event has occurred several times, only the times of its first and last occurrence are
// known. The timeline draws a mark at each of these two times, and no line between the marks.
func TestPageTimelineOfRepeatedEvents(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 3)
	f.event("Node", "n3", "Warning", "NotReady", "it waits", time.Minute)
	e := f.events[len(f.events)-1]
	e["count"], e["firstTimestamp"] = 7, now.Add(-3*time.Minute)
	b := newTab(t)
	b.Open(f.server.URL + "/#/timeline")
	b.Await("it has two marks", "[...document.querySelectorAll('.lanes .mark')].filter((e) => e.getAttribute('aria-label').includes('NotReady')).length === 2")
	if n := browser.Ask[int](b, "document.querySelectorAll('.lanes .mark line').length"); n != 0 {
		t.Errorf("%d lines join marks", n)
	}
	b.AwaitText(".timeline .eventlist", "it waits (×7)")
}

// The nodes' clocks may agree with each other and still be wrong, so the page warns if the
// cluster's time differs from the controller's clock.
func TestPageComparesTheClusterTimeWithTheWallClock(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 3)
	setTime := func(ahead time.Duration) {
		f.mu.Lock()
		defer f.mu.Unlock()
		for _, status := range f.statuses {
			status["clock"].(object)["reference"] = now.Add(ahead).UnixMicro()
		}
	}
	setTime(-3 * time.Hour)
	b := newTab(t)
	b.Open(f.server.URL + "/")
	b.AwaitText("[aria-labelledby=clocks-h]", "▲ The cluster’s time is 3h")
	b.AwaitText("[aria-labelledby=clocks-h]", "behind the clock of the controller’s machine. Check the clocks of the machines (NTP), then restart the nodes")
	setTime(time.Minute)
	b.AwaitText("[aria-labelledby=clocks-h]", "ahead of the clock of the controller’s machine")
	setTime(0)
	b.Await("there is no warning", "!document.querySelector('[aria-labelledby=clocks-h]').textContent.includes('▲')")
}

// When a publish fails, the page shows whether the message was stored and when to retry. The text
// that the user entered stays in the form.
func TestPagePublishFails(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 3)
	b := newTab(t)
	b.Open(f.server.URL + "/#/topic/orders")
	b.Fill("#p-value", "precious")
	b.Excuse(true)
	for _, c := range []struct {
		refusal refusal
		says    []string
	}{
		{refusal{http.StatusServiceUnavailable, "NO_QUORUM", "shard 1 has no leader", "1"}, []string{"The message was not stored.", "NO_QUORUM: shard 1 has no leader", "Try again in 1 s."}},
		{refusal{http.StatusServiceUnavailable, "BUSY", "4,096 ids are remembered", "7"}, []string{"The message was not stored.", "BUSY: 4,096 ids are remembered", "Try again in 7 s."}},
		{refusal{http.StatusGatewayTimeout, "TIMEOUT", "no acknowledgement within 10s", ""}, []string{"It is unknown whether the message was stored.", "TIMEOUT: no acknowledgement within 10s", "with the same id, it is stored only once."}},
	} {
		f.refuse(&c.refusal)
		b.Press("Publish")
		for _, text := range c.says {
			b.AwaitText(".answer .refusal", text)
		}
		if typed := browser.Ask[string](b, "document.querySelector('#p-value').value"); typed != "precious" {
			t.Errorf("after %s the field has %q", c.refusal.code, typed)
		}
	}
	if text := browser.Ask[string](b, "document.querySelector('.answer').textContent"); strings.Contains(text, "Try again") {
		t.Errorf("the server did not say when to try again: %s", text)
	}
	f.refuse(nil)
	b.Press("Publish")
	b.AwaitText(".receipt", "Already stored") // the request that timed out had stored the message
	b.Await("the refusal is gone", "!document.querySelector('.answer .refusal')")
}

// For a topic that does not exist, the page shows the hint that the first message creates the
// topic. It does not request the topic's messages, so it shows no error.
func TestPageMissingTopic(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 3)
	b := newTab(t)
	b.Open(f.server.URL + "/#/topic/parcels?show=history")
	b.AwaitText(".messages", "The first message creates the topic")
	if text := browser.Ask[string](b, "document.querySelector('main').textContent"); strings.Contains(text, "NO_TOPIC") {
		t.Errorf("the page says %s", text)
	}
}

// The page rejects an invalid topic name in the URL. The name becomes part of the path of API
// requests, so a name such as ".." would send those requests to a different path.
func TestPageTopicWithAnInvalidName(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 3)
	b := newTab(t)
	b.Open(f.server.URL + "/#/topic/..")
	b.AwaitText("h1", "There is no topic ..")
	b.Show("#/topic/a%2Fb")
	b.AwaitText("h1", "There is no topic a/b")
	b.Show("#/topic/orders")
	b.AwaitText(".viewhead", "partition")
}

// The list of topics shows how many messages each topic receives per second.
func TestPageTopicRates(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 3)
	b := newTab(t)
	b.Open(f.server.URL + "/#/topics")
	b.Await("it does not grow", "document.querySelector('.topiclist tbody td:nth-child(3)')?.textContent === '0'")
	f.grow(500)
	b.AwaitText(".topiclist tbody tr", "680")
	f.keepGrowing(100)
	b.Await("it grows", "Number.parseFloat(document.querySelector('.topiclist tbody td:nth-child(3)').textContent) > 0")
	f.keepGrowing(0)
	b.Await("it is quiet again", "document.querySelector('.topiclist tbody td:nth-child(3)').textContent === '0'")
}

// Clicking an event, in the list or on the time axis, opens the node's output at the time of that
// event. Entering a time in the history of a topic shows the messages up to that time.
func TestPageLinksToTimes(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 3)
	var output strings.Builder
	// Write one line for each second from f.start until now. newFakeController has added an event
	// that says that n2 exited 140 s after f.start.
	for i := range 240 {
		output.WriteString(f.line(float64(i), "INFO", fmt.Sprintf("second %d", i)))
	}
	f.outputs["demo/n2"] = output.String()
	b := newTab(t)
	b.Open(f.server.URL + "/#/timeline")
	marks := `[...document.querySelectorAll('.lanes a.mark')].find((e) => e.getAttribute('aria-label').includes('n2 Exited'))`
	b.Await("the end of n2 is on the axis", marks)
	browser.Ask[chromedp.Void](b, marks+".dispatchEvent(new MouseEvent('click', {bubbles: true, cancelable: true}))")
	inSight := "[...document.querySelectorAll('.ln.flash')].some((e) => /second 140/.test(e.textContent) && e.getBoundingClientRect().top > 0 && e.getBoundingClientRect().bottom < innerHeight)"
	b.Await("its output of that second is in sight", inSight)
	b.Show("#/timeline")
	row := "[...document.querySelectorAll('.eventlist a')].find((e) => e.textContent.includes('Exited'))"
	b.Await("it is in the list too", row)
	browser.Ask[chromedp.Void](b, row+".click()")
	b.Await("its output of that second is in sight again", inSight)

	b.Show("#/topic/orders?show=history")
	b.AwaitText(".foot", "offsets 130 – 179")
	b.FillTime(".messages input[type=datetime-local]", f.start.Add(100*time.Second))
	b.AwaitText(".foot", "offsets 51 – 100 ")
}

// Killing one node causes many events: every other node reports the failure, and several groups
// elect a new leader. In its list of events, the page merges those that say the same thing into one
// row.
func TestPageCountsFailures(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 5)
	f.events = nil
	f.event("Node", "n1", "Warning", "Exited", "it was ended by SIGKILL", 30*time.Second)
	for i, reason := range []string{"Suspect", "Dead", "Alive"} {
		for n := 5; n >= 2; n-- {
			f.event("Node", "n1", "Normal", reason, fmt.Sprintf("n%d sees it so", n), time.Duration(25-8*i)*time.Second-time.Duration(n)*200*time.Millisecond)
			f.events[len(f.events)-1]["source"] = object{"component": fmt.Sprintf("node/n%d", n)}
		}
	}
	for _, group := range []string{"2", "catalogue", "0"} {
		f.event("Node", "n2", "Normal", "LeaderChanged", "leads "+group, 28*time.Second)
		f.events[len(f.events)-1]["metadata"].(object)["annotations"] = object{"wiber.dev/group": group, "wiber.dev/last-leader": "n1"}
	}
	f.event("Node", "n3", "Normal", "LeaderChanged", "leads shard 1 in term 4, after n1", 28*time.Second)
	// A change of leader that happens three seconds later gets its own row. It is not merged with
	// the earlier changes.
	f.event("Node", "n2", "Normal", "LeaderChanged", "leads shard 1 in term 5, after n3", 25*time.Second)
	f.events[len(f.events)-1]["metadata"].(object)["annotations"] = object{"wiber.dev/group": "1", "wiber.dev/last-leader": "n3"}
	b := newTab(t)
	b.Open(f.server.URL + "/")
	for _, text := range []string{
		"n1 Exited it was ended by SIGKILL", "n1 Suspect n2, n3, n4, n5 see it as suspect", "n1 Dead n2, n3, n4, n5 see it as dead", "n1 Alive n2, n3, n4, n5 see it as alive",
		"n2 LeaderChanged leads shards 0, 2 and the catalogue, after n1", "n3 LeaderChanged leads shard 1 in term 4, after n1",
		"n2 LeaderChanged leads shard 1 in term 5, after n3",
	} {
		b.AwaitText(".eventlist .what", text)
	}
	if n := browser.Ask[int](b, "document.querySelectorAll('.eventlist li').length"); n != 7 {
		t.Errorf("the list has %d rows", n)
	}
}

// The URL of the timeline contains the selected time range. A period whose events are no longer
// stored is labelled "no data", so that it does not look as if no node was running then.
func TestPageTimelineHasAnAddress(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 3)
	f.events = nil
	f.event("Node", "n2", "Warning", "Exited", "it was ended by SIGKILL", 20*time.Minute)
	f.event("Node", "n2", "Normal", "Started", "pid 4002", 19*time.Minute)
	b := newTab(t)
	b.Open(f.server.URL + "/#/timeline")
	b.AwaitText(".charthead", "299 messages/s") // the latest throughput in the controller's first response
	b.Press("1 h")
	b.Press("Warnings")
	b.Press("Earlier")
	b.AwaitText(".unknown", "no data")
	b.Await("it is paused", "/^#.timeline.minutes=60&only=warnings&until=/.test(location.hash)")
	address := browser.Ask[string](b, "location.hash")
	b.Press("Later")
	b.Await("it follows the present again", "location.hash === '#/timeline?minutes=60&only=warnings'")
	exited := "document.querySelector('.eventlist a')"
	b.Await("the end of n2 is in the list", exited)
	browser.Ask[chromedp.Void](b, exited+".click()")
	b.Await("its output is there", "location.hash.startsWith('#/node/n2?at=')")
	browser.Ask[chromedp.Void](b, "history.back()")
	b.Await("back comes to the same hour", "/minutes=60&only=warnings&until=/.test(location.hash)")
	b.Await("and so does its button", "[...document.querySelectorAll('.viewhead [role=group] [aria-pressed=true]')].map((e) => e.textContent).join() === '1 h,Warnings'")
	b.Await("the end of n2 is still there", exited)
	b.Open(f.server.URL + "/" + address)
	b.AwaitText(".charthead", "until ")
	b.AwaitText(".unknown", "no data")
}

// If the oldest stored event is more than a second later than the creation of the cluster, the
// timeline marks the period between them as unknown. In this test the period is only 950 ms, so
// nothing is marked.
func TestPageTimelineBeginsWithTheCluster(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 3)
	f.events = nil
	f.event("Node", "n2", "Normal", "Started", "pid 4002", 200*time.Second)
	f.made = now.Add(-200*time.Second - 950*time.Millisecond)
	b := newTab(t)
	b.Open(f.server.URL + "/#/timeline")
	b.Await("the nodes are drawn", "document.querySelectorAll('.lanes .run').length === 3")
	b.Await("nothing is unknown", "!document.querySelector('.lanes .unknown')")
}

// When the window is resized, the timeline adapts the labels of its time axis, so that it has as
// many labels as in a window that was opened with the new size.
func TestPageTimelineFollowsItsWidth(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 3)
	b := newTab(t)
	b.OnLoad(`window.labels = [];
		const {clearRect, fillText} = CanvasRenderingContext2D.prototype;
		CanvasRenderingContext2D.prototype.clearRect = function (...a) { window.labels = []; clearRect.apply(this, a); };
		CanvasRenderingContext2D.prototype.fillText = function (text, ...a) { window.labels.push(text); fillText.call(this, text, ...a); };`)
	b.Open(f.server.URL + "/#/timeline")
	b.Await("it has seconds", `window.labels.some((l) => /^\d\d:\d\d:\d\d$/.test(l))`)
	b.Size(390, 844)
	b.Await("it has minutes", `window.labels.filter((l) => /^\d\d:\d\d$/.test(l)).length >= 4`)
}
