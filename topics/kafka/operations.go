package kafka

import (
	"math"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/config/access"
)

// Kafka names permissions by operations. Responses have sets of them, with one bit for each.

// noOperations is what Kafka sends if it does not list the client's permissions.
const noOperations = math.MinInt32

// The operations on a topic that each of Wiber's permissions allows.
const (
	readOperations  = 1<<kmsg.ACLOperationRead | 1<<kmsg.ACLOperationDescribe | 1<<kmsg.ACLOperationDescribeConfigs
	writeOperations = readOperations | 1<<kmsg.ACLOperationWrite | 1<<kmsg.ACLOperationCreate
	adminOperations = writeOperations | 1<<kmsg.ACLOperationDelete | 1<<kmsg.ACLOperationAlter | 1<<kmsg.ACLOperationAlterConfigs
)

// topicOperations returns the operations that a client may do on a topic, which need not exist.
func topicOperations(who access.Client, topic string) int32 {
	switch {
	case who.IsAdmin():
		return adminOperations
	case who.May(access.NeedWrite, topic):
		return writeOperations
	case who.MayRead(topic) || topic == offsetsTopic.Name:
		return readOperations
	}
	return 0
}

// clusterOperations returns the operations that a client with any permission may do on the cluster.
func clusterOperations(who access.Client) int32 {
	const everyone = 1<<kmsg.ACLOperationDescribe | 1<<kmsg.ACLOperationDescribeConfigs | 1<<kmsg.ACLOperationIdempotentWrite
	if who.IsAdmin() {
		return everyone | 1<<kmsg.ACLOperationCreate | 1<<kmsg.ACLOperationAlter | 1<<kmsg.ACLOperationAlterConfigs | 1<<kmsg.ACLOperationClusterAction
	}
	return everyone
}

const clusterAuthorizationFailed code = 31

// authorizeCluster is like authorize, for a request that concerns the whole cluster.
func (c *conn) authorizeCluster() error {
	if err := c.authorize(""); err != nil {
		return errorf(clusterAuthorizationFailed, "%v", err)
	}
	return nil
}
