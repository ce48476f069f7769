package etcdapi_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/quorate/quorate/internal/pki"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/etcdapi"
	"github.com/quorate/quorate/witness/kv"
)

// server is a running etcdapi.Server with a fake backend.
type server struct {
	testing.TB
	srv     *etcdapi.Server
	backend *fakeBackend
	addr    string
	stop    func() // stop ends Run and waits for it to return.
}

type option func(*etcdapi.Server)

// startServer runs a server on a loopback port until the test ends.
func startServer(t testing.TB, opts ...option) *server {
	t.Helper()
	l := must.Get(net.Listen("tcp", "127.0.0.1:0"))(t)
	addr := l.Addr().String()
	b := newFakeBackend("http://" + addr)
	s := &server{TB: t, backend: b, addr: addr, srv: &etcdapi.Server{
		Listener: l, Backend: b, Log: slog.New(slog.DiscardHandler),
	}}
	for _, o := range opts {
		o(s.srv)
	}
	s.stop = must.Run(t, s.srv.Run)
	go b.expireLeases(t.Context())
	return s
}

// startWithClient starts a server, and returns it with an etcd client and a context for calls.
func startWithClient(t *testing.T, opts ...option) (*server, *clientv3.Client, context.Context) {
	s := startServer(t, opts...)
	return s, s.newClient(), ctxOf(t)
}

// putRepeatedly writes the key "a" the given number of times, directly to the backend.
func (s *server) putRepeatedly(times int) {
	for range times {
		must.Get(s.backend.Txn(s.Context(), kv.PutTxn(kv.PutRequest{Key: []byte("a")})))(s)
	}
}

// wantError returns a function that checks that a call failed with the given error. Use it like
// must.Get: wantError(call())(t, want).
func wantError[T any](_ T, err error) func(*testing.T, error) {
	return func(t *testing.T, want error) {
		t.Helper()
		if !errors.Is(err, want) {
			t.Fatalf("%v, want %v", err, want)
		}
	}
}

// doHTTP sends a request and returns the response and its body. header lists names and values in
// pairs, and pairs with an empty string are skipped.
func (s *server) doHTTP(
	transport http.RoundTripper, method, url, body string, header ...string,
) (*http.Response, string) {
	s.Helper()
	req := must.Get(http.NewRequest(method, url, strings.NewReader(body)))(s)
	for pair := range slices.Chunk(header, 2) {
		if !slices.Contains(pair, "") {
			req.Header.Set(pair[0], pair[1])
		}
	}
	res := must.Get((&http.Client{Transport: transport, Timeout: time.Minute}).Do(req))(s)
	defer res.Body.Close()
	return res, string(must.Get(io.ReadAll(res.Body))(s))
}

// postWithToken sends a JSON request with a token in the header that Patroni uses. It returns the
// status code and the body.
func (s *server) postWithToken(token, path, body string) (int, string) {
	s.Helper()
	res, text := s.doHTTP(nil, "POST", "http://"+s.addr+path, body, "authorization", token)
	return res.StatusCode, text
}

// newClient returns an etcd client for the server, which is closed when the test ends.
func (s *server) newClient(change ...func(*clientv3.Config)) *clientv3.Client {
	s.Helper()
	cfg := clientv3.Config{Endpoints: []string{s.addr}, DialTimeout: 10 * time.Second, Logger: zap.NewNop()}
	for _, c := range change {
		c(&cfg)
	}
	c := must.Get(clientv3.New(cfg))(s)
	s.Cleanup(func() { _ = c.Close() })
	return c
}

// object is a decoded JSON object.
type object = map[string]any

// postJSON sends a JSON request, and returns the status code and the decoded response.
func (s *server) postJSON(path, body string) (int, object) {
	s.Helper()
	res, b := s.doHTTP(nil, "POST", "http://"+s.addr+path, body, "Content-Type", "application/json")
	var o object
	if err := json.Unmarshal([]byte(b), &o); err != nil {
		s.Fatalf("POST %s: %v in %s", path, err, b)
	}
	return res.StatusCode, o
}

// wantResponse sends a JSON request, and checks the status code and that the response equals the
// JSON in golden.
func (s *server) wantResponse(path, body string, code int, golden string) {
	s.Helper()
	gotCode, got := s.postJSON(path, body)
	var want object
	must.NoError(s, json.Unmarshal([]byte(golden), &want))
	if gotCode != code || !reflect.DeepEqual(got, want) {
		b, _ := json.Marshal(got)
		s.Fatalf("POST %s %s\n got %d %s\nwant %d %s", path, body, gotCode, b, code, golden)
	}
}

// ctxOf returns a context that ends after 30 s, or with the test.
func ctxOf(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	t.Cleanup(cancel)
	return ctx
}

// eventually polls until ok returns true, and fails the test after 30 s. The limit is generous,
// because the machine may be busy.
func eventually(t *testing.T, what string, ok func() bool) {
	t.Helper()
	for end := time.Now().Add(30 * time.Second); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		if ok() {
			return
		}
	}
	t.Fatalf("after 30 s still not: %s", what)
}

func withTimeout(d time.Duration) option { return func(s *etcdapi.Server) { s.Timeout = d } }

func withTLS(cfg *tls.Config) option { return func(s *etcdapi.Server) { s.TLS = cfg } }

func withProgressInterval(d time.Duration) option {
	return func(s *etcdapi.Server) { s.ProgressInterval = d }
}

func withAuthenticator(d etcdapi.Authenticator) option {
	return func(s *etcdapi.Server) { s.Authenticator = d }
}

// testCA is a certificate authority for loopback servers and for clients.
type testCA struct {
	pki.Issuer
	t    *testing.T
	pool *x509.CertPool
}

func newTestCA(t *testing.T) *testCA {
	issuer := must.Get(pki.NewIssuer(pkix.Name{CommonName: "test CA"}, nil, time.Hour, time.Now()))(t)
	a := &testCA{Issuer: issuer, t: t, pool: x509.NewCertPool()}
	a.pool.AddCert(a.Cert)
	return a
}

func (a *testCA) issueCert(name string) tls.Certificate {
	key := must.Get(pki.NewKey())(a.t)
	template := &x509.Certificate{Subject: pkix.Name{CommonName: name}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}}
	cert := must.Get(a.Issue(template, key.Public(), time.Hour, time.Now()))(a.t)
	return tls.Certificate{Certificate: [][]byte{cert.Raw}, PrivateKey: key}
}

func (a *testCA) serverTLSConfig(clients tls.ClientAuthType) *tls.Config {
	return &tls.Config{Certificates: []tls.Certificate{a.issueCert("witness")}, ClientCAs: a.pool, ClientAuth: clients}
}

// startTLSServer starts a server with TLS, and returns it with the CA that its clients must trust.
func startTLSServer(t *testing.T) (*server, *testCA) {
	a := newTestCA(t)
	return startServer(t, withTLS(a.serverTLSConfig(tls.NoClientCert))), a
}
