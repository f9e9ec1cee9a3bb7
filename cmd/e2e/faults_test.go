package e2e

import (
	"context"
	"net"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/wiber/wiber/topics/client"
)

// Each of the faults alone would fail one of the final publishes for ten minutes.
func TestFaultsHealWhenTheControllerIsKilled(t *testing.T) {
	t.Parallel()
	s := newSupervisor(t, manifest{nodes: 3, spec: "  allowFaults: true\n"})
	s.apply()
	s.run("create", "topic", "orders")
	publish := func(cl *client.Client) error {
		ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
		defer cancel()
		_, err := cl.Publish(ctx, client.Message{Topic: "orders", Value: []byte("x")})
		return err
	}
	var clients []*client.Client
	for _, name := range s.names {
		clients = append(clients, s.client(client.Options{}, name))
	}
	for _, fault := range []string{
		"drop-response", "delay-response --delay 10m", "kafka-error --error NOT_ENOUGH_REPLICAS",
		"full-disk n1 n2 n3", "slow-disk n1 n2 n3 --delay 10m", "delay n2 --delay 10m", "partition n1", "pause n3",
	} {
		s.run(strings.Fields("create fault --for 10m " + fault)...)
	}
	if publish(clients[0]) == nil {
		t.Fatal("the faults have no effect")
	}

	s.kill()
	killed := time.Now()
	for i, cl := range clients {
		eventually(t, time.Minute, "a publish through "+s.names[i]+" succeeds", func() error { return publish(cl) })
	}
	t.Logf("all nodes accept publishes %v after the controller was killed", time.Since(killed).Round(10*time.Millisecond))
	producer, err := newFranz(net.JoinHostPort(s.host, strconv.Itoa(s.port["n1"]+300)))
	if err != nil {
		t.Fatal(err)
	}
	defer producer.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	if err := producer.ProduceSync(ctx, &kgo.Record{Topic: "orders", Value: []byte("x")}).FirstErr(); err != nil {
		t.Fatal(err)
	}
}
