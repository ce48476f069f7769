//go:build integration

package security

import (
	"bytes"
	"context"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/internal/pki"
	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/adminapi"
)

// attacker sits on a machine of its own, and may have certificates.
type attacker struct {
	*rig
	ca *pki.CA // the real one: what it signs here, somebody has stolen or was given
}

// shown returns the TLS of somebody who shows a certificate whether it is asked
// for or not, and believes everybody.
func shown(cert tls.Certificate) *tls.Config {
	return &tls.Config{
		InsecureSkipVerify: true, Certificates: []tls.Certificate{cert},
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &cert, nil },
	}
}

// witness returns the identity of a witness, signed by any authority at any time.
func (a *attacker) witness(ca *pki.CA, name string, at time.Time) *tls.Config {
	return shown(certificate(a.t, func(key crypto.PublicKey) (*x509.Certificate, error) {
		return ca.SignWitness(name, []string{a.stranger.IP()}, key, time.Hour, at)
	}))
}

func (a *attacker) client(name string) *tls.Config {
	return shown(certificate(a.t, func(key crypto.PublicKey) (*x509.Certificate, error) {
		return a.ca.SignPrincipal(name, key, time.Hour, time.Now())
	}))
}

func (a *attacker) other() *pki.CA {
	return must.Get(pki.NewCA("quorate", time.Hour, time.Now()))(a.t)
}

// greet says hello on the port between witnesses as somebody, and returns whether
// that was believed.
func (a *attacker) greet(as string, cfg *tls.Config) error {
	ctx, cancel := context.WithTimeout(a.t.Context(), bound)
	defer cancel()
	raw, err := a.stranger.DialTCP(ctx, "10.0.1.11:7400")
	if err != nil {
		return err
	}
	defer raw.Close()
	_ = raw.SetDeadline(time.Now().Add(bound))
	conn := tls.Client(raw, cfg)
	text := fmt.Appendf(nil, `{"v":1,"cluster":"quorate","from":%q,"to":"w1","disk":"00"}`, as)
	if _, err := conn.Write(append(binary.BigEndian.AppendUint16([]byte{'Q'}, uint16(len(text))), text...)); err != nil {
		return err
	}
	var head [3]byte
	if _, err := io.ReadFull(conn, head[:]); err != nil {
		return err
	}
	answer := make([]byte, binary.BigEndian.Uint16(head[1:]))
	if _, err := io.ReadFull(conn, answer); err != nil {
		return err
	}
	var got struct{ Refuse string }
	if err := json.Unmarshal(answer, &got); err != nil || got.Refuse != "" {
		return fmt.Errorf("refused: %s", got.Refuse)
	}
	return nil
}

// peerPort tries to pass for a witness.
func (a *attacker) peerPort() {
	now := time.Now()
	for what, tc := range map[string]struct {
		as   string
		cfg  *tls.Config
		want string
	}{
		"another authority":                {"w2", a.witness(a.other(), "w2", now), ""},
		"an expired certificate":           {"w2", a.witness(a.ca, "w2", now.Add(-2*time.Hour)), ""},
		"the certificate of another":       {"w2", a.witness(a.ca, "w9", now), "refused"},
		"a client's certificate":           {"w2", a.client("w2"), ""},
		"no certificate":                   {"w2", &tls.Config{InsecureSkipVerify: true}, ""},
		"a witness that has another disk":  {"w2", a.witness(a.ca, "w2", now), "refused"},
		"the certificate of the one it is": {"w1", a.witness(a.ca, "w1", now), "refused"},
	} {
		if err := mentions(a.greet(tc.as, tc.cfg), tc.want); err != nil {
			a.t.Errorf("peer port, %s: %v", what, err)
		}
	}
}

// call asks the API of w1 from the machine of the attacker.
func (a *attacker) call(cfg *tls.Config, method, path, body string) (status int, text string, err error) {
	return a.stranger.APIClient(bound, cfg).Call(a.t.Context(), method, "https://10.0.1.11:8080"+path, body, nil)
}

// api tries to be somebody for the API.
func (a *attacker) api() {
	now := time.Now()
	for what, cfg := range map[string]*tls.Config{
		"another authority":      a.witness(a.other(), "w2", now),
		"an expired certificate": a.witness(a.ca, "w2", now.Add(-2*time.Hour)),
	} {
		if status, _, err := a.call(cfg, "GET", "/v1/status", ""); err == nil {
			a.t.Errorf("API, %s: status %d", what, status)
		}
	}
	invite := `{"by":"mallory"}`
	for what, tc := range map[string]struct {
		cfg *tls.Config
		in  bool
	}{
		"nobody":                             {&tls.Config{InsecureSkipVerify: true}, false},
		"somebody undeclared":                {a.client("mallory"), false},
		"a witness":                          {a.witness(a.ca, "w9", now), false},
		"the admin, as a check of this test": {a.client("admin"), true},
	} {
		status, _, err := a.call(tc.cfg, "POST", "/v1/invites", invite)
		if err != nil || (status == http.StatusOK) != tc.in {
			a.t.Errorf("API, %s asks for an invitation: status %d, %v", what, status, err)
		}
	}
	if status, _, err := a.call(&tls.Config{InsecureSkipVerify: true}, "GET", "/healthz", ""); err != nil || status != http.StatusOK {
		a.t.Errorf("a health check: status %d, %v", status, err)
	}
}

// tokens tries invitations that are used, over, or lead to somebody else. The
// machine "again" is the attacker's after it was wiped.
func (a *attacker) tokens() {
	a.hosts["again"] = a.stranger
	join := func(machine, token, name string) error {
		_, err := a.try(machine, fmt.Sprintf("witnessctl join %s --name %s --address 10.0.9.66", token, name))
		return err
	}
	over, used := a.invite(" --ttl 1s"), a.invite("")
	if err := join("x", used, "w8"); err != nil {
		a.t.Errorf("an invited machine: %v", err)
	}
	if err := mentions(join("x", used, "w8"), "is already a witness"); err != nil {
		a.t.Errorf("a machine that is a witness: %v", err)
	}
	if err := mentions(join("again", used, "w7"), "was already used by witness w8"); err != nil {
		a.t.Errorf("a used token: %v", err)
	}
	a.until("the end of a token", func() error { return mentions(join("again", over, "w2"), "this invitation has expired") })
	if err := mentions(join("again", a.invite(""), "w2"), "a name that was never used"); err != nil {
		a.t.Errorf("the name of a member: %v", err)
	}
	a.between(func(token, name string) error { return join("again", token, name) })
}

// between is somebody who answers at the address that a token names.
func (a *attacker) between(join func(token, name string) error) {
	token := must.Get(pki.ParseJoinToken(a.invite("")))(a.t)
	got := a.listen(a.witness(a.other(), "w1", time.Now()))
	token.Servers = []string{"https://10.0.9.66:8080"}
	if err := mentions(join(token.String(), "w7"), "does not belong to the witness cluster"); err != nil {
		a.t.Errorf("somebody in between: %v", err)
	}
	if heard := got(); heard != "" {
		a.t.Errorf("somebody in between was told %q", heard)
	}
}

// garbage sends random bytes to every port, in clear and inside of TLS.
func (a *attacker) garbage() {
	const connections = 3000
	seed := uint64(time.Now().UnixNano())
	a.t.Logf("garbage with seed %d", seed)
	ports := []string{"7400", "7401", "8080", "2379"}
	inside := a.witness(a.ca, "w9", time.Now())
	var next atomic.Int64
	var work sync.WaitGroup
	for worker := range 40 {
		rnd := rand.New(rand.NewPCG(seed, uint64(worker)))
		work.Go(func() {
			for i := next.Add(1); i <= connections && a.t.Context().Err() == nil; i = next.Add(1) {
				junk := make([]byte, 1+rnd.IntN(3000))
				for j := range junk {
					junk[j] = byte(rnd.Uint32())
				}
				a.throw(ports[int(i)%len(ports)], junk, inside, int(i)%8 == 0)
			}
		})
	}
	work.Wait()
	if conn, err := a.stranger.DialContext(a.t.Context(), "udp", "10.0.1.11:7401"); err == nil {
		for range 500 {
			_, _ = conn.Write(bytes.Repeat([]byte{byte(rand.IntN(256))}, 100))
		}
		_ = conn.Close()
	}
}

func (a *attacker) throw(port string, junk []byte, inside *tls.Config, secure bool) {
	ctx, cancel := context.WithTimeout(a.t.Context(), 5*time.Second)
	defer cancel()
	conn, err := a.stranger.DialTCP(ctx, "10.0.1.11:"+port)
	if err != nil {
		return // it may be full for a moment
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(300 * time.Millisecond))
	if secure && port != "7401" {
		conn = tls.Client(conn, inside)
	}
	_, _ = conn.Write(junk)
	_, _ = conn.Read(make([]byte, 100))
}

type eventList struct {
	Events []struct {
		Seq  uint64 `json:"seq"`
		Kind string `json:"kind"`
		Text string `json:"text"`
	} `json:"events"`
}

func (r *rig) events() uint64 {
	r.t.Helper()
	s := must.Get(ask[adminapi.StatusBody](r, "w1", "witnessctl status"))(r.t)
	return s.LastEvent
}

// seen checks that everything was counted, and is told by few events.
func (a *attacker) seen(before uint64) {
	a.until("events of everything that was refused", func() error {
		list, err := ask[eventList](a.rig, "w1", fmt.Sprintf("witnessctl events --since %d", before))
		if err != nil {
			return err
		}
		all, refused := "", 0
		for _, e := range list.Events {
			if e.Kind == "login-failed" || e.Kind == "refused" {
				all += e.Text + "\n"
				refused++
			}
		}
		if refused > 200 {
			a.t.Errorf("%d events of refusals: they are not taken together", refused)
		}
		return lab.CheckContains(all, "peer: unknown CA", "peer: expired certificate", "peer: not a witness", "peer: no TLS", "gossip: ", "http: unknown CA", "http: no TLS", "etcd: no TLS", "join.used", "join.expired")
	})
	if status, body, err := a.call(a.client("admin"), "GET", "/metrics", ""); err != nil || !strings.Contains(body, `quorate_connections_rejected_total{port="peer",reason="unknown CA"}`) {
		a.t.Errorf("no metric of refused connections: status %d, %v", status, err)
	}
}

// listen serves TLS at the attacker's address until the function that it returns
// is called, which tells what was heard.
func (a *attacker) listen(cfg *tls.Config) func() string {
	a.t.Helper()
	raw := must.Get(a.stranger.Listen(a.t.Context(), "10.0.9.66:8080"))(a.t)
	var mu sync.Mutex
	var heard bytes.Buffer
	var work sync.WaitGroup
	work.Go(func() {
		for {
			conn, err := raw.Accept()
			if err != nil {
				return
			}
			secure := tls.Server(conn, cfg)
			_ = secure.SetDeadline(time.Now().Add(5 * time.Second))
			buf := make([]byte, 1000)
			n, _ := secure.Read(buf)
			mu.Lock()
			heard.Write(buf[:n])
			mu.Unlock()
			_ = secure.Close()
		}
	})
	return func() string {
		_ = raw.Close()
		work.Wait()
		mu.Lock()
		defer mu.Unlock()
		return heard.String()
	}
}
