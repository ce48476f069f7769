package httpapi

import (
	"net/http"
	"slices"
)

// shareWith lets pages of the origins that are named read answers (Fetch Standard, CORS protocol), and says whether it has
// answered a browser's question about that. They show a token: a certificate that a browser has would let such a page read
// all that its visitor may. Nothing is ever changed from another origin.
func (a *API) shareWith(w http.ResponseWriter, r *http.Request) (answered bool) {
	if len(a.opts.CORSOrigins) == 0 {
		return false
	}
	h, origin, method := w.Header(), r.Header.Get("Origin"), r.Method
	h.Add("Vary", "Origin")
	if r.Method == http.MethodOptions {
		method = r.Header.Get("Access-Control-Request-Method")
	}
	byCertificate := r.Method != http.MethodOptions && r.TLS != nil && len(r.TLS.PeerCertificates) > 0 && r.Header.Get("Authorization") == ""
	if byCertificate || !slices.Contains(a.opts.CORSOrigins, origin) || method != http.MethodGet && method != http.MethodHead {
		return false
	}
	h.Set("Access-Control-Allow-Origin", origin)
	if r.Method != http.MethodOptions {
		h.Set("Access-Control-Expose-Headers", "*")
		return false
	}
	h.Set("Access-Control-Allow-Headers", "Authorization, If-None-Match, Last-Event-ID, "+HeaderRequestID+", "+HeaderTraceparent)
	h.Set("Access-Control-Max-Age", "600")
	w.WriteHeader(http.StatusNoContent)
	return true
}
