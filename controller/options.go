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
	// KeyFile contains the key that all nodes share. Default: the file that the last controller with
	// this State used, or the file key in the folder State, which is created if it is missing.
	KeyFile string
	// Certificate is shown to clients by the controller and by the nodes that it starts. Default:
	// certificates that are derived from the key.
	Certificate clusterkey.Files
	// Executable is the program that runs nodes. It is copied to the state folder, because go run
	// deletes its binary. Default: this program.
	Executable string
	// DefaultCluster is the cluster that /cluster/start creates if there is none. Without it, such
	// a request is rejected. Its data root may be relative to the working folder.
	DefaultCluster *v1alpha1.Cluster
	// File is a manifest that the controller applies when it starts and whenever the manifest
	// changes. Optional.
	File *File
	// Version is the version of the program, for logs.
	Version string
	// Clock is the clock. Default: the machine's.
	Clock timesvc.Clock
	// Logger receives changes of state. Default: none.
	Logger *slog.Logger
	// Processes starts and finds the processes of nodes. Run closes it. Default: proc.NewOS().
	Processes proc.Processes
	// Listening is called once with the address of the API when it accepts requests.
	Listening func(addr string)

	key   *clusterkey.Key // the content of KeyFile at the start
	login access.Login    // the name and password that are sent to nodes that require them
	// nodes sends requests to nodes. Default: over HTTP.
	nodes nodeClient
	peers peerClient // sends requests to other controllers
	// ownAddress finds out whether a host is this machine. Default: the function of that name.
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
