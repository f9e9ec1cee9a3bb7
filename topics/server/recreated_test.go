package server

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/wiber/wiber/topics/client"
	"github.com/wiber/wiber/topics/wire"
)

// The topic of a subscription is deleted, the connection breaks, and the topic is created again.
// The client must receive each message of the old topic once, and then read the new topic from its
// beginning.
func TestSubscriptionContinuesInARecreatedTopic(t *testing.T) {
	for _, byTime := range []bool{false, true} {
		t.Run(fmt.Sprint("by time=", byTime), func(t *testing.T) {
			inBubble(t, Options{}, func(t *testing.T, b *bubble) { recreateTopicWhileDisconnected(t, b, byTime) })
		})
	}
}

func recreateTopicWhileDisconnected(t *testing.T, b *bubble, byTime bool) {
	var mu sync.Mutex
	var conn net.Conn // the most recent connection
	c, err := client.New(client.Options{Nodes: []string{"n1"}, Dial: func(ctx context.Context, addr string) (net.Conn, error) {
		mu.Lock()
		defer mu.Unlock()
		var err error
		conn, err = b.s.inside.dial(ctx, addr)
		return conn, err
	}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	var want []string
	publish := func(value string) {
		t.Helper()
		want = append(want, value)
		if status, body := b.publish("/topics/t/messages", value); status != 200 {
			t.Fatal(body)
		}
	}
	pause := func() { // long enough for the client to refresh its topics
		time.Sleep(3 * time.Second)
		synctest.Wait()
	}
	publish("old 0")
	s := c.Subscribe(t.Context(), "t", client.SubscribeOptions{From: wire.OffsetPosition(0), ByTime: byTime})
	var got []string
	done := make(chan struct{})
	go func() {
		defer close(done)
		for s.Next() {
			got = append(got, string(s.Message().Value))
		}
	}()
	for i := range 4 {
		publish(fmt.Sprint("old ", i+1))
	}
	pause()
	if err := b.fake.DeleteTopic(t.Context(), "t", true); err != nil {
		t.Fatal(err)
	}
	pause()
	mu.Lock()
	conn.Close()
	mu.Unlock()
	pause()
	for i := range 8 {
		publish(fmt.Sprint("new ", i))
	}
	pause()
	s.Close()
	<-done
	if !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
}
