package page

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/wiber/wiber/cmd/e2e/internal/browser"
)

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
		b := newTab(t)
		b.Size(size[0], size[1])
		b.Open(f.server.URL + "/")
		for n := 1; n <= 3; n++ {
			b.Await("the newest line is in sight", browser.Visible(n, fmt.Sprintf("n%d, second 99.", n), ""))
		}
		scrolled := fmt.Sprintf("document.querySelector('%s .lines').scrollTop = -500", browser.Console(2))
		browser.Ask[chromedp.Void](b, scrolled)
		b.AwaitText(".pause", "Resume")
		b.Press("Kill n1") // an action such as a kill resumes consoles that were paused by scrolling
		b.AwaitText(".pause", "Pause")
		const how = "killed by user request (SIGKILL)"
		died := object{"reason": how, "signal": "SIGKILL", "exitCode": -1, "at": f.start.Add(239 * time.Second)}
		f.change(0, object{"phase": "CrashLoopBackOff", "pid": 0, "restarts": 0, "reason": how, "nextStart": now.Add(time.Minute), "lastTermination": died})
		f.send("logs n1", f.line(239, "ERROR", how+"; restarting in 1m0s"))
		f.send("logs n2", f.line(239.1, "INFO", "leader changed to n2"))
		f.send("logs n3", f.line(239.1, "INFO", "leader changed to n2"))
		b.Await("the console shows the exit", browser.Visible(1, how+"; restarting in 1m0s", ".level-3"))
		b.AwaitText(browser.Console(1)+" .phase", "Down, next start in 60 s")
		b.Await("the line is red", fmt.Sprintf("getComputedStyle(document.querySelector('%s .ln.level-3')).backgroundColor !== getComputedStyle(document.querySelector('%[1]s .ln')).backgroundColor", browser.Console(1)))
		b.Await("the others show the election", browser.Visible(2, "leader changed to n2", "")+" && "+browser.Visible(3, "leader changed to n2", ""))

		// The restarted node logs so many lines that the line about its exit scrolls out of view.
		var start strings.Builder
		start.WriteString("--- the node restarted ---\n")
		for i := range 30 {
			start.WriteString(f.line(240+float64(i)/100, "INFO", fmt.Sprintf("start, step %d.", i)))
		}
		f.send("logs n1", start.String())
		f.change(0, object{"phase": "Running", "pid": 4009, "restarts": 1, "startedAt": now, "lastTermination": died})
		b.Await("the next process is followed", browser.Visible(1, "start, step 29.", ""))
		b.Await("the death is out of sight", "!("+browser.Visible(1, how, "")+")")
		b.Press("▲ " + how)
		b.Await("the head leads back to it", browser.Visible(1, how, ""))
	}
}

// The console shows how a node's previous process ended, even if the page was opened only after
// that process exited.
func TestPageConsolesShowWhyTheLastRunEnded(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 3)
	f.before["demo/n1"] = []string{f.line(-60, "ERROR", "killed by SIGKILL; restarting in 1s")}
	b := newTab(t)
	b.Open(f.server.URL + "/")
	b.Await("the end of the previous run is there", browser.Visible(1, "killed by SIGKILL", ""))
	b.Await("and this run below it", fmt.Sprintf("document.querySelector('%s .lines').innerText.match(/killed by SIGKILL[^]*the node restarted[^]*node runs in demo/)", browser.Console(1)))
}

// Selecting a line in one console scrolls all consoles to the time at which that line was logged.
func TestPageConsolesShareATime(t *testing.T) {
	t.Parallel()
	f := newFakeElection(t)
	b := newTab(t)
	b.Open(f.server.URL + "/")
	for n := 1; n <= 3; n++ {
		b.Await("the newest line is in sight", browser.Visible(n, "second 99.", ""))
	}
	b.Await("an older line is not", "!("+browser.Visible(3, "second 40.", "")+")")

	const chosen = "[...document.querySelectorAll('.nodes li:first-child .ln')].find((e) => e.textContent.includes('n1 says that n2 leads'))"
	browser.Ask[chromedp.Void](b, chosen+".scrollIntoView({block: 'center'})")
	browser.Ask[chromedp.Void](b, chosen+".click()")
	for n := 1; n <= 3; n++ {
		b.Await("the election is in sight and marked", browser.Visible(n, fmt.Sprintf("n%d says that n2 leads", n), ".flash"))
	}
	b.Await("the lines are side by side", "(() => { const t = [...document.querySelectorAll('.ln.flash')].map((e) => e.getBoundingClientRect().top); return t.length === 3 && Math.max(...t) - Math.min(...t) < 2; })()")
	b.AwaitText(".found", f.start.Add(40500*time.Millisecond).Local().Format("15:04:05.000"))

	// The arrow keys move the selection from line to line, and the other consoles scroll to the
	// time of the selected line.
	browser.Ask[chromedp.Void](b, "document.querySelector('.nodes li:first-child .lines').focus()")
	b.Keys(kb.ArrowDown)
	b.Await("the next line is chosen", browser.Visible(1, "second 41.", ".mine"))
	b.Await("the others show its moment", browser.Visible(2, "second 41.", ".flash")+" && "+browser.Visible(3, "second 41.", ".flash"))

	// If a console has no line at the selected time, it shows how much earlier or later its nearest
	// line was logged.
	f.send("logs n3", f.line(130, "INFO", "thirty seconds later"))
	b.Press("Resume")
	b.Await("the newest line is in sight", browser.Visible(3, "thirty seconds later", ""))
	browser.Ask[chromedp.Void](b, "[...document.querySelectorAll('.nodes li:nth-child(3) .ln')].at(-1).click()")
	b.Await("n1 says that it was silent", "document.querySelector('.nodes li:first-child [data-gap]')?.dataset.gap === '31s earlier'")

	b.Press("Resume")
	b.Await("the newest lines are back", browser.Visible(1, "second 99.", "")+" && "+browser.Visible(3, "thirty seconds later", ""))
	b.Await("nothing is marked", "!document.querySelector('.ln.flash, .ln.mine')")
}

// One search covers the consoles of all nodes: it shows the total number of matches, and Enter
// steps through them in order of time. Pausing also applies to all consoles.
func TestPageConsolesHaveOneSearchAndOnePause(t *testing.T) {
	t.Parallel()
	f := newFakeElection(t)
	b := newTab(t)
	b.Open(f.server.URL + "/#/consoles")
	b.Await("the newest line is in sight", browser.Visible(1, "second 99.", ""))
	b.Keys("/")
	b.Await("/ goes to the field", "document.activeElement === document.querySelector('.nodepanel input')")
	b.Fill(".nodepanel input", "/says that n2|second 4./")
	b.AwaitText(".found", "36 lines") // 12 per node: the lines for seconds 4 and 40 to 49, and the line about the election
	b.Fill(".nodepanel input", "says that")
	b.AwaitText(".found", "3 lines")
	for n := 1; n <= 3; n++ {
		b.Keys(kb.Enter)
		b.AwaitText(".found", fmt.Sprintf("%d of 3 lines", n))
		b.Await("the match is chosen", browser.Visible(n, "says that n2 leads", ".mine"))
	}
	b.Fill(".nodepanel input", "/(/")
	b.AwaitText(".found", "Not a regular expression")
	b.Fill(".nodepanel input", "")
	b.Must(chromedp.SendKeys(chromedp.CSS(".nodepanel input"), kb.Escape))
	b.Keys(kb.End)
	b.AwaitText(".pause", "Pause")

	b.Keys("p")
	f.send("logs n1", f.line(102, "INFO", "one"))
	f.send("logs n3", f.line(102, "INFO", "two")+f.line(102, "INFO", "three"))
	b.AwaitText(".pause", "Resume · 3 new")
	if browser.Ask[bool](b, "/ (one|two|three)/.test(document.querySelector('.nodes').textContent)") {
		t.Error("a paused console shows new lines")
	}
	b.Keys("p")
	b.Await("they are shown now", browser.Visible(1, "one", "")+" && "+browser.Visible(3, "three", ""))

	// Scrolling up in one console pauses all consoles. They resume only when every console has been
	// scrolled back to its end.
	scroll := func(node, to int) {
		browser.Ask[chromedp.Void](b, fmt.Sprintf("document.querySelector('%s .lines').scrollTop = %d", browser.Console(node), to))
	}
	scroll(1, -500)
	b.AwaitText(".pause", "Resume")
	scroll(2, -500)
	scroll(2, 0)
	f.send("logs n3", f.line(103, "INFO", "four"))
	b.AwaitText(".pause", "Resume · 1 new")
	scroll(1, 0)
	b.AwaitText(".pause", "Pause")
}

// "Expand" makes the consoles fill the window, with one column for each node. Paused consoles stay
// paused when the view is expanded and when it is restored.
func TestPageConsolesFillTheWindow(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 5)
	b := newTab(t)
	b.Open(f.server.URL + "/")
	b.Await("the consoles are there", browser.Visible(5, "node runs in demo", ""))
	b.Keys("p")
	b.Press("Expand")
	b.Await("only the consoles are there", "location.hash === '#/consoles' && !document.querySelector('.picture')")
	b.Await("each has a column", "new Set([...document.querySelectorAll('.nodes li')].map((e) => e.getBoundingClientRect().left)).size === 5")
	b.Await("they end where the window does", "innerHeight - document.querySelector('.nodes').getBoundingClientRect().bottom < 20")
	b.AwaitText(".pause", "Resume")
	b.Keys("f")
	b.Await("the picture is back", "document.querySelectorAll('.picture .card').length === 5")
	b.AwaitText(".pause", "Resume")
}
