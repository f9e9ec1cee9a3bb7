package cli

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"

	"github.com/wiber/wiber/config"
	"github.com/wiber/wiber/config/key"
	"github.com/wiber/wiber/controller"
)

// lastStartFile is the file in the state folder that has the lastStart.
const lastStartFile = "last-start.json"

// lastStart has those settings of a state folder's last controller that affect clients, by the name
// of their flag. Settings that had their default are left out.
//
// The next controller keeps the certificate. It does not keep the others, because omitting them is
// how a user withdraws access, but it says which of them it lacks.
type lastStart map[string]string

// filenameFlag is the flag -f of "wiberctl controller".
const filenameFlag = "filename"

// lostEffects says for each setting that is not kept what changes without it.
var lostEffects = []struct{ name, effect string }{
	{config.Listen, "clients of that address cannot connect"},
	{config.ReadOnly, "the page and the HTTP API accept changes, and need a password"},
	{config.AllowedHosts, "requests for these names are refused"},
	{config.AllowedOrigins, "requests from these sites are refused"},
	{config.UIDir, "the built-in page is served"},
	{filenameFlag, "changes of the file are not applied"},
}

func startOf(o *controller.Options) lastStart {
	s := lastStart{
		config.TLSCert: o.Certificate.Cert, config.TLSKey: o.Certificate.Key, config.UIDir: o.UIDir,
		config.AllowedHosts: strings.Join(o.AllowedHosts, ","), config.AllowedOrigins: strings.Join(o.AllowedOrigins, ","),
	}
	// Commands find a controller at 127.0.0.1 with GATEWAY_PORT, and say so if they do not.
	if !strings.HasPrefix(o.Listen, "127.0.0.1:") {
		s[config.Listen] = o.Listen
	}
	if o.ReadOnly {
		s[config.ReadOnly] = "true"
	}
	if o.File != nil {
		s[filenameFlag] = o.File.Name
	}
	maps.DeleteFunc(s, func(_, value string) bool { return value == "" })
	return s
}

// continueLastStart gives o the certificate of the last controller, unless the user has chosen one
// or none. It warns about other settings of that controller that o lacks, and makes the new
// controller record its own settings when it has started.
func (a *app) continueLastStart(o *controller.Options) error {
	path := filepath.Join(o.State, lastStartFile)
	last, err := readLastStart(path)
	if err != nil {
		return fmt.Errorf("read the settings of the previous controller: %w; remove the file, and specify --tls-cert again if you use it", err)
	}
	if a.settings.From(config.TLSCert) == "default" && last[config.TLSCert] != "" {
		o.Certificate = key.Files{Cert: last[config.TLSCert], Key: last[config.TLSKey]}
		if _, err := o.Certificate.Load(); err != nil {
			return fmt.Errorf(`the previous controller had --tls-cert: %w; specify --tls-cert and --tls-key, or --tls-cert "" for the certificate that is derived from the key`, err)
		}
		fmt.Fprintf(a.stderr, "using the certificate %s, as the previous controller did; --tls-cert \"\" turns it off\n", o.Certificate.Cert)
	}
	now := startOf(o)
	for _, s := range lostEffects {
		if last[s.name] != "" && now[s.name] == "" {
			a.warn([]string{fmt.Sprintf(`the previous controller had --%s=%s, and this one does not, so %s; to keep the flag, restart it with "wiberctl controller"`, s.name, last[s.name], s.effect)})
		}
	}
	o.Listening = func(string) {
		a.rememberState(o)
		if maps.Equal(now, last) {
			return
		}
		if err := now.write(path); err != nil {
			a.warn([]string{fmt.Sprintf("cannot record the controller's settings, so specify them again at its next start: %v", err)})
		}
	}
	return nil
}

func readLastStart(path string) (s lastStart, err error) {
	if _, err := os.Stat(path); err != nil {
		return nil, nil // if the folder cannot be used, the controller says why
	}
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(data, &s); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return s, nil
}

// write replaces the file atomically. Only the controller that has locked the folder may call it.
func (s lastStart) write(path string) error {
	f, err := os.Create(path + ".new")
	if err != nil {
		return err
	}
	if err := cmp.Or(json.NewEncoder(f).Encode(s), f.Sync(), f.Close()); err != nil {
		return err
	}
	return os.Rename(f.Name(), path)
}

// warnOfUnusedFlags is called if a command uses a running controller instead of starting one.
func (a *app) warnOfUnusedFlags() {
	for _, name := range []string{config.TLSCert, config.ReadOnly, config.AllowedHosts, config.AllowedOrigins, config.UIDir} {
		if flag := "--" + name; a.settings.From(name) == flag {
			a.warn([]string{flag + ` does not change the controller that is already running; run "wiberctl down" first`})
		}
	}
}
