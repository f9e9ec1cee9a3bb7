// Package catalogue is a node's copy of the catalogue, the raft group that lists the topics and the
// nodes. It answers lookups, keeps a feed of changed topics for watchers, and submits changes. While
// the node leads the catalogue, it also sends those changes to the shards.
//
// The package does not interpret log entries (topics.Catalogue does), and has no goroutine. Start
// reading at Copy.Applied, then Copy.PutTopic.
package catalogue
