package cli

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"testing"

	"github.com/wiber/wiber/topics/wire"
)

func TestKafkaRoutes(t *testing.T) {
	t.Parallel()
	var tried []string
	reachable, advertised := "", "public:19092"
	newRoutes := func(port string) *kafkaRoutes {
		r := &kafkaRoutes{ports: []string{port}, routes: map[string][2]string{}}
		r.connect = func(_ context.Context, _, address string) (net.Conn, error) {
			if tried = append(tried, address); address != reachable {
				return nil, errors.New("connection refused")
			}
			return new(net.TCPConn), nil
		}
		r.info = func(context.Context) ([]wire.NodeLine, error) {
			return []wire.NodeLine{
				{Node: "n1", Fields: []wire.Field{{Name: "kafka", Value: "m1:9401"}, {Name: "advertised", Value: "m1:9401"}}},
				{Node: "n2", Fields: []wire.Field{{Name: "kafka", Value: "m2:9402"}, {Name: "advertised", Value: advertised}}},
			}, nil
		}
		r.refresh(t.Context())
		return r
	}
	check := func(what string, r *kafkaRoutes, address, works, want string) {
		t.Helper()
		tried, reachable = nil, works
		_, err := r.dial(t.Context(), "tcp", address)
		if got := strings.Join(tried, " "); got != want || (err == nil) != slices.Contains(tried, works) {
			t.Errorf("%s: tried %q with the result %v, want %q", what, got, err, want)
		}
	}
	r := newRoutes("9401")
	check("no kafkaAdvertise", r, "m1:9401", "", "m1:9401")
	check("the node's network", r, "public:19092", "m2:9402", "m2:9402")
	check("the node is down", r, "public:19092", "", "m2:9402 public:19092")
	check("another network", r, "public:19092", "public:19092", "m2:9402 public:19092")
	check("another network, again", r, "public:19092", "public:19092", "public:19092")
	advertised = "moved:19092"
	check("a changed setting", r, "moved:19092", "m2:9402", "moved:19092")
	check("a changed setting, again", r, "moved:19092", "m2:9402", "m2:9402")
	check("forwarded ports", newRoutes("19401"), "moved:19092", "m2:9402", "moved:19092")
}
