package catalogue

import (
	"context"

	"github.com/wiber/wiber/member/internal/group"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/wire"
)

// AutoCreatePartitions returns the number of partitions of a topic that EnsureTopic creates.
func (c *Copy) AutoCreatePartitions() int { return max(c.o.AutoCreatePartitions, 1) }

// WithholdTopic keeps EnsureTopic from creating a topic, on all nodes; see topics.Withhold.
func (c *Copy) WithholdTopic(ctx context.Context, name, reason string) error {
	if have, _ := c.withheld(name); have == reason {
		return nil
	}
	_, err := c.commit(ctx, topics.NewWithhold(topics.Withhold{Name: name, Reason: reason}))
	return err
}

func (c *Copy) withheld(name string) (reason string, ok bool) {
	c.g.View(func(v group.View) { reason, ok = v.Catalogue.Withheld(name) })
	return reason, ok
}

// checkWithheld returns an error if a topic must not be created automatically.
func (c *Copy) checkWithheld(ctx context.Context, name string) error {
	if _, ok := c.withheld(name); !ok {
		return nil
	}
	if err := c.Barrier(ctx); err != nil { // the topic may have been created since
		return err
	}
	if reason, ok := c.withheld(name); ok {
		return wire.Errorf(wire.NoTopic, "topic %s does not exist, and is not created automatically because its settings were refused (%s): create it with other settings", name, reason)
	}
	return nil
}
