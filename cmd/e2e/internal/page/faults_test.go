package page

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/wiber/wiber/cmd/e2e/internal/browser"
	"github.com/wiber/wiber/manifests"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// routeFaults adds the routes that inject and heal faults. Like a real controller, they refuse an
// invalid fault. A Kill gets a warning, and the fault "stuck" cannot be healed.
func (f *fakeController) routeFaults(mux *http.ServeMux) {
	const faults = "/apis/wiber.dev/v1alpha1/faults"
	mux.HandleFunc("PUT "+faults+"/{name}", func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		o, err := manifests.DecodeObject(v1alpha1.KindFault, body)
		if err != nil {
			refusal{http.StatusUnprocessableEntity, "INVALID", err.Error(), ""}.answer(w)
			return
		}
		spec := o.(*v1alpha1.Fault).Spec
		if spec.Action == v1alpha1.FaultKill {
			w.Header().Add("Warning", "299 - "+strconv.Quote("the majority is lost "+markup))
		}
		var sent struct{ Spec json.RawMessage }
		_ = json.Unmarshal(body, &sent) // DecodeObject has accepted it
		f.mu.Lock()
		f.asked = append(f.asked, strings.TrimPrefix(r.URL.RequestURI(), faults+"/")+" "+string(sent.Spec))
		f.mu.Unlock()
		answerJSON(w, f.setFault("demo", r.PathValue("name"), spec, "Active", 0))
	})
	heal := func(w http.ResponseWriter, r *http.Request) {
		name := r.PathValue("name")
		if name == "stuck" {
			refusal{http.StatusGatewayTimeout, "TIMEOUT", "n1 has not confirmed", ""}.answer(w)
			return
		}
		f.mu.Lock()
		f.asked = append(f.asked, "DELETE "+strings.TrimPrefix(r.URL.RequestURI(), "/apis/wiber.dev/v1alpha1/"))
		var frames []string
		f.faults = slices.DeleteFunc(f.faults, func(o object) bool {
			healed := name == "" || nameOf(o) == name
			if healed {
				frames = append(frames, encode(object{"type": "DELETED", "object": o}))
			}
			return healed
		})
		f.mu.Unlock()
		for _, frame := range frames {
			f.send("faults", frame)
		}
		answerJSON(w, object{})
	}
	mux.HandleFunc("DELETE "+faults, heal)
	mux.HandleFunc("DELETE "+faults+"/{name}", heal)
}

func nameOf(o object) string { return o["metadata"].(object)["name"].(string) }

// setFault adds or changes a fault that has begun now, and sends it to the pages that are watching.
func (f *fakeController) setFault(cluster, name string, spec v1alpha1.FaultSpec, phase string, hits int) object {
	o := object{
		"metadata": object{"name": name, "namespace": cluster, "uid": "uid-" + name}, "spec": spec,
		"status": object{"phase": phase, "nodes": spec.Nodes, "endsAt": now.Add(time.Duration(spec.Duration)), "hits": hits},
	}
	f.mu.Lock()
	f.faults = append(slices.DeleteFunc(f.faults, func(old object) bool { return nameOf(old) == name }), o)
	f.mu.Unlock()
	f.send("faults", encode(object{"type": "MODIFIED", "object": o}))
	return o
}

// faultOn returns the spec of a fault that lasts 90 s.
func faultOn(node string, action v1alpha1.FaultAction) v1alpha1.FaultSpec {
	return v1alpha1.FaultSpec{Action: action, Nodes: []string{node}, Duration: v1alpha1.Duration(90 * time.Second)}
}

// tick clicks the radio button or check box of the open fault menu that matches a selector.
func tick(b *browser.Tab, selector string) {
	b.T.Helper()
	b.Await("the menu has "+selector, fmt.Sprintf("((e) => e && (e.click(), true))(document.querySelector(%q))", "dialog[open] "+selector))
}

const menuIsClosed = "!document.querySelector('dialog')"

// Every action can be injected with its defaults, and with other values.
func TestPageInjectsFaults(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 3)
	b := newTab(t)
	b.Open(f.server.URL + "/")
	b.Press("Fault… n1")
	b.AwaitTexts("dialog", "This cluster does not allow faults", "allowFaults: true")
	f.update(func() { f.spec.AllowFaults = true })
	b.Press("Cancel")

	var want []string
	choose := func(action string) {
		t.Helper()
		b.Await("the menu is closed", menuIsClosed)
		b.Press("Fault… n1")
		tick(b, "[value="+action+"]")
		b.AwaitText("dialog .danger", "Inject "+action)
	}
	inject := func(name, spec string) {
		t.Helper()
		b.Press("Inject")
		want = append(want, name+"?create=true "+spec)
		f.awaitRequests(t, want...)
		b.Await("the bar has it", fmt.Sprintf("document.querySelector('.faults [title=%s]')", name))
	}
	const once = `,"request":"Produce","count":1`
	for action, fields := range map[string]string{
		"Kill": "", "Pause": "", "Partition": "", "Delay": `,"delay":"200ms"`, "SlowDisk": `,"delay":"200ms"`, "FullDisk": "",
		"DropResponse": once, "DelayResponse": `,"delay":"2s"` + once, "KafkaError": once + `,"error":"NOT_ENOUGH_REPLICAS"`,
	} {
		choose(action)
		inject(strings.ToLower(action)+"-n1", fmt.Sprintf(`{"action":%q,"nodes":["n1"],"duration":"30s"%s}`, action, fields))
	}
	b.AwaitText(".faults li [role=alert]", "the majority is lost "+markup)

	choose("Partition")
	tick(b, "[value=n2]")
	tick(b, "[value=n3]")
	b.Press("Inject")
	b.AwaitText("dialog .refusal", "Select at least one peer.")
	tick(b, "[value=n3]")
	tick(b, "[name=oneWay]")
	b.Fill("[name=duration]", "1h")
	b.Excuse(true)
	b.Press("Inject")
	b.AwaitText("dialog .refusal", "spec.duration")
	b.Fill("[name=duration]", "5m")
	inject("partition-n1-2", `{"action":"Partition","nodes":["n1"],"duration":"5m","peers":["n3"],"oneWay":true}`)
	b.AwaitText(".faults li", "only traffic to n3")

	choose("DropResponse")
	b.Choose("[name=request]", 1)
	b.Fill("[name=topic]", "orders")
	b.Fill("[name=count]", "")
	tick(b, "[name=everywhere]")
	inject("dropresponse", `{"action":"DropResponse","duration":"30s","request":"Fetch","topic":"orders"}`)
	b.AwaitText(".faults li", "all Fetch requests · topic orders")
}

// The bar and the affected nodes show the active faults of the selected cluster until they heal.
func TestPageShowsAndHealsFaults(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 3)
	f.spec.AllowFaults = true
	f.addCluster("other", 1)
	f.setFault("other", "foreign", faultOn("n1", v1alpha1.FaultPause), "Active", 0)
	f.setFault("demo", "over", faultOn("n1", v1alpha1.FaultPause), "Healed", 1)
	f.setFault("demo", "cut", faultOn("n2", v1alpha1.FaultPartition), "Active", 1)
	f.setFault("demo", "dead", faultOn("n3", v1alpha1.FaultKill), "Active", 1)
	f.setFault("demo", "stuck", faultOn("n2", v1alpha1.FaultFullDisk), "Pending", 0)
	f.change(2, object{"phase": "Stopped", "reason": "Fault", "pid": 0})
	b := newTab(t)
	b.Open(f.server.URL + "/")
	b.AwaitTexts(".faults li:nth-child(1)", "Partition on n2", "1 hit", "heals in 90 s")
	b.AwaitText(".faults h2", "3 faults")
	b.AwaitText(".faults li:nth-child(3)", "starting")
	b.AwaitText(".sr[role=status]", "Active faults: Partition on n2; Kill on n3; FullDisk on n2")
	b.AwaitText(browser.Console(2)+" .sub", "↯ Partition, FullDisk")
	b.AwaitTexts(browser.Console(3), "Down", "↯ Kill killed by a fault")
	b.AwaitTexts(".picture .card .fault", "↯ Partition …", "↯ Kill")
	b.Await("n1 has no fault", "!document.querySelector('.nodes li:first-child .fault')")
	b.Await("the consoles end above the bar", "document.querySelector('.nodepanel').getBoundingClientRect().bottom <= document.querySelector('.faults').getBoundingClientRect().top")
	b.Show("#/node/n2")
	b.AwaitText(".nodehead .fault", "Partition, FullDisk")

	b.Show("#/topics")
	b.Advance(30 * time.Second)
	f.setFault("demo", "cut", faultOn("n2", v1alpha1.FaultPartition), "Active", 1200)
	b.AwaitTexts(".faults li:nth-child(1)", "1,200 hits", "heals in 60 s")
	b.Excuse(true)
	b.Press("Heal FullDisk on n2")
	b.AwaitText(".faults .refusal", "n1 has not confirmed")
	b.Press("Heal Partition on n2")
	b.AwaitText(".faults h2", "2 faults")
	f.setDown(true)
	b.Await("nothing can be healed without the controller", "[...document.querySelectorAll('.faults button')].filter((e) => e.disabled).length === 3")
	f.retryNow(b)
	b.Press("Heal all")
	b.Await("the bar is gone", "!document.querySelector('.faults')")
	b.AwaitText(".sr[role=status]", "No active faults")
	f.awaitRequests(t, "DELETE faults/cut?cluster=demo", "DELETE faults?cluster=demo")
}

// The menu and the bar work with the keyboard, pass axe in both themes, and fit a phone.
func TestPageFaultsAreAccessible(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 3)
	f.spec.AllowFaults = true
	b := newTab(t)
	b.Open(f.server.URL + "/")
	b.Await("there is a button", "((e) => e && (e.focus(), true))(document.querySelector('.inject'))")
	b.Keys(kb.Enter)
	b.Await("the selected action has the focus", "document.activeElement.value === 'Partition'")
	b.Keys(kb.ArrowUp + kb.ArrowUp)
	b.AwaitText("dialog .danger", "Inject Kill")
	b.Keys(kb.Enter)
	b.Await("the focus returns to the button", menuIsClosed+" && document.activeElement.matches('.inject')")
	b.AwaitText(".faults", "the majority is lost")

	b.Size(390, 844)
	check := func(theme string, onlyContrast bool) {
		t.Helper()
		b.Theme(theme)
		for _, v := range b.Axe(onlyContrast) {
			t.Errorf("%s: %s (%s): %s\n\t%s", theme, v.ID, v.Impact, v.Help, strings.Join(v.Nodes, "\n\t"))
		}
		if browser.Ask[bool](b, "[...document.querySelectorAll('html, main, dialog, .faults ul')].some((e) => e.scrollWidth > e.clientWidth)") {
			t.Error("the page is wider than the window")
		}
	}
	check("light", false)
	check("dark", true)
	b.Press("Fault… n2")
	tick(b, "[value=KafkaError]")
	b.AwaitText("dialog .danger", "Inject KafkaError")
	check("dark", false)
	check("light", true)
	b.Keys(kb.Escape)
	b.Await("the menu is closed", menuIsClosed)
	browser.Ask[chromedp.Void](b, "document.querySelector('.faults li button').focus()")
	b.Keys(kb.Enter)
	b.Await("the view gets the focus", "!document.querySelector('.faults') && document.activeElement.id === 'main'")
}
