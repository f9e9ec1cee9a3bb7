package kafkaload

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/wiber/wiber/cmd/internal/verify/history"
	"github.com/wiber/wiber/topics/wire"
)

const (
	// produceEvery is the time between two batches. It is short enough for several to be in flight
	// when a disk is slow.
	produceEvery = 20 * time.Millisecond
	// backlog is how many seconds of messages a producer keeps while a partition is unavailable.
	backlog = 2
)

// producer publishes to all partitions in turn. It retries each message for as long as the load
// runs, so it keeps its producer id through all faults.
type producer struct {
	*Load
	kafka    *kgo.Client
	client   int
	rate     float64
	inFlight []atomic.Int64 // by partition
	pending  sync.WaitGroup
}

func newProducer(l *Load, index int) (*producer, error) {
	setup := l.rec.Setup()
	p := &producer{Load: l, rate: float64(l.o.Rate) / producers, inFlight: make([]atomic.Int64, setup.Partitions)}
	options := []kgo.Opt{
		kgo.DefaultProduceTopic(l.topic), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.UnknownTopicRetries(-1),
		kgo.ProducerLinger(2 * time.Millisecond), kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.ProduceRequestTimeout(3 * time.Second), kgo.MaxBufferedRecords(int(p.limit())*setup.Partitions + 1),
	}
	if setup.LeaderAcks {
		options = append(options, kgo.RequiredAcks(kgo.LeaderAck()), kgo.DisableIdempotentWrite())
	}
	var err error
	if p.kafka, err = l.o.client(l.open, options...); err != nil {
		return nil, err
	}
	p.client = l.rec.AddClient(history.Client{Name: fmt.Sprint("kafka-producer-", index+1), Role: history.Producer, Batches: true})
	return p, nil
}

// limit returns how many messages may be in flight to one partition.
func (p *producer) limit() int64 { return int64(backlog*p.rate)/int64(len(p.inFlight)) + 1 }

func (p *producer) run() {
	ticker := p.o.Clock.NewTicker(produceEvery)
	defer ticker.Stop()
	for due, turn := 0.0, 0; p.running.Err() == nil; {
		select {
		case <-ticker.C():
			for due += p.rate * produceEvery.Seconds(); due >= 1; due-- {
				turn++
				p.send(turn % len(p.inFlight))
			}
		case <-p.running.Done():
		}
	}
	_ = p.kafka.Flush(p.open) // each message gets its own outcome
	p.kafka.Close()
	p.pending.Wait()
}

// send publishes the next message, unless the partition has too many in flight.
func (p *producer) send(partition int) {
	if p.inFlight[partition].Load() >= p.limit() {
		return
	}
	p.inFlight[partition].Add(1)
	p.pending.Add(1)
	a := p.rec.Begin(p.client)
	p.kafka.TryProduce(p.open, &kgo.Record{Partition: int32(partition), Value: a.Value}, func(r *kgo.Record, err error) {
		defer p.pending.Done()
		defer p.inFlight[partition].Add(-1)
		outcome, receipt := outcomeOf(r, err)
		p.rec.Finish(a, outcome, receipt, err)
		if outcome == history.Unknown {
			p.rec.NewSession(p.client) // franz-go continues with a new epoch
		}
	})
}

// outcomeOf classifies the result of a record. An error of a broker describes only the last of the
// client's attempts, so a record is refused only if it never left the client.
func outcomeOf(r *kgo.Record, err error) (history.Outcome, wire.Receipt) {
	switch {
	case errors.Is(err, kgo.ErrMaxBuffered):
		return history.Refused, wire.Receipt{}
	case err != nil:
		return history.Unknown, wire.Receipt{}
	}
	receipt := wire.Receipt{Topic: r.Topic, Partition: int(r.Partition), Ack: wire.Ack{Offset: uint64(r.Offset)}}
	if r.Offset < 0 { // DUPLICATE_SEQUENCE_NUMBER
		receipt.Offset, receipt.Duplicate = wire.NoOffset, true
	}
	return history.Acknowledged, receipt
}
