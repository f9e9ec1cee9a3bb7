package apiserver

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// secretive is a fake backend with two topics, "orders" and "secret". Each topic has an event and a
// consumer group. Only admin may read "secret", so that word must never appear in a response to
// another client.
type secretive struct{ *fakeBackend }

func twoOf[T any](kind string, item func(meta v1alpha1.ObjectMeta) T) v1alpha1.List[T] {
	return v1alpha1.NewList(kind, []T{item(v1alpha1.ObjectMeta{Name: "orders", Namespace: "demo"}), item(v1alpha1.ObjectMeta{Name: "secret", Namespace: "demo"})})
}

func (secretive) Topics(context.Context, string) (v1alpha1.TopicList, error) {
	return twoOf(v1alpha1.KindTopic, func(m v1alpha1.ObjectMeta) v1alpha1.Topic { return v1alpha1.Topic{ObjectMeta: m} }), nil
}

func (secretive) Events(string, v1alpha1.ObjectReference) (v1alpha1.EventList, error) {
	return twoOf(v1alpha1.KindEvent, func(m v1alpha1.ObjectMeta) v1alpha1.Event {
		return v1alpha1.Event{ObjectMeta: m, InvolvedObject: v1alpha1.ObjectReference{Kind: v1alpha1.KindTopic, Name: m.Name}}
	}), nil
}

func (s secretive) Event(string, string) (*v1alpha1.Event, error) {
	events, _ := s.Events("", v1alpha1.ObjectReference{})
	events.Items[1].Name = "e1"
	return &events.Items[1], nil
}

func (secretive) Groups(context.Context, string) (v1alpha1.GroupList, error) {
	return twoOf(v1alpha1.KindGroup, func(m v1alpha1.ObjectMeta) v1alpha1.ConsumerGroup {
		return v1alpha1.ConsumerGroup{ObjectMeta: m, Status: v1alpha1.GroupStatus{Partitions: []v1alpha1.GroupPartition{{Topic: m.Name}, {Topic: "secret"}}}}
	}), nil
}

func (secretive) Group(context.Context, string, string) (*v1alpha1.ConsumerGroup, error) {
	return &v1alpha1.ConsumerGroup{ObjectMeta: v1alpha1.ObjectMeta{Namespace: "demo"}}, nil
}

func (s secretive) Watch(ctx context.Context, o WatchOptions) (Watch, error) {
	topics, _ := s.Topics(ctx, "")
	events, _ := s.Events("", v1alpha1.ObjectReference{})
	w := new(oneBatch)
	for i := range 2 {
		object := mustJSON(topics.Items[i])
		if o.Kind == v1alpha1.KindEvent {
			object = mustJSON(events.Items[i])
		}
		w.events = append(w.events, v1alpha1.WatchEvent{Type: v1alpha1.WatchAdded, Object: object})
	}
	return w, nil
}

func (secretive) Faults(string) (v1alpha1.FaultList, error) {
	return twoOf(v1alpha1.KindFault, func(m v1alpha1.ObjectMeta) v1alpha1.Fault { return v1alpha1.Fault{ObjectMeta: m} }), nil
}

func (secretive) Fault(string, string) (*v1alpha1.Fault, error) { return v1alpha1.NewFault(), nil }

func (secretive) PutFault(_ context.Context, _ string, f *v1alpha1.Fault, _, _ bool) (Put, error) {
	return Put{Object: f}, nil
}

func (secretive) DeleteFaults(context.Context, string, string, bool) ([]v1alpha1.Fault, error) {
	return make([]v1alpha1.Fault, 1), nil
}

type oneBatch struct{ events []v1alpha1.WatchEvent }

func (w *oneBatch) Version() string { return "1" }

func (w *oneBatch) Next(context.Context) (events []v1alpha1.WatchEvent, err error) {
	if events, w.events = w.events, nil; events == nil {
		err = badRequest("the end")
	}
	return events, err
}

// Each route must require the permission under which it is listed below, and a route that is not
// listed must be allowed only for admin. No response may reveal a topic that the client may not
// read.
func TestEveryPathChecksItsPermission(t *testing.T) {
	want := map[string]access.Need{}
	for need, routes := range map[access.Need][]string{
		access.NeedNothing: {"GET /healthz", "GET /readyz", "GET /metrics", "* /", "* /ui/", "* /topics/{topic}", "* /topics/{topic}/{rest...}", "* /nodes/{id}/{path...}"},
		access.NeedAny: {"* /{$}", "GET /topics", "GET /events", "GET /cluster/nodes", "GET /cluster/throughput", "GET /cluster/rollout", "GET /cluster/rollout/history",
			"GET @clusters", "GET @clusters/{name}",
			"GET @nodes", "GET @nodes/{name}", "GET @topics", "GET @events", "GET @events/{name}", "GET @groups", "GET @groups/{name}",
			"GET @clusters/{name}/why", "GET @nodes/{name}/why", "GET @shards/{name}/why"},
		access.NeedRead: {"GET @topics/{name}", "GET /topics/{topic}/messages", "GET /topics/{topic}/{partition}/messages",
			"GET /topics/{topic}/stream", "GET /topics/{topic}/{partition}/stream"},
		access.NeedWrite: {"PUT @topics/{name}", "POST /topics/{topic}/messages", "POST /topics/{topic}/{partition}/messages"},
	} {
		for _, route := range routes {
			want[strings.Replace(route, "@", apiPrefix, 1)] = need
		}
	}
	rules := access.Rules{"billing": {Write: []string{"orders"}}, "reader": {Read: []string{"orders"}}, "shop": {Write: []string{"shop"}}}
	list := new(access.List)
	list.Set(map[string]access.Rules{"": rules, "demo": rules})
	o := Options{
		Backend: secretive{&fakeBackend{addr: "127.0.0.1:1"}}, Page: http.NotFoundHandler(),
		Guard: access.New(access.Options{List: list, Passwords: func(string) string { return "pw" }}),
	}
	s := New(o)
	ask := func(name, request, body string) *httptest.ResponseRecorder {
		method, path, _ := strings.Cut(request, " ")
		r, w := httptest.NewRequestWithContext(t.Context(), method, "http://localhost"+path, strings.NewReader(body)), httptest.NewRecorder()
		r.SetBasicAuth(name, "pw")
		s.http.Handler.ServeHTTP(w, r)
		return w
	}
	example := strings.NewReplacer("* ", "GET ", "{$}", "", "{topic}", "orders", "{name}", "orders", "{partition}", "0", "{id}", "n1", "{rest...}", "x", "{path...}", "healthz")
	for route, need := range s.routes(o).Needs() {
		if need != want[route] {
			t.Errorf("%s needs %v, want %v", route, need, want[route])
		}
		for has, name := range map[access.Need]string{access.NeedWrite: "billing", access.NeedRead: "reader", access.NeedAny: "shop", access.NeedNothing: "stranger"} {
			w := ask(name, example.Replace(route), "")
			denied := w.Code == http.StatusForbidden || w.Code == http.StatusUnauthorized
			if route != "* /" && denied != (has > need) || strings.Contains(w.Body.String(), "secret") {
				t.Errorf("%s: %s: %d %s", name, route, w.Code, w.Body)
			}
		}
	}

	const topic = `{"apiVersion":"wiber.dev/v1alpha1","kind":"Topic","metadata":{"name":"orders"%s},"spec":{}}`
	for _, c := range []struct {
		request, body string
		status        int
		want          string
	}{
		{"GET " + apiPrefix + "topics", "", 200, "orders"},
		{"GET " + apiPrefix + "groups", "", 200, "orders"},
		{"GET " + apiPrefix + "topics?watch=1", "", 200, "orders"},
		{"GET /events?watch=1", "", 200, "orders"},
		{"GET /topics/orders/messages?cluster=other", "", 403, "no read permission"},
		{"GET /nodes/n1/v1/status", "", 503, "not responding"},
		{"GET " + apiPrefix + "faults?watch=1", "", 403, "only admin"},
		{"DELETE " + apiPrefix + "faults", "", 403, "only admin"},
		{"GET /nodes/n1/v1/topics", "", 403, "only admin"},
		{"GET /nodes/n1/topics/orders/messages", "", 403, "only admin"},
		{"PUT " + apiPrefix + "topics/orders", fmt.Sprintf(topic, ""), 403, "only admin may change"},
		{"PUT " + apiPrefix + "topics/orders?create=true", fmt.Sprintf(topic, ""), 200, "orders"},
		{"PUT " + apiPrefix + "topics/orders?create=true", fmt.Sprintf(topic, `,"annotations":{"wiber.dev/restoring":"x"}`), 403, "only admin may restore"},
	} {
		w := ask("billing", c.request, c.body)
		if body := w.Body.String(); w.Code != c.status || !strings.Contains(body, c.want) || strings.Contains(body, "secret") {
			t.Errorf("%s: %d %s", c.request, w.Code, body)
		}
	}
}
