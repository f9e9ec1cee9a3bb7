package page

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/wiber/wiber/cmd/e2e/internal/browser"
	"github.com/wiber/wiber/cmd/e2e/internal/patience"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// rows is a JavaScript expression that lists the displayed messages from top to bottom. Each
// message is given as the page labels it: either "partition@offset" or just the offset.
const rows = "[...document.querySelectorAll('.msgrow .off')].map((e) => e.textContent)"

// clickRow finds a message whose value contains text, and clicks it with the mouse.
func clickRow(b *browser.Tab, text string) {
	b.T.Helper()
	drag(b, text, 0)
}

// drag finds a message whose value contains text. It presses the mouse button on that value, moves
// the mouse to the right by pixels, and releases the button. This selects a part of the value.
func drag(b *browser.Tab, text string, pixels float64) {
	b.T.Helper()
	value := fmt.Sprintf("[...document.querySelectorAll('.msgrow .val, .detail pre')].findLast((e) => e.textContent.includes(%q))", text)
	b.Await("there is a message "+text, value)
	at := browser.Ask[[]float64](b, fmt.Sprintf("{const e = %s; e.scrollIntoView({block: 'nearest'}); const {left, top} = e.getBoundingClientRect(); [left + 14, top + 14]}", value))
	pressed := func(p *input.DispatchMouseEventParams) { p.Buttons = 1 }
	b.Must(chromedp.MouseEvent(chromedp.MousePressed, at[0], at[1], chromedp.ButtonLeft, chromedp.ClickCount(1)))
	if pixels > 0 {
		b.Must(chromedp.MouseEvent(chromedp.MouseMoved, at[0]+pixels, at[1], chromedp.ButtonLeft, pressed))
	}
	b.Must(chromedp.MouseEvent(chromedp.MouseReleased, at[0]+pixels, at[1], chromedp.ButtonLeft, chromedp.ClickCount(1)))
}

// A JSON value is shown on several lines, but is otherwise unchanged: numbers keep their digits,
// strings keep their escapes, and a field name that occurs twice is shown twice.
func TestPageShowsJSONAsItWasWritten(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 3)
	f.add(0, now, `{"id":12345678901234567890,"price":1.10,"a":1,"a":2, "s":"\u00e9, {\"x\":[1]}","none":{},"list":[true,null,1e400,[]]}`)
	b := newTab(t)
	b.Open(f.server.URL + "/#/topic/orders?show=history")
	clickRow(b, "12345678901234567890")
	b.Await("it is open", "document.querySelector('.detail pre')")
	want := `{
  "id": 12345678901234567890,
  "price": 1.10,
  "a": 1,
  "a": 2,
  "s": "\u00e9, {\"x\":[1]}",
  "none": {},
  "list": [
    true,
    null,
    1e400,
    []
  ]
}`
	if got := browser.Ask[string](b, "document.querySelector('.detail pre').textContent"); got != want {
		t.Errorf("the value is shown as %s", got)
	}
}

// A header named "key" or "offset" is shown separately from the message's own key or offset.
func TestPageKeepsHeadersApart(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 3)
	f.messages[179]["headers"] = object{"key": "a header", "empty": "", "offset": "99"}
	b := newTab(t)
	b.Open(f.server.URL + "/#/topic/orders?show=history&until=180&open=179")
	b.AwaitText(".detail h3", "Headers")
	facts := "[...document.querySelectorAll('.detail %s div')].map((e) => [...e.children].map((c) => c.textContent).join('=')).join()"
	if got := browser.Ask[string](b, fmt.Sprintf(facts, "h3 + dl")); got != "empty=empty,key=a header,offset=99" {
		t.Errorf("the headers are %s", got)
	}
	own := browser.Ask[string](b, fmt.Sprintf(facts, "dl:first-child"))
	if !strings.Contains(own, "offset=179,") || !strings.HasSuffix(own, "key=table-7") {
		t.Errorf("the message's own fields are %s", own)
	}
}

// The API sends binary headers in base64. The page decodes them, and shows them in the same list as
// text headers.
func TestPageShowsBinaryHeaders(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 3)
	f.messages[179]["headersBase64"] = [][2]string{{"Ynk=", "YW5uYQ=="}, {"cmF3", "/w=="}}
	b := newTab(t)
	b.Open(f.server.URL + "/#/topic/orders?show=history&until=180&open=179")
	b.AwaitText(".detail .headers", "byannaraw\ufffd")
}

// The heading of a topic shows the time of the topic's last message. The page updates that time
// when a new message arrives.
func TestPageShowsTimeOfLastMessage(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 3)
	f.others = map[string]int{"payments": 1}
	b := newTab(t)
	b.Timezone("UTC")
	at := func(i int) string { return time.UnixMicro(f.messages[i]["ts"].(int64)).UTC().Format("15:04:05") }
	b.Open(f.server.URL + "/#/topic/orders")
	b.AwaitText(".viewhead", at(179))
	f.arrive(0, "the next")
	b.AwaitText(".viewhead", at(180))
	b.Show("#/topic/payments")
	b.AwaitText(".viewhead", "0 messages · 0/s · 1 partition · last message –")
}

// The page requests a topic's last message in order to show its time. If a newer message arrives
// before the response to that request, the page keeps showing the time of the newer message.
func TestPageTimeOfLastMessageDoesNotGoBack(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 3)
	b := newTab(t)
	b.Timezone("UTC")
	b.OnLoad(`{
		const fetch = window.fetch;
		window.fetch = async (url, options) => {
			const response = await fetch(url, options);
			if (!window.release && String(url).endsWith('limit=1')) await new Promise((done) => (window.release = done));
			return response;
		};
	}`)
	b.Open(f.server.URL + "/#/topic/orders")
	b.Await("the first request waits", "window.release")
	f.arrive(0, "the next")
	at := time.UnixMicro(f.messages[180]["ts"].(int64)).UTC().Format("15:04:05")
	b.AwaitText(".viewhead", at)
	browser.Ask[chromedp.Void](b, "window.release(); new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(() => done())))")
	b.AwaitText(".viewhead", at)
}

// The tab Arriving lists the messages of a topic as they arrive. At first it shows the latest
// existing messages, under the divider "Earlier".
func TestPageArrivingBeginsWithExistingMessages(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 3)
	b := newTab(t)
	b.Open(f.server.URL + "/#/topic/orders")
	b.AwaitText(".divider", "Earlier")
	b.Await("it has the last 20 messages, the newest first", rows+".join() === '"+joinDown(179, 160)+"'")
	f.arrive(0, "brand new")
	b.Await("what comes is above", "document.querySelector('.msgs').textContent.includes('brand new') && "+rows+".length === 21")
}

// The columns of the message list stay aligned when offsets and times have different lengths. This
// also holds for the messages under the divider "Earlier".
func TestPageMessagesAreAligned(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 3)
	f.partitions = 2
	f.messages[179]["offset"] = 1137802
	f.add(1, f.start.Add(-72*time.Hour), "days ago")
	f.messages = append(f.messages[:1], f.messages[165:]...)
	b := newTab(t)
	const edges = "new Set([...document.querySelectorAll(':is(.msgrow, .msghead) .%s')].map((e) => e.getBoundingClientRect().left)).size"
	check := func(view string) {
		t.Helper()
		b.Await("both partitions are shown", rows+".some((r) => r === '1@0') && "+rows+".some((r) => r.startsWith('0@11378'))")
		b.AwaitText(".msghead", "Partition@offsetTimeKeyValue")
		for _, column := range []string{"when", "key", "val"} {
			if n := browser.Ask[int](b, fmt.Sprintf(edges, column)); n != 1 {
				t.Errorf("%s: the column %s begins at %d places", view, column, n)
			}
		}
	}
	b.Open(f.server.URL + "/#/topic/orders")
	b.AwaitText(".messages [role=status]", "Listening")
	b.AwaitText(".divider", "Earlier")
	f.arrive(0, "new")
	b.AwaitText(".msgrow", "new")
	check("Arriving")
	b.Press("History")
	b.AwaitText(".foot", "of 2 partitions")
	check("History")
}

// joinDown returns the numbers from a down to b, separated by commas.
func joinDown(a, b int) string {
	var s []string
	for ; a >= b; a-- {
		s = append(s, fmt.Sprint(a))
	}
	return strings.Join(s, ",")
}

// While a message is open, the list of arriving messages is paused and only counts the new ones.
// The list resumes when the message is closed. The list is also paused while it is scrolled down or
// while text in it is selected.
func TestPageArrivingIsPausedWhileReading(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 3)
	b := newTab(t)
	b.Open(f.server.URL + "/#/topic/orders")
	b.AwaitText(".messages [role=status]", "Listening")
	b.Await("earlier messages are shown", "document.querySelector('.divider')")
	f.arrive(0, "the one")
	b.AwaitText(".msgrow", "the one")
	const place = "document.querySelector('.detail').getBoundingClientRect().top"
	for _, next := range []string{"close", "Resume"} {
		clickRow(b, "the one")
		b.AwaitText(".detail pre", "the one")
		b.AwaitText(".live [role=status]", "Paused while a message is open")
		before := browser.Ask[float64](b, place)
		for i := range 30 {
			f.arrive(0, fmt.Sprintf("%s %d", next, i))
		}
		b.AwaitText(".pause", "Resume · 30 new")
		if after := browser.Ask[float64](b, place); after != before {
			t.Errorf("the open message moved from %v to %v", before, after)
		}
		if next == "close" {
			drag(b, "the one", 60)
			b.Await("text of the message can be selected", "getSelection().toString().length > 3")
			b.Await("it is still open", "document.querySelector('.detail')")
			browser.Ask[chromedp.Void](b, "document.querySelector('.msgrow:has([aria-expanded=true])').click()")
			b.Await("the selected text is gone with its message", "getSelection().isCollapsed")
		} else {
			b.Press(next)
		}
		b.AwaitText(".msgrow", next+" 29")
		b.AwaitText(".pause", "Pause")
		b.Await("the message is closed", "!document.querySelector('.detail')")
	}

	// Selecting text of a closed message does not open it.
	drag(b, "Resume 29", 60)
	b.AwaitText(".live [role=status]", "Paused while you read")
	b.Await("text is selected, and nothing opened", "'Resume 29'.includes(getSelection().toString()) && !document.querySelector('.detail')")
	f.arrive(0, "while text is selected")
	b.AwaitText(".pause", "Resume · 1 new")
	browser.Ask[chromedp.Void](b, "getSelection().removeAllRanges()")
	b.AwaitText(".msgrow", "while text is selected")

	// Moving the keyboard focus into the list also pauses it. Enter opens and closes a message.
	browser.Ask[chromedp.Void](b, "document.querySelector('.pause').focus()")
	b.Keys(kb.Tab)
	b.AwaitText(".live [role=status]", "Paused while you read")
	b.Keys(kb.Enter)
	b.AwaitText(".detail pre", "while text is selected")
	f.arrive(0, "after Enter")
	b.AwaitText(".pause", "Resume · 1 new")
	b.Keys(kb.Enter)
	b.AwaitText(".msgrow", "after Enter")

	browser.Ask[chromedp.Void](b, "document.getElementById('main').scrollTop = 400")
	b.AwaitText(".pause", "Resume")
	f.arrive(0, "while one reads")
	b.AwaitText(".pause", "Resume · 1 new")
	b.Await("the button that continues is in sight", "document.querySelector('.pause').getBoundingClientRect().top >= document.getElementById('main').getBoundingClientRect().top")
	browser.Ask[chromedp.Void](b, "document.getElementById('main').scrollTop = 0")
	b.AwaitText(".msgrow", "while one reads")

	// The filter of this list matches text in the same way as the search in the tab History. It
	// applies to the messages that are already listed as well as to new ones.
	b.Fill(".live input", "RESUME 2")
	b.Await("only what contains it is left", rows+".length === 11")
	f.arrive(0, "other")
	f.arrive(0, "resume 2000")
	b.Await("and what comes", rows+".length === 12")
}

// If messages arrive faster than the page can show them, the page skips ahead to the latest ones,
// and shows how many messages it has skipped.
func TestPageArrivingSkipsAhead(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 3)
	b := newTab(t)
	b.Open(f.server.URL + "/#/topic/orders")
	b.AwaitText(".messages [role=status]", "Listening")
	// The timestamps of these two messages imitate a cluster whose clock is 3 s behind the
	// browser's. The page must not conclude from them that it has fallen behind.
	f.arrive(3*time.Second, "on time")
	f.arrive(3*time.Second, "on time too")
	b.AwaitText(".msgrow", "on time too")
	f.mu.Lock()
	for range 1000 {
		f.add(0, now, "too many")
	}
	f.add(0, now, "the newest")
	f.mu.Unlock()
	f.send("stream", encode(object{"topic": "orders", "partition": 0, "offset": 182, "ts": now.Add(-5 * time.Second).UnixMicro(), "value": "old"}))
	b.AwaitText(".msgrow", "the newest")
	b.AwaitText(".live", "800 of 1,003 skipped; see History")
	// No more messages arrive, so the page stops skipping and receives every message again.
	b.AwaitText(".messages [role=status]", "Listening")
	f.arrive(0, "after all")
	b.AwaitText(".msgrow", "after all")
}

// Paging through the history of three partitions shows each message exactly once, in both
// directions. This holds even if there are more messages with the same timestamp than fit on a
// page.
func TestPageHistoryOfAllPartitions(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 3)
	f.partitions = 3
	f.messages = nil
	for i := range 60 {
		f.add(i%3, f.start.Add(time.Duration(i)*time.Second), "single")
	}
	for i := range 130 {
		f.add(1+i%2, f.start.Add(time.Minute), "batch")
	}
	f.add(0, f.start.Add(time.Minute), "of the same moment")
	f.add(0, f.start.Add(2*time.Minute), "last")
	var want []string
	for _, m := range slices.Backward(f.messages) {
		want = append(want, fmt.Sprintf("%d@%d", m["partition"], m["offset"]))
	}
	b := newTab(t)
	b.Open(f.server.URL + "/#/topic/orders?show=history")
	turn := func(button string, from int) {
		t.Helper()
		part := strings.Join(want[from:min(from+50, len(want))], ",")
		if button != "" {
			b.Press(button)
		}
		b.Await(fmt.Sprintf("the page after %q begins with message %d", button, from), fmt.Sprintf("%s.join() === %q", rows, part))
	}
	turn("", 0)
	turn("Older messages", 50)
	turn("Older messages", 100)
	turn("Older messages", 150)
	b.Await("there is nothing older", "document.querySelector('[aria-label=\"Older messages\"]').disabled")
	turn("Newer messages", 100)
	turn("Newer messages", 50)
	turn("Newer messages", 0)
	turn("Oldest page", len(want)-50)

	// When a single partition is selected, the footer shows the range of offsets. Selecting a
	// partition does not move the list on the screen.
	const top = "document.querySelector('.msgs').getBoundingClientRect().top"
	before := browser.Ask[float64](b, top)
	browser.Ask[chromedp.Void](b, "{const e = document.querySelector('.messages select'); e.value = '2'; e.dispatchEvent(new Event('change', {bubbles: true}))}")
	b.AwaitText(".foot", "offsets 35 – 84 of 0 – 84")
	b.Await("the address says it", "location.hash === '#/topic/orders?show=history&partition=2'")
	if after := browser.Ask[float64](b, top); after != before {
		t.Errorf("the list moved from %v to %v", before, after)
	}

	// Paging also works if the messages with one timestamp do not fit into one response.
	f.mu.Lock()
	for p := range 2 {
		next := f.add(p, f.start.Add(time.Hour), "")
		for i := range 12000 {
			m := maps.Clone(next)
			m["offset"] = next["offset"].(int) + 1 + i
			f.messages = append(f.messages, m)
		}
	}
	total := len(f.messages)
	f.mu.Unlock()
	for _, up := range []bool{false, true} {
		got := browser.Ask[int](b, fmt.Sprintf(`(async () => {
			const {page} = await import(document.querySelector('script[type=module]').src.replace('app.js', 'data/history.js'));
			const seen = new Set();
			for (let place, more = true; more;) {
				const part = await page({topic: 'orders', up: %t, signal: new AbortController().signal}, place, 4000, null);
				for (const m of part.found) seen.add(m.partition + '@' + m.offset);
				({more, last: place} = part);
			}
			return seen.size;
		})()`, up))
		if got != total {
			t.Errorf("up %t: %d messages of %d were found", up, got, total)
		}
	}
}

// The page loads only the beginning of a long value. An opened message has a link with which the
// user can download the whole message.
func TestPageShowsTheBeginningOfLongValues(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 3)
	f.messages = nil
	long := strings.Repeat("0123456789abcdef", 1<<20)
	for i := range 34 {
		f.add(0, f.start.Add(time.Duration(i)*time.Second), long)
	}
	b := newTab(t)
	b.Open(f.server.URL + "/#/topic/orders?show=history")
	b.AwaitText(".foot", "offsets 0 – 33")
	clickRow(b, "0123456789abcdef")
	b.AwaitText(".detail", "Only the beginning of the value is shown.")
	if n := browser.Ask[int](b, "document.querySelector('.detail pre').textContent.length"); n != 64<<10 {
		t.Errorf("%d characters are shown", n)
	}
	link := "[...document.querySelectorAll('.detail a')].find((e) => e.textContent === 'Download the whole message, 16.0 MiB')"
	if href := browser.Ask[string](b, link+".getAttribute('href')"); href != "/topics/orders/0/messages?from=0&limit=1" {
		t.Errorf("the whole message is at %s", href)
	}
	if n := browser.Ask[int](b, "performance.getEntriesByType('resource').reduce((n, e) => n + e.decodedBodySize, 0)"); n > 10<<20 {
		t.Errorf("the page loaded %d bytes", n)
	}
}

// The search ignores case, shows its progress, and can be stopped.
func TestPageSearchesMessages(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 3)
	f.messages = nil
	for i := range 3000 {
		value := "hay"
		if i%40 == 0 {
			value = fmt.Sprintf("%s a Needle %d", strings.Repeat("long ", 100), i)
		}
		f.add(0, f.start.Add(time.Duration(i)*time.Millisecond), value)
	}
	f.messages[7]["headers"] = object{"trace": "abc-007"}
	f.messages[8]["key"] = "ABC-007"
	b := newTab(t)
	b.Open(f.server.URL + "/#/topic/orders?show=history")
	b.AwaitText(".foot", "offsets 2950 – 2999")
	b.Keys("/")
	b.Await("/ goes to the field", "document.activeElement === document.querySelector('.search input')")
	b.Fill(".search input", "needle")
	b.Keys(kb.Enter)
	b.AwaitText(".search [role=status]", "Found 50 in ")
	b.AwaitText(".msgrow mark", "Needle") // the match is visible, although the value is long
	b.Press("Older messages")
	b.AwaitText(".search [role=status]", "Found 25 in 1,000 messages, back to the oldest")
	b.Press("Newer messages")
	b.AwaitText(".search [role=status]", "Found 50 in 2,000 messages, up to the newest")
	b.Fill(".search input", "abc-007")
	b.Press("Search")
	b.AwaitText(".search [role=status]", "Found 2 in 3,000 messages, back to the oldest")
	b.Fill(".search input", "/(/")
	b.Press("Search")
	b.AwaitText(".messages .blank", "Not a regular expression")

	f.mu.Lock()
	f.readable = 2
	f.mu.Unlock()
	b.Fill(".search input", "nowhere")
	b.Press("Search")
	b.AwaitText(".search [role=status]", "Found 0 in 1,000 messages, back to ")
	b.Press("Stop")
	b.AwaitText(".messages", "No match so far")
	b.Press("Older messages") // continues where the search was stopped
	b.AwaitText(".search [role=status]", "Found 0 in 2,000 messages, back to the oldest")
	b.AwaitText(".messages", "No message")
}

// The filter in the tab Arriving does not search the whole topic. If nothing matches, the page
// suggests using the tab History, which does.
func TestPageFilterPointsToHistory(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 3)
	b := newTab(t)
	b.Open(f.server.URL + "/#/topic/orders")
	b.AwaitText(".arriving", "No new messages yet")
	b.Fill(".messages input[type=search]", "nowhere")
	b.AwaitText(".arriving", "Use History to search all messages.")
}

func TestPageSaysThatMessagesHaveExpired(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 3)
	b := newTab(t)
	b.OnLoad(`{
		const real = window.fetch;
		const error = {code: 'RANGE', message: 'offset 5 of topic=orders is below the start: first=4900'};
		window.fetch = async (url, options) => (url.includes('from=5&') ? Response.json({error}, {status: 400}) : real(url, options));
	}`)
	b.Open(f.server.URL + "/#/topic/orders?show=history&from=5")
	b.AwaitText(".messages", "These messages have expired. Show the oldest messages, from offset 4900")
	b.Await("there is nothing to retry", "!document.querySelector('.messages .refusal')")
	browser.Ask[chromedp.Void](b, "document.querySelector('.messages .blank a').click()")
	b.AwaitText(".foot", "offsets 0 – 49")
}

func TestPageShowsAllColumnsOfPartitions(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 3)
	b := newTab(t)
	b.Size(1280, 900)
	b.Open(f.server.URL + "/#/topic/orders")
	b.AwaitText(".partitions", "Size")
	if !browser.Ask[bool](b, `(() => {
		const box = document.querySelector('.partitions .scroll');
		const cells = box.querySelectorAll('td');
		['1234567890', '12345678901', '999.9 MiB'].forEach((text, i) => (cells[3 + i].textContent = text));
		return box.scrollWidth <= box.clientWidth;
	})()`) {
		t.Error("the table is wider than its panel")
	}
}

// Each page of a topic's history, and each message, has a URL that can be reloaded and shared. The
// browser's back button returns to the previous view in one step, instead of going back through
// every page of messages that the user has seen.
func TestPageHistoryHasAddresses(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 3)
	b := newTab(t)
	b.OnLoad("Object.defineProperty(navigator, 'clipboard', {value: {writeText: async (text) => { window.copied = text; }}})")
	b.Open(f.server.URL + "/#/topics")
	b.AwaitText(".topiclist", "orders")
	b.Show("#/topic/orders?show=history")
	b.AwaitText(".foot", "offsets 130 – 179")
	b.Press("Older messages")
	b.AwaitText(".foot", "offsets 80 – 129")
	b.Open(browser.Ask[string](b, "location.href"))
	b.AwaitText(".foot", "offsets 80 – 129")
	clickRow(b, `"order":100`)
	// The button says "Copied" only for two seconds, so the page itself watches for that.
	browser.Ask[chromedp.Void](b, `new MutationObserver(() => (window.confirmed ||= [...document.querySelectorAll('.copy')].some((e) => e.textContent === 'Copied')))
		.observe(document.body, {subtree: true, childList: true, characterData: true})`)
	b.Press("Copy link")
	b.Await("the button confirms it", "window.confirmed")
	b.Open(browser.Ask[string](b, "window.copied"))
	b.AwaitText(".detail pre", `"order": 100`)
	b.Show("#/topics")
	b.AwaitText(".topiclist", "orders")
	b.Show("#/topic/orders?show=history")
	b.AwaitText(".foot", "offsets 130 – 179")
	b.Press("Older messages")
	b.AwaitText(".foot", "offsets 80 – 129")
	browser.Ask[chromedp.Void](b, "history.back()")
	b.Await("one step back leaves", "location.hash === '#/topics'")
}

// Pressing Enter in a field of the publish form does not publish. Before an empty message is
// published, the user must confirm it.
func TestPageDoesNotPublishByAccident(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 3)
	b := newTab(t)
	b.Open(f.server.URL + "/#/topic/orders")
	b.Fill("#p-key", "table-7")
	b.Keys(kb.Enter)
	b.Fill("#p-id", "order-1")
	b.Keys(kb.Enter)
	b.Fill("#p-value", "two coffees")
	button := "[...document.querySelectorAll('.publish button')].at(-1)"
	browser.Ask[chromedp.Void](b, button+".dispatchEvent(new MouseEvent('click', {bubbles: true, detail: 1}))")
	b.AwaitText(".receipt", "Acknowledged")
	// The second click of a double click publishes nothing.
	browser.Ask[chromedp.Void](b, button+".dispatchEvent(new MouseEvent('click', {bubbles: true, detail: 2}))")
	b.Press("Publish")
	b.AwaitText(".answer", "The message has no value.")
	b.Press("Publish an empty message")
	b.Await("both are there", button+".disabled === false")
	patience.Eventually(t, 10*time.Second, "two messages are published", func() error {
		var values []any
		for _, m := range f.sent() {
			values = append(values, m["value"])
		}
		if !slices.Equal(values, []any{"two coffees", ""}) {
			return fmt.Errorf("the page published %q", values)
		}
		return nil
	})
}

// A message that the user publishes from the page is shown at once, even if the list is paused or
// filtered. The receipt has a link to the message.
func TestPageShowsWhatItPublished(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 3)
	b := newTab(t)
	publish := func(value string) {
		t.Helper()
		b.Fill("#p-value", value)
		b.Press("Publish")
		b.AwaitText(".receipt", "Acknowledged")
		b.Await("the field is empty", "!document.querySelector('#p-value').value")
	}
	first := func(value string) {
		t.Helper()
		b.Await(value+" is the first message", fmt.Sprintf("document.querySelector('.msgrow').textContent.includes(%q)", value))
	}
	b.Open(f.server.URL + "/#/topic/orders")
	b.AwaitText(".messages [role=status]", "Listening")
	publish("while it listens")
	first("while it listens")
	b.Await("it is there once", "document.querySelector('.messages').textContent.split('while it listens').length === 2")

	b.Press("Pause")
	f.arrive(0, "from another client")
	publish("while it is paused")
	first("while it is paused")
	b.AwaitText(".pause", "Resume · 1 new")
	b.Press("Resume")
	b.Await("the order is that of the stamps", rows+".slice(0, 3).join() === '182,181,180'")

	b.Fill(".live input", "another client")
	b.Await("the filter applies to what was there", rows+".join() === '181'")
	publish("against the filter")
	b.Await("it is shown", rows+".join() === '183,181'")

	browser.Ask[chromedp.Void](b, "document.getElementById('main').scrollTop = 0")
	b.Press("History")
	b.AwaitText(".foot", "of 0 – 183")
	publish("while History is shown")
	first("while History is shown")
	b.Press("Older messages")
	b.AwaitText(".foot", "offsets 85 – 134")
	publish("while an older page is shown")
	b.Await("the older page stays", rows+"[0] === '134' && !document.querySelector('.busy')")
	b.Press("Newest page")
	first("while an older page is shown")
	b.Press("Show the message")
	b.Await("the address names it", "location.hash === '#/topic/orders?show=history&partition=0&until=186&open=185'")
	b.AwaitText(".detail pre", "while an older page is shown")
	first("while an older page is shown")
}

// On a phone, the messages come first, and a button below them opens the publish form. After the
// user has published a message, that message is visible above the form.
func TestPageShowsMessagesFirstOnPhone(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 3)
	b := newTab(t)
	b.Size(390, 844)
	b.Open(f.server.URL + "/#/topic/orders")
	b.AwaitText(".msgrow", `"order":179`)
	b.Await("messages are in the upper half", "document.querySelector('.msgrow').getBoundingClientRect().top < 844 / 2")
	browser.Ask[chromedp.Void](b, "document.querySelector('.msgrow').click()")
	b.Await("a message is open", "document.querySelector('.detail')")
	const place = "document.querySelector('.detail').getBoundingClientRect().top"
	before := browser.Ask[float64](b, place)
	for range 200 {
		f.arrive(0, "more")
	}
	b.AwaitText(".pause", "Resume · 200 new")
	if after := browser.Ask[float64](b, place); after != before {
		t.Errorf("the open message moved from %v to %v", before, after)
	}
	b.Press("Resume")

	browser.Ask[chromedp.Void](b, "document.getElementById('main').scrollTop = 300")
	b.AwaitText(".live [role=status]", "Paused while you read")
	const inSight = "(({top, bottom}) => top > 92 && bottom <= 844)(document.querySelector('%s').getBoundingClientRect())"
	b.Await("the form can be reached", fmt.Sprintf(inSight, ".publishing button"))
	b.Press("Publish a message…")
	b.Await("the form has the focus", "document.activeElement.id === 'p-value'")
	b.Keys("two coffees")
	browser.Ask[chromedp.Void](b, "document.querySelector('.publish .primary').click()")
	b.AwaitText(".receipt", "Acknowledged")
	b.AwaitText(".msgrow", "two coffees")
	b.Await("the message is in sight, above the form", fmt.Sprintf(inSight, ".msgrow")+" && document.querySelector('.msgrow').getBoundingClientRect().bottom < document.querySelector('.publishing').getBoundingClientRect().top")
	b.Press("Close the form")
	const folded = "!document.querySelector('#p-value') && document.activeElement.textContent.startsWith('Publish')"
	b.Await("only its button is left", folded)

	b.Press("Publish a message…")
	b.AwaitText(".receipt", "Acknowledged")
	b.Press("Show the message")
	b.AwaitText(".detail pre", "two coffees")
	b.Await("the form is closed", folded)
	b.Await("the message is in sight", fmt.Sprintf(inSight, ".detail pre"))

	b.Excuse(true)
	f.setDown(true)
	b.AwaitText(".banner", "Lost connection to the controller")
	b.Await("the button is above the banner", fmt.Sprintf(inSight, ".publishing button")+" && document.querySelector('.publishing').getBoundingClientRect().bottom <= document.querySelector('.banner').getBoundingClientRect().top")
}

// If the outcome of a publish is unknown, the button "Publish again" sends the message with the
// same id. In this test the first attempt has stored the message, so the page shows "Already
// stored".
func TestPagePublishesAgainOnce(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 3)
	b := newTab(t)
	b.Open(f.server.URL + "/#/topic/orders")
	b.Fill("#p-value", "precious")
	b.Excuse(true)
	f.refuse(&refusal{504, "TIMEOUT", "no acknowledgement within 10s", ""})
	b.Press("Publish")
	b.AwaitText(".answer .refusal", "with the same id, it is stored only once")
	id := browser.Ask[string](b, "document.querySelector('#p-id').value")
	f.refuse(nil)
	b.Press("Publish again")
	b.AwaitText(".receipt", "Already stored")
	sent := f.sent()
	if id == "" || len(sent) != 2 || sent[0]["id"] != id || sent[1]["id"] != id {
		t.Errorf("the field had the id %q, and the page published %v", id, sent)
	}

	// If the user edits the message after a failed publish, the form drops the id, because it is
	// now a different message.
	f.refuse(&refusal{504, "TIMEOUT", "no acknowledgement within 10s", ""})
	b.Fill("#p-value", "first")
	b.Press("Publish")
	b.Await("it has an id", "document.querySelector('#p-id').value")
	b.Fill("#p-value", "second")
	b.Await("the id is gone", "!document.querySelector('#p-id').value")

	// If the user types a new message while the previous one is still being published, the new text
	// stays in the form and does not inherit the id of the previous message.
	for _, c := range []struct {
		refusal *refusal
		answer  string
	}{{&refusal{504, "TIMEOUT", "no acknowledgement within 10s", ""}, "It is unknown"}, {nil, "Acknowledged"}} {
		f.refuse(c.refusal)
		b.Fill("#p-value", "on its way")
		f.mu.Lock() // the fake controller cannot respond while the test holds this lock
		b.Press("Publish")
		b.AwaitText(".publish", "Publishing…")
		b.Fill("#p-value", "the next")
		f.mu.Unlock()
		b.AwaitText(".answer", c.answer)
		b.Await("it is there, without an id", "document.querySelector('#p-value').value === 'the next' && !document.querySelector('#p-id').value")
	}
}

// The user can create a topic with the settings entered in a form. To delete a topic and its
// messages, the user has to enter the topic's name. If the topic's deletion policy is Retain, the
// user also has to tick a checkbox.
func TestPageCreatesAndDeletesTopics(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 3)
	b := newTab(t)
	b.Open(f.server.URL + "/#/topics")
	b.AwaitText(".topiclist", "orders")
	b.Fill(".find input", "pay")
	b.Press("New topic")
	b.Fill("#t-name", "orders")
	b.AwaitText("dialog", "This topic already exists.")
	b.Fill("#t-name", "pay ments")
	b.Await("a bad name is not taken", "document.querySelector('dialog .primary').disabled")
	b.Fill("#t-name", "payments")
	b.Fill("#t-partitions", "3")
	b.Keys(kb.Enter)
	b.Await("it is shown", "location.hash === '#/topic/payments'")
	b.AwaitText(".viewhead", "3 partitions")
	b.Press("Delete…")
	b.AwaitText("dialog", "This deletes the topic and its 0 messages on every node.")
	b.Fill("#t-name", "payment")
	b.Await("its name is needed", "document.querySelector('dialog .danger').disabled")
	b.Fill("#t-name", "payments")
	b.Await("its policy protects the messages", "document.querySelector('dialog .danger').disabled")
	browser.Ask[chromedp.Void](b, "document.querySelector('dialog [type=checkbox]').click()")
	b.Press("Delete the topic and its messages")
	b.Await("the list is shown", "location.hash === '#/topics'")
	b.Await("without it", "document.querySelectorAll('.topiclist tbody tr').length === 1")
	b.Await("nothing is left out", "document.querySelector('.find input').value === ''")

	// If the deletion policy is Delete, entering the topic's name is the only confirmation needed.
	f.mu.Lock()
	f.others["refunds"] = 1
	f.settings["refunds"] = v1alpha1.TopicSpec{DeletionPolicy: v1alpha1.DeletionDelete}
	f.mu.Unlock()
	b.Show("#/topic/refunds")
	b.Press("Delete…")
	b.Await("there is nothing else to confirm", "document.querySelector('dialog') && !document.querySelector('dialog [type=checkbox]')")
	b.Fill("#t-name", "refunds")
	b.Press("Delete the topic and its messages")
	b.Await("the list is shown again", "location.hash === '#/topics'")
	f.awaitRequests(t,
		`PUT /apis/wiber.dev/v1alpha1/topics/payments?create=true {"apiVersion":"wiber.dev/v1alpha1","kind":"Topic","metadata":{"name":"payments"},"spec":{"partitions":3}}`,
		"DELETE /apis/wiber.dev/v1alpha1/topics/payments?allow-data-loss=true",
		"DELETE /apis/wiber.dev/v1alpha1/topics/refunds",
	)
}

// The settings form of a topic validates its fields. Saving sends the whole Topic object, including
// the object's resourceVersion. If the server refuses the change, the form shows the server's
// error.
func TestPageChangesTopicSettings(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 3)
	b := newTab(t)
	b.Open(f.server.URL + "/#/topic/orders")
	b.Press("Settings…")
	b.Await("the current settings are shown", `[...document.querySelectorAll('dialog input, dialog select')].map((e) => e.value).join() === '1,10m,1048576,,,,None,Retain'`)
	b.Await("the first field has the focus", "document.activeElement.id === 't-partitions'")
	b.Fill("#t-partitions", "0")
	b.Await("partitions cannot shrink", "!document.querySelector('#t-partitions').checkValidity()")
	b.Fill("#t-partitions", "3")
	b.Fill("#t-dedupWindow", "5")
	b.Await("a duration needs a unit", "!document.querySelector('#t-dedupWindow').checkValidity()")
	b.Fill("#t-dedupWindow", "1h30m")
	b.Fill("#t-maxMessageBytes", "999999999")
	b.Fill("#t-keep-age", "a week")
	b.Await("an age needs a unit", "!document.querySelector('#t-keep-age').checkValidity()")
	b.Fill("#t-keep-age", "168h")
	b.Fill("#t-keep-messages", "1000")
	b.Choose("#t-deletionPolicy", 1)
	b.Excuse(true)
	b.Press("Save")
	b.AwaitText("dialog [role=alert]", "spec.maxMessageBytes") // the server's error
	b.Fill("#t-maxMessageBytes", "2097152")
	b.AwaitText("dialog", "2.0 MiB")
	b.Press("Save")
	b.Await("the form closes", "!document.querySelector('dialog')")
	b.AwaitText(".viewhead", "3 partitions")
	requests := f.requests()
	want := `"resourceVersion":"0"},"spec":{"partitions":3,"dedupWindow":"1h30m","maxMessageBytes":2097152,"deletionPolicy":"Delete","retention":{"age":"168h","messages":1000}}}`
	if len(requests) != 2 || !strings.HasSuffix(requests[1], want) {
		t.Errorf("the page sent %q, want an object that ends with %s", requests, want)
	}

	// Another user changes the topic while the form is open.
	b.Press("Settings…")
	b.Await("the form is open", "document.querySelector('#t-partitions')")
	f.mu.Lock()
	f.version++
	f.partitions = 5
	f.mu.Unlock()
	b.Fill("#t-dedupWindow", "1s")
	b.Press("Save")
	b.AwaitText("dialog [role=alert]", "the object has been modified. The form now has the current settings.")
	b.Await("it does", "document.querySelector('#t-partitions').value === '5' && document.querySelector('#t-dedupWindow').value === '1h30m'")
	b.Press("Save")
	b.Await("they can be saved", "!document.querySelector('dialog')")
}

// Manifests are shown as YAML, and can be copied.
func TestPageShowsManifests(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 3)
	b := newTab(t)
	b.OnLoad(browser.FakeClipboard)
	b.Open(f.server.URL + "/#/topic/orders")
	b.Press("Manifest")
	b.AwaitText("dialog pre", "kind: Topic\nmetadata:\n  name: orders\n")
	b.Press("Copy")
	b.Await("all of it is copied", "window.copied === document.querySelector('dialog pre').textContent")
	b.Press("Close")
	b.Await("the dialog closes", "!document.querySelector('dialog')")

	// The Manifest button also works for objects other than topics. Check this by rendering such a
	// button for a node.
	browser.Ask[chromedp.Void](b, `(async () => {
		const load = (name) => import(document.querySelector('script[type=module]').src.replace('app.js', name));
		const {html, render} = await load('lib/html.js');
		const {ManifestButton} = await load('views/manifest.js');
		render(html(['<', ' kind="nodes" name="n2" />'], ManifestButton), document.querySelector('#main'));
	})()`)
	b.Press("Manifest")
	b.AwaitText("dialog pre", "  id: n2\n")
}

// The search in the list of topics ignores case, and the list can be sorted by any column.
func TestPageFindsAndSortsTopics(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 3)
	f.others = map[string]int{"Orders-eu": 12, "payments": 3}
	b := newTab(t)
	b.Open(f.server.URL + "/#/topics")
	names := "[...document.querySelectorAll('.topiclist tbody th')].map((e) => e.textContent).join()"
	b.Await("they are sorted by name", names+" === 'orders,Orders-eu,payments'")
	const columns = "[...document.querySelectorAll('.topiclist thead th')].map((e) => Math.round(e.getBoundingClientRect().left)).join()"
	before := browser.Ask[string](b, columns)
	b.Fill(".find input", "ORDERS")
	b.Await("case does not matter", names+" === 'orders,Orders-eu'")
	b.Keys(kb.Enter)
	b.Fill(".find input", "ORDERS-")
	b.Await("one is left", names+" === 'Orders-eu'")
	if after := browser.Ask[string](b, columns); after != before {
		t.Errorf("the columns were at %s and are at %s", before, after)
	}
	if hash := browser.Ask[string](b, "location.hash"); hash != "#/topics" {
		t.Errorf("Enter went to %s, and two topics were meant", hash)
	}
	b.Keys(kb.Enter)
	b.Await("Enter opens the only one", "location.hash === '#/topic/Orders-eu'")
	b.Show("#/topics")
	b.Fill(".find input", "")
	head := "document.querySelector('.topiclist th:nth-child(4)')"
	browser.Ask[chromedp.Void](b, head+".querySelector('button').focus()")
	b.Keys(kb.Enter)
	b.Await("most partitions are first", names+" === 'Orders-eu,payments,orders' && "+head+".ariaSort === 'descending'")
	b.Keys(kb.Enter)
	b.Await("and last", names+" === 'orders,payments,Orders-eu' && "+head+".ariaSort === 'ascending'")
}
