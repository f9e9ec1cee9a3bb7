package kafka

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestBadClientsAreClosedAndDoNotAffectOthers(t *testing.T) {
	small, large := frame(sample(kmsg.Produce, 9), 1), produceRequest("orders", 0, records(100_000, 1))
	large.Version = 9
	for name, x := range map[string]struct {
		bytes []byte
		after time.Duration
	}{
		"nothing":              {nil, idleTimeout},
		"HTTP":                 {[]byte("GET / HTTP/1.1\r\n\r\n"), 0},
		"TLS":                  {[]byte("\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03\x00"), 0},
		"the text protocol":    {[]byte("PUB orders hello\n"), 0},
		"a negative size":      {encode(int32(-1)), 0},
		"a tiny size":          {encode(int32(7)), 0},
		"a huge size":          {encode(int32(1<<31 - 1)), 0},
		"a large Metadata":     {encode(int32(maxRequestBytes+9), int16(3), int16(1), int32(1)), 0},
		"an unknown API":       {encode(int32(10), int16(999), int16(0), int32(1), int16(0)), 0},
		"an old version":       {frame(&kmsg.FetchRequest{Version: 3}, 1), 0},
		"a new version":        {frame(&kmsg.FetchRequest{Version: 13}, 1), 0},
		"a malformed body":     {encode(int32(12), int16(3), int16(1), int32(1), raw("junk")), 0},
		"half a size":          {small[:2], readTimeout},
		"half a request":       {small[:len(small)/2], readTimeout},
		"half a large request": {frame(large, 1)[:50_000], readTimeout},
	} {
		serve(t, func(r *rig) {
			bad := r.dial()
			if x.bytes != nil {
				bad.outc <- x.bytes
			}
			r.dial().alive()
			r.equal(name+": closed after", bad.closed(), x.after)
			r.dial().alive()
			r.equal(name+": stored messages", r.end(0), 0)
		})
	}
}

func TestIncompleteRequestsGiveUpTheirMemory(t *testing.T) {
	serve(t, func(r *rig) {
		req := produceRequest("orders", 0, records(1_000_000, 1))
		req.Version = 9
		for range 4 {
			r.dial().outc <- frame(req, 1)[:50_000]
		}
		c, start := r.dial(), time.Now()
		c.send(req)
		r.equal("code and time", []any{c.produced().ErrorCode, time.Since(start)}, []any{none, patienceWhenFull})
	})
}

func TestClientThatDoesNotReadIsClosed(t *testing.T) {
	for _, key := range []kmsg.Key{kmsg.Produce, kmsg.Fetch, kmsg.Metadata} {
		serve(t, func(r *rig) {
			r.furnish()
			deaf := r.dial()
			for range maxInFlight + 10 {
				deaf.send(sample(key, 0))
			}
			pass(writeTimeout - time.Second)
			r.dial().alive()
			r.equal("clients before the timeout", r.clients.Load(), 2)
			pass(2 * time.Second)
			r.equal("clients after the timeout", r.clients.Load(), 1)
			deaf.closed()
		})
	}
}

func TestClientThatDoesNotReadGivesUpItsMemory(t *testing.T) {
	serve(t, func(r *rig) {
		r.Append("orders", 0, records(1_000_000, 1))
		for range 2 {
			r.dial().send(fetchRequest(0, 0))
		}
		r.equal("fetch", r.dial().fetch(fetchRequest(0, 0)), "[0] after 1s")
	})
}

func TestTooManyConnectionsAreRefused(t *testing.T) {
	serve(t, func(r *rig) {
		var last *client
		for range testConnections {
			last = r.dial()
		}
		r.equal("closed after", r.dial().closed(), "0s")
		last.alive()
		last.conn.Close()
		synctest.Wait()
		r.dial().alive()
	})
}

func TestShutdownAnswersProduceAndFetchRequests(t *testing.T) {
	serve(t, func(r *rig) {
		r.furnish()
		r.Hold()
		producer, consumer, joiner := r.dial(), r.dial(), r.dial()
		producer.send(produceRequest("orders", 0, records(1, 1)))
		consumer.send(fetchRequest(0, 1))
		join := sample(kmsg.JoinGroup, 3).(*kmsg.JoinGroupRequest)
		join.MemberID = ""
		joiner.send(join)
		joiner.silent()
		go r.shutDown()
		r.equal("fetch", consumer.fetched(), "[] after 0s")
		joiner.closed()
		r.Release()
		r.equal("produce", producer.produced().ErrorCode, none)
		producer.closed()
	})
}

func TestShutdownDoesNotWaitForever(t *testing.T) {
	serve(t, func(r *rig) {
		r.Hold()
		r.dial().send(produceRequest("orders", 0, records(1, 1)))
		r.dial().send(&kmsg.ApiVersionsRequest{}) // this client does not read
		synctest.Wait()
		start := time.Now()
		r.shutDown()
		r.equal("time", time.Since(start), drainTimeout)
		r.Release() // the publish completes after the shutdown, which must do no harm
	})
}

func TestSessionsExpireWithoutRequests(t *testing.T) {
	serve(t, func(r *rig) {
		r.furnish()
		pass(idleTickEvery + 11*time.Second)
		stored, _ := r.ConsumerGroup("g")
		r.equal("members", stored.Members, 0)
	})
}

func TestAssignmentsAreDurable(t *testing.T) {
	for _, x := range []struct {
		missedTerms uint64
		want        string
	}{{0, `0 "assignment" 2`}, {1, `16 "" 1`}} {
		serve(t, func(r *rig) {
			r.furnish()
			c, retry := r.dial(), r.dial()
			sync := sample(kmsg.SyncGroup, 5).(*kmsg.SyncGroupRequest)
			sync.Generation = ask[*kmsg.JoinGroupResponse](c, sample(kmsg.JoinGroup, 7)).Generation
			r.set(func(s *nodeState) { s.holdChanges, s.missedTerms = true, x.missedTerms })
			for _, c := range []*client{c, retry} {
				c.send(sync)
				c.silent()
			}
			r.releaseChanges(nil)
			for _, c := range []*client{c, retry} {
				resp := receive[*kmsg.SyncGroupResponse](c, 5)
				stored, _ := r.ConsumerGroup("g")
				r.equal("code, assignment, stored generation", fmt.Sprintf("%d %q %d", resp.ErrorCode, resp.MemberAssignment, stored.Generation), x.want)
			}
		})
	}
}
