package wal

// SealedBytes returns the total size of the segments that Sealed lists.
func (w *WAL) SealedBytes() (n int64) {
	w.mu.RLock()
	defer w.mu.RUnlock()
	for _, seg := range w.segments {
		if seg.sealed && seg.index == nil {
			n += seg.end
		}
	}
	return n
}

// BytesAfter returns how much space the entries after index take in segments without an index file.
func (g *Group) BytesAfter(index uint64) (n int64) {
	g.w.mu.RLock()
	defer g.w.mu.RUnlock()
	for i := len(g.spans) - 1; i >= 0 && g.spans[i].end() > index+1; i-- {
		for _, r := range g.spans[i].part(index+1, g.last+1).refs {
			n += r.end() - int64(r.off)
		}
	}
	return n
}
