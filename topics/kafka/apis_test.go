package kafka

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/cryptotest"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/topics"
)

var update = flag.Bool("update", false, "write the golden files")

// example is what the tests of all requests need to know about one of them.
type example struct {
	versions string // the range that ApiVersions must list
	// allowed is the first of shop, reader, billing and admin that may send the request; see testRules.
	allowed string
	// request returns a typical request, which refers to the data that rig.furnish adds.
	request func(version int16) kmsg.Request
}

// examples has an entry for each row of apis. The file api_<request>_test.go adds it.
var examples = map[kmsg.Key]example{}

func sample(key kmsg.Key, version int16) kmsg.Request {
	x, ok := examples[key]
	if !ok {
		panic("no example of " + key.Name())
	}
	req := x.request(version)
	req.SetVersion(version)
	return req
}

func apiKeys() []kmsg.Key { return slices.Sorted(maps.Keys(apis)) }

func eachVersion(f func(key kmsg.Key, version int16)) {
	for _, key := range apiKeys() {
		for v := apis[key].oldest; v <= apis[key].newest; v++ {
			f(key, v)
		}
	}
}

func TestApiVersionsListsTheSupportedVersions(t *testing.T) {
	var want []string
	for _, key := range slices.Sorted(maps.Keys(examples)) {
		want = append(want, fmt.Sprintf("%d:%s", key, examples[key].versions))
	}
	serve(t, func(r *rig) {
		c := r.dial()
		for _, x := range []struct{ asked, answered, code int16 }{{3, 3, none}, {6, 0, unsupportedVersion}, {999, 0, unsupportedVersion}, {-1, 0, unsupportedVersion}} {
			c.send(&kmsg.ApiVersionsRequest{Version: x.asked})
			resp := receive[*kmsg.ApiVersionsResponse](c, x.answered)
			var got []string
			for _, k := range resp.ApiKeys {
				got = append(got, fmt.Sprintf("%d:%d-%d", k.ApiKey, k.MinVersion, k.MaxVersion))
			}
			r.equal("versions", strings.Join(got, " "), strings.Join(want, " "))
			r.equal("code", resp.ErrorCode, x.code)
		}
	})
}

// fill sets every field of a request, with two elements in each array and a tagged field in each
// struct.
func fill(v reflect.Value) {
	if tags, ok := v.Addr().Interface().(*kmsg.Tags); ok {
		tags.Set(77, []byte("tag"))
		return
	}
	switch v.Kind() {
	case reflect.Struct:
		for _, f := range v.Fields() {
			fill(f)
		}
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(v.Elem())
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 2, 2))
		fallthrough
	case reflect.Array:
		for i := range v.Len() {
			fill(v.Index(i))
		}
	case reflect.String:
		v.SetString("abc")
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Uint8:
		v.SetUint(0x55)
	default:
		v.SetInt(0x55)
	}
}

// decode is decodeRequest without a budget.
func decode(h header, b []byte) (kmsg.Request, []byte, error) {
	return decodeRequest(h, b, func(int) error { return nil })
}

// afterHeader encodes a request, and returns the arguments for decodeRequest: the header, and the
// bytes that follow it.
func afterHeader(req kmsg.Request) (header, []byte) {
	return header{key: req.Key(), version: req.GetVersion()}, frame(req, 1)[12:]
}

func TestLayoutsAgreeWithKmsg(t *testing.T) {
	eachVersion(func(key kmsg.Key, version int16) {
		empty, filled := key.Request(), key.Request()
		fill(reflect.ValueOf(filled).Elem())
		for _, req := range []kmsg.Request{empty, filled} {
			req.SetVersion(version)
			body := req.AppendTo(nil)
			s := scanner{rest: body, version: version, flexible: req.IsFlexible()}
			s.fields(apis[key].layout)
			want := bytes.Clone(body[:len(body)-len(s.rest)])
			if s.flexible {
				want = append(want, 0) // decodeRequest replaces the top-level tagged fields with an empty list
			}
			if s.tags(); s.failed || len(s.rest) > 0 {
				t.Fatalf("%s v%d: the scanner failed (%v) or left %d bytes of %x", key.Name(), version, s.failed, len(s.rest), body)
			}
			got, id, err := decode(afterHeader(req))
			if err != nil || string(id) != "test" || !bytes.Equal(got.AppendTo(nil), want) {
				t.Errorf("%s v%d: decoded %+v from client %q: %v", key.Name(), version, got, id, err)
			}
		}
	})
}

func allocatedBy(f func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

func TestRequestsAreBounded(t *testing.T) {
	// Put a huge number at every position of every request, so that each length and count is hit
	// once. If decodeRequest did not check the counts first, the decoding library kmsg would loop
	// for minutes over tagged fields that are not there.
	eachVersion(func(key kmsg.Key, version int16) {
		h, body := afterHeader(sample(key, version))
		used := allocatedBy(func() {
			for i := range body {
				for _, huge := range []string{"\x7f\xff\xff\xff", "\xff\xff\xff\xff\x07"} {
					_, _, _ = decode(h, slices.Concat(body[:i], []byte(huge), body[i+1:]))
				}
			}
		})
		if used > uint64(len(body))*16<<10 {
			t.Errorf("%s v%d: %d bytes were allocated for variants of %d bytes", key.Name(), version, used, len(body))
		}
	})
	// This request really contains the million topic names that it announces. It must be refused
	// too, because each empty name takes two bytes in the request but far more once decoded.
	const names = 1 << 20
	body := append(binary.BigEndian.AppendUint32([]byte{0, 0}, names), make([]byte, 2*names)...)
	var err error
	if used := allocatedBy(func() { _, _, err = decode(header{key: kmsg.Metadata.Int16(), version: 1}, body) }); err == nil || used > 1<<20 {
		t.Errorf("a million names: %d bytes were allocated, and the error is %v", used, err)
	}
	serve(t, func(r *rig) {
		c := r.dial()
		used := allocatedBy(func() {
			c.outc <- append(binary.BigEndian.AppendUint32(nil, maxProduceBytes), 0, 0, 0, 9, 0, 0, 0, 1)
			c.closed()
		})
		if used > 1<<20 {
			t.Errorf("%d bytes were allocated for a request that never arrived", used)
		}
	})
}

// furnish adds the data that the requests returned by the function sample refer to: some messages,
// the consumer group "g" with the member "m1" in generation 1, and the consumer group "idle"
// without members.
func (r *rig) furnish() {
	r.Append("orders", 0, records(3, 1000, 2000))
	v := kmsg.GroupMetadataValue{Version: membershipVersion, ProtocolType: consumerProtocol, Generation: 1, Protocol: new("range"), Leader: new("m1"),
		Members: []kmsg.GroupMetadataValueMember{{
			MemberID: "m1", ClientID: "test", ClientHost: "127.0.0.1", SessionTimeoutMillis: 10_000, RebalanceTimeoutMillis: 10_000,
			Subscription: []byte("subscription"), Assignment: []byte("assignment"),
		}}}
	offsets := []topics.Committed{{Stream: topics.Stream{UID: 1}, Offset: 1, LeaderEpoch: 1, Metadata: "note"}}
	for _, c := range []topics.GroupChange{
		{Name: "g", Offsets: offsets, Membership: &topics.Membership{Generation: 1, Members: 1, Data: v.AppendTo(nil)}},
		{Name: "idle", Offsets: offsets},
	} {
		r.ChangeGroup(c, func(err error) { r.equal("error", err, nil) })
	}
	r.set(func(s *nodeState) { s.term++ }) // a new term makes the coordinator load the groups
}

// TestGolden compares the bytes of a request and its response in every version with testdata/golden.
func TestGolden(t *testing.T) {
	files := map[string]string{}
	eachVersion(func(key kmsg.Key, version int16) {
		cryptotest.SetGlobalRandom(t, 1) // so that producer ids are the same in every run
		serve(t, func(r *rig) {
			r.furnish()
			c, request := r.dial(), frame(sample(key, version), 1)
			if key == kmsg.SASLAuthenticate {
				ask[*kmsg.SASLHandshakeResponse](c, sample(kmsg.SASLHandshake, 1))
			}
			c.outc <- request
			response, err := c.readFrame()
			if err != nil {
				r.t.Fatalf("%s v%d: %v", key.Name(), version, err)
			}
			if key == kmsg.ApiVersions { // keep one row, so that the file does not change with other requests
				resp := decodeResponse(r.t, key.Int16(), version, response).(*kmsg.ApiVersionsResponse)
				resp.ApiKeys = slices.DeleteFunc(resp.ApiKeys, func(k kmsg.ApiVersionsResponseApiKey) bool { return k.ApiKey != key.Int16() })
				response = appendResponse(nil, 1, resp)
			}
			files[key.Name()] += fmt.Sprintf("v%d request\n%sv%[1]d response %[3]s\n%s\n", version, hex.Dump(request),
				show(decodeResponse(r.t, key.Int16(), version, response)), hex.Dump(response))
		})
	})
	for name, got := range files {
		path := filepath.Join("testdata", "golden", name+".txt")
		if *update {
			if err := os.WriteFile(path, []byte(got), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		if want, err := os.ReadFile(path); err != nil || got != string(want) {
			t.Errorf("%s differs (%v); run the test with -update and read the diff. Got:\n%s", path, err, got)
		}
	}
}

// FuzzRequests sends a request with an arbitrary body to a server, for any API and version that the
// server offers. The server must either close the connection, or send a valid response and then
// answer a second request. After responding to a SASL request, it may also close the connection
// without answering the second request. FuzzLogin covers whole logins.
func FuzzRequests(f *testing.F) {
	keys := apiKeys()
	eachVersion(func(key kmsg.Key, version int16) {
		_, body := afterHeader(sample(key, version))
		f.Add(uint8(slices.Index(keys, key)), uint8(version-apis[key].oldest), body)
	})
	f.Fuzz(func(t *testing.T, api, newer uint8, body []byte) {
		key := keys[int(api)%len(keys)]
		version := apis[key].oldest + int16(newer)%(apis[key].newest-apis[key].oldest+1)
		serve(t, func(r *rig) {
			r.furnish()
			c := r.dial()
			c.outc <- encode(int32(8+len(body)), key.Int16(), version, int32(1), raw(body))
			c.outc <- frame(&kmsg.ApiVersionsRequest{}, 2)
			b, err := c.readFrame()
			// b[7] is the low byte of the correlation id. The first request may have no response,
			// for example if it is a produce request with acks=0.
			if err == nil && b[7] == 1 {
				decodeResponse(r.t, key.Int16(), version, b)
				if b, err = c.readFrame(); err != nil && key != kmsg.SASLHandshake && key != kmsg.SASLAuthenticate {
					r.t.Fatalf("after a response: %v", err)
				}
			}
			if os.IsTimeout(err) || err == nil && b[7] != 2 {
				r.t.Fatalf("the second response is %.20x, %v", b, err)
			}
		})
	})
}
