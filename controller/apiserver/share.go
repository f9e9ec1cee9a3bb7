package apiserver

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"

	"github.com/wiber/wiber/manifests"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/web"
)

// SharePath is the path at which controllers exchange their copies of a cluster.
const SharePath = "/cluster/share"

// Exchange is the body of a request to SharePath, and of its response.
type Exchange struct {
	// Shared is the sender's copy. In a response, it is the copy that the responding controller had
	// before it merged the one in the request.
	v1alpha1.Shared
	// Refused is set only in a response, if the copy in the request is newer but the responding
	// controller does not use it. Refused then gives the reason.
	Refused string `json:"refused,omitempty"`
}

// DecodeExchange decodes an Exchange. Unknown fields are errors, because they may be settings of a
// newer version of Wiber. If the controller ignored them, it would store a spec without these
// settings and pass that spec on to other controllers.
func DecodeExchange(body []byte) (e Exchange, err error) {
	d := json.NewDecoder(bytes.NewReader(body))
	d.DisallowUnknownFields()
	if err := d.Decode(&e); err != nil {
		return e, fmt.Errorf("%w; run the same version of wiberctl on all machines", err)
	}
	return e, nil
}

// clusterIDsHeader carries v1alpha1.Shared.IDs in requests to SharePath and in their responses.
const clusterIDsHeader = "Wiber-Cluster-Ids"

// WriteClusterIDs adds the cluster ids of an Exchange to its header.
func WriteClusterIDs(h http.Header, ids map[string]v1alpha1.ClusterIDs) {
	if len(ids) > 0 {
		text, _ := json.Marshal(ids) // strings can always be encoded
		h.Set(clusterIDsHeader, string(text))
	}
}

// ReadClusterIDs returns the cluster ids in the header of an Exchange, or nil if it has none.
func ReadClusterIDs(h http.Header) (ids map[string]v1alpha1.ClusterIDs, err error) {
	if text := h.Get(clusterIDsHeader); text != "" {
		if err := json.Unmarshal([]byte(text), &ids); err != nil {
			return nil, fmt.Errorf("the header %s: %w", clusterIDsHeader, err)
		}
	}
	return ids, nil
}

// share returns the handler of SharePath. A read-only controller responds with its own copy and
// ignores the copy in the request. Such a controller still learns of newer copies, from the
// responses to the requests that it sends to other controllers.
func (s *Server) share(readOnly bool) web.Handler {
	return func(w http.ResponseWriter, r *http.Request) error {
		if err := v1alpha1.CheckName(v1alpha1.KindCluster, cluster(r)); err != nil {
			return badRequest("cluster: %v", err)
		}
		body, err := s.uploads.Read(w, r, manifests.MaxFileBytes)
		if err != nil {
			return err
		}
		theirs, err := DecodeExchange(body)
		if err == nil {
			theirs.IDs, err = ReadClusterIDs(r.Header)
		}
		if err != nil {
			return badRequest("%v", err)
		}
		offered := theirs.Cluster != nil
		if readOnly {
			theirs = Exchange{}
		}
		mine, err := s.back.Exchange(cluster(r), theirs.Shared)
		if err != nil {
			return err
		}
		if readOnly && offered && mine.Cluster == nil {
			mine.Refused = "it is read-only and accepts no new cluster; start it once without --read-only"
		}
		WriteClusterIDs(w.Header(), mine.IDs)
		return web.WriteJSON(w, http.StatusOK, mine)
	}
}
