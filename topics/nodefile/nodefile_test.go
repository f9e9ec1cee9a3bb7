package nodefile

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"testing"
)

func example(t testing.TB) []byte {
	t.Helper()
	b, err := Encode(Values{"identity": json.RawMessage(`{"node": "n1"}`), "segment": json.RawMessage(`7`)})
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func TestFileIsIndented(t *testing.T) {
	const want = `{"format":"wiber-node","version":1,"crc32c":"5df53532"}
{
  "identity": {
    "node": "n1"
  },
  "segment": 7
}
`
	if got := string(example(t)); got != want {
		t.Fatalf("got %s", got)
	}
	v, err := Decode([]byte(want))
	if err != nil || string(v["segment"]) != "7" || len(v) != 2 {
		t.Fatalf("%s, %v", v, err)
	}
}

func TestDamageIsFound(t *testing.T) {
	whole := example(t)
	for at := range whole {
		for bit := range 8 {
			changed := bytes.Clone(whole)
			changed[at] ^= 1 << bit
			if _, err := Decode(changed); !errors.Is(err, ErrDamaged) {
				t.Fatalf("bit %d of byte %d was changed: %v", bit, at, err)
			}
		}
		if _, err := Decode(whole[:at]); !errors.Is(err, ErrDamaged) {
			t.Fatalf("cut off after %d bytes: %v", at, err)
		}
	}
	if _, err := Decode(append(whole, ' ')); !errors.Is(err, ErrDamaged) {
		t.Fatalf("with one more byte: %v", err)
	}
}

func TestOtherVersionIsReported(t *testing.T) {
	const body = "{}\n"
	sum := crc32.Update(newestVersion, crc32.MakeTable(crc32.Castagnoli), []byte(body))
	b := fmt.Appendf(nil, `{"format":"wiber-node","version":%d,"crc32c":"%08x"}`+"\n"+body, newestVersion+1, sum)
	if _, err := Decode(b); !errors.Is(err, ErrVersion) {
		t.Fatal(err)
	}
}

// Decode does not panic, and the values that it returns are the same after encoding and
// decoding them again.
func FuzzDecode(f *testing.F) {
	f.Add(example(f))
	f.Add([]byte("{}\n{}"))
	f.Fuzz(func(t *testing.T, b []byte) {
		v, err := Decode(b)
		if err != nil {
			return
		}
		again, err := Encode(v)
		if err != nil {
			t.Fatal(err)
		}
		got, err := Decode(again)
		if err != nil {
			t.Fatal(err)
		}
		if !maps.EqualFunc(got, v, sameJSON) {
			t.Fatalf("got %s, want %s", got, v)
		}
	})
}

// sameJSON reports whether two values are equal apart from white space and HTML escapes. Encode may
// change both.
func sameJSON(a, b json.RawMessage) bool {
	x, errA := json.Marshal(a)
	y, errB := json.Marshal(b)
	return errA == nil && errB == nil && bytes.Equal(x, y)
}
