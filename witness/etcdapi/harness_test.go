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

// server is a running Server.
type server struct {
	testing.TB
	srv  *etcdapi.Server
	b    *backend
	addr string
	stop func() // ends Run and waits for it
}

type option func(*etcdapi.Server)

func start(t testing.TB, opts ...option) *server {
	t.Helper()
	l := must.Get(net.Listen("tcp", "127.0.0.1:0"))(t)
	addr := l.Addr().String()
	b := newBackend("http://" + addr)
	s := &server{TB: t, b: b, addr: addr, srv: &etcdapi.Server{
		Listener: l, Backend: b, Log: slog.New(slog.DiscardHandler),
	}}
	for _, o := range opts {
		o(s.srv)
	}
	s.stop = must.Run(t, s.srv.Run)
	go b.expire(t.Context())
	return s
}

// open starts a server and gives it a client of etcd's library.
func open(t *testing.T, opts ...option) (*server, *clientv3.Client, context.Context) {
	s := start(t, opts...)
	return s, s.client(), ctxOf(t)
}

// fill writes the key "a" so many times, behind the API's back.
func (s *server) fill(times int) {
	for range times {
		must.Get(s.b.Txn(s.Context(), kv.PutTxn(kv.PutRequest{Key: []byte("a")})))(s)
	}
}

// refused wants a call to end with an error of etcd's, in the manner of must.Get.
func refused[T any](_ T, err error) func(*testing.T, error) {
	return func(t *testing.T, want error) {
		t.Helper()
		if !errors.Is(err, want) {
			t.Fatalf("%v, want %v", err, want)
		}
	}
}

// fetch returns an answer, and its body.
func (s *server) fetch(over http.RoundTripper, method, url, body string, header ...string) (*http.Response, string) {
	s.Helper()
	req := must.Get(http.NewRequest(method, url, strings.NewReader(body)))(s)
	for pair := range slices.Chunk(header, 2) {
		if !slices.Contains(pair, "") {
			req.Header.Set(pair[0], pair[1])
		}
	}
	res := must.Get((&http.Client{Transport: over, Timeout: time.Minute}).Do(req))(s)
	defer res.Body.Close()
	return res, string(must.Get(io.ReadAll(res.Body))(s))
}

// call is a JSON request with a token as Patroni sends it.
func (s *server) call(token, path, body string) (int, string) {
	s.Helper()
	res, text := s.fetch(nil, "POST", "http://"+s.addr+path, body, "authorization", token)
	return res.StatusCode, text
}

func (s *server) client(change ...func(*clientv3.Config)) *clientv3.Client {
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

func (s *server) post(path, body string) (int, object) {
	s.Helper()
	res, b := s.fetch(nil, "POST", "http://"+s.addr+path, body, "Content-Type", "application/json")
	var o object
	if err := json.Unmarshal([]byte(b), &o); err != nil {
		s.Fatalf("POST %s: %v in %s", path, err, b)
	}
	return res.StatusCode, o
}

// want posts and compares the decoded reply with the golden one.
func (s *server) want(path, body string, code int, golden string) {
	s.Helper()
	gotCode, got := s.post(path, body)
	var want object
	must.NoError(s, json.Unmarshal([]byte(golden), &want))
	if gotCode != code || !reflect.DeepEqual(got, want) {
		b, _ := json.Marshal(got)
		s.Fatalf("POST %s %s\n got %d %s\nwant %d %s", path, body, gotCode, b, code, golden)
	}
}

func ctxOf(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	t.Cleanup(cancel)
	return ctx
}

// eventually waits for a condition on a machine that may be busy.
func eventually(t *testing.T, what string, ok func() bool) {
	t.Helper()
	for end := time.Now().Add(30 * time.Second); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		if ok() {
			return
		}
	}
	t.Fatalf("after 30 s still not: %s", what)
}

func timeout(d time.Duration) option { return func(s *etcdapi.Server) { s.Timeout = d } }

func withTLS(cfg *tls.Config) option { return func(s *etcdapi.Server) { s.TLS = cfg } }

func every(d time.Duration) option { return func(s *etcdapi.Server) { s.ProgressInterval = d } }

func directory(d etcdapi.Authenticator) option {
	return func(s *etcdapi.Server) { s.Authenticator = d }
}

// authority signs for servers on loopback, and for clients.
type authority struct {
	pki.Issuer
	t    *testing.T
	pool *x509.CertPool
}

func newAuthority(t *testing.T) *authority {
	a := &authority{must.Get(pki.NewIssuer(pkix.Name{CommonName: "test CA"}, nil, time.Hour, time.Now()))(t), t, x509.NewCertPool()}
	a.pool.AddCert(a.Cert)
	return a
}

func (a *authority) issue(name string) tls.Certificate {
	key := must.Get(pki.NewKey())(a.t)
	template := &x509.Certificate{Subject: pkix.Name{CommonName: name}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}}
	cert := must.Get(a.Issue(template, key.Public(), time.Hour, time.Now()))(a.t)
	return tls.Certificate{Certificate: [][]byte{cert.Raw}, PrivateKey: key}
}

func (a *authority) server(clients tls.ClientAuthType) *tls.Config {
	return &tls.Config{Certificates: []tls.Certificate{a.issue("witness")}, ClientCAs: a.pool, ClientAuth: clients}
}

// secure starts a server with TLS, and returns whom its clients believe.
func secure(t *testing.T) (*server, *authority) {
	a := newAuthority(t)
	return start(t, withTLS(a.server(tls.NoClientCert))), a
}
