package page

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

// routeGroups adds the API routes for consumer groups to mux. They serve three fixed consumer groups.
func (f *fakeController) routeGroups(mux *http.ServeMux) {
	const member = "wiberctl-5f1c0a77d2e94b3c8a6e01bd"
	groups := []object{
		{"metadata": object{"name": "<b>a%2Fb?"}, "status": object{"lag": 0, "members": []object{}, "partitions": []object{}}},
		{"metadata": object{"name": "billing"}, "status": object{
			"coordinator": "n1", "generation": 4, "lag": 1200, "lagSeconds": 95.5,
			"members": []object{{"id": member, "clientId": "wiberctl", "host": "127.0.0.1"}},
			"partitions": []object{
				{"topic": "orders", "partition": 0, "member": member, "committed": 10, "first": 50, "next": 1250, "expired": 40, "lag": 1200, "lagSeconds": 95.5},
				{"topic": "orders", "partition": 1, "member": member, "first": 0, "next": 0, "lag": 0},
			},
		}},
		{"metadata": object{"name": "skipping"}, "status": object{
			"lag": 0, "lagUnknown": true, "members": []object{},
			"partitions": []object{{"topic": "orders", "partition": 0, "committed": 2000, "first": 50, "next": 1250, "pastEnd": true}},
		}},
	}
	mux.HandleFunc("GET /apis/wiber.dev/v1alpha1/groups", func(w http.ResponseWriter, _ *http.Request) {
		answerJSON(w, v1alpha1.NewList(v1alpha1.KindGroup, groups))
	})
	mux.HandleFunc("GET /apis/wiber.dev/v1alpha1/groups/{name}", func(w http.ResponseWriter, r *http.Request) {
		for _, g := range groups {
			if g["metadata"].(object)["name"] == r.PathValue("name") {
				answerJSON(w, g)
				return
			}
		}
		http.NotFound(w, r)
	})
	change := func(w http.ResponseWriter, r *http.Request) {
		if r.FormValue("to") == "9999" {
			w.WriteHeader(http.StatusConflict)
			answerJSON(w, v1alpha1.NewStatus(v1alpha1.ReasonConflict, "offset 9999 is out of range"))
			return
		}
		if r.FormValue("dryRun") == "" {
			f.mu.Lock()
			f.asked = append(f.asked, fmt.Sprintf("%s %s %s", r.Method, r.PathValue("name"), r.URL.RawQuery))
			f.mu.Unlock()
		}
		answerJSON(w, v1alpha1.GroupReset{Offsets: []v1alpha1.OffsetReset{{Topic: "orders", Old: new(uint64(2000)), New: 1100, Lag: 1150}}})
	}
	mux.HandleFunc("POST /apis/wiber.dev/v1alpha1/groups/{name}/reset", change)
	mux.HandleFunc("DELETE /apis/wiber.dev/v1alpha1/groups/{name}", change)
}

func TestPageShowsConsumerGroups(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 3)
	b := newTab(t)
	b.Open(f.server.URL + "/#/groups")
	b.AwaitText(".consumers", "1,200")
	b.AwaitText(".consumers", "unknown")
	b.Press("<b>a%2Fb?")
	b.AwaitText(".consumers", "No consumer is running")
	b.Press("Delete…")
	b.AwaitText("dialog h2", "Delete the group <b>a%2Fb?")
	b.Press("Delete the group")
	b.Await("the list is shown", "location.hash === '#/groups'")

	b.Show("#/topic/orders")
	b.AwaitTexts(".topicgroups tbody", "billing11,20095s", "skipping0unknown–")
	b.Await("only the topic's groups are listed", "document.querySelectorAll('.topicgroups tbody tr').length === 2")
	b.Press("billing")
	b.AwaitText(".trend figcaption", "Lag in messages1,200")
	b.Await("the lag is drawn, on a scale up to 2,000", "document.querySelector('.trend polyline')?.points[0].y === 40")
	b.AwaitText(".consumers tr", "101250") // the committed and the next offset
	for _, form := range []string{"Reset offsets…", "Delete…"} {
		b.Press(form)
		b.AwaitText("dialog .refusal", "The group has 1 member. Stop its consumers first.")
		b.Await("an active group cannot be changed", "document.querySelector('dialog .danger').disabled")
		b.Press("Cancel")
		b.Await("the form is closed", "!document.querySelector('dialog')")
	}
	b.AwaitText(".consumers", "orders/0,1")
	b.AwaitText(".consumers", "40 messages removed unread")
	b.Show("#/group/skipping")
	b.AwaitText(".consumers", "lag unknown, at least 0 messages")
	b.AwaitText(".consumers", "the committed offset is past the end")

	b.Excuse(true) // the first offset is refused
	b.Press("Reset offsets…")
	b.Choose("#g-topic", 1)
	b.Choose("#g-to", 3)
	b.Fill("dialog input", "9999")
	b.AwaitText("dialog .refusal", "offset 9999 is out of range")
	b.Fill("dialog input", "1100")
	b.AwaitText(".preview tbody tr", "orders/0200011001,150")
	b.Press("Reset the offsets")
	f.awaitRequests(t, "DELETE <b>a%2Fb? ", "POST skipping to=1100&topic=orders")
}
