package client

import "testing"

// If a text parses as a place, then encoding that place and parsing it again gives the same place.
func FuzzPlace(f *testing.F) {
	for _, text := range []string{"0:", "3:17", "3/2:17", "3:17,,4@2026-11-22T07:00:00Z", "3:@latest", "3/1:1,2", "3:18446744073709551615", ":", "x:1", "1:1@"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		p, err := parsePlace(text)
		if err != nil {
			return
		}
		again, err := parsePlace(p.String())
		if err != nil || again.String() != p.String() || again.uid != p.uid || again.partition != p.partition || len(again.next) != len(p.next) {
			t.Errorf("%q is %+v, written %q, and then %+v, %v", text, p, p.String(), again, err)
		}
	})
}
