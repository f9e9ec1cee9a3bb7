package kafka

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func init() {
	examples[kmsg.DeleteTopics] = example{versions: "0-6", allowed: "admin", request: func(int16) kmsg.Request {
		return &kmsg.DeleteTopicsRequest{TopicNames: []string{"orders", "missing"}, Topics: []kmsg.DeleteTopicsRequestTopic{{Topic: new("orders")}, {TopicID: [16]byte{7}}}}
	}}
}

func TestDeleteTopicsByID(t *testing.T) {
	type topic = kmsg.DeleteTopicsRequestTopic
	serve(t, func(r *rig) {
		c := r.dial()
		create := func() [16]byte { return ask[*kmsg.CreateTopicsResponse](c, createRequest("a", 1, 1)).Topics[0].TopicID }
		id := create()
		remove := func(topics ...topic) (results []string) {
			for _, t := range ask[*kmsg.DeleteTopicsResponse](c, &kmsg.DeleteTopicsRequest{Version: 6, Topics: topics}).Topics {
				results = append(results, fmt.Sprintf("%s:%v:%d", orEmpty(t.Topic), t.TopicID == id, t.ErrorCode))
			}
			return results
		}
		byName, byID := topic{Topic: new("a")}, topic{TopicID: id}
		r.equal("twice", []any{remove(byName, byName), remove(byID, byID), remove(byID, byName)}, "[[a:false:42] [a:true:42] [a:true:42]]")
		r.equal("both, and neither", remove(topic{Topic: new("a"), TopicID: id}, topic{}), "[a:true:42 :false:42]")
		r.equal("by id", remove(byID), "[a:true:0]")
		id = create()
		r.equal("the id of the previous topic", remove(byID), "[:false:100]")
		r.equal("by name", remove(byName), "[a:true:0]")
	})
}
