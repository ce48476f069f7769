package httpapi

import (
	"net/http"

	"github.com/quorate/quorate/witness/webui"
)

// servePage gives the page to everybody: it has nothing in it that a release does not have. It is no part of the API's description.
func (a *API) servePage() {
	for _, route := range []string{"GET /{$}", "GET /page/{file...}"} {
		a.routes[route] = operation{id: "page", open: true, free: true}
		a.mux.HandleFunc(route, a.pageFile)
	}
}

func (a *API) pageFile(w http.ResponseWriter, r *http.Request) {
	f, ok := webui.Files()[r.URL.Path]
	if !ok {
		a.notFound(w, r)
		return
	}
	h := w.Header()
	h.Set("Content-Security-Policy", webui.ContentSecurityPolicy)
	if r.TLS != nil { // in clear a browser ignores it, and logs an error
		h.Set("Cross-Origin-Opener-Policy", "same-origin")
	}
	h.Set("Referrer-Policy", "same-origin")
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Cache-Control", "no-cache") // the next version has other files of the same names
	ans := answer{status: http.StatusOK, kind: f.ContentType, tag: f.ETag, rest: f.Bytes, packed: f.Deflated}
	ans.send(w, r, (&watcher{tags: r.Header.Get("If-None-Match")}).has(&ans))
}
