package topics

import "slices"

// messageVersion is the first byte of every message that this file encodes. These are messages
// between nodes, not the messages of a topic. docs/internals/formats/requests.md describes them.
const messageVersion = 2

const (
	sessionBytes       = 17 // size of the header that coder.session writes, including the version
	requestHeaderBytes = 29
	resultBytes        = 95
)

// EncodeRequests appends the message that carries requests to a leader.
func EncodeRequests(b []byte, from ForwardingSession, requests []Request) []byte {
	size := sessionBytes
	for i := range requests {
		size += requestHeaderBytes + len(requests[i].Body)
	}
	x := coder{b: slices.Grow(b, size)}
	x.session(&from)
	for i := range requests {
		requests[i].fields(&x)
	}
	return x.b
}

func (r *Request) fields(x *coder) {
	x.u64(&r.Sequence, &r.Catalogue, &r.Lamport)
	x.u8((*uint8)(&r.Kind))
	n := uint32(len(r.Body))
	x.u32(&n)
	if !x.decoding {
		x.b = append(x.b, r.Body...)
	} else if n > MaxCommandBytes-HeaderBytes {
		x.fail()
	} else {
		r.Body = x.take(int(n))
	}
}

// DecodeRequests decodes the message of EncodeRequests. The bodies of the returned requests point
// into b; they are not copied.
func DecodeRequests(b []byte) (from ForwardingSession, requests []Request, err error) {
	x := coder{b: b, decoding: true}
	x.session(&from)
	requests = make([]Request, 0, min(len(x.b)/requestHeaderBytes, rememberedResults))
	for last := uint64(0); len(x.b) > 0; {
		var r Request
		r.fields(&x)
		if r.Sequence <= last || len(requests) == rememberedResults {
			x.fail()
		}
		last = r.Sequence
		requests = append(requests, r)
	}
	if err := x.end("requests"); err != nil {
		return ForwardingSession{}, nil, err
	}
	return from, requests, nil
}

// EncodeResults appends the message that carries results back to the node that sent the requests.
func EncodeResults(b []byte, to ForwardingSession, results []Result) []byte {
	x := coder{b: slices.Grow(b, sessionBytes+len(results)*resultBytes)}
	x.session(&to)
	for i := range results {
		results[i].fields(&x)
	}
	return x.b
}

func (r *Result) fields(x *coder) {
	flags, zero := r.flags(), uint16(0)
	x.u64(&r.Sequence)
	x.u8((*uint8)(&r.Code))
	x.u8((*uint8)(&r.Effect))
	x.u8(&flags)
	x.u32(&r.Partition, &r.Count)
	x.u64(&r.UID, &r.Offset, &r.Expected)
	x.stamp(&r.Stamp)
	x.u64(&r.Term, &r.Index, &r.Content)
	synced, replicas := uint8(r.Synced), uint8(r.Replicas)
	x.u8(&synced)
	x.u8(&replicas)
	x.u16(&zero)
	if x.decoding {
		r.Synced, r.Replicas = int(synced), int(replicas)
		r.Duplicate = flags&1 != 0
		r.NoOffset = flags&2 != 0
		r.ByID = flags&4 != 0
	}
	if zero != 0 || flags > 7 {
		x.fail()
	}
}

func (r *Result) flags() byte {
	return boolByte(r.Duplicate) | boolByte(r.NoOffset)<<1 | boolByte(r.ByID)<<2
}

func (x *coder) stamp(s *Stamp) {
	eps := uint64(s.Eps)
	x.u64(&s.TS, &eps, &s.Lamport)
	if x.decoding {
		s.Eps = int64(eps)
	}
}

// DecodeResults decodes the message of EncodeResults.
func DecodeResults(b []byte) (to ForwardingSession, results []Result, err error) {
	x := coder{b: b, decoding: true}
	x.session(&to)
	if len(x.b)%resultBytes != 0 || len(x.b)/resultBytes > 4*rememberedResults {
		x.fail()
	}
	results = make([]Result, len(x.b)/resultBytes)
	for i := range results {
		results[i].fields(&x)
	}
	if err := x.end("results"); err != nil {
		return ForwardingSession{}, nil, err
	}
	return to, results, nil
}

// EncodeNack appends the message that carries a Nack back to the node that sent the requests.
func EncodeNack(b []byte, to ForwardingSession, n Nack) []byte {
	x := coder{b: b}
	n.message(&x, &to)
	return x.b
}

// DecodeNack decodes the message of EncodeNack.
func DecodeNack(b []byte) (to ForwardingSession, n Nack, err error) {
	x := coder{b: b, decoding: true}
	n.message(&x, &to)
	return to, n, x.end("nack")
}

func (n *Nack) message(x *coder, to *ForwardingSession) {
	x.session(to)
	x.u64(&n.Expect)
	x.bool(&n.Busy)
}

// EncodeClosedRequest appends the message that requests a closed timestamp from a leader.
func EncodeClosedRequest(b []byte) []byte { return append(b, messageVersion) }

// DecodeClosedRequest checks the message of EncodeClosedRequest.
func DecodeClosedRequest(b []byte) error {
	x := coder{b: b, decoding: true}
	x.version()
	return x.end("request for a closed timestamp")
}

// EncodeClosed appends the message that carries a leader's closed timestamp.
func EncodeClosed(b []byte, c ClosedTimestamp) []byte {
	x := coder{b: b}
	c.message(&x)
	return x.b
}

// DecodeClosed decodes the message of EncodeClosed.
func DecodeClosed(b []byte) (c ClosedTimestamp, err error) {
	x := coder{b: b, decoding: true}
	c.message(&x)
	if c.Term == 0 || c.After > c.TS || c.TS > maxStampTS {
		x.fail()
	}
	return c, x.end("closed timestamp")
}

func (c *ClosedTimestamp) message(x *coder) {
	x.version()
	x.u64(&c.Term, &c.After, &c.TS)
}

// EncodeChain appends the message by which a replica reports its chain hash. The message does not
// contain r.RaftID, because the receiver knows the sender from the connection.
func EncodeChain(b []byte, r ChainReport) []byte {
	x := coder{b: b}
	r.message(&x)
	return x.b
}

// DecodeChain decodes the message of EncodeChain. from is the raft id of the replica that sent it.
func DecodeChain(b []byte, from uint64) (ChainReport, error) {
	x := coder{b: b, decoding: true}
	r := ChainReport{RaftID: from}
	r.message(&x)
	return r, x.end("chain hash")
}

func (r *ChainReport) message(x *coder) {
	x.version()
	x.u64(&r.Index)
	x.bytes(r.Chain[:])
}

// maxStampTS is the highest valid closed timestamp, because timestamps must fit into an int64.
const maxStampTS = 1<<63 - 1

func (x *coder) version() {
	v := uint8(messageVersion)
	if x.u8(&v); v != messageVersion {
		x.fail()
	}
}

// session encodes or decodes the header of a message that belongs to a forwarding session: the
// version, the raft id and the start number.
func (x *coder) session(o *ForwardingSession) {
	x.version()
	x.u64(&o.RaftID, &o.Start)
}

func boolByte(b bool) byte {
	if b {
		return 1
	}
	return 0
}
