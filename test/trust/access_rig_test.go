//go:build integration

package trust

import (
	"bytes"
	"context"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"quorate/test/lab"
	"quorate/witness"
	"quorate/witness/httpapi"
	"quorate/witness/member/pki"
)

// accessLimit is how long a condition may take on a loaded machine.
const accessLimit = 2 * time.Minute

// accessRig is three witnessd on loopback addresses of their own, with TLS on all
// ports and the certificate of the first admin, or with all ports in clear.
type accessRig struct {
	t     *testing.T
	clear bool
	ca    *pki.Authority
	http  []string // host:port of each witness
	etcd  []string
	admin *caller
	pids  []int
}

// accessNet keeps the addresses of rigs apart.
var accessNet atomic.Int32

// newAccessRig starts one; more are lines for the configuration of each witness, with $IP for its address.
func newAccessRig(t *testing.T, clear bool, more ...string) *accessRig {
	t.Helper()
	ca, err := pki.NewAuthority("lab", time.Hour, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	daemon := lab.Build(t, "cmd/witnessd")
	r := &accessRig{t: t, clear: clear, ca: ca}
	n := accessNet.Add(1)
	var peers []string
	ip := func(i int) string { return fmt.Sprintf("127.88.%d.%d", n, i) }
	for i := 1; i <= 3; i++ {
		peers = append(peers, fmt.Sprintf("w%d: %q", i, ip(i)+":7400"))
	}
	for i := 1; i <= 3; i++ {
		r.http, r.etcd = append(r.http, ip(i)+":8080"), append(r.etcd, ip(i)+":2379")
		r.start(daemon, fmt.Sprintf("w%d", i), ip(i), strings.Join(peers, ", "), more)
	}
	name := ""
	if r.admin = r.caller(); !clear {
		name = "admin"
		r.admin = r.certified(name)
	}
	r.eventually("the first admin", func() error {
		for i := range r.http {
			var who httpapi.WhoBody
			if code, raw := r.admin.at(i).call("GET", "/v1/access/me", "", &who); code != 200 || who.Who.Name != name || who.ReadOnly {
				return fmt.Errorf("%d %s", code, raw)
			}
		}
		return nil
	})
	return r
}

func (r *accessRig) start(daemon, name, ip, peers string, more []string) {
	r.t.Helper()
	dir := r.t.TempDir()
	key, err := pki.NewKey()
	if err != nil {
		r.t.Fatal(err)
	}
	cert, err := r.ca.SignWitness(name, []string{ip}, key.Public(), time.Hour, time.Now())
	if err != nil {
		r.t.Fatal(err)
	}
	if err := pki.WriteIdentity(pki.NodeFiles(filepath.Join(dir, "identity")), r.ca.Cert, cert, key); err != nil {
		r.t.Fatal(err)
	}
	config := filepath.Join(dir, "witnessd.yaml")
	text := fmt.Sprintf("node: %s\ncluster: lab\ndata: data\npeers: {%s}\npeer: {listen: \"%s:7400\"}\netcd: {listen: \"%s:2379\"}\nhttp: {listen: \"%s:8080\"}\ntiming: {heartbeat: 500ms}\n", name, peers, ip, ip, ip)
	if r.clear {
		text += "clear: [peer, http, etcd]\n"
	}
	text += strings.ReplaceAll(strings.Join(more, "\n"), "$IP", ip)
	if err := os.WriteFile(config, []byte(text), 0o600); err != nil {
		r.t.Fatal(err)
	}
	var log bytes.Buffer
	cmd := exec.Command(daemon, "--config", config)
	cmd.Stdout, cmd.Stderr = &log, &log
	if err := cmd.Start(); err != nil {
		r.t.Fatal(err)
	}
	r.pids = append(r.pids, cmd.Process.Pid)
	r.t.Cleanup(func() {
		_ = cmd.Process.Signal(syscall.SIGTERM)
		late := time.AfterFunc(20*time.Second, func() { _ = cmd.Process.Kill() })
		_ = cmd.Wait()
		late.Stop()
		if r.t.Failed() {
			r.t.Logf("%s:\n%s", name, log.Bytes()[max(0, log.Len()-4000):])
		}
	})
}

func (r *accessRig) eventually(what string, check func() error) {
	r.t.Helper()
	end := time.Now().Add(accessLimit)
	for {
		err := check()
		if err == nil {
			return
		}
		if time.Now().After(end) {
			r.t.Fatalf("%s: %v", what, err)
		}
		time.Sleep(50 * time.Millisecond)
	}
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
	key, err := pki.NewKey()
	if err != nil {
		r.t.Fatal(err)
	}
	cert, err := sign(key.Public())
	if err != nil {
		r.t.Fatal(err)
	}
	return r.caller(tls.Certificate{Certificate: [][]byte{cert.Raw}, PrivateKey: key})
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
	req, err := http.NewRequest(method, c.r.url(c.server)+path, strings.NewReader(body))
	if err != nil {
		c.r.t.Fatal(err)
	}
	if c.token != "" {
		req.Header.Set("Authorization", "Bearer "+c.token)
	}
	if body != "" {
		req.Header.Set("Content-Type", "application/json")
	}
	res, err := c.client.Do(req)
	if err != nil {
		return 0, err.Error()
	}
	defer res.Body.Close()
	raw, _ := io.ReadAll(res.Body)
	if out != nil && res.StatusCode/100 == 2 {
		if err := json.Unmarshal(raw, out); err != nil {
			c.r.t.Fatalf("%s: %v: %s", path, err, raw)
		}
	}
	return res.StatusCode, string(raw)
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
func (r *accessRig) principal(name, kind, owner string, roles ...witness.Grant) string {
	r.t.Helper()
	order, err := json.Marshal(httpapi.PrincipalOrder{Kind: kind, Owner: owner, Roles: roles, Reason: "test"})
	if err != nil {
		r.t.Fatal(err)
	}
	r.admin.want(200, "", "PUT", "/v1/access/principals/"+name, string(order))
	return r.token(name)
}

func (r *accessRig) token(name string) string {
	r.t.Helper()
	var out httpapi.TokenBody
	if code, raw := r.admin.call("POST", "/v1/access/principals/"+name+"/tokens", `{"text":"test"}`, &out); code != 200 {
		r.t.Fatalf("%d %s", code, raw)
	}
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
	conn, err := tls.Dial("tcp", c.server, c.tls)
	if err != nil {
		c.r.t.Fatal(err)
	}
	c.r.t.Cleanup(func() { _ = conn.Close() })
	return conn
}
