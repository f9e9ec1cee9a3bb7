// Package gossip detects which nodes of the cluster are alive, and distributes what they
// report about themselves. Its results are hints for users: nothing that raft decides
// (votes, leaders, voters, commits) may depend on them, because false suspicions are
// normal in a cluster of three nodes.
//
// It uses hashicorp/memberlist over the packets and connections of the peer port.
// Everything is encrypted with a key of the cluster and labelled with the cluster's id.
//
// Each node sends a heartbeat once a second. The heartbeat is the node's Meta, with an increasing
// number. A node that receives it, directly or through others, knows that the sender was alive a
// moment ago, and memberlist stops suspecting the sender. A node sees each peer in one of these
// states:
//
//	unknown  no message since this node started
//	alive    a heartbeat, or a response to a probe, within suspectAfter
//	suspect  neither of these, but memberlist has not declared the node dead yet
//	dead     declared dead by memberlist: no response to direct and indirect probes
//	left     the node reported that it is stopping
//
// memberlist does not expose its own suspicions, so the suspect state is based on missing
// heartbeats instead. With the settings in this package, the two agree within seconds.
//
// Elections rely on closed connections instead of gossip (see package raftnode). Start reading at
// Gossip.Run, then view.
package gossip
