package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/wiber/wiber/controller/apiserver"
	"github.com/wiber/wiber/topics/client"
)

// screenshots is the folder in which to save screenshots of the web page. If it is empty, no
// screenshots are taken.
var screenshots = os.Getenv("WIBER_SCREENSHOTS")

// launchController starts "wiberctl controller" in the background. The method launch runs "wiberctl
// up", which also applies cluster.yaml; launchController applies nothing.
func (c *cluster) launchController() {
	c.t.Helper()
	log, err := os.OpenFile(filepath.Join(c.dir, "up.log"), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
	if err != nil {
		c.t.Fatal(err)
	}
	defer log.Close()
	cmd := c.command("controller", "--state", filepath.Join(c.dir, ".data", "controller"))
	cmd.Stdout, cmd.Stderr = log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := cmd.Start(); err != nil {
		c.t.Fatal(err)
	}
	c.up = cmd
	eventually(c.t, 30*time.Second, "the controller answers", func() error {
		_, err := c.nodes()
		return err
	})
}

func (c *cluster) page() string { return fmt.Sprintf("http://127.0.0.1:%d/", c.gateway) }

// TestPage operates a real cluster through the controller's web page. It starts the cluster,
// publishes and reads messages, kills a leader, and finds that failure on the timeline. Finally it
// checks that the page still works after the controller is restarted.
func TestPage(t *testing.T) {
	t.Parallel()
	findChromium(t)
	c := newCluster(t, manifest{spec: mayHang})
	text, err := os.ReadFile(filepath.Join(c.dir, "cluster.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	c.write("cluster.yaml", regexp.MustCompile(`(port: \d+)}`).ReplaceAllString(string(text), "$1, stopped: true}"))
	c.launchController()
	c.run("apply", "-f", "cluster.yaml")

	b := newBrowser(t)
	b.open(c.page())
	b.awaitText("h1", "All nodes of e2e are stopped")
	b.excuse(true) // expect failed requests: nodes refuse them while they are starting
	b.press("Start the cluster")
	b.awaitText(".health", "Ready 3/3")
	b.await("the picture has three nodes", "document.querySelectorAll('.picture .card').length === 3")
	b.await("every group has a leader", "document.querySelectorAll('.groups tbody .lead').length === 5")
	b.excuse(false)

	pageTopics(t, c, b)
	pageManifest(t, c, b)
	b.size(390, 844)
	pageKill(t, c, b)
	b.size(1280, 800)
	old := pageKill(t, c, b)
	pageTimeline(b, old)
	pageThroughput(t, c)
	pageShoot(t, c, b)
	pageHold(t, c, b)
	pageHang(t, c, b)
	pageRestart(t, c, b)
}

// pageTopics publishes and reads messages on the page.
func pageTopics(t *testing.T, c *cluster, b *browser) {
	b.show("#/topic/orders")
	b.awaitText(".messages [role=status]", "Listening")
	b.fill("#p-value", `{"order": 1}`)
	b.fill("#p-key", "table-7")
	b.press("Publish")
	b.awaitText(".receipt", "Acknowledged")
	b.awaitText(".receipt", "offset0")
	b.awaitText(".msg", `{"order": 1}`)

	cl := c.client(client.Options{}, c.names...)
	for i := range 120 {
		publishOne(t, cl, "orders", fmt.Sprintf("message %d", i+1))
	}
	b.awaitText(".msg", "message 120")
	b.show("#/topic/orders?show=history")
	b.awaitText(".foot", "offsets 71 – 120")
	b.press("Older messages")
	b.awaitText(".foot", "offsets 21 – 70")
	b.press("Older messages")
	b.awaitText(".foot", "offsets 0 – 20")
	b.press("Newest page")
	b.awaitText(".foot", "offsets 71 – 120")
	b.press("Oldest page")
	b.awaitText(".foot", "offsets 0 – 49")
	b.press("Newer messages")
	b.awaitText(".foot", "offsets 50 – 99")
	b.fill(".messages input[type=number]", "100")
	b.press("Go")
	b.awaitText(".foot", "offsets 51 – 100")
	b.fillTime(".messages input[type=datetime-local]", clock.Now().Add(24*time.Hour))
	b.awaitText(".foot", "offsets 71 – 120")
	b.fillTime(".messages input[type=datetime-local]", clock.Now().Add(-24*time.Hour))
	b.awaitText(".messages", "No messages before this point")
	b.fill(".search input", "MESSAGE 119")
	b.press("Newest page")
	b.press("Search")
	b.awaitText(".search [role=status]", "Found 1 in 121 messages, back to the oldest")
	b.show("#/topics")
	b.awaitText(".topiclist tr", "orders")
	b.awaitText(".topiclist tr", "121")
}

// pageManifest plans a change in the page's editor, and applies another one that restarts no node.
func pageManifest(t *testing.T, c *cluster, b *browser) {
	b.show("#/manifest")
	b.edit("restartPolicy: Always", "restartPolicy: OnFailure")
	b.press("Plan")
	b.awaitText(".plan", "spec.restartPolicy Always → OnFailure")
	b.edit("restartPolicy: OnFailure", "restartPolicy: Always")
	b.edit("metadata:\n", "metadata:\n  labels: {team: tea}\n")
	b.press("Plan")
	b.press("Apply")
	b.awaitText(".applied", "Applied")
	if stored := c.run("get", "clusters", "-o", "yaml"); !strings.Contains(stored, "team: tea") {
		t.Errorf("the label is not stored:\n%s", stored)
	}
}

func publishOne(t testing.TB, cl *client.Client, topic, value string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	if _, err := cl.Publish(ctx, client.Message{Topic: topic, Value: []byte(value)}); err != nil {
		t.Fatal(err)
	}
}

// pageKill uses the page to kill the leader of the catalogue, and waits until that node has
// restarted. It returns the name of the node.
func pageKill(t *testing.T, c *cluster, b *browser) (old string) {
	b.show("#/")
	b.excuse(true) // expect failed requests: the page may still send one to the killed node
	old, before := killLeader(t, c, b)
	b.awaitText(".eventlist .event", "LeaderChanged")
	// Wait for a new pid. Checking the page is not enough: the page may still show the old process
	// as running, and the node's restart count may already be above zero because of an earlier
	// kill.
	eventually(t, 30*time.Second, old+" has another process", func() error {
		if c.pid(old) == before {
			return fmt.Errorf("it still has pid %d", before)
		}
		return nil
	})
	c.awaitReady(c.names...)
	b.await("it comes back", fmt.Sprintf(`/Running[^]*restarts [1-9]/.test(document.querySelector(%q).textContent)`, console(slices.Index(c.names, old)+1)))
	b.awaitText(".health", "Ready 3/3")
	b.excuse(false)
	return old
}

const everyNodeLeads = "[...document.querySelectorAll('.picture .card')].every((e) => e.querySelector('.cell.on'))"

// killLeader uses the page to kill the leader of the catalogue. It waits until the consoles (the
// page's panels with each node's log) show both how that node exited and which node is the new
// leader. It returns the name and the pid of the killed node.
func killLeader(t *testing.T, c *cluster, b *browser) (old string, pid int) {
	b.await("every node leads", everyNodeLeads)
	old = ask[string](b, "document.querySelector('.groups tbody tr:first-child td a').textContent")
	dead := slices.Index(c.names, old) + 1
	if dead == 0 {
		t.Fatalf("the catalogue's leader is %q", old)
	}
	pid = c.pid(old)
	// Mark the log lines that are already there, so that only lines logged after the kill can
	// match.
	const fresh = ":not([data-seen])"
	ask[chromedp.Void](b, "document.querySelectorAll('.nodes .ln').forEach((e) => e.setAttribute('data-seen', ''))")
	seen := []string{visible(dead, "killed by user request (SIGKILL)", fresh)}
	for n := range c.names {
		if n+1 != dead {
			seen = append(seen, visible(n+1, "before="+old, fresh))
		}
	}
	ask[chromedp.Void](b, fmt.Sprintf(`window.shown = false; new MutationObserver((_, o) => {
		if (!(%s)) return;
		window.shown = true;
		o.disconnect();
	}).observe(document.querySelector('.nodes'), {subtree: true, childList: true, characterData: true})`, strings.Join(seen, " && ")))
	b.press("Kill " + old)
	b.await("three consoles show it at once", "window.shown")
	return old, pid
}

// pageHold uses the page's buttons to restart n2, to stop it, and to hold it down. Then it holds n3
// down for a limited time from the command line. After each stop or hold, it starts the node again
// from the page.
func pageHold(t *testing.T, c *cluster, b *browser) {
	b.show("#/node/n2")
	b.awaitText(".nodehead .phase", "Running")
	b.excuse(true)
	before := c.pid("n2")
	b.press("Restart n2")
	b.await("another process runs", fmt.Sprintf("/^(?!%d$)\\d+$/.test(document.querySelector('.facts dd').textContent)", before))
	b.awaitText(".health", "Ready 3/3")
	b.press("Stop n2")
	b.await("it is stopped", "document.querySelector('.nodehead .phase').textContent.endsWith('Stopped')")
	b.press("Start n2")
	b.awaitText(".health", "Ready 3/3")
	b.press("Hold down n2")
	b.await("it is held", "document.querySelector('.nodehead .phase').textContent.endsWith('Held down')")
	b.press("Start n2")
	b.awaitText(".nodehead .phase", "Running")
	b.awaitText(".health", "Ready 3/3")
	c.run("kill", "n3", "--for", "90s")
	b.show("#/node/n3")
	b.await("it is held for a time", "/Held down for \\d+ s$/.test(document.querySelector('.nodehead .phase').textContent)")
	b.press("Start n3")
	b.awaitText(".nodehead .phase", "Running")
	b.awaitText(".health", "Ready 3/3")
	b.excuse(false)
}

// pageHang pauses a node's process. The node's connections stay open, but the page must show the
// links to that node as down until the process resumes.
func pageHang(t *testing.T, c *cluster, b *browser) {
	b.show("#/")
	b.await("no link is down", "document.querySelectorAll('.picture .link').length === 3 && !document.querySelector('.picture .link.broken')")
	b.excuse(true)
	pid := c.pid("n3")
	if err := syscall.Kill(pid, syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	defer syscall.Kill(pid, syscall.SIGCONT)
	b.awaitText(".health", "2/3")
	b.awaitText(".brokenlabel", "n1→n3")
	b.awaitText(".brokenlabel", "n2→n3")
	if err := syscall.Kill(pid, syscall.SIGCONT); err != nil {
		t.Fatal(err)
	}
	b.awaitText(".health", "Ready 3/3")
	b.await("its links are whole again", "!document.querySelector('.picture .link.broken')")
	b.excuse(false)
}

// pageTimeline checks that the timeline has a mark for the node's exit, and that clicking the mark
// shows what the node logged at that time.
func pageTimeline(b *browser, node string) {
	b.show("#/timeline")
	b.await("the throughput is drawn", "document.querySelector('.plot canvas')")
	b.await("the election is on the axis", "document.querySelector('.lanes .mark.tone-accent')")
	exited := fmt.Sprintf("[...document.querySelectorAll('.lanes a.mark')].find((e) => e.getAttribute('aria-label').includes(%q))", node+" Exited")
	b.await("the end of the node is on the axis", exited)
	ask[chromedp.Void](b, exited+".dispatchEvent(new MouseEvent('click', {bubbles: true, cancelable: true}))")
	b.await("it leads to the node's output", fmt.Sprintf("location.hash.startsWith('#/node/%s?at=')", node))
	b.await("the line of that moment is marked", "document.querySelector('.ln.flash')")
}

// pageThroughput checks that the controller has counted the messages that pageTopics published. It
// asks the controller directly, because the counting does not depend on an open page.
func pageThroughput(t *testing.T, c *cluster) {
	eventually(t, 10*time.Second, "the messages were counted", func() error {
		resp, err := http.Get(c.page() + "cluster/throughput?since=5m")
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
func pageRestart(t *testing.T, c *cluster, b *browser) {
	cl := c.client(client.Options{}, c.names...)
	b.show("#/topic/orders")
	b.awaitText(".messages [role=status]", "Listening")
	publishOne(t, cl, "orders", "before the end")
	b.awaitText(".msg", "before the end")
	pids := []int{c.pid("n1"), c.pid("n2"), c.pid("n3")}
	b.excuse(true)
	if err := c.up.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	_ = c.up.Wait()
	b.awaitText(".banner", "Lost connection to the controller")
	publishOne(t, cl, "orders", "while it was away")
	c.launchController()
	b.await("the banner goes", "!document.querySelector('.banner.bad')")
	b.awaitText(".conn", "Live")
	publishOne(t, cl, "orders", "after it came back")
	b.awaitText(".msg", "after it came back")
	b.awaitText(".msg", "while it was away") // the page also shows what was published while it was disconnected
	if now := []int{c.pid("n1"), c.pid("n2"), c.pid("n3")}; !slices.Equal(now, pids) {
		t.Errorf("the nodes' processes were %v and are %v", pids, now)
	}
	for _, v := range b.axe(false) {
		t.Errorf("%s (%s): %s", v.ID, v.Impact, v.Help)
	}
}

// pageShoot takes the four screenshots that the documentation shows. It does nothing unless
// WIBER_SCREENSHOTS is set.
func pageShoot(t *testing.T, c *cluster, b *browser) {
	if screenshots == "" {
		return
	}
	b.excuse(true)
	defer b.excuse(false)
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
			b.size(size[0], size[1])
			b.theme(theme)
			b.open(c.page())
			b.awaitText(".health", "Ready 3/3")
			b.await("every node shows its throughput", "[...document.querySelectorAll('.nodes li')].every((e) => / (in|stored), /.test(e.textContent))")
			b.await("the throughput is known", "Number.parseFloat(document.querySelector('.figures b')?.textContent) > 0")
			killLeader(t, c, b)
			b.shoot(filepath.Join(screenshots, fmt.Sprintf("page-%d-%s.png", size[0], theme)))
		}
	}
	b.size(1280, 800)
	b.awaitText(".health", "Ready 3/3")
}

// BenchmarkMeasurePage opens the page of a running cluster in a browser whose cache is empty. It
// measures the time until the nodes are shown, and the number of bytes transferred.
func BenchmarkMeasurePage(tb *testing.B) {
	findChromium(tb)
	c := newCluster(tb, manifest{})
	c.start()
	var times, sizes []float64
	for tb.Loop() {
		b := newBrowser(tb)
		b.onLoad(`new MutationObserver((_, o) => {
			if (document.querySelectorAll('.picture .card').length < 3) return;
			o.disconnect();
			requestAnimationFrame(() => requestAnimationFrame(() => (window.picture = performance.now())));
		}).observe(document, {subtree: true, childList: true})`)
		b.open(c.page())
		b.await("the picture is there", "window.picture > 0")
		times = append(times, ask[float64](b, "window.picture"))
		sizes = append(sizes, ask[float64](b, "performance.getEntries().filter((e) => e.name.includes('/ui/') || e.entryType === 'navigation').reduce((n, e) => n + e.encodedBodySize, 0)"))
	}
	slices.Sort(times)
	tb.ReportMetric(0, "ns/op")
	tb.ReportMetric(times[len(times)/2], "ms-picture-p50")
	tb.ReportMetric(times[len(times)-1], "ms-picture-max")
	tb.ReportMetric(sizes[0]/1000, "kB-sent")
}
