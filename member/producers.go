package member

import (
	"github.com/wiber/wiber/member/internal/group"
	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/topics"
)

// KafkaProducers lists a shard's Kafka producers for DescribeProducers; see topics.Broker.KafkaProducers.
func (b nodeBackend) KafkaProducers(id uint64, wanted func(topics.Stream) bool) (found []topics.KafkaProducer) {
	b.groups.Get(raftnode.GroupID(id)).View(func(v group.View) { found = v.Broker.KafkaProducers(wanted) })
	return found
}
