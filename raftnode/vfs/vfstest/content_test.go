package vfstest

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"
)

func TestContentEqualsASlice(t *testing.T) {
	t.Parallel()
	rnd := rand.New(rand.NewPCG(1, 2))
	var c, cloned content
	var model, clonedModel []byte
	grow := func(size int64) { model = append(model, make([]byte, max(int(size)-len(model), 0))...) }
	for step := range 5000 {
		off, n := rnd.Int64N(200), rnd.Int64N(40)
		switch rnd.IntN(10) {
		case 0:
			c.resize(off)
			grow(off)
			model = model[:off]
		case 1:
			c.put(extent{off: off, end: off + n})
			grow(off + n)
			clear(model[off : off+n])
		case 2:
			c.flip(off, 4)
			if off < int64(len(model)) {
				model[off] ^= 4
			}
		case 3:
			cloned, clonedModel = c.clone(), slices.Clone(model)
		default:
			data := make([]byte, n)
			for i := range data {
				data[i] = byte(rnd.Uint32())
			}
			c.put(extent{off, off + n, data})
			grow(off + n)
			copy(model[off:], data)
		}
		check := func(c content, model []byte) {
			from, got := rnd.IntN(250), bytes.Repeat([]byte{0xff}, rnd.IntN(250))
			want := model[min(from, len(model)):min(from+len(got), len(model))]
			if got = got[:c.read(got, int64(from))]; c.size != int64(len(model)) || !bytes.Equal(got, want) {
				t.Fatalf("step %d: %d bytes with %x at %d, want %d with %x", step, c.size, got, from, len(model), want)
			}
		}
		check(c, model)
		check(cloned, clonedModel)
	}
}
