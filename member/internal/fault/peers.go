package fault

import (
	"bytes"
	"context"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

// BeforeSend waits until the node may connect or write to a peer. It fails if ctx ends or the node
// stops first. h may be nil.
func (h *Hooks) BeforeSend(ctx context.Context, peer string) error {
	if h == nil {
		return nil
	}
	if faults := h.table.state.Load().hit(v1alpha1.FaultDelay, peer); faults != nil {
		if err := h.delay(ctx, h.table.clock.Mono(), faults); err != nil {
			return err
		}
	}
	h.table.state.Load().hit(v1alpha1.FaultPartition, peer)
	return h.while(ctx, nil, func(s *state) bool { return s.blocks(peer) })
}

func (s *state) blocks(peer string) bool {
	return s.paused() || s.find(v1alpha1.FaultPartition, peer) != nil
}

// AwaitCut returns true when a partition has separated the node from the peer for the given time,
// and false if ctx ends or the node stops first.
func (h *Hooks) AwaitCut(ctx context.Context, peer string, silence time.Duration) bool {
	cut := func(s *state) bool { return s.find(v1alpha1.FaultPartition, peer) != nil }
	for h.while(ctx, nil, func(s *state) bool { return !cut(s) }) == nil {
		timer := h.table.clock.NewTimer(silence)
		healed := false
		err := h.while(ctx, timer.C(), func(s *state) bool { healed = !cut(s); return !healed })
		if timer.Stop(); err != nil || !healed {
			return err == nil
		}
	}
	return false
}

// TakePacket reports whether a fault drops or delays a packet to a peer. If not, the caller sends the
// packet. For a delayed packet, send is called later with a copy. TakePacket does not block.
func (h *Hooks) TakePacket(peer string, payload []byte, send func([]byte)) bool {
	s := h.table.state.Load()
	if s.hit(v1alpha1.FaultPartition, peer) != nil || s.paused() {
		return true
	}
	faults := s.hit(v1alpha1.FaultDelay, peer)
	if faults == nil {
		return false
	}
	since, packet := h.table.clock.Mono(), bytes.Clone(payload)
	go func() { // ends with the node at the latest
		if h.delay(context.Background(), since, faults) == nil && !h.table.state.Load().blocks(peer) {
			send(packet)
		}
	}()
	return true
}
