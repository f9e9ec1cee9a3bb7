package kafka

import (
	"context"
	"io"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/wire"
)

// faultHooks apply injected faults; see member/internal/fault.
type faultHooks interface {
	AwaitResume(ctx context.Context) error
	KafkaError(request v1alpha1.FaultRequest, topics []string) (code int16, only string)
	BeforeResponse(request v1alpha1.FaultRequest, topics []string, since time.Duration) (hold func(context.Context) bool)
}

// faults are the injected faults of a Server. The zero value is for a node that allows none.
type faults struct{ hooks faultHooks }

func faultsOf(b Backend) (f faults) {
	if node, ok := b.(interface{ FaultHooks() any }); ok {
		f.hooks, _ = node.FaultHooks().(faultHooks)
	}
	return f
}

// awaitResume waits while the node is paused.
func (f faults) awaitResume(ctx context.Context) error {
	if f.hooks == nil {
		return nil
	}
	return f.hooks.AwaitResume(ctx)
}

// injected is the error that a fault has chosen for a request. The zero value is no error.
type injected struct {
	err   error
	topic string // empty for all topics
}

// of returns the error for a topic of the request, or nil.
func (i injected) of(topic string) error {
	if i.topic != "" && i.topic != topic {
		return nil
	}
	return i.err
}

// refusal must be called once for each Produce, Fetch and OffsetCommit, before it has any effect.
func (f faults) refusal(req kmsg.Request) injected {
	if f.hooks == nil {
		return injected{}
	}
	var request v1alpha1.FaultRequest
	var topics []string
	switch req := req.(type) {
	case *kmsg.ProduceRequest:
		request = v1alpha1.RequestProduce
		for _, t := range req.Topics {
			topics = append(topics, t.Topic)
		}
	case *kmsg.FetchRequest:
		request = v1alpha1.RequestFetch
		for _, t := range req.Topics {
			topics = append(topics, t.Topic)
		}
	case *kmsg.OffsetCommitRequest:
		request = v1alpha1.RequestOffsetCommit
		for _, t := range req.Topics {
			topics = append(topics, t.Topic)
		}
	}
	c, only := f.hooks.KafkaError(request, topics)
	if c == none {
		return injected{}
	}
	return injected{injectedError{&codedError{c, "the error was injected by a fault"}}, only}
}

// injectedError is the error of a request that a fault has failed.
type injectedError struct{ *codedError }

func (e injectedError) Unwrap() error { return e.codedError }

// counted returns the code under which the metrics count a real error of this kind, or else Internal.
func (e injectedError) counted() wire.Code {
	if e.code == topicAuthorizationFailed {
		return wire.Denied
	}
	for _, c := range []wire.Code{wire.NoTopic, wire.BadTopic, wire.TooLarge, wire.Gap, wire.Fenced, wire.NoQuorum, wire.Timeout} {
		if wireCodes[c] == e.code {
			return c
		}
	}
	return wire.Internal
}

// beforeResponse returns nil, or a function that waits and then reports whether to send the
// response. A fault affects only a response that reports stored batches, messages or committed
// offsets. Otherwise a redirection or an empty fetch would use up its count.
func (f faults) beforeResponse(resp kmsg.Response, since time.Duration) (hold func(context.Context) bool) {
	if f.hooks == nil {
		return nil
	}
	var request v1alpha1.FaultRequest
	var topics []string
	switch resp := resp.(type) {
	case *kmsg.ProduceResponse:
		request = v1alpha1.RequestProduce
		for _, t := range resp.Topics {
			if slices.ContainsFunc(t.Partitions, func(p kmsg.ProduceResponseTopicPartition) bool { return p.ErrorCode == none }) {
				topics = append(topics, t.Topic)
			}
		}
	case *kmsg.FetchResponse:
		request = v1alpha1.RequestFetch
		for _, t := range resp.Topics {
			if slices.ContainsFunc(t.Partitions, func(p kmsg.FetchResponseTopicPartition) bool { return len(p.RecordBatches) > 0 }) {
				topics = append(topics, t.Topic)
			}
		}
	case *kmsg.OffsetCommitResponse:
		request = v1alpha1.RequestOffsetCommit
		for _, t := range resp.Topics {
			if slices.ContainsFunc(t.Partitions, func(p kmsg.OffsetCommitResponseTopicPartition) bool { return p.ErrorCode == none }) {
				topics = append(topics, t.Topic)
			}
		}
	}
	return f.hooks.BeforeResponse(request, topics, since)
}

// holdResponse waits if a fault delays the response, and returns an error if one drops it.
func (c *conn) holdResponse(ctx context.Context, resp kmsg.Response) error {
	if c.faults.hooks == nil {
		return nil
	}
	if hold := c.faults.beforeResponse(resp, c.o.Clock.Mono()); hold != nil && !hold(ctx) {
		return io.EOF
	}
	return nil
}
