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

// Every read can be asked on a condition, and can wait for a change. No operation knows of that: it is asked again, and its
// answers are compared. Start at [API.watch].

const (
	defaultWait = time.Minute
	lookEvery   = time.Second // for what changes without an entry, such as who is alive
	leisure     = 4           // those who wait take at most one part in so many of a processor
)

// watchable says whether an operation has an ETag, and can wait for a change.
func (op *operation) watchable() bool { return strings.HasPrefix(op.route, "GET ") && !op.live }

// watchParams describes what a watchable operation takes.
func watchParams(op *operation) []*huma.Param {
	params := []*huma.Param{
		{Name: "If-None-Match", In: "header", Schema: &huma.Schema{Type: huma.TypeString}, Description: "ETag of an earlier response. The status is 304 if nothing has changed except timestamps and ages"},
		{Name: "index", In: "query", Schema: &huma.Schema{Type: huma.TypeInteger, Format: "int64", Minimum: new(0.0)}, Description: "value of `index` from an earlier response, for long polling. The request waits until the response changes, " +
			"but may return earlier. With 0, it returns immediately"},
	}
	if op.waits {
		return params
	}
	return append(params, &huma.Param{Name: "wait", In: "query", Schema: &huma.Schema{Type: huma.TypeString}, Description: "how long to wait for a change when `index` or If-None-Match is set, such as 30s (at most 5m). " +
		"With `index`, the default is 1m"})
}

// watcher is what a read says of the answer that its sender has.
type watcher struct {
	tags    string // If-None-Match
	index   uint64
	indexed bool
	wait    time.Duration
}

// newWatcher takes index and wait out of a query.
func newWatcher(r *http.Request, query url.Values, op *operation) (w watcher, err error) {
	w = watcher{tags: r.Header.Get("If-None-Match"), indexed: query.Has("index")}
	if w.indexed {
		if w.index, err = strconv.ParseUint(query.Get("index"), 10, 63); err != nil {
			return w, errorf(entry.CodeInvalid, "query.index: %q must be the `index` value from an earlier response", query.Get("index"))
		}
		w.wait = defaultWait
	}
	switch {
	case !query.Has("wait"):
	case w.indexed || w.tags != "":
		w.wait, err = parseWait(query.Get("wait"))
		query.Del("wait")
	case !op.waits:
		err = errorf(entry.CodeInvalid, "query.wait: waiting for a change requires the `index` parameter or the If-None-Match header. "+
			"Use index=0 for the first request")
	}
	query.Del("index")
	return w, err
}

func parseWait(text string) (time.Duration, error) {
	d, err := time.ParseDuration(cmp.Or(text, "0s"))
	if err != nil || d < 0 || d > maxWait {
		return 0, errorf(entry.CodeInvalid, "wait: %q must be a duration from 0s to %s", text, maxWait)
	}
	return d, nil
}

// has says whether the sender has an answer, by the weak comparison of RFC 9110, section 8.8.3.2.
func (w *watcher) has(ans *answer) bool {
	return w.tags == "*" || strings.Contains(w.tags, strings.TrimPrefix(ans.tag, "W/"))
}

// watch answers a read: at once, or when its answer is another one than its sender has.
func (a *API) watch(w http.ResponseWriter, r *http.Request, serve http.HandlerFunc) {
	c, query := callerOf(r.Context()), r.URL.Query()
	asks, err := newWatcher(r, query, &c.op)
	if err == nil && asks.wait > 0 {
		var release func()
		if !c.known() { // a role check; strangers must not take the places of others
			err = errorf(entry.CodeUnknown, "waiting for a change requires authentication. Use a client certificate or a token, or omit `index` and `wait`")
		} else if release, err = a.place(r.Context(), false); err == nil { // nor watchers those of their own orders
			a.watchers.Add(1)
			defer a.watchers.Add(-1)
			defer release()
		}
	}
	if err != nil {
		a.refuse(w, r, err)
		return
	}
	r = r.Clone(r.Context())
	r.URL.RawQuery = query.Encode()
	query.Del("consistent")
	subject := c.who.Name + " " + r.URL.Path + "?" + query.Encode()
	before := a.told.tag(subject, asks.index)
	ctx, cancel := context.WithTimeout(r.Context(), asks.wait)
	defer cancel()
	for {
		changed, began := a.b.Changed(), time.Now()
		ans := a.render(r, serve)
		if before == "" && ans.index == asks.index {
			before = ans.tag
		}
		same := ans.tag == before || before == "" && ans.index < asks.index // or this witness has to catch up first
		if asks.tags != "" {
			same = asks.has(ans)
		}
		if !same || ans.tag == "" || ctx.Err() != nil || a.over(ctx, a.b.State()) {
			if ans.tag != "" && c.known() {
				a.told.note(subject, ans.index, ans.tag)
			}
			m := a.meta(a.b.State())
			m.Index = ans.index
			setMetaHeaders(w.Header(), m)
			ans.send(w, r, ans.status == http.StatusOK && asks.has(ans))
			return
		}
		awaitChange(ctx, changed, min(time.Since(began)*leisure*time.Duration(a.watchers.Load()), 5*lookEvery))
	}
}

// awaitChange returns when it is worth looking again, and not before a rest is over.
func awaitChange(ctx context.Context, changed <-chan struct{}, rest time.Duration) {
	rested := time.After(rest)
	select {
	case <-changed:
	case <-time.After(lookEvery):
	case <-ctx.Done():
	}
	select {
	case <-rested:
	case <-ctx.Done():
	}
}

// told remembers which answer was given at which index. The log moves on between two calls of a client, mostly for other
// things than those that it watches. What is forgotten costs one answer that comes early.
type told struct {
	mu         sync.Mutex
	seed       maphash.Seed
	new, older map[[2]uint64]string
}

const maxTold = 4096

func (t *told) tag(subject string, index uint64) string {
	t.mu.Lock()
	defer t.mu.Unlock()
	key := [2]uint64{maphash.String(t.seed, subject), index}
	return cmp.Or(t.new[key], t.older[key])
}

func (t *told) note(subject string, index uint64, tag string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.new == nil || len(t.new) == maxTold {
		t.new, t.older = map[[2]uint64]string{}, t.new
	}
	t.new[[2]uint64{maphash.String(t.seed, subject), index}] = tag
}

// version gives the answer to a read a strong ETag, which If-Match takes.
func version(ctx context.Context, v uint64) {
	callerOf(ctx).header.Set("ETag", strconv.FormatUint(v, 10))
}

// Precondition is part of a change that can be made to depend on a version.
type Precondition struct {
	IfMatch string `header:"If-Match" doc:"ETag that the change is based on, or its version in quotes. The status is 412 if the current version differs"`
}

// check returns an error unless the version of something is one that the sender has named (RFC 9110, section 13.1.1).
func (p Precondition) check(v uint64, exists bool) error {
	if p.IfMatch == "" || exists && p.IfMatch == "*" {
		return nil
	}
	quoted := `"` + strconv.FormatUint(v, 10)
	for tag := range strings.SplitSeq(p.IfMatch, ",") {
		if tag = strings.TrimSpace(tag); exists && (tag == quoted+`"` || strings.HasPrefix(tag, quoted+"-")) {
			return nil
		}
	}
	return &Error{Code: entry.CodeConflict, status: http.StatusPreconditionFailed, Message: "nothing was changed, because If-Match does not match the current version " + quoted + `". Read the resource again`}
}
