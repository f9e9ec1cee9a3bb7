package promises

import (
	"archive/tar"
	"compress/gzip"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"testing"
)

// The content of an archive.
const (
	dataRoot     = ".data"
	backupFolder = "backup"
	backupTar    = "backup.tar"
	recordFile   = "record.json"
)

// record is what a release has said about the data that it wrote.
type record struct {
	Base     int            // the client port of n1
	Retries  []byte         // requests of the text protocol that were stored already
	Answers  map[string]any // by question
	Restored map[string]any // the answers of a cluster into which the backup was restored
	Events   []any
}

// unpack extracts the archive of a release into a folder.
func unpack(t *testing.T, release, dir string) (r record) {
	file := must(os.Open(filepath.Join("testdata", release+".tar.gz")))(t)
	defer file.Close()
	archive := tar.NewReader(must(gzip.NewReader(file))(t))
	for {
		header, err := archive.Next()
		if err == io.EOF {
			break
		}
		check(t, err)
		path := filepath.Join(dir, header.Name)
		check(t, os.MkdirAll(filepath.Dir(path), 0o700))
		check(t, os.WriteFile(path, must(io.ReadAll(archive))(t), 0o600))
	}
	check(t, decode(string(must(os.ReadFile(filepath.Join(dir, recordFile)))(t)), &r))
	return r
}

var (
	portField  = regexp.MustCompile(`[pP]ort"?: ?\d{5}\b|"ports":\[[\d,]+\]`)
	portNumber = regexp.MustCompile(`\d{5}`)
)

// movePorts gives the stored cluster the ports that c has reserved. A controller refuses to change
// ports, so the digits are replaced in its files. All ports have five digits, and bbolt has no
// checksums of values. The paths need no change, because a controller notices that it was moved.
func (c *cluster) movePorts(oldBase int) {
	for _, name := range []string{"controller.db", "clusters/shop.yaml"} {
		path := filepath.Join(c.dir, dataRoot, "controller", name)
		moved := portField.ReplaceAllStringFunc(string(must(os.ReadFile(path))(c.t)), func(field string) string {
			return portNumber.ReplaceAllStringFunc(field, func(port string) string {
				return strconv.Itoa(must(strconv.Atoi(port))(c.t) - oldBase + c.base)
			})
		})
		check(c.t, os.WriteFile(path, []byte(moved), 0o600))
	}
}
