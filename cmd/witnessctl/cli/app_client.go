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

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/client"
	"github.com/quorate/quorate/witness/manifest"
)

// attemptTime bounds one attempt at one witness, beside what it is told to wait; briefTime one of a brief call.
const attemptTime, briefTime = 20 * time.Second, 3 * time.Second

// call is one request to the API.
type call struct {
	method string
	path   string
	query  url.Values
	json   any // the body, or:
	body   []byte
	kind   string        // content type of the body
	wait   time.Duration // how long the witness is told to wait
	key    string        // its idempotency key
	again  bool          // doing it twice does no harm
	state  bool          // it reads the state, so --consistent holds for it
	brief  bool          // it is one of many: a silent witness is soon given up, and the one that answers is asked first from then on

	harmless bool // The call is not a GET, but it changes nothing that an operator would have to check.
}

// changesState reports whether the call changes anything when a witness executes it.
func (c call) changesState() bool {
	if c.method == http.MethodGet || c.harmless || c.query.Has("dry_run") {
		return false
	}
	var body struct {
		DryRun bool `json:"dry_run"`
	}
	raw, err := json.Marshal(c.json)
	return err != nil || json.Unmarshal(raw, &body) != nil || !body.DryRun
}

// get reads the state at a path.
func get(path string, query url.Values) call {
	return call{method: http.MethodGet, path: path, query: query, again: true, state: true}
}

func post(path string, in any) call { return call{method: http.MethodPost, path: path, json: in} }

// put replaces what is at a path. Its base keeps it from being done twice.
func put(path string, in any) call { return call{method: http.MethodPut, path: path, json: in} }

// repeatable lets a call go to the next witness although the first one may have got it.
func (c call) repeatable() call {
	c.again = true
	return c
}

// query takes names and values in turn, and leaves out what is empty.
func query(pairs ...string) url.Values {
	q := url.Values{}
	for pair := range slices.Chunk(pairs, 2) {
		if pair[1] != "" {
			q.Set(pair[0], pair[1])
		}
	}
	return q
}

// do makes a call and prints its answer: by write for people, else as it came.
func do[T any](ctx context.Context, a *app, c call, write func(io.Writer, *T)) error {
	var body T
	if err := a.send(ctx, c, &body); err != nil {
		return err
	}
	return a.print(&body, func(w io.Writer) { write(w, &body) })
}

// fetch returns what is at a path; after an error that is empty, not nil.
func fetch[T any](ctx context.Context, a *app, path string) (*T, error) {
	var body T
	return &body, a.get(ctx, path, nil, &body)
}

func (a *app) get(ctx context.Context, path string, query url.Values, out any) error {
	return a.send(ctx, get(path, query), out)
}

// only returns a client that asks one witness.
func (a *app) only(server string) *app {
	there := *a
	there.servers = []string{server}
	return &there
}

// send tries the witnesses in turn. A witness that is down, or has no quorum,
// leads to the next one; so does an answer to a read from a witness that is cut
// off, which is kept in case no other one is better. If a change was sent and
// got no response, the error reports that the outcome is unknown.
func (a *app) send(ctx context.Context, c call, out any) error {
	var failures []error
	var noQuorum, old *api.Error
	var wasSent bool
	var oldRaw []byte
	for i, server := range a.servers {
		raw, err := a.attempt(ctx, server, c)
		var apiErr *api.Error
		switch {
		case err == nil:
			if c.method == http.MethodGet && readOnly(raw) {
				oldRaw = raw
				continue
			}
			if c.brief {
				a.servers = slices.Concat(a.servers[i:], a.servers[:i])
			}
			return a.decode(raw, out)
		case errors.As(err, &apiErr) && apiErr.Code == api.CodeNoQuorum:
			noQuorum = apiErr
			continue
		case errors.As(err, &apiErr):
			if apiErr.ReadOnly && (c.method == http.MethodGet || apiErr.Code == api.CodeForbidden) { // what it does not know, others may
				old = apiErr
				continue
			}
			return apiErr
		}
		failures = append(failures, fmt.Errorf("the request to %s failed: %w", server, reason(err)))
		wasSent = wasSent || !neverSent(err)
		if ctx.Err() != nil || !c.again && !neverSent(err) {
			break
		}
	}
	switch {
	case oldRaw != nil:
		return a.decode(oldRaw, out)
	case wasSent && c.changesState() && (noQuorum == nil || noQuorum.Effect != api.EffectUnknown):
		// A no-quorum error with an unknown effect is better, because it includes the idempotency key.
		return withFailures("the outcome is unknown, because the request was sent but no response arrived\n"+
			"The request may have been executed. Check `witnessctl events` and the current state before you run the command again.", failures)
	case old != nil:
		return old
	case noQuorum != nil:
		return noQuorum
	}
	return nobodyAnswers(failures)
}

func nobodyAnswers(failures []error) error {
	if len(failures) == 1 { // Other witnesses may be running, so the message names none of them.
		return fmt.Errorf("no witness is reachable at this address. Check --server, and check that the witness is running. Cause: %w", failures[0])
	}
	return withFailures("no witness is reachable. Check --server, and check that the witnesses are running", failures)
}

// withFailures returns an error that lists each failure on its own line below a summary.
func withFailures(summary string, failures []error) error {
	return fmt.Errorf(summary+strings.Repeat("\n  %w", len(failures)), each(failures, func(err error) any { return err })...)
}

func decode(raw []byte, out any) error {
	switch out := out.(type) {
	case nil:
		return nil
	case *[]byte:
		*out = raw
		return nil
	}
	if err := json.Unmarshal(raw, out); err != nil {
		return fmt.Errorf("the response is not from a Quorate witness. Check the address and port in --server. Cause: %w", err)
	}
	return nil
}

// readOnly says whether an answer comes from a witness without quorum.
func readOnly(raw []byte) bool {
	var m api.Meta
	return json.Unmarshal(raw, &m) == nil && m.ReadOnly
}

// undeliveredError marks the failure of a request that certainly did not reach a witness.
type undeliveredError struct{ error }

func (e undeliveredError) Unwrap() error { return e.error }

// neverSent reports whether a failed request to a single witness certainly had no effect.
func neverSent(err error) bool { return errors.As(err, new(undeliveredError)) }

// isTLSAlert reports whether the server rejected the connection. With TLS 1.3, a client learns that its
// certificate was rejected only after it has written the request.
func isTLSAlert(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	return ok && op.Op == "remote error"
}

// reason takes the method and the URL out of an error of net/http.
func reason(err error) error {
	if u, ok := errors.AsType[*url.Error](err); ok {
		return u.Err
	}
	return err
}

func (a *app) attempt(ctx context.Context, server string, c call) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, textutil.Either(c.brief, briefTime, attemptTime)+c.wait)
	defer cancel()
	var connected atomic.Bool
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { connected.Store(true) }})
	res, err := a.request(ctx, server, c)
	if err != nil {
		if !connected.Load() || isTLSAlert(err) {
			err = undeliveredError{err}
		}
		return nil, err
	}
	defer res.Body.Close()
	if err := client.CheckResponse(res); err != nil {
		// A proxy may return a 5xx status after it has forwarded the request, but not a 4xx status.
		if codeOf(err) == "" && res.StatusCode/100 == 4 {
			err = undeliveredError{err}
		}
		return nil, err
	}
	return io.ReadAll(io.LimitReader(res.Body, 2*manifest.MaxBytes))
}

// request sends one request and returns the answer, whatever it says.
func (a *app) request(ctx context.Context, server string, c call) (*http.Response, error) {
	if c.json != nil {
		raw, err := json.Marshal(c.json)
		if err != nil {
			return nil, err
		}
		c.body, c.kind = raw, "application/json"
	}
	if c.state && a.consistent {
		given := c.query
		c.query = query("consistent", "1")
		maps.Copy(c.query, given)
	}
	target := c.path
	if len(c.query) > 0 {
		target += "?" + c.query.Encode()
	}
	req := client.Request{Method: c.method, Path: target, Body: c.body, Header: http.Header{}}
	if c.kind != "" {
		req.Header.Set("Content-Type", c.kind)
	}
	if c.key != "" {
		req.Header.Set(api.HeaderIdempotencyKey, c.key)
	}
	a.attribute(req.Header)
	options := client.Options{TLS: a.tls, Proxy: http.ProxyFromEnvironment}
	witness, err := client.New([]string{server}, client.Identity{Token: a.identity.token}, options)
	if err != nil {
		return nil, err
	}
	return witness.Send(ctx, server, req)
}

// path joins escaped parts to a path of the API.
func path(parts ...string) string {
	return "/v1/" + strings.Join(each(parts, url.PathEscape), "/")
}
