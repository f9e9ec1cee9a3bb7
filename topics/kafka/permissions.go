package kafka

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics"
)

// authorize returns an error unless the client has the permission that the current request needs for
// a topic.
func (c *conn) authorize(topic string) error {
	need := apis[c.api].need
	subject := topic
	if need == access.NeedAdmin {
		subject = "use " + c.api.Name()
	}
	err := c.who.Check(need, subject)
	if err == nil || need == access.NeedRead && topic == offsetsTopic.Name {
		return nil
	}
	c.logDenial(err)
	return errorf(topicAuthorizationFailed, "%v", err)
}

// logDenial logs why a request was denied. Most responses have only an error code, so the client
// cannot show the reason.
func (c *conn) logDenial(reason error) {
	c.log.Warn("refused a Kafka request: permission denied", "addr", c.nc.RemoteAddr().String(), "request", c.api.Name(), "reason", reason)
}

// authorizedTopic returns a topic, or nil without an error if the topic does not exist. If the
// client lacks the permission, it returns an error that does not reveal whether the topic exists.
func (c *conn) authorizedTopic(name string) (*topics.Topic, error) {
	if err := c.authorize(name); err != nil {
		return nil, err
	}
	t, _ := c.topic(name)
	return t, nil
}

// mayUseGroup reports whether the client may see and join a consumer group. If the group has
// committed offsets in existing topics, the client must be allowed to read at least one of those
// topics. Any client may use a group that has no such offsets.
func (c *conn) mayUseGroup(name string) bool {
	if c.who.IsAdmin() {
		return true
	}
	owned := false
	for _, o := range c.backend.Committed(name) {
		if t, ok := c.backend.TopicByUID(o.UID); ok && c.who.MayRead(t.Name) {
			return true
		}
		owned = owned || !c.backend.Deleted(o.UID)
	}
	return !owned
}

func (c *conn) authorizeGroup(name string) bool {
	ok := c.mayUseGroup(name)
	if !ok {
		c.logDenial(v1alpha1.GroupDenied(c.who, v1alpha1.EscapeGroupName(name)))
	}
	return ok
}

// coordinate passes a request to the coordinator, unless the client lacks the permission. The
// Coordinator itself knows nothing about permissions. The rules for reply are those of
// Coordinator.Handle.
func (c *conn) coordinate(req kmsg.Request, reply func(kmsg.Response)) {
	if resp := c.refuseGroup(req); resp != nil {
		reply(resp)
		return
	}
	if commit, ok := req.(*kmsg.OffsetCommitRequest); ok {
		reply = c.restrictCommit(commit, reply)
	}
	c.coordinator.Handle(req, c.client, reply)
	signal(c.groupsc)
}

// refuseGroup checks whether the client may make a request about consumer groups. It returns an
// error response if not, and nil if the request is allowed.
func (c *conn) refuseGroup(req kmsg.Request) kmsg.Response {
	const refused = groupAuthorizationFailed
	switch req := req.(type) {
	case *kmsg.JoinGroupRequest:
		if !c.authorizeGroup(req.Group) {
			return &kmsg.JoinGroupResponse{Version: req.Version, ErrorCode: refused, Generation: -1}
		}
	case *kmsg.SyncGroupRequest:
		if !c.authorizeGroup(req.Group) {
			return &kmsg.SyncGroupResponse{Version: req.Version, ErrorCode: refused}
		}
	case *kmsg.HeartbeatRequest:
		if !c.authorizeGroup(req.Group) {
			return &kmsg.HeartbeatResponse{Version: req.Version, ErrorCode: refused}
		}
	case *kmsg.LeaveGroupRequest:
		if !c.authorizeGroup(req.Group) {
			return &kmsg.LeaveGroupResponse{Version: req.Version, ErrorCode: refused}
		}
	case *kmsg.OffsetFetchRequest:
		if !c.authorizeGroup(req.Group) {
			return refuseOffsetFetch(req, refused)
		}
	case *kmsg.OffsetCommitRequest:
		if !c.authorizeGroup(req.Group) {
			return &kmsg.OffsetCommitResponse{Version: req.Version, Topics: refuseCommits(req.Topics, refused)}
		}
	case *kmsg.DeleteGroupsRequest:
		if c.authorize("") != nil {
			resp := &kmsg.DeleteGroupsResponse{Version: req.Version}
			for _, name := range distinct(req.Groups) {
				resp.Groups = append(resp.Groups, kmsg.DeleteGroupsResponseGroup{Group: name, ErrorCode: refused})
			}
			return resp
		}
	}
	return nil
}

func refuseCommits(wanted []kmsg.OffsetCommitRequestTopic, c code) (refused []kmsg.OffsetCommitResponseTopic) {
	for _, want := range wanted {
		out := kmsg.OffsetCommitResponseTopic{Topic: want.Topic}
		for _, p := range want.Partitions {
			out.Partitions = append(out.Partitions, kmsg.OffsetCommitResponseTopicPartition{Partition: p.Partition, ErrorCode: c})
		}
		refused = append(refused, out)
	}
	return refused
}

// restrictCommit removes from req the topics that the client may not read. It returns a wrapper
// around reply that adds an error for each removed topic to the response.
func (c *conn) restrictCommit(req *kmsg.OffsetCommitRequest, reply func(kmsg.Response)) func(kmsg.Response) {
	var denied []kmsg.OffsetCommitRequestTopic
	req.Topics = slices.DeleteFunc(req.Topics, func(want kmsg.OffsetCommitRequestTopic) bool {
		err := c.authorize(want.Topic)
		if err != nil {
			denied = append(denied, want)
		}
		return err != nil
	})
	return func(resp kmsg.Response) {
		commit := resp.(*kmsg.OffsetCommitResponse)
		commit.Topics = append(commit.Topics, refuseCommits(denied, topicAuthorizationFailed)...)
		reply(resp)
	}
}

// restrict takes a response of the coordinator, and removes the groups and offsets that the client
// may not see.
func (c *conn) restrict(req kmsg.Request, resp kmsg.Response) kmsg.Response {
	switch resp := resp.(type) {
	case *kmsg.ListGroupsResponse:
		resp.Groups = slices.DeleteFunc(resp.Groups, func(g kmsg.ListGroupsResponseGroup) bool { return !c.mayUseGroup(g.Group) })
	case *kmsg.DescribeGroupsResponse:
		for i, g := range resp.Groups {
			if !c.authorizeGroup(g.Group) {
				resp.Groups[i] = kmsg.NewDescribeGroupsResponseGroup()
				resp.Groups[i].Group, resp.Groups[i].ErrorCode = g.Group, groupAuthorizationFailed
			}
		}
	case *kmsg.OffsetFetchResponse:
		if req.(*kmsg.OffsetFetchRequest).Topics == nil {
			resp.Topics = slices.DeleteFunc(resp.Topics, func(t kmsg.OffsetFetchResponseTopic) bool { return !c.who.MayRead(t.Topic) })
		}
		for _, t := range resp.Topics {
			if c.authorize(t.Topic) != nil {
				for i, p := range t.Partitions {
					t.Partitions[i] = noOffset(p.Partition, topicAuthorizationFailed)
				}
			}
		}
	}
	return resp
}
