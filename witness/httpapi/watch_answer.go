package httpapi

import (
	"bytes"
	"compress/flate"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"net/http"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/api"
)

// answer is what an operation has written. Its head says who answers and when; the rest stays the same while nothing changes.
type answer struct {
	header     http.Header
	status     int
	kind       string // content type
	index      uint64
	tag        string // "" for an error
	head, rest []byte
	packed     func() []byte // rest, deflated
}

func (ans *answer) Header() http.Header    { return ans.header }
func (ans *answer) WriteHeader(status int) { ans.status = status }
func (ans *answer) Write(p []byte) (int, error) {
	ans.rest = append(ans.rest, p...)
	return len(p), nil
}

// restBegins is the last field of [Meta]. That a witness loses its quorum is a change.
const restBegins = `,"read_only":`

// record asks an operation.
func record(r *http.Request, index uint64, serve http.HandlerFunc) *answer {
	ans := &answer{header: callerOf(r.Context()).header, index: index}
	ans.header.Del("ETag")
	serve(ans, r)
	ans.kind = ans.header.Get("Content-Type")
	if at := bytes.Index(ans.rest, []byte(restBegins)); at > 0 && bytes.HasPrefix(ans.rest, []byte(`{"node":`)) {
		var m api.Meta
		ans.head, ans.rest = ans.rest[:at:at], ans.rest[at:]
		_ = json.Unmarshal(append(ans.head, '}'), &m) // we have just written it
		ans.index = m.Index
	}
	if ans.kind != problemType {
		ans.tag = `W/"` + fingerprint(ans.rest) + `"`
		if v := ans.header.Get("ETag"); v != "" { // see version
			ans.tag = `"` + v + "-" + ans.tag[3:]
		}
	}
	rest := ans.rest
	ans.header, ans.packed = nil, sync.OnceValue(func() []byte { return deflate(rest) })
	return ans
}

// clocks are the fields that move while nothing happens. Without a quorum sentences do too: they say for how long.
var (
	clocks    = []string{"age", "primary_for", "fenced_for", "last_age", "seconds_left", "now", "used", "last_used", "deadline", "digest", "machine", "since", "expires"}
	sentences = []string{"reason", "text", "summary"}
)

// fingerprint is a hash of the rest of an answer without its clocks, the same on every witness.
func fingerprint(rest []byte) string {
	h, moving := sha256.New(), clocks
	if bytes.HasPrefix(rest, []byte(restBegins+"true")) {
		moving = slices.Concat(clocks, sentences)
	}
	// A field starts after a comma, or after the brace that opens its object.
	for fields := range bytes.SplitSeq(rest, []byte(`,"`)) {
		for field := range bytes.SplitSeq(fields, []byte(`{"`)) {
			if name, _, ok := bytes.Cut(field, []byte(`":`)); ok && slices.Contains(moving, string(name)) {
				field = name
			}
			_, _ = h.Write(field) // Writing to a hash cannot fail.
		}
	}
	return fmt.Sprintf("%x", h.Sum(nil)[:12])
}

// An answer of minPacked bytes is worth packing, one of minKept worth keeping. What time alone changes in that is at most keepTime old,
// or keepBusy while time can lead to a decision.
const (
	minPacked = 2 << 10
	minKept   = 64 << 10
	keepTime  = 30 * time.Second
	keepBusy  = 5 * time.Second
	maxKept   = 4
)

// kept has the latest long lists of clusters, by query, for all who may see everything.
type kept struct {
	mu    sync.Mutex // held while one is made: who comes meanwhile wants the same
	lists map[string]keptList
}

type keptList struct {
	*answer
	of witness.View
	at time.Time
}

// render returns the answer to a read as it is now.
func (a *API) render(r *http.Request, serve http.HandlerFunc) *answer {
	ctx, query, s := r.Context(), r.URL.Query(), a.b.State()
	c := callerOf(ctx)
	consistent, err := strconv.ParseBool(query.Get("consistent"))
	if !c.op.kept || err != nil && query.Has("consistent") || !s.Authorize(c.who, access.PermissionRead, access.Target{}).Allowed {
		return record(r, s.Index, serve)
	}
	if s, err = a.read(ctx, consistent); err != nil {
		return record(r, 0, func(w http.ResponseWriter, r *http.Request) { a.refuse(w, r, err) })
	}
	query.Del("consistent") // that is done, and would be waited for under the lock
	r = r.Clone(ctx)
	r.URL.RawQuery = query.Encode()

	a.kept.mu.Lock()
	defer a.kept.mu.Unlock()
	v := a.view(a.b.State())
	keep := keepTime
	if v.State.HasPendingWork() {
		keep = keepBusy
	}
	if old, ok := a.kept.lists[r.URL.RawQuery]; ok && time.Since(old.at) < keep && sameClusters(old.of, v) {
		ans := *old.answer
		head, _ := json.Marshal(a.meta(v.State))
		ans.index = v.State.Index
		ans.head, _, _ = bytes.Cut(head, []byte(restBegins))
		return &ans
	}
	ans := record(r, s.Index, serve)
	if ans.tag != "" && len(ans.rest) >= minKept {
		if a.kept.lists == nil || len(a.kept.lists) > maxKept {
			a.kept.lists = map[string]keptList{}
		}
		a.kept.lists[r.URL.RawQuery] = keptList{ans, v, time.Now()}
	}
	return ans
}

// sameClusters says whether only time lies between two views. Orders, actions and access change with an event.
func sameClusters(old, now witness.View) bool {
	for range now.State.ChangedClusters(old.State) {
		return false
	}
	for range now.State.ChangedHosts(old.State) {
		return false
	}
	old.Now, old.NoQuorumFor, now.NoQuorumFor = now.Now, min(old.NoQuorumFor, 1), min(now.NoQuorumFor, 1)
	return old.State.Config == now.State.Config && old.State.LastEventSeq() == now.State.LastEventSeq() && reflect.DeepEqual(old.Presence, now.Presence)
}

// send writes an answer, or only that its reader has it.
func (ans *answer) send(w http.ResponseWriter, r *http.Request, known bool) {
	h := w.Header()
	h.Add("Vary", "Accept-Encoding")
	if h.Del("ETag"); ans.tag != "" { // the no of a role check can be waited on, too
		h.Set("ETag", ans.tag)
	}
	if known {
		h.Del("Content-Type")
		w.WriteHeader(http.StatusNotModified)
		return
	}
	h.Set("Content-Type", ans.kind)
	pieces := [][]byte{ans.head, ans.rest}
	if len(ans.rest) >= minPacked && takesGzip(r) {
		h.Set("Content-Encoding", "gzip")
		pieces = ans.gzip()
	}
	size := 0
	for _, p := range pieces {
		size += len(p)
	}
	h.Set("Content-Length", strconv.Itoa(size))
	w.WriteHeader(ans.status)
	for _, p := range pieces {
		_, _ = w.Write(p) // a client that is gone needs no answer
	}
}

// gzip returns one member of RFC 1952, so that the rest need not be packed again for another head: that goes before it
// as a stored block (RFC 1951, section 3.2.4).
func (ans *answer) gzip() [][]byte {
	le, n := binary.LittleEndian, uint16(len(ans.head))
	begin := le.AppendUint16(le.AppendUint16([]byte{0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 0xff, 0}, n), ^n)
	sum := crc32.Update(crc32.ChecksumIEEE(ans.head), crc32.IEEETable, ans.rest)
	return [][]byte{begin, ans.head, ans.packed(), le.AppendUint32(le.AppendUint32(nil, sum), uint32(len(ans.head)+len(ans.rest)))}
}

// packer is one for all, since it takes a megabyte.
var packer struct {
	sync.Mutex
	*flate.Writer
}

func deflate(raw []byte) []byte {
	packer.Lock()
	defer packer.Unlock()
	if packer.Writer == nil {
		packer.Writer, _ = flate.NewWriter(nil, flate.BestSpeed) // only a level can be wrong
	}
	var out bytes.Buffer // which takes everything
	packer.Reset(&out)
	_, _ = packer.Write(raw)
	_ = packer.Close()
	return out.Bytes()
}

// takesGzip reads Accept-Encoding (RFC 9110, section 12.5.3).
func takesGzip(r *http.Request) bool {
	for item := range strings.SplitSeq(strings.ToLower(strings.ReplaceAll(r.Header.Get("Accept-Encoding"), " ", "")), ",") {
		if name, weight, weighed := strings.Cut(item, ";q="); name == "gzip" {
			return !weighed || strings.Trim(weight, "0.") != ""
		}
	}
	return false
}
