package storage

import (
	"testing"
	"time"
)

func TestScrubReadsEverythingOnce(t *testing.T) {
	s := newNode(t)
	s.fillSegments(3)
	total := int64(0)
	for _, f := range s.ScrubFiles() {
		total += f.Bytes
	}
	s.scrubFor(59 * time.Minute)
	if read := int64(s.scrub.read.Load()); read > total || read < total*8/10 {
		t.Errorf("%d of %d bytes were read", read, total)
	}
	at, read := s.scrub.at, s.scrub.read.Load()
	again := startNode(t, s.disk.Kill())
	if at.File == "" || again.scrub.at.File == "" || again.scrub.at.File > "log/000000000003" {
		t.Fatalf("the scrub was at %v, and continues at %v", at, again.scrub.at)
	}
	again.scrubFor(time.Minute)
	if n := again.scrub.read.Load(); n == 0 || n > read/2 {
		t.Errorf("%d bytes were read in the first minute", n)
	}
	again.c.ScrubInterval = 0
	read = again.scrub.read.Load()
	again.scrubFor(3 * time.Hour)
	if again.scrub.read.Load() != read {
		t.Error("the scrub is off, and reads files")
	}
}

func TestScrubReadsSmallFilesTogether(t *testing.T) {
	s := newNode(t)
	for len(s.ScrubFiles()) <= 2*scrubParts {
		s.fillSegments(1)
	}
	steps := 0
	for end := s.c.Mono() + s.c.ScrubInterval; s.c.Mono() < end; {
		before := s.scrub.read.Load()
		s.scrubFor(time.Second)
		if s.scrub.read.Load() > before {
			steps++
		}
	}
	if steps > scrubParts+1 {
		t.Errorf("%d files were read in %d steps", len(s.ScrubFiles()), steps)
	}
}
