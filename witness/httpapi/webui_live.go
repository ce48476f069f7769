package httpapi

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"hash/maphash"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/entry"
)

// A browser opens at most six connections to a host, and a screen of the web UI needs more reads
// than that. One stream therefore polls all of these reads, as [API.serveWatch] does for a single
// one, and sends the responses that have changed.

const (
	// minLivePollInterval is the shortest pause between two polls.
	minLivePollInterval = 500 * time.Millisecond
	// liveClockRefresh is how often a response is sent if only its times and ages have changed.
	liveClockRefresh = 3 * time.Second
)

type liveInput struct {
	Read []string `query:"read,explode" required:"true" maxItems:"12" doc:"API path to watch, such as /v1/clusters/demo, with an optional query. The path must support ETags. Repeat the parameter to watch several paths"`
}

// liveRead is one read of a stream, and describes the last response that was sent for it.
type liveRead struct {
	uri string
	url *url.URL
	op  operation

	status   int
	etag     string
	bodyHash uint64 // bodyHash covers times and ages too. The body itself may have megabytes.
	sentAt   time.Time
}

// streamLiveReads streams the responses of several GET requests as server-sent events, whenever
// they change. It fails if any of the requests cannot be streamed.
func (a *API) streamLiveReads(ctx context.Context, in *liveInput) (*huma.StreamResponse, error) {
	var all []*liveRead
	var errs []string
	for _, uri := range in.Read {
		if read := a.parseLiveRead(uri); read != nil {
			all = append(all, read)
		} else {
			errs = append(errs, fmt.Sprintf("%q", uri))
		}
	}
	if len(errs) > 0 {
		return nil, errorf(entry.CodeInvalid,
			"the `read` parameter is invalid. These paths cannot be streamed: %s. Use only GET endpoints that return "+
				"an ETag header. Leave out the query parameters `index`, `wait` and `consistent`",
			strings.Join(errs, ", "))
	}
	return a.newStreamResponse(ctx, func(w http.ResponseWriter, r *http.Request) {
		writeEventStreamHeader(w)
		if r.Method != http.MethodHead {
			a.sendLiveUpdates(w, r, all)
		}
	})
}

// parseLiveRead resolves the path and query of a GET request. It returns nil unless that is a
// watchable operation under /v1, without a parameter that would make it wait or stream.
func (a *API) parseLiveRead(uri string) *liveRead {
	u, err := url.ParseRequestURI(uri)
	if err != nil || !strings.HasPrefix(uri, "/v1/") || u.Path != path.Clean(u.Path) {
		return nil
	}
	if slices.ContainsFunc([]string{"index", "wait", "consistent", "follow"}, u.Query().Has) {
		return nil
	}
	_, pattern := a.mux.Handler(&http.Request{Method: http.MethodGet, URL: u})
	if op := a.routes[pattern]; op.isWatchable() {
		return &liveRead{uri: uri, url: u, op: op}
	}
	return nil
}

// sendLiveUpdates polls the reads and sends each changed response. When it has sent nothing for
// pollInterval, it sends an empty event as a heartbeat. It returns when the client disconnects or
// loses read access, or when the server stops.
func (a *API) sendLiveUpdates(w http.ResponseWriter, r *http.Request, all []*liveRead) {
	a.watchers.Add(1)
	defer a.watchers.Add(-1)
	ctx, lastSent := r.Context(), time.Time{}
	send := func(ev api.LiveEvent) bool {
		lastSent = time.Now()
		ev.Meta, ev.Time = a.metaOf(a.backend.State()), lastSent.UTC()
		raw, err := json.Marshal(ev)
		if err == nil {
			_, err = fmt.Fprintf(w, "data: %s\n\n", raw)
		}
		return err == nil
	}
	for ctx.Err() == nil && !a.hasLostReadAccess(ctx, a.backend.State()) {
		changed, began := a.backend.Changed(), time.Now()
		for _, read := range all { // Only one response is in memory at a time, however slow the client is.
			body := a.pollLiveRead(r, read)
			if body != nil && !send(api.LiveEvent{Read: read.uri, Status: read.status, Body: body}) {
				return
			}
		}
		if time.Since(lastSent) >= pollInterval && !send(api.LiveEvent{}) {
			return
		}
		if http.NewResponseController(w).Flush() != nil {
			return
		}
		delay := min(time.Since(began)*pollBackoffFactor*time.Duration(a.watchers.Load()), 3*pollInterval)
		awaitChange(ctx, changed, max(delay, minLivePollInterval))
	}
}

// pollLiveRead runs one read on behalf of the stream's caller. It returns the response body and
// records it in read if the client needs it, and otherwise returns nil. A response whose ETag is
// unchanged is sent only if its times have changed, and at most once per liveClockRefresh.
func (a *API) pollLiveRead(r *http.Request, read *liveRead) any {
	// Do not repeat a forbidden read, because each denial is counted against the caller.
	if read.status == http.StatusForbidden {
		return nil
	}
	response, c := &recordedResponse{header: http.Header{}}, *callerOf(r.Context())
	var err error
	// Polls have a separate rate limit, so that open pages cannot use up the limit for their user's
	// requests.
	if a.opts.Authenticator != nil {
		err = a.opts.Authenticator.CheckRateLimit(c.identity, c.address, c.op.id)
	}
	c.op, c.responseHeader = read.op, response.header
	r = r.WithContext(context.WithValue(r.Context(), callerKey{}, &c))
	r.URL, r.Header = read.url, http.Header{}
	if err != nil {
		a.writeError(response, r, err)
	} else {
		a.mux.ServeHTTP(response, r)
	}

	tag := response.header.Get("ETag")
	tailStart := max(0, bytes.Index(response.tail, []byte(tailMarker)))
	sum := maphash.Bytes(a.etags.seed, response.tail[tailStart:])
	isUnchanged := response.status == read.status && tag == read.etag
	if isUnchanged && (time.Since(read.sentAt) < liveClockRefresh || sum == read.bodyHash) {
		return nil
	}
	read.status = response.status
	read.etag = tag
	read.bodyHash = sum
	read.sentAt = time.Now()
	if strings.Contains(response.header.Get("Content-Type"), "json") {
		return json.RawMessage(response.tail)
	}
	return string(response.tail)
}
