package console

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"embed"
	"fmt"
	"io/fs"
	"net/http"
	"path"
	"strings"
	"time"
)

//go:embed page/index.html page/*.js page/*.css page/*.svg page/lib/*.js page/lib/*.css page/lib/LICENSES.txt
var pageFiles embed.FS

// asset is one file of the page.
type asset struct {
	plain, gzipped   []byte
	contentType, tag string
}

// assets has the files by the path of their URL.
type assets map[string]asset

// loadAssets compresses the files. It runs at the first request.
func loadAssets() assets {
	types := map[string]string{".html": "text/html", ".js": "text/javascript", ".css": "text/css", ".svg": "image/svg+xml", ".txt": "text/plain"}
	all, compressor := assets{}, gzip.NewWriter(nil)
	// Neither embedded files nor a buffer can fail.
	_ = fs.WalkDir(pageFiles, "page", func(name string, entry fs.DirEntry, _ error) error {
		if entry.IsDir() {
			return nil
		}
		plain, _ := pageFiles.ReadFile(name)
		var gzipped bytes.Buffer
		compressor.Reset(&gzipped)
		_, _ = compressor.Write(plain)
		_ = compressor.Close()
		url := "/console" + strings.TrimPrefix(name, "page")
		if name == "page/index.html" {
			url = "/"
		}
		sum := sha256.Sum256(plain)
		all[url] = asset{plain, gzipped.Bytes(), types[path.Ext(name)] + "; charset=utf-8", fmt.Sprintf(`W/"%x"`, sum[:8])}
		return nil
	})
	return all
}

func (all assets) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	a, ok := all[r.URL.Path]
	if !ok {
		http.NotFound(w, r)
		return
	}
	h, content := w.Header(), a.plain
	h.Set("Content-Type", a.contentType)
	h.Set("Cache-Control", "no-cache") // the browser asks with the tag, so an upgrade shows at once
	h.Set("ETag", a.tag)
	h.Set("Vary", "Accept, Accept-Encoding")
	if strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
		h.Set("Content-Encoding", "gzip")
		content = a.gzipped
	}
	http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(content))
}
