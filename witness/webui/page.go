// Package webui holds the web UI that a witness serves: the files in assets/, unchanged. The UI is
// an ordinary client of the HTTP API, and has no other source of information. Start reading at
// assets/app.js. docs/dev/web-ui.md describes the design.
package webui

import (
	"bytes"
	"compress/flate"
	"crypto/sha256"
	"embed"
	"fmt"
	"io/fs"
	"path"
	"strings"
	"sync"
)

//go:embed assets
var assets embed.FS

// ContentSecurityPolicy is the Content-Security-Policy header of the web UI (W3C Content Security
// Policy Level 3, and Trusted Types). The UI loads nothing from other sites and cannot be framed.
// No text can become markup or script, even if the UI has a bug.
const ContentSecurityPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src " +
	"'self'; form-action 'none'; " +
	"base-uri 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'"

// File is one file of the web UI.
type File struct {
	ContentType string // The media type, with its charset.
	ETag        string // A weak entity tag that is derived from Bytes.
	Bytes       []byte
	// Deflated returns Bytes compressed with DEFLATE (RFC 1951). It compresses them on the first
	// call.
	Deflated func() []byte
}

// contentTypes maps file extensions to media types. The operating system's table is not used,
// because it may be missing or wrong, and a browser refuses a JavaScript module with another type.
var contentTypes = map[string]string{
	".html": "text/html",
	".css":  "text/css",
	".js":   "text/javascript",
	".svg":  "image/svg+xml",
	".txt":  "text/plain",
}

// Files returns all files by their URL path. The index page is at /, and the other files are below
// /page/. Callers must not modify the result.
var Files = sync.OnceValue(func() map[string]File {
	files := map[string]File{}
	// Embedded files are always readable, so the walk cannot fail.
	_ = fs.WalkDir(assets, "assets", func(name string, _ fs.DirEntry, _ error) error {
		url := "/page" + strings.TrimPrefix(name, "assets")
		if url == "/page/index.html" {
			url = "/"
		}
		if raw, err := assets.ReadFile(name); err == nil { // ReadFile fails only for directories.
			sum := sha256.Sum256(raw)
			files[url] = File{
				ContentType: contentTypes[path.Ext(name)] + "; charset=utf-8",
				ETag:        fmt.Sprintf(`W/"%x"`, sum[:12]),
				Bytes:       raw,
				Deflated:    sync.OnceValue(func() []byte { return deflate(raw) }),
			}
		}
		return nil
	})
	return files
})

func deflate(raw []byte) []byte {
	var out bytes.Buffer                                    // Writes to a bytes.Buffer never fail.
	w, _ := flate.NewWriter(&out, flate.DefaultCompression) // NewWriter fails only for an invalid level.
	_, _ = w.Write(raw)
	_ = w.Close()
	return out.Bytes()
}
