package page

import (
	"flag"
	"runtime"
	"strconv"
	"testing"
	"time"

	"github.com/wiber/wiber/cmd/e2e/internal/browser"
)

// now is the time of every fake controller and page. It stands still, so that ages and countdowns do
// not depend on the speed of the machine. Tab.Advance moves the clock of one page.
var now = time.Date(2026, time.June, 15, 12, 0, 0, 0, time.Local)

// newTab opens a tab whose clock stands at now.
func newTab(t *testing.T) *browser.Tab {
	t.Helper()
	b := browser.NewTab(t)
	b.StopClock(now)
	return b
}

func TestMain(m *testing.M) {
	// The tests mostly wait for the one browser, which many more tabs would only slow down.
	flag.Set("test.parallel", strconv.Itoa(min(max(2*runtime.GOMAXPROCS(0), 4), 12)))
	defer browser.Stop()
	m.Run()
}
