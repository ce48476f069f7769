package httpapi

import (
	"net/http"
	"slices"
)

// handleCORS allows pages from the configured origins to read responses (Fetch Standard, CORS
// protocol). It returns true if it has responded to a preflight request.
//
// Only GET and HEAD are allowed, so another origin can never change anything. The page must send
// its own token. A request that relies on the browser's client certificate is not shared, because
// the page could then read everything that its visitor may read.
func (a *API) handleCORS(w http.ResponseWriter, r *http.Request) (answered bool) {
	if len(a.opts.CORSOrigins) == 0 {
		return false
	}
	h := w.Header()
	origin := r.Header.Get("Origin")
	method := r.Method
	h.Add("Vary", "Origin")
	if r.Method == http.MethodOptions {
		method = r.Header.Get("Access-Control-Request-Method")
	}
	hasCertificate := r.TLS != nil && len(r.TLS.PeerCertificates) > 0
	reliesOnCertificate := r.Method != http.MethodOptions && hasCertificate && r.Header.Get("Authorization") == ""
	isRead := method == http.MethodGet || method == http.MethodHead
	if reliesOnCertificate || !slices.Contains(a.opts.CORSOrigins, origin) || !isRead {
		return false
	}
	h.Set("Access-Control-Allow-Origin", origin)
	if r.Method != http.MethodOptions {
		h.Set("Access-Control-Expose-Headers", "*")
		return false
	}
	h.Set("Access-Control-Allow-Headers",
		"Authorization, If-None-Match, Last-Event-ID, "+HeaderRequestID+", "+HeaderTraceparent)
	h.Set("Access-Control-Max-Age", "600")
	w.WriteHeader(http.StatusNoContent)
	return true
}
