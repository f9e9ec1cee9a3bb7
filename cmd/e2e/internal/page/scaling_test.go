package page

import (
	"fmt"
	"maps"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/wiber/wiber/cmd/e2e/internal/browser"
	"github.com/wiber/wiber/cmd/e2e/internal/patience"
	"github.com/wiber/wiber/ui"
)

const (
	confirmButton = "document.querySelector('.nodeform .buttons :last-child')"
	dialogClosed  = "!document.querySelector('dialog')"
)

// confirmChange presses the button that confirms a change of the nodes, once it is enabled and has the text.
func confirmChange(b *browser.Tab, text string) {
	b.T.Helper()
	b.Await("the dialog offers "+text, fmt.Sprintf("((e) => e?.textContent === %q && !e.disabled && (e.click(), true))(%s)", text, confirmButton))
}

// wantSpec checks the names and client ports of the nodes in the spec, and its replication factor.
func (f *fakeController) wantSpec(t *testing.T, want ...string) {
	t.Helper()
	f.mu.Lock()
	defer f.mu.Unlock()
	var got []string
	for _, n := range f.spec.Nodes {
		got = append(got, fmt.Sprintf("%s:%d", n.ID, n.Port))
	}
	if !slices.Equal(got, want) || f.spec.ReplicationFactor != len(want) {
		t.Fatalf("the spec has %q with replicationFactor %d, want %q", got, f.spec.ReplicationFactor, want)
	}
}

// wantAccessible checks the current view, which must also fit the window.
func wantAccessible(b *browser.Tab, where string) {
	b.T.Helper()
	for _, v := range b.Axe(false) {
		b.T.Errorf("%s: %s: %s\n\t%s", where, v.ID, v.Help, strings.Join(v.Nodes, "\n\t"))
	}
	if browser.Ask[bool](b, "[document.documentElement, ...document.querySelectorAll('dialog')].some((e) => e.scrollWidth > e.clientWidth)") {
		b.T.Errorf("%s is wider than its place", where)
	}
}

func TestPageAddsNodesAfterShowingThePlan(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 3)
	b := newTab(t)
	b.Size(390, 844)
	b.Open(f.server.URL + "/#/operator")
	b.Press("Add a node")
	b.AwaitTexts("dialog .plan", "n4 joins and copies the catalogue and 4 shards (about 1.0 GiB)", "Data to copy: about 1.0 GiB", markup)
	b.AwaitText(".nodeform .check", "4 nodes tolerate no more failures than 3; 5 tolerate 2 failures")
	browser.Ask[chromedp.Void](b, "document.querySelector('.nodeform .check').click()")
	b.AwaitTexts("dialog .plan", "n5 joins", "Data to copy: about 2.0 GiB")
	wantAccessible(b, "adding nodes")

	b.Excuse(true)
	b.Fill(".nodeform [name=id]", markup)
	b.AwaitText("dialog .refusal", markup)
	b.Await("an invalid name cannot be confirmed", confirmButton+".disabled")

	// An edit disables the button until the plan for it has arrived.
	b.Fill(".nodeform [name=id]", "east")
	b.AwaitText("dialog .plan", "east joins")
	if !browser.Ask[bool](b, `(async () => {
		const e = document.querySelector('.nodeform [name=port]');
		e.value = 9150;
		e.dispatchEvent(new Event('input', {bubbles: true}));
		await new Promise((done) => setTimeout(done));
		return `+confirmButton+`.disabled;
	})()`) {
		t.Error("a change can be confirmed with the plan of another one")
	}
	f.wantSpec(t, "n1:9101", "n2:9102", "n3:9103")

	// A change that the page has not heard of is not overwritten.
	f.mu.Lock()
	f.spec.DedupIDs = 5000
	f.generation++
	f.mu.Unlock()
	confirmChange(b, "Add east and n5")
	b.AwaitText("dialog .refusal", "the object has been modified")
	f.update(func() { f.rollout.Message = "updated" })
	b.AwaitText(".rollout", "updated")
	confirmChange(b, "Add east and n5")
	b.Await("the dialog is closed", dialogClosed)
	f.wantSpec(t, "n1:9101", "n2:9102", "n3:9103", "east:9150", "n5:9105")
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.spec.DedupIDs != 5000 {
		t.Errorf("dedupIds is %d again", f.spec.DedupIDs)
	}
}

func TestPageRemovesNodesUnlessRefused(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 3)
	b := newTab(t)
	b.Excuse(true)
	b.Open(f.server.URL + "/")
	b.Press("Remove a node")
	b.AwaitText("dialog .plan", "n3 leaves")
	b.Choose(".nodeform select", 1)
	b.AwaitTexts("dialog", "n2 leaves and gives up the catalogue and 4 shards", "Data to copy: none", "/data/n2 is kept")

	// The controller checks again when the user confirms, and the plan follows the state of the nodes.
	const reason = "would lose the majority: " + markup
	f.update(func() { f.unsafe = reason })
	confirmChange(b, "Remove n2")
	b.AwaitText("dialog .refusal", reason)
	f.change(0, object{"phase": "Stopped", "reason": "Held"})
	b.AwaitText("dialog .plan", "Refused: "+reason)
	b.Await("a refused change cannot be confirmed", confirmButton+".disabled")
	f.wantSpec(t, "n1:9101", "n2:9102", "n3:9103")

	f.update(func() { f.unsafe = "" })
	f.change(0, object{"phase": "Running", "pid": 4001})
	confirmChange(b, "Remove n2")
	b.Await("the dialog is closed", dialogClosed)
	f.wantSpec(t, "n1:9101", "n3:9103")

	b.Show("#/node/n3")
	b.Press("Remove n3")
	confirmChange(b, "Remove n3")
	b.Await("the dialog is closed", dialogClosed)
	f.wantSpec(t, "n1:9101")
	b.Show("#/")
	b.Await("the last node cannot be removed", "document.querySelector('.scale')?.textContent === 'nodesAdd…'")
}

func TestPageFollowsNodesThatComeAndGo(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 5)
	five := f.spec
	f.dropLastNode()
	f.spec.SetNodes(five.Nodes[:4])
	b := newTab(t)
	b.Open(f.server.URL + "/")
	shown := func(n int) {
		t.Helper()
		b.Await(fmt.Sprintf("%d nodes are shown", n), fmt.Sprintf("['.card', '.nodes .lines', '.tab-node'].every((s) => document.querySelectorAll(s).length === %d)", n))
	}
	shown(4)

	f.update(func() { f.spec, f.unobserved = five, 1; f.generation++ })
	b.AwaitText(".health", "Updating 4/4")
	f.update(func() { f.unobserved = 0; f.addNode("demo", "n5", 4, 5) })
	f.setScaling(4, "True", "adding n5")
	f.change(4, moving("joining", 42, markup))
	shown(5)
	b.AwaitText(".health", "Scaling 4/5")
	b.AwaitTexts(".scaling", "Scaling adding n5", "n5+ Joining 42%", markup)
	b.Await("the bar shows the progress", "document.querySelector('.scaling progress').value === 42")
	b.Await("the consoles end inside the window", "document.querySelector('.nodepanel').getBoundingClientRect().bottom <= innerHeight")
	b.AwaitTexts(browser.Console(5), "Joining 42%", "node runs in demo")
	b.AwaitText(".card:nth-of-type(5) title", "n5: Joining 42%")
	b.Size(390, 844)
	wantAccessible(b, "a joining node")
	b.Size(1280, 800)
	f.change(4, object{"phase": "CrashLoopBackOff", "reason": "exit code 1", "membership": object{"state": "joining"}})
	b.AwaitTexts(".scaling li", "Down, waiting", "joining; exit code 1")

	f.update(func() { f.spec.SetNodes(five.Nodes[:4]) })
	f.setScaling(5, "False", "removing n5: "+markup)
	f.change(4, moving("leaving", 0, "n4 is behind"))
	b.Show("#/operator")
	b.AwaitTexts(".scaling", "Scaling is blocked removing n5: "+markup, "n5− Leaving", "n4 is behind")
	b.AwaitText(".comparison tr", "Nodes4 running▲4 ready, 1 leaving")
	b.AwaitText(".conditions li:has(.tone-bad)", "Scaling False")
	b.AwaitText(".nodelist tr", "n5Removed− Leaving")
	if browser.Ask[bool](b, "((e) => (e.firstChild.append('x'.repeat(60)), e.scrollWidth > e.clientWidth))(document.querySelector('.nodelist tbody th'))") {
		t.Error("a long name does not stay in its cell")
	}
	b.Show("#/node/n5")
	b.Await("a leaving node cannot be stopped or removed", "document.querySelector('.nodehead > .actions')?.textContent === 'KillHold downRestartFault…Why?Manifest'")

	f.dropLastNode()
	f.setScaling(0, "", "")
	b.AwaitTexts(".empty", "Node n5 was removed", "its folder is kept")
	b.Show("#/")
	shown(4)
	b.AwaitText(".health", "Ready 4/4")
	b.Await("the progress is gone", "!document.querySelector('.scaling')")
	patience.Eventually(t, 10*time.Second, "the page stops reading the output of n5", func() error {
		f.mu.Lock()
		defer f.mu.Unlock()
		if open := slices.Collect(maps.Values(f.sockets)); slices.Contains(open, "logs n5") {
			return fmt.Errorf("it reads %q", open)
		}
		return nil
	})
}

// The page asks before it kills a node that the majority of the voters needs.
func TestPageCountsTheMajorityByVoters(t *testing.T) {
	t.Parallel()
	joining, leaving, down := moving("joining", 10, ""), moving("leaving", 0, ""), object{"phase": "Stopped", "reason": "Held"}
	up := object{"phase": "Running", "pid": 4001}
	f := newFakeController(t, 5)
	b := newTab(t)
	b.Open(f.server.URL + "/#/consoles")
	var kills []string
	for i, c := range []struct {
		name   string
		others [4]object // n2 to n5
		voters int
		asks   string
	}{
		{"three voters, two joining", [4]object{up, up, joining, joining}, 3, ""},
		{"one of three voters is down", [4]object{up, down, joining, joining}, 3, "the cluster of 3 nodes has no majority"},
		{"one voter", [4]object{joining, joining, joining, joining}, 1, "It is the only node"},
		{"leaving nodes vote", [4]object{up, up, leaving, leaving}, 5, ""},
		{"two of five voters are down", [4]object{down, down, leaving, leaving}, 5, "the cluster of 5 nodes has no majority"},
		{"removed nodes have not exited", [4]object{up, down, leaving, leaving}, 3, "the cluster of 3 nodes has no majority"},
	} {
		t.Log(c.name)
		for j, status := range c.others {
			f.change(j+1, status)
		}
		// Each watch keeps its order, so these two texts show that the page has all changes.
		f.change(0, object{"phase": "Running", "pid": 4001, "restarts": i + 1})
		f.update(func() {
			f.voters, f.conditions = c.voters, []object{{"type": "Degraded", "message": c.name}}
		})
		b.AwaitText(browser.Console(1), fmt.Sprint("restarts ", i+1))
		b.Await("the page has the voters", fmt.Sprintf("document.querySelector('.health [role=status]').title === %q", c.name))
		b.Press("Kill n1")
		if c.asks == "" {
			kills = append(kills, "/cluster/node/n1/kill")
		} else {
			b.AwaitText("dialog", c.asks)
			b.Press("Cancel")
			b.Await("the dialog is closed", dialogClosed)
		}
		f.awaitRequests(t, kills...)
	}
}

// If a file or a StatefulSet decides the nodes, the page shows their progress and says where to change them.
func TestPageSaysWhereToScale(t *testing.T) {
	t.Parallel()
	const hint = `Use "kubectl scale" ` + markup
	f := newFakeController(t, 3)
	f.setScaling(2, "True", "adding n3")
	f.change(2, moving("joining", 7, ""))
	page, err := ui.New(ui.Options{ScaleElsewhere: hint})
	if err != nil {
		t.Fatal(err)
	}
	server := httptest.NewServer(f.routes(page))
	defer func() {
		f.cut()
		server.CloseClientConnections()
		server.Close()
	}()
	b := newTab(t)
	b.Open(server.URL)
	for _, v := range [][3]string{{"#/", ".cluster .scaling", "Joining 7%"}, {"#/operator", ".nodelist", hint}, {"#/node/n1", ".nodehead", "Restart"}} {
		b.Show(v[0])
		b.AwaitText(v[1], v[2])
		if got := browser.Ask[string](b, acting); strings.Contains(got, "Add") || strings.Contains(got, "Remove") {
			t.Errorf("%s has the buttons %q", v[0], got)
		}
	}
}
