package server

import (
	"bytes"
	"net"
	"testing"

	"github.com/wiber/wiber/topics/backend/backendtest"
)

// unwritable is a connection whose client has gone.
type unwritable struct{ discarded }

func (unwritable) Write([]byte) (int, error) { return 0, net.ErrClosed }

func TestUnsentRepliesReleaseTheirMemory(t *testing.T) {
	s := newTestSession(t, backendtest.New())
	s.conn = unwritable{}
	for range 3 {
		if err := s.answer(t.Context(), &reply{text: bytes.Repeat([]byte("x"), flushBytes)}); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.writeLoop(t.Context()); err == nil {
		t.Fatal("the write did not fail")
	}
	if s.end(); s.srv.bytes.InUse() != 0 {
		t.Errorf("%d bytes are still reserved", s.srv.bytes.InUse())
	}
}
