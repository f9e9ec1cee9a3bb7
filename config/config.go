// Package config provides the settings of a process. Each setting is taken from the first of these
// sources that has it: a flag, an environment variable (such as WIBER_SERVER for the flag
// --server), the settings file, or the default. The settings file is the file that $WIBER_CONFIG
// names, or else wiber/config.yaml in the user's configuration folder.
//
// Errors name the source of an invalid setting: the flag, the variable, or the file and its
// key. Unknown keys in the settings file are errors; unknown variables are ignored. A setting
// is checked only when it is used.
//
// This package also embeds the manifest of the built-in demo cluster, but only as text; package
// manifests parses it. This is the only package that imports the configuration library viper. Start
// reading at Config.
package config

import (
	_ "embed" // for cluster.yaml
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/spf13/viper"
)

//go:embed cluster.yaml
var clusterYAML []byte

// ClusterFile is the file name that messages to the user give for the built-in cluster's manifest.
const ClusterFile = "config/cluster.yaml"

// ClusterYAML returns the manifest of the built-in demo cluster. The result is a copy, which the
// caller may change.
func ClusterYAML() []byte { return slices.Clone(clusterYAML) }

// The names of the settings. The setting key-file, for example, has the flag --key-file, the
// variable WIBER_KEY_FILE and the key key-file in the settings file.
const (
	Server         = "server"
	Cluster        = "cluster"
	Output         = "output"
	NoHeaders      = "no-headers"
	Listen         = "listen"
	State          = "state"
	AllowedHosts   = "allowed-hosts"
	AllowedOrigins = "allowed-origins"
	UIDir          = "ui-dir"
	ReadOnly       = "read-only"
	KeyFile        = "key-file"
	CAFile         = "ca-file"
	TLSCert        = "tls-cert"
	TLSKey         = "tls-key"
	DataRoot       = "data-root"
	Nodes          = "nodes"
	Login          = "login"
)

var names = []string{Server, Cluster, Output, NoHeaders, Listen, State, AllowedHosts, AllowedOrigins, UIDir, ReadOnly, KeyFile, CAFile, TLSCert, TLSKey, DataRoot, Nodes, Login}

// The defaults that do not depend on the environment.
const (
	defaultHost  = "127.0.0.1"
	defaultPort  = "8080"
	defaultState = ".data/controller"
)

// Config has the settings of a process. Each method reads and checks one setting, so an invalid
// setting affects only the commands that use it. The methods may be called concurrently.
type Config struct {
	flags map[string]string
	file  func() (settingsFile, error)
}

// New returns the settings. flags maps the name of each flag on the command line to its value.
// Names that are not settings are ignored.
func New(flags map[string]string) *Config {
	return &Config{flags: flags, file: sync.OnceValues(readFile)}
}

// Server is the URL at which clients reach the controller, without a trailing slash. The default is
// http://127.0.0.1:8080. If the environment variable GATEWAY_PORT is set, it replaces the port in
// that default.
func (c *Config) Server() (string, error) {
	s, err := c.text(Server, validURL)
	return strings.TrimRight(s, "/"), err
}

// ServerIsDefault reports whether the controller's address is the default one. Only in that case
// may a command start a controller automatically. An address whose port comes from GATEWAY_PORT
// still counts as the default.
func (c *Config) ServerIsDefault() bool {
	_, from, err := c.lookup(Server)
	return err == nil && (from == fromDefault || from == gatewayPort)
}

// Cluster is the name of the cluster that commands apply to. It may be empty if the controller has
// only one cluster.
func (c *Config) Cluster() (string, error) { return c.text(Cluster, nil) }

// Output is the output format of commands.
func (c *Config) Output() (string, error) { return c.text(Output, nil) }

// NoHeaders reports whether commands print tables without the header row.
func (c *Config) NoHeaders() (bool, error) { return c.truth(NoHeaders) }

// Listen is the address that the controller listens on. The default is 127.0.0.1:8080. If the
// environment variable GATEWAY_PORT is set, it replaces the port in that default.
func (c *Config) Listen() (string, error) { return c.text(Listen, validAddress("127.0.0.1:8080")) }

// State is the controller's folder. Default: .data/controller.
func (c *Config) State() (string, error) {
	state, err := c.path(State)
	if err == nil && state == "" {
		err = c.wrong(State, errors.New("is empty; specify a folder"))
	}
	return state, err
}

// AllowedHosts are additional host names that clients may use in HTTP requests to the controller
// and the nodes. See Hosts in access.Options.
func (c *Config) AllowedHosts() ([]string, error) { return c.list(AllowedHosts, validHost) }

// AllowedOrigins are the web sites whose pages may use the API: see Origins in access.Options.
func (c *Config) AllowedOrigins() ([]string, error) { return c.list(AllowedOrigins, validOrigin) }

// UIDir is a folder with the files of the web page. If it is empty, the built-in page is used.
func (c *Config) UIDir() (string, error) { return c.path(UIDir) }

// ReadOnly makes the controller reject all requests that change something.
func (c *Config) ReadOnly() (bool, error) { return c.truth(ReadOnly) }

// KeyFile is the file with the nodes' shared key. If it is empty, the file "key" in the State
// folder is used.
func (c *Config) KeyFile() (string, error) { return c.path(KeyFile) }

// CAFile is the file with the certificates that a command trusts when it connects with TLS.
func (c *Config) CAFile() (string, error) { return c.path(CAFile) }

// TLSCert is the file with the certificate that the controller or a node shows to clients. If the
// setting is empty, the certificate is derived from the nodes' shared key (see KeyFile).
func (c *Config) TLSCert() (string, error) { return c.path(TLSCert) }

// TLSKey is the file with the private key of TLSCert.
func (c *Config) TLSKey() (string, error) { return c.path(TLSKey) }

// DataRoot is the folder that contains the nodes' folders. The setting applies to a node that is
// started manually. If the setting is empty, the data root from the cluster's manifest is used.
func (c *Config) DataRoot() (string, error) { return c.path(DataRoot) }

// Nodes are the addresses (host:port) of the nodes' client ports, to which commands connect. If the
// list is empty, commands ask the controller for the addresses.
func (c *Config) Nodes() ([]string, error) { return c.list(Nodes, validAddress("127.0.0.1:9101")) }

// Login is a name and password in the form NAME:PASSWORD. It is for users who cannot read the
// cluster's key. The setting has no flag, because other users of the machine can see the command
// line of a process. If the setting comes from the settings file, other users must not be able to
// read that file.
func (c *Config) Login() (string, error) {
	login, err := c.text(Login, validLogin)
	if from := c.From(Login); err == nil && login != "" && from != variableOf(Login) {
		err = c.wrong(Login, checkPrivate(from))
	}
	return login, err
}

// TestClock is the value of WIBER_TEST_CLOCK, which sets the skew of a node's clock in tests.
// It has no flag or key in the settings file.
func (c *Config) TestClock() string { return os.Getenv("WIBER_TEST_CLOCK") }

// Colours reports whether output to terminals may have colours. It follows the common variables
// TERM and NO_COLOR (https://no-color.org).
func (c *Config) Colours() bool { return os.Getenv("NO_COLOR") == "" && os.Getenv("TERM") != "dumb" }

// From returns where the value of a setting comes from, for use in messages to the user. For the
// setting Server, for example, the result is "--server", "WIBER_SERVER", the path of the settings
// file, "GATEWAY_PORT" or "default".
func (c *Config) From(name string) string {
	_, from, _ := c.lookup(name)
	return from
}

const (
	fromDefault  = "default"
	gatewayPort  = "GATEWAY_PORT"
	fileVariable = "WIBER_CONFIG"
)

// Editor returns the shell command for editing a file. It is the value of the environment variable
// VISUAL, or else that of EDITOR, or else "vi".
func (c *Config) Editor() string {
	for _, variable := range []string{"VISUAL", "EDITOR"} {
		if value := os.Getenv(variable); strings.TrimSpace(value) != "" {
			return value
		}
	}
	return "vi"
}

// variableOf returns the environment variable of a setting.
func variableOf(name string) string {
	return "WIBER_" + strings.ToUpper(strings.ReplaceAll(name, "-", "_"))
}

// lookup returns the value of a setting and its source. It stops at the first source that has a
// value, so an error in a source of lower precedence does not matter.
func (c *Config) lookup(name string) (value any, from string, err error) {
	if value, ok := c.flags[name]; ok {
		return value, "--" + name, nil
	}
	variable := variableOf(name)
	if value := os.Getenv(variable); value != "" {
		return value, variable, nil
	}
	file, err := c.file()
	if err != nil {
		return nil, file.path, err
	}
	if value := file.values[name]; value != nil {
		return value, file.path, nil
	}
	return c.fallback(name)
}

// fallback returns the default of a setting.
func (c *Config) fallback(name string) (value any, from string, err error) {
	switch name {
	case Server, Listen:
		port, from, err := c.port()
		if name == Listen {
			return net.JoinHostPort(defaultHost, port), from, err
		}
		return "http://" + net.JoinHostPort(defaultHost, port), from, err
	case State:
		return defaultState, fromDefault, nil
	}
	return nil, fromDefault, nil
}

// port returns the controller's default port: the value of GATEWAY_PORT, or else 8080. It ignores a
// GATEWAY_PORT that is a URL, such as tcp://10.96.0.12:80. Kubernetes sets the variable to such a
// URL in every container if there is a Service named gateway.
func (c *Config) port() (port, from string, err error) {
	value := os.Getenv(gatewayPort)
	if value == "" || strings.Contains(value, "://") {
		return defaultPort, fromDefault, nil
	}
	if !validPort(value) {
		err = fmt.Errorf("%s: %q is not a port from 1 to 65535", gatewayPort, value)
	}
	return value, gatewayPort, err
}

// settingsFile is the content of the settings file, empty if there is none.
type settingsFile struct {
	path   string
	values map[string]any
}

// read looks up and parses a setting. It adds the setting's source to errors from parse.
func read[T any](c *Config, name string, parse func(value any) (T, error)) (result T, err error) {
	value, _, err := c.lookup(name)
	if value == nil || err != nil {
		return result, err
	}
	result, err = parse(value)
	return result, c.wrong(name, err)
}

// readFile reads the settings file. If $WIBER_CONFIG names a file, that file must exist. The
// default file is skipped if it is missing or its folder is inaccessible.
func readFile() (settingsFile, error) {
	path := os.Getenv(fileVariable)
	if expanded, err := Path(path); err == nil {
		path = expanded
	}
	if path == "" {
		dir, err := os.UserConfigDir()
		if err != nil {
			return settingsFile{}, nil
		}
		path = filepath.Join(dir, "wiber", "config.yaml")
		if _, err := os.Stat(path); err != nil {
			return settingsFile{}, nil
		}
	} else if _, err := os.Stat(path); err != nil {
		return settingsFile{path: path}, fmt.Errorf("%s: %w", fileVariable, err)
	}
	f := settingsFile{path: path, values: map[string]any{}}
	v := viper.New()
	v.SetConfigFile(path)
	v.SetConfigType("yaml")
	if err := v.ReadInConfig(); err != nil {
		return f, fmt.Errorf("settings file %s: %w", path, err)
	}
	for _, key := range slices.Sorted(slices.Values(v.AllKeys())) {
		if !slices.Contains(names, key) {
			return f, fmt.Errorf("settings file %s: %s: unknown key; the keys are %s", path, key, strings.Join(names, ", "))
		}
		f.values[key] = v.Get(key)
	}
	return f, nil
}

// wrong adds the source of a setting to its error.
func (c *Config) wrong(name string, err error) error {
	if err == nil {
		return nil
	}
	switch from := c.From(name); {
	case strings.HasPrefix(from, "--"), from == variableOf(name):
		return fmt.Errorf("%s: %w", from, err)
	default:
		return fmt.Errorf("settings file %s: %s: %w", from, name, err)
	}
}

func (c *Config) text(name string, valid func(string) error) (string, error) {
	return read(c, name, func(value any) (string, error) {
		s, ok := value.(string)
		if !ok {
			return "", fmt.Errorf("%v is not a string", value)
		}
		if valid == nil {
			return s, nil
		}
		return s, valid(s)
	})
}

func (c *Config) path(name string) (string, error) {
	s, err := c.text(name, nil)
	if err != nil {
		return "", err
	}
	s, err = Path(s)
	return s, c.wrong(name, err)
}

// Path expands a leading ~ in a path to the user's home folder. This is needed because shells do
// not expand the ~ in --state=~/wiber, and a path in a file never passes through a shell. Path does
// not expand $VARIABLE or ~user, and returns an error for them.
func Path(path string) (string, error) {
	first, rest, _ := strings.Cut(path, "/")
	switch {
	case strings.HasPrefix(path, "$") || strings.Contains(path, "/$"):
		return "", fmt.Errorf("%q has a variable, which is not expanded here; use the full path", path)
	case !strings.HasPrefix(first, "~"):
		return path, nil
	case first != "~":
		return "", fmt.Errorf("%q: only ~/ is expanded, to your home folder; use the full path", path)
	}
	home, err := os.UserHomeDir()
	if err != nil {
		return "", fmt.Errorf("%q: the home folder is unknown: %w; use the full path", path, err)
	}
	return filepath.Join(home, rest), nil
}

func (c *Config) truth(name string) (bool, error) {
	return read(c, name, func(value any) (bool, error) {
		switch v := value.(type) {
		case bool:
			return v, nil
		case string:
			b, err := strconv.ParseBool(v)
			if err != nil {
				err = fmt.Errorf("%q is neither true nor false", v)
			}
			return b, err
		}
		return false, fmt.Errorf("%v is neither true nor false", value)
	})
}

// list reads a setting whose value is either a string of comma-separated items or a YAML list.
func (c *Config) list(name string, valid func(string) error) ([]string, error) {
	return read(c, name, func(value any) (items []string, err error) {
		switch v := value.(type) {
		case string:
			if v != "" {
				items = strings.Split(v, ",")
			}
		case []any:
			for _, item := range v {
				s, ok := item.(string)
				if !ok {
					return nil, fmt.Errorf("%v is not a string", item)
				}
				items = append(items, s)
			}
		default:
			return nil, fmt.Errorf("%v is not a list", v)
		}
		for i, item := range items {
			items[i] = strings.TrimSpace(item)
			if items[i] == "" {
				return nil, errors.New("has an empty item")
			}
			if err := valid(items[i]); err != nil {
				return nil, err
			}
		}
		return items, nil
	})
}

func validLogin(s string) error {
	if s != "" && !strings.Contains(s, ":") {
		return errors.New("is not NAME:PASSWORD")
	}
	return nil
}

func checkPrivate(path string) error {
	st, err := os.Stat(path)
	if err == nil && st.Mode().Perm()&0o077 != 0 {
		err = fmt.Errorf("other users can read the password (mode %04o): run \"chmod 600 %s\"", st.Mode().Perm(), path)
	}
	return err
}

func validURL(s string) error {
	u, err := url.Parse(s)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || u.RawQuery != "" || u.Fragment != "" {
		return fmt.Errorf("%q is not an address such as http://127.0.0.1:8080", s)
	}
	return nil
}

// hostName matches host names and IP addresses. ASCII is enough, because browsers send
// international names in punycode (xn--…).
var hostName = regexp.MustCompile(`^(?:[A-Za-z0-9_.-]+|\[?[0-9A-Fa-f:.]+\]?)$`)

func validHost(s string) error {
	if _, _, err := net.SplitHostPort(s); err == nil || !hostName.MatchString(s) {
		return fmt.Errorf("%q is not a host name such as wiber.example, without a scheme and a port", s)
	}
	return nil
}

func validOrigin(s string) error {
	u, err := url.Parse(s)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || s != u.Scheme+"://"+u.Host || !hostName.MatchString(u.Hostname()) {
		return fmt.Errorf("%q is not an origin such as https://ops.example, without a path", s)
	}
	return nil
}

// validAddress returns a check for host:port whose error shows the example.
func validAddress(example string) func(string) error {
	return func(s string) error {
		_, port, err := net.SplitHostPort(s)
		if err != nil || !validPort(port) {
			return fmt.Errorf("%q is not an address such as %s", s, example)
		}
		return nil
	}
}

func validPort(s string) bool {
	n, err := strconv.ParseUint(s, 10, 16)
	return err == nil && n > 0 && s[0] != '+'
}
