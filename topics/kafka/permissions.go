package kafka

import (
	"github.com/wiber/wiber/config/access"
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
