package kafka

import (
	"net"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// secondPort is a listener whose connections have its address.
type secondPort struct{ *rig }

func (p secondPort) Accept() (net.Conn, error) {
	c, err := p.rig.Accept()
	return addressedConn{c, p.Addr()}, err
}

func TestEachListenerAdvertisesItsOwnAddresses(t *testing.T) {
	inside := &rig{}
	twoListeners := func(o *Options) {
		inside.acceptc, inside.closedc = make(chan net.Conn), make(chan struct{})
		o.Internal = secondPort{inside}
		o.Backend = brokerList{o.Backend, []Broker{
			{ID: 1, Up: true, Host: "localhost", Port: 19091, Advertised: true, InternalHost: "n1", InternalPort: 9501},
			{ID: 2, Up: true, Host: "localhost", Port: 19092, Advertised: true}, // has not restarted with the new port yet
		}}
	}
	serveWith(t, twoListeners, func(r *rig) {
		inside.t = r.t
		for c, want := range map[*client][2]string{
			r.dial():      {"[{NodeID:1 Host:localhost Port:19091} {NodeID:2 Host:localhost Port:19092}]", "[localhost 19091]"},
			inside.dial(): {"[{NodeID:1 Host:n1 Port:9501} {NodeID:2 Host:localhost Port:19092}]", "[n1 9501]"},
		} {
			r.equal("Metadata", show(ask[*kmsg.MetadataResponse](c, &kmsg.MetadataRequest{}).Brokers), want[0])
			r.equal("DescribeCluster", show(ask[*kmsg.DescribeClusterResponse](c, sample(kmsg.DescribeCluster, 0)).Brokers), want[0])
			found := ask[*kmsg.FindCoordinatorResponse](c, &kmsg.FindCoordinatorRequest{Version: 3, CoordinatorKey: "g"})
			r.equal("FindCoordinator", []any{found.Host, found.Port}, want[1])
		}
		r.shutDown()
		<-inside.closedc
	})
}
