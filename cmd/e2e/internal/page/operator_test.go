package page

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/wiber/wiber/cmd/e2e/internal/browser"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

func TestPageShowsTheOperator(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 3)
	b := newTab(t)
	b.OnLoad(browser.FakeClipboard)
	b.Open(f.server.URL + "/")
	b.Press("Copy")
	b.Await("the Kafka address is copied", "window.copied === '127.0.0.1:9401,127.0.0.1:9402,127.0.0.1:9403'")
	b.Press("Why: shard 2")
	b.AwaitTexts("dialog", "about shards/2 "+markup, "120330", "does not respond", "n1 in term 3: n2 stopped sending heartbeats")
	b.Press("Close")

	f.stall()
	b.Press("▲ Rollout stopped 0/3")
	b.AwaitTexts(".comparison tr", "Nodes3 running▲2 ready", "revision 2▲revision 2 on n1revision 1 on n2, n3", "▲1.1.0 on n11.0.0 on n2, n3", "generation 1●generation 1")
	b.AwaitTexts(".nodelist tr", "n1Running, revision 2◐ Starting, revision 21.1.0▲ Ready", "n2Running, revision 2● Running, revision 1 (outdated)1.0.0")
	b.AwaitTexts(".rollout", "Stopped 0 of 3 nodes at revision 2", "n1 stuckn2 waitingn3 waiting", "n1 failed: "+markup)
	b.AwaitTexts(".conditions li", "▲Ready False Updating", "▲MixedVersions True the nodes run 2 programs")
	b.AwaitTexts(".why", "about clusters/demo "+markup, "n1: is not ready", "wiberctl rollout undo")
	b.AwaitText(".revisions", "memory changed "+markup)
	b.Press("Why: n1")
	b.AwaitTexts("dialog", "kill n1 in 4s", "3s ago: no response (26 times in a row)", "Ready False replaying its log")
	b.Press("Close")

	hung := object{"type": "Ready", "status": "False", "reason": "Hung", "message": "no progress for 30s"}
	f.change(2, object{"phase": "Unknown", "pid": 4003, "revision": 1, "conditions": []object{hung}})
	b.AwaitText(".nodelist .tone-bad", "▲ Hung")
	b.AwaitText(".nodelist", "no progress for 30s")

	b.Press("Pause")
	b.Excuse(true)
	b.AwaitText(".rollout button", "Resume")
	b.Press("Restart…")
	b.AwaitText(".rollout .refusal", "the rollout is paused")
	b.Press("Resume")
	b.AwaitText(".rollout button", "Pause")
	b.Press("Restart…")
	b.Press("Cancel")
	b.Press("Undo…")
	b.AwaitText("dialog", `lowers "retention", at once`)
	b.Press("Return to revision 1")
	b.Press("Restart…")
	b.Press("Restart the nodes")
	f.awaitRequests(t, "/cluster/rollout/pause", "/cluster/rollout/resume", "/cluster/rollout/undo?to-revision=1", "/cluster/rollout/restart")

	// Among several clusters, the one named default is shown, although it is not the first.
	b.Show("#/nowhere")
	f.update(func() { f.clusters = append(f.clusters, "alpha", "default") })
	b.Await("default is selected", "document.querySelector('.health select')?.value === 'default'")
}

func TestPageEditsTheManifest(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 3)
	b := newTab(t)
	b.Excuse(true) // the controller refuses some requests
	b.Open(f.server.URL + "/#/manifest")
	b.Edit("electionTimeout", "electionTimeuot")
	text := browser.Ask[string](b, browser.EditorText)
	for _, field := range []string{"status:", "resourceVersion:", "annotations:"} {
		if strings.Contains(text, field) {
			t.Errorf("the editor has %s, which users cannot change:\n%s", field, text)
		}
	}
	b.AwaitText(".diff .removed", "electionTimeout")
	b.Press("Plan")
	line := 1 + strings.Count(text[:strings.Index(text, "electionTimeuot")], "\n")
	b.AwaitText(".errors", fmt.Sprintf("Line %d spec.electionTimeuot", line))
	b.Press("Line")
	b.Await("the line is selected", "(({value, selectionStart, selectionEnd}) => /^  electionTimeuot: \\w+$/.test(value.slice(selectionStart, selectionEnd)))(document.activeElement)")
	b.Edit("electionTimeuot", "electionTimeout")
	b.Edit("autoCreateTopics: true", "autoCreateTopics: false")

	// The edit survives another view and a change of another line.
	b.Press("Status")
	b.AwaitText(".rollout", "Complete")
	f.update(func() { f.spec.Nodes[1].Stopped = true; f.generation++ })
	b.Press("Manifest")
	b.AwaitText(".conflict .added", "stopped: true")
	b.Press("Merge")
	b.Press("Plan")
	b.AwaitTexts(".plan", "spec.autoCreateTopics true → false", "restart n1 new settings", "1 now, 0 during the change, 1 afterwards", markup)

	// It also survives a change that the page has not heard of when the user applies it.
	f.mu.Lock()
	f.spec.DedupIDs = 5000
	f.generation++
	f.mu.Unlock()
	b.Press("Apply")
	b.AwaitText(".conflict .added", "dedupIds: 5000")
	b.Press("Merge")
	b.Press("Plan")
	b.Press("Apply")
	b.AwaitText(".applied", "Applied")
	f.mu.Lock()
	if s := f.spec; s.AutoCreateTopics || !s.Nodes[1].Stopped || s.DedupIDs != 5000 {
		t.Errorf("a change is lost: %+v", s)
	}
	f.mu.Unlock()

	// Edits of the same line cannot be merged.
	b.Edit("dedupIds: 5000", "dedupIds: 6000")
	f.update(func() { f.spec.DedupIDs = 7000; f.generation++ })
	b.Press("Keep my text")
	b.AwaitTexts(".diff", "-   dedupIds: 7000", "+   dedupIds: 6000")
	b.Press("Discard…")
	b.Await("the question is open", "document.querySelector('dialog[open]')")
	browser.Ask[chromedp.Void](b, "document.querySelector('dialog .danger').click()")
	b.Await("the stored text is back", browser.EditorText+".includes('dedupIds: 7000')")

	// Without edits, the editor follows the stored manifest.
	f.update(func() { f.spec.ScrubInterval = v1alpha1.Duration(3 * time.Hour); f.generation++ })
	b.Await("the new text is shown", browser.EditorText+".includes('scrubInterval: 3h') && !document.querySelector('.conflict')")

	// For random texts, the hunks of a diff lead from one to the other, and a merge with one unchanged side gives the other.
	wrong := browser.Ask[string](b, `import(document.querySelector('script[type=module]').src.replace('app.js', 'lib/diff.js')).then(({diff, merge}) => {
		let seed = 1;
		const random = (n) => (seed = (seed * 48271) % 2147483647) % n;
		const lines = () => Array.from({length: 1 + random(9)}, () => 'abc'[random(3)]);
		for (let i = 0; i < 500; i++) {
			const [a, b] = [lines(), lines()], [x, y] = [a.join('\n'), b.join('\n')];
			const patched = diff(a, b).reduceRight((text, h) => text.toSpliced(h.from, h.to - h.from, ...h.lines), a).join('\n');
			if ([patched, merge(x, x, y), merge(x, y, x), merge(x, y, y)].some((got) => got !== y)) return a + ' and ' + b;
		}
		return '';
	})`)
	if wrong != "" {
		t.Errorf("wrong diff or merge of %s", wrong)
	}
}
