package wire

import (
	"strconv"
	"strings"
	"time"
)

// PositionKind is the kind of a Position.
type PositionKind uint8

// The kinds of position.
const (
	Unset      PositionKind = iota // not given
	Earliest                       // before the oldest message
	Latest                         // after the newest message
	AtOffset                       // at the offset in Position.Offset
	AtTime                         // at the time in Position.Micros
	BackInTime                     // at the current time minus Position.Back
	AtCursor                       // at the cursor in Position.Cursor
)

// Position is a place in a topic. It is the value of the options from= and until=, and of the field
// next= in replies.
type Position struct {
	Kind   PositionKind
	Offset uint64        // for AtOffset
	Micros uint64        // for AtTime: microseconds since 1970
	Back   time.Duration // for BackInTime; at least 0
	Cursor string        // for AtCursor: the text that Cursor.String returns
}

// OffsetPosition returns the position of an offset.
func OffsetPosition(offset uint64) Position { return Position{Kind: AtOffset, Offset: offset} }

// ParsePosition parses `earliest`, `latest`, an offset, a time (RFC 3339), a duration before now
// (such as `-10m`, in Go's format) or a cursor.
func ParsePosition(s string) (Position, *Error) {
	switch {
	case s == "earliest":
		return Position{Kind: Earliest}, nil
	case s == "latest":
		return Position{Kind: Latest}, nil
	case strings.HasPrefix(s, "-"):
		d, err := time.ParseDuration(s)
		if err != nil {
			return Position{}, Errorf(Syntax, "%s is not a duration back such as -90s, -10m or -1h30m", quote(s))
		}
		return Position{Kind: BackInTime, Back: -d}, nil
	case isCursor(s):
		_, err := ParseCursor(s)
		if err != nil {
			return Position{}, err
		}
		return Position{Kind: AtCursor, Cursor: s}, nil
	}
	if n, err := strconv.ParseUint(s, 10, 64); err == nil {
		return OffsetPosition(n), nil
	}
	t, err := time.Parse(time.RFC3339Nano, s)
	if err != nil {
		return Position{}, Errorf(Syntax, "%s is not earliest, latest, an offset, a time such as 2026-11-22T07:00:00Z, or a duration back such as -10m", quote(s))
	}
	return Position{Kind: AtTime, Micros: uint64(max(0, t.UnixMicro()))}, nil
}

// String returns the position as the text that ParsePosition reads, or "" if it is Unset.
func (p Position) String() string {
	switch p.Kind {
	case Earliest:
		return "earliest"
	case Latest:
		return "latest"
	case AtOffset:
		return strconv.FormatUint(p.Offset, 10)
	case AtTime:
		return time.UnixMicro(int64(p.Micros)).UTC().Format(time.RFC3339Nano)
	case BackInTime:
		if p.Back == 0 {
			return "-0s"
		}
		return (-p.Back).String()
	case AtCursor:
		return p.Cursor
	default:
		return ""
	}
}

// Time returns the time of an AtTime or BackInTime position. now and the result are in
// microseconds. ok is false for the other kinds.
func (p Position) Time(now uint64) (micros uint64, ok bool) {
	switch p.Kind {
	case AtTime:
		return p.Micros, true
	case BackInTime:
		back := uint64(p.Back.Microseconds())
		return now - min(now, back), true
	default:
		return 0, false
	}
}
