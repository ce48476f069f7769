package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/client"
	"github.com/quorate/quorate/witness/manifest"
)

const (
	// attemptTimeout limits one request to one witness, not counting the time that the witness is
	// asked to wait.
	attemptTimeout = 20 * time.Second
	// failFastTimeout replaces attemptTimeout for a call that has failFast set.
	failFastTimeout = 3 * time.Second
)

// apiCall describes one request to the HTTP API of the witnesses.
type apiCall struct {
	method string
	path   string
	query  url.Values
	// jsonBody, if not nil, is encoded as JSON and replaces body.
	jsonBody any
	body     []byte
	// contentType is the media type of body.
	contentType string
	// wait is how long the witness may take to respond, in addition to the normal timeout.
	wait           time.Duration
	idempotencyKey string
	// isRepeatable is set if executing the call twice does no harm.
	isRepeatable bool
	// readsState is set if the call reads the replicated state, so that --consistent applies to it.
	readsState bool
	// failFast is for calls that are made frequently. An unresponsive witness is given up early,
	// and the witness that responds is tried first from then on.
	failFast bool
	// isHarmless is set if the call is not a GET, but changes nothing that an operator would have
	// to check.
	isHarmless bool
}

// changesState reports whether the call changes anything when a witness executes it.
func (c apiCall) changesState() bool {
	if c.method == http.MethodGet || c.isHarmless || c.query.Has("dry_run") {
		return false
	}
	var body struct {
		DryRun bool `json:"dry_run"`
	}
	raw, err := json.Marshal(c.jsonBody)
	return err != nil || json.Unmarshal(raw, &body) != nil || !body.DryRun
}

// getCall returns a call that reads the replicated state at a path.
func getCall(path string, query url.Values) apiCall {
	return apiCall{method: http.MethodGet, path: path, query: query, isRepeatable: true, readsState: true}
}

// postCall returns a call that posts in as JSON. The call is not repeatable.
func postCall(path string, in any) apiCall {
	return apiCall{method: http.MethodPost, path: path, jsonBody: in}
}

// putCall returns a call that replaces the object at a path. The base version in the body keeps the
// change from being applied twice.
func putCall(path string, in any) apiCall {
	return apiCall{method: http.MethodPut, path: path, jsonBody: in}
}

// asRepeatable returns a copy of the call that may be sent to the next witness even if the previous
// witness may have received it.
func (c apiCall) asRepeatable() apiCall {
	c.isRepeatable = true
	return c
}

// buildQuery builds query parameters from alternating names and values. It omits empty values.
func buildQuery(pairs ...string) url.Values {
	q := url.Values{}
	for pair := range slices.Chunk(pairs, 2) {
		if pair[1] != "" {
			q.Set(pair[0], pair[1])
		}
	}
	return q
}

// sendAndPrint sends a call and prints the response. write renders the table format. The JSON and
// YAML formats show the response itself.
func sendAndPrint[T any](ctx context.Context, a *app, c apiCall, write func(io.Writer, *T)) error {
	var body T
	if err := a.send(ctx, c, &body); err != nil {
		return err
	}
	return a.print(&body, func(w io.Writer) { write(w, &body) })
}

// fetchJSON reads the object at a path. The result is never nil, even if there is an error.
func fetchJSON[T any](ctx context.Context, a *app, path string) (*T, error) {
	var body T
	return &body, a.get(ctx, path, nil, &body)
}

// get reads the object at a path and decodes it into out.
func (a *app) get(ctx context.Context, path string, query url.Values, out any) error {
	return a.send(ctx, getCall(path, query), out)
}

// withServer returns a copy of the app that sends its requests to one witness only.
func (a *app) withServer(server string) *app {
	single := *a
	single.servers = []string{server}
	return &single
}

// send tries a call on each witness in turn, and decodes the first usable response into out.
//
// It moves on to the next witness if a witness is down or has no quorum. A witness without a quorum
// may still answer a read from outdated data. Such a response is used only if no other witness
// gives a better one.
//
// A call that got no response but may have reached a witness is sent again only if it is
// repeatable, so that a change is not executed twice. If a change was sent and got no response,
// the error reports that the outcome is unknown.
func (a *app) send(ctx context.Context, c apiCall, out any) error {
	var failures []error
	var noQuorum, staleErr *api.Error
	var wasSent bool
	var staleBody []byte
	for i, server := range a.servers {
		raw, err := a.sendToServer(ctx, server, c)
		var apiErr *api.Error
		switch {
		case err == nil:
			if c.method == http.MethodGet && isReadOnlyResponse(raw) {
				staleBody = raw
				continue
			}
			if c.failFast {
				a.servers = slices.Concat(a.servers[i:], a.servers[:i])
			}
			return a.decodeForOutput(raw, out)
		case errors.As(err, &apiErr) && apiErr.Code == api.CodeNoQuorum:
			noQuorum = apiErr
			continue
		case errors.As(err, &apiErr):
			// A witness without a quorum may lack an object or a permission that the others know.
			mayBeOutdated := c.method == http.MethodGet || apiErr.Code == api.CodeForbidden
			if apiErr.ReadOnly && mayBeOutdated {
				staleErr = apiErr
				continue
			}
			return apiErr
		}
		failures = append(failures, fmt.Errorf("the request to %s failed: %w", server, unwrapURLError(err)))
		wasSent = wasSent || !isUndelivered(err)
		isUnsafeToRepeat := !c.isRepeatable && !isUndelivered(err)
		if ctx.Err() != nil || isUnsafeToRepeat {
			break
		}
	}
	// A no-quorum error with an unknown effect is better than the generic error below, because it
	// includes the idempotency key.
	hasBetterError := noQuorum != nil && noQuorum.Effect == api.EffectUnknown
	switch {
	case staleBody != nil:
		return a.decodeForOutput(staleBody, out)
	case wasSent && c.changesState() && !hasBetterError:
		return withFailures("the outcome is unknown, because the request was sent but got no response\nThe request "+
			"may have been executed. Check `witnessctl events` and the current state before you run the command "+
			"again.\nDetails:",
			failures)
	case staleErr != nil:
		return staleErr
	case noQuorum != nil:
		return noQuorum
	}
	return unreachableError(failures)
}

// unreachableError returns the error for a request that failed on every witness without an API
// response. failures has one error for each witness that was tried.
func unreachableError(failures []error) error {
	if len(failures) == 1 { // Other witnesses may be running, so the message names none of them.
		return &singleServerError{failures[0]}
	}
	return withFailures("no witness is reachable. Check --server, and check that the witnesses are running", failures)
}

// singleServerError reports that the only witness that was tried did not respond.
type singleServerError struct{ failure error }

func (e *singleServerError) Error() string {
	return "no witness is reachable at this address. Check --server, and check that the witness is running. Cause: " +
		e.failure.Error()
}

func (e *singleServerError) Unwrap() error { return e.failure }

// withoutServerAdvice reduces a [singleServerError] to the failed request, for callers that give
// their own advice. It returns any other error unchanged.
func withoutServerAdvice(err error) error {
	if single, ok := errors.AsType[*singleServerError](err); ok {
		return single.failure
	}
	return err
}

// withFailures returns an error that lists each failure on its own line below a summary.
func withFailures(summary string, failures []error) error {
	format := summary + strings.Repeat("\n  %w", len(failures))
	args := mapSlice(failures, func(err error) any { return err })
	return fmt.Errorf(format, args...)
}

// decodeResponse stores a response body in out. A nil out discards the body, a *[]byte receives it
// unchanged, and anything else is decoded as JSON.
func decodeResponse(raw []byte, out any) error {
	switch out := out.(type) {
	case nil:
		return nil
	case *[]byte:
		*out = raw
		return nil
	}
	if err := json.Unmarshal(raw, out); err != nil {
		return fmt.Errorf("the response is not from a Quorate witness. Check the address and port in --server. "+
			"Cause: %w", err)
	}
	return nil
}

// isReadOnlyResponse reports whether a response comes from a witness that has no quorum.
func isReadOnlyResponse(raw []byte) bool {
	var m api.Meta
	return json.Unmarshal(raw, &m) == nil && m.ReadOnly
}

// undeliveredError marks the failure of a request that certainly did not reach a witness.
type undeliveredError struct{ error }

func (e undeliveredError) Unwrap() error { return e.error }

// isUndelivered reports whether a failed request to a single witness certainly had no effect.
func isUndelivered(err error) bool { return errors.As(err, new(undeliveredError)) }

// isCertificateAlert reports whether the server rejected the client's certificate. With TLS 1.3, a
// client learns that only after it has written the request. Other alerts can arrive after the
// server has executed the request. crypto/tls does not export the type of an alert, so its text is
// used.
func isCertificateAlert(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	return ok && op.Op == "remote error" && strings.Contains(op.Err.Error(), "certificate")
}

// unwrapURLError strips the method and the URL that net/http adds to an error, and returns the
// cause.
func unwrapURLError(err error) error {
	if u, ok := errors.AsType[*url.Error](err); ok {
		return u.Err
	}
	return err
}

// sendToServer sends a call to one witness and returns the body of a successful response. If the
// request certainly did not reach the witness, the error is an undeliveredError, so that the caller
// can safely try another witness.
func (a *app) sendToServer(ctx context.Context, server string, c apiCall) ([]byte, error) {
	timeout := attemptTimeout
	if c.failFast {
		timeout = failFastTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, timeout+c.wait)
	defer cancel()
	var connected atomic.Bool
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GotConn: func(httptrace.GotConnInfo) { connected.Store(true) },
	})
	res, err := a.sendHTTPRequest(ctx, server, c)
	if err != nil {
		if !connected.Load() || isCertificateAlert(err) {
			err = undeliveredError{err}
		}
		return nil, err
	}
	defer res.Body.Close()
	if err := client.CheckResponse(res); err != nil {
		// A proxy may return a 5xx status after it has forwarded the request, but not a 4xx status.
		if apiErrorCode(err) == "" && res.StatusCode/100 == 4 {
			err = undeliveredError{err}
		}
		return nil, err
	}
	return io.ReadAll(io.LimitReader(res.Body, 2*manifest.MaxBytes))
}

// sendHTTPRequest sends a call to one witness and returns the HTTP response, whatever its status.
// The caller must close the body.
func (a *app) sendHTTPRequest(ctx context.Context, server string, c apiCall) (*http.Response, error) {
	if c.jsonBody != nil {
		raw, err := json.Marshal(c.jsonBody)
		if err != nil {
			return nil, err
		}
		c.body = raw
		c.contentType = "application/json"
	}
	if c.readsState && a.consistent {
		given := c.query
		c.query = buildQuery("consistent", "1")
		maps.Copy(c.query, given)
	}
	target := c.path
	if len(c.query) > 0 {
		target += "?" + c.query.Encode()
	}
	req := client.Request{Method: c.method, Path: target, Body: c.body, Header: http.Header{}}
	if c.contentType != "" {
		req.Header.Set("Content-Type", c.contentType)
	}
	if c.idempotencyKey != "" {
		req.Header.Set(api.HeaderIdempotencyKey, c.idempotencyKey)
	}
	a.setAttributionHeaders(req.Header)
	options := client.Options{TLS: a.tls, Proxy: http.ProxyFromEnvironment}
	witness, err := client.New([]string{server}, client.Identity{Token: a.identity.token}, options)
	if err != nil {
		return nil, err
	}
	return witness.Send(ctx, server, req)
}

// apiPath returns the API path that consists of /v1 and the URL-escaped parts.
func apiPath(parts ...string) string {
	return "/v1/" + strings.Join(mapSlice(parts, url.PathEscape), "/")
}
