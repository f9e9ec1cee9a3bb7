package member

import (
	"context"

	"github.com/wiber/wiber/topics/kafka"
)

var _ kafka.AutoCreator = nodeBackend{}

func (b nodeBackend) AutoCreatePartitions() int { return b.cat.AutoCreatePartitions() }

func (b nodeBackend) WithholdTopic(ctx context.Context, name, reason string) error {
	return b.cat.WithholdTopic(ctx, name, reason)
}
