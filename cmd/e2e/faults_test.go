package e2e

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/wiber/wiber/topics/client"
)

// Each of the faults alone would fail one of the final publishes for ten minutes.
func TestFaultsHealWhenTheControllerIsKilled(t *testing.T) {
	t.Parallel()
	c := newCluster(t, manifest{nodes: 3, spec: "  allowFaults: true\n"})
	c.startAndApply()
	c.run("create", "topic", "orders")
	publish := func(cl *client.Client) error {
		ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
		defer cancel()
		_, err := cl.Publish(ctx, client.Message{Topic: "orders", Value: []byte("x")})
		return err
	}
	var clients []*client.Client
	for _, name := range c.names {
		clients = append(clients, c.client(client.Options{}, name))
	}
	for _, fault := range []string{
		"drop-response", "delay-response --delay 10m", "kafka-error --error NOT_ENOUGH_REPLICAS",
		"full-disk n1 n2 n3", "slow-disk n1 n2 n3 --delay 10m", "delay n2 --delay 10m", "partition n1", "pause n3",
	} {
		c.run(strings.Fields("create fault --for 10m " + fault)...)
	}
	if publish(clients[0]) == nil {
		t.Fatal("the faults have no effect")
	}

	c.killController()
	killed := time.Now()
	for i, cl := range clients {
		eventually(t, time.Minute, "a publish through "+c.names[i]+" succeeds", func() error { return publish(cl) })
	}
	t.Logf("all nodes accept publishes %v after the controller was killed", time.Since(killed).Round(10*time.Millisecond))
	producer, err := newFranz(c.broker("n1"))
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
