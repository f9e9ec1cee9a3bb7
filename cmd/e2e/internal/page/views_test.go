package page

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/wiber/wiber/cmd/e2e/internal/browser"
)

// In the page's picture of the cluster, all nodes are visible and do not overlap.
func TestPageDrawsClustersOfAnySize(t *testing.T) {
	t.Parallel()
	b := newTab(t)
	for _, n := range []int{1, 3, 5, 9} {
		f := newFakeController(t, n)
		for _, width := range []int64{1280, 390} {
			b.Size(width, 844)
			b.Open(f.server.URL + "/")
			b.Await("the nodes are drawn", fmt.Sprintf("document.querySelectorAll('.picture .card').length === %d", n))
			wrong := browser.Ask[[]string](b, `(() => {
				const outer = document.querySelector('.picture').getBoundingClientRect();
				const cards = [...document.querySelectorAll('.picture .card .body')].map((e) => e.getBoundingClientRect());
				const wrong = [];
				const gap = cards.length <= 5 ? 16 : 0; // room for the line between two cards
				cards.forEach((a, i) => {
					if (a.left < outer.left || a.right > outer.right || a.top < outer.top || a.bottom > outer.bottom) wrong.push('n' + (i + 1) + ' is not inside');
					cards.slice(i + 1).forEach((b, j) => {
						if (a.left < b.right + gap && b.left < a.right + gap && a.top < b.bottom + gap && b.top < a.bottom + gap) wrong.push('n' + (i + 1) + ' touches n' + (i + j + 2));
					});
				});
				if (document.documentElement.scrollWidth > innerWidth) wrong.push('the page is wider than the window');
				return wrong;
			})()`)
			for _, w := range wrong {
				t.Errorf("%d nodes at %d pixels: %s", n, width, w)
			}
		}
	}
}

// The overview shows the leader of each group, the lag of replicas, nodes that do not respond,
// broken links between nodes, and the offsets of the nodes' clocks.
func TestPageShowsTheStatusOfNodes(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 5)
	b := newTab(t)
	b.Open(f.server.URL + "/")
	b.AwaitText(".groups tbody tr:first-child", "120330")
	for selector, text := range map[string]string{
		".groups tbody tr:nth-child(1) td:nth-child(2)": "n1",
		".groups tbody tr:nth-child(2) td:nth-child(6)": "leads",
		".groups tbody tr:nth-child(1) td:nth-child(7)": "14",
		".groups tbody tr:nth-child(1) td:nth-child(9)": "silent",
		".picture .brokenlabel":                         "n2→n3",
		".clocks li:nth-child(2)":                       "−210 µs ± 200 µs",
		".eventlist li:nth-child(2)":                    "LeaderChanged",
		".health":                                       "Ready 5/5",
		".figures div:nth-child(1)":                     "messages/s299",
		".figures div:nth-child(2)":                     "publish p992.10 ms", // the p99 of the slowest node
		".figures div:nth-child(3)":                     "disk5.0 GiB 60 GiB free",
		".figures .legend":                              "0 leads 0 followsC catalogue, 0–3 shards",
	} {
		b.AwaitText(selector, text)
	}
	b.Await("one link is drawn broken", "document.querySelectorAll('.picture .link.broken').length === 1")

	// After a node has exited, the page shows a countdown to the node's next start.
	f.change(1, object{"phase": "Restarting", "pid": 0, "nextStart": now.Add(30e9)})
	b.AwaitText(".nodes li:nth-child(2) .tone-bad", "Restarting in 30 s")
	f.change(1, object{"phase": "CrashLoopBackOff", "pid": 0, "restarts": 3, "term": 0, "lag": 0, "reason": "it ended with exit code 1", "nextStart": now.Add(30e9)})
	b.AwaitText(".nodes li:nth-child(2)", "Down, next start in 30 s")
	b.AwaitText(".nodes li:nth-child(2)", "exit code 1")
	b.AwaitText(".picture .card:nth-of-type(2)", "lag –") // the node's lag is unknown
	// The group that n2 led is shown without a leader, although the other nodes last reported n2 as
	// its leader.
	b.AwaitText(".groups tbody tr:nth-child(2) td:nth-child(2)", "none")
	b.AwaitText(".health", "4/5")

	// When the server refuses an action, the page shows the server's error text.
	b.Excuse(true) // the browser reports the refusal as a failed request
	b.Press("Restart n1")
	b.AwaitText(".refusal", "its restart would cost the quorum")
	b.Press("Restart anyway")
	b.Await("the forced restart was asked for", "!document.querySelector('.refusal')")
	f.awaitRequests(t, "/cluster/node/n1/restart", "/cluster/node/n1/restart?force=true")
}

// The page shows the resources that a node uses, and its throughput.
func TestPageShowsTheLoadOfANode(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 3)
	b := newTab(t)
	b.Open(f.server.URL + "/#/node/n2")
	for _, fact := range []string{
		"disk2.0 GiB", "free space60 GiB", "clients1", "wantedRunning, revision 2", "version1.1.0",
		"publish p50 · p99 · p99.9700 µs · 2.10 ms · 4.00 ms", "fsync p50 · p99 · p99.9150 µs · 210 µs · 300 µs",
	} {
		b.AwaitText(".facts div", fact)
	}
	b.AwaitTexts(".trend figcaption", "messages in100/s", "publish p992.10 ms", "processor25 %", "memory48.0 MiB")
	b.Await("four lines are drawn", "[...document.querySelectorAll('.trend')].filter((e) => e.querySelector('polyline')).length === 4")
	b.AwaitTexts(".ports div", "host127.0.0.1", "Kafka port9402", "text port9102", "HTTP port9302", "peer port9202")
	f.change(1, object{"phase": "Running", "pid": 4002, "ports": object{"port": 9102, "peerPort": 9202, "httpPort": 9302, "kafkaPort": 9092}})
	b.AwaitText(".ports div", "Kafka port9092 9402 after a restart")
}

// The view of a node's output holds ten thousand lines, but creates DOM elements for only about a
// hundred of them. The test also covers pausing, searching, wrapping and links to a time.
func TestPageTerminal(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 3)
	var output strings.Builder
	for i := range 12000 {
		switch {
		case i == 11000:
			output.WriteString(f.line(110, "ERROR", "the needle") + "goroutine 1 [running]:\n")
		case i%100 == 0:
			output.WriteString(f.line(float64(i)/100, "WARN", "a warning"))
		case i == 11998:
			output.WriteString("\x1b[31mred\x1b[0m plain \x1b[38;5;208morange\x1b[0m " + strings.Repeat("long ", 100) + "\n")
		default:
			output.WriteString(f.line(float64(i)/100, "INFO", fmt.Sprintf("line %d", i)))
		}
	}
	f.outputs["demo/n1"] = output.String()
	b := newTab(t)
	b.Open(f.server.URL + "/#/node/n1")
	b.AwaitText(".foot", "10,000 lines of 12,001")
	b.AwaitText(".ln", "line 11999")
	if rows := browser.Ask[int](b, "document.querySelectorAll('.ln').length"); rows > 150 {
		t.Errorf("%d lines are in the document", rows)
	}
	if !browser.Ask[bool](b, "[...document.querySelectorAll('.ln .a-fg1')].some((e) => e.textContent === 'red')") {
		t.Error("the red word is not red")
	}

	// The view shows new lines as they arrive, until the user pauses it.
	f.send("logs n1", f.line(130, "INFO", "one more"))
	b.AwaitText(".ln", "one more")
	b.Keys("p")
	f.send("logs n1", f.line(131, "INFO", "while paused")+f.line(131, "INFO", "and another"))
	b.AwaitText(".foot", "paused · 2 new")
	if browser.Ask[bool](b, "document.querySelector('.lines').textContent.includes('while paused')") {
		t.Error("a paused terminal went on")
	}
	b.Keys("p")
	b.AwaitText(".ln", "and another")

	// The search also finds lines that are scrolled out of view. Filtering by level does not hide
	// stack traces.
	b.Keys("/")
	b.Await("/ goes to the field", "document.activeElement === document.querySelector('.search input')")
	// The simulated key press has also typed a "/" into the field. fill replaces that text.
	b.Fill(".search input", "needle")
	b.AwaitText(".found", "1 line")
	b.Keys(kb.Enter)
	b.AwaitText(".ln.mine mark", "needle")
	b.Press("Error")
	b.Await("only errors, and lines without a level, are left", "document.querySelectorAll('.ln').length <= 3")
	b.AwaitText(".ln", "goroutine 1")
	b.Press("All")
	b.Fill(".search input", "/line 119[0-9]{2}/")
	b.AwaitText(".found", "98 lines")
	b.Fill(".search input", "/(/")
	b.AwaitText(".found", "Not a regular expression")
	b.Fill(".search input", "")
	b.Must(chromedp.SendKeys(chromedp.CSS(".search input"), kb.Escape))

	// With wrapping on, a long line takes several rows, and its element is high enough for all of
	// them. With wrapping off, the line takes one row, and the view can be scrolled horizontally.
	long := "[...document.querySelectorAll('.ln')].find((e) => e.textContent.startsWith('red plain'))"
	b.Keys(kb.End) // scroll to the end, where the long line is, unless it is already visible
	b.Await("the long line is wrapped", long+"?.offsetHeight >= 3 * 18")
	b.Await("no line is wider than its place", "(({scrollWidth, clientWidth}) => scrollWidth <= clientWidth)(document.querySelector('.lines'))")
	b.Await("the last line ends where the list ends", "Math.abs(document.querySelector('.part').getBoundingClientRect().bottom - document.querySelector('.whole').getBoundingClientRect().bottom) < 1")
	b.Keys("w")
	b.Await("every line has one row", "[...document.querySelectorAll('.ln')].every((e) => e.offsetHeight === 18)")
	b.Await("the long line can be scrolled", "(({scrollWidth, clientWidth}) => scrollWidth > clientWidth)(document.querySelector('.lines'))")
	b.Press("Wrap")
	b.Await("and back", long+"?.offsetHeight >= 3 * 18")

	// A link that contains a time scrolls the output to the line of that time, even if that line
	// was written by the node's previous process.
	at := f.start.Add(-60e9).UTC().Format("2006-01-02T15:04:05.000Z")
	b.Show("#/node/n1?at=" + at)
	b.AwaitText(".ln.flash", "the run before")
	b.Choose(".runs", 0)
	b.AwaitText(".ln", "line 11999")
	b.Choose(".runs", 1)
	b.AwaitText(".ln", "the run before")
	b.Choose(".runs", 0)
	b.Show("#/node/n1?at=" + f.start.Add(110e9).UTC().Format("2006-01-02T15:04:05.000Z"))
	b.Await("the moment is in sight", "[...document.querySelectorAll('.ln.flash')].some((e) => e.getBoundingClientRect().top > 0)")
}

// view is a view of the page. The selector complete matches once it has loaded.
type view struct{ name, fragment, complete string }

// views lists all views.
var views = []view{
	{"cluster", "#/", ".cluster:has(.clocks) .groups tbody tr:nth-child(5) .lead"},
	{"consoles", "#/consoles", ".fill .nodes li:nth-child(3) .ln"},
	{"node", "#/node/n2", ".node .ln"},
	{"operator", "#/operator", ".panels:has(.why h3) .revisions tbody tr"},
	{"manifest", "#/manifest", ".source pre"},
	{"topics", "#/topics", ".topiclist tbody tr"},
	{"arriving", "#/topic/orders", ".topic:has(.topicgroups tbody tr) .messages .tone-ok"},
	{"history", "#/topics/orders?show=history", ".messages:has(.foot) .msg"},
	{"groups", "#/groups", ".consumers tbody tr"},
	{"group", "#/group/billing", ".consumers small"},
	{"timeline", "#/timeline", ".lanes .mark"},
	{"nowhere", "#/nowhere", ".empty h1"},
}

// visit switches to a view of the loaded page, and waits until it is complete.
func visit(b *browser.Tab, v view) {
	b.T.Helper()
	b.Show(v.fragment)
	b.Await(v.name+" is complete", fmt.Sprintf("document.querySelector(%q)", v.complete))
}

func TestPageIsAccessible(t *testing.T) {
	t.Parallel()
	f, ill, empty := newFakeController(t, 3), newFakeController(t, 3), newFakeController(t, 0)
	silent := object{"type": "Ready", "status": "False", "reason": "Running", "message": "no response within 1s"}
	ill.change(0, object{"phase": "CrashLoopBackOff", "pid": 0, "restarts": 3, "reason": "exit code 1", "nextStart": now.Add(time.Hour)})
	ill.change(1, object{"phase": "Stopped", "reason": "Held", "pid": 0})
	ill.change(2, object{"phase": "Running", "pid": 4003, "conditions": []object{silent}})
	b := newTab(t)
	// Only the contrast depends on the theme. Each check begins in the theme in which the last one ended.
	themes := []string{"light", "dark"}
	b.Theme(themes[0])
	check := func(where string) {
		t.Helper()
		for i, theme := range themes {
			if i > 0 {
				b.Theme(theme)
			}
			for _, v := range b.Axe(i > 0) {
				t.Errorf("%s, %s: %s (%s): %s\n\t%s", where, theme, v.ID, v.Impact, v.Help, strings.Join(v.Nodes, "\n\t"))
			}
		}
		slices.Reverse(themes)
	}
	b.Open(f.server.URL + "/")
	for _, v := range views {
		visit(b, v)
		if v.name == "history" {
			b.Press("179")
			b.Await("a message is open", "document.querySelector('.detail pre')")
		}
		check(v.name)
		for _, form := range map[string][]string{"cluster": {"Why: shard 1"}, "group": {"Reset offsets…"}, "topics": {"New topic"}, "arriving": {"Delete…", "Settings…", "Manifest"}}[v.name] {
			b.Press(form)
			b.Await("the form is open", "document.querySelector('dialog[open]') && !document.querySelector('dialog').textContent.includes('Loading…')")
			check(form)
			b.Keys(kb.Escape)
			b.Await("the form is closed", "!document.querySelector('dialog')")
		}
	}
	b.Show("#/manifest")
	b.Edit("shards: 4", "shrads: 4")
	b.Excuse(true)
	b.Press("Plan")
	f.update(func() { f.spec.DedupIDs = 5000; f.generation++ })
	b.Await("errors and a conflict are shown", "document.querySelector('.errors') && document.querySelector('.conflict')")
	check("a refused edit")
	b.Excuse(false)
	b.Press("Merge")
	b.Edit("shrads: 4", "shards: 5")
	b.Press("Plan")
	b.AwaitText(".plan", "restart n1")
	check("a plan")
	b.Press("Apply")
	b.AwaitText(".applied", "Applied")
	f.update(func() { f.spec.Shards = 4 })
	b.Show(f.at(-9999))
	b.AwaitText(".note", "is no longer stored")
	b.Choose(".runs", 1)
	b.AwaitText(".ln", "the run before")
	check("the run before")
	b.Show(f.at(-9998))
	b.AwaitText(".note", "is no longer stored")
	check("a moment that is not kept")
	b.Keys("?")
	b.Await("the shortcuts are shown", "document.querySelector('dialog[open]')")
	check("shortcuts")
	b.Keys(kb.Escape)
	b.Size(390, 844)
	visit(b, views[0])
	check("cluster on a phone")
	b.Show("#/topic/orders")
	b.Await("the topic is complete", "document.querySelector('.msg')")
	check("topic on a phone")
	b.Press("Publish a message…")
	b.Fill("#p-value", "two coffees")
	browser.Ask[chromedp.Void](b, "document.querySelector('.publish .primary').click()")
	b.AwaitText(".receipt", "Acknowledged")
	check("publishing on a phone")
	f.stall()
	b.Show("#/operator")
	b.AwaitTexts(".panels", "n1 stuck", "wiberctl rollout undo")
	check("a stopped rollout on a phone")
	b.Open(ill.server.URL + "/")
	b.Await("the failed nodes are marked", "document.querySelectorAll('.picture .card.tone-bad').length === 2 && document.querySelector('.picture .card.tone-busy')")
	check("ill nodes")
	b.Show("#/node/n3")
	b.AwaitText(".facts", "no response within 1s")
	check("an ill node")
	b.Open(empty.server.URL + "/")
	b.AwaitText("h1", "No cluster is running")
	check("start")
}

// The content of a view does not jump around while the view loads. To check this, the test sums the
// layout shifts that the browser reports.
func TestPageLayoutIsStable(t *testing.T) {
	// Not parallel: layout shifts depend on how fast the page loads.
	f := newFakeController(t, 3)
	b := newTab(t)
	b.OnLoad(`window.shifts = 0; window.moved = ''; new PerformanceObserver((l) => { for (const e of l.getEntries()) if (!e.hadRecentInput) { window.shifts += e.value; for (const s of e.sources) window.moved += ' ' + (s.node?.className || s.node?.nodeName) + ':' + s.previousRect.y + '>' + s.currentRect.y; } }).observe({type: 'layout-shift', buffered: true});`)
	for _, width := range []int64{1280, 390} {
		b.Size(width, map[int64]int64{1280: 800, 390: 844}[width])
		for _, v := range views {
			if v.name == "arriving" || v.name == "nowhere" {
				// Skip "arriving", which is another tab of the same topic view as "history", and
				// "nowhere", which is only the notice for an unknown URL.
				continue
			}
			b.Open(f.server.URL + "/" + v.fragment)
			b.Await(v.name+" is complete", fmt.Sprintf("document.querySelector(%q)", v.complete))
			if v.name == "cluster" {
				b.Await("the styles of the other views are loaded too", "[...document.styleSheets].some((s) => s.href?.endsWith('views.css'))")
			}
			if got := browser.Ask[float64](b, "new Promise((r) => requestAnimationFrame(() => setTimeout(() => r(window.shifts), 50)))"); got > 0.03 {
				t.Errorf("%s at %d pixels jumps: %.3f%s", v.name, width, got, browser.Ask[string](b, "window.moved"))
			}
		}
	}
}

// No view is wider than the window, the text of an event is never cut off, and the Kafka address and
// the latest event are visible without scrolling. The test checks this for a desktop window and for a
// phone. On a phone, the sections of a view also have the same order in the document as on the screen,
// because the Tab key and screen readers follow the order of the document.
func TestPageFits(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 5)
	f.event("Node", "n3", "Warning", "BackOff", "exited unexpectedly (4 times in a row); restarting in 8s", 0)
	b := newTab(t)
	b.Open(f.server.URL + "/")
	for _, width := range []int64{1280, 390} {
		height := map[int64]int64{1280: 800, 390: 844}[width]
		b.Size(width, height)
		for _, v := range views {
			visit(b, v)
			wide := browser.Ask[[]string](b, `[document.documentElement, document.querySelector('main'), ...document.querySelectorAll('.event .what, .topiclist, .nodes .phase')]
				.filter((e) => e.scrollWidth > e.clientWidth || e.getBoundingClientRect().right > innerWidth).map((e) => e.tagName + '.' + e.className + ' ' + e.textContent.slice(0, 60))`)
			for _, w := range wide {
				t.Errorf("%s at %d pixels: %s is too wide", v.name, width, w)
			}
			tops := browser.Ask[[]float64](b, "[...document.querySelectorAll('main section')].map((e) => e.getBoundingClientRect().top)")
			if width == 390 && !slices.IsSorted(tops) {
				t.Errorf("the sections of %s are at %v", v.name, tops)
			}
			if v.name != "groups" && browser.Ask[bool](b, "[...document.querySelectorAll('main :is(h2, thead th)')].some((e) => /^Groups?\\b/.test(e.textContent) && !e.closest('.topicgroups'))") {
				t.Errorf("%s calls something else than consumer groups a group", v.name)
			}
		}
		visit(b, views[0])
		b.Await("the Kafka address is in sight", "(({bottom, right}) => bottom < 200 && right <= innerWidth)(document.querySelector('.kafka').getBoundingClientRect())")
		b.Await("what just happened is in sight, and marked", fmt.Sprintf("document.querySelector('.event.fresh')?.getBoundingClientRect().bottom < %d", height))
	}

	// The tabs do not move when the cluster's state changes to a longer word, such as from "Ready"
	// to "Degraded".
	b.Size(1280, 800)
	b.AwaitText(".health", "Ready 5/5")
	before := browser.Ask[float64](b, "document.querySelector('.bar nav').getBoundingClientRect().left")
	f.change(0, object{"phase": "Stopped", "reason": "Held", "pid": 0})
	f.setReady("False", "NotReady")
	b.AwaitText(".health", "Degraded 4/5")
	if after := browser.Ask[float64](b, "document.querySelector('.bar nav').getBoundingClientRect().left"); after != before {
		t.Errorf("the tabs moved from %v to %v", before, after)
	}
	f.setReady("False", "Updating")
	b.AwaitText(".health", "Updating 4/5")
	f.setReady("False", "NoQuorum")
	b.AwaitText(".health", "No quorum 4/5")
}

// All views can be used without a mouse.
func TestPageWorksByKeyboard(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 3)
	b := newTab(t)
	b.Open(f.server.URL + "/")
	b.Await("the cluster is drawn", "document.querySelectorAll('.picture .card').length === 3")
	for _, step := range []struct{ keys, hash string }{
		{"2", "#/node/n2"}, {"gt", "#/topics"}, {"gl", "#/timeline"}, {"gc", "#/"},
	} {
		b.Keys(step.keys)
		b.Await(step.keys+" goes to "+step.hash, fmt.Sprintf("location.hash === %q", step.hash))
	}
	browser.Ask[chromedp.Void](b, "history.back()")
	b.Await("back goes back", "location.hash === '#/timeline'")
	b.Show("#/")
	b.Await("the cluster is drawn", "document.querySelectorAll('.picture .card').length === 3")
	for i := 0; !browser.Ask[bool](b, "!!document.activeElement.closest('.card') && document.activeElement.matches(':focus-visible')"); i++ {
		if i > 40 {
			t.Fatal("tab does not come to the nodes of the picture, or the focus is not seen")
		}
		b.Keys(kb.Tab)
	}
	b.Keys(kb.Enter)
	b.Await("Enter opens the node", "location.hash === '#/node/n1'")
	b.Keys("d")
	b.Await("d changes the theme", "document.documentElement.dataset.theme === 'light'")
	b.Keys("?")
	b.Await("? shows the shortcuts", "document.querySelector('dialog[open]')")
	b.Keys(kb.Escape)
	b.Await("Escape closes them", "!document.querySelector('dialog[open]')")
}

// nextSecond is an expression that resolves when the page has been drawn again for a new second.
const nextSecond = `import(document.querySelector('script[type=module]').src.replace('app.js', 'data/objects.js')).then(({second}) => new Promise((done) => {
	const first = second.peek();
	second.subscribe((n) => n > first && requestAnimationFrame(() => done()));
}))`

// The page shows a banner while it has no connection to the controller. Once it has reconnected, it
// shows the changes that happened while it was offline.
func TestPageShowsALostConnection(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 3)
	b := newTab(t)
	b.Open(f.server.URL + "/")
	b.AwaitText(".conn", "Live")
	b.AwaitText(".groups tbody tr:first-child", "120330")
	b.Excuse(true)
	f.setDown(true)
	b.AwaitText(".banner", "Lost connection to the controller")
	b.Await("it counts down", `/in [1-8] s/.test(document.querySelector('.banner')?.textContent)`)
	b.AwaitText(".conn", "Offline")

	// While the page is offline, it shows the last known state in grey, stops counting up the
	// nodes' uptimes, and disables the buttons that act on nodes.
	b.Await("it shows the time of its data", `/as of \d\d:\d\d:\d\d/.test(document.querySelector('.nodepanel h2').textContent) && /as of \d\d:\d\d:\d\d/.test(document.querySelector('.banner').textContent)`)
	b.Await("no state is green", "(() => { const c = (s) => getComputedStyle(document.querySelector(s)).color; return c('.health [role=status]') === c('.nodes .sub') && c('.nodes .phase') === c('.nodes .sub'); })()")
	b.Await("no action is possible", "[...document.querySelectorAll('.nodepanel button:not(.pause)')].every((e) => e.disabled)")
	up := browser.Ask[string](b, "document.querySelector('.nodes .sub').textContent")
	b.Await("groups and clocks are known as they were", "document.querySelector('.groups tbody td:nth-child(4)').textContent !== '–' && document.querySelector('.clocks').textContent.includes('µs ±')")
	for _, v := range b.Axe(false) {
		t.Errorf("%s (%s): %s\n\t%s", v.ID, v.Impact, v.Help, strings.Join(v.Nodes, "\n\t"))
	}
	b.Advance(time.Hour)
	browser.Ask[chromedp.Void](b, nextSecond)
	if later := browser.Ask[string](b, "document.querySelector('.nodes .sub').textContent"); later != up {
		t.Errorf("it was %s, and became %s", up, later)
	}
	f.mu.Lock()
	f.nodes[2]["status"].(object)["phase"] = "Stopped"
	f.nodes[2]["status"].(object)["pid"] = 0
	f.nodes[2]["spec"].(object)["stopped"] = true
	f.mu.Unlock()
	f.retryNow(b)
	b.Await("the banner goes", "!document.querySelector('.banner')")
	b.AwaitText(".conn", "Live")
	b.AwaitText(".nodes li:nth-child(3)", "Stopped")
	b.AwaitText(".health", "Ready 2/3") // the stopped node counts in the total, as in wiberctl
}

// On the timeline, the mark of a crash is drawn on top of the marks of other events at the same
// time, so that a click there opens the crash.
func TestPageTimelineShowsTheCrashOnTop(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 3)
	f.events = nil
	for i, reason := range []string{"Killing", "Exited", "BackOff", "Starting", "Started", "Ready"} {
		f.event("Node", "n2", map[bool]string{true: "Warning", false: "Normal"}[i < 3], reason, "it happened", time.Minute-time.Duration(i)*100*time.Millisecond)
	}
	b := newTab(t)
	b.Open(f.server.URL + "/#/timeline")
	b.Await("all are on the axis", "document.querySelectorAll('.lanes .mark').length === 6")
	const top = `(() => { const r = document.querySelector('.lanes .mark[aria-label*="Started"]').getBoundingClientRect();
		return document.elementFromPoint(r.x + r.width / 2, r.y + r.height / 2).closest('.mark').getAttribute('aria-label'); })()`
	if got := browser.Ask[string](b, top); !strings.Contains(got, "n2 Exited") {
		t.Errorf("on top is %q", got)
	}
}

// After a one-second burst with a thousand times the usual throughput, the chart still shows the
// usual throughput clearly.
func TestPageTimelineKeepsItsShapeAfterABurst(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 3)
	b := newTab(t)
	b.Open(f.server.URL + "/#/timeline")
	// height is a JavaScript expression for the height of the throughput line near the right edge
	// of the chart, as a fraction of the chart's height.
	const height = `(() => { const c = document.querySelector('.plot canvas'); if (!c) return 0;
		const x = Math.round(c.width * 0.9), d = c.getContext('2d').getImageData(x, 0, 1, c.height).data;
		for (let y = 0; y < c.height; y++) if (d[4 * y + 2] > d[4 * y] + 60) return 1 - y / c.height;
		return 0; })()`
	b.Await("the usual throughput is visible", height+" > 0.5")
	f.burst(200_000)
	b.Open(f.server.URL + "/#/timeline")
	b.AwaitText(".charthead", "logarithmic scale")
	b.Await("it is still high", height+" > 0.4")
}
