package apiserver

import (
	"bytes"
	"context"
	"errors"
	"net/http"
	"strconv"
	"strings"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/manifests"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/web"
)

func (s *Server) routeObjects(mux *web.Mux) {
	mux.Route(apiPrefix+"clusters", s.watchable(v1alpha1.KindCluster, func(r *http.Request) (any, error) { return s.back.Clusters(cluster(r)) }))
	mux.Route(apiPrefix+"nodes", s.watchable(v1alpha1.KindNode, func(r *http.Request) (any, error) { return s.back.Nodes(cluster(r)) }))
	mux.Route(apiPrefix+"topics", s.watchable(v1alpha1.KindTopic, func(r *http.Request) (any, error) { return s.back.Topics(r.Context(), cluster(r)) }))

	clusters := s.watchable(v1alpha1.KindCluster, func(r *http.Request) (any, error) { return s.back.Cluster(r.PathValue("name")) })
	clusters[http.MethodPut] = web.Method{Do: s.putCluster, Params: []string{"dryRun", "create"}, Body: true}
	clusters[http.MethodDelete] = web.Method{Do: s.deleteCluster, Params: []string{"dryRun", "purge-data"}}
	mux.Route(apiPrefix+"clusters/{name}", clusters)

	mux.Route(apiPrefix+"nodes/{name}", s.watchable(v1alpha1.KindNode, func(r *http.Request) (any, error) {
		return s.back.Node(cluster(r), r.PathValue("name"))
	}))

	topics := s.watchable(v1alpha1.KindTopic, func(r *http.Request) (any, error) {
		name, err := topicName(r)
		if err != nil {
			return nil, err
		}
		return s.back.Topic(r.Context(), cluster(r), name)
	}).For(access.NeedRead)
	topics[http.MethodPut] = web.Method{Do: s.putTopic, Params: []string{"dryRun", "create"}, Body: true, Need: access.NeedWrite}
	topics[http.MethodDelete] = web.Method{Do: s.deleteTopic, Params: []string{"dryRun", "allow-data-loss"}}
	mux.Route(apiPrefix+"topics/{name}", topics)
	s.routeGroups(mux)
}

// reading returns a handler that responds with the result of f. An API object is sent as YAML if
// the client prefers that; everything else is sent as JSON.
func reading(f func(*http.Request) (any, error)) web.Handler {
	return func(w http.ResponseWriter, r *http.Request) error {
		ctx, cancel := context.WithTimeout(r.Context(), askTimeout)
		defer cancel()
		v, err := f(r.WithContext(ctx))
		if err == nil {
			v, err = restrict(access.ClientOf(r), v)
		}
		if err != nil {
			return err
		}
		if o, ok := v.(v1alpha1.Object); ok && acceptsYAML(r) {
			return answerYAML(w, o)
		}
		return web.WriteJSON(w, http.StatusOK, v)
	}
}

const yamlType = "application/yaml"

// acceptsYAML reports whether a request prefers YAML to JSON.
func acceptsYAML(r *http.Request) bool {
	for part := range strings.SplitSeq(r.Header.Get("Accept"), ",") {
		switch kind, _, _ := strings.Cut(part, ";"); strings.ToLower(strings.TrimSpace(kind)) {
		case yamlType:
			return true
		case "application/json", "*/*":
			return false
		}
	}
	return false
}

// answerYAML writes an object in the same format as "wiberctl get -o yaml" prints.
func answerYAML(w http.ResponseWriter, o v1alpha1.Object) error {
	var b bytes.Buffer
	if err := manifests.EncodeYAML(&b, o); err != nil {
		return err
	}
	w.Header().Set("Content-Type", yamlType)
	_, _ = w.Write(b.Bytes()) // an error means that the client has disconnected
	return nil
}

// object decodes the object in the body of a PUT request. The object's name must match the name in
// the path.
func (s *Server) object(w http.ResponseWriter, r *http.Request, kind string) (v1alpha1.Object, error) {
	b, err := s.uploads.Read(w, r, manifests.MaxFileBytes)
	if err != nil {
		return nil, err
	}
	name := r.PathValue("name")
	d, err := manifests.DecodeDocument(kind, b)
	var wrong manifests.Errors
	if errors.As(err, &wrong) {
		return nil, invalidManifest(kind, name, wrong)
	}
	if err != nil {
		return nil, badRequest("%v", err)
	}
	if got := d.Object.Meta().Name; got != name {
		return nil, badRequest("metadata.name is %q, but the path has %q", got, name)
	}
	if kind == v1alpha1.KindCluster {
		existing, err := s.back.Clusters("")
		if err != nil {
			return nil, err
		}
		manifests.Place([]manifests.Document{d}, existing.Items, proc.PortFree)
	}
	return d.Object, nil
}

// invalidManifest returns the error for a body that cannot be decoded. Each cause has its line.
func invalidManifest(kind, name string, wrong manifests.Errors) *v1alpha1.Status {
	status := v1alpha1.Invalid(kind, name, wrong.Fields())
	for i, e := range wrong {
		status.Details.Causes[i].Line = e.Line
	}
	return status
}

func (s *Server) putCluster(w http.ResponseWriter, r *http.Request) error {
	creator, err := s.conditional(r, "create")
	if err != nil {
		return err
	}
	write := s.back.PutCluster
	if creator != nil {
		write = creator.CreateCluster
	}
	return s.put(w, r, v1alpha1.KindCluster, func(o v1alpha1.Object, dry bool) (Put, error) {
		put, err := write(o.(*v1alpha1.Cluster), dry)
		if err == nil && !dry {
			s.warnUnsaved(w)
		}
		return put, err
	})
}

func (s *Server) putTopic(w http.ResponseWriter, r *http.Request) error {
	create, err := web.Flag(r, "create")
	if err != nil {
		return err
	}
	write := s.back.PutTopic
	if create {
		write = s.back.CreateTopic
	}
	return s.put(w, r, v1alpha1.KindTopic, func(o v1alpha1.Object, dry bool) (Put, error) {
		if err := web.CheckPut(r, o.(*v1alpha1.Topic), create); err != nil {
			return Put{}, err
		}
		ctx, cancel := context.WithTimeout(r.Context(), askTimeout)
		defer cancel()
		return write(ctx, cluster(r), o.(*v1alpha1.Topic), dry)
	})
}

// put handles a PUT request: it decodes the object in the body and passes it to the function write.
// The response has status 201 if the object was created, and 200 otherwise.
func (s *Server) put(w http.ResponseWriter, r *http.Request, kind string, write func(o v1alpha1.Object, dry bool) (Put, error)) error {
	dry, err := dryRun(r)
	if err != nil {
		return err
	}
	o, err := s.object(w, r, kind)
	if err != nil {
		return err
	}
	put, err := write(o, dry)
	if err != nil {
		return err
	}
	w.Header().Set(v1alpha1.ResultHeader, put.Result)
	warn(w, put.Warnings)
	status := http.StatusOK
	if put.Result == "created" {
		status = http.StatusCreated
	}
	return web.WriteJSON(w, status, put.Object)
}

// warn adds a Warning header to the response for each of the warnings, which are meant for the
// user.
func warn(w http.ResponseWriter, warnings []string) {
	for _, warning := range warnings {
		w.Header().Add("Warning", "299 - "+strconv.Quote(strings.Map(printable, warning)))
	}
}

func printable(r rune) rune {
	if r < ' ' || r > '~' {
		return '?'
	}
	return r
}

func (s *Server) deleteCluster(w http.ResponseWriter, r *http.Request) error {
	purge, err := web.Flag(r, "purge-data")
	if err != nil {
		return err
	}
	dry, err := dryRun(r)
	if err != nil {
		return err
	}
	web.AllowTime(w, actTimeout)
	ctx, cancel := context.WithTimeout(r.Context(), actTimeout)
	defer cancel()
	name := r.PathValue("name")
	warnings, err := s.back.DeleteCluster(ctx, name, purge, dry)
	if err != nil {
		return err
	}
	warn(w, warnings)
	if !dry {
		s.warnUnsaved(w)
	}
	return web.WriteJSON(w, http.StatusOK, v1alpha1.NewSuccess(v1alpha1.KindCluster, name))
}

func (s *Server) deleteTopic(w http.ResponseWriter, r *http.Request) error {
	allow, err := web.Flag(r, "allow-data-loss")
	if err != nil {
		return err
	}
	dry, err := dryRun(r)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(r.Context(), askTimeout)
	defer cancel()
	name, err := topicName(r)
	if err != nil {
		return err
	}
	if err := s.back.DeleteTopic(ctx, cluster(r), name, allow, dry); err != nil {
		return err
	}
	return web.WriteJSON(w, http.StatusOK, v1alpha1.NewSuccess(v1alpha1.KindTopic, name))
}

// topicName returns the topic name in the path, or a NotFound error if the name is invalid. The
// check is needed because the name becomes part of a URL that is sent to a node. In that URL, a
// name like a/../b would select a different topic.
func topicName(r *http.Request) (string, error) {
	name := r.PathValue("name")
	if v1alpha1.CheckName(v1alpha1.KindTopic, name) != nil {
		return "", v1alpha1.NotFound(v1alpha1.KindTopic, name)
	}
	return name, nil
}
