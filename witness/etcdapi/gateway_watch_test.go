package etcdapi_test

import (
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
)

// jsonWatch is a watch as Patroni reads it: a chunked body of JSON objects.
type jsonWatch struct {
	testing.TB
	body io.ReadCloser
	dec  *json.Decoder
}

func (s *server) openJSONWatch(body string) *jsonWatch {
	s.Helper()
	// The timeout and the cleanup keep a bug from hanging the test.
	client := &http.Client{Transport: &http.Transport{}, Timeout: 30 * time.Second}
	res := must.Get(client.Post("http://"+s.addr+"/v3/watch", "application/json", strings.NewReader(body)))(s)
	s.Cleanup(func() { _ = res.Body.Close() })
	if res.StatusCode != 200 || !slices.Equal(res.TransferEncoding, []string{"chunked"}) {
		s.Fatalf("watch: %d, transfer encoding %v (Patroni needs chunked)", res.StatusCode, res.TransferEncoding)
	}
	return &jsonWatch{s.TB, res.Body, json.NewDecoder(res.Body)}
}

// next returns the result in the next message, and fails the test on an error.
func (w *jsonWatch) next() object {
	w.Helper()
	var o struct{ Result, Error object }
	if err := w.dec.Decode(&o); err != nil {
		w.Fatalf("watch: %v", err)
	}
	if o.Error != nil {
		w.Fatalf("watch: %v", o.Error)
	}
	return o.Result
}

// wantNext checks that the flag what ("created" or "canceled") is set in the next message. fields
// lists further names and expected values, in pairs.
func (w *jsonWatch) wantNext(what string, fields ...string) {
	w.Helper()
	o := w.next()
	ok := o[what] == true
	for f := range slices.Chunk(fields, 2) {
		ok = ok && o[f[0]] == f[1]
	}
	if !ok {
		w.Fatalf("%v, want it %s %q", o, what, fields)
	}
}

// wantBroken checks that the connection is aborted, instead of delivering a message or ending
// cleanly.
func (w *jsonWatch) wantBroken() {
	w.Helper()
	var o object
	if err := w.dec.Decode(&o); err == nil || errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
		w.Fatalf("watch goes on or ends in order: %v %v", o, err)
	}
}

// wantEnd checks that the stream ends cleanly.
func (w *jsonWatch) wantEnd() {
	w.Helper()
	var o object
	if err := w.dec.Decode(&o); !errors.Is(err, io.EOF) {
		w.Fatalf("watch goes on: %v %v", o, err)
	}
}

// formatEvents formats each event of a message as type:key@revision. The type of a put is empty.
func (w *jsonWatch) formatEvents(o object) string {
	w.Helper()
	list, _ := o["events"].([]any)
	var out []string
	for _, e := range list {
		ev := e.(object)
		typ, _ := ev["type"].(string)
		out = append(out, typ+":"+ev["kv"].(object)["key"].(string)+"@"+ev["kv"].(object)["mod_revision"].(string))
	}
	return strings.Join(out, " ")
}

// Patroni starts its watch at the revision of its range request, and gets the events of that
// revision again.
func TestJSONWatch(t *testing.T) {
	s := startServer(t)
	s.postJSON("/v3/kv/put", `{"key":"YQ==","value":"MQ=="}`)
	w := s.openJSONWatch(`{"create_request":{"key":"YQ==","range_end":"Yg==","start_revision":"2","filters":[]}}`)
	if o := w.next(); o["created"] != true || o["header"].(object)["revision"] != "2" {
		t.Fatalf("first message %v", o)
	}
	if got := w.formatEvents(w.next()); got != ":YQ==@2" {
		t.Fatal(got)
	}
	s.postJSON("/v3/kv/put", `{"key":"enp6","value":"MQ=="}`) // This key is outside the watched range.
	s.postJSON("/v3/kv/txn", `{"success":[{"request_put":{"key":"YWE="}},{"request_delete_range":{"key":"YQ=="}}]}`)
	if got := w.formatEvents(w.next()); got != ":YWE=@4 DELETE:YQ==@4" {
		t.Fatalf("%s (all events of a revision belong in one message)", got)
	}
}

// The stream must end, because Patroni 3.0.2 ignores a canceled watch and would keep a stale cache
// forever.
func TestJSONWatchEndsWhenCancelled(t *testing.T) {
	s := startServer(t)
	s.putRepeatedly(4)
	s.postJSON("/v3/kv/compaction", `{"revision":"4"}`)
	w := s.openJSONWatch(`{"create_request":{"key":"YQ==","start_revision":"2"}}`)
	w.wantNext("created")
	w.wantNext("canceled", "compact_revision", "4")
	w.wantEnd()

	w = s.openJSONWatch(`{"create_request":{"key":"Yg==","range_end":"YQ=="}}`)
	w.wantNext("canceled", "cancel_reason", "mvcc: watcher range is empty")
	w.wantEnd()

	// Another watch in the same request does not keep the stream open.
	w = s.openJSONWatch(
		`{"create_request":{"key":"Yg=="}}` + "\n" + `{"create_request":{"key":"YQ==","start_revision":"2"}}`,
	)
	for o := w.next(); o["canceled"] != true; o = w.next() {
		if o["created"] != true {
			t.Fatal(o)
		}
	}
	w.wantEnd()
}
