package access

import (
	"bytes"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func listOf(rules Rules) *List {
	l := new(List)
	l.Set(map[string]Rules{"": rules})
	return l
}

func TestPermissionsOfNames(t *testing.T) {
	l := listOf(Rules{
		"billing":    {Read: []string{"prices", "*.events"}, Write: []string{"orders.*"}},
		"dashboards": {Read: []string{"*"}},
	})
	for _, c := range []struct {
		name    string
		need    Need
		subject string
		refusal string
	}{
		{"billing", NeedWrite, "orders.eu", ""},
		{"billing", NeedWrite, "orders.eu.new", ""},
		{"billing", NeedRead, "orders.eu", ""},
		{"billing", NeedRead, "shop.events", ""},
		{"billing", NeedRead, "orders", `billing has no read permission for topic orders: add orders to the list "read: [...]" in its line in spec.access`},
		{"billing", NeedWrite, "prices", `billing has no write permission for topic prices: add prices to the list "write: [...]" in its line in spec.access`},
		{"dashboards", NeedWrite, "prices", `dashboards has no write permission for topic prices: add "write: prices" to its line in spec.access of the cluster`},
		{"billing", NeedRead, "prices2", "no read permission"},
		{"dashboards", NeedRead, "a.b.c", ""},
		{"dashboards", NeedAny, "", ""},
		{"dashboards", NeedAdmin, "delete topics", `only admin may delete topics: log in with that name; "wiberctl password admin" prints the password`},
		{"shop", NeedWrite, "orders", `add "{name: shop, write: orders}" to spec.access of the cluster`},
		{"shop", NeedAny, "", "shop has no permissions"},
		{"Admin", NeedAny, "", "Admin has no permissions"},
		{"shop", NeedNothing, "", ""},
		{Anyone, NeedRead, "orders", "a password is required: anyone has no read permission for topic orders"},
		{Admin, NeedAdmin, "", ""},
	} {
		err := Client{name: c.name, list: l}.Check(c.need, c.subject)
		if (err == nil) != (c.refusal == "") || err != nil && !strings.Contains(err.Error(), c.refusal) {
			t.Errorf("%s, %v %s: %v, want %q", c.name, c.need, c.subject, err, c.refusal)
		}
	}
	if (Client{}).May(NeedAny, "") || (Client{name: "dashboards", list: l}).In("other").MayRead("orders") {
		t.Error("a client without rules has permissions")
	}
}

func TestOnlyALossEndsConnections(t *testing.T) {
	read := func(patterns ...string) Rule { return Rule{Read: patterns} }
	write := func(patterns ...string) Rule { return Rule{Write: patterns} }
	for name, c := range map[string]struct {
		old, new Rules
		lost     bool
	}{
		"no change":            {Rules{"a": read("x.*")}, Rules{"a": read("x.*")}, false},
		"another name is gone": {Rules{"a": read("x"), "b": read("x")}, Rules{"a": read("x")}, false},
		"a wider pattern":      {Rules{"a": read("x.*")}, Rules{"a": read("x*")}, false},
		"write includes read":  {Rules{"a": read("x")}, Rules{"a": write("x")}, false},
		"moved to anyone":      {Rules{"a": read("x")}, Rules{Anyone: read("*")}, false},
		"a narrower pattern":   {Rules{"a": read("x.*")}, Rules{"a": read("x.y*")}, true},
		"read instead":         {Rules{"a": write("x")}, Rules{"a": read("x")}, true},
		"the line is deleted":  {Rules{"a": read("x")}, Rules{}, true},
		"anyone is deleted":    {Rules{"a": read("x"), Anyone: read("y")}, Rules{"a": read("x")}, true},
	} {
		l, calls := listOf(c.old), 0
		Client{name: "a", list: l}.AfterLoss(func() { calls++ })
		Client{name: "a", list: l}.AfterLoss(func() { t.Errorf("%s: a stopped watch was called", name) })()
		Client{name: Admin, list: l}.AfterLoss(func() { t.Errorf("%s: admin has lost a permission", name) })
		l.Set(map[string]Rules{"": c.new})
		if lost := calls == 1; lost != c.lost {
			t.Errorf("%s: %d calls", name, calls)
		}
	}
}

// A cluster is open if it gives permissions to clients without a password. Their requests succeed,
// but the responses may show less than with a password. So Transport must log in even though its
// first request was not refused.
func TestClientsOfAnOpenCluster(t *testing.T) {
	var log bytes.Buffer
	g := New(Options{
		Passwords: func(name string) string { return "secret-of-" + name }, IsLocal: func(net.Conn) bool { return false },
		List: listOf(Rules{Anyone: {Read: []string{"news"}}}), Logger: slog.New(slog.NewTextHandler(&log, nil)),
	})
	server := httptest.NewServer(g.Handler(
		http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { _, _ = io.WriteString(w, ClientOf(r).Name()) }),
		func(w http.ResponseWriter, _ *http.Request, err error) {
			http.Error(w, err.Error(), http.StatusUnauthorized)
		}))
	defer server.Close()
	as := func(name, password string) Login {
		return func() (string, string, error) { return name, password, nil }
	}
	for _, c := range []struct {
		login      Login
		path, want string
	}{
		{nil, "/topics", Anyone},
		{nil, "/", Anyone},
		{nil, "/?login", "a password is required: only admin may"},
		{func() (string, string, error) { return "", "", errors.New("no key") }, "/topics", Anyone},
		{as(Admin, "secret-of-admin"), "/topics", Admin},
		{as(Admin, "secret-of-admin"), "/?login", Admin},
		{as("shop", "secret-of-shop"), "/?login", "a password is required: only admin may"},
		{as("shop", "guessed"), "/topics", "wrong name or password"},
	} {
		resp, err := (&http.Client{Transport: &Transport{Login: c.login}}).Get(server.URL + c.path)
		if err != nil {
			t.Fatal(err)
		}
		body, _ := io.ReadAll(resp.Body)
		resp.Body.Close()
		if !strings.HasPrefix(string(body), c.want) {
			t.Errorf("%s: %q, want %q", c.path, body, c.want)
		}
	}
	server.Close()
	if text := log.String(); g.WrongPasswords() != 1 || !strings.Contains(text, "name=shop") || strings.Contains(text, "guessed") {
		t.Errorf("%d wrong passwords, log: %s", g.WrongPasswords(), text)
	}
}
