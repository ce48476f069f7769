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
	"weak"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/api"
)

// recordedResponse is an [http.ResponseWriter] that keeps a response in memory. The body is split
// in two. The head has the metadata that names the witness and the time, and the tail stays the
// same while the resource does not change.
type recordedResponse struct {
	header       http.Header
	status       int
	contentType  string
	index        uint64
	etag         string // etag is "" for an error.
	head, tail   []byte
	deflatedTail func() []byte // deflatedTail returns the compressed tail.
}

func (response *recordedResponse) Header() http.Header    { return response.header }
func (response *recordedResponse) WriteHeader(status int) { response.status = status }
func (response *recordedResponse) Write(p []byte) (int, error) {
	response.tail = append(response.tail, p...)
	return len(p), nil
}

// tailMarker is where the tail of a response starts: at the last field of [api.Meta]. That field is
// in the tail because the loss of the quorum counts as a change.
const tailMarker = `,"read_only":`

// recordResponse runs a handler, splits its response into head and tail, and computes the ETag.
// index is the log index to report if the body has none.
func recordResponse(r *http.Request, index uint64, serve http.HandlerFunc) *recordedResponse {
	response := &recordedResponse{header: callerOf(r.Context()).responseHeader, index: index}
	response.header.Del("ETag")
	serve(response, r)
	response.contentType = response.header.Get("Content-Type")
	hasMeta := bytes.HasPrefix(response.tail, []byte(`{"node":`))
	if at := bytes.Index(response.tail, []byte(tailMarker)); at > 0 && hasMeta {
		var m api.Meta
		response.head, response.tail = response.tail[:at:at], response.tail[at:]
		_ = json.Unmarshal(append(response.head, '}'), &m) // The handler has just encoded this JSON.
		response.index = m.Index
	}
	if response.contentType != problemContentType {
		response.etag = `W/"` + hashStableFields(response.tail) + `"`
		if v := response.header.Get("ETag"); v != "" { // The handler has called setVersionETag.
			response.etag = `"` + v + "-" + response.etag[3:]
		}
	}
	tail := response.tail
	response.header, response.deflatedTail = nil, sync.OnceValue(func() []byte { return deflate(tail) })
	return response
}

// timeDependentFields are the JSON fields that change while nothing happens. Without a quorum,
// textFields do too, because they state for how long the quorum has been lost.
var (
	timeDependentFields = []string{
		"age", "primary_for", "fenced_for", "last_age", "seconds_left", "now", "used", "last_used", "deadline",
		"digest", "machine", "since", "expires",
	}
	textFields = []string{"reason", "text", "summary"}
)

// hashStableFields returns a hash of the tail of a response, without the values of the fields that
// change with time alone. The hash is the same on every witness.
func hashStableFields(tail []byte) string {
	h, ignored := sha256.New(), timeDependentFields
	if bytes.HasPrefix(tail, []byte(tailMarker+"true")) {
		ignored = slices.Concat(timeDependentFields, textFields)
	}
	// A field starts after a comma, or after the brace that opens its object.
	for fields := range bytes.SplitSeq(tail, []byte(`,"`)) {
		for field := range bytes.SplitSeq(fields, []byte(`{"`)) {
			if name, _, ok := bytes.Cut(field, []byte(`":`)); ok && slices.Contains(ignored, string(name)) {
				field = name
			}
			_, _ = h.Write(field) // Writing to a hash cannot fail.
		}
	}
	return fmt.Sprintf("%x", h.Sum(nil)[:12])
}

// A response is compressed if it has at least minGzipBytes, and cached if it has at least
// minCachedBytes. The time-dependent values in a cached response are at most cacheTTL old, or
// busyCacheTTL while the passing of time can lead to a decision.
const (
	minGzipBytes   = 2 << 10
	minCachedBytes = 64 << 10
	cacheTTL       = 30 * time.Second
	busyCacheTTL   = 5 * time.Second
	maxCachedLists = 4
)

// clusterListCache holds the latest long lists of clusters, by query. It is used only for callers
// who may read everything.
type clusterListCache struct {
	mu    sync.Mutex // mu is held while a list is computed, so that concurrent requests share it.
	lists map[string]cachedList
}

type cachedList struct {
	*recordedResponse
	view      witness.View
	createdAt time.Time
}

// renderResponse returns the current response to a read. For a cacheable operation and a caller who
// may read everything, it reuses a recent long response with fresh metadata, provided that the
// clusters and hosts are unchanged.
func (a *API) renderResponse(r *http.Request, serve http.HandlerFunc) *recordedResponse {
	ctx := r.Context()
	query := r.URL.Query()
	s := a.backend.State()
	c := callerOf(ctx)
	consistent, err := strconv.ParseBool(query.Get("consistent"))
	isQueryInvalid := err != nil && query.Has("consistent")
	if !c.op.cacheable || isQueryInvalid || !s.Authorize(c.identity, access.PermissionRead, access.Target{}).Allowed {
		return recordResponse(r, s.Index, serve)
	}
	if s, err = a.readState(ctx, consistent); err != nil {
		return recordResponse(r, 0, func(w http.ResponseWriter, r *http.Request) { a.writeError(w, r, err) })
	}
	// The state is already current, and the handler would wait for a quorum again under the lock.
	query.Del("consistent")
	r = r.Clone(ctx)
	r.URL.RawQuery = query.Encode()

	a.listCache.mu.Lock()
	defer a.listCache.mu.Unlock()
	v := a.viewOf(a.backend.State())
	keep := cacheTTL
	if v.State.HasPendingWork() {
		keep = busyCacheTTL
	}
	old, isCached := a.listCache.lists[r.URL.RawQuery]
	if isCached && time.Since(old.createdAt) < keep && sameClusters(old.view, v) {
		response := *old.recordedResponse
		head, _ := json.Marshal(a.metaOf(v.State))
		response.index = v.State.Index
		response.head, _, _ = bytes.Cut(head, []byte(tailMarker))
		return &response
	}
	response := recordResponse(r, s.Index, serve)
	if response.etag != "" && len(response.tail) >= minCachedBytes {
		if a.listCache.lists == nil || len(a.listCache.lists) > maxCachedLists {
			a.listCache.lists = map[string]cachedList{}
		}
		a.listCache.lists[r.URL.RawQuery] = cachedList{response, v, time.Now()}
	}
	return response
}

// sameClusters reports whether two views differ only in their time, as far as a list of clusters is
// concerned. Requests, actions and permissions need no comparison, because their changes add
// events.
func sameClusters(old, now witness.View) bool {
	for range now.State.ChangedClusters(old.State) {
		return false
	}
	for range now.State.ChangedHosts(old.State) {
		return false
	}
	if old.State.Config != now.State.Config || old.State.LastEventSeq() != now.State.LastEventSeq() {
		return false
	}
	// The health also depends on etcd keys, such as Patroni's sync key, and on where the witnesses run.
	if old.State.KV.Revision() != now.State.KV.Revision() || old.State.LocationIndex != now.State.LocationIndex {
		return false
	}
	return reflect.DeepEqual(old.WithoutTimes(), now.WithoutTimes())
}

// writeTo sends the response, compressed if it is long and the client accepts gzip. If notModified
// is set, it sends only status 304.
func (response *recordedResponse) writeTo(w http.ResponseWriter, r *http.Request, notModified bool) {
	h := w.Header()
	h.Add("Vary", "Accept-Encoding")
	h.Del("ETag")
	if response.etag != "" { // The 503 of a role check has an ETag too, so a client can wait for it to change.
		h.Set("ETag", response.etag)
	}
	if notModified {
		h.Del("Content-Type")
		w.WriteHeader(http.StatusNotModified)
		return
	}
	h.Set("Content-Type", response.contentType)
	pieces := [][]byte{response.head, response.tail}
	if len(response.tail) >= minGzipBytes && acceptsGzip(r) {
		h.Set("Content-Encoding", "gzip")
		pieces = response.gzipChunks()
	}
	size := 0
	for _, p := range pieces {
		size += len(p)
	}
	h.Set("Content-Length", strconv.Itoa(size))
	w.WriteHeader(response.status)
	for _, p := range pieces {
		_, _ = w.Write(p) // A client that has disconnected needs no response.
	}
}

// gzipChunks returns the pieces of the body as a single gzip member (RFC 1952). The head is an
// uncompressed block (RFC 1951, section 3.2.4) in front of the compressed tail, so that a cached
// tail need not be compressed again for a new head.
func (response *recordedResponse) gzipChunks() [][]byte {
	le := binary.LittleEndian
	headLen := uint16(len(response.head))
	// These bytes are the gzip header, and the first byte of an uncompressed block that is not the
	// last.
	prefix := []byte{0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 0xff, 0}
	prefix = le.AppendUint16(prefix, headLen)
	prefix = le.AppendUint16(prefix, ^headLen)
	sum := crc32.Update(crc32.ChecksumIEEE(response.head), crc32.IEEETable, response.tail)
	trailer := le.AppendUint32(nil, sum)
	trailer = le.AppendUint32(trailer, uint32(len(response.head)+len(response.tail)))
	return [][]byte{prefix, response.head, response.deflatedTail(), trailer}
}

// sharedCompressor is used for all responses, because a compressor takes a megabyte of memory. The
// pointer is weak, so that an idle witness does not keep that memory.
var sharedCompressor struct {
	sync.Mutex
	writer weak.Pointer[flate.Writer]
}

// deflate compresses raw in the DEFLATE format (RFC 1951).
func deflate(raw []byte) []byte {
	sharedCompressor.Lock()
	defer sharedCompressor.Unlock()
	writer := sharedCompressor.writer.Value()
	if writer == nil {
		writer, _ = flate.NewWriter(nil, flate.BestSpeed) // Only an invalid level is an error.
		sharedCompressor.writer = weak.Make(writer)
	}
	var out bytes.Buffer // Writing to a buffer cannot fail.
	writer.Reset(&out)
	_, _ = writer.Write(raw)
	_ = writer.Close()
	return out.Bytes()
}

// acceptsGzip reports whether Accept-Encoding lists gzip with a weight above 0 (RFC 9110, section
// 12.5.3).
func acceptsGzip(r *http.Request) bool {
	encodings := strings.ToLower(strings.ReplaceAll(r.Header.Get("Accept-Encoding"), " ", ""))
	for item := range strings.SplitSeq(encodings, ",") {
		if name, weight, weighed := strings.Cut(item, ";q="); name == "gzip" {
			return !weighed || strings.Trim(weight, "0.") != ""
		}
	}
	return false
}
