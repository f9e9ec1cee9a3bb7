package server

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/wiber/wiber/topics/backend/backendtest"
	"github.com/wiber/wiber/topics/batch"
	"github.com/wiber/wiber/topics/client"
	"github.com/wiber/wiber/topics/wire"
)

func TestHistorySendsBatchesAsTheyAreStored(t *testing.T) {
	t.Parallel()
	fake := backendtest.New()
	makeTopics(t, fake, 1, "a")
	plain, unreadable := batchOf(t, "gone", "1", "2"), gzipBatch(t, 4, 1, 3)
	fake.Append("a", 0, plain)
	fake.Append("a", 0, unreadable)
	fake.Trim("a", 0, 1)
	s := newTestSession(t, fake)
	defer s.end()
	got := replies(t, s, "HISTORY a/0 batches")
	for _, want := range []string{
		"MSG a - 1 ", fmt.Sprintf(" records=2 %d\n%s\nMSG a - 3 ", len(plain), plain),
		fmt.Sprintf(" records=3 %d\n%s\n+END a n=2 next=6 ", len(unreadable), unreadable),
	} {
		if !strings.Contains(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestAHistoryOfBatchesContinuesAfterBreaks(t *testing.T) {
	t.Parallel()
	inBubble(t, Options{}, func(t *testing.T, b *bubble) {
		makeTopics(t, b.fake, 1, "a")
		stored := gzipBatch(t, 3, 10, 3)
		for range 10 {
			b.fake.Append("a", 0, stored)
		}
		c, err := client.New(client.Options{Nodes: []string{"n1"}, Dial: func(ctx context.Context, addr string) (net.Conn, error) {
			conn, err := b.s.inside.dial(ctx, addr)
			return &brittle{conn, 500}, err
		}})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		h, next := c.History(t.Context(), "a/0", client.HistoryOptions{Batches: true}), uint64(0)
		defer h.Close()
		for ; h.Next(); next += 3 {
			if m := h.Message(); m.Offset != next || m.Records != 3 || !bytes.Equal(m.Value, stored) {
				t.Fatalf("got %+v, want the batch at offset %d", m, next)
			}
		}
		if next != 30 || h.Err() != nil {
			t.Errorf("ended at offset %d: %v", next, h.Err())
		}
	})
}

func TestRestoredBatchesAreChecked(t *testing.T) {
	t.Parallel()
	good, numbered := gzipBatch(t, 3, 10, 3), batchOf(t, "x")
	batch.Batch(numbered).SetProducer(batch.Producer{ID: 7})
	inBubble(t, Options{}, func(t *testing.T, b *bubble) {
		makeTopics(t, b.fake, 1, "a")
		for _, c := range []struct {
			m    client.Message
			says string
		}{
			{client.Message{Value: numbered}, "must not have a producer id"},
			{client.Message{Value: good[:len(good)-1]}, "not a valid record batch"},
			{client.Message{Value: good, Key: []byte("k")}, "batch excludes key="},
			{client.Message{Value: good}, "<nil>"},
		} {
			c.m.Topic, c.m.Batch, c.m.Restored = "a/0", true, &wire.Restored{Stamp: wire.Stamp{TS: 1}}
			if _, err := b.s.inside.client.Publish(t.Context(), c.m); !strings.Contains(fmt.Sprint(err), c.says) {
				t.Errorf("got %v, want %s", err, c.says)
			}
		}
		topic, _ := b.fake.Topic("a")
		if all, err := b.fake.Read(topic.Stream(0), 0, 1000); len(all) != 1 || !bytes.Equal(all[0].Batch, good) || !all[0].ClientTime {
			t.Errorf("stored: %+v, %v", all, err)
		}
	})
}
