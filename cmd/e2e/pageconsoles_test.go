package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
)

// console returns the CSS selector of a node's console, which is the panel of the web page that
// shows the node's log. Nodes are numbered from 1.
func console(node int) string { return fmt.Sprintf(".nodes li:nth-child(%d)", node) }

// visible returns a JavaScript expression that is true while a log line containing text is fully
// visible, both in the node's console and in the window. The argument more is an additional CSS
// selector that the line must match, such as ".flash".
func visible(node int, text, more string) string {
	return fmt.Sprintf(`[...document.querySelectorAll('%s .ln%s')].some((e) => {
		const [a, b] = [e.getBoundingClientRect(), e.closest('.lines').getBoundingClientRect()];
		return e.textContent.includes(%q) && a.top >= b.top - 1 && a.bottom <= b.bottom + 1 && a.bottom <= innerHeight;
	})`, console(node), more, text)
}

// newFakeElection returns a fake controller with three nodes, each of which has logged one line per
// second for 100 seconds. Between seconds 40 and 41, each node has also logged the result of an
// election; these three lines are within 5 ms of each other.
func newFakeElection(t *testing.T) *fakeController {
	f := newFakeController(t, 3)
	for i := range 3 {
		var output strings.Builder
		for s := range 100 {
			output.WriteString(f.line(float64(s), "INFO", fmt.Sprintf("n%d, second %d.", i+1, s)))
			if s == 40 {
				output.WriteString(f.line(40.5+0.002*float64(i), "INFO", fmt.Sprintf("n%d says that n2 leads", i+1)))
			}
		}
		f.outputs[fmt.Sprintf("demo/n%d", i+1)] = output.String()
	}
	return f
}

// On a laptop and on a phone, all consoles are visible and up to date. The console of a killed node
// shows how its process exited, followed by the output of the node's next process.
func TestPageConsolesShowAKilledLeader(t *testing.T) {
	t.Parallel()
	for _, size := range [][2]int64{{1280, 800}, {390, 844}} {
		f := newFakeElection(t)
		b := newBrowser(t)
		b.size(size[0], size[1])
		b.open(f.server.URL + "/")
		for n := 1; n <= 3; n++ {
			b.await("the newest line is in sight", visible(n, fmt.Sprintf("n%d, second 99.", n), ""))
		}
		scrolled := fmt.Sprintf("document.querySelector('%s .lines').scrollTop = -500", console(2))
		ask[chromedp.Void](b, scrolled)
		b.awaitText(".pause", "Resume")
		b.press("Kill n1") // an action such as a kill resumes consoles that were paused by scrolling
		b.awaitText(".pause", "Pause")
		const how = "killed by user request (SIGKILL)"
		died := object{"reason": how, "signal": "SIGKILL", "exitCode": -1, "at": f.start.Add(239 * time.Second)}
		f.change(0, object{"phase": "CrashLoopBackOff", "pid": 0, "restarts": 0, "reason": how, "nextStart": clock.Now().Add(time.Minute), "lastTermination": died})
		f.send("logs n1", f.line(239, "ERROR", how+"; restarting in 1m0s"))
		f.send("logs n2", f.line(239.1, "INFO", "leader changed to n2"))
		f.send("logs n3", f.line(239.1, "INFO", "leader changed to n2"))
		b.await("the console shows the exit", visible(1, how+"; restarting in 1m0s", ".level-3"))
		b.await("and so does its head, with a countdown", fmt.Sprintf("/Down, next start in \\d+ s/.test(document.querySelector('%s .phase').textContent)", console(1)))
		b.await("the line is red", fmt.Sprintf("getComputedStyle(document.querySelector('%s .ln.level-3')).backgroundColor !== getComputedStyle(document.querySelector('%[1]s .ln')).backgroundColor", console(1)))
		b.await("the others show the election", visible(2, "leader changed to n2", "")+" && "+visible(3, "leader changed to n2", ""))

		// The restarted node logs so many lines that the line about its exit scrolls out of view.
		var start strings.Builder
		start.WriteString("--- the node restarted ---\n")
		for i := range 30 {
			start.WriteString(f.line(240+float64(i)/100, "INFO", fmt.Sprintf("start, step %d.", i)))
		}
		f.send("logs n1", start.String())
		f.change(0, object{"phase": "Running", "pid": 4009, "restarts": 1, "startedAt": clock.Now(), "lastTermination": died})
		b.await("the next process is followed", visible(1, "start, step 29.", ""))
		b.await("the death is out of sight", "!("+visible(1, how, "")+")")
		b.press("▲ " + how)
		b.await("the head leads back to it", visible(1, how, ""))
	}
}

// The console shows how a node's previous process ended, even if the page was opened only after
// that process exited.
func TestPageConsolesShowWhyTheLastRunEnded(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 3)
	f.before["demo/n1"] = []string{f.line(-60, "ERROR", "killed by SIGKILL; restarting in 1s")}
	b := newBrowser(t)
	b.open(f.server.URL + "/")
	b.await("the end of the previous run is there", visible(1, "killed by SIGKILL", ""))
	b.await("and this run below it", fmt.Sprintf("document.querySelector('%s .lines').innerText.match(/killed by SIGKILL[^]*the node restarted[^]*node runs in demo/)", console(1)))
}

// Selecting a line in one console scrolls all consoles to the time at which that line was logged.
func TestPageConsolesShareATime(t *testing.T) {
	t.Parallel()
	f := newFakeElection(t)
	b := newBrowser(t)
	b.open(f.server.URL + "/")
	for n := 1; n <= 3; n++ {
		b.await("the newest line is in sight", visible(n, "second 99.", ""))
	}
	b.await("an older line is not", "!("+visible(3, "second 40.", "")+")")

	const chosen = "[...document.querySelectorAll('.nodes li:first-child .ln')].find((e) => e.textContent.includes('n1 says that n2 leads'))"
	ask[chromedp.Void](b, chosen+".scrollIntoView({block: 'center'})")
	ask[chromedp.Void](b, chosen+".click()")
	for n := 1; n <= 3; n++ {
		b.await("the election is in sight and marked", visible(n, fmt.Sprintf("n%d says that n2 leads", n), ".flash"))
	}
	b.await("the lines are side by side", "(() => { const t = [...document.querySelectorAll('.ln.flash')].map((e) => e.getBoundingClientRect().top); return t.length === 3 && Math.max(...t) - Math.min(...t) < 2; })()")
	b.awaitText(".found", f.start.Add(40500*time.Millisecond).Local().Format("15:04:05.000"))

	// The arrow keys move the selection from line to line, and the other consoles scroll to the
	// time of the selected line.
	ask[chromedp.Void](b, "document.querySelector('.nodes li:first-child .lines').focus()")
	b.keys(kb.ArrowDown)
	b.await("the next line is chosen", visible(1, "second 41.", ".mine"))
	b.await("the others show its moment", visible(2, "second 41.", ".flash")+" && "+visible(3, "second 41.", ".flash"))

	// If a console has no line at the selected time, it shows how much earlier or later its nearest
	// line was logged.
	f.send("logs n3", f.line(130, "INFO", "thirty seconds later"))
	b.press("Resume")
	b.await("the newest line is in sight", visible(3, "thirty seconds later", ""))
	ask[chromedp.Void](b, "[...document.querySelectorAll('.nodes li:nth-child(3) .ln')].at(-1).click()")
	b.await("n1 says that it was silent", "document.querySelector('.nodes li:first-child [data-gap]')?.dataset.gap === '31s earlier'")

	b.press("Resume")
	b.await("the newest lines are back", visible(1, "second 99.", "")+" && "+visible(3, "thirty seconds later", ""))
	b.await("nothing is marked", "!document.querySelector('.ln.flash, .ln.mine')")
}

// One search covers the consoles of all nodes: it shows the total number of matches, and Enter
// steps through them in order of time. Pausing also applies to all consoles.
func TestPageConsolesHaveOneSearchAndOnePause(t *testing.T) {
	t.Parallel()
	f := newFakeElection(t)
	b := newBrowser(t)
	b.open(f.server.URL + "/#/consoles")
	b.await("the newest line is in sight", visible(1, "second 99.", ""))
	b.keys("/")
	b.await("/ goes to the field", "document.activeElement === document.querySelector('.nodepanel input')")
	b.fill(".nodepanel input", "/says that n2|second 4./")
	b.awaitText(".found", "36 lines") // 12 per node: the lines for seconds 4 and 40 to 49, and the line about the election
	b.fill(".nodepanel input", "says that")
	b.awaitText(".found", "3 lines")
	for n := 1; n <= 3; n++ {
		b.keys(kb.Enter)
		b.awaitText(".found", fmt.Sprintf("%d of 3 lines", n))
		b.await("the match is chosen", visible(n, "says that n2 leads", ".mine"))
	}
	b.fill(".nodepanel input", "/(/")
	b.awaitText(".found", "Not a regular expression")
	b.fill(".nodepanel input", "")
	b.must(chromedp.SendKeys(chromedp.CSS(".nodepanel input"), kb.Escape))
	b.keys(kb.End)
	b.awaitText(".pause", "Pause")

	b.keys("p")
	f.send("logs n1", f.line(102, "INFO", "one"))
	f.send("logs n3", f.line(102, "INFO", "two")+f.line(102, "INFO", "three"))
	b.awaitText(".pause", "Resume · 3 new")
	if ask[bool](b, "/ (one|two|three)/.test(document.querySelector('.nodes').textContent)") {
		t.Error("a paused console shows new lines")
	}
	b.keys("p")
	b.await("they are shown now", visible(1, "one", "")+" && "+visible(3, "three", ""))

	// Scrolling up in one console pauses all consoles. They resume only when every console has been
	// scrolled back to its end.
	scroll := func(node, to int) {
		ask[chromedp.Void](b, fmt.Sprintf("document.querySelector('%s .lines').scrollTop = %d", console(node), to))
	}
	scroll(1, -500)
	b.awaitText(".pause", "Resume")
	scroll(2, -500)
	scroll(2, 0)
	f.send("logs n3", f.line(103, "INFO", "four"))
	b.awaitText(".pause", "Resume · 1 new")
	scroll(1, 0)
	b.awaitText(".pause", "Pause")
}

// "Expand" makes the consoles fill the window, with one column for each node. Paused consoles stay
// paused when the view is expanded and when it is restored.
func TestPageConsolesFillTheWindow(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 5)
	b := newBrowser(t)
	b.open(f.server.URL + "/")
	b.await("the consoles are there", visible(5, "node runs in demo", ""))
	b.keys("p")
	b.press("Expand")
	b.await("only the consoles are there", "location.hash === '#/consoles' && !document.querySelector('.picture')")
	b.await("each has a column", "new Set([...document.querySelectorAll('.nodes li')].map((e) => e.getBoundingClientRect().left)).size === 5")
	b.await("they end where the window does", "innerHeight - document.querySelector('.nodes').getBoundingClientRect().bottom < 20")
	b.awaitText(".pause", "Resume")
	b.keys("f")
	b.await("the picture is back", "document.querySelectorAll('.picture .card').length === 5")
	b.awaitText(".pause", "Resume")
}
