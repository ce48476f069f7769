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

// accessRig is three witnessd on loopback addresses of their own, with TLS on all
// ports and the certificate of the first admin, or with all ports in clear.
type accessRig struct {
	*lab.WitnessCluster
	t     *testing.T
	clear bool
	ca    *pki.CA
	http  []string // host:port of each witness
	etcd  []string
	admin *caller
}

// newAccessRig starts one; more are lines for the configuration of each witness, with $IP for its address.
func newAccessRig(t *testing.T, clear bool, more ...string) *accessRig {
	t.Helper()
	ca := must.Get(pki.NewCA("lab", time.Hour, time.Now()))(t)
	identify := func(n *lab.Node) {
		key := must.Get(pki.NewKey())(t)
		cert := must.Get(ca.SignWitness(n.Name, []string{n.Host.IP()}, key.Public(), time.Hour, time.Now()))(t)
		must.NoError(t, pki.WriteIdentity(pki.NodeFiles(filepath.Join(n.Dir, "identity")), ca.Cert, cert, key))
	}
	config := "cluster: lab\ntiming: {heartbeat: 500ms}\n" + lab.EtcdConfig + strings.Join(more, "\n")
	r := &accessRig{WitnessCluster: lab.OpenLoopback(t).StartWitnesses(t, lab.WitnessOptions{Config: config, TLS: !clear, Prepare: identify}), t: t, clear: clear, ca: ca}
	r.http, r.etcd = r.Addrs(lab.HTTPPort), r.Addrs(lab.EtcdPort)
	name := ""
	if r.admin = r.caller(); !clear {
		name = "admin"
		r.admin = r.certified(name)
	}
	r.eventually("the first admin", func() error {
		for i := range r.http {
			var who api.CallerBody
			if code, raw := r.admin.at(i).call("GET", "/v1/access/me", "", &who); code != 200 || who.Caller.Name != name || who.ReadOnly {
				return fmt.Errorf("%d %s", code, raw)
			}
		}
		return nil
	})
	return r
}

func (r *accessRig) eventually(what string, check func() error) {
	r.t.Helper()
	lab.Wait(r.t, lab.DefaultTimeout, what, func(context.Context) error { return check() })
}

// caller is somebody who asks the first witness, or another one.
type caller struct {
	r      *accessRig
	server string
	client *http.Client
	tls    *tls.Config
	token  string
}

// url returns the URL of a port.
func (r *accessRig) url(address string) string {
	if r.clear {
		return "http://" + address
	}
	return "https://" + address
}

// caller returns somebody with these certificates.
func (r *accessRig) caller(certs ...tls.Certificate) *caller {
	pool := x509.NewCertPool()
	pool.AddCert(r.ca.Cert)
	cfg := &tls.Config{RootCAs: pool, Certificates: certs}
	return &caller{r: r, server: r.http[0], tls: cfg, client: &http.Client{Timeout: time.Minute, Transport: &http.Transport{TLSClientConfig: cfg, MaxIdleConnsPerHost: 100}}}
}

// certified returns somebody with a certificate of the cluster's authority.
func (r *accessRig) certified(name string) *caller {
	return r.signed(func(key crypto.PublicKey) (*x509.Certificate, error) {
		return r.ca.SignPrincipal(name, key, time.Hour, time.Now())
	})
}

// machine returns somebody with the certificate of a witness.
func (r *accessRig) machine(name string) *caller {
	return r.signed(func(key crypto.PublicKey) (*x509.Certificate, error) {
		return r.ca.SignWitness(name, []string{"127.0.0.1"}, key, time.Hour, time.Now())
	})
}

func (r *accessRig) signed(sign func(crypto.PublicKey) (*x509.Certificate, error)) *caller {
	r.t.Helper()
	return r.caller(certificate(r.t, sign))
}

// certificate makes a key, and has it signed.
func certificate(t *testing.T, sign func(crypto.PublicKey) (*x509.Certificate, error)) tls.Certificate {
	key := must.Get(pki.NewKey())(t)
	return tls.Certificate{Certificate: [][]byte{must.Get(sign(key.Public()))(t).Raw}, PrivateKey: key}
}

// with returns somebody with a token.
func (r *accessRig) with(token string) *caller {
	c := r.caller()
	c.token = token
	return c
}

func (c *caller) at(i int) *caller {
	other := *c
	other.server = c.r.http[i]
	return &other
}

func (c *caller) call(method, path, body string, out any) (int, string) {
	c.r.t.Helper()
	code, text, err := lab.APIClient{Client: c.client, Token: c.token}.Call(c.r.t.Context(), method, c.r.url(c.server)+path, body, out)
	if code == 0 {
		return 0, err.Error()
	}
	if err != nil && out != nil {
		c.r.t.Fatalf("%s: %v: %s", path, err, text)
	}
	return code, text
}

// answers returns an error unless the answer has this status.
func (c *caller) answers(status int, method, path, body string, out any) error {
	c.r.t.Helper()
	code, text := c.call(method, path, body, out)
	return lab.ErrorUnless(code == status, fmt.Sprint(code, " ", text))
}

// want calls and expects a status and, in an error, a rule.
func (c *caller) want(status int, rule, method, path, body string) {
	c.r.t.Helper()
	code, raw := c.call(method, path, body, nil)
	var e httpapi.Error
	_ = json.Unmarshal([]byte(raw), &e) // an answer without a rule has none
	if code != status || e.Rule != rule {
		c.r.t.Errorf("%s %s %s: %d %s, want %d %s", method, path, body, code, raw, status, rule)
	}
}

// principal declares somebody and returns a token of theirs.
func (r *accessRig) principal(name, kind, owner string, roles ...api.Grant) string {
	r.t.Helper()
	order := must.Get(json.Marshal(api.PrincipalRequest{Kind: kind, Owner: owner, Roles: roles, Reason: "test"}))(r.t)
	r.admin.want(200, "", "PUT", "/v1/access/principals/"+name, string(order))
	return r.token(name)
}

func (r *accessRig) token(name string) string {
	r.t.Helper()
	var out api.TokenBody
	must.NoError(r.t, r.admin.answers(200, "POST", "/v1/access/principals/"+name+"/tokens", `{"description":"test"}`, &out))
	return out.Token
}

// keys opens the etcd API of the first witness; user may be empty.
func (c *caller) keys(user string) (*clientv3.Client, error) {
	c.r.t.Helper()
	cfg := clientv3.Config{
		Endpoints: []string{c.r.url(c.r.etcd[0])}, TLS: c.tls, Username: user, Password: c.token, DialTimeout: 10 * time.Second, Logger: zap.NewNop(),
	}
	if c.r.clear {
		cfg.TLS = nil
	}
	client, err := clientv3.New(cfg)
	if err == nil {
		c.r.t.Cleanup(func() { _ = client.Close() })
	}
	return client, err
}

func short(t *testing.T) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	t.Cleanup(cancel)
	return ctx
}

// raw opens a TLS connection to the first witness.
func (c *caller) raw() net.Conn {
	c.r.t.Helper()
	conn := must.Get(tls.Dial("tcp", c.server, c.tls))(c.r.t)
	c.r.t.Cleanup(func() { _ = conn.Close() })
	return conn
}
