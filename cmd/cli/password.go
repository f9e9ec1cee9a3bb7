package cli

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/wiber/wiber/cmd/internal/apiclient"
	"github.com/wiber/wiber/config"
	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/config/key"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/client"
	"github.com/wiber/wiber/topics/wire"
)

// passwordCommand prints the password of a client.
func (a *app) passwordCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "password NAME",
		Short: "Print the password of a client",
		Long: `Prints the password that a client with this name needs to use the controller and the
nodes. The name admin may do everything. Every other name has the permissions of its line
in spec.access of the cluster, such as {name: billing, write: 'orders.*'}. The command
prints a warning if the name has no line.

On Linux, the user who runs the cluster, and root, need no password on the same machine.
All other users need one. On macOS, all users need one.

The password is derived from the cluster's key, so run this command in the folder in which
you started the cluster, or specify the key file. The password stays the same until the
key changes.`,
		Example: `  wiberctl password billing
  curl -u billing:$(wiberctl password billing) http://127.0.0.1:8080/topics
  WIBER_LOGIN=billing:PASSWORD wiberctl sub orders   # as a user who cannot read the key`,
		Args: arguments(1, 1, "specify a client name: wiberctl password NAME", "one name at a time"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := access.CheckName(args[0]); err != nil {
				return usage(cmd, err)
			}
			k, err := a.key()
			if err != nil {
				return err
			}
			fmt.Fprintln(a.stdout, k.Password(args[0]))
			if args[0] != access.Admin && a.hasNoLine(cmd.Context(), args[0], k.Password(args[0])) {
				warn(a.stderr, []string{fmt.Sprintf(`%s has no line in spec.access of the cluster; add one, such as {name: %[1]s, write: 'orders.*'}, and apply the file`, args[0])})
			}
			return nil
		},
	}
	nodesFlag(cmd)
	return cmd
}

// hasNoLine reports whether the cluster's spec.access has no entry for the client with this name.
// It asks the controller, or the nodes in --nodes. If they do not respond, it returns false.
func (a *app) hasNoLine(ctx context.Context, name, password string) bool {
	ctx, cancel := context.WithTimeout(ctx, helloTimeout)
	defer cancel()
	if nodes, _ := a.settings.Nodes(); len(nodes) > 0 {
		if login, _ := a.settings.Login(); login != "" {
			// When a login is configured, a.connect does not always check that the nodes use the
			// key from which the password was derived. Do not send the password to nodes that may
			// belong to another user.
			return false
		}
		return slices.ContainsFunc(nodes, func(address string) bool { return a.isDenied(ctx, address, name, password) })
	}
	clusters, _ := apiclient.List[v1alpha1.Cluster](ctx, a.controller(), "clusters", nil)
	return len(clusters) > 0 && !slices.ContainsFunc(clusters, func(c v1alpha1.Cluster) bool {
		_, ok := c.Spec.Rules()[name]
		return ok
	})
}

// isDenied reports whether the node at address accepts the name and password, but gives that client
// no permissions.
func (a *app) isDenied(ctx context.Context, address, name, password string) bool {
	conn, err := a.connect(ctx, "tcp", address)
	if err != nil {
		return false
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	requests := wire.AppendRequest(nil, &wire.Request{Verb: wire.Auth, User: name, Password: password})
	if _, err := conn.Write(wire.AppendRequest(requests, &wire.Request{Verb: wire.Info})); err != nil {
		return false
	}
	var reply wire.Reply
	for in := wire.NewReplyReader(conn, 0); in.Next(&reply) == nil && reply.Kind != wire.KindEnd; {
		if reply.Kind == wire.KindError {
			return reply.Err.Code == wire.Denied
		}
	}
	return false
}

// describeRule returns the permissions of a rule in words, such as "read logs.* and write orders".
func describeRule(rule access.Rule) string {
	var parts []string
	if len(rule.Read) > 0 {
		parts = append(parts, "read "+strings.Join(rule.Read, ", "))
	}
	if len(rule.Write) > 0 {
		parts = append(parts, "write "+strings.Join(rule.Write, ", "))
	}
	return strings.Join(parts, " and ")
}

// keyFile returns the path of the key file. This is the value of --key-file if it is set. Otherwise
// it is the key file that belongs to the controller's state folder.
func (a *app) keyFile() (string, error) {
	if path, err := a.settings.KeyFile(); path != "" || err != nil {
		return path, err
	}
	state, err := a.settings.State()
	return key.FileOf(state), err
}

// clientKeyFile is like keyFile. But if the working folder has no key, and the command uses a
// controller of this user and machine, it returns the key file of that controller.
func (a *app) clientKeyFile() (string, error) {
	path, err := a.keyFile()
	if err != nil || !isMissing(path) || a.settings.From(config.KeyFile) != "default" || a.settings.From(config.Nodes) != "default" {
		return path, err
	}
	if state := a.linkedState(a.controller()); state != "" && !isMissing(key.FileOf(state)) {
		return key.FileOf(state), nil
	}
	return path, nil
}

// key reads the cluster's key from clientKeyFile.
func (a *app) key() (*key.Key, error) {
	path, err := a.clientKeyFile()
	if err != nil {
		return nil, err
	}
	k, err := key.Read(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, &noKeyError{path}
	}
	return k, err
}

// noKeyError means that the key file does not exist.
type noKeyError struct{ path string }

func (e *noKeyError) Error() string {
	return fmt.Sprintf("key file %s does not exist: run this command in the folder in which the cluster was started, or specify the file with --key-file or WIBER_KEY_FILE", e.path)
}

// login returns the name and password with which all commands log in. The method is used as an
// access.Login function.
func (a *app) login() (name, password string, err error) {
	a.passwordNeeded.Store(true)
	login, err := a.settings.Login()
	if err != nil {
		return "", "", err
	}
	if name, password, ok := strings.Cut(login, ":"); ok {
		return name, password, nil
	}
	k, err := a.key()
	switch {
	case errors.As(err, new(*noKeyError)), errors.Is(err, fs.ErrPermission):
		return "", "", errors.New(`run "wiberctl password NAME" as the user who runs the cluster, and set WIBER_LOGIN=NAME:PASSWORD`)
	case err != nil:
		return "", "", err
	}
	return access.Admin, k.Password(access.Admin), nil
}

// client returns a client for these nodes.
func (a *app) client(nodes []string, options client.Options) (*client.Client, error) {
	options.Nodes = nodes
	options.Clock = a.clock
	options.Login = a.login
	options.Dial = func(ctx context.Context, address string) (net.Conn, error) { return a.connect(ctx, "tcp", address) }
	return client.New(options)
}
