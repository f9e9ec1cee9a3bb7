// Package server serves a node's clients: sessions over TCP with the text protocol, and the
// node's HTTP. The node itself is behind the interfaces of package backend.
//
// A publish: readLoop reads the request, puts a reply into the session's queue, and gives the
// record batch to the backend. When the outcome is known, the backend calls Complete, and
// writeLoop writes the replies that are done. readLoop waits only if a memory budget is used
// up, or if too many topics are being created. Publishes to a topic that is being created wait
// for it, and do not block those to other topics.
//
// Invariants, each checked by the tests or transcripts named:
//
//	Order:     replies have the order of the requests, except for those with a tag
//	           (order.txt).
//	OwnWrites: a read sees what was published before it on the same connection
//	           (session.txt, TestReadsWaitForTheirConsistency).
//	Pages:     the pages of a history have every message once, also if messages have the same
//	           timestamp or are published in between (TestPagesAreTheWholeHistory,
//	           TestPagesWhileTheTopicGrows).
//	Refusals:  a node that is behind catches up with the leader before it answers that a
//	           topic, partition or offset does not exist
//	           (TestANodeThatLagsCatchesUpBeforeItRefuses).
//	Bounded:   the memory of unanswered requests is limited for a session and for the node. A
//	           subscription holds a position, not messages (TestUnansweredRequestsAreBounded,
//	           TestTheNodesBudgetIsShared).
//	SlowIsCut: if a client does not read, its subscriptions end with the position to continue
//	           from, and then its connection is closed. It does not slow down other clients
//	           (TestASlowSubscriptionEndsWithAnError, TestASlowSubscriptionContinuesFromNext,
//	           TestAClientThatDoesNotReadIsDisconnected).
//	ByTime:    in order of time no message is lost or repeated, late ones are marked, none
//	           waits longer than maxdelay, and waiting messages need little memory
//	           (TestOrderByTimeLosesNothing, TestOrderByTimeLimitsMemory,
//	           TestOrderByTimeWaitsForMaxDelay).
//
// The encoding of the protocol is in topics/wire, and the semantics of a publish are in topics.
// Start reading at session.handle and session.writeLoop.
package server
