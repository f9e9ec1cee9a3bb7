package server

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"runtime/debug"
	"strconv"
	"strings"
	"time"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/manifests"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/internal/kafkaconfig"
	"github.com/wiber/wiber/topics/nodestatus"
	"github.com/wiber/wiber/topics/web"
	"github.com/wiber/wiber/topics/wire"
)

const (
	maxBody      = 256 << 10 // maximum size of a Topic object
	changeWithin = 10 * time.Second
)

// Handler returns the handler for all of a node's HTTP paths. It may be used concurrently.
func (s *Server) Handler() http.Handler {
	mux := s.routes()
	routes := s.withFaults(mux)
	return mux.Guarded(s.opts.Guard, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		defer func() {
			switch v := recover(); v {
			case nil:
			case http.ErrAbortHandler:
				panic(v) // makes net/http close the connection, so that the response does not look complete
			default:
				s.fail(w, r, fmt.Errorf("panic: %v\n%s", v, debug.Stack()))
			}
		}()
		routes.ServeHTTP(w, r)
	}))
}

// errNotController is the response to a request for the controller's objects.
var errNotController = wire.Errorf(web.NotFound, "this is a node, not a controller: use the controller's address (port 8080 by default) as --server, or a node's client port (such as 9101) with --nodes")

func (s *Server) routes() *web.Mux {
	mux := web.NewMux(s.fail)
	routeSelf(mux, s.backend)
	mux.Route("/metrics", web.Get(web.Metrics(s.scrape)).For(access.NeedNothing))
	s.inside.gateway.Register(mux)
	mux.Route("/v1/topics", web.Get(s.getTopicObjects).For(access.NeedAny))
	mux.Route("/v1/topics/{topic}", web.Methods{
		http.MethodGet:    {Do: s.getTopicObject, Need: access.NeedRead},
		http.MethodPut:    {Do: s.putTopic, Params: []string{"create"}, Body: true, Need: access.NeedWrite},
		http.MethodDelete: {Do: s.deleteTopic, Params: []string{"allow-data-loss"}},
	})
	s.routeGroups(mux)
	s.routeLevel(mux)
	s.routeLayout(mux)
	s.routeRecovery(mux)
	mux.Route("/v1/elections", web.Get(s.getElections).For(access.NeedAny))
	mux.Handle("/", access.NeedNothing, func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/apis/") {
			s.fail(w, r, errNotController)
			return
		}
		mux.NotFound(w, r)
	})
	return mux
}

// fail sends err as the response to a request that has failed.
func (s *Server) fail(w http.ResponseWriter, _ *http.Request, err error) {
	var refused *backend.RefusedError
	if errors.As(err, &refused) {
		err = wire.Errorf(web.Conflict, "%s", refused.Reason)
	}
	web.WriteError(w, s.problem(err, wire.Timeout))
}

// writeStatus sends a node's status, with empty lists instead of null.
func writeStatus(w http.ResponseWriter, status nodestatus.Status) error {
	if status.Groups == nil {
		status.Groups = []nodestatus.Group{}
	}
	if status.Gossip == nil {
		status.Gossip = []nodestatus.Gossip{}
	}
	if status.Links == nil {
		status.Links = []nodestatus.Link{}
	}
	if status.Problems == nil {
		status.Problems = []nodestatus.Problem{}
	}
	return web.WriteJSON(w, http.StatusOK, status)
}

// partitions returns this node's view of a topic's partitions, or nil if the topic has been
// deleted.
func (s *Server) partitions(t *topics.Topic) []v1alpha1.PartitionStatus {
	all := make([]v1alpha1.PartitionStatus, 0, t.Partitions)
	for p := range t.Partitions {
		stream := t.Stream(p)
		e, err := s.backend.Extent(stream)
		if err != nil {
			return nil
		}
		group := s.backend.Group(stream)
		status := v1alpha1.PartitionStatus{
			Partition: int(p), Shard: int(group) - 1, Leader: s.backend.Leader(group), First: e.First, Next: e.Next, Bytes: e.Bytes,
		}
		status.Gaps, status.Cleaning = s.hasGaps(t, p), s.cleaningStatus(t, p)
		if e.Oldest > 0 {
			status.Oldest.Time = time.UnixMicro(int64(e.Oldest)).UTC()
		}
		all = append(all, status)
	}
	return all
}

func (s *Server) getTopicObjects(w http.ResponseWriter, r *http.Request) error {
	_ = s.current(r.Context())
	s.currentMessages(r.Context())
	list := v1alpha1.NewList(v1alpha1.KindTopic, []v1alpha1.Topic{})
	// The version is read before the topics, so that the list is not older than its version.
	list.Metadata.ResourceVersion = strconv.FormatUint(s.backend.CatalogueVersion(), 10)
	head, _ := json.Marshal(list)
	memory := s.large.NewLease()
	defer memory.Release()
	out := s.streams.NewList(w, string(bytes.TrimSuffix(head, []byte("]}"))), memory.Wanted)
	defer out.Close()
	for t := range s.eachTopic {
		if !access.ClientOf(r).MayRead(t.Name) {
			continue
		}
		if err := reserveObject(r.Context(), memory, t); err != nil {
			return out.Fail(err)
		}
		object, ok := s.topicObject(t.Name)
		if !ok {
			continue
		}
		item, _ := json.Marshal(object) // topics can always be encoded
		if out.Add(item) != nil {
			return nil // the client has disconnected
		}
	}
	out.End("]}\n")
	return nil
}

// reserveObject replaces the reservation in memory with one for a topic's object and its JSON.
func reserveObject(ctx context.Context, memory *web.Lease, t *topics.Topic) error {
	const partitionBytes = 400
	memory.Release()
	if bytes := int64(t.Partitions) * partitionBytes; bytes > largeBytes {
		return memory.Grow(ctx, bytes)
	}
	return nil
}

// eachTopic is an iterator over all topics.
func (s *Server) eachTopic(yield func(*topics.Topic) bool) {
	const page = 256
	for after := ""; ; {
		list := s.backend.Topics(after, page)
		for _, t := range list {
			if !yield(t) {
				return
			}
		}
		if len(list) == 0 {
			return
		}
		after = list[len(list)-1].Name
	}
}

// topicObject returns a topic as an object of the API, including the status of its partitions.
func (s *Server) topicObject(name string) (*v1alpha1.Topic, bool) {
	object, ok := s.backend.TopicObject(name)
	if t, known := s.backend.Topic(name); ok && known {
		object.Status.Partitions = s.partitions(t)
	}
	return object, ok
}

func (s *Server) getTopicObject(w http.ResponseWriter, r *http.Request) error {
	name := r.PathValue("topic")
	err := s.current(r.Context())
	s.currentMessages(r.Context())
	memory := s.large.NewLease()
	defer memory.Release()
	if t, ok := s.backend.Topic(name); ok {
		if err := reserveObject(r.Context(), memory, t); err != nil {
			return err
		}
	}
	object, ok := s.topicObject(name)
	switch {
	case ok && memory.Held() == 0:
		return web.WriteJSON(w, http.StatusOK, object)
	case ok: // a List disconnects a client that does not read
		out := s.streams.NewList(w, "", memory.Wanted)
		defer out.Close()
		item, _ := json.Marshal(object) // topics can always be encoded
		_ = out.Add(item)
		out.End("\n")
		return nil
	case err != nil:
		return wire.Errorf(wire.NoQuorum, "topic %s is unknown to this node, and there is no leader to check with: try again, or start more nodes of the cluster", name)
	}
	return wire.Errorf(wire.NoTopic, "topic %s does not exist", name)
}

// putTopic creates or changes a topic. The request's body is either a topic spec or a whole Topic
// object. If it is an object, its annotations are stored too. With create=true, the request is
// refused if the topic already exists.
func (s *Server) putTopic(w http.ResponseWriter, r *http.Request) error {
	name := r.PathValue("topic")
	put := s.backend.PutTopic
	create, err := web.Flag(r, "create")
	if err != nil {
		return err
	}
	if create {
		put = s.backend.CreateTopic
	}
	if err := wire.CheckNewTopicName(name); err != nil {
		return err
	}
	body, err := s.uploads.Read(w, r, maxBody)
	if err != nil {
		return err
	}
	object, err := decodeTopic(name, body)
	if err == nil {
		err = web.CheckPut(r, object, create)
	}
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(r.Context(), changeWithin)
	defer cancel()
	after, effect, err := put(ctx, object)
	if err != nil {
		return err
	}
	if create && effect != topics.Created {
		return wire.Errorf(web.AlreadyExists, "topic %s already exists", name)
	}
	w.Header().Set(v1alpha1.ResultHeader, effect.String())
	status := http.StatusOK
	if effect == topics.Created {
		status = http.StatusCreated
	}
	return web.WriteJSON(w, status, after)
}

func decodeTopic(name string, body []byte) (*v1alpha1.Topic, error) {
	var parts map[string]json.RawMessage
	if err := json.Unmarshal(body, &parts); err != nil {
		return nil, wire.Errorf(wire.Syntax, "the body is not a JSON object: %v", err)
	}
	if parts["spec"] == nil && parts["kind"] == nil {
		spec, err := manifests.DecodeTopicSpec(body)
		if err != nil {
			return nil, wire.Errorf(wire.Syntax, "%v", err)
		}
		object := v1alpha1.NewTopic()
		object.Name, object.Spec = name, spec
		return object, nil
	}
	decoded, err := manifests.DecodeObject(v1alpha1.KindTopic, body)
	if err != nil {
		return nil, wire.Errorf(wire.Syntax, "%v", err)
	}
	object := decoded.(*v1alpha1.Topic)
	if object.Name != name {
		return nil, wire.Errorf(wire.Syntax, "metadata.name: is %q, but the path has %q", object.Name, name)
	}
	if err := kafkaconfig.CheckAnnotations(object); err != nil {
		return nil, wire.Errorf(wire.Syntax, "%v", err)
	}
	return object, nil
}

func (s *Server) deleteTopic(w http.ResponseWriter, r *http.Request) error {
	allow, err := web.Flag(r, "allow-data-loss")
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(r.Context(), changeWithin)
	defer cancel()
	if err := s.backend.DeleteTopic(ctx, r.PathValue("topic"), allow); err != nil {
		return err
	}
	return web.WriteJSON(w, http.StatusOK, struct{}{})
}
