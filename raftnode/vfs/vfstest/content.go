package vfstest

import (
	"slices"
	"sort"
)

// content is the bytes of a file. It consists of the buffers that were written, so that the page
// cache, the disk and the list of unsynced changes share one copy of each write. Zeros that were
// never written take no memory.
type content struct {
	// Invariant: the extents are sorted, are not empty, do not overlap, and end at or before size.
	extents []extent
	size    int64
}

// extent is a range of a file. Its data is shared and never modified.
type extent struct {
	off, end int64
	data     []byte // nil stands for zeros
}

// clip returns the part of e within [off, end), which must overlap with e.
func (e extent) clip(off, end int64) extent {
	off, end = max(off, e.off), min(end, e.end)
	if e.data == nil {
		return extent{off: off, end: end}
	}
	return extent{off, end, e.data[off-e.off : end-e.off]}
}

func (c content) clone() content { return content{slices.Clone(c.extents), c.size} }

// find returns the index of the first extent that ends after off.
func (c *content) find(off int64) int {
	if n := len(c.extents); n == 0 || c.extents[n-1].end <= off {
		return n
	}
	return sort.Search(len(c.extents), func(i int) bool { return c.extents[i].end > off })
}

// read fills p with the bytes at off, and returns how many of them exist.
func (c *content) read(p []byte, off int64) int {
	p = p[:min(int64(len(p)), max(c.size-off, 0))]
	end, filled := off+int64(len(p)), int64(0)
	for _, e := range c.extents[c.find(off):] {
		if e.off >= end {
			break
		}
		e = e.clip(off, end)
		clear(p[filled : e.off-off])
		copy(p[e.off-off:], e.data)
		filled = e.end - off
	}
	clear(p[filled:])
	return len(p)
}

// put replaces a range, and extends the file if the range ends after it.
func (c *content) put(e extent) {
	c.size = max(c.size, e.end)
	if e.off == e.end {
		return
	}
	i := c.find(e.off)
	j := i
	for j < len(c.extents) && c.extents[j].off < e.end {
		j++
	}
	with := make([]extent, 0, 3)
	if i < j && c.extents[i].off < e.off {
		with = append(with, c.extents[i].clip(0, e.off))
	}
	if e.data != nil {
		with = append(with, e)
	}
	if i < j && c.extents[j-1].end > e.end {
		with = append(with, c.extents[j-1].clip(e.end, c.size))
	}
	c.extents = slices.Replace(c.extents, i, j, with...)
}

// resize cuts the file or extends it with zeros.
func (c *content) resize(size int64) {
	if size < c.size {
		c.put(extent{off: size, end: c.size})
	}
	c.size = size
}

// apply carries out changes in their order.
func (c *content) apply(changes []change) {
	for _, ch := range changes {
		c.put(ch.extent)
		c.resize(ch.size)
	}
}

// flip inverts the bits of mask in the byte at off, if the file has that byte.
func (c *content) flip(off int64, mask byte) {
	if b := make([]byte, 1); c.read(b, off) == 1 {
		b[0] ^= mask
		c.put(extent{off, off + 1, b})
	}
}
