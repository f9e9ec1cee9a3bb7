package vfstest

import (
	"math/rand/v2"
	"testing"
)

// On a full disk, a log cuts off the unused ends of its segments.
func TestFlipBackAfterATruncation(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	m := NewMem(rand.New(rand.NewPCG(1, 1)))
	must(m.WriteFile("f", []byte("abcdef")))
	must(m.Flip("f", 1, 0))
	undo := m.FlipBack("f", 1, 0)
	f, err := m.Open("f")
	must(err)
	must(f.Truncate(3))
	undo()
	if got, err := m.ReadFile("f", 100); string(got) != "abc" || err != nil {
		t.Errorf("the file has %q, %v; want abc", got, err)
	}
}
