// Package server serves a node's clients. It implements the text protocol over TCP, in which each
// connection is a session, and the node's HTTP API. It reaches the node itself only through the
// interfaces of package backend.
//
// A publish is handled as follows. The session's readLoop reads the request, puts an unfinished
// reply into the session's queue, and gives the record batch to the backend. When the outcome is
// known, the backend calls Complete, which finishes the reply. writeLoop writes the finished
// replies. readLoop waits only if a memory budget is used up, or if too many topics are being
// created. A publish to a topic that is being created waits until the topic exists, but does not
// block publishes to other topics.
//
// readLoop owns the decoder, and writeLoop the encoder and the subscriptions; they share state
// under session.mu. Further goroutines wait for one read each, or create a topic (routeLoop). They
// end with the session. crowd.mu comes before the mutexes of the memory budgets. A request waits
// for budgets in this order: Server.unfinished, session.bytes, Server.bytes, Server.large.
//
// Invariants, each checked by the tests or transcripts named:
//
//	Order:     replies are sent in the order of the requests. The exception is a request with
//	           the option tag=: its reply repeats the tag and may be sent earlier (order.txt).
//	OwnWrites: a read sees what was published before it on the same connection
//	           (session.txt, TestReadsWaitForTheirConsistency).
//	Pages:     reading a history page by page returns every message once, even if messages
//	           have the same timestamp or are published between two pages
//	           (TestPagesAreTheWholeHistory, TestPagesWhileTheTopicGrows).
//	Refusals:  a node that is behind catches up with the leader before it answers that a
//	           topic, partition or offset does not exist
//	           (TestANodeThatLagsCatchesUpBeforeItRefuses).
//	Bounded:   the memory of unanswered requests is limited for a session and for the node. A
//	           subscription holds a position, not messages (TestUnansweredRequestsAreBounded,
//	           TestTheNodesBudgetIsShared).
//	SlowIsCut: if a client does not read, its subscriptions end with an error that says where
//	           to continue, and later its connection is closed. Such a client does not slow
//	           down the others (TestASlowSubscriptionEndsWithAnError,
//	           TestASlowSubscriptionContinuesFromNext,
//	           TestAClientThatDoesNotReadIsDisconnected).
//	ByTime:    a subscription with order=time neither loses nor repeats a message, and marks
//	           late messages. No message waits longer than the option maxdelay= allows, and
//	           waiting messages need little memory
//	           (TestOrderByTimeLosesNothing, TestOrderByTimeLimitsMemory,
//	           TestOrderByTimeWaitsForMaxDelay).
//
// The encoding of the protocol is in topics/wire, and the semantics of a publish are in topics.
// Start reading at session.handle and session.writeLoop.
package server
