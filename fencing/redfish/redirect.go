package redfish

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
)

// follow sends a request, and again where a redirect says. Older iLOs redirect every path to the same one with a slash at
// its end, older Supermicros the login, and name themselves by address where the settings have a name: the configured
// origin stays, and only the path is taken, so the password goes nowhere else.
//
// http.Client would make a GET of an order that is redirected by 301 or 302, and its 200 would look as if it was taken.
func (w *wire) follow(req *http.Request) (*http.Response, error) {
	for range maxRedirects + 1 {
		resp, err := w.base.RoundTrip(req)
		if err != nil {
			return nil, err
		}
		next, err := w.redirected(req, resp)
		if next == nil && err == nil {
			return resp, nil
		}
		_, _ = io.Copy(io.Discard, io.LimitReader(resp.Body, maxBody)) // so that the connection serves the next request
		_ = resp.Body.Close()
		if err != nil {
			return nil, err
		}
		req = next
	}
	return nil, errCircle
}

// redirected is the request that a redirect asks for; nil if resp is none.
func (w *wire) redirected(req *http.Request, resp *http.Response) (*http.Request, error) {
	switch resp.StatusCode {
	case http.StatusMovedPermanently, http.StatusFound, http.StatusTemporaryRedirect, http.StatusPermanentRedirect:
	default:
		return nil, nil
	}
	to, err := req.URL.Parse(resp.Header.Get("Location"))
	if err != nil || resp.Header.Get("Location") == "" {
		return nil, errors.New("the BMC returned a redirect without a valid Location header")
	}
	slash := strings.TrimRight(to.EscapedPath(), "/") == strings.TrimRight(req.URL.EscapedPath(), "/")
	elsewhere := to.Scheme != w.origin.Scheme || port(to) != port(w.origin) || to.User != nil
	if elsewhere || !slash && (to.Host != w.origin.Host || req.Method != http.MethodGet) {
		return nil, fmt.Errorf("%w (%s://%s). If the Redfish service is at that address, correct the setting `url`", errOrigin, to.Scheme, to.Host)
	}
	next := req.Clone(req.Context())
	next.URL.Path, next.URL.RawPath, next.URL.RawQuery = to.Path, to.RawPath, to.RawQuery
	if req.GetBody != nil {
		if next.Body, err = req.GetBody(); err != nil {
			return nil, err
		}
	}
	return next, nil
}

func port(u *url.URL) string {
	switch {
	case u.Port() != "":
		return u.Port()
	case u.Scheme == "http":
		return "80"
	default:
		return "443"
	}
}
