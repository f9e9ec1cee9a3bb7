package web

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"time"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/topics/wire"
)

const (
	// uploadsMost limits the memory that all request bodies use together.
	uploadsMost = 32 << 20
	// uploadFirst is the memory that a body of unknown length gets at first.
	uploadFirst = 16 << 10
	// readTimeout limits the time for reading a body with Read.
	readTimeout = 10 * time.Second
)

// Uploads reads the bodies of requests, and limits the memory that they use together. It may be
// used concurrently.
type Uploads struct {
	clock  timesvc.Clock
	bodies *Budget
	memory *Budget // the server's overall memory budget, which bodies also count against; may be nil
}

// NewUploads returns a new Uploads. If memory is not nil, bodies count against that budget, and may
// use at most half of it.
func NewUploads(clock timesvc.Clock, memory *Budget) *Uploads {
	most := uploadsMost
	if memory != nil {
		most = min(most, int(memory.Total()/2))
	}
	return &Uploads{clock, NewBudget(most), memory}
}

// Read returns the body of a request, or an error if the body has more than "most" bytes. The body
// counts against the memory limit only until Read returns.
func (u *Uploads) Read(w http.ResponseWriter, r *http.Request, most int64) ([]byte, error) {
	ctx, cancel := context.WithTimeout(r.Context(), readTimeout)
	defer cancel()
	b := u.New()
	defer b.Release()
	err := b.Read(ctx, w, r.Body, r.ContentLength, func(least int64) (int64, error) {
		if least > most {
			return 0, wire.Errorf(wire.TooLarge, "the body has more than %d bytes", most)
		}
		return most, nil
	})
	return b.Bytes(), err
}

// New returns an empty Upload. The caller must release it.
func (u *Uploads) New() *Upload { return &Upload{from: u, lease: u.bodies.NewLease()} }

// Upload is the body of a request, with the memory that it uses.
type Upload struct {
	content bytes.Buffer
	from    *Uploads
	lease   *Lease // from Uploads.bodies; as much is reserved in Uploads.memory if that is set
}

// Bytes returns the body.
func (u *Upload) Bytes() []byte { return u.content.Bytes() }

// Read reserves memory for the body and reads all of it. If length is -1, the size of the body is
// unknown, and Read first reserves a small amount. If the body turns out to be larger, Read
// reserves enough for the maximum length, and releases the excess at the end.
//
// The callback longest supplies the maximum length. Its argument is the size that the body is known
// to have so far: the announced length, or the number of bytes already read. It must return an
// error if that size is already too large.
func (u *Upload) Read(ctx context.Context, w http.ResponseWriter, body io.Reader, length int64, longest func(least int64) (int64, error)) error {
	for least := max(length, 0); ; least = int64(u.content.Len()) {
		room, err := longest(least)
		if err != nil {
			return err
		}
		if length >= 0 {
			room = length
		} else if least == 0 {
			room = min(uploadFirst, room)
		}
		if err := u.Hold(ctx, room); err != nil {
			return err
		}
		stop := hurry(u.from.clock, u.from.wanted, func() {
			_ = http.NewResponseController(w).SetReadDeadline(past)
		})
		_, err = u.content.ReadFrom(io.LimitReader(body, room+1-int64(u.content.Len())))
		stop()
		var refused *wire.Error
		switch {
		case errors.Is(err, os.ErrDeadlineExceeded):
			return wire.Errorf(wire.Busy, "receiving the body timed out, or its memory was needed for other requests: try again")
		case errors.As(err, &refused):
			return refused
		case err != nil:
			return wire.Errorf(wire.Syntax, "the body is truncated or damaged: %v", err)
		}
		if n := int64(u.content.Len()); n <= room {
			u.shrink(n)
			return nil
		}
	}
}

// wanted reports whether other requests wait for memory.
func (u *Uploads) wanted() bool {
	return u.bodies.Wanted() || u.memory != nil && u.memory.Wanted()
}

// Hold changes the body's reservation to n bytes.
func (u *Upload) Hold(ctx context.Context, n int64) error {
	held, memory := u.lease.Held(), u.from.memory
	if n <= held {
		u.shrink(n)
		return nil
	}
	if conn, ok := ctx.Value(connKey{}).(net.Conn); ok {
		// Package http cancels a request whose client has left only after its body has been read.
		ctx = WithClient(ctx, u.from.clock, func() bool { return access.Ended(conn) })
	}
	err := u.lease.Grow(ctx, n-held)
	switch {
	case err != nil || memory == nil:
	case held > 0: // the queue for memory may be waiting for what this body already holds
		memory.take(u.lease.Held() - held)
	default:
		if _, err = memory.Acquire(ctx, u.lease.Held()); err != nil {
			u.lease.Release()
		}
	}
	if err != nil {
		return wire.Errorf(wire.Busy, "the memory for requests is in use: try again")
	}
	return nil
}

// Release releases the memory of the body.
func (u *Upload) Release() { u.shrink(0) }

func (u *Upload) shrink(n int64) {
	held := u.lease.Held()
	if u.lease.Shrink(n); u.from.memory != nil {
		u.from.memory.Release(held - u.lease.Held())
	}
}
