package kafka

import (
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/config/access"
)

const (
	// maxProduceBytes limits the size of a produce request, like Kafka's socket.request.max.bytes.
	// maxRequestBytes limits the size of all other requests.
	maxProduceBytes = 100 << 20
	maxRequestBytes = 4 << 20
	// requestTimeout limits how long a request waits for a majority of the nodes. It does not apply
	// to produce requests.
	requestTimeout = 10 * time.Second
)

// api is a kind of request that the server offers.
type api struct {
	oldest, newest int16 // the range of versions that the server accepts
	// need is the permission that the client must have for each topic in the request; see
	// conn.authorize. A client without any permission may send only those requests whose need is
	// NeedNothing.
	need   access.Need
	layout layout
}

func (a api) offers(version int16) bool { return version >= a.oldest && version <= a.newest }

// apis lists all requests that the server accepts. It lists Produce from version 0, although
// versions below 3 are always refused. The reason is that the client library librdkafka silently
// stops compressing if the server does not offer version 0.
var apis = map[kmsg.Key]api{
	kmsg.ApiVersions:     {0, 3, access.NeedNothing, layout{str.since(3), str.since(3)}},
	kmsg.Metadata:        {0, 12, access.NeedRead, layout{structs(uuid.since(10), str), i8.since(4), i8.since(8).until(10), i8.since(8)}},
	kmsg.DescribeCluster: {0, 0, access.NeedAny, layout{i8}},

	kmsg.SASLHandshake:    {0, 1, access.NeedNothing, layout{str}},
	kmsg.SASLAuthenticate: {0, 2, access.NeedNothing, layout{blob}},

	kmsg.InitProducerID: {0, 4, access.NeedAny, layout{str, i32, i64.since(3), i16.since(3)}},
	kmsg.Produce:        {0, 9, access.NeedWrite, layout{str.since(3), i16, i32, structs(str, structs(i32, blob))}},
	kmsg.Fetch: {4, 12, access.NeedRead, layout{i32, i32, i32, i32, i8, i32.since(7), i32.since(7),
		structs(str, structs(i32, i32.since(9), i64, i32.since(12), i64.since(5), i32)),
		structs(str, array(i32)).since(7), str.since(11)}},
	kmsg.ListOffsets: {1, 6, access.NeedRead, layout{i32, i8.since(2), structs(str, structs(i32, i32.since(4), i64))}},

	kmsg.FindCoordinator: {0, 3, access.NeedAny, layout{str, i8.since(1)}},
	kmsg.JoinGroup:       {0, 7, access.NeedAny, layout{str, i32, i32.since(1), str, str.since(5), str, structs(str, blob)}},
	kmsg.SyncGroup:       {0, 5, access.NeedAny, layout{str, i32, str, str.since(3), str.since(5), str.since(5), structs(str, blob)}},
	kmsg.Heartbeat:       {0, 4, access.NeedAny, layout{str, i32, str, str.since(3)}},
	kmsg.LeaveGroup:      {0, 4, access.NeedAny, layout{str, str.until(2), structs(str, str).since(3)}},
	kmsg.OffsetCommit:    {2, 8, access.NeedRead, layout{str, i32, str, str.since(7), i64.until(4), structs(str, structs(i32, i64, i32.since(6), str))}},
	kmsg.OffsetFetch:     {1, 7, access.NeedRead, layout{str, structs(str, array(i32)), i8.since(7)}},
	kmsg.ListGroups:      {0, 4, access.NeedAny, layout{array(str).since(4)}},
	kmsg.DescribeGroups:  {0, 5, access.NeedAny, layout{array(str), i8.since(3)}},
	kmsg.DeleteGroups:    {0, 2, access.NeedAdmin, layout{array(str)}},

	kmsg.CreateTopics:            {0, 7, access.NeedWrite, layout{structs(str, i32, i16, structs(i32, array(i32)), structs(str, str)), i32, i8.since(1)}},
	kmsg.DeleteTopics:            {0, 5, access.NeedAdmin, layout{array(str), i32}},
	kmsg.CreatePartitions:        {0, 3, access.NeedAdmin, layout{structs(str, i32, structs(array(i32))), i32, i8}},
	kmsg.DeleteRecords:           {0, 2, access.NeedAdmin, layout{structs(str, structs(i32, i64)), i32}},
	kmsg.DescribeConfigs:         {1, 4, access.NeedRead, layout{structs(i8, str, array(str)), i8, i8.since(3)}},
	kmsg.AlterConfigs:            {0, 2, access.NeedAdmin, layout{structs(i8, str, structs(str, str)), i8}},
	kmsg.IncrementalAlterConfigs: {0, 1, access.NeedAdmin, layout{structs(i8, str, structs(str, i8, str)), i8}},
}

// check returns an error if the server does not accept a request with this header. The Kafka
// protocol has no error response for this case, so the connection is closed. ApiVersions is
// accepted in any version, because clients use it to find out which versions they may use.
func (h header) check() error {
	key := kmsg.Key(h.key)
	a, ok := apis[key]
	switch {
	case !ok:
		return clientErrorf("the request %s (API key %d) is not supported; see docs/kafka.md", key.Name(), h.key)
	case !a.offers(h.version) && key != kmsg.ApiVersions:
		return clientErrorf("version %d of %s is not supported; use a version from %d to %d", h.version, key.Name(), a.oldest, a.newest)
	case h.size > maxRequestBytes && key != kmsg.Produce:
		return clientErrorf("a %s request has %d bytes, and the limit is %d", key.Name(), h.size, maxRequestBytes)
	}
	return nil
}

// decodeRequest decodes b, which is the rest of a request after the header h. h must have passed
// header.check. decodeRequest may modify b. The returned clientID and the byte fields of req point
// into b. Before decodeRequest allocates the request's elements, it calls reserve with their number.
func decodeRequest(h header, b []byte, reserve func(elements int) error) (req kmsg.Request, clientID []byte, err error) {
	req = kmsg.RequestForKey(h.key)
	req.SetVersion(h.version)
	s := scanner{rest: b, version: h.version}
	clientID = s.string() // the client id never uses Kafka's compact string encoding
	s.flexible = req.IsFlexible()
	s.tags()
	body := s.rest
	s.fields(apis[kmsg.Key(h.key)].layout)
	if end := len(body) - len(s.rest); s.flexible && !s.failed && end < len(body) {
		// Replace the tagged fields at the end of the request with an empty list. The server needs
		// none of them, and the decoding library kmsg would decode some of them without any limit
		// on their size.
		body = append(body[:end], 0)
	}
	if !s.failed {
		if err := reserve(s.elements); err != nil {
			return nil, nil, err
		}
	}
	if s.failed || req.ReadFrom(body) != nil {
		return nil, nil, clientErrorf("its %s request of version %d is malformed, or has more than %d elements", kmsg.NameForKey(h.key), h.version, maxElements)
	}
	return req, clientID, nil
}

// versions returns the response to ApiVersions.
func versions(version int16, c code) kmsg.Response {
	resp := kmsg.NewPtrApiVersionsResponse()
	resp.Version, resp.ErrorCode = version, c
	for _, key := range slices.Sorted(maps.Keys(apis)) {
		resp.ApiKeys = append(resp.ApiKeys, kmsg.ApiVersionsResponseApiKey{ApiKey: key.Int16(), MinVersion: apis[key].oldest, MaxVersion: apis[key].newest})
	}
	return resp
}
