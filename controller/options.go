package controller

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/wiber/wiber/config/access"
	clusterkey "github.com/wiber/wiber/config/key"
	"github.com/wiber/wiber/controller/internal/nodeapi"
	"github.com/wiber/wiber/controller/internal/share"
	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/timesvc"
)

// The defaults of Options.
const (
	DefaultListen = "127.0.0.1:8080"
	DefaultState  = ".data/controller"
)

// Options configure a controller.
type Options struct {
	// Listen is the address of the HTTP API. Default: DefaultListen.
	Listen string
	// AllowedHosts are the names that a request may have in its Host header. The host in Listen and
	// the hosts of nodes are always allowed. AllowedOrigins are the web sites whose pages may use
	// the API. See Hosts and Origins in access.Options.
	AllowedHosts, AllowedOrigins []string
	// UIDir is a folder with the files of the web page, for use while developing the page. Default:
	// the embedded files.
	UIDir string
	// ReadOnly makes the HTTP API reject requests that change something, and hides the page's
	// buttons. Clusters are still reconciled.
	ReadOnly bool
	// State is the folder of the controller's state, which only one controller may use at a time.
	// Default: DefaultState.
	State string
	// KeyFile is the file with the key that all nodes share. Default: the file that the last
	// controller with this State used. If there was none, the default is the file named "key" in
	// the folder State. That file is created if it is missing.
	KeyFile string
	// Certificate is the TLS certificate that the controller presents to clients. The nodes that it
	// starts present it too. Default: certificates that are derived from the key.
	Certificate clusterkey.Files
	// Executable is the program that runs nodes. The controller copies it to the state folder,
	// because the original may disappear: "go run" deletes the binary that it has built. Default:
	// this program.
	Executable string
	// Temporary is for a controller that is never restarted. It starts nodes from Executable without
	// copying it, and does not sync its own database. The nodes sync as usual.
	Temporary bool
	// DefaultCluster is the cluster that a request to /cluster/start creates if no cluster exists.
	// If DefaultCluster is nil, such a request is rejected. The data root of this cluster may be
	// relative to the working folder.
	DefaultCluster *v1alpha1.Cluster
	// FindFile returns the manifest that such a request applies instead of DefaultCluster, or nil if
	// there is none. It is called for each request. Optional.
	FindFile func() *File
	// File is a manifest that the controller applies when it starts and whenever the manifest
	// changes. Optional.
	File *File
	// Version is the version of the program, for logs.
	Version string
	// Clock provides the time and the timers. Default: the machine's clock.
	Clock timesvc.Clock
	// Logger receives the controller's log messages. Default: they are discarded.
	Logger *slog.Logger
	// Processes starts and finds the processes of nodes. Run closes it. Default: proc.NewOS().
	Processes proc.Processes
	// Listening, if not nil, is called once, as soon as the API accepts requests. addr is the
	// address of the API.
	Listening func(addr string)

	key   *clusterkey.Key // the key that was read from KeyFile when the controller started
	login access.Login    // the name and password that are sent to nodes that require them
	// nodes sends requests to nodes. Default: over HTTP.
	nodes nodeapi.Client
	peers share.Client // sends requests to other controllers
	// ownAddress returns the address of this machine that host stands for, or "" if there is none.
	// Default: the function ownAddress in place.go.
	ownAddress func(ctx context.Context, host string) (string, error)
}

// withDefaults returns the options with the defaults filled in.
func (o Options) withDefaults() (Options, error) {
	if o.Listen == "" {
		o.Listen = DefaultListen
	}
	if o.State == "" {
		o.State = DefaultState
	}
	state, err := filepath.Abs(o.State)
	if err != nil {
		return o, fmt.Errorf("controller: make the state folder's path absolute: %w", err)
	}
	o.State = state
	if o.KeyFile == "" {
		o.KeyFile = clusterkey.FileOf(o.State)
	}
	if o.KeyFile, err = filepath.Abs(o.KeyFile); err != nil {
		return o, fmt.Errorf("controller: make the key file's path absolute: %w", err)
	}
	if o.Executable == "" {
		if o.Executable, err = os.Executable(); err != nil {
			return o, fmt.Errorf("controller: find this program's file: %w", err)
		}
	}
	if o.Clock == nil {
		o.Clock = timesvc.NewSystem(timesvc.Skew{})
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.ownAddress == nil {
		o.ownAddress = ownAddress
	}
	if o.Processes == nil {
		o.Processes = proc.NewOS()
	}
	if o.DefaultCluster != nil {
		o.DefaultCluster = o.DefaultCluster.Clone()
		if errs := o.DefaultCluster.Validate(); len(errs) > 0 {
			return o, errors.New("controller: the default cluster: " + errs.Error())
		}
		if o.DefaultCluster.Spec.DataRoot, err = filepath.Abs(o.DefaultCluster.Spec.DataRoot); err != nil {
			return o, fmt.Errorf("controller: make the data root absolute: %w", err)
		}
	}
	return o, nil
}
