package page

import (
	"flag"
	"runtime"
	"strconv"
	"testing"

	"github.com/wiber/wiber/cmd/e2e/internal/browser"
	"github.com/wiber/wiber/timesvc"
)

var clock = timesvc.NewSystem(timesvc.Skew{})

func TestMain(m *testing.M) {
	// The tests mostly wait for the one browser, which many more tabs would only slow down.
	flag.Set("test.parallel", strconv.Itoa(min(max(2*runtime.GOMAXPROCS(0), 4), 12)))
	defer browser.Stop()
	m.Run()
}
