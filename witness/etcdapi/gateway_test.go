package etcdapi_test

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/etcdapi"
)

func b64(s string) string { return base64.StdEncoding.EncodeToString([]byte(s)) }

// headerJSON returns the response header of the fake backend as a JSON field. Revision 0 is
// omitted.
func headerJSON(rev int) string {
	if rev == 0 {
		return `"header":{"cluster_id":"1","member_id":"7","raft_term":"1"}`
	}
	return fmt.Sprintf(`"header":{"cluster_id":"1","member_id":"7","revision":"%d","raft_term":"1"}`, rev)
}

// Patroni sends the body {} with its GET request, and parses the versions as dot-separated
// integers.
func TestVersionOnAGetWithABody(t *testing.T) {
	s := startServer(t)
	for range 2 { // The second request on the connection works only if the first body was read.
		if _, b := s.doHTTP(nil, "GET", "http://"+s.addr+"/version", "{}"); b != `{"etcdserver":"3.6.0",`+
			`"etcdcluster":"3.6.0","storage":"3.6.0"}` {
			t.Fatalf("%s", b)
		}
	}
}

// After DNS rebinding, a web page has the same origin as the witness. Its requests must still be
// rejected.
func TestRebindingChangesNothing(t *testing.T) {
	s := startServer(t)
	res, _ := s.doHTTP(nil, "POST", "http://"+s.addr+"/v3/kv/put", `{"key":"YQ=="}`, "Origin", "http://"+s.addr)
	must.Equal(t, res.StatusCode, 403)
}

// TestPatroniConversation replays the requests that Patroni 3.0.2 and 4.x send during the life of a
// cluster.
func TestPatroniConversation(t *testing.T) {
	s := startServer(t)
	leader, pg1, pg2 := b64("/service/demo/leader"), b64("pg1"), b64("pg2")
	s.wantResponse("/v3/cluster/member/list", `{}`, 200,
		`{`+headerJSON(0)+`,"members":[{"ID":"7","name":"w1","clientURLs":["http://`+s.addr+`"]}]}`)
	s.wantResponse("/v3/lease/grant", `{"TTL":30,"ID":"11"}`, 200, `{`+headerJSON(1)+`,"ID":"11","TTL":"30"}`)
	s.wantResponse("/v3/lease/grant", `{"TTL":"30","ID":12}`, 200, `{`+headerJSON(1)+`,"ID":"12","TTL":"30"}`)
	s.wantResponse("/v3/lease/keepalive", `{"ID":"11"}`, 200, `{"result":{`+headerJSON(1)+`,"ID":"11","TTL":"30"}}`)

	// Patroni 3.0.2 sends the number 0, and 4.x sends the string "0".
	create := func(zero, value string, lease int) string {
		return fmt.Sprintf(`{"compare":[{"target":"CREATE","create_revision":%s,"key":"%s"}],`+
			`"success":[{"request_put":{"key":"%s","value":"%s","lease":"%d"}}]}`,
			zero, leader, leader, value, lease)
	}
	s.wantResponse("/v3/kv/txn", create(`0`, pg1, 11), 200,
		`{`+headerJSON(2)+`,"succeeded":true,"responses":[{"response_put":{"header":{"revision":"2"}}}]}`)
	s.wantResponse("/v3/kv/txn", create(`"0"`, pg2, 12), 200, `{`+headerJSON(2)+`}`)
	s.wantResponse("/v3/kv/range",
		`{"key":"`+b64("/service/demo/")+`","range_end":"`+b64("/service/demo0")+`","serializable":true}`, 200,
		`{`+headerJSON(2)+`,"kvs":[{"key":"`+leader+`","create_revision":"2","mod_revision":"2",`+
			`"version":"1","value":"`+pg1+`","lease":"11"}],"count":"1"}`)
	s.wantResponse("/v3/kv/range", `{"key":"`+b64("/nothing")+`","serializable":true}`, 200, `{`+headerJSON(2)+`}`)
	s.wantResponse("/v3/kv/put", `{"key":"`+b64("/service/demo/members/pg1")+`","value":"e30=","lease":11}`, 200,
		`{`+headerJSON(3)+`}`)
	// Patroni updates its configuration with this kind of compare-and-set.
	s.wantResponse("/v3/kv/txn", `{"compare":[{"target":"MOD","mod_revision":"99","key":"`+leader+
		`"}],"success":[{"request_delete_range":{"key":"`+leader+`"}}]}`, 200, `{`+headerJSON(3)+`}`)
	// After a lease change, Patroni 4.x attaches the leader key to the new lease with a nested
	// transaction.
	s.wantResponse("/v3/kv/txn",
		fmt.Sprintf(`{"compare":[{"target":"VALUE","value":"%s","key":"%s"}],"success":[{"request_put":{"key":"%s",`+
			`"value":"%s","lease":"12"}}],`+
			`"failure":[{"request_txn":{"compare":[{"target":"CREATE","create_revision":"0","key":"%s"}],`+
			`"success":[{"request_put":{"key":"%s","value":"%s","lease":"12"}}]}}]}`,
			pg2, leader, leader, pg2, leader, leader, pg2), 200, `{`+headerJSON(3)+
			`,"responses":[{"response_txn":{"header":{}}}]}`)
	s.wantResponse("/v3/kv/txn", `{"compare":[{"target":"VALUE","value":"`+pg1+`","key":"`+leader+
		`"}],"success":[{"request_delete_range":{"key":"`+leader+`"}}]}`, 200,
		`{`+headerJSON(4)+`,"succeeded":true,"responses":[{"response_delete_range":{"header":{"revision":"4"},`+
			`"deleted":"1"}}]}`)
	s.wantResponse("/v3/kv/deleterange", `{"key":"`+b64("/service/")+`","range_end":"`+b64("/service0")+`"}`, 200,
		`{`+headerJSON(5)+`,"deleted":"1"}`)
}

// The renewal of a lease that does not exist must return no TTL field, because "TTL":"0" is true in
// Python.
func TestMissingLeaseResponses(t *testing.T) {
	s := startServer(t)
	s.wantResponse("/v3/lease/keepalive", `{"ID":"99"}`, 200, `{"result":{`+headerJSON(1)+`,"ID":"99"}}`)
	s.wantResponse("/v3/lease/timetolive", `{"ID":"99"}`, 200, `{`+headerJSON(1)+`,"ID":"99","TTL":"-1"}`)
	notFound := `{"code":5,"message":"etcdserver: requested lease not found","error":"etcdserver: requested lease ` +
		`not found"}`
	s.wantResponse("/v3/lease/revoke", `{"ID":"99"}`, 404, notFound)
	s.wantResponse("/v3/kv/put", `{"key":"YQ==","value":"YQ==","lease":"99"}`, 404, notFound)
}

// While the old primary is being fenced, JSON clients get errors for its expired lease.
// leaseService.renewLease explains the error codes.
func TestDeadLeaseThatWaitsForAFence(t *testing.T) {
	s := startServer(t)
	s.postJSON("/v3/lease/grant", `{"TTL":30,"ID":"11"}`)
	s.postJSON("/v3/kv/put", `{"key":"YQ==","value":"YQ==","lease":"11"}`)
	s.backend.markLeaseDead(t, 11)
	s.wantResponse("/v3/lease/keepalive", `{"ID":"11"}`, 404,
		`{"error":{"code":5,"grpc_code":5,"http_code":404,"message":"etcdserver: requested lease not found"}}`)
	s.wantResponse("/v3/lease/timetolive", `{"ID":"11"}`, 200, `{`+headerJSON(2)+`,"ID":"11","TTL":"-1"}`)
	s.wantResponse("/v3/lease/leases", `{}`, 200, `{`+headerJSON(2)+`}`)
	const msg = "quorate: cannot write with this lease, because it has expired or was revoked"
	s.wantResponse("/v3/kv/put", `{"key":"Yg==","lease":"11"}`, 400,
		fmt.Sprintf(`{"code":3,"message":%q,"error":%q}`, msg, msg))
	if s.backend.Store().Get("a") == nil {
		t.Fatal("the key is gone")
	}
}

func TestGuardedPut(t *testing.T) {
	s := startServer(t)
	key := "/service/demo/leader"
	s.backend.protectedKey.Store(&key)
	msg := "quorate: the witnesses rejected the change: pg1 is being fenced"
	s.wantResponse("/v3/kv/put", `{"key":"`+b64(key)+`","value":"YQ=="}`, 400,
		fmt.Sprintf(`{"code":9,"message":%q,"error":%q}`, msg, msg))
}

// TestGuardedRemove sends the request of `patronictl remove`. Patroni retries code 9 until its
// retry_timeout and then reports only the timeout, but it shows the reason for code 3 at once.
func TestGuardedRemove(t *testing.T) {
	s := startServer(t)
	key := "/service/demo/leader"
	s.backend.protectedKey.Store(&key)
	msg := "quorate: the witnesses rejected the change: pg1 is being fenced. " +
		"To remove the whole cluster, first stop Patroni on all its hosts"
	s.wantResponse("/v3/kv/deleterange", `{"key":"`+b64("/service/demo/")+`","range_end":"`+b64("/service/demo0")+`"}`,
		400, fmt.Sprintf(`{"code":3,"message":%q,"error":%q}`, msg, msg))
}

func TestErrors(t *testing.T) {
	t.Parallel()
	s := startServer(t)
	s.postJSON("/v3/kv/put", `{"key":"YQ==","value":"YQ=="}`)
	s.postJSON("/v3/kv/put", `{"key":"YQ==","value":"Yg=="}`)
	s.wantResponse("/v3/kv/compaction", `{"revision":"3"}`, 200, `{`+headerJSON(3)+`}`)
	put := `{"request_put":{"key":"YQ=="}}`
	for _, c := range []struct {
		path, body string
		status     int
		code       float64
		message    string
	}{
		{"/v3/auth/authenticate", `{"name":"a","password":"b"}`, 400, 9, "etcdserver: authentication is not enabled"},
		{"/v3/kv/put", `{"value":"YQ=="}`, 400, 3, "etcdserver: key is not provided"},
		{"/v3/kv/range", `{}`, 400, 3, "etcdserver: key is not provided"},
		{
			"/v3/kv/range",
			`{"key":"YQ==","revision":"9"}`,
			400,
			11,
			"etcdserver: mvcc: required revision is a future revision",
		},
		{
			"/v3/kv/range",
			`{"key":"YQ==","revision":"2"}`,
			400,
			11,
			"etcdserver: mvcc: required revision has been compacted",
		},
		{"/v3/kv/compaction", `{"revision":"3"}`, 400, 11, "etcdserver: mvcc: required revision has been compacted"},
		{
			"/v3/kv/txn",
			`{"success":[` + put + `,` + put + `]}`,
			400,
			3,
			"etcdserver: duplicate key given in txn request",
		},
		{
			"/v3/kv/txn",
			`{"success":[` + strings.Repeat(put+`,`, 128) + put + `]}`,
			400,
			3,
			"etcdserver: too many operations in txn request",
		},
		{"/v3/kv/txn", `{"success":[{}]}`, 400, 3, "etcdserver: key not found"},
		{
			"/v3/kv/put",
			`{"key":"YQ==","value":"` + strings.Repeat("AAAA", 540<<10) + `"}`,
			400,
			3,
			"etcdserver: request is too large",
		},
		{"/v3/lease/grant", `{"TTL":"9000000001"}`, 400, 11, "etcdserver: too large lease TTL"},
		{"/v3/nothing", `{}`, 404, 5, "Not Found"},
		{"/v3/kv/put", `{"key":`, 400, 3, ""},
		{"/v3/kv/put", `{"key":"YQ==","value":"` + strings.Repeat("AAAA", 1<<20) + `"}`, 400, 3, ""},
		{"/v3/maintenance/snapshot", `{}`, 501, 12, ""},
	} {
		status, o := s.postJSON(c.path, c.body)
		if e, ok := o["error"].(object); ok {
			o = e
		}
		hasWrongCode := status != c.status || o["code"] != c.code
		hasWrongMessage := c.message != "" && (o["message"] != c.message || o["error"] != c.message)
		if hasWrongCode || hasWrongMessage {
			t.Errorf("%s %.60s: %d %v", c.path, c.body, status, o)
		}
	}
	// Unknown fields and camel case are accepted.
	s.wantResponse("/v3/kv/range", `{"key":"YQ==","rangeEnd":"Yg==","countOnly":true,"nonsense":1}`, 200,
		`{`+headerJSON(3)+`,"count":"1"}`)
}

func TestHealth(t *testing.T) {
	t.Parallel()
	s := startServer(t)
	get := func(path string) string {
		res, b := s.doHTTP(nil, "GET", "http://"+s.addr+path, "")
		return fmt.Sprintf("%d %s", res.StatusCode, strings.TrimSpace(b))
	}
	healthy, sick := `200 {"health":"true","reason":""}`, `503 {"health":"false","reason":"RAFT NO LEADER"}`
	if a, b, c := get("/health"), get("/livez"), get("/readyz"); a != healthy || b != "200 ok" || c != "200 ok" {
		t.Fatal(a, b, c)
	}
	s.backend.leaderless.Store(true)
	health := get("/health")
	livez := get("/livez")
	readyz := get("/readyz")
	localHealth := get("/health?serializable=true")
	isLiveButNotReady := livez == "200 ok" && readyz[:3] == "503"
	if health != sick || !isLiveButNotReady || localHealth != healthy {
		t.Fatal(health, livez, readyz, localHealth)
	}
}

// A witness without a Raft leader aborts the connections of JSON clients for all these requests,
// because only a broken connection makes Patroni try another server.
func TestLeaderlessNodeAborts(t *testing.T) {
	t.Parallel()
	s := startServer(t, withTimeout(300*time.Millisecond))
	watch := s.openJSONWatch(`{"create_request":{"key":"YQ=="}}`)
	watch.next()
	s.backend.leaderless.Store(true)
	watch.wantBroken()
	for _, c := range [][2]string{
		{"/v3/kv/range", `{"key":"YQ==","serializable":true}`},
		{"/v3/kv/put", `{"key":"YQ=="}`},
		{"/v3/lease/keepalive", `{"ID":"1"}`},
		{"/v3/watch", `{"create_request":{"key":"YQ=="}}`},
	} {
		res, err := http.Post("http://"+s.addr+c[0], "application/json", strings.NewReader(c[1]))
		if err == nil {
			_ = res.Body.Close()
			t.Errorf("%s: answered with %d", c[0], res.StatusCode)
		} else if !errors.Is(err, io.EOF) {
			t.Errorf("%s: %v", c[0], err)
		}
	}
	if n := s.backend.txns.Load(); n != 0 {
		t.Errorf("%d writes were tried without a leader", n)
	}
	s.backend.leaderless.Store(false)
	s.wantResponse("/v3/kv/put", `{"key":"YQ=="}`, 200, `{`+headerJSON(2)+`}`)
	// Once the leader is back, watches work again.
	again := s.openJSONWatch(`{"create_request":{"key":"YQ==","start_revision":2}}`)
	again.next()
	again.next()
}

func TestLeaderlessNodeServesOnlyACompleteMemberList(t *testing.T) {
	t.Parallel()
	s := startServer(t, withTimeout(300*time.Millisecond))
	s.backend.leaderless.Store(true)
	for _, urls := range [][]string{nil, {"http://w2:2379"}} {
		s.backend.peer.Store(&etcdapi.Member{ID: 8, Name: "w2", ClientURLs: urls})
		res, err := http.Post("http://"+s.addr+"/v3/cluster/member/list", "application/json", strings.NewReader("{}"))
		isServed := err == nil && res.StatusCode == http.StatusOK
		if err == nil {
			_ = res.Body.Close()
		}
		must.Equal(t, isServed, urls != nil, "for: served with the addresses", urls)
	}
}

func TestLeaderlessNodeKeepsPatroniFromStarting(t *testing.T) {
	t.Parallel()
	s := startServer(t, withTimeout(300*time.Millisecond))
	s.backend.leaderless.Store(true)
	for agent, want := range map[string]bool{"Patroni/3.0.2 Python/3.11.2 Linux": false, "curl/7.88.1": true} {
		req := must.Get(http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+s.addr+"/version", nil))(t)
		req.Header.Set("User-Agent", agent)
		res, err := http.DefaultClient.Do(req)
		if err == nil {
			_ = res.Body.Close()
		}
		must.Equal(t, err == nil, want, "for: the version is served to", agent)
	}
}

// A write with an unknown outcome also aborts the connection, and is not retried.
func TestStuckWriteAborts(t *testing.T) {
	s := startServer(t, withTimeout(300*time.Millisecond))
	s.backend.stuck.Store(true)
	res, err := http.Post("http://"+s.addr+"/v3/kv/put", "application/json", strings.NewReader(`{"key":"YQ=="}`))
	if err == nil {
		_ = res.Body.Close()
		t.Fatalf("answered with %d", res.StatusCode)
	}
	if n := s.backend.txns.Load(); n != 1 {
		t.Fatalf("tried %d times", n)
	}
}

// FuzzJSON sends arbitrary bodies to the paths of the JSON gateway. The server must respond in JSON
// or close the connection, and must keep running.
func FuzzJSON(f *testing.F) {
	url := "http://" + startServer(f).addr

	paths := []string{
		"/v3/kv/range", "/v3/kv/put", "/v3/kv/deleterange", "/v3/kv/txn", "/v3/kv/compaction", "/v3/lease/grant",
		"/v3/lease/revoke",
		"/v3/lease/keepalive", "/v3/lease/timetolive", "/v3/lease/leases", "/v3/watch", "/v3/cluster/member/list",
		"/v3/maintenance/status",
		"/v3/auth/authenticate", "/version", "/health",
	}
	key := b64("/service/demo/leader")
	f.Add(uint8(0), `{"key":"`+key+`","range_end":"AA==","limit":"1","sort_order":"DESCEND"}`)
	f.Add(uint8(1), `{"key":"`+key+`","value":"eA==","lease":"1","prev_kv":true}`)
	f.Add(uint8(3), `{"compare":[{"target":"CREATE","create_revision":0,"key":"`+key+
		`"}],"success":[{"request_put":{"key":"`+key+`","value":"eA=="}}],"failure":[{"request_range":{"key":"`+key+
		`"}}]}`)
	f.Add(uint8(3),
		`{"success":[{"request_txn":{"success":[{"request_delete_range":{"key":"AA==","range_end":"AA=="}}]}}]}`)
	f.Add(uint8(5), `{"TTL":30,"ID":"11"}`)
	f.Add(uint8(7), `{"ID":"11"}{"ID":"12"}`)
	f.Add(uint8(10), `{"create_request":{"key":"`+key+`","range_end":"AA==","start_revision":"1"}}`)
	client := &http.Client{Timeout: 10 * time.Second}
	f.Fuzz(func(t *testing.T, path uint8, body string) {
		to := paths[int(path)%len(paths)]
		ask, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		if to == "/v3/watch" {
			cancel()
			// A watch never ends on its own.
			ask, cancel = context.WithTimeout(t.Context(), 20*time.Millisecond)
		}
		defer cancel()
		req := must.Get(http.NewRequestWithContext(ask, http.MethodPost, url+to, strings.NewReader(body)))(t)
		if res, err := client.Do(req); err == nil {
			raw, err := io.ReadAll(res.Body)
			_ = res.Body.Close()
			isStream := to == "/v3/watch" || strings.Contains(to, "keepalive")
			mustBeJSON := err == nil && !isStream && res.StatusCode < 400
			if mustBeJSON && !json.Valid(bytes.TrimSpace(raw)) {
				t.Errorf("%s %q: no JSON: %q", to, body, raw)
			}
		}
		res, err := client.Get(url + "/version")
		if err != nil {
			t.Fatalf("after %s %q the server is gone: %v", to, body, err)
		}
		_ = res.Body.Close()
	})
}
