// Package browser drives a headless Chromium for the tests of the web page, with and without a real
// cluster. Start reading at NewTab. A package that uses it calls Stop when its tests have ended.
package browser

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
	"github.com/chromedp/cdproto/fetch"
	"github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/cdproto/security"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/wiber/wiber/cmd/e2e/internal/patience"
)

// Tab is a tab of a headless Chromium. It collects the errors that occur in the page, and fails
// the test at the end if there were any.
type Tab struct {
	T   testing.TB // the test that has opened the tab
	ctx context.Context

	opened bool // whether the tab has loaded a page

	mu       sync.Mutex
	faults   []string
	excusing bool // true while failed requests are expected; see Excuse
}

// Find returns the path of the browser, or skips the test.
func Find(t testing.TB) string {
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

// Stop stops the browser.
func Stop() {
	if chromium.end != nil {
		chromium.end()
	}
}

// NewTab opens a tab with an empty profile.
func NewTab(t testing.TB) *Tab {
	t.Helper()
	program := Find(t)
	chromium.once.Do(func() { startChromium(program) })
	if chromium.err != nil {
		t.Fatalf("start %s: %v", program, chromium.err)
	}
	ctx, end := chromedp.NewContext(chromium.ctx, chromedp.WithNewBrowserContext())
	b := &Tab{T: t, ctx: ctx}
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

func (b *Tab) fault(kind, text string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	request := strings.Contains(text, "WebSocket connection to") || strings.Contains(text, "net::ERR_") || strings.Contains(text, "status of 50") || strings.Contains(text, "status of 409") || strings.Contains(text, "status of 422")
	if !b.excusing || !request {
		b.faults = append(b.faults, kind+": "+text)
	}
}

// Excuse(true) declares that HTTP and WebSocket requests are expected to fail from now on, so the
// browser's errors about them do not fail the test. Excuse(false) ends that period.
func (b *Tab) Excuse(yes bool) {
	b.mu.Lock()
	b.excusing = yes
	b.mu.Unlock()
}

// do runs steps, with a timeout of a minute.
func (b *Tab) do(steps ...chromedp.Action[chromedp.Void]) error {
	ctx, cancel := context.WithTimeout(b.ctx, time.Minute)
	defer cancel()
	return chromedp.Do(ctx, steps...)
}

func (b *Tab) Must(steps ...chromedp.Action[chromedp.Void]) {
	b.T.Helper()
	if err := b.do(steps...); err != nil {
		b.T.Fatal(err)
	}
}

// Size sets the size of the window. At a width below 600 pixels, the browser also emulates a phone.
func (b *Tab) Size(width, height int64) {
	b.T.Helper()
	if width < 600 {
		b.Must(chromedp.EmulateViewport(width, height, chromedp.EmulateMobile))
		return
	}
	b.Must(chromedp.EmulateViewport(width, height))
}

// Theme makes the page believe that the system prefers the given colour scheme, "light" or "dark".
func (b *Tab) Theme(theme string) {
	b.T.Helper()
	features := []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: theme}, {Name: "prefers-reduced-motion", Value: "reduce"}}
	if _, err := chromedp.Call(b.ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{Features: features}); err != nil {
		b.T.Fatal(err)
	}
}

// Timezone sets the browser's time zone.
func (b *Tab) Timezone(id string) {
	b.T.Helper()
	if _, err := chromedp.Call(b.ctx, emulation.SetTimezoneOverride, emulation.SetTimezoneOverrideParams{TimezoneID: id}); err != nil {
		b.T.Fatal(err)
	}
}

// OnLoad runs a script in every page before the page's own scripts.
func (b *Tab) OnLoad(script string) {
	b.T.Helper()
	if _, err := chromedp.Call(b.ctx, page.AddScriptToEvaluateOnNewDocument, page.AddScriptToEvaluateOnNewDocumentParams{Source: script}); err != nil {
		b.T.Fatal(err)
	}
}

// StopClock makes Date report the given time in every page that the tab loads. Timers and
// performance.now keep running.
func (b *Tab) StopClock(at time.Time) {
	b.T.Helper()
	b.OnLoad(fmt.Sprintf(`window.Date = class extends Date {
		static time = %d;
		static now = () => Date.time;
		constructor(...args) { super(...(args.length > 0 ? args : [Date.time])); }
	}`, at.UnixMilli()))
}

// Advance moves the stopped clock of the current page forward.
func (b *Tab) Advance(d time.Duration) {
	b.T.Helper()
	Ask[chromedp.Void](b, fmt.Sprintf("Date.time += %d", d.Milliseconds()))
}

// Open loads the page at url from scratch. In a used tab it visits about:blank first, because a
// browser does not reload a page if only the URL's fragment (the part after "#") changes.
func (b *Tab) Open(url string) {
	b.T.Helper()
	if b.opened {
		b.Must(chromedp.Navigate("about:blank"))
	}
	b.opened = true
	b.Must(chromedp.Navigate(url))
}

// Show switches to another view of the loaded page by changing the URL's fragment.
func (b *Tab) Show(fragment string) {
	b.T.Helper()
	Ask[chromedp.Void](b, fmt.Sprintf("location.hash = %q", fragment))
}

// Ask evaluates an expression in the page.
func Ask[T any](b *Tab, expression string) T {
	b.T.Helper()
	v, err := try[T](b, expression)
	if err != nil {
		b.T.Fatalf("%s: %v", expression, err)
	}
	return v
}

func try[T any](b *Tab, expression string) (T, error) {
	ctx, cancel := context.WithTimeout(b.ctx, patience.Busy*30*time.Second)
	defer cancel()
	return chromedp.Run(ctx, chromedp.Evaluate[T](expression, chromedp.EvalAwaitPromise))
}

// Await waits until an expression is true in the page.
func (b *Tab) Await(what, expression string) {
	b.T.Helper()
	patience.Eventually(b.T, 30*time.Second, what, func() error {
		ok, err := try[bool](b, "!!("+expression+")")
		if err == nil && !ok {
			err = pageText{b}
		}
		return err
	})
}

// pageText is an error that quotes the page. It reads the page only when it is printed, because that
// makes the browser compute the layout.
type pageText struct{ b *Tab }

func (e pageText) Error() string {
	text, _ := try[string](e.b, "document.body.innerText.slice(0, 1500)")
	return "the page says:\n" + text
}

// AwaitText waits until an element that matches the CSS selector contains the text.
func (b *Tab) AwaitText(selector, text string) {
	b.T.Helper()
	b.Await(fmt.Sprintf("%s says %q", selector, text), fmt.Sprintf("[...document.querySelectorAll(%q)].some((e) => e.textContent.includes(%q))", selector, text))
}

// AwaitTexts waits for each of the texts, as AwaitText does.
func (b *Tab) AwaitTexts(selector string, texts ...string) {
	b.T.Helper()
	for _, text := range texts {
		b.AwaitText(selector, text)
	}
}

// FakeClipboard is a script for OnLoad that puts copied text into window.copied.
const FakeClipboard = "Object.defineProperty(navigator, 'clipboard', {value: {writeText: async (text) => { window.copied = text; }}})"

// Press clicks the first enabled button or link whose label starts with name. The label is the
// element's aria-label, or its text if it has no aria-label.
func (b *Tab) Press(name string) {
	b.T.Helper()
	button := fmt.Sprintf("[...document.querySelectorAll('button, a')].find((e) => !e.disabled && e.ariaDisabled !== 'true' && (e.getAttribute('aria-label') || e.textContent).trim().startsWith(%q))", name)
	b.Await("there is a button "+name, "((e) => e && (e.click(), true))("+button+")")
}

// Fill replaces the text in a field.
func (b *Tab) Fill(selector, text string) {
	b.T.Helper()
	field := fmt.Sprintf("document.querySelector(%q)", selector)
	b.Await("there is a field "+selector, field)
	Ask[chromedp.Void](b, field+".focus(); "+field+".select()")
	b.Keys(kb.Backspace + text)
}

// Choose selects the option with the given index in a <select> element.
func (b *Tab) Choose(selector string, option int) {
	b.T.Helper()
	list := fmt.Sprintf("document.querySelector(%q)", selector)
	b.Await("there is a choice "+selector, fmt.Sprintf("%s?.options.length > %d", list, option))
	Ask[chromedp.Void](b, fmt.Sprintf("%s.selectedIndex = %d; %[1]s.dispatchEvent(new Event('change', {bubbles: true}))", list, option))
}

// FillTime enters a time, in the local time zone, into a date-and-time field and submits its form.
// It sets the value directly, because the keys to type would depend on the browser's language.
func (b *Tab) FillTime(selector string, at time.Time) {
	b.T.Helper()
	field := fmt.Sprintf("document.querySelector(%q)", selector)
	b.Await("there is a field "+selector, field)
	value := at.Local().Format("2006-01-02T15:04:05")
	Ask[chromedp.Void](b, fmt.Sprintf("%s.value = %q; %[1]s.dispatchEvent(new Event('input', {bubbles: true}))", field, value))
	Ask[chromedp.Void](b, field+".form.requestSubmit()")
}

// Keys presses keys in the element that has the focus.
func (b *Tab) Keys(keys string) {
	b.T.Helper()
	b.Must(chromedp.KeyEvent(keys))
}

// Shoot writes a screenshot to a file.
func (b *Tab) Shoot(path string) {
	b.T.Helper()
	ctx, cancel := context.WithTimeout(b.ctx, time.Minute)
	defer cancel()
	png, err := chromedp.Run(ctx, chromedp.CaptureScreenshot())
	if err != nil {
		b.T.Fatal(err)
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		b.T.Fatal(err)
	}
	if err := os.WriteFile(path, png, 0o644); err != nil {
		b.T.Fatal(err)
	}
}

// Violation is a problem found by axe, a JavaScript library that checks the accessibility of a
// page.
type Violation struct {
	ID     string   `json:"id"`
	Impact string   `json:"impact"`
	Help   string   `json:"help"`
	Nodes  []string `json:"nodes"`
}

// Axe checks the accessibility of the page, and returns the serious and critical findings.
// onlyContrast limits the check to colour contrast, the only rule that depends on the theme.
func (b *Tab) Axe(onlyContrast bool) []Violation {
	b.T.Helper()
	if !Ask[bool](b, "!!window.axe") {
		source, err := readAxe()
		if err != nil {
			b.T.Fatal(err)
		}
		Ask[chromedp.Void](b, string(source)+";undefined")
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
	return Ask[[]Violation](b, fmt.Sprintf(`axe.run(document, {resultTypes: ['violations'], selectors: false, preload: %t, %s})`, preload, rules)+`.then((r) => r.violations
		.filter((v) => v.impact === 'serious' || v.impact === 'critical')
		.map((v) => ({id: v.id, impact: v.impact, help: v.help, nodes: v.nodes.slice(0, 4).map((n) => n.html.slice(0, 200) + ' ' + (n.any[0]?.message || ''))})))`)
}

// LogIn makes the browser answer every later password prompt with this name and password.
func (b *Tab) LogIn(name, password string) {
	b.T.Helper()
	required := chromedp.Events(b.ctx, fetch.AuthRequired)
	paused := chromedp.Events(b.ctx, fetch.RequestPaused)
	go func() { // this goroutine and the next one end when the tab is closed
		for e, err := range required {
			if err != nil {
				return
			}
			_, _ = chromedp.Call(b.ctx, fetch.ContinueWithAuth, fetch.ContinueWithAuthParams{RequestID: e.RequestID, AuthChallengeResponse: &fetch.AuthChallengeResponse{
				Response: fetch.AuthChallengeResponseResponseProvideCredentials, Username: name, Password: password,
			}})
		}
	}()
	go func() {
		for e, err := range paused {
			if err != nil {
				return
			}
			_, _ = chromedp.Call(b.ctx, fetch.ContinueRequest, fetch.ContinueRequestParams{RequestID: e.RequestID})
		}
	}()
	yes := true
	if _, err := chromedp.Call(b.ctx, fetch.Enable, fetch.EnableParams{HandleAuthRequests: &yes}); err != nil {
		b.T.Fatal(err)
	}
}

// EditorText is an expression for the text in the manifest's editor.
const EditorText = "document.querySelector('.sheet textarea')?.value"

// Edit replaces a part of the text in the manifest's editor.
func (b *Tab) Edit(old, text string) {
	b.T.Helper()
	b.Await("the editor has "+old, fmt.Sprintf("%s.includes(%q)", EditorText, old))
	Ask[chromedp.Void](b, fmt.Sprintf(`{ const e = document.querySelector('.sheet textarea');
		e.value = e.value.replace(%q, %q); e.dispatchEvent(new Event('input', {bubbles: true})); undefined }`, old, text))
}

// Console returns the CSS selector of a node's console, which is the panel of the web page that
// shows the node's log. Nodes are numbered from 1.
func Console(node int) string { return fmt.Sprintf(".nodes li:nth-child(%d)", node) }

// Visible returns a JavaScript expression that is true while a log line containing text is fully
// visible, both in the node's console and in the window. The argument more is an additional CSS
// selector that the line must match, such as ".flash".
func Visible(node int, text, more string) string {
	return fmt.Sprintf(`[...document.querySelectorAll('%s .ln%s')].some((e) => {
		const [a, b] = [e.getBoundingClientRect(), e.closest('.lines').getBoundingClientRect()];
		return e.textContent.includes(%q) && a.top >= b.top - 1 && a.bottom <= b.bottom + 1 && a.bottom <= innerHeight;
	})`, Console(node), more, text)
}

// IgnoreCertificates makes the tab accept any TLS certificate.
func (b *Tab) IgnoreCertificates() {
	b.T.Helper()
	if _, err := chromedp.Call(b.ctx, security.SetIgnoreCertificateErrors, security.SetIgnoreCertificateErrorsParams{Ignore: true}); err != nil {
		b.T.Fatal(err)
	}
}

// readAxe returns the source of axe. It looks for the repository's top folder above the working
// directory, which is the folder of the test's package.
func readAxe() ([]byte, error) {
	dir, err := os.Getwd()
	if err != nil {
		return nil, err
	}
	for {
		source, err := os.ReadFile(filepath.Join(dir, "ui", "testdata", "axe", "axe.min.js"))
		if !os.IsNotExist(err) || dir == filepath.Dir(dir) {
			return source, err
		}
		dir = filepath.Dir(dir)
	}
}
