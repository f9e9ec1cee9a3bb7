package page

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/wiber/wiber/cmd/e2e/internal/browser"
)

// inSight returns a JavaScript expression that is true while the page's view of a node's output
// shows a line that contains text, and that line is fully visible. more is an additional CSS
// selector that the line must match, such as ".flash".
func inSight(text, more string) string {
	return fmt.Sprintf(`[...document.querySelectorAll('.ln%s')].some((e) => {
		const [a, b] = [e.getBoundingClientRect(), document.querySelector('.lines').getBoundingClientRect()];
		return e.textContent.includes(%q) && a.top >= b.top && a.bottom <= b.bottom;
	})`, more, text)
}

// at returns the URL fragment that opens the output of node n1 at a given time. The time is given
// in seconds after f.start.
func (f *fakeController) at(seconds float64) string {
	return "#/node/n1?at=" + f.start.Add(time.Duration(seconds*float64(time.Second))).UTC().Format("2006-01-02T15:04:05.000Z")
}

// A node's URL can contain a time. The page then shows the output of the node's process that was
// running at that time, and marks the line that is nearest to that time. In this test, a "run" is
// one of the successive processes of n1.
func TestPageFindsTheProcess(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 3)
	f.outputs["demo/n1"] = f.line(0, "INFO", "the sixth run begins") + f.line(1, "INFO", "it serves")
	f.before["demo/n1"] = nil
	// Runs 5, 4 and 3 start 100, 200 and 300 seconds before f.start. Each of them lasts 60 s.
	for run := 5; run >= 3; run-- {
		var output strings.Builder
		for i := range 7 {
			output.WriteString(f.line(float64(-100*(6-run)+10*i), "INFO", fmt.Sprintf("run %d, second %d", run, 10*i)))
		}
		f.before["demo/n1"] = append(f.before["demo/n1"], output.String())
	}
	b := newTab(t)
	b.Open(f.server.URL + "/" + f.at(-277))
	b.Await("the nearest line is marked", inSight("run 3, second 20", ".flash"))
	b.Await("the run is named", "document.querySelector('.runs').selectedIndex === 3")
	b.Show(f.at(-274))
	b.Await("the nearest is not always the one before", inSight("run 3, second 30", ".flash"))
	b.Show(f.at(-139.5)) // just after run 4's last line
	b.Await("an end is found at the end", inSight("run 4, second 60", ".flash"))
	b.Show(f.at(-101.5)) // long after run 4's last line, shortly before run 5
	b.Await("a silent run is found too", inSight("run 4, second 60", ".flash"))
	b.AwaitText(".note", "No output at")
	// The page treats a time just before run 5's first line as part of run 5.
	b.Show(f.at(-100.3))
	b.Await("a start is found at the start", inSight("run 5, second 0", ".flash"))
	b.Show(f.at(-120))
	b.AwaitText(".note", "No output at")
	b.Show(f.at(-600))
	b.AwaitText(".note", "is no longer stored")
	b.AwaitText(".ln", "it serves")
	b.Await("nothing is marked", "!document.querySelector('.ln.flash')")
	b.Show(f.at(0.2))
	b.Await("this run is found", inSight("the sixth run begins", ".flash"))
	b.Await("nothing is explained", "!document.querySelector('.note')")
}

// The page finds the line for a requested time even if that line is more than ten thousand lines
// before the end of the node's output.
func TestPageFindsATimeInALongLog(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 3)
	var output strings.Builder
	for i := range 24000 { // a hundred lines per second
		output.WriteString(f.line(float64(i)/100, "INFO", fmt.Sprintf("line %d.", i)))
	}
	f.outputs["demo/n1"] = output.String()
	b := newTab(t)
	b.Open(f.server.URL + "/" + f.at(20))
	b.Await("the line is marked", inSight("line 2000.", ".flash"))
	b.AwaitText(".foot", "up to")
	b.Keys(kb.End)
	b.AwaitText(".ln", "line 23999.")
	b.AwaitText(".foot", "live")
}

// When the user changes the level filter or toggles Wrap or Raw, the visible part of a node's
// output moves as little as possible. If the output is paused, it stays paused.
func TestPageOutputKeepsItsPlace(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 3)
	var output strings.Builder
	for i := range 3000 {
		level, text := "INFO", strings.Repeat("word ", i%60)
		if i%50 == 0 {
			level = "WARN"
		}
		output.WriteString(f.line(float64(i)/100, level, fmt.Sprintf("line %d. %s", i, text)))
	}
	f.outputs["demo/n1"] = output.String()
	b := newTab(t)
	b.Open(f.server.URL + "/#/node/n1")
	b.AwaitText(".ln", "line 2999.")

	// The line that the search has found stays at its place on the screen.
	b.Fill(".search input", "line 1500.")
	b.AwaitText(".found", "1 line")
	b.Keys(kb.Enter)
	b.Await("the match is in sight", inSight("line 1500.", ".mine"))
	const place = "Math.round(document.querySelector('.ln.mine')?.getBoundingClientRect().top)"
	before := browser.Ask[int](b, place)
	for _, button := range []string{"Wrap", "Warn", "All", "Raw", "Wrap", "Raw"} {
		b.Press(button)
		b.Await("the match stays in its place after "+button, fmt.Sprintf("Math.abs(%s - %d) <= 1", place, before))
		if !browser.Ask[bool](b, "document.querySelector('.pause').textContent.startsWith('Resume')") {
			t.Errorf("%s ended the pause", button)
		}
	}

	// When no search is active, the line at the top of the visible output stays at the top.
	b.Fill(".search input", "")
	b.Must(chromedp.SendKeys(chromedp.CSS(".search input"), kb.Escape))
	b.Keys(kb.End)
	b.AwaitText(".pause", "Pause")
	browser.Ask[chromedp.Void](b, "document.querySelector('.lines').scrollTop /= 3")
	b.AwaitText(".pause", "Resume")
	const first = `(() => { const top = document.querySelector('.lines').getBoundingClientRect().top;
		return [...document.querySelectorAll('.ln')].find((e) => e.getBoundingClientRect().bottom > top + 1).textContent.match(/line (\d+)/)[1]; })()`
	b.Await("lines are there", first)
	was := browser.Ask[string](b, first)
	for _, button := range []string{"Wrap", "Raw", "Wrap", "Raw"} {
		b.Press(button)
		b.Await("the first line stays after "+button, fmt.Sprintf("%s === %q", first, was))
	}
	b.Press("Error") // hides all lines, because none is an error; the output must stay paused
	b.AwaitText(".nothing", "No lines at this level")
	b.AwaitText(".pause", "Resume")
	b.Press("All")
}

// The page shows each line of output as its time, its level and its message. The time is in the
// browser's time zone, and has the same format as the times of events. Searching and copying use
// the displayed text, not the text that the node wrote.
func TestPageOutputFormat(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 3)
	written := `time=2026-01-05T23:30:01.250Z level=WARN msg="the \"disk\" is slow" node=n1 took=2s next=2026-01-05T23:30:02.5Z` + "\n" + "\tmain.go:7\n"
	f.outputs["demo/n1"] = written + f.line(200, "INFO", "now")
	b := newTab(t)
	b.Timezone("Asia/Tokyo")
	b.Open(f.server.URL + "/#/node/n1")
	const shown = `2026-01-06 08:30:01.250 WARN  the "disk" is slow took=2s next=2026-01-06 08:30:02.500`
	b.Await("it is the time here", fmt.Sprintf("document.querySelector('.ln')?.textContent === %q", shown))
	b.Fill(".search input", "WARN  the \"disk")
	b.AwaitText(".found", "1 line")
	b.Must(chromedp.SendKeys(chromedp.CSS(".search input"), kb.Escape))
	b.Keys("r")
	b.Await("r shows what was written", fmt.Sprintf("document.querySelector('.ln')?.textContent === %q", strings.SplitN(written, "\n", 2)[0]))
	b.AwaitText(".found", "0 lines")
	b.Keys("r")

	// Selected text stays selected when new lines arrive. Copying it gives the text as it is
	// displayed.
	browser.Ask[chromedp.Void](b, "getSelection().setBaseAndExtent(document.querySelectorAll('.ln')[0], 0, document.querySelectorAll('.ln')[1], 1)")
	b.AwaitText(".pause", "Resume")
	f.send("logs n1", strings.Repeat(f.line(201, "INFO", "more"), 500))
	b.AwaitText(".foot", "paused · 500 new")
	if got := browser.Ask[string](b, "getSelection().toString()"); got != shown+"\n    main.go:7" {
		t.Errorf("copying gives %q", got)
	}
	browser.Ask[chromedp.Void](b, "getSelection().removeAllRanges()")
	b.AwaitText(".ln", "more")
	b.AwaitText(".pause", "Pause")

	// The complete output can be downloaded unchanged.
	resp, err := http.Get(browser.Ask[string](b, "document.querySelector('a[download]').href"))
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if whole, err := io.ReadAll(resp.Body); err != nil || !strings.HasPrefix(string(whole), written) {
		t.Errorf("the download begins with %.200q, %v", whole, err)
	}
	if name := browser.Ask[string](b, "document.querySelector('a[download]').download"); name != "n1-20260105T233001Z.log" {
		t.Errorf("its name is %s", name)
	}
}
