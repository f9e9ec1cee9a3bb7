// Package ui serves the web page from embedded files or, for development, from a folder.
//
//	GET /                 the page, the same for all views; the URL fragment selects the view
//	GET /ui/{version}/…   its modules, styles and images
//
// The files of ui/web are served without a build step; only their comments are removed. The version
// in the path is a hash of all files, so browsers can cache them permanently and never mix two
// versions. A request with an outdated version gets the current file, but marked so that the
// browser checks with the server before each use of its cached copy. The page at "/" is marked in
// the same way.
//
// Modules import each other by relative paths. They import vendored modules by name, through the
// page's import map. That map is the only inline script, and its hash is in the
// Content-Security-Policy. The policy forbids other origins, inline styles and frames.
//
// The page gets its data from the HTTP API of the same server. Start reading the Go code at New,
// and the JavaScript at ui/web/app.js.
package ui

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"embed"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"html"
	"io/fs"
	"mime"
	"net/http"
	"os"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

//go:embed web
var embedded embed.FS

// Prefix is the path of the page's files. The page itself is at "/".
const Prefix = "/ui/"

const indexFile = "index.html"

// bare maps the import names of vendored modules to their files.
var bare = map[string]string{
	"preact":               "vendor/preact.mjs",
	"preact/hooks":         "vendor/preact-hooks.mjs",
	"htm":                  "vendor/htm.mjs",
	"@preact/signals":      "vendor/signals.mjs",
	"@preact/signals-core": "vendor/signals-core.mjs",
	"uplot":                "vendor/uplot.mjs",
}

// Options configure the page.
type Options struct {
	// Dir is a folder to serve instead of the embedded files. It is read on each request, and
	// browsers do not cache the files.
	Dir string
	// ReadOnly hides the controls that change something. Set it if the controller rejects all
	// changes.
	ReadOnly bool
	// ScaleElsewhere, unless it is empty, is shown instead of the controls that add and remove nodes.
	// It tells the user where to make such a change. Clients can read it without a password.
	ScaleElsewhere string
	// IsLimited reports whether the client of a request is not admin. The page for such a client
	// does not show what the node processes print, or the controls that change clusters and topics.
	// Default: no client is limited.
	IsLimited func(*http.Request) bool
}

// New returns a handler for "/" and Prefix, which may be called concurrently. It returns an error
// if Dir does not contain the page.
func New(o Options) (http.Handler, error) {
	if o.Dir == "" {
		sub, err := fs.Sub(embedded, "web")
		if err != nil {
			return nil, fmt.Errorf("ui: %w", err)
		}
		s, err := read(sub, o)
		if err != nil {
			return nil, fmt.Errorf("ui: read the files in the program: %w", err)
		}
		return s, nil
	}
	if _, err := readDir(o); err != nil {
		return nil, fmt.Errorf("ui: %s does not contain the files of the page: %w", o.Dir, err)
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s, err := readDir(o)
		if err != nil {
			http.Error(w, fmt.Sprintf("read %s: %v", o.Dir, err), http.StatusInternalServerError)
			return
		}
		s.volatile = true
		s.ServeHTTP(w, r)
	}), nil
}

// readDir reads the page's files from o.Dir. It opens the folder again on each call, because tools
// such as git may replace it. Symbolic links that lead out of the folder are not followed.
func readDir(o Options) (*site, error) {
	root, err := os.OpenRoot(o.Dir)
	if err != nil {
		return nil, err
	}
	defer root.Close()
	return read(root.FS(), o)
}

// site is one version of the page's files. They are compressed on first use.
type site struct {
	version   string
	files     map[string]*file
	index     *file
	limited   *file // the variant of index.html for clients that are not admin; see Options.IsLimited
	isLimited func(*http.Request) bool
	policy    string
	volatile  bool // the files may change, so browsers must not cache them
}

// file is a file as it is sent.
type file struct {
	kind string // Content-Type
	etag string // the value of the ETag header, without its quotes
	lazy bool   // set for a module that the browser loads only when needed, not at the start
	data []byte
	gzip func() []byte // returns the compressed data, or nil if that is not smaller than data
}

// read reads all files of a tree.
func read(tree fs.FS, o Options) (*site, error) {
	s := &site{files: map[string]*file{}, isLimited: o.IsLimited}
	all := sha256.New()
	err := fs.WalkDir(tree, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		data, err := fs.ReadFile(tree, name)
		if err != nil {
			return err
		}
		f := newFile(name, data)
		s.files[name] = f
		fmt.Fprintf(all, "%s %s\n", name, f.etag)
		return nil
	})
	if err != nil {
		return nil, err
	}
	index, ok := s.files[indexFile]
	if !ok {
		return nil, fmt.Errorf("%s: %w", indexFile, fs.ErrNotExist)
	}
	s.version = hex.EncodeToString(all.Sum(nil))[:12]
	delete(s.files, indexFile)
	return s, s.makeIndex(index.data, o)
}

func newFile(name string, data []byte) *file {
	f := &file{kind: kindOf(name), lazy: bytes.HasPrefix(data, []byte("// lazy")) || name == bare["uplot"]}
	if comment := comments[path.Ext(name)]; comment != nil {
		data = comment.ReplaceAllFunc(data, func(text []byte) []byte {
			return bytes.Repeat([]byte("\n"), bytes.Count(text, []byte("\n")))
		})
	}
	f.data, f.etag = data, digest(data)
	f.gzip = sync.OnceValue(func() []byte { return compress(data) })
	return f
}

// comments matches the comments that are not sent, by file type. In JavaScript these are the ones
// that have their lines to themselves. Their line ends stay, so that line numbers match the source.
var comments = map[string]*regexp.Regexp{
	".js":  regexp.MustCompile(`(?m)^[ \t]*(// .*|/\*\*([^*]|\*+[^*/])*\*+/)$`),
	".css": regexp.MustCompile(`(?s)/\* .*?\*/`),
}

func digest(data []byte) string {
	sum := sha256.Sum256(data)
	return hex.EncodeToString(sum[:12])
}

// kindOf returns the content type of a file. It avoids the system's MIME table, which varies
// between machines.
func kindOf(name string) string {
	switch path.Ext(name) {
	case ".js", ".mjs":
		return "text/javascript; charset=utf-8"
	case ".css":
		return "text/css; charset=utf-8"
	case ".html":
		return "text/html; charset=utf-8"
	case ".svg":
		return "image/svg+xml"
	default:
		return "text/plain; charset=utf-8"
	}
}

func compress(data []byte) []byte {
	var b bytes.Buffer
	z, _ := gzip.NewWriterLevel(&b, gzip.BestCompression) // fails only for an invalid level
	_, _ = z.Write(data)                                  // cannot fail
	_ = z.Close()
	if b.Len() >= len(data) {
		return nil
	}
	return b.Bytes()
}

// makeIndex replaces the placeholders in the page: the version, which controls the page hides, the
// import map, and the modules that the browser should preload. Modules that begin with the comment
// "// lazy" are not preloaded; the browser loads them when they are needed.
func (s *site) makeIndex(source []byte, o Options) error {
	imports := map[string]string{}
	for name, target := range bare {
		if s.files[target] == nil {
			return fmt.Errorf("%s: %w", target, fs.ErrNotExist)
		}
		imports[name] = s.at(target)
	}
	importMap, err := json.Marshal(map[string]any{"imports": imports})
	if err != nil {
		return err
	}
	var preload strings.Builder
	for _, name := range s.modules() {
		fmt.Fprintf(&preload, "<link rel=\"modulepreload\" href=\"%s\">\n", s.at(name))
	}
	page := strings.NewReplacer(
		"{{base}}", s.at(""),
		"{{version}}", s.version,
		"{{readOnly}}", strconv.FormatBool(o.ReadOnly),
		"{{scaleElsewhere}}", html.EscapeString(o.ScaleElsewhere),
		"{{importmap}}", string(importMap),
		"{{preload}}\n", preload.String(),
	).Replace(string(source))
	s.index = newFile(indexFile, []byte(strings.ReplaceAll(page, "{{limited}}", "false")))
	s.limited = newFile(indexFile, []byte(strings.ReplaceAll(page, "{{limited}}", "true")))
	sum := sha256.Sum256(importMap)
	s.policy = strings.Join([]string{
		"default-src 'none'",
		"script-src 'self' 'sha256-" + base64.StdEncoding.EncodeToString(sum[:]) + "'",
		"style-src 'self'",
		"img-src 'self'",
		"connect-src 'self'",
		"base-uri 'none'",
		"form-action 'none'",
		"frame-ancestors 'none'",
	}, "; ")
	return nil
}

// modules returns the names of the JavaScript modules that the browser needs before it can show
// anything.
func (s *site) modules() []string {
	var names []string
	for name, f := range s.files {
		if strings.HasPrefix(f.kind, "text/javascript") && !f.lazy {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

func (s *site) at(name string) string { return Prefix + s.version + "/" + name }

// ServeHTTP implements http.Handler.
func (s *site) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Method != http.MethodGet && r.Method != http.MethodHead {
		w.Header().Set("Allow", "GET, HEAD")
		refuse(w, http.StatusMethodNotAllowed, "METHOD_NOT_ALLOWED", "the page supports only GET and HEAD")
		return
	}
	h := w.Header()
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("X-Frame-Options", "DENY")
	h.Set("Referrer-Policy", "no-referrer")
	h.Set("Cross-Origin-Opener-Policy", "same-origin")
	h.Set("Content-Security-Policy", s.policy)
	if r.URL.Path == "/" {
		index := s.index
		if s.isLimited != nil && s.isLimited(r) {
			index = s.limited
		}
		s.send(w, r, index, "no-cache")
		return
	}
	version, name, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, Prefix), "/")
	f := s.files[name]
	if f == nil {
		h.Set("Cache-Control", "no-store")
		refuse(w, http.StatusNotFound, "NOT_FOUND", "file not found")
		return
	}
	keep := "no-cache"
	if version == s.version {
		keep = "public, max-age=31536000, immutable"
	}
	s.send(w, r, f, keep)
}

// refuse sends an error in the format of the HTTP API.
func refuse(w http.ResponseWriter, status int, code, message string) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_, _ = fmt.Fprintf(w, "{\"error\":{\"code\":%q,\"message\":%q}}\n", code, message) // fails only if the client has disconnected
}

func (s *site) send(w http.ResponseWriter, r *http.Request, f *file, keep string) {
	h := w.Header()
	if s.volatile {
		keep = "no-store"
	}
	data, etag := f.data, f.etag
	h.Add("Vary", "Accept-Encoding")
	if acceptsGzip(r) {
		if z := f.gzip(); z != nil {
			data, etag = z, etag+"-gzip"
			h.Set("Content-Encoding", "gzip")
		}
	}
	h.Set("Cache-Control", keep)
	h.Set("ETag", strconv.Quote(etag))
	h.Set("Content-Type", f.kind)
	h.Set("Content-Length", strconv.Itoa(len(data))) // http.ServeContent does not set this header for compressed data
	http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(data))
}

func acceptsGzip(r *http.Request) bool {
	for part := range strings.SplitSeq(r.Header.Get("Accept-Encoding"), ",") {
		coding, params, err := mime.ParseMediaType(strings.TrimSpace(part))
		if err == nil && coding == "gzip" {
			q, err := strconv.ParseFloat(params["q"], 64)
			return err != nil || q > 0
		}
	}
	return false
}
