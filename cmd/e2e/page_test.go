package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/wiber/wiber/cmd/e2e/internal/browser"
	"github.com/wiber/wiber/controller/apiserver"
	"github.com/wiber/wiber/topics/client"
)

// screenshots is the folder in which to save screenshots of the web page. If it is empty, no
// screenshots are taken.
var screenshots = os.Getenv("WIBER_SCREENSHOTS")

// TestPage operates a real cluster through the controller's web page. It starts the cluster,
// publishes and reads messages, kills a leader, and finds that failure on the timeline. Finally it
// checks that the page still works after the controller is restarted.
func TestPage(t *testing.T) {
	t.Parallel()
	browser.Find(t)
	c := newCluster(t, manifest{spec: mayHang + "  allowFaults: true\n"})
	c.nodeFields = ", stopped: true"
	c.declare(c.names...)
	c.launchController()
	c.awaitController()
	c.run("apply", "-f", "cluster.yaml")

	b := browser.NewTab(t)
	b.Open(c.url("/"))
	b.AwaitText("h1", "All nodes of e2e are stopped")
	b.Excuse(true) // expect failed requests: nodes refuse them while they are starting
	b.Press("Start the cluster")
	b.AwaitText(".health", "Ready 3/3")
	b.Await("the picture has three nodes", "document.querySelectorAll('.picture .card').length === 3")
	b.Await("every group has a leader", "document.querySelectorAll('.groups tbody .lead').length === 5")
	b.Excuse(false)

	pageTopics(t, c, b)
	pageManifest(t, c, b)
	b.Size(390, 844)
	pageKill(t, c, b)
	b.Size(1280, 800)
	old := pageKill(t, c, b)
	pageTimeline(b, old)
	pageThroughput(t, c)
	pageShoot(t, c, b)
	pageHold(t, c, b)
	pageHang(t, c, b)
	pageFaults(b)
	pageRestart(t, c, b)
}

// pageTopics publishes and reads messages on the page.
func pageTopics(t *testing.T, c *cluster, b *browser.Tab) {
	b.Show("#/topic/orders")
	b.AwaitText(".messages [role=status]", "Listening")
	b.Fill("#p-value", `{"order": 1}`)
	b.Fill("#p-key", "table-7")
	b.Press("Publish")
	b.AwaitText(".receipt", "Acknowledged")
	b.AwaitText(".receipt", "offset0")
	b.AwaitText(".msg", `{"order": 1}`)

	cl := c.client(client.Options{}, c.names...)
	for i := range 120 {
		publishOne(t, cl, "orders", fmt.Sprintf("message %d", i+1))
	}
	b.AwaitText(".msg", "message 120")
	b.Show("#/topic/orders?show=history")
	b.AwaitText(".foot", "offsets 71 – 120")
	b.Press("Older messages")
	b.AwaitText(".foot", "offsets 21 – 70")
	b.Press("Older messages")
	b.AwaitText(".foot", "offsets 0 – 20")
	b.Press("Newest page")
	b.AwaitText(".foot", "offsets 71 – 120")
	b.Press("Oldest page")
	b.AwaitText(".foot", "offsets 0 – 49")
	b.Press("Newer messages")
	b.AwaitText(".foot", "offsets 50 – 99")
	b.Fill(".messages input[type=number]", "100")
	b.Press("Go")
	b.AwaitText(".foot", "offsets 51 – 100")
	b.FillTime(".messages input[type=datetime-local]", clock.Now().Add(24*time.Hour))
	b.AwaitText(".foot", "offsets 71 – 120")
	b.FillTime(".messages input[type=datetime-local]", clock.Now().Add(-24*time.Hour))
	b.AwaitText(".messages", "No messages before this point")
	b.Fill(".search input", "MESSAGE 119")
	b.Press("Newest page")
	b.Press("Search")
	b.AwaitText(".search [role=status]", "Found 1 in 121 messages, back to the oldest")
	b.Show("#/topics")
	b.AwaitText(".topiclist tr", "orders")
	b.AwaitText(".topiclist tr", "121")
}

// pageManifest plans a change in the page's editor, and applies another one that restarts no node.
func pageManifest(t *testing.T, c *cluster, b *browser.Tab) {
	b.Show("#/manifest")
	b.Edit("restartPolicy: Always", "restartPolicy: OnFailure")
	b.Press("Plan")
	b.AwaitText(".plan", "spec.restartPolicy Always → OnFailure")
	b.Edit("restartPolicy: OnFailure", "restartPolicy: Always")
	b.Edit("metadata:\n", "metadata:\n  labels: {team: tea}\n")
	b.Press("Plan")
	b.Press("Apply")
	b.AwaitText(".applied", "Applied")
	if stored := c.run("get", "clusters", "-o", "yaml"); !strings.Contains(stored, "team: tea") {
		t.Errorf("the label is not stored:\n%s", stored)
	}
}

func publishOne(t testing.TB, cl *client.Client, topic, value string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), busy*30*time.Second)
	defer cancel()
	if _, err := cl.Publish(ctx, client.Message{Topic: topic, Value: []byte(value)}); err != nil {
		t.Fatal(err)
	}
}

// pageKill uses the page to kill the leader of the catalogue, and waits until that node has
// restarted. It returns the name of the node.
func pageKill(t *testing.T, c *cluster, b *browser.Tab) (old string) {
	b.Show("#/")
	b.Excuse(true) // expect failed requests: the page may still send one to the killed node
	old, before := killLeader(t, c, b)
	b.AwaitText(".eventlist .event", "LeaderChanged")
	// Wait for a new pid. Checking the page is not enough: the page may still show the old process
	// as running, and the node's restart count may already be above zero because of an earlier
	// kill.
	c.awaitRestart(old, before)
	c.awaitReady(c.names...)
	b.Await("it comes back", fmt.Sprintf(`/Running[^]*restarts [1-9]/.test(document.querySelector(%q).textContent)`, browser.Console(slices.Index(c.names, old)+1)))
	b.AwaitText(".health", "Ready 3/3")
	b.Excuse(false)
	return old
}

const everyNodeLeads = "[...document.querySelectorAll('.picture .card')].every((e) => e.querySelector('.cell.on'))"

// killLeader uses the page to kill the leader of the catalogue. It waits until the consoles (the
// page's panels with each node's log) show both how that node exited and which node is the new
// leader. It returns the name and the pid of the killed node.
func killLeader(t *testing.T, c *cluster, b *browser.Tab) (old string, pid int) {
	b.Await("every node leads", everyNodeLeads)
	b.Await("the catalogue has a leader", "document.querySelector('.groups tbody tr:first-child td a')")
	old = browser.Ask[string](b, "document.querySelector('.groups tbody tr:first-child td a').textContent")
	dead := slices.Index(c.names, old) + 1
	if dead == 0 {
		t.Fatalf("the catalogue's leader is %q", old)
	}
	pid = c.pid(old)
	// Mark the log lines that are already there, so that only lines logged after the kill can
	// match.
	const fresh = ":not([data-seen])"
	browser.Ask[chromedp.Void](b, "document.querySelectorAll('.nodes .ln').forEach((e) => e.setAttribute('data-seen', ''))")
	seen := []string{browser.Visible(dead, "killed by user request (SIGKILL)", fresh)}
	for n := range c.names {
		if n+1 != dead {
			seen = append(seen, browser.Visible(n+1, "before="+old, fresh))
		}
	}
	browser.Ask[chromedp.Void](b, fmt.Sprintf(`window.shown = false; new MutationObserver((_, o) => {
		if (!(%s)) return;
		window.shown = true;
		o.disconnect();
	}).observe(document.querySelector('.nodes'), {subtree: true, childList: true, characterData: true})`, strings.Join(seen, " && ")))
	b.Press("Kill " + old)
	b.Await("three consoles show it at once", "window.shown")
	return old, pid
}

// pageHold uses the page's buttons to restart n2, to stop it, and to hold it down. Then it holds n3
// down for a limited time from the command line. After each stop or hold, it starts the node again
// from the page.
func pageHold(t *testing.T, c *cluster, b *browser.Tab) {
	b.Show("#/node/n2")
	b.AwaitText(".nodehead .phase", "Running")
	b.Excuse(true)
	before := c.pid("n2")
	b.Press("Restart n2")
	b.Await("another process runs", fmt.Sprintf("/^(?!%d$)\\d+$/.test(document.querySelector('.facts dd').textContent)", before))
	b.AwaitText(".health", "Ready 3/3")
	b.Press("Stop n2")
	b.Await("it is stopped", "document.querySelector('.nodehead .phase').textContent.endsWith('Stopped')")
	b.Press("Start n2")
	b.AwaitText(".health", "Ready 3/3")
	b.Press("Hold down n2")
	b.Await("it is held", "document.querySelector('.nodehead .phase').textContent.endsWith('Held down')")
	b.Press("Start n2")
	b.AwaitText(".nodehead .phase", "Running")
	b.AwaitText(".health", "Ready 3/3")
	c.run("kill", "n3", "--for", "90s")
	b.Show("#/node/n3")
	b.Await("it is held for a time", "/Held down for \\d+ s$/.test(document.querySelector('.nodehead .phase').textContent)")
	b.Press("Start n3")
	b.AwaitText(".nodehead .phase", "Running")
	b.AwaitText(".health", "Ready 3/3")
	b.Excuse(false)
}

// pageHang pauses a node's process. The node's connections stay open, but the page must show the
// links to that node as down until the process resumes.
func pageHang(t *testing.T, c *cluster, b *browser.Tab) {
	b.Show("#/")
	b.Await("no link is down", "document.querySelectorAll('.picture .link').length === 3 && !document.querySelector('.picture .link.broken')")
	b.Excuse(true)
	pid := c.pid("n3")
	if err := syscall.Kill(pid, syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	defer syscall.Kill(pid, syscall.SIGCONT)
	b.AwaitText(".health", "2/3")
	b.AwaitText(".brokenlabel", "n1→n3")
	b.AwaitText(".brokenlabel", "n2→n3")
	if err := syscall.Kill(pid, syscall.SIGCONT); err != nil {
		t.Fatal(err)
	}
	b.AwaitText(".health", "Ready 3/3")
	b.Await("its links are whole again", "!document.querySelector('.picture .link.broken')")
	b.Excuse(false)
}

// pageFaults uses the fault menu to kill n2 and to cut off n3, which costs the majority, and heals both.
func pageFaults(b *browser.Tab) {
	b.Excuse(true)
	for _, fault := range [][2]string{{"Kill", "n2"}, {"Partition", "n3"}} {
		b.Press("Fault… " + fault[1])
		b.Await("the menu is open", fmt.Sprintf("((e) => e && (e.click(), true))(document.querySelector('dialog[open] [value=%s]'))", fault[0]))
		b.Fill("dialog [name=duration]", "10m")
		b.Press("Inject " + fault[0])
		b.Await("the menu is closed", "!document.querySelector('dialog')")
		b.AwaitText(".faults li", fault[0]+" on "+fault[1])
	}
	b.AwaitText(browser.Console(2), "killed by a fault")
	b.AwaitText(".faults [role=alert]", "majority")
	b.AwaitText(".brokenlabel", "n3→n1")
	b.Press("Heal all")
	b.Await("the faults are gone", "!document.querySelector('.faults')")
	b.AwaitText(".health", "Ready 3/3")
	b.Excuse(false)
}

// pageTimeline checks that the timeline has a mark for the node's exit, and that clicking the mark
// shows what the node logged at that time.
func pageTimeline(b *browser.Tab, node string) {
	b.Show("#/timeline")
	b.Await("the throughput is drawn", "document.querySelector('.plot canvas')")
	b.Await("the election is on the axis", "document.querySelector('.lanes .mark.tone-accent')")
	exited := fmt.Sprintf("[...document.querySelectorAll('.lanes a.mark')].find((e) => e.getAttribute('aria-label').includes(%q))", node+" Exited")
	b.Await("the end of the node is on the axis", exited)
	browser.Ask[chromedp.Void](b, exited+".dispatchEvent(new MouseEvent('click', {bubbles: true, cancelable: true}))")
	b.Await("it leads to the node's output", fmt.Sprintf("location.hash.startsWith('#/node/%s?at=')", node))
	b.Await("the line of that moment is marked", "document.querySelector('.ln.flash')")
}

// pageThroughput checks that the controller has counted the messages that pageTopics published. It
// asks the controller directly, because the counting does not depend on an open page.
func pageThroughput(t *testing.T, c *cluster) {
	eventually(t, 10*time.Second, "the messages were counted", func() error {
		resp, err := http.Get(c.url("/cluster/throughput?since=1h"))
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		var said apiserver.Throughput
		if err := json.NewDecoder(resp.Body).Decode(&said); err != nil {
			return err
		}
		sum := 0.0
		for _, n := range said.Messages {
			if n != nil {
				sum += *n
			}
		}
		if sum < 100 || sum > 125 { // 121 were published, but each second's count is rounded
			return fmt.Errorf("%.1f were counted", sum)
		}
		return nil
	})
}

// pageRestart kills the controller while the page is open, and starts another one.
func pageRestart(t *testing.T, c *cluster, b *browser.Tab) {
	cl := c.client(client.Options{}, c.names...)
	b.Show("#/topic/orders")
	b.AwaitText(".messages [role=status]", "Listening")
	publishOne(t, cl, "orders", "before the end")
	b.AwaitText(".msg", "before the end")
	pids := []int{c.pid("n1"), c.pid("n2"), c.pid("n3")}
	b.Excuse(true)
	c.killController()
	b.AwaitText(".banner", "Lost connection to the controller")
	publishOne(t, cl, "orders", "while it was away")
	c.launchController()
	c.awaitController()
	b.Await("the banner goes", "!document.querySelector('.banner.bad')")
	b.AwaitText(".conn", "Live")
	publishOne(t, cl, "orders", "after it came back")
	b.AwaitText(".msg", "after it came back")
	b.AwaitText(".msg", "while it was away") // the page also shows what was published while it was disconnected
	if now := []int{c.pid("n1"), c.pid("n2"), c.pid("n3")}; !slices.Equal(now, pids) {
		t.Errorf("the nodes' processes were %v and are %v", pids, now)
	}
	for _, v := range b.Axe(false) {
		t.Errorf("%s (%s): %s", v.ID, v.Impact, v.Help)
	}
}

// pageShoot takes the four screenshots that the documentation shows. It does nothing unless
// WIBER_SCREENSHOTS is set.
func pageShoot(t *testing.T, c *cluster, b *browser.Tab) {
	if screenshots == "" {
		return
	}
	b.Excuse(true)
	defer b.Excuse(false)
	ctx, stop := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	// Keep publishing through every node, so that the screenshots show throughput on all of them.
	for _, name := range c.names {
		cl := c.client(client.Options{}, name)
		wg.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				_, _ = cl.Publish(ctx, client.Message{Topic: "orders", Value: fmt.Appendf(nil, `{"order": %d}`, i)})
			}
		})
	}
	defer wg.Wait()
	defer stop()
	for _, size := range [][2]int64{{1280, 800}, {390, 844}} {
		for _, theme := range []string{"light", "dark"} {
			b.Size(size[0], size[1])
			b.Theme(theme)
			b.Open(c.url("/"))
			b.AwaitText(".health", "Ready 3/3")
			b.Await("every node shows its throughput", "[...document.querySelectorAll('.nodes li')].every((e) => / (in|stored), /.test(e.textContent))")
			b.Await("the throughput is known", "Number.parseFloat(document.querySelector('.figures b')?.textContent) > 0")
			killLeader(t, c, b)
			b.Shoot(filepath.Join(screenshots, fmt.Sprintf("page-%d-%s.png", size[0], theme)))
		}
	}
	b.Size(1280, 800)
	b.AwaitText(".health", "Ready 3/3")
}

// BenchmarkMeasurePage opens the page of a running cluster in a browser whose cache is empty. It
// measures the time until the nodes are shown, and the number of bytes transferred.
func BenchmarkMeasurePage(tb *testing.B) {
	browser.Find(tb)
	c := newCluster(tb, manifest{})
	c.start()
	var times, sizes []float64
	for tb.Loop() {
		b := browser.NewTab(tb)
		b.OnLoad(`new MutationObserver((_, o) => {
			if (document.querySelectorAll('.picture .card').length < 3) return;
			o.disconnect();
			requestAnimationFrame(() => requestAnimationFrame(() => (window.picture = performance.now())));
		}).observe(document, {subtree: true, childList: true})`)
		b.Open(c.url("/"))
		b.Await("the picture is there", "window.picture > 0")
		times = append(times, browser.Ask[float64](b, "window.picture"))
		sizes = append(sizes, browser.Ask[float64](b, "performance.getEntries().filter((e) => e.name.includes('/ui/') || e.entryType === 'navigation').reduce((n, e) => n + e.encodedBodySize, 0)"))
	}
	slices.Sort(times)
	tb.ReportMetric(0, "ns/op")
	tb.ReportMetric(times[len(times)/2], "ms-picture-p50")
	tb.ReportMetric(times[len(times)-1], "ms-picture-max")
	tb.ReportMetric(sizes[0]/1000, "kB-sent")
}
