// Package gossip detects which nodes of the cluster are alive, and distributes what they report
// about themselves. Its results are only hints for users. In a cluster of three nodes, it is normal
// that a healthy node is sometimes suspected, so nothing that raft decides (votes, leaders, voters,
// commits) may depend on gossip.
//
// It uses hashicorp/memberlist over the packets and connections of the peer port.
// Everything is encrypted with a key of the cluster and labelled with the cluster's id.
//
// Each node sends a heartbeat once a second. The heartbeat is the node's Meta, with an increasing
// number. A node that receives a heartbeat, directly or through others, knows that the sender was
// alive a moment ago, and memberlist stops suspecting the sender. memberlist also sends probes,
// which in this package are pings that check whether a node responds. A node sees each peer in one
// of these states:
//
//	unknown  no message since this node started
//	alive    a heartbeat, or a response to a probe, within suspectAfter
//	suspect  no such sign of life, but memberlist has not declared the node dead yet
//	dead     declared dead by memberlist: no response to probes, sent directly or through peers
//	left     the node reported that it is stopping
//
// memberlist does not expose which nodes it suspects, so the suspect state is based on missing
// heartbeats instead. With the settings in this package, a node becomes suspect within seconds of
// the time at which memberlist suspects it.
//
// Elections do not use gossip to detect a failed node; they react to its closed connections (see
// package raftnode). Start reading at Gossip.Run, then read the type view.
package gossip
