// Package timesvc provides clocks, the cluster's reference time, and timestamps.
//
// It is the only package that reads the machine's clock or starts a timer; all
// others receive a Clock. It contains:
//
//   - Clock, and System, which reads the machine's clocks. Arrivals reads the
//     kernel's timestamps of received packets.
//   - Reference, which gives the cluster's time as one node knows it, together with the
//     maximum error of that time (eps). Both are in microseconds. Reference compares clocks by
//     exchanging probes, each of which yields four timestamps (probe.go). It keeps the most
//     accurate reading of each peer (estimate.go), and uses the median clock (ensemble.go) of
//     the voters, which can change (voters.go). The node's own clock is steered gradually
//     towards the machine's wall clock (steer.go).
//   - Stamper, a hybrid logical clock: it turns reference time into timestamps that
//     always increase.
//   - Lamport, the logical clock whose value is part of every stamp.
//   - Merge, which orders the messages of several sources by timestamp and decides
//     how long to wait for sources without a message.
//
// Nothing here starts a goroutine or opens a socket. The estimates are computed from
// the timestamps that the caller passes, without reading a clock.
//
// Invariants, each with a test of the same name:
//
//	BoundsHold:         the true offset of a peer's clock lies within the computed error
//	                    bound, as long as no two clocks drift apart by more than RhoPPM.
//	ReferenceWithinEps: the reference differs from the median of the voters' clocks by
//	                    at most eps. While the node is synchronised, the reference is
//	                    corrected only gradually and never decreases.
//	SteeredEvenly:      the rate of a node's clock differs from that of its raw clock
//	                    (Clock.Raw) by at most SteerPPM, whatever the wall clock does.
//	StampsRise:         each stamp is greater than every stamp issued or observed before.
//	EpsCoversAhead:     if a stamp is ahead of the clock, its eps includes the difference.
//	LamportBounded:     no Lamport value exceeds MaxLamport.
//
// Package topics decides which node assigns timestamps, and member sends the probes.
// docs/internals/decisions.md explains the use of the median clock. Start reading at Clock,
// Reference and Stamper.Next.
package timesvc
