package kafka

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics"
)

func init() {
	examples[kmsg.IncrementalAlterConfigs] = example{versions: "0-1", allowed: "admin", request: func(int16) kmsg.Request {
		return alterRequest(kmsg.IncrementalAlterConfigOpSet, "retention.bytes", "5000000")
	}}
}

func TestIncrementalAlterConfigs(t *testing.T) {
	const (
		set, remove   = kmsg.IncrementalAlterConfigOpSet, kmsg.IncrementalAlterConfigOpDelete
		add, subtract = kmsg.IncrementalAlterConfigOpAppend, kmsg.IncrementalAlterConfigOpSubtract
		list          = "leader.replication.throttled.replicas"
	)
	serve(t, func(r *rig) {
		c := r.dial()
		alter := func(topic string, changes ...configChange) code {
			req := alterRequest(set, "", "")
			req.Resources[0].ResourceName, req.Resources[0].Configs = topic, changes
			return ask[*kmsg.IncrementalAlterConfigsResponse](c, req).Resources[0].ErrorCode
		}
		change := func(op kmsg.IncrementalAlterConfigOp, name, value string) configChange {
			return configChange{Name: name, Op: op, Value: &value}
		}
		good := change(set, "flush.ms", "5")
		r.equal("refused", []code{
			alter("orders", configChange{Name: "segment.ms"}), alter("orders", good, good), alter("orders", change(9, "flush.ms", "5")),
			alter("orders", good, change(add, "segment.ms", "5")), alter("orders", change(subtract, "cleanup.policy", "delete")),
			alter("", good), alter("a b", good), alter("missing", good),
		}, "[42 42 42 40 40 42 17 3]")
		twice := alterRequest(set, "flush.ms", "5")
		twice.Resources = append(twice.Resources, twice.Resources...)
		for _, x := range ask[*kmsg.IncrementalAlterConfigsResponse](c, twice).Resources {
			r.equal("one resource twice", x.ErrorCode, invalidRequest)
		}
		r.equal("after the refusals", c.ownConfigs(), "[]")

		r.equal("accepted", []code{
			alter("orders", change(add, list, "0:1,1:1"), change(add, "cleanup.policy", "delete")), alter("orders", change(add, list, "1:1,2:1")),
			alter("orders", change(subtract, list, "0:1,5:5")), alter("orders", configChange{Name: "unknown", Op: remove}),
		}, "[0 0 0 0]")
		r.equal("lists", c.ownConfigs(), "[cleanup.policy=delete "+list+"=1:1,2:1]")
	})
}

// heldPuts is a backend that stores no topic until resumec is closed.
type heldPuts struct {
	Backend
	resumec chan struct{}
}

func (b *heldPuts) PutTopic(ctx context.Context, t *v1alpha1.Topic) (*v1alpha1.Topic, topics.Effect, error) {
	<-b.resumec
	return b.Backend.PutTopic(ctx, t)
}

func TestConcurrentChangesOfATopicAreAllKept(t *testing.T) {
	held := new(heldPuts)
	hold := func(o *Options) {
		held.Backend, held.resumec = o.Backend, make(chan struct{})
		o.Backend = held
	}
	serveWith(t, hold, func(r *rig) {
		a, b := r.dial(), r.dial()
		a.send(alterRequest(kmsg.IncrementalAlterConfigOpSet, "retention.bytes", "5000000"))
		b.send(alterRequest(kmsg.IncrementalAlterConfigOpSet, "retention.ms", "60000"))
		synctest.Wait()
		close(held.resumec)
		for _, c := range []*client{a, b} {
			r.equal("error", receive[*kmsg.IncrementalAlterConfigsResponse](c, 1).Resources[0].ErrorCode, none)
		}
		r.equal("settings", a.ownConfigs(), "[retention.bytes=5000000 retention.ms=60000]")
	})
}
