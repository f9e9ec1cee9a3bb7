package e2e

import (
	"net/http"
	"testing"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

// routeGroups adds the API routes for consumer groups to mux. They serve three fixed consumer groups.
func routeGroups(mux *http.ServeMux) {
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
}

func TestPageShowsConsumerGroups(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 3)
	b := newBrowser(t)
	b.open(f.server.URL + "/#/groups")
	b.awaitText(".consumers", "1,200")
	b.awaitText(".consumers", "unknown")
	b.press("<b>a%2Fb?")
	b.awaitText(".consumers", "No consumer is running")
	b.show("#/group/billing")
	b.awaitText(".consumers", "orders/0,1")
	b.awaitText(".consumers", "40 messages removed unread")
	b.show("#/group/skipping")
	b.awaitText(".consumers", "lag unknown, at least 0 messages")
	b.awaitText(".consumers", "the committed offset is past the end")
}
