package controller

import (
	"context"
	"encoding/json"
	"net/http"
	"testing"
	"time"

	"github.com/wiber/wiber/controller/internal/nodeapi"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// catalogueOf makes the fake nodes answer requests for topics from one shared map, which stands in
// for the catalogue. A node that has an entry in refuse returns that error instead. catalogueOf
// returns the shared map, and a log of the method and node of each request.
func catalogueOf(w *world, refuse map[string]*nodeapi.Error) (topics map[string]*v1alpha1.Topic, asked *[]string) {
	topics, asked = map[string]*v1alpha1.Topic{}, new([]string)
	w.nodes.topic = func(addr string, r nodeapi.Request, into any) (http.Header, error) {
		w.nodes.set(func() { *asked = append(*asked, r.Method+" "+w.nodes.at[addr]) })
		if e := refuse[w.nodes.at[addr]]; e != nil {
			return nil, e
		}
		var answer any
		header := http.Header{}
		t := topics[r.Name]
		switch {
		case r.Method == http.MethodGet && r.Name == "":
			list := v1alpha1.NewList[v1alpha1.Topic](v1alpha1.KindTopic, nil)
			for _, t := range topics {
				list.Items = append(list.Items, *t)
			}
			answer = list
		case r.Method == http.MethodPut:
			if t != nil && r.Query.Get("create") == "true" {
				return nil, &nodeapi.Error{Status: http.StatusConflict, Code: "ALREADY_EXISTS", Message: "topic orders already exists"}
			}
			body := r.Body.(*v1alpha1.Topic)
			header.Set("Wiber-Result", "created")
			if t != nil {
				header.Set("Wiber-Result", "configured")
			}
			topics[r.Name] = &v1alpha1.Topic{ObjectMeta: v1alpha1.ObjectMeta{Name: r.Name, UID: "u1", Generation: 1, ResourceVersion: "9", Annotations: body.Annotations}, Spec: body.Spec}
			answer = topics[r.Name]
		case t == nil:
			return nil, &nodeapi.Error{Status: http.StatusNotFound, Code: "NO_TOPIC", Message: "no such topic"}
		case r.Method == http.MethodDelete:
			if t.Spec.DeletionPolicy == v1alpha1.DeletionRetain && r.Query.Get("allow-data-loss") != "true" {
				return nil, &nodeapi.Error{Status: http.StatusConflict, Code: "CONFLICT", Message: "it retains its data"}
			}
			delete(topics, r.Name)
			return header, nil
		default:
			answer = t
		}
		b, err := json.Marshal(answer)
		if err != nil {
			return nil, err
		}
		return header, json.Unmarshal(b, into)
	}
	return topics, asked
}

func orders() *v1alpha1.Topic {
	t := v1alpha1.NewTopic()
	t.Name = "orders"
	return t
}

func TestTopicsAreReadFromCatalogue(t *testing.T) {
	t.Parallel()
	story(t, func(t *testing.T, w *world) {
		topics, _ := catalogueOf(w, nil)
		_, err := w.PutTopic(t.Context(), "", orders(), false)
		refused(t, err, v1alpha1.ReasonNotFound, "no cluster")
		w.running(nil)

		put, err := w.PutTopic(t.Context(), "", orders(), true)
		if err != nil || put.Result != "created" || len(topics) != 0 {
			t.Fatalf("dry run: %+v, %v, %v", put, err, topics)
		}
		o := orders()
		o.Annotations = map[string]string{"team": "x"}
		put, err = w.PutTopic(t.Context(), "", o, false)
		if err != nil || put.Result != "created" || put.Object.Meta().Namespace != "demo" || put.Object.Meta().UID != "u1" || topics["orders"].Annotations["team"] != "x" {
			t.Fatalf("%+v, %v", put, err)
		}
		for _, dryRun := range []bool{false, true} {
			_, err = w.CreateTopic(t.Context(), "", orders(), dryRun)
			refused(t, err, v1alpha1.ReasonAlreadyExists, `topics "orders" already exists`)
		}
		got, err := w.Topic(t.Context(), "demo", "orders")
		if err != nil || got.Namespace != "demo" || got.Kind != v1alpha1.KindTopic {
			t.Errorf("%+v, %v", got, err)
		}
		list, err := w.Topics(t.Context(), "")
		if err != nil || len(list.Items) != 1 || list.Items[0].Namespace != "demo" {
			t.Errorf("%+v, %v", list, err)
		}

		noted := orders()
		noted.Annotations = map[string]string{"team": "y"}
		if put, err := w.PutTopic(t.Context(), "", noted, true); err != nil || put.Result != "configured" {
			t.Errorf("other annotations: %+v, %v", put, err)
		}
		if put, err := w.PutTopic(t.Context(), "", orders(), true); err != nil || put.Result != "unchanged" {
			t.Errorf("no annotations keep those that are there: %+v, %v", put, err)
		}

		changed := orders()
		changed.Spec.Partitions = 3
		for _, v := range []string{"8", "9"} {
			changed.ResourceVersion = v
			put, err = w.PutTopic(t.Context(), "", changed, true)
			if v == "8" {
				refused(t, err, v1alpha1.ReasonConflict, "the object has been modified")
			} else if err != nil || put.Result != "configured" {
				t.Errorf("%+v, %v", put, err)
			}
		}
		topics["orders"].Spec.Partitions = 9
		_, err = w.PutTopic(t.Context(), "", orders(), false)
		refused(t, err, v1alpha1.ReasonInvalid, "partitions")
		o = orders()
		o.Namespace = "other"
		_, err = w.PutTopic(t.Context(), "demo", o, false)
		refused(t, err, v1alpha1.ReasonBadRequest, "namespace")
		_, err = w.PutTopic(t.Context(), "", o, false)
		refused(t, err, v1alpha1.ReasonNotFound, "other")

		refused(t, w.DeleteTopic(t.Context(), "", "orders", false, true), v1alpha1.ReasonConflict, "Retain")
		refused(t, w.DeleteTopic(t.Context(), "", "orders", false, false), v1alpha1.ReasonConflict, "retains")
		must(t, w.DeleteTopic(t.Context(), "", "orders", true, true))
		must(t, w.DeleteTopic(t.Context(), "", "orders", true, false))
		refused(t, w.DeleteTopic(t.Context(), "", "orders", true, false), v1alpha1.ReasonNotFound, `topics "orders" not found`)
	})
}

func TestNextNodeIsTriedAfterError(t *testing.T) {
	t.Parallel()
	story(t, func(t *testing.T, w *world) {
		refuse := map[string]*nodeapi.Error{"n1": {Status: http.StatusServiceUnavailable, Code: "NO_QUORUM", Message: "no quorum"}}
		_, asked := catalogueOf(w, refuse)
		w.running(nil)
		if _, err := w.PutTopic(t.Context(), "", orders(), false); err != nil {
			t.Fatalf("%v, asked %q", err, *asked)
		}
		w.nodes.set(func() { refuse["n2"], refuse["n3"] = refuse["n1"], refuse["n1"] })
		_, err := w.Topics(t.Context(), "")
		refused(t, err, v1alpha1.ReasonServiceUnavailable, "no quorum")
		w.nodes.set(func() {
			refuse["n1"] = &nodeapi.Error{Status: http.StatusNotFound, Code: "", Message: "404 page not found"}
		})
		_, err = w.Topic(t.Context(), "", "orders")
		refused(t, err, v1alpha1.ReasonServiceUnavailable, "no node of cluster")
		w.nodes.set(func() {
			refuse["n1"] = &nodeapi.Error{Status: http.StatusGatewayTimeout, Code: "TIMEOUT", Message: "unknown outcome"}
		})
		_, err = w.Topics(t.Context(), "")
		refused(t, err, v1alpha1.ReasonTimeout, "unknown outcome")
		must(t, w.StopAll(t.Context(), ""))
		_, err = w.Topics(t.Context(), "")
		refused(t, err, v1alpha1.ReasonServiceUnavailable, "none of its nodes is running")
	})
}

func TestHungNodeIsSkipped(t *testing.T) {
	t.Parallel()
	story(t, func(t *testing.T, w *world) {
		topics, _ := catalogueOf(w, nil)
		w.running(nil)
		// ask calls f with the same timeout as the API server uses.
		ask := func(f func(ctx context.Context) error) error {
			ctx, cancel := context.WithTimeout(t.Context(), 15*time.Second)
			defer cancel()
			return f(ctx)
		}
		put := func(ctx context.Context) error { _, err := w.PutTopic(ctx, "", orders(), false); return err }
		list := func(ctx context.Context) error { _, err := w.Topics(ctx, ""); return err }

		w.nodes.set(func() { w.nodes.hung["n1"] = true })
		began := time.Now()
		must(t, ask(put))
		must(t, ask(list))
		if took := time.Since(began); took > 5*time.Second || topics["orders"] == nil {
			t.Errorf("it took %v, topics %v", took, topics)
		}

		w.nodes.set(func() { w.nodes.hung["n2"], w.nodes.hung["n3"] = true, true })
		refused(t, ask(list), v1alpha1.ReasonServiceUnavailable, `no node of cluster "demo" is responding: no response within 1s`)
		refused(t, ask(put), v1alpha1.ReasonServiceUnavailable, `no node of cluster "demo" is responding`)
	})
}
