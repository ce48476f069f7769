// Package webui is what a browser gets from a witness: the files in assets/, as they stand there. They are a client of the HTTP API
// like any other, and know nothing that it does not tell. Start reading at assets/app.js; docs/dev/web-ui.md describes the design.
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

// ContentSecurityPolicy is the content policy of the page (W3C, Content Security Policy Level 3, and Trusted Types): nothing comes from
// another site, nothing frames it, and no text can become markup or script, whatever mistake the page makes.
const ContentSecurityPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; form-action 'none'; " +
	"base-uri 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'"

// File is one file of the page.
type File struct {
	ContentType string // its media type
	ETag        string // its ETag
	Bytes       []byte
	Deflated    func() []byte // Bytes by RFC 1951, packed for the first visitor
}

// types are not asked of the machine, whose table may be absent or wrong: a browser refuses a module of another type.
var types = map[string]string{".html": "text/html", ".css": "text/css", ".js": "text/javascript", ".svg": "image/svg+xml", ".txt": "text/plain"}

// Files returns all files by the path of their URL: the page is /, and the others are below /page/. Nobody may change them.
var Files = sync.OnceValue(func() map[string]File {
	files := map[string]File{}
	_ = fs.WalkDir(assets, "assets", func(name string, _ fs.DirEntry, _ error) error { // what is embedded can be read
		url := "/page" + strings.TrimPrefix(name, "assets")
		if url == "/page/index.html" {
			url = "/"
		}
		if raw, err := assets.ReadFile(name); err == nil { // or it is a folder
			sum := sha256.Sum256(raw)
			files[url] = File{types[path.Ext(name)] + "; charset=utf-8", fmt.Sprintf(`W/"%x"`, sum[:12]), raw, sync.OnceValue(func() []byte { return deflate(raw) })}
		}
		return nil
	})
	return files
})

func deflate(raw []byte) []byte {
	var out bytes.Buffer                                    // which takes everything
	w, _ := flate.NewWriter(&out, flate.DefaultCompression) // only a level can be wrong
	_, _ = w.Write(raw)
	_ = w.Close()
	return out.Bytes()
}
