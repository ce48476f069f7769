package redfish

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
)

// roundTripWithRedirects sends a request, and follows up to maxRedirects redirects. Older iLOs
// redirect every path to the same path with a trailing slash, and older Supermicro BMCs redirect
// the login. They name themselves by IP address even if the settings use a host name. Only the path
// of a redirect is therefore used, and the configured origin is kept, so that the password goes to
// no other server.
//
// Redirects are not left to http.Client, because it turns a POST into a GET after a 301 or 302. The
// 200 response to that GET would look as if the power command had been accepted.
func (w *transport) roundTripWithRedirects(req *http.Request) (*http.Response, error) {
	for range maxRedirects + 1 {
		resp, err := w.base.RoundTrip(req)
		if err != nil {
			return nil, err
		}
		next, err := w.redirectedRequest(req, resp)
		if next == nil && err == nil {
			return resp, nil
		}
		// Drain the body, so that the connection can be reused.
		_, _ = io.Copy(io.Discard, io.LimitReader(resp.Body, maxBody))
		_ = resp.Body.Close()
		if err != nil {
			return nil, err
		}
		req = next
	}
	return nil, errTooManyRedirects
}

// redirectedRequest returns a copy of req, with the same method, body and origin, for the path to
// which resp redirects. It returns nil and no error if resp is not a redirect.
//
// A redirect must keep the scheme and the port, and must not contain credentials. If it changes at
// most the trailing slash, it is followed for any method and host name. Any other redirect is
// followed only for a GET to the configured host.
func (w *transport) redirectedRequest(req *http.Request, resp *http.Response) (*http.Request, error) {
	switch resp.StatusCode {
	case http.StatusMovedPermanently, http.StatusFound, http.StatusTemporaryRedirect, http.StatusPermanentRedirect:
	default:
		return nil, nil
	}
	to, err := req.URL.Parse(resp.Header.Get("Location"))
	if err != nil || resp.Header.Get("Location") == "" {
		return nil, errors.New("the BMC returned a redirect without a valid Location header")
	}
	samePath := strings.TrimRight(to.EscapedPath(), "/") == strings.TrimRight(req.URL.EscapedPath(), "/")
	sameService := to.Scheme == w.origin.Scheme && effectivePort(to) == effectivePort(w.origin) && to.User == nil
	isGetOnSameHost := to.Host == w.origin.Host && req.Method == http.MethodGet
	allowed := sameService && (samePath || isGetOnSameHost)
	if !allowed {
		return nil, fmt.Errorf("%w (%s://%s). If the Redfish service is at that address, correct the setting `url`",
			errForeignOrigin, to.Scheme, to.Host)
	}
	next := req.Clone(req.Context())
	next.URL.Path = to.Path
	next.URL.RawPath = to.RawPath
	next.URL.RawQuery = to.RawQuery
	if req.GetBody != nil {
		if next.Body, err = req.GetBody(); err != nil {
			return nil, err
		}
	}
	return next, nil
}

// effectivePort returns the port of u, or the default port of its scheme.
func effectivePort(u *url.URL) string {
	switch {
	case u.Port() != "":
		return u.Port()
	case u.Scheme == "http":
		return "80"
	default:
		return "443"
	}
}
