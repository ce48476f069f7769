package httpapi

import (
	"net/http"

	"github.com/quorate/quorate/witness/webui"
)

// registerWebUIRoutes serves the files of the web UI without authentication, because they contain
// nothing that is not in the public release. The routes are not in the OpenAPI document.
func (a *API) registerWebUIRoutes() {
	for _, route := range []string{"GET /{$}", "GET /page/{file...}"} {
		a.routes[route] = operation{id: "page", public: true, unlimited: true}
		a.mux.HandleFunc(route, a.serveWebUIFile)
	}
}

// serveWebUIFile serves one embedded file of the web UI, with security headers and an ETag.
func (a *API) serveWebUIFile(w http.ResponseWriter, r *http.Request) {
	f, ok := webui.Files()[r.URL.Path]
	if !ok {
		a.notFound(w, r)
		return
	}
	h := w.Header()
	h.Set("Content-Security-Policy", webui.ContentSecurityPolicy)
	if r.TLS != nil { // Without TLS, a browser ignores this header and logs an error.
		h.Set("Cross-Origin-Opener-Policy", "same-origin")
	}
	h.Set("Referrer-Policy", "same-origin")
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Cache-Control", "no-cache") // The next release has different files with the same names.
	response := recordedResponse{
		status:       http.StatusOK,
		contentType:  f.ContentType,
		etag:         f.ETag,
		tail:         f.Bytes,
		deflatedTail: f.Deflated,
	}
	response.writeTo(w, r, (&watchOptions{ifNoneMatch: r.Header.Get("If-None-Match")}).matchesETag(&response))
}
