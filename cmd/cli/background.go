package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/wiber/wiber/cmd/internal/apiclient"
	"github.com/wiber/wiber/config"
	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/controller"
	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/manifests"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// startTimeout is how long to wait for a new background controller to respond.
const startTimeout = 15 * time.Second

// controllerLog is the file in the state folder that receives a background controller's output.
const controllerLog = "controller.log"

// otherPort is the hint to print when another user's process is listening on the controller's port.
const otherPort = "To start your own cluster, use another port: GATEWAY_PORT=8090 wiberctl up"

// checkPort returns an error if the controller's port belongs to another program or user. Its
// argument is the result of Client.Look.
func checkPort(s *apiclient.Client, who apiclient.Presence) error {
	switch who {
	case apiclient.Stranger:
		return apiclient.StrangerError(s.Base)
	case apiclient.OtherUser:
		return fmt.Errorf("a process of another user is listening on %s\n%s", s.Base, otherPort)
	}
	return nil
}

// orOtherPort appends the hint otherPort to err if err says that a password is missing. If the
// controller asks for a password and wiberctl has none, the controller probably belongs to another
// user.
func orOtherPort(err error) error {
	if errors.As(err, new(*access.LoginError)) {
		return fmt.Errorf("%w\n%s", err, otherPort)
	}
	return err
}

// ensureController starts a controller in the background if none responds. It does so only if the
// controller's address is the default one.
func (a *app) ensureController(ctx context.Context, s *apiclient.Client) error {
	who, err := s.Look(ctx)
	if err == nil {
		err = checkPort(s, who)
	}
	switch {
	case err != nil:
		return err
	case who == apiclient.Controller || !a.settings.ServerIsDefault():
		return nil // if no controller is running, the caller's next request reports that
	}
	base, err := url.Parse(s.Base)
	if err != nil {
		return err
	}
	return a.startInBackground(ctx, s, base.Host)
}

// detachController implements "controller -d".
func (a *app) detachController(ctx context.Context, o controller.Options) error {
	// Use the controller's loopback address, as later commands on this machine do.
	host, port, _ := net.SplitHostPort(o.Listen)
	if !access.IsLoopback(ctx, host) {
		host = "127.0.0.1"
	}
	s := a.controllerAt("http://" + net.JoinHostPort(host, port))
	who, err := s.Look(ctx)
	if err == nil {
		err = checkPort(s, who)
	}
	switch {
	case err != nil:
		return err
	case who == apiclient.Controller:
		return fmt.Errorf(`a controller is already running at %s; to start it with other flags, run "wiberctl down" first`, s.Base)
	}
	return a.launch(ctx, s, o)
}

// startInBackground starts a controller that listens on the given address. It returns an error if
// the settings would make that controller read-only, because a read-only controller cannot create
// clusters.
func (a *app) startInBackground(ctx context.Context, s *apiclient.Client, listen string) error {
	if err := a.checkWritable(); err != nil {
		return err
	}
	o, err := a.controllerOptions()
	if err != nil {
		return err
	}
	o.Listen = listen
	return a.launch(ctx, s, o)
}

// launch starts a controller in the background and waits until it responds at the address of s. The
// settings are passed as command-line arguments, because the new process gets them neither from
// environment variables nor from the settings file.
func (a *app) launch(ctx context.Context, s *apiclient.Client, o controller.Options) error {
	if err := a.continueLastStart(&o); err != nil {
		return err
	}
	args := []string{"controller", "--listen", o.Listen, "--state", o.State}
	if o.Certificate.Cert == "" {
		args = append(args, "--"+config.TLSCert+"=") // otherwise it would use the previous one
	}
	if o.File != nil {
		args = append(args, "--filename", o.File.Name)
	}
	if o.ReadOnly {
		args = append(args, "--"+config.ReadOnly)
	}
	for _, setting := range []struct{ name, value string }{
		{config.KeyFile, o.KeyFile},
		{config.TLSCert, o.Certificate.Cert},
		{config.TLSKey, o.Certificate.Key},
		{config.UIDir, o.UIDir},
		{config.AllowedHosts, strings.Join(o.AllowedHosts, ",")},
		{config.AllowedOrigins, strings.Join(o.AllowedOrigins, ",")},
	} {
		if setting.value != "" {
			args = append(args, "--"+setting.name, setting.value)
		}
	}
	logFile := filepath.Join(o.State, controllerLog)
	pid, err := proc.StartDetached(proc.Spec{Executable: o.Executable, Args: args, LogFile: logFile})
	running := errors.Is(err, proc.ErrLogInUse) // another command may just have started a controller
	if err != nil && !running {
		return fmt.Errorf("start a controller: %w; change to a folder that you can write to, or set WIBER_STATE to one", err)
	}
	up := comesUp(ctx, s, pid)
	if !running && (up || ctx.Err() != nil) {
		a.launched = &launched{s, pid}
	}
	switch {
	case up && running:
		return nil
	case running:
		return fmt.Errorf("start a controller: the state folder %s is in use by a controller that is not listening on %s; specify its address with --server, or another folder with WIBER_STATE", o.State, s.Base)
	case !up && proc.LastError(logFile) != "":
		return fmt.Errorf("start a controller: %s", strings.TrimPrefix(proc.LastError(logFile), "controller: "))
	case !up:
		return fmt.Errorf("the new controller (pid %d) does not respond at %s; its output is in %s", pid, s.Base, logFile)
	}
	a.rememberState(&o)
	urls := s.Base
	if remote := baseOf(o.Listen); strings.HasPrefix(remote, "https:") && remote != s.Base {
		urls += " and " + remote
	}
	fmt.Fprintf(a.stderr, "started a controller in the background: pid %d, %s, output in %s\n", pid, urls, logFile)
	return nil
}

// launched is a controller that this command has started in the background.
type launched struct {
	client *apiclient.Client
	pid    int
}

// stopIfEmpty stops the controller, unless it has a cluster. The controller checks that itself, and
// its pid, because other commands may be using the same address.
func (l *launched) stopIfEmpty(stderr io.Writer) {
	ctx, cancel := context.WithTimeout(context.Background(), downTimeout) // also after Ctrl-C
	defer cancel()
	if !comesUp(ctx, l.client, l.pid) {
		return
	}
	done, err := l.client.Shutdown(ctx, url.Values{"if-empty": {"true"}, "pid": {strconv.Itoa(l.pid)}})
	if err == nil {
		err = awaitEnd(ctx, l.client, done.Identity)
	}
	switch {
	case err == nil:
		fmt.Fprintln(stderr, "stopped the controller again, because it has no cluster")
	case apiclient.RefusalCode(err) != http.StatusConflict:
		warn(stderr, []string{fmt.Sprintf("the controller (pid %d) may still be running: %v", l.pid, err)})
	}
}

// readyTimeout is how long "up -d" waits for the clusters to become ready.
const readyTimeout = time.Minute

// detached implements "up -d". It returns when the clusters are ready.
func (f *follower) detached(ctx context.Context, s *apiclient.Client, who apiclient.Presence, listen string, documents []manifests.Document) error {
	if who != apiclient.Controller {
		if err := f.startInBackground(ctx, s, listen); err != nil {
			return err
		}
	}
	clusters, err := f.begin(ctx, s, documents)
	if err != nil {
		return err
	}
	if err := f.waitReady(ctx, f.server, clusters, readyTimeout); err != nil {
		return err
	}
	ready, err := apiclient.List[v1alpha1.Cluster](ctx, f.server, "clusters", nil)
	if err != nil {
		return err
	}
	ready = slices.DeleteFunc(ready, func(c v1alpha1.Cluster) bool { return !slices.Contains(clusters, c.Name) })
	f.hint(ready, len(clusters) > 0)
	return nil
}

// comesUp reports whether the controller responds within startTimeout. pid is the id of the
// controller's process, or 0 if the id is unknown. If that process exits, comesUp stops waiting.
func comesUp(ctx context.Context, s *apiclient.Client, pid int) bool {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	processes := proc.NewOS()
	defer processes.Close()
	var who apiclient.Presence
	_ = until(ctx, s.Clock, func() bool {
		_, err := processes.Identify(pid)
		who, _ = s.Look(ctx)
		return who == apiclient.Controller || pid != 0 && errors.Is(err, proc.ErrGone)
	})
	return who == apiclient.Controller
}
