package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/wire"
)

func init() {
	apis[kmsg.Metadata] = api{
		oldest: 0, newest: 13, need: access.NeedRead,
		layout: layout{structs(uuid.since(10), str), i8.since(4), i8.since(8).until(10), i8.since(8)},
		handle: writes((*conn).metadata),
	}
}

// metadata answers a Metadata request.
func (c *conn) metadata(ctx context.Context, h header, req *kmsg.MetadataRequest) error {
	var listed []listedTopic
	if req.Topics == nil || req.Version == 0 && len(req.Topics) == 0 {
		var err error
		if listed, err = c.allTopics(ctx); err != nil {
			return err // the protocol has no error code for an outdated list, so the connection is closed
		}
	} else if len(req.Topics) > 0 {
		listed = c.requestedTopics(ctx, req)
	}
	v := c.view() // after the waits above, so that the leaders are current
	resp := metadataResponse{
		encoder: encoder{flexible: req.IsFlexible()}, req: req, correlation: h.correlation, who: c.who,
		clusterID: c.o.ClusterID, topics: listed, raftGroup: c.raftGroup, view: v, placements: v.placements(),
	}
	return resp.send(func(part []byte) error { return c.write(part, nil) })
}

// allTopics returns the topics that the client may read, and offsetsTopic. If the catalogue has a
// leader, the list is up to date. It reads the topics in pages, so that the catalogue is never locked
// for long.
func (c *conn) allTopics(ctx context.Context) (all []listedTopic, err error) {
	limited, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	for !c.catchUp(limited, backend.Catalogue) && c.backend.Leadership(backend.Catalogue).Node != 0 {
		if limited.Err() != nil {
			return nil, limited.Err()
		}
	}
	const page, listedBytes = 256, 48 // twice the size of a listedTopic, because the slice grows
	for after := ""; ; {
		if err := c.reserve(ctx, (len(all)+page)*listedBytes); err != nil {
			return nil, err
		}
		list := c.backend.Topics(after, page)
		for _, t := range list {
			if after = t.Name; c.who.MayRead(t.Name) {
				all = append(all, listedTopic{topic: t})
			}
		}
		if len(list) < page {
			break
		}
	}
	if t, _ := c.topic(offsetsTopic.Name); t == offsetsTopic {
		all = append(all, listedTopic{topic: t})
	}
	return all, nil
}

// requestedTopics returns the topics that a request names, each only once.
func (c *conn) requestedTopics(ctx context.Context, req *kmsg.MetadataRequest) (listed []listedTopic) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	type key struct {
		name string
		id   [16]byte
	}
	current, seen := c.catchUp(ctx, backend.Catalogue), map[key]bool{}
	for i := range req.Topics {
		want := &req.Topics[i]
		t, failure := c.findTopic(ctx, *want, req.Version < 4 || req.AllowAutoTopicCreation, current)
		found := listedTopic{t, want, failure}
		if k := (key{orEmpty(found.name()), found.id()}); !seen[k] {
			listed, seen[k] = append(listed, found), true
		}
	}
	return listed
}

// findTopic returns the topic that a Metadata request names, or an error code. The argument
// "current" says whether this node's copy of the catalogue is up to date. If the copy is outdated,
// a topic that is missing from the copy may still exist.
func (c *conn) findTopic(ctx context.Context, want kmsg.MetadataRequestTopic, create, current bool) (*topics.Topic, code) {
	// If the request has an id, use it even if the name is not null. When the Java client asks for
	// a topic by id, it sends an empty name instead of a null one.
	if want.Topic == nil || want.TopicID != [16]byte{} {
		t, failure := c.topicByID(want.TopicID)
		if t != nil && c.authorize(t.Name) != nil {
			return nil, topicAuthorizationFailed
		}
		return t, failure
	}
	name := *want.Topic
	switch t, err := c.authorizedTopic(name); {
	case err != nil:
		return nil, topicAuthorizationFailed
	case t != nil:
		return t, none
	case wire.CheckNewTopicName(name) != nil:
		return nil, invalidTopic
	case !current:
		return nil, leaderNotAvailable
	case !create || c.o.NoAutoCreate && !c.who.May(access.NeedWrite, name):
		return nil, unknownTopicOrPartition
	}
	if err := c.who.Check(access.NeedWrite, name); err != nil {
		// Apache Kafka answers the same. If the topic were only unknown, a producer would wait for it.
		c.logDenial(err)
		return nil, topicAuthorizationFailed
	}
	t, err := c.backend.EnsureTopic(ctx, name)
	if failure := c.code(err); failure == none || failure == unknownTopicOrPartition {
		return t, failure
	}
	return nil, leaderNotAvailable
}
