package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
)

// browser is a tab of a headless Chromium. It collects the errors that occur in the page, and fails
// the test at the end if there were any.
type browser struct {
	t   testing.TB
	ctx context.Context

	opened bool // whether the tab has loaded a page

	mu       sync.Mutex
	faults   []string
	excusing bool // true while failed requests are expected; see excuse
}

// findChromium returns the path of the browser, or skips the test.
func findChromium(t testing.TB) string {
	t.Helper()
	if testing.Short() {
		t.Skip("a browser is not for -short")
	}
	// The headless shell has the same engine as the full browser. It is preferred because it opens a
	// tab in a fraction of the time.
	for _, name := range []string{"chromium-headless-shell", "chromium", "chromium-browser", "google-chrome", "chrome"} {
		if path, err := exec.LookPath(name); err == nil {
			return path
		}
	}
	t.Skip("there is no chromium on the PATH; on Debian: apt-get install chromium")
	return ""
}

// chromium is the browser process that all tests share. Each test has its own tab and storage.
var chromium struct {
	once sync.Once
	ctx  context.Context
	end  func()
	err  error
}

func startChromium(program string) {
	dir, err := os.MkdirTemp("", "wiber-chromium-")
	if err != nil {
		chromium.err = err
		return
	}
	options := append(chromedp.DefaultExecAllocatorOptions[:],
		chromedp.ExecPath(program), chromedp.NoSandbox, chromedp.DisableGPU, chromedp.UserDataDir(dir),
		chromedp.Flag("disable-quic", true), chromedp.Flag("disable-component-update", true))
	allocator, release := chromedp.NewExecAllocator(context.Background(), options...)
	ctx, cancel := chromedp.NewContext(allocator)
	chromium.ctx = ctx
	chromium.end = func() {
		cancel()
		release()
		os.RemoveAll(dir)
	}
	// The first call of chromedp.Do starts the browser, and the browser exits when the context of
	// that call ends. So make the first call here, with a context that outlives all tests.
	chromium.err = chromedp.Do(ctx)
}

// endChromium stops the browser.
func endChromium() {
	if chromium.end != nil {
		chromium.end()
	}
}

// newBrowser opens a tab with an empty profile.
func newBrowser(t testing.TB) *browser {
	t.Helper()
	program := findChromium(t)
	chromium.once.Do(func() { startChromium(program) })
	if chromium.err != nil {
		t.Fatalf("start %s: %v", program, chromium.err)
	}
	ctx, end := chromedp.NewContext(chromium.ctx, chromedp.WithNewBrowserContext())
	b := &browser{t: t, ctx: ctx}
	if err := chromedp.Do(ctx, chromedp.EmulateViewport(1280, 800)); err != nil {
		end()
		t.Fatalf("open a tab: %v", err)
	}
	messages := chromedp.Events(ctx, runtime.ConsoleAPICalled)
	exceptions := chromedp.Events(ctx, runtime.ExceptionThrown)
	entries := chromedp.Events(ctx, log.EntryAdded)
	var wg sync.WaitGroup
	wg.Go(func() {
		for m, err := range messages {
			if err != nil {
				return
			}
			if m.Type == "error" || m.Type == "warning" || m.Type == "assert" {
				text, _ := json.Marshal(m.Args)
				b.fault("console", string(text))
			}
		}
	})
	wg.Go(func() {
		for e, err := range exceptions {
			if err != nil {
				return
			}
			text := e.ExceptionDetails.Text
			if e.ExceptionDetails.Exception != nil {
				text += " " + e.ExceptionDetails.Exception.Description
			}
			b.fault("exception", text)
		}
	})
	wg.Go(func() {
		for e, err := range entries {
			if err != nil {
				return
			}
			if e.Entry.Level == "error" {
				b.fault("log", e.Entry.Text+" "+e.Entry.URL)
			}
		}
	})
	if _, err := chromedp.Call(ctx, log.Enable, cdp.Empty{}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		end()
		wg.Wait()
		for _, f := range b.faults {
			t.Errorf("the browser complains: %s", f)
		}
	})
	return b
}

func (b *browser) fault(kind, text string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	request := strings.Contains(text, "WebSocket connection to") || strings.Contains(text, "net::ERR_") || strings.Contains(text, "status of 50") || strings.Contains(text, "status of 409") || strings.Contains(text, "status of 422")
	if !b.excusing || !request {
		b.faults = append(b.faults, kind+": "+text)
	}
}

// excuse(true) declares that HTTP and WebSocket requests are expected to fail from now on, so the
// browser's errors about them do not fail the test. excuse(false) ends that period.
func (b *browser) excuse(yes bool) {
	b.mu.Lock()
	b.excusing = yes
	b.mu.Unlock()
}

// do runs steps, with a timeout of a minute.
func (b *browser) do(steps ...chromedp.Action[chromedp.Void]) error {
	ctx, cancel := context.WithTimeout(b.ctx, time.Minute)
	defer cancel()
	return chromedp.Do(ctx, steps...)
}

func (b *browser) must(steps ...chromedp.Action[chromedp.Void]) {
	b.t.Helper()
	if err := b.do(steps...); err != nil {
		b.t.Fatal(err)
	}
}

// size sets the size of the window. At a width below 600 pixels, the browser also emulates a phone.
func (b *browser) size(width, height int64) {
	b.t.Helper()
	if width < 600 {
		b.must(chromedp.EmulateViewport(width, height, chromedp.EmulateMobile))
		return
	}
	b.must(chromedp.EmulateViewport(width, height))
}

// theme makes the page believe that the system prefers the given colour scheme, "light" or "dark".
func (b *browser) theme(theme string) {
	b.t.Helper()
	features := []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: theme}, {Name: "prefers-reduced-motion", Value: "reduce"}}
	if _, err := chromedp.Call(b.ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{Features: features}); err != nil {
		b.t.Fatal(err)
	}
}

// timezone sets the browser's time zone.
func (b *browser) timezone(id string) {
	b.t.Helper()
	if _, err := chromedp.Call(b.ctx, emulation.SetTimezoneOverride, emulation.SetTimezoneOverrideParams{TimezoneID: id}); err != nil {
		b.t.Fatal(err)
	}
}

// onLoad runs a script in every page before the page's own scripts.
func (b *browser) onLoad(script string) {
	b.t.Helper()
	if _, err := chromedp.Call(b.ctx, page.AddScriptToEvaluateOnNewDocument, page.AddScriptToEvaluateOnNewDocumentParams{Source: script}); err != nil {
		b.t.Fatal(err)
	}
}

// open loads the page at url from scratch. In a used tab it visits about:blank first, because a
// browser does not reload a page if only the URL's fragment (the part after "#") changes.
func (b *browser) open(url string) {
	b.t.Helper()
	if b.opened {
		b.must(chromedp.Navigate("about:blank"))
	}
	b.opened = true
	b.must(chromedp.Navigate(url))
}

// show switches to another view of the loaded page by changing the URL's fragment.
func (b *browser) show(fragment string) {
	b.t.Helper()
	ask[chromedp.Void](b, fmt.Sprintf("location.hash = %q", fragment))
}

// ask evaluates an expression in the page.
func ask[T any](b *browser, expression string) T {
	b.t.Helper()
	v, err := try[T](b, expression)
	if err != nil {
		b.t.Fatalf("%s: %v", expression, err)
	}
	return v
}

func try[T any](b *browser, expression string) (T, error) {
	ctx, cancel := context.WithTimeout(b.ctx, busy*30*time.Second)
	defer cancel()
	return chromedp.Run(ctx, chromedp.Evaluate[T](expression, chromedp.EvalAwaitPromise))
}

// await waits until an expression is true in the page.
func (b *browser) await(what, expression string) {
	b.t.Helper()
	eventually(b.t, 30*time.Second, what, func() error {
		ok, err := try[bool](b, "!!("+expression+")")
		if err == nil && !ok {
			err = pageText{b}
		}
		return err
	})
}

// pageText is an error that quotes the page. It reads the page only when it is printed, because that
// makes the browser compute the layout.
type pageText struct{ b *browser }

func (e pageText) Error() string {
	text, _ := try[string](e.b, "document.body.innerText.slice(0, 1500)")
	return "the page says:\n" + text
}

// awaitText waits until an element that matches the CSS selector contains the text.
func (b *browser) awaitText(selector, text string) {
	b.t.Helper()
	b.await(fmt.Sprintf("%s says %q", selector, text), fmt.Sprintf("[...document.querySelectorAll(%q)].some((e) => e.textContent.includes(%q))", selector, text))
}

// awaitTexts waits for each of the texts, as awaitText does.
func (b *browser) awaitTexts(selector string, texts ...string) {
	b.t.Helper()
	for _, text := range texts {
		b.awaitText(selector, text)
	}
}

// fakeClipboard is a script for onLoad that puts copied text into window.copied.
const fakeClipboard = "Object.defineProperty(navigator, 'clipboard', {value: {writeText: async (text) => { window.copied = text; }}})"

// press clicks the first enabled button or link whose label starts with name. The label is the
// element's aria-label, or its text if it has no aria-label.
func (b *browser) press(name string) {
	b.t.Helper()
	button := fmt.Sprintf("[...document.querySelectorAll('button, a')].find((e) => !e.disabled && e.ariaDisabled !== 'true' && (e.getAttribute('aria-label') || e.textContent).trim().startsWith(%q))", name)
	b.await("there is a button "+name, "((e) => e && (e.click(), true))("+button+")")
}

// fill replaces the text in a field.
func (b *browser) fill(selector, text string) {
	b.t.Helper()
	field := fmt.Sprintf("document.querySelector(%q)", selector)
	b.await("there is a field "+selector, field)
	ask[chromedp.Void](b, field+".focus(); "+field+".select()")
	b.keys(kb.Backspace + text)
}

// choose selects the option with the given index in a <select> element.
func (b *browser) choose(selector string, option int) {
	b.t.Helper()
	list := fmt.Sprintf("document.querySelector(%q)", selector)
	b.await("there is a choice "+selector, fmt.Sprintf("%s?.options.length > %d", list, option))
	ask[chromedp.Void](b, fmt.Sprintf("%s.selectedIndex = %d; %[1]s.dispatchEvent(new Event('change', {bubbles: true}))", list, option))
}

// fillTime enters a time, in the local time zone, into a date-and-time field and submits its form.
// It sets the value directly, because the keys to type would depend on the browser's language.
func (b *browser) fillTime(selector string, at time.Time) {
	b.t.Helper()
	field := fmt.Sprintf("document.querySelector(%q)", selector)
	b.await("there is a field "+selector, field)
	value := at.Local().Format("2006-01-02T15:04:05")
	ask[chromedp.Void](b, fmt.Sprintf("%s.value = %q; %[1]s.dispatchEvent(new Event('input', {bubbles: true}))", field, value))
	ask[chromedp.Void](b, field+".form.requestSubmit()")
}

// keys presses keys in the element that has the focus.
func (b *browser) keys(keys string) {
	b.t.Helper()
	b.must(chromedp.KeyEvent(keys))
}

// shoot writes a screenshot to a file.
func (b *browser) shoot(path string) {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.ctx, time.Minute)
	defer cancel()
	png, err := chromedp.Run(ctx, chromedp.CaptureScreenshot())
	if err != nil {
		b.t.Fatal(err)
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		b.t.Fatal(err)
	}
	if err := os.WriteFile(path, png, 0o644); err != nil {
		b.t.Fatal(err)
	}
}

// violation is a problem found by axe, a JavaScript library that checks the accessibility of a
// page.
type violation struct {
	ID     string   `json:"id"`
	Impact string   `json:"impact"`
	Help   string   `json:"help"`
	Nodes  []string `json:"nodes"`
}

// axe checks the accessibility of the page, and returns the serious and critical findings.
// onlyContrast limits the check to colour contrast, the only rule that depends on the theme.
func (b *browser) axe(onlyContrast bool) []violation {
	b.t.Helper()
	if !ask[bool](b, "!!window.axe") {
		source, err := os.ReadFile("../../ui/testdata/axe/axe.min.js")
		if err != nil {
			b.t.Fatal(err)
		}
		ask[chromedp.Void](b, string(source)+";undefined")
	}
	// Rules whose findings are never serious are not run.
	rules := "rules: Object.fromEntries(axe._audit.rules.filter((r) => r.impact === 'minor' || r.impact === 'moderate').map((r) => [r.id, {enabled: false}]))"
	if onlyContrast {
		rules = "runOnly: ['color-contrast']"
	}
	b.mu.Lock()
	// With the option preload, axe fetches the page's style sheets over the network. Turn the
	// option off while requests are expected to fail.
	preload := !b.excusing
	b.mu.Unlock()
	return ask[[]violation](b, fmt.Sprintf(`axe.run(document, {resultTypes: ['violations'], selectors: false, preload: %t, %s})`, preload, rules)+`.then((r) => r.violations
		.filter((v) => v.impact === 'serious' || v.impact === 'critical')
		.map((v) => ({id: v.id, impact: v.impact, help: v.help, nodes: v.nodes.slice(0, 4).map((n) => n.html.slice(0, 200) + ' ' + (n.any[0]?.message || ''))})))`)
}
