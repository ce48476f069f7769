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

// A browser opens six connections to a host, and a screen of the page needs more reads than that. So one stream asks them all
// again and again, as [API.watch] does with one, and sends what has changed.

const (
	liveRest   = 500 * time.Millisecond // between two looks, at least
	liveClocks = 3 * time.Second        // an answer in which only clocks have moved is sent so often
)

type liveInput struct {
	Read []string `query:"read,explode" required:"true" maxItems:"12" doc:"path and query of a GET request that has an ETag, such as /v1/clusters/demo. Repeat the parameter for each request"`
}

// liveRead is one read of a stream, and what was last sent of it.
type liveRead struct {
	asked string
	url   *url.URL
	op    operation

	status int
	tag    string
	sum    uint64 // of the answer with its clocks, which may be megabytes
	sent   time.Time
}

func (a *API) live(ctx context.Context, in *liveInput) (*huma.StreamResponse, error) {
	var all []*liveRead
	var faults []string
	for _, asked := range in.Read {
		if read := a.liveRead(asked); read != nil {
			all = append(all, read)
		} else {
			faults = append(faults, fmt.Sprintf("%q", asked))
		}
	}
	if len(faults) > 0 {
		return nil, errorf(entry.CodeInvalid, "query.read: cannot stream %s. Use the path of a GET request that returns an ETag, "+
			"without the parameters `index`, `wait` and `consistent`", strings.Join(faults, ", "))
	}
	return a.streaming(ctx, func(w http.ResponseWriter, r *http.Request) {
		beginEvents(w)
		if r.Method != http.MethodHead {
			a.keepLive(w, r, all)
		}
	})
}

// liveRead returns nil for what is no plain read.
func (a *API) liveRead(asked string) *liveRead {
	u, err := url.ParseRequestURI(asked)
	if err != nil || !strings.HasPrefix(asked, "/v1/") || u.Path != path.Clean(u.Path) || slices.ContainsFunc([]string{"index", "wait", "consistent", "follow"}, u.Query().Has) {
		return nil
	}
	_, pattern := a.mux.Handler(&http.Request{Method: http.MethodGet, URL: u})
	if op := a.routes[pattern]; op.watchable() {
		return &liveRead{asked: asked, url: u, op: op}
	}
	return nil
}

// keepLive sends until the client or the server goes, or the client may read no more.
func (a *API) keepLive(w http.ResponseWriter, r *http.Request, all []*liveRead) {
	a.watchers.Add(1)
	defer a.watchers.Add(-1)
	ctx, pulsed := r.Context(), time.Time{}
	send := func(ev api.LiveEvent) bool {
		pulsed = time.Now()
		ev.Meta, ev.Time = a.meta(a.b.State()), pulsed.UTC()
		raw, err := json.Marshal(ev)
		if err == nil {
			_, err = fmt.Fprintf(w, "data: %s\n\n", raw)
		}
		return err == nil
	}
	for ctx.Err() == nil && !a.over(ctx, a.b.State()) {
		changed, began := a.b.Changed(), time.Now()
		for _, read := range all { // one answer at a time is in memory, however slow the client
			if body := a.look(r, read); body != nil && !send(api.LiveEvent{Read: read.asked, Status: read.status, Body: body}) {
				return
			}
		}
		if time.Since(pulsed) >= lookEvery && !send(api.LiveEvent{}) || http.NewResponseController(w).Flush() != nil {
			return
		}
		rest := min(time.Since(began)*leisure*time.Duration(a.watchers.Load()), 3*lookEvery)
		awaitChange(ctx, changed, max(rest, liveRest))
	}
}

// look asks a read in the name of the stream's caller, and returns its answer if that is news.
func (a *API) look(r *http.Request, read *liveRead) any {
	if read.status == http.StatusForbidden { // each refusal is counted against the caller
		return nil
	}
	ans, c := &answer{header: http.Header{}}, *callerOf(r.Context())
	var err error
	if a.opts.Authenticator != nil { // in a budget apart: open pages must not use up that of their person's orders
		err = a.opts.Authenticator.CheckRateLimit(c.who, c.address, c.op.id)
	}
	c.op, c.header = read.op, ans.header
	r = r.WithContext(context.WithValue(r.Context(), callerKey{}, &c))
	r.URL, r.Header = read.url, http.Header{}
	if err != nil {
		a.refuse(ans, r, err)
	} else {
		a.mux.ServeHTTP(ans, r)
	}

	tag, sum := ans.header.Get("ETag"), maphash.Bytes(a.told.seed, ans.rest[max(0, bytes.Index(ans.rest, []byte(restBegins))):])
	if ans.status == read.status && tag == read.tag && (time.Since(read.sent) < liveClocks || sum == read.sum) {
		return nil
	}
	read.status, read.tag, read.sum, read.sent = ans.status, tag, sum, time.Now()
	if strings.Contains(ans.header.Get("Content-Type"), "json") {
		return json.RawMessage(ans.rest)
	}
	return string(ans.rest)
}
