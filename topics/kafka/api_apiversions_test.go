package kafka

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func init() {
	examples[kmsg.ApiVersions] = example{versions: "0-5", allowed: "shop", request: func(int16) kmsg.Request {
		return &kmsg.ApiVersionsRequest{ClientSoftwareName: "test", ClientSoftwareVersion: "1", NodeID: -1}
	}}
}

func TestApiVersionsChecksWhichNodeTheClientExpects(t *testing.T) {
	serve(t, func(r *rig) {
		c := r.dial()
		for _, x := range []struct {
			cluster *string
			node    int32
			want    code
		}{
			{nil, -1, none}, {new("demo"), 1, none},
			{new("demo"), 2, rebootstrapRequired}, {new("other"), 1, rebootstrapRequired},
			{nil, 1, invalidRequest}, {new("demo"), -1, invalidRequest},
		} {
			req := &kmsg.ApiVersionsRequest{Version: 5, ClusterID: x.cluster, NodeID: x.node}
			r.equal(show(req), ask[*kmsg.ApiVersionsResponse](c, req).ErrorCode, x.want)
		}
	})
}
