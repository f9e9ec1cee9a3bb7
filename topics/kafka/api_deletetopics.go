package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/wire"
)

func init() {
	apis[kmsg.DeleteTopics] = api{
		oldest: 0, newest: 6, need: access.NeedAdmin,
		layout:        layout{array(str).until(5), structs(str, uuid).since(6), i32},
		handle:        timed((*conn).deleteTopics),
		dropAbandoned: true,
	}
}

func (c *conn) deleteTopics(ctx context.Context, req *kmsg.DeleteTopicsRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.DeleteTopicsResponse)
	var doomed []deletion
	for _, name := range req.TopicNames {
		doomed = append(doomed, deletion{name: name, named: true})
	}
	for _, t := range req.Topics {
		doomed = append(doomed, c.resolveDeletion(ctx, t))
	}
	withRepeats(doomed, deletion.key, func(d deletion, repeated bool) {
		out := kmsg.DeleteTopicsResponseTopic{TopicID: d.id}
		if d.named {
			out.Topic = &d.name
		}
		switch {
		case repeated:
			d.err = errRepeatedTopic
		case d.err == nil:
			out.TopicID, d.err = c.deleteTopic(ctx, d)
		}
		out.ErrorCode, out.ErrorMessage = c.adminProblem(d.err)
		resp.Topics = append(resp.Topics, out)
	})
	return resp
}

// deletion is a topic that a request wants to delete.
type deletion struct {
	name  string
	named bool     // the request has the name, or it was found by the id
	id    [16]byte // zero unless the request has it
	err   error
}

// key is the same for all deletions of one topic, whether by name or by id.
func (d deletion) key() deletion {
	if d.named {
		return deletion{name: d.name, named: true}
	}
	return deletion{id: d.id}
}

var errUnknownTopicID = errorf(unknownTopicID, "no topic has this id")

func (c *conn) resolveDeletion(ctx context.Context, want kmsg.DeleteTopicsRequestTopic) deletion {
	d := deletion{name: orEmpty(want.Topic), named: want.Topic != nil, id: want.TopicID}
	if d.named == (d.id != [16]byte{}) {
		d.err = errorf(invalidRequest, "a topic must have either a name or an id")
	}
	if d.named || d.err != nil {
		return d
	}
	if d.err = c.authorize(""); d.err != nil {
		return d
	}
	if _, d.err = c.backend.Barrier(ctx, wire.ReadLinearizable, []backend.MinIndex{{Group: backend.Catalogue}}); d.err != nil {
		return d
	}
	if t, _ := c.topicByID(d.id); t != nil {
		d.name, d.named = t.Name, true
	} else {
		d.err = errUnknownTopicID
	}
	return d
}

// deleteTopic deletes a topic, unless its deletionPolicy is Retain. A topic that was created
// automatically on first use is deleted even with Retain, because there the policy is only a
// default and not a user's choice.
func (c *conn) deleteTopic(ctx context.Context, d deletion) (id [16]byte, err error) {
	t, err := c.currentTopic(ctx, d.name)
	if err != nil {
		return d.id, err
	}
	if stored, ok := c.backend.Topic(d.name); ok {
		id = topicID(stored)
	}
	if d.id != [16]byte{} && d.id != id { // the name belongs to a newer topic
		return d.id, errUnknownTopicID
	}
	implicit := t.Annotations[v1alpha1.AnnotationCreatedBy] == v1alpha1.CreatedByPublish
	if t.Spec.DeletionPolicy == v1alpha1.DeletionRetain && !implicit {
		return id, errorf(policyViolation, "topic %s has deletionPolicy Retain: set deletionPolicy: Delete, or delete it with wiberctl", d.name)
	}
	return id, c.backend.DeleteTopic(ctx, d.name, implicit)
}
