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

// attacker attacks the witnesses from the untrusted host, with or without certificates.
type attacker struct {
	*fixture
	// ca is the real CA of the witnesses. A certificate that it signs here stands for one that was
	// stolen or legitimately issued.
	ca *pki.CA
}

// insecureTLSConfig returns a TLS configuration that presents cert whichever CA the peer asks for,
// and does not verify the peer.
func insecureTLSConfig(cert tls.Certificate) *tls.Config {
	return &tls.Config{
		InsecureSkipVerify: true, Certificates: []tls.Certificate{cert},
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &cert, nil },
	}
}

// witnessTLS returns a TLS configuration with a witness certificate that ca signed at the given
// time, and that is valid for an hour.
func (a *attacker) witnessTLS(ca *pki.CA, name string, at time.Time) *tls.Config {
	return insecureTLSConfig(newCertificate(a.t, func(key crypto.PublicKey) (*x509.Certificate, error) {
		return ca.SignWitness(name, []string{a.untrustedHost.IP()}, key, time.Hour, at)
	}))
}

// clientTLS returns a TLS configuration with a valid certificate for the named principal.
func (a *attacker) clientTLS(name string) *tls.Config {
	return insecureTLSConfig(newCertificate(a.t, func(key crypto.PublicKey) (*x509.Certificate, error) {
		return a.ca.SignPrincipal(name, key, time.Hour, time.Now())
	}))
}

// newForeignCA returns a CA that the witnesses do not trust.
func (a *attacker) newForeignCA() *pki.CA {
	return must.Get(pki.NewCA("quorate", time.Hour, time.Now()))(a.t)
}

// greetAsPeer sends the greeting of the witness named as to the peer port of w1. It returns nil if
// w1 accepts the greeting.
func (a *attacker) greetAsPeer(as string, cfg *tls.Config) error {
	ctx, cancel := context.WithTimeout(a.t.Context(), waitTimeout)
	defer cancel()
	raw, err := a.untrustedHost.DialTCP(ctx, "10.0.1.11:7400")
	if err != nil {
		return err
	}
	defer raw.Close()
	_ = raw.SetDeadline(time.Now().Add(waitTimeout))
	conn := tls.Client(raw, cfg)
	text := fmt.Appendf(nil, `{"v":2,"cluster":"quorate","from":%q,"to":"w1","disk":"00"}`, as)
	// A frame consists of a type byte, a 16-bit length and the JSON body.
	if _, err := conn.Write(append(binary.BigEndian.AppendUint16([]byte{'Q'}, uint16(len(text))), text...)); err !=
		nil {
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

// attackPeerPort tries to impersonate a witness with various certificates. Every attempt must fail.
func (a *attacker) attackPeerPort() {
	now := time.Now()
	for what, tc := range map[string]struct {
		as   string
		cfg  *tls.Config
		want string
	}{
		"another authority":                {"w2", a.witnessTLS(a.newForeignCA(), "w2", now), ""},
		"an expired certificate":           {"w2", a.witnessTLS(a.ca, "w2", now.Add(-2*time.Hour)), ""},
		"the certificate of another":       {"w2", a.witnessTLS(a.ca, "w9", now), "refused"},
		"a client's certificate":           {"w2", a.clientTLS("w2"), ""},
		"no certificate":                   {"w2", &tls.Config{InsecureSkipVerify: true}, ""},
		"a witness that has another disk":  {"w2", a.witnessTLS(a.ca, "w2", now), "refused"},
		"the certificate of the one it is": {"w1", a.witnessTLS(a.ca, "w1", now), "refused"},
	} {
		if err := checkErrorContains(a.greetAsPeer(tc.as, tc.cfg), tc.want); err != nil {
			a.t.Errorf("peer port, %s: %v", what, err)
		}
	}
}

// callAPI sends a request from the attacker's host to the HTTP API of w1.
func (a *attacker) callAPI(cfg *tls.Config, method, path, body string) (status int, text string, err error) {
	return a.untrustedHost.APIClient(waitTimeout, cfg).Call(a.t.Context(), method, "https://10.0.1.11:8080"+path, body,
		nil)
}

// attackAPI checks that the HTTP API rejects invalid certificates, and that only the admin can
// create an invitation.
func (a *attacker) attackAPI() {
	now := time.Now()
	for what, cfg := range map[string]*tls.Config{
		"another authority":      a.witnessTLS(a.newForeignCA(), "w2", now),
		"an expired certificate": a.witnessTLS(a.ca, "w2", now.Add(-2*time.Hour)),
	} {
		if status, _, err := a.callAPI(cfg, "GET", "/v1/status", ""); err == nil {
			a.t.Errorf("API, %s: status %d", what, status)
		}
	}
	invite := `{"by":"mallory"}`
	for what, tc := range map[string]struct {
		cfg     *tls.Config
		allowed bool
	}{
		"a client without a certificate":     {&tls.Config{InsecureSkipVerify: true}, false},
		"an unknown principal":               {a.clientTLS("mallory"), false},
		"a witness":                          {a.witnessTLS(a.ca, "w9", now), false},
		"the admin, as a check of this test": {a.clientTLS("admin"), true},
	} {
		status, _, err := a.callAPI(tc.cfg, "POST", "/v1/invites", invite)
		if err != nil || (status == http.StatusOK) != tc.allowed {
			a.t.Errorf("API: unexpected result when %s requests a join token: status %d, %v", what, status, err)
		}
	}
	if status, _, err := a.callAPI(&tls.Config{InsecureSkipVerify: true}, "GET", "/healthz", ""); err != nil ||
		status != http.StatusOK {
		a.t.Errorf("a health check: status %d, %v", status, err)
	}
}

// attackInvitations tries to join with invitations that are used, are expired, or lead to a
// different server. The machine "again" is the attacker's host with an empty disk.
func (a *attacker) attackInvitations() {
	a.hosts["again"] = a.untrustedHost
	join := func(machine, token, name string) error {
		_, err := a.tryCommand(machine, fmt.Sprintf("witnessctl join %s --name %s --address 10.0.9.66", token, name))
		return err
	}
	expired := a.createInvitation(" --ttl 1s")
	used := a.createInvitation("")
	if err := join("x", used, "w8"); err != nil {
		a.t.Errorf("an invited machine: %v", err)
	}
	if err := checkErrorContains(join("x", used, "w8"), "is already a witness"); err != nil {
		a.t.Errorf("a machine that is a witness: %v", err)
	}
	if err := checkErrorContains(join("again", used, "w7"), "was already used by witness w8"); err != nil {
		a.t.Errorf("a used token: %v", err)
	}
	a.eventually("the end of a token", func() error {
		return checkErrorContains(join("again", expired, "w2"), "this invitation has expired")
	})
	if err := checkErrorContains(join("again", a.createInvitation(""), "w2"), "a name that was never used"); err !=
		nil {
		a.t.Errorf("the name of a member: %v", err)
	}
	a.attackAsManInTheMiddle(func(token, name string) error { return join("again", token, name) })
}

// attackAsManInTheMiddle points an invitation to the attacker's own server. The joining machine
// must reject that server without sending it any data.
func (a *attacker) attackAsManInTheMiddle(join func(token, name string) error) {
	token := must.Get(pki.ParseJoinToken(a.createInvitation("")))(a.t)
	stopListening := a.startEavesdropper(a.witnessTLS(a.newForeignCA(), "w1", time.Now()))
	token.Servers = []string{"https://10.0.9.66:8080"}
	if err := checkErrorContains(join(token.String(), "w7"), "does not belong to the witness cluster"); err != nil {
		a.t.Errorf("the join through a man in the middle did not fail as expected: %v", err)
	}
	if heard := stopListening(); heard != "" {
		a.t.Errorf("the man in the middle received %q, want nothing", heard)
	}
}

// sendGarbageToAllPorts sends random bytes to every port of w1, over plain TCP, TLS and UDP.
func (a *attacker) sendGarbageToAllPorts() {
	const connections = 3000
	seed := uint64(time.Now().UnixNano())
	a.t.Logf("garbage with seed %d", seed)
	ports := []string{"7400", "7401", "8080", "2379"}
	tlsConfig := a.witnessTLS(a.ca, "w9", time.Now())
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
				a.sendGarbage(ports[int(i)%len(ports)], junk, tlsConfig, int(i)%8 == 0)
			}
		})
	}
	work.Wait()
	if conn, err := a.untrustedHost.DialContext(a.t.Context(), "udp", "10.0.1.11:7401"); err == nil {
		for range 500 {
			_, _ = conn.Write(bytes.Repeat([]byte{byte(rand.IntN(256))}, 100))
		}
		_ = conn.Close()
	}
}

// sendGarbage writes junk to one port of w1, and ignores the response. The gossip port, 7401, never
// gets TLS.
func (a *attacker) sendGarbage(port string, junk []byte, tlsConfig *tls.Config, useTLS bool) {
	ctx, cancel := context.WithTimeout(a.t.Context(), 5*time.Second)
	defer cancel()
	conn, err := a.untrustedHost.DialTCP(ctx, "10.0.1.11:"+port)
	if err != nil {
		return // The port may be at its connection limit for a moment.
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(300 * time.Millisecond))
	if useTLS && port != "7401" {
		conn = tls.Client(conn, tlsConfig)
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

// lastEventSeq returns the sequence number of the newest event on w1.
func (r *fixture) lastEventSeq() uint64 {
	r.t.Helper()
	s := must.Get(runJSON[adminapi.StatusBody](r, "w1", "witnessctl status"))(r.t)
	return s.LastEvent
}

// checkAttacksWereRecorded checks that the events after the sequence number before mention every
// kind of attack, that they aggregate the refusals, and that a metric counts the connections.
func (a *attacker) checkAttacksWereRecorded(before uint64) {
	a.eventually("events of everything that was refused", func() error {
		list, err := runJSON[eventList](a.fixture, "w1", fmt.Sprintf("witnessctl events --since %d", before))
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
		const peer = "witness-to-witness port failed "
		return lab.CheckContains(all, peer+"(unknown CA)", peer+"(expired certificate)", peer+"(not a witness)",
			peer+"(no TLS)", "gossip port failed", "HTTP API port failed (unknown CA)",
			"HTTP API port failed (no TLS)", "etcd port failed (no TLS)", "join.used", "join.expired")
	})
	const metric = `quorate_connections_rejected_total{port="peer",reason="unknown CA"}`
	status, body, err := a.callAPI(a.clientTLS("admin"), "GET", "/metrics", "")
	if err != nil || !strings.Contains(body, metric) {
		a.t.Errorf("no metric of refused connections: status %d, %v", status, err)
	}
}

// startEavesdropper serves TLS at the attacker's address. The returned function stops the server,
// and returns the data that it received.
func (a *attacker) startEavesdropper(cfg *tls.Config) func() string {
	a.t.Helper()
	raw := must.Get(a.untrustedHost.Listen(a.t.Context(), "10.0.9.66:8080"))(a.t)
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
