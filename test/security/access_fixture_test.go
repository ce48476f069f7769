//go:build integration

package security

import (
	"context"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/quorate/quorate/internal/pki"
	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/httpapi"
)

// accessFixture is three witnesses, each on its own loopback address. Either all ports use TLS and
// the first admin has a client certificate, or all ports are unencrypted.
type accessFixture struct {
	*lab.WitnessCluster
	t         *testing.T
	plaintext bool
	ca        *pki.CA
	httpAddrs []string // httpAddrs and etcdAddrs hold the host:port of each witness.
	etcdAddrs []string
	admin     *caller
}

// newAccessFixture starts the witnesses, and waits until each of them accepts the admin. The lines
// of extraConfig are added to the configuration of each witness, with $IP for its address.
func newAccessFixture(t *testing.T, plaintext bool, extraConfig ...string) *accessFixture {
	t.Helper()
	ca := must.Get(pki.NewCA("lab", time.Hour, time.Now()))(t)
	identify := func(n *lab.Node) {
		key := must.Get(pki.NewKey())(t)
		cert := must.Get(ca.SignWitness(n.Name, []string{n.Host.IP()}, key.Public(), time.Hour, time.Now()))(t)
		must.NoError(t, pki.WriteIdentity(pki.NodeFiles(filepath.Join(n.Dir, "identity")), ca.Cert, cert, key))
	}
	config := "cluster: lab\ntiming: {heartbeat: 500ms}\n" + lab.EtcdConfig + strings.Join(extraConfig, "\n")
	r := &accessFixture{
		WitnessCluster: lab.OpenLoopback(t).StartWitnesses(t, lab.WitnessOptions{
			Config:  config,
			TLS:     !plaintext,
			Prepare: identify,
		}),
		t:         t,
		plaintext: plaintext,
		ca:        ca,
	}
	r.httpAddrs = r.Addrs(lab.HTTPPort)
	r.etcdAddrs = r.Addrs(lab.EtcdPort)
	name := ""
	r.admin = r.newCaller()
	if !plaintext {
		name = "admin"
		r.admin = r.callerWithCert(name)
	}
	r.eventually("the first admin", func() error {
		for i := range r.httpAddrs {
			var me api.CallerBody
			code, raw := r.admin.atWitness(i).call("GET", "/v1/access/me", "", &me)
			if code != 200 || me.Caller.Name != name || me.ReadOnly {
				return fmt.Errorf("%d %s", code, raw)
			}
		}
		return nil
	})
	return r
}

// eventually waits until check returns nil, and ends the test after a timeout.
func (r *accessFixture) eventually(what string, check func() error) {
	r.t.Helper()
	lab.Wait(r.t, lab.DefaultTimeout, what, func(context.Context) error { return check() })
}

// caller is an API client with one set of credentials. It calls the first witness by default.
type caller struct {
	fixture *accessFixture
	server  string
	client  *http.Client
	tls     *tls.Config
	token   string
}

// baseURL returns the URL for a host:port, with the scheme that the witnesses use.
func (r *accessFixture) baseURL(address string) string {
	if r.plaintext {
		return "http://" + address
	}
	return "https://" + address
}

// newCaller returns a client that presents the given certificates. Without any, the client is
// unauthenticated.
func (r *accessFixture) newCaller(certs ...tls.Certificate) *caller {
	pool := x509.NewCertPool()
	pool.AddCert(r.ca.Cert)
	cfg := &tls.Config{RootCAs: pool, Certificates: certs}
	return &caller{
		fixture: r,
		server:  r.httpAddrs[0],
		tls:     cfg,
		client: &http.Client{
			Timeout:   time.Minute,
			Transport: &http.Transport{TLSClientConfig: cfg, MaxIdleConnsPerHost: 100},
		},
	}
}

// callerWithCert returns a client with a certificate for the named principal from the witnesses'
// CA.
func (r *accessFixture) callerWithCert(name string) *caller {
	return r.callerSignedBy(func(key crypto.PublicKey) (*x509.Certificate, error) {
		return r.ca.SignPrincipal(name, key, time.Hour, time.Now())
	})
}

// callerWithWitnessCert returns a client with a certificate for the named witness.
func (r *accessFixture) callerWithWitnessCert(name string) *caller {
	return r.callerSignedBy(func(key crypto.PublicKey) (*x509.Certificate, error) {
		return r.ca.SignWitness(name, []string{"127.0.0.1"}, key, time.Hour, time.Now())
	})
}

func (r *accessFixture) callerSignedBy(sign func(crypto.PublicKey) (*x509.Certificate, error)) *caller {
	r.t.Helper()
	return r.newCaller(newCertificate(r.t, sign))
}

// newCertificate generates a key, and returns it with the certificate that sign issues for it.
func newCertificate(t *testing.T, sign func(crypto.PublicKey) (*x509.Certificate, error)) tls.Certificate {
	key := must.Get(pki.NewKey())(t)
	return tls.Certificate{Certificate: [][]byte{must.Get(sign(key.Public()))(t).Raw}, PrivateKey: key}
}

// callerWithToken returns a client that authenticates with a bearer token.
func (r *accessFixture) callerWithToken(token string) *caller {
	c := r.newCaller()
	c.token = token
	return c
}

// atWitness returns a copy of the client that sends its HTTP requests to witness i.
func (c *caller) atWitness(i int) *caller {
	other := *c
	other.server = c.fixture.httpAddrs[i]
	return &other
}

// call sends an HTTP request, decodes the response into out unless out is nil, and returns the
// status and the body. If there is no response, it returns 0 and the error text.
func (c *caller) call(method, path, body string, out any) (int, string) {
	c.fixture.t.Helper()
	code, text, err := lab.APIClient{Client: c.client, Token: c.token}.Call(c.fixture.t.Context(), method,
		c.fixture.baseURL(c.server)+path, body, out)
	if code == 0 {
		return 0, err.Error()
	}
	if err != nil && out != nil {
		c.fixture.t.Fatalf("%s: %v: %s", path, err, text)
	}
	return code, text
}

// checkStatus sends a request, and returns an error unless the response has the given status.
func (c *caller) checkStatus(status int, method, path, body string, out any) error {
	c.fixture.t.Helper()
	code, text := c.call(method, path, body, out)
	return lab.ErrorUnless(code == status, fmt.Sprint(code, " ", text))
}

// expectResponse sends a request, and fails the test unless the response has the given status and
// names the given rule. The rule identifies the reason for a refusal, and is otherwise empty.
func (c *caller) expectResponse(status int, rule, method, path, body string) {
	c.fixture.t.Helper()
	code, raw := c.call(method, path, body, nil)
	var e httpapi.Error
	_ = json.Unmarshal([]byte(raw), &e) // If the body is not an error, the rule stays empty.
	if code != status || e.Rule != rule {
		c.fixture.t.Errorf("%s %s %s: %d %s, want %d %s", method, path, body, code, raw, status, rule)
	}
}

// createPrincipal creates a user or a service account, and returns a token for it.
func (r *accessFixture) createPrincipal(name, kind, owner string, roles ...api.Grant) string {
	r.t.Helper()
	request := must.Get(json.Marshal(api.PrincipalRequest{Kind: kind, Owner: owner, Roles: roles, Reason: "test"}))(r.t)
	r.admin.expectResponse(200, "", "PUT", "/v1/access/principals/"+name, string(request))
	return r.createToken(name)
}

func (r *accessFixture) createToken(name string) string {
	r.t.Helper()
	var out api.TokenBody
	must.NoError(r.t,
		r.admin.checkStatus(200, "POST", "/v1/access/principals/"+name+"/tokens", `{"description":"test"}`, &out))
	return out.Token
}

// newEtcdClient connects to the etcd API of the first witness, with the caller's token as the
// password. The user name may be empty.
func (c *caller) newEtcdClient(user string) (*clientv3.Client, error) {
	c.fixture.t.Helper()
	cfg := clientv3.Config{
		Endpoints:   []string{c.fixture.baseURL(c.fixture.etcdAddrs[0])},
		TLS:         c.tls,
		Username:    user,
		Password:    c.token,
		DialTimeout: 10 * time.Second,
		Logger:      zap.NewNop(),
	}
	if c.fixture.plaintext {
		cfg.TLS = nil
	}
	client, err := clientv3.New(cfg)
	if err == nil {
		c.fixture.t.Cleanup(func() { _ = client.Close() })
	}
	return client, err
}

// shortContext returns a context that expires after 30 s.
func shortContext(t *testing.T) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	t.Cleanup(cancel)
	return ctx
}

// dialTLS opens a TLS connection to the caller's witness. It is closed when the test ends.
func (c *caller) dialTLS() net.Conn {
	c.fixture.t.Helper()
	conn := must.Get(tls.Dial("tcp", c.server, c.tls))(c.fixture.t)
	c.fixture.t.Cleanup(func() { _ = conn.Close() })
	return conn
}
