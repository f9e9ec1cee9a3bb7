package cli

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/wiber/wiber/config"
	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/controller"
	"github.com/wiber/wiber/controller/apiserver"
	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/manifests"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// startTimeout is how long to wait for a new background controller to respond.
const startTimeout = 15 * time.Second

// controllerLog is the file in the state folder that receives a background controller's output.
const controllerLog = "controller.log"

// presence is the kind of process that listens at the controller's address.
type presence int

const (
	absent       presence = iota // no process
	isController                 // a controller
	stranger                     // another program
	otherUser                    // a process of another user
)

// look returns which process listens at the controller's address.
func (s *server) look(ctx context.Context) (presence, error) {
	if s.wrong != nil {
		return absent, s.wrong
	}
	limited, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	req, err := http.NewRequestWithContext(limited, http.MethodGet, s.base+"/healthz", nil)
	if err != nil {
		return absent, fmt.Errorf("--server %s: %w", s.base, err)
	}
	resp, err := s.http.Do(req)
	switch {
	case ctx.Err() != nil:
		return absent, context.Cause(ctx)
	case errors.Is(err, syscall.ECONNREFUSED):
		return absent, nil
	case errors.As(err, new(*access.OwnerError)):
		return otherUser, nil
	case errors.As(err, new(*access.SettingError)):
		return absent, rootCause(err)
	case errors.As(err, new(*certificateError)):
		return absent, fmt.Errorf("%s: %w", s.base, rootCause(err))
	case err != nil && isDialError(err):
		return absent, &unreachableError{s.base, err}
	case err != nil:
		return stranger, nil
	}
	resp.Body.Close()
	if strings.HasPrefix(resp.Header.Get("Server"), apiserver.ServerName) {
		return isController, nil
	}
	return stranger, nil
}

func isDialError(err error) bool {
	var op *net.OpError
	return errors.As(err, &op) && op.Op == "dial"
}

// strangerError returns the error for another program at the controller's address. It names the
// program if possible.
func strangerError(base string) error {
	program := ""
	if u, err := url.Parse(base); err == nil && access.IsLoopback(context.Background(), u.Hostname()) {
		if holder := proc.DescribePort("tcp", u.Host, syscall.EADDRINUSE); holder.PID != 0 {
			program = fmt.Sprintf(": pid %d (%s)", holder.PID, holder.Command)
		}
	}
	return fmt.Errorf(`another program, not a Wiber controller, is listening on %s%s
If your controller uses another port, specify it with GATEWAY_PORT=8090 or --server http://127.0.0.1:8090.
To start a controller on that port: GATEWAY_PORT=8090 wiberctl up`, base, program)
}

// otherPort is the hint to print when another user's process is listening on the controller's port.
const otherPort = "To start your own cluster, use another port: GATEWAY_PORT=8090 wiberctl up"

// checkPort returns an error if the controller's port belongs to another program or user. Its
// argument is the result of look.
func (s *server) checkPort(who presence) error {
	switch who {
	case stranger:
		return strangerError(s.base)
	case otherUser:
		return fmt.Errorf("a process of another user is listening on %s\n%s", s.base, otherPort)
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
func (a *app) ensureController(ctx context.Context, s *server) error {
	who, err := s.look(ctx)
	if err == nil {
		err = s.checkPort(who)
	}
	switch {
	case err != nil:
		return err
	case who == isController || !a.settings.ServerIsDefault():
		return nil // if no controller is running, the caller's next request reports that
	}
	base, err := url.Parse(s.base)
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
	who, err := s.look(ctx)
	if err == nil {
		err = s.checkPort(who)
	}
	switch {
	case err != nil:
		return err
	case who == isController:
		return fmt.Errorf(`a controller is already running at %s; to start it with other flags, run "wiberctl down" first`, s.base)
	}
	return a.launch(ctx, s, o)
}

// startInBackground starts a controller that listens on the given address. It returns an error if
// the settings would make that controller read-only, because a read-only controller cannot create
// clusters.
func (a *app) startInBackground(ctx context.Context, s *server, listen string) error {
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
func (a *app) launch(ctx context.Context, s *server, o controller.Options) error {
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
	switch up := s.comesUp(ctx, pid); {
	case up && running:
		return nil
	case running:
		return fmt.Errorf("start a controller: the state folder %s is in use by a controller that is not listening on %s; specify its address with --server, or another folder with WIBER_STATE", o.State, s.base)
	case !up && proc.LastError(logFile) != "":
		return fmt.Errorf("start a controller: %s", strings.TrimPrefix(proc.LastError(logFile), "controller: "))
	case !up:
		return fmt.Errorf("the new controller (pid %d) does not respond at %s; its output is in %s", pid, s.base, logFile)
	}
	urls := s.base
	if remote := baseOf(o.Listen); strings.HasPrefix(remote, "https:") && remote != s.base {
		urls += " and " + remote
	}
	fmt.Fprintf(a.stderr, "started a controller in the background: pid %d, %s, output in %s\n", pid, urls, logFile)
	return nil
}

// readyTimeout is how long "up -d" waits for the clusters to become ready.
const readyTimeout = time.Minute

// detached implements "up -d". It returns when the clusters are ready.
func (f *follower) detached(ctx context.Context, s *server, who presence, listen string, documents []manifests.Document) error {
	if who != isController {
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
	ready, err := list[v1alpha1.Cluster](ctx, f.server, "clusters", nil)
	if err != nil {
		return err
	}
	ready = slices.DeleteFunc(ready, func(c v1alpha1.Cluster) bool { return !slices.Contains(clusters, c.Name) })
	f.hint(ready, len(clusters) > 0)
	return nil
}

// comesUp reports whether the controller responds within startTimeout. pid is the id of the
// controller's process, or 0 if the id is unknown. If that process exits, comesUp stops waiting.
func (s *server) comesUp(ctx context.Context, pid int) bool {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	processes := proc.NewOS()
	defer processes.Close()
	var who presence
	_ = until(ctx, s.clock, func() bool {
		_, err := processes.Identify(pid)
		who, _ = s.look(ctx)
		return who == isController || pid != 0 && errors.Is(err, proc.ErrGone)
	})
	return who == isController
}
