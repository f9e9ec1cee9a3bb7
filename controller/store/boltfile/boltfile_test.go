package boltfile

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"go.etcd.io/bbolt"
)

// sample creates a file with branches, long values, buckets of all sizes and free pages.
func sample(t testing.TB, o bbolt.Options) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "sample.db")
	db, err := bbolt.Open(path, 0o600, &o)
	if err != nil {
		t.Fatal(err)
	}
	for round := range 4 {
		err := db.Update(func(tx *bbolt.Tx) error {
			for _, name := range []string{"empty", "small", "large"} {
				b, err := tx.CreateBucketIfNotExists([]byte(name))
				if err != nil {
					return err
				}
				for i := range map[string]int{"small": 3, "large": 400}[name] {
					if err := b.Put(fmt.Appendf(nil, "key-%03d", i), bytes.Repeat([]byte{byte(i)}, 10+i*round)); err != nil {
						return err
					}
				}
			}
			return tx.Bucket([]byte("large")).Delete(fmt.Appendf(nil, "key-%03d", round))
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	if err := db.Close(); err != nil {
		t.Fatal(err)
	}
	return path
}

var options = map[string]bbolt.Options{
	"with a free list":    {},
	"without a free list": {NoFreelistSync: true, FreelistType: bbolt.FreelistMapType},
}

func TestIntactFileIsAccepted(t *testing.T) {
	for name, o := range options {
		t.Run(name, func(t *testing.T) {
			path := sample(t, o)
			if err := Check(path); err != nil {
				t.Fatal(err)
			}
		})
	}
}

// A file that bbolt has written is never reported as damaged, in whatever order keys were added and
// removed.
func TestFilesOfBboltAreAccepted(t *testing.T) {
	for name, o := range options {
		t.Run(name, func(t *testing.T) {
			o.NoSync, o.NoGrowSync = true, true
			path := filepath.Join(t.TempDir(), "busy.db")
			db, err := bbolt.Open(path, 0o600, &o)
			if err != nil {
				t.Fatal(err)
			}
			defer db.Close()
			r := rand.New(rand.NewPCG(4711, 1))
			for round := range 200 {
				err := db.Update(func(tx *bbolt.Tx) error {
					b, err := tx.CreateBucketIfNotExists(fmt.Appendf(nil, "bucket %d", r.IntN(4)))
					if err != nil {
						return err
					}
					from, many := r.IntN(2000), r.IntN(400)
					for i := from; i < from+many && err == nil; i++ {
						key := fmt.Appendf(nil, "%0*d", 4+i%3*20, i)
						if round/50%2 == 0 {
							err = b.Put(key, make([]byte, r.IntN(300)))
						} else {
							err = b.Delete(key)
						}
					}
					return err
				})
				if err == nil {
					err = Check(path)
				}
				if err != nil {
					t.Fatalf("round %d: %v", round, err)
				}
			}
		})
	}
}

func TestDamageIsReported(t *testing.T) {
	whole, err := os.ReadFile(sample(t, bbolt.Options{}))
	if err != nil {
		t.Fatal(err)
	}
	for name, damage := range map[string]func(b []byte) []byte{
		"an empty file":      func([]byte) []byte { return nil },
		"a text":             func([]byte) []byte { return []byte("not a database at all") },
		"half of the file":   func(b []byte) []byte { return b[:len(b)/8] },
		"zeros from page 2":  func(b []byte) []byte { clear(b[2*os.Getpagesize():]); return b },
		"both first pages":   func(b []byte) []byte { clear(b[:2*os.Getpagesize()]); return b },
		"pages one too late": func(b []byte) []byte { copy(b[3*os.Getpagesize():], b[2*os.Getpagesize():]); return b },
	} {
		path := filepath.Join(t.TempDir(), "damaged.db")
		if err := os.WriteFile(path, damage(bytes.Clone(whole)), 0o600); err != nil {
			t.Fatal(err)
		}
		var damaged *DamagedError
		if err := Check(path); !errors.As(err, &damaged) || damaged.Path != path || damaged.Reason == "" {
			t.Errorf("%s: %v", name, err)
		}
	}
	if err := Check(filepath.Join(t.TempDir(), "none")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("no file: %v", err)
	}
}

// The test changes random bytes and pages of a file. Whenever Check accepts the result, bbolt must
// be able to open, read and write it. If bbolt panics in one of its own goroutines instead, the
// whole test process ends.
func TestAcceptedFilesOpen(t *testing.T) {
	if testing.Short() {
		t.Skip("tries many damaged files")
	}
	for name, o := range options {
		t.Run(name, func(t *testing.T) {
			whole, err := os.ReadFile(sample(t, o))
			if err != nil {
				t.Fatal(err)
			}
			dir := t.TempDir()
			passed := 0
			for seed := range uint64(300) {
				// Each seed gets a new file, because overwriting an existing file may wait for the
				// disk.
				path := filepath.Join(dir, fmt.Sprint(seed))
				if err := os.WriteFile(path, change(bytes.Clone(whole), seed), 0o600); err != nil {
					t.Fatal(err)
				}
				if Check(path) == nil {
					passed++
					use(t, path, o, seed)
				}
			}
			if passed == 0 || passed == 300 {
				t.Errorf("%d of 300 passed", passed)
			}
		})
	}
}

// Check never panics.
func FuzzCheck(f *testing.F) {
	for _, o := range options {
		whole, err := os.ReadFile(sample(f, o))
		if err != nil {
			f.Fatal(err)
		}
		f.Add(whole[:min(len(whole), 16*os.Getpagesize())])
	}
	path := filepath.Join(f.TempDir(), "fuzzed.db")
	f.Fuzz(func(t *testing.T, data []byte) {
		if err := os.WriteFile(path, data, 0o600); err != nil {
			t.Fatal(err)
		}
		_ = Check(path)
	})
}

// change damages a file in one of several ways. Most of the small changes are made near the start
// of a page, because the headers are there and damage to them has the most effect.
func change(b []byte, seed uint64) []byte {
	r := rand.New(rand.NewPCG(seed, 1))
	size := os.Getpagesize()
	page := r.IntN(len(b) / size)
	at := b[page*size:][:size]
	switch seed % 5 {
	case 0:
		at[r.IntN(size)] ^= 1 << r.IntN(8)
	case 1:
		at[r.IntN(256)] ^= 1 << r.IntN(8)
	case 2:
		binary.NativeEndian.PutUint32(at[r.IntN(64)*4:], r.Uint32N(64))
	case 3:
		copy(at, b[r.IntN(len(b)/size)*size:][:size])
	case 4:
		return b[:r.IntN(len(b))]
	}
	return b
}

// use opens, reads and writes a file.
func use(t *testing.T, path string, o bbolt.Options, seed uint64) {
	o.NoSync, o.NoGrowSync = true, true // no need to sync: the file is thrown away
	db, err := bbolt.Open(path, 0o600, &o)
	if err != nil {
		t.Fatalf("seed %d was accepted and does not open: %v", seed, err)
	}
	defer db.Close()
	for range 3 {
		err = db.Update(func(tx *bbolt.Tx) error {
			return tx.ForEach(func(name []byte, b *bbolt.Bucket) error {
				n := 0
				err := b.ForEach(func(k, v []byte) error { n += len(k) + len(v); return nil })
				if err == nil {
					err = b.Put([]byte("key-200"), make([]byte, 9000))
				}
				if err == nil {
					err = b.Delete([]byte("key-001"))
				}
				return err
			})
		})
		if err != nil {
			t.Fatalf("seed %d was accepted and cannot be used: %v", seed, err)
		}
	}
}
