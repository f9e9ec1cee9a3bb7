package kafka

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func init() {
	examples[kmsg.DescribeCluster] = example{versions: "0-2", allowed: "shop", request: func(int16) kmsg.Request {
		return &kmsg.DescribeClusterRequest{EndpointType: brokerEndpoints}
	}}
}

func TestDescribeCluster(t *testing.T) {
	serve(t, func(r *rig) {
		c := r.dial()
		resp := ask[*kmsg.DescribeClusterResponse](c, &kmsg.DescribeClusterRequest{EndpointType: brokerEndpoints, IncludeFencedBrokers: true, IncludeClusterAuthorizedOperations: true})
		r.equal("brokers", show(resp.Brokers), "[{NodeID:1 Host:n1 Port:9401} {NodeID:2 Host:n2 Port:9402} {NodeID:3 Host:n3 Port:9403 IsFenced:true}]")
		r.equal("operations", resp.ClusterAuthorizedOperations, 8096)
		for kind, want := range []code{115, none, 114, 115} {
			r.equal("code", ask[*kmsg.DescribeClusterResponse](c, &kmsg.DescribeClusterRequest{EndpointType: int8(kind)}).ErrorCode, want)
		}
	})
}
