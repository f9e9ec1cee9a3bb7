package config

import (
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
)

// settings describes the flags, environment variables and settings file of a test case. file is the
// content of the settings file in the user's configuration folder.
type settings struct {
	flags map[string]string
	env   map[string]string
	file  string
}

func (s settings) load(t *testing.T) (c *Config, path string) {
	t.Helper()
	setHome(t, t.TempDir())
	dir, err := os.UserConfigDir()
	if err != nil {
		t.Fatal(err)
	}
	path = filepath.Join(dir, "wiber", "config.yaml")
	if s.file != "" {
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(s.file), 0o644)); err != nil {
			t.Fatal(err)
		}
	}
	for _, name := range names {
		t.Setenv(variableOf(name), "")
	}
	for _, name := range []string{gatewayPort, fileVariable} {
		t.Setenv(name, "")
	}
	for name, value := range s.env {
		t.Setenv(name, value)
	}
	return New(s.flags), path
}

// setHome sets the user's home and configuration folders.
func setHome(t *testing.T, home string) {
	t.Helper()
	t.Setenv("HOME", home)
	t.Setenv("XDG_CONFIG_HOME", home)
}

// values holds the value of every setting.
type values struct {
	Server, Cluster, Output, Listen, State, UIDir, KeyFile, DataRoot string
	AllowedHosts, AllowedOrigins, Nodes                              []string
	NoHeaders, ReadOnly                                              bool
}

func (s settings) values(t *testing.T) (v values, path string, err error) {
	t.Helper()
	c, path := s.load(t)
	return v, path, errors.Join(
		get(&v.Server, c.Server), get(&v.Cluster, c.Cluster), get(&v.Output, c.Output), get(&v.Listen, c.Listen),
		get(&v.State, c.State), get(&v.UIDir, c.UIDir), get(&v.KeyFile, c.KeyFile), get(&v.DataRoot, c.DataRoot),
		get(&v.AllowedHosts, c.AllowedHosts), get(&v.AllowedOrigins, c.AllowedOrigins), get(&v.Nodes, c.Nodes), get(&v.NoHeaders, c.NoHeaders), get(&v.ReadOnly, c.ReadOnly))
}

func get[T any](into *T, setting func() (T, error)) (err error) {
	*into, err = setting()
	return err
}

func TestDefaults(t *testing.T) {
	v, _, err := settings{}.values(t)
	want := values{Server: "http://127.0.0.1:8080", Listen: "127.0.0.1:8080", State: ".data/controller"}
	if err != nil || !reflect.DeepEqual(v, want) {
		t.Errorf("got %+v, %v", v, err)
	}
}

func TestPrecedence(t *testing.T) {
	file := "server: http://file:1/\ncluster: file\nnodes: [a:1, \"b:2\"]\nno-headers: true\nread-only: true\nstate: /file\n"
	env := map[string]string{"WIBER_SERVER": "http://env:1", "WIBER_CLUSTER": "env", "WIBER_NODES": "c:3, d:4", "WIBER_DATA_ROOT": "/env", "WIBER_STATE": "", "WIBER_READ_ONLY": "false"}
	flags := map[string]string{"server": "https://flag:1", "cluster": "", "read-only": "true", "tail": "5"}

	v, _, err := settings{file: file}.values(t)
	if err != nil || v.Server != "http://file:1" || v.Cluster != "file" || !reflect.DeepEqual(v.Nodes, []string{"a:1", "b:2"}) || !v.NoHeaders || !v.ReadOnly || v.State != "/file" {
		t.Errorf("the file: got %+v, %v", v, err)
	}
	if c, path := (settings{file: file}).load(t); c.From(Server) != path || c.ServerIsDefault() {
		t.Errorf("the server comes from %s", c.From(Server))
	}
	v, _, err = settings{file: file, env: env}.values(t)
	if err != nil || v.Server != "http://env:1" || v.Cluster != "env" || !reflect.DeepEqual(v.Nodes, []string{"c:3", "d:4"}) || v.DataRoot != "/env" || v.ReadOnly || v.State != "/file" {
		t.Errorf("the environment above the file: got %+v, %v", v, err)
	}
	v, _, err = settings{file: file, env: env, flags: flags}.values(t)
	if err != nil || v.Server != "https://flag:1" || v.Cluster != "" || !v.ReadOnly || v.DataRoot != "/env" {
		t.Errorf("flags above all: got %+v, %v", v, err)
	}
	if c, _ := (settings{file: file, env: env, flags: flags}).load(t); c.From(Server) != "--server" || c.From(DataRoot) != "WIBER_DATA_ROOT" {
		t.Errorf("the server comes from %s, the data root from %s", c.From(Server), c.From(DataRoot))
	}
}

func TestGatewayPortChangesOnlyTheDefault(t *testing.T) {
	env := map[string]string{"GATEWAY_PORT": "9999"}
	v, _, err := settings{env: env}.values(t)
	if err != nil || v.Server != "http://127.0.0.1:9999" || v.Listen != "127.0.0.1:9999" {
		t.Errorf("got %+v, %v", v, err)
	}
	if c, _ := (settings{env: env}).load(t); !c.ServerIsDefault() {
		t.Error("the default address with another port counts as given")
	}
	given := settings{env: env, file: "server: http://h:1\n", flags: map[string]string{"listen": "127.0.0.1:7"}}
	v, _, err = given.values(t)
	if err != nil || v.Server != "http://h:1" || v.Listen != "127.0.0.1:7" {
		t.Errorf("got %+v, %v", v, err)
	}
	if c, _ := given.load(t); c.ServerIsDefault() {
		t.Error("a given address counts as the default")
	}
}

func TestValidHostsAndOrigins(t *testing.T) {
	v, _, err := settings{file: "allowed-hosts: [vm, 192.0.2.7, '::1', '[::1]']\nallowed-origins: ['http://[::1]:3000', 'https://ops.example:8443']\n"}.values(t)
	if err != nil || len(v.AllowedHosts) != 4 || len(v.AllowedOrigins) != 2 {
		t.Errorf("got %+v, %v", v, err)
	}
}

// In a Kubernetes cluster with a Service named gateway, Kubernetes sets GATEWAY_PORT to a URL in
// every container. Such a value must not change the default addresses or cause an error.
func TestTheGatewayPortOfKubernetesIsIgnored(t *testing.T) {
	v, _, err := settings{env: map[string]string{"GATEWAY_PORT": "tcp://10.96.0.12:80"}}.values(t)
	if err != nil || v.Server != "http://127.0.0.1:8080" || v.Listen != "127.0.0.1:8080" {
		t.Errorf("got %+v, %v", v, err)
	}
}

// An invalid setting does not affect the other settings. A setting that comes from a flag or a
// variable can be read even if the settings file is invalid.
func TestOnlyUsedSettingsAreChecked(t *testing.T) {
	wrong := settings{env: map[string]string{
		"GATEWAY_PORT": "80a", "WIBER_NODES": "a", "WIBER_NO_HEADERS": "perhaps", "WIBER_READ_ONLY": "perhaps", "WIBER_ALLOWED_HOSTS": ",",
		"WIBER_STATE": "~other/x", "WIBER_UI_DIR": "$UI", "WIBER_SERVER": "nonsense", "WIBER_LISTEN": "nonsense",
		"WIBER_CLUSTER": "demo",
	}}
	c, _ := wrong.load(t)
	if cluster, err := c.Cluster(); err != nil || cluster != "demo" {
		t.Errorf("got %q, %v", cluster, err)
	}
	c, _ = settings{file: "server: [\n", flags: map[string]string{"cluster": "demo"}}.load(t)
	if cluster, err := c.Cluster(); err != nil || cluster != "demo" {
		t.Errorf("got %q, %v", cluster, err)
	}
	if _, err := c.Server(); err == nil {
		t.Error("a settings file with a syntax error is ignored")
	}
}

// The defaults apply, without an error, if the home folder cannot be read. That happens, for
// example, if HOME is /dev/null or a folder of another user.
func TestUnreadableHomeFolder(t *testing.T) {
	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, nil, 0o644); err != nil {
		t.Fatal(err)
	}
	c, _ := settings{}.load(t)
	setHome(t, file)
	if server, err := c.Server(); err != nil || server != "http://127.0.0.1:8080" {
		t.Errorf("got %q, %v", server, err)
	}
}

func TestHomeFolderInPaths(t *testing.T) {
	v, _, err := settings{file: "state: ~/state\n", env: map[string]string{"WIBER_KEY_FILE": "~/key"}, flags: map[string]string{"data-root": "~", "ui-dir": "./~"}}.values(t)
	home := os.Getenv("HOME")
	if err != nil || v.State != home+"/state" || v.KeyFile != home+"/key" || v.DataRoot != home || v.UIDir != "./~" {
		t.Errorf("got %+v, %v", v, err)
	}
}

func TestErrorsNameTheSource(t *testing.T) {
	for _, tc := range []struct {
		name     string
		settings settings
		want     string // start of the expected error; FILE stands for the settings file's path
	}{
		{"a flag", settings{flags: map[string]string{"server": "localhost:8080"}}, `--server: "localhost:8080" is not an address such as http://127.0.0.1:8080`},
		{"a variable", settings{env: map[string]string{"WIBER_SERVER": "ftp://x"}}, `WIBER_SERVER: "ftp://x" is not`},
		{"the port", settings{env: map[string]string{"GATEWAY_PORT": "80a"}}, `GATEWAY_PORT: "80a" is not a port from 1 to 65535`},
		{"port 0", settings{env: map[string]string{"GATEWAY_PORT": "0"}}, `GATEWAY_PORT: "0"`},
		{"a large port", settings{flags: map[string]string{"listen": "127.0.0.1:70000"}}, `--listen: "127.0.0.1:70000" is not an address such as 127.0.0.1:8080`},
		{"no state", settings{flags: map[string]string{"state": ""}}, "--state: is empty"},
		{"a node without a port", settings{flags: map[string]string{"nodes": "a:1,b"}}, `--nodes: "b" is not an address such as 127.0.0.1:9101`},
		{"an empty node", settings{env: map[string]string{"WIBER_NODES": "a:1,"}}, "WIBER_NODES: has an empty item"},
		{"a key of the file", settings{file: "server: 5\n"}, "settings file FILE: server: 5 is not a string"},
		{"an item of the file", settings{file: "nodes: [a:1, 5]\n"}, "settings file FILE: nodes: 5 is not a string"},
		{"a group in the file", settings{file: "allowed-hosts: {a: b}\n"}, "settings file FILE: allowed-hosts.a: unknown key"},
		{"a host with a port", settings{flags: map[string]string{"allowed-hosts": "a.example,b.example:8080"}}, `--allowed-hosts: "b.example:8080" is not a host name`},
		{"a host with a scheme", settings{env: map[string]string{"WIBER_ALLOWED_HOSTS": "https://a.example"}}, `WIBER_ALLOWED_HOSTS: "https://a.example" is not a host name`},
		{"every host", settings{file: "allowed-hosts: ['*.example']\n"}, `settings file FILE: allowed-hosts: "*.example" is not a host name`},
		{"an origin without a scheme", settings{flags: map[string]string{"allowed-origins": "a.example"}}, `--allowed-origins: "a.example" is not an origin such as https://ops.example`},
		{"an origin with a path", settings{env: map[string]string{"WIBER_ALLOWED_ORIGINS": "https://a.example/"}}, `WIBER_ALLOWED_ORIGINS: "https://a.example/" is not an origin`},
		{"every origin", settings{file: "allowed-origins: ['*']\n"}, `settings file FILE: allowed-origins: "*" is not an origin`},
		{"a truth value", settings{file: "no-headers: perhaps\n"}, `settings file FILE: no-headers: "perhaps" is neither true nor false`},
		{"an unknown key", settings{file: "sever: x\n"}, "settings file FILE: sever: unknown key; the keys are server, cluster,"},
		{"no YAML", settings{file: "server: [\n"}, "settings file FILE: "},
		{"another user's home", settings{flags: map[string]string{"state": "~bob/x"}}, `--state: "~bob/x": only ~/ is expanded`},
		{"a variable in a path", settings{env: map[string]string{"WIBER_STATE": "$HOME/x"}}, `WIBER_STATE: "$HOME/x" has a variable, which is not expanded here`},
		{"a missing file that was named", settings{env: map[string]string{"WIBER_CONFIG": "/nonexistent/x.yaml"}}, "WIBER_CONFIG: stat /nonexistent/x.yaml: no such file"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			_, path, err := tc.settings.values(t)
			want := strings.ReplaceAll(tc.want, "FILE", path)
			if err == nil || !strings.HasPrefix(err.Error(), want) {
				t.Errorf("got  %v\nwant %s…", err, want)
			}
		})
	}
}

func TestConfigVariableReplacesTheUsersFile(t *testing.T) {
	named := filepath.Join(t.TempDir(), "other.conf")
	if err := os.WriteFile(named, []byte("cluster: other\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	c, _ := settings{file: "cluster: mine\n", env: map[string]string{"WIBER_CONFIG": named}}.load(t)
	if cluster, err := c.Cluster(); err != nil || cluster != "other" || c.From(Cluster) != named {
		t.Errorf("got %s, %v", cluster, err)
	}
}

func TestPasswordInAFileThatOthersCanRead(t *testing.T) {
	c, path := settings{file: "login: billing:3f9a\nstate: here\n"}.load(t)
	for mode, want := range map[os.FileMode]string{
		0o600: "",
		0o644: "settings file " + path + `: login: other users can read the password (mode 0644): run "chmod 600 ` + path + `"`,
	} {
		if err := os.Chmod(path, mode); err != nil {
			t.Fatal(err)
		}
		login, err := c.Login()
		if want == "" && (err != nil || login != "billing:3f9a") || want != "" && (err == nil || err.Error() != want) {
			t.Errorf("mode %04o: %q, %v, want %q", mode, login, err, want)
		}
	}
	if state, err := c.State(); state != "here" || err != nil {
		t.Error(state, err)
	}
}

func TestClusterYAMLReturnsACopy(t *testing.T) {
	ClusterYAML()[0] = 'X'
	if text := string(ClusterYAML()); !strings.HasPrefix(text, "# The built-in cluster") || !strings.Contains(text, "port: 9103") {
		t.Errorf("got %s", text)
	}
	disk, err := os.ReadFile(filepath.Base(ClusterFile))
	if err != nil || string(disk) != string(ClusterYAML()) {
		t.Errorf("%s differs from the built-in text: %v", ClusterFile, err)
	}
}

func TestColours(t *testing.T) {
	for _, c := range []struct {
		env  map[string]string
		want bool
	}{
		{nil, true}, {map[string]string{"TERM": "xterm", "NO_COLOR": ""}, true},
		{map[string]string{"NO_COLOR": "1"}, false}, {map[string]string{"TERM": "dumb"}, false},
	} {
		t.Setenv("NO_COLOR", c.env["NO_COLOR"])
		t.Setenv("TERM", c.env["TERM"])
		if got := New(nil).Colours(); got != c.want {
			t.Errorf("%v: %v", c.env, got)
		}
	}
}
