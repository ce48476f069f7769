package httpapi

import (
	"cmp"
	"context"
	"hash/maphash"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/quorate/quorate/witness/entry"
)

// Every read supports conditional requests and long polling. The operations know nothing about
// that: they are called repeatedly, and their responses are compared. Start reading at
// [API.serveWatch].

const (
	defaultWait = time.Minute
	// pollInterval is how often a read is repeated to detect changes that need no log entry, such
	// as a witness that goes down.
	pollInterval = time.Second
	// pollBackoffFactor slows polling down, so that all waiting clients together use at most about
	// 1/pollBackoffFactor of a CPU core.
	pollBackoffFactor = 4
)

// isWatchable reports whether an operation has an ETag and supports long polling.
func (op *operation) isWatchable() bool {
	return strings.HasPrefix(op.route, "GET ") && !op.unwatchable
}

// watchParams returns the OpenAPI parameters for conditional requests and long polling. It omits
// wait if the operation defines that parameter itself.
func watchParams(op *operation) []*huma.Param {
	params := []*huma.Param{
		{
			Name:   "If-None-Match",
			In:     "header",
			Schema: &huma.Schema{Type: huma.TypeString},
			Description: "ETag of an earlier response. " +
				"The new response has status 304 if nothing has changed except timestamps and ages",
		},
		{
			Name:   "index",
			In:     "query",
			Schema: &huma.Schema{Type: huma.TypeInteger, Format: "int64", Minimum: new(0.0)},
			Description: "value of `index` from an earlier response, for long polling. " +
				"The request waits until the data changes or the `wait` time has passed. " +
				"It may also return earlier with unchanged data. With index=0, the request returns immediately",
		},
	}
	if op.hasOwnWait {
		return params
	}
	return append(params, &huma.Param{
		Name:   "wait",
		In:     "query",
		Schema: &huma.Schema{Type: huma.TypeString},
		Description: "how long to wait for a change, such as 30s (at most 5m). " +
			"Requires the `index` parameter or the If-None-Match header. " +
			"The default is 1m with `index`, and no wait otherwise",
	})
}

// watchOptions describes the response that a client already has, and how long the client wants to
// wait for a different one.
type watchOptions struct {
	ifNoneMatch string
	index       uint64
	hasIndex    bool
	wait        time.Duration
}

// parseWatchOptions reads the If-None-Match header and the parameters index and wait. It removes
// these parameters from query, except for a wait that is meant for the operation itself.
func parseWatchOptions(r *http.Request, query url.Values, op *operation) (w watchOptions, err error) {
	w = watchOptions{ifNoneMatch: r.Header.Get("If-None-Match"), hasIndex: query.Has("index")}
	if w.hasIndex {
		if w.index, err = strconv.ParseUint(query.Get("index"), 10, 63); err != nil {
			return w, errorf(entry.CodeInvalid, "query.index: %q must be the `index` value from an earlier response",
				query.Get("index"))
		}
		w.wait = defaultWait
	}
	switch {
	case !query.Has("wait"):
	case w.hasIndex || w.ifNoneMatch != "":
		w.wait, err = parseWait(query.Get("wait"))
		query.Del("wait")
	case !op.hasOwnWait:
		err = errorf(entry.CodeInvalid,
			"query.wait: waiting for a change requires the `index` parameter or the If-None-Match header. "+
				"Use index=0 for the first request")
	}
	query.Del("index")
	return w, err
}

// parseWait parses a wait parameter of at most maxWait. It returns 0 for an empty text.
func parseWait(text string) (time.Duration, error) {
	d, err := time.ParseDuration(cmp.Or(text, "0s"))
	if err != nil || d < 0 || d > maxWait {
		return 0, errorf(entry.CodeInvalid, "wait: %q must be a duration from 0s to %s", text, maxWait)
	}
	return d, nil
}

// matchesETag reports whether the client already has a response, by the weak comparison of RFC
// 9110, section 8.8.3.2.
func (w *watchOptions) matchesETag(response *recordedResponse) bool {
	return w.ifNoneMatch == "*" || strings.Contains(w.ifNoneMatch, strings.TrimPrefix(response.etag, "W/"))
}

// serveWatch serves a read with an ETag and optional long polling. It calls serve repeatedly until
// the response differs from the one that the client has, the wait ends, an error occurs, or the
// client loses read access. The client identifies its response by an ETag, or by the log index at
// which it was computed.
func (a *API) serveWatch(w http.ResponseWriter, r *http.Request, serve http.HandlerFunc) {
	c, query := callerOf(r.Context()), r.URL.Query()
	opts, err := parseWatchOptions(r, query, &c.op)
	if err == nil && opts.wait > 0 {
		var release func()
		// Only public operations, such as the role checks of load balancers, get here without
		// authentication. Such clients must not use up the slots of others.
		if !c.isAuthenticated() {
			err = errorf(entry.CodeUnauthenticated, "waiting for a change requires authentication. "+
				"Use a client certificate or a token, or omit `index` and `wait`")
		} else if release, err = a.acquireSlotFromPool(r.Context(), false); err == nil {
			// A watcher uses an ordinary slot, so it cannot use up the slots in which its principal
			// waits for requests.
			a.watchers.Add(1)
			defer a.watchers.Add(-1)
			defer release()
		}
	}
	if err != nil {
		a.writeError(w, r, err)
		return
	}
	r = r.Clone(r.Context())
	r.URL.RawQuery = query.Encode()
	query.Del("consistent")
	subject := c.identity.Name + " " + r.URL.Path + "?" + query.Encode()
	// before is the ETag that the client received at its index, or "" if that is not known.
	before := a.etags.lookup(subject, opts.index)
	ctx, cancel := context.WithTimeout(r.Context(), opts.wait)
	defer cancel()
	for {
		changed, began := a.backend.Changed(), time.Now()
		response := a.renderResponse(r, serve)
		if before == "" && response.index == opts.index {
			before = response.etag
		}
		// If this witness is behind the client's index, it must catch up first.
		same := response.etag == before || before == "" && response.index < opts.index
		if opts.ifNoneMatch != "" {
			same = opts.matchesETag(response)
		}
		hasResult := !same || response.etag == "" // An error has no ETag.
		if hasResult || ctx.Err() != nil || a.hasLostReadAccess(ctx, a.backend.State()) {
			if response.etag != "" && c.isAuthenticated() {
				a.etags.record(subject, response.index, response.etag)
			}
			m := a.metaOf(a.backend.State())
			m.Index = response.index
			setMetaHeaders(w.Header(), m)
			response.writeTo(w, r, response.status == http.StatusOK && opts.matchesETag(response))
			return
		}
		backoff := time.Since(began) * pollBackoffFactor * time.Duration(a.watchers.Load())
		awaitChange(ctx, changed, min(backoff, 5*pollInterval))
	}
}

// awaitChange returns when the state has changed or pollInterval has passed, but not before
// minDelay is over. It returns at once if ctx ends.
func awaitChange(ctx context.Context, changed <-chan struct{}, minDelay time.Duration) {
	delayOver := time.After(minDelay)
	select {
	case <-changed:
	case <-time.After(pollInterval):
	case <-ctx.Done():
	}
	select {
	case <-delayOver:
	case <-ctx.Done():
	}
}

// etagHistory remembers the ETag that a client received at a log index. The log advances between
// two calls of a client, mostly because of things that the client does not watch. With the old
// ETag, the API can tell that the response is still the same.
//
// The history is bounded to two generations of maxETagHistory items. A forgotten item only costs
// one early response.
type etagHistory struct {
	mu                sync.Mutex
	seed              maphash.Seed
	current, previous map[[2]uint64]string
}

const maxETagHistory = 4096

// lookup returns the ETag that was sent for a subject (a caller and a URL) at a log index, or "".
func (t *etagHistory) lookup(subject string, index uint64) string {
	t.mu.Lock()
	defer t.mu.Unlock()
	key := [2]uint64{maphash.String(t.seed, subject), index}
	return cmp.Or(t.current[key], t.previous[key])
}

// record stores the ETag that was sent for a subject at a log index. When the current generation is
// full, it replaces the previous one.
func (t *etagHistory) record(subject string, index uint64, tag string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.current == nil || len(t.current) == maxETagHistory {
		t.current, t.previous = map[[2]uint64]string{}, t.current
	}
	t.current[[2]uint64{maphash.String(t.seed, subject), index}] = tag
}

// setVersionETag gives the response a strong ETag that starts with the version of the resource,
// which a later If-Match can name.
func setVersionETag(ctx context.Context, v uint64) {
	callerOf(ctx).responseHeader.Set("ETag", strconv.FormatUint(v, 10))
}

// Precondition is embedded in the input of a change that can depend on the version of a resource.
type Precondition struct {
	IfMatch string `header:"If-Match" doc:"the ETag that you received when you read the resource, or the resource's version in quotes. The response has status 412 if the current version differs"`
}

// checkVersion returns an error with status 412 if If-Match is set and does not name the current
// version v (RFC 9110, section 13.1.1). It accepts the quoted version, or a whole ETag of the form
// "VERSION-HASH". This keeps a client from overwriting a change that it has not seen.
func (p Precondition) checkVersion(v uint64, exists bool) error {
	if p.IfMatch == "" || exists && p.IfMatch == "*" {
		return nil
	}
	quoted := `"` + strconv.FormatUint(v, 10)
	for tag := range strings.SplitSeq(p.IfMatch, ",") {
		if tag = strings.TrimSpace(tag); exists && (tag == quoted+`"` || strings.HasPrefix(tag, quoted+"-")) {
			return nil
		}
	}
	return &Error{
		Code:   entry.CodeConflict,
		status: http.StatusPreconditionFailed,
		Message: "nothing was changed, because If-Match does not match the current version " + quoted +
			`". Read the resource again`,
	}
}
