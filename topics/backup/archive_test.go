package backup

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/wire"
)

type entry struct {
	name string
	data []byte
}

// entriesOf returns the files of a tar stream.
func entriesOf(t testing.TB, stream []byte) (all []entry) {
	t.Helper()
	for in := tar.NewReader(bytes.NewReader(stream)); ; {
		h, err := in.Next()
		if err == io.EOF {
			return all
		}
		data, rerr := io.ReadAll(in)
		if err != nil || rerr != nil {
			t.Fatal(err, rerr)
		}
		all = append(all, entry{h.Name, data})
	}
}

// pack returns the archive that a user's tar would make. Names that end in a slash are folders.
func pack(t testing.TB, prefix string, entries []entry) []byte {
	t.Helper()
	var out bytes.Buffer
	w := tar.NewWriter(&out)
	for _, e := range entries {
		if err := w.WriteHeader(&tar.Header{Name: prefix + e.name, Mode: fileMode, Uname: "ada", Size: int64(len(e.data))}); err != nil {
			t.Fatal(err)
		}
		w.Write(e.data)
	}
	w.Close()
	return out.Bytes()
}

func gzipped(data []byte) []byte {
	var out bytes.Buffer
	z, _ := gzip.NewWriterLevel(&out, gzip.HuffmanOnly)
	z.Write(data)
	z.Close()
	return out.Bytes()
}

// readBothWays reads an archive as a file and as a stream, and calls check with each result.
func readBothWays(t *testing.T, data []byte, check func(way string, got []wire.Message, err error)) {
	t.Helper()
	name := filepath.Join(t.TempDir(), "backup")
	if err := os.WriteFile(name, data, 0o600); err != nil {
		t.Fatal(err)
	}
	file, _, fileErr := Open(name)
	stream, streamErr := NewReader(bytes.NewBuffer(data))
	for way, c := range map[string]struct {
		r   *Reader
		err error
	}{"file": {file, fileErr}, "stream": {stream, streamErr}} {
		var got []wire.Message
		if c.err == nil {
			got, c.err = read(c.r)
			c.r.Close()
		}
		check(way, got, c.err)
	}
}

func TestArchivesOfOtherProgramsAreRead(t *testing.T) {
	t.Parallel()
	_, want := example()
	ours := exampleStream(t)
	files := entriesOf(t, ours)
	sorted := slices.SortedFunc(slices.Values(files), func(a, b entry) int { return strings.Compare(strings.ToLower(a.name), strings.ToLower(b.name)) })
	archives := map[string][]byte{"ours": ours, "sorted": pack(t, "", sorted)}
	resaved := slices.Clone(files)
	sums := &resaved[len(files)-1].data
	*sums = []byte("\uFEFF" + strings.NewReplacer("\n", " \r\n", "  ", " *").Replace(string(*sums)) + "\r\n")
	archives["SHA256SUMS from Windows"] = pack(t, "", resaved)
	mac := append(slices.Clone(files), entry{name: "messages/"}, entry{".DS_Store", []byte("x")})
	for _, e := range files {
		mac = append(mac, entry{path.Join(path.Dir(e.name), "._"+path.Base(e.name)), []byte("attributes")})
	}
	rng := rand.New(rand.NewPCG(1, 2))
	for _, prefix := range []string{"", "./", "monday/", "./backups/monday/", "/srv/monday/", strings.Repeat("long/", 60)} {
		rng.Shuffle(len(mac), func(i, j int) { mac[i], mac[j] = mac[j], mac[i] })
		archives["shuffled in "+prefix] = pack(t, prefix, mac)
	}
	for name, data := range archives {
		for suffix, data := range map[string][]byte{"tar": data, "tar.gz": gzipped(data)} {
			readBothWays(t, data, func(way string, got []wire.Message, err error) {
				if err != nil || !reflect.DeepEqual(got, want) {
					t.Errorf("%s, %s as a %s: %d messages, %v", name, suffix, way, len(got), err)
				}
			})
		}
	}
}

func TestBadArchivesNameTheCause(t *testing.T) {
	t.Parallel()
	files := entriesOf(t, exampleStream(t))
	slices.Reverse(files)
	whole := pack(t, "a/", files)
	changed := slices.Clone(files)
	changed[2].data = []byte("other")
	for says, data := range map[string][]byte{
		"which is missing":                pack(t, "a/", slices.Delete(slices.Clone(files), 2, 3)),
		"SHA256SUMS, its last file":       pack(t, "a/", files[1:]),
		"truncated: unexpected EOF":       whole[:len(whole)/2+10],
		"archive is damaged or truncated": gzipped(whole)[:1000],
		"its checksum is not":             pack(t, "a/", changed),
		"several backups":                 pack(t, "", []entry{{name: "a/" + infoName}, {name: "b/" + infoName}}),
		"this is not a backup":            pack(t, "", []entry{{name: "photo.jpg"}}),
		"with unzip":                      []byte("PK\x03\x04 and so on"),
	} {
		readBothWays(t, data, func(way string, got []wire.Message, err error) {
			if len(got) > 0 || !strings.Contains(fmt.Sprint(err), says) {
				t.Errorf("as a %s: %d messages, %v; want %q", way, len(got), err, says)
			}
		})
	}
}

func TestSimilarTopicsHaveTheirOwnFolders(t *testing.T) {
	t.Parallel()
	info := new(Info)
	var messages []wire.Message
	for _, name := range []string{"ORDERS", "Orders", "orders", "orders."} {
		topic := v1alpha1.NewTopic()
		topic.Name = name
		info.Topics = append(info.Topics, Topic{Object: *topic, Next: []uint64{1}})
		messages = append(messages, wire.Message{Topic: name, Stamp: wire.Stamp{TS: 1}, Value: []byte(name)})
	}
	var stream bytes.Buffer
	w, err := NewWriter(&stream, info)
	if err := write(w, err, messages); err != nil {
		t.Fatal(err)
	}
	// disk is like exFAT: it ignores case, and dots at the end of a name.
	disk, fold := map[string][]byte{}, func(name string) string { return strings.ReplaceAll(strings.ToLower(name), "./", "/") }
	for _, e := range entriesOf(t, stream.Bytes()) {
		disk[fold(e.name)] = e.data
	}
	r, err := openFiles(func(name string) (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(disk[fold(name)])), nil })
	if err != nil {
		t.Fatal(err)
	}
	if got, err := read(r); err != nil || !reflect.DeepEqual(got, messages) {
		t.Errorf("got %+v, %v", got, err)
	}
}

func TestFilesOfTheSystemLeaveAFolderEmpty(t *testing.T) {
	t.Parallel()
	folder := t.TempDir()
	for _, name := range []string{"lost+found", ".DS_Store", "._monday", "System Volume Information", "$Recycle.Bin"} {
		if err := os.Mkdir(filepath.Join(folder, name), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	info, messages := example()
	w, err := Create(folder, info)
	if err := write(w, err, messages); err != nil {
		t.Fatal(err)
	}
	r, _, err := Open(folder)
	if err != nil {
		t.Fatal(err)
	}
	r.Close()
}

// An archive is refused, or read without a panic.
func FuzzArchive(f *testing.F) {
	f.Add(pack(f, "./a/", entriesOf(f, exampleStream(f))))
	f.Fuzz(func(t *testing.T, data []byte) {
		r, err := openArchive(bytes.NewReader(data), int64(len(data)))
		if err != nil {
			return
		}
		for m, err := range r.All {
			if err == nil && m.Records > 0 && len(m.Value) == 0 {
				t.Errorf("a batch without bytes: %+v", m)
			}
		}
	})
}
