package wire

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"
)

// A message can be published again from its JSON without loss.
func TestMessageJSONIsLossless(t *testing.T) {
	random := rand.New(rand.NewPCG(3, 4))
	alphabet := []string{"", "a", "k", "\n", "\r\n", "\x00", "\x01", `"`, `\`, `\u00e9`, "é", "𝄞", "\u2028", "\ufffd", "\xff", "\xed\xa0\x80", "<&>", "{}", "wörld"}
	text := func(least int) []byte {
		b := []byte{}
		for range random.IntN(4) {
			b = append(b, alphabet[random.IntN(len(alphabet))]...)
		}
		for len(b) < least {
			b = append(b, alphabet[1+random.IntN(len(alphabet)-1)]...)
		}
		return b
	}
	for range 20_000 {
		m := Message{Topic: "t", Partition: 3, Offset: random.Uint64(), Stamp: Stamp{TS: 1, Eps: -1}, Late: random.IntN(2) == 0, Value: text(0)}
		if random.IntN(2) == 0 {
			m.Key = text(0)
		}
		if random.IntN(2) == 0 {
			m.ID = text(1)
			m.RecordFields = RecordFields{Created: random.Int64N(9) - 1, HasCreated: true, Null: len(m.Value) == 0}
		}
		for range random.IntN(4) {
			h := Header{Name: text(0), Value: text(0)}
			if random.IntN(4) == 0 {
				h.Value = nil
			}
			m.Headers = append(m.Headers, h)
		}
		checkRoundTrip(t, &m)
	}
}

func checkRoundTrip(t *testing.T, m *Message) {
	t.Helper()
	text := m.AppendJSON(nil)
	if bytes.ContainsRune(text, '\n') {
		t.Fatalf("%q has a line end", text)
	}
	got, err := ParseMessage(text)
	if err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	want := &Message{RecordFields: m.RecordFields, Key: m.Key, ID: m.ID, Headers: m.Headers, Value: m.Value}
	want.AnyHeaders = got.AnyHeaders
	if !reflect.DeepEqual(got, want) {
		t.Fatalf("%s\nis read as %+v\nnot        %+v", text, got, want)
	}
	// A node reads the same headers from the request that publishes the message.
	sent := Request{Verb: Pubn, Topic: TopicSelector{Name: "t", Partition: AnyPartition}, Headers: got.Headers, RecordFields: got.RecordFields}
	if got.ID != nil {
		sent.ID = []byte("i")
	}
	var q Request
	line := AppendRequest(nil, &sent)
	if err := NewReader(bytes.NewReader(line), 1<<20).Next(&q); err != nil || len(m.Headers) > 0 && !reflect.DeepEqual(q.Headers, m.Headers) {
		t.Fatalf("%s\nis sent as %q, and read as %q: %v", text, line, q.Headers, err)
	}
}

// FuzzParseMessage checks that ParseMessage does not panic, and that messages are unchanged
// after writing and parsing them again.
func FuzzParseMessage(f *testing.F) {
	for _, s := range []string{
		`{"value":"v"}`, `{"valueBase64":"/w==","key":"k","id":"i","headers":{"a":"b"}}`, `{"value":null}`, `[]`, `{"value":"v"}x`,
		`{"value":"\ud800"}`, `{"value":"a","value":"b"}`, "{\"value\":\"\xff\"}", `{"value":"","headersBase64":[["YQ==",""]],"offset":1}`,
	} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		m, err := ParseMessage(text)
		if err != nil {
			return
		}
		if len(m.Headers) == 0 {
			m.Headers = nil
		}
		checkRoundTrip(t, m)
	})
}

func TestParseMessageIsStrict(t *testing.T) {
	for text, want := range map[string]string{
		`{"key":"tea","null":true}`:                                                                     "value= key=tea",
		`{"key":"tea","null":false}`:                                                                    "neither value nor valueBase64",
		`{"value":"x"}`:                                                                                 "value=x",
		` {"value" : "" , "key" : "" } `:                                                                "value= key=",
		`{"valueBase64":"AAE=","keyBase64":"/w==","idBase64":"/g="}`:                                    "not base64",
		`{"valueBase64":"AAE=","keyBase64":"/w==","idBase64":"/g=="}`:                                   "value=\x00\x01 key=\xff id=\xfe",
		`{"value":"x","id":"i","headers":{"b":"2","a":"1"}}`:                                            "value=x id=i b=2 a=1",
		`{"value":"x","headersBase64":[["/w==","MQ=="],["YQ==",""]]}`:                                   "value=x \xff=1 a=",
		`{"value":"\ufffd�\ud834\udd1e\\ud800"}`:                                                        `value=��𝄞\ud800`,
		`{"topic":"t","partition":1,"offset":null,"ts":1,"eps":-1,"lamport":2,"late":true,"value":"x"}`: "value=x",
		`{"value":"x","partition":1}`:                                                                   "partition is set by the cluster; give topic and partition outside the message",
		`{"offset":1,"size":9,"value":"x"}`:                                                             "the value is truncated",
		`{}`:                                                                                            "neither value nor valueBase64",
		``:                                                                                              "not a JSON object",
		`[]`:                                                                                            "not a JSON object",
		`"x"`:                                                                                           "not a JSON object",
		`{"value":"x"`:                                                                                  "not JSON",
		`{"value":"x"} {}`:                                                                              "data after the JSON object",
		`{"value":"x",}`:                                                                                "not JSON",
		`{"value":1}`:                                                                                   "value=1",
		`{"value":null}`:                                                                                "is null, which is ambiguous",
		`{"value":["x"]}`:                                                                               `value=["x"]`,
		`{"value":"x","value":"y"}`:                                                                     "given twice",
		`{"value":"x","valueBase64":""}`:                                                                "value and valueBase64 are mutually exclusive",
		`{"idBase64":"","id":"x"}`:                                                                      "id and idBase64 are mutually exclusive",
		`{"valueBase64":"AAE"}`:                                                                         "not base64",
		`{"valueBase64":"A A="}`:                                                                        "not base64",
		`{"value":"x","Value":"y"}`:                                                                     "is not a field",
		`{"value":"x","offsetBase64":"y"}`:                                                              "is not a field",
		`{"value":"x","timestamp":1}`:                                                                   "is not a field",
		`{"value":"x","key":1}`:                                                                         "value=x key=1",
		`{"value":"x","key":{}}`:                                                                        "not a string",
		`{"valueBase64":1234}`:                                                                          "not a string",
		`{"value":{"a": [1]},"key":null,"id":true}`:                                                     `value={"a": [1]} id=true`,
		`{"value":"x","key":"a","key":"b"}`:                                                             "given twice",
		`{"value":"x","headers":[]}`:                                                                    "not a JSON object",
		`{"value":"x","headers":null}`:                                                                  "value=x",
		`{"value":"x","headers":{"a":1}}`:                                                               "value=x a=1",
		`{"value":"x","headers":{"a":"1","a":"2"}}`:                                                     "given twice",
		`{"value":"x","headers":{"":"1"}}`:                                                              "empty name",
		`{"value":"x","headers":{"wiber.id":"1"}}`:                                                      "reserved for id",
		`{"value":"x","headers":{},"headersBase64":[]}`:                                                 "mutually exclusive",
		`{"value":"x","headersBase64":null}`:                                                            "not a list",
		`{"value":"x","headersBase64":[["YQ=="]]}`:                                                      "not a list",
		`{"value":"x","headersBase64":[["YQ==",null]]}`:                                                 "value=x a=",
		`{"value":"x","headersBase64":[[null,""]]}`:                                                     "not a list",
		`{"offset":1,"value":"x","headers":{"wiber.id":"1"}}`:                                           "reserved for id",
		`{"offset":1,"value":"x","id":"i","headers":{"wiber.id":"1","":null}}`: "value=x id=i wiber.id=1 =",
		`{"value":"x","headersBase64":[["d2liZXIuaWQ=","MQ=="]]}`:              "reserved for id",
		"{\"value\":\"\xff\"}":                               "not UTF-8",
		`{"value":"\ud800"}`:                                 "surrogate",
		`{"value":"\ud800\u0041"}`:                           "surrogate",
		`{"value":"x","headers":{"\udc00":"x"}}`:             "surrogate",
		`{"value":"x\`:                                       "not JSON",
		`{"value":"x","headers":{` + manyHeaders(257) + `}}`: "at most 256 headers",
	} {
		m, err := ParseMessage([]byte(text))
		got := ""
		if err != nil {
			got = err.Error()
		} else {
			got = "value=" + string(m.Value)
			if m.Key != nil {
				got += " key=" + string(m.Key)
			}
			if m.ID != nil {
				got += " id=" + string(m.ID)
			}
			for _, h := range m.Headers {
				got += " " + string(h.Name) + "=" + string(h.Value)
			}
		}
		if err == nil && got != want || err != nil && !strings.Contains(got, want) {
			t.Errorf("%.80s: %s; want %s", text, got, want)
		}
	}
}

func manyHeaders(n int) string {
	var all []string
	for i := range n {
		all = append(all, fmt.Sprintf(`"h%d":""`, i))
	}
	return strings.Join(all, ",")
}
