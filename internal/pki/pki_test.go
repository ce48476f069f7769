package pki

import (
	"crypto"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/connlimit"
	"github.com/quorate/quorate/test/must"
)

func newTestCA(t *testing.T, cluster string) *CA {
	t.Helper()
	return must.Get(NewCA(cluster, CALifetime, time.Now()))(t)
}

// newWitnessIdentity issues a witness certificate, and stores the identity in a new directory.
func newWitnessIdentity(t *testing.T, ca *CA, name string, lifetime time.Duration, now time.Time) *Identity {
	t.Helper()
	key := must.Get(NewKey())(t)
	cert := must.Get(ca.SignWitness(name, []string{"127.0.0.1"}, key.Public(), lifetime, now))(t)
	return writeAndOpenIdentity(t, ca, cert, key)
}

func writeAndOpenIdentity(t *testing.T, ca *CA, cert *x509.Certificate, key crypto.Signer) *Identity {
	t.Helper()
	files := NodeFiles(filepath.Join(t.TempDir(), "identity"))
	must.NoError(t, WriteIdentity(files, ca.Cert, cert, key))
	return must.Get(OpenIdentity(files))(t)
}

func newPrincipalIdentity(t *testing.T, ca *CA, name string) *Identity {
	t.Helper()
	key := must.Get(NewKey())(t)
	cert := must.Get(ca.SignPrincipal(name, key.Public(), ClientCertLifetime, time.Now()))(t)
	return writeAndOpenIdentity(t, ca, cert, key)
}

// runHandshake connects a client to a server over a real socket, and returns the error of each
// side.
func runHandshake(t *testing.T, server, client *tls.Config) (serverErr, clientErr error) {
	t.Helper()
	ln := must.Get(net.Listen("tcp", "127.0.0.1:0"))(t)
	defer ln.Close()
	done := make(chan error, 1)
	go func() {
		raw, err := ln.Accept()
		if err == nil {
			conn := tls.Server(raw, server)
			_ = conn.SetDeadline(time.Now().Add(20 * time.Second))
			if err = conn.Handshake(); err == nil {
				_, err = conn.Write([]byte("x"))
			}
			_ = conn.Close()
		}
		done <- err
	}()
	raw := must.Get(net.Dial("tcp", ln.Addr().String()))(t)
	defer raw.Close()
	conn := tls.Client(raw, client)
	_ = conn.SetDeadline(time.Now().Add(20 * time.Second))
	if clientErr = conn.Handshake(); clientErr == nil {
		_, clientErr = conn.Read(make([]byte, 1)) // In TLS 1.3, a rejection arrives after the handshake.
	}
	_ = raw.Close()
	return <-done, clientErr
}

func withServerName(cfg *tls.Config, name string) *tls.Config {
	cfg = cfg.Clone()
	cfg.ServerName = name
	return cfg
}

func TestOnlyWitnessesTalkToWitnesses(t *testing.T) {
	ca, now := newTestCA(t, "quorate"), time.Now()
	a, b := newWitnessIdentity(t, ca, "a", WitnessCertLifetime, now), newWitnessIdentity(t, ca, "b",
		WitnessCertLifetime, now)
	if s, c := runHandshake(t, a.PeerTLSConfig(), withServerName(b.PeerTLSConfig(), "a")); s != nil || c != nil {
		t.Fatalf("two witnesses: %v, %v", s, c)
	}
	if s, c := runHandshake(t, a.PeerTLSConfig(), withServerName(b.PeerTLSConfig(), "c")); s == nil || c == nil {
		t.Error("a passes for c")
	}
	other := newTestCA(t, "quorate")
	otherCluster := newTestCA(t, "elsewhere")
	for what, id := range map[string]*Identity{
		"a client":                     newPrincipalIdentity(t, ca, "admin"),
		"a client called as a witness": newPrincipalIdentity(t, ca, "b"),
		"another authority":            newWitnessIdentity(t, other, "b", WitnessCertLifetime, now),
		"an expired certificate":       newWitnessIdentity(t, ca, "b", time.Hour, now.Add(-2*time.Hour)),
		"another cluster":              newWitnessIdentity(t, otherCluster, "b", WitnessCertLifetime, now),
	} {
		mine := id.PeerTLSConfig()
		mine.RootCAs = a.Current().Pool // An attacker is free to trust any CA.
		mine.VerifyConnection = nil
		if s, c := runHandshake(t, a.PeerTLSConfig(), withServerName(mine, "a")); s == nil || c == nil {
			t.Errorf("%s gets in as a client: %v, %v", what, s, c)
		}
		mine.ClientAuth = tls.NoClientCert
		if _, c := runHandshake(t, mine, withServerName(a.PeerTLSConfig(), "b")); c == nil {
			t.Errorf("%s gets in as a server", what)
		}
	}
	if s, _ := runHandshake(t, a.PeerTLSConfig(), &tls.Config{
		RootCAs:    a.Current().Pool,
		ServerName: "127.0.0.1",
	}); s == nil {
		t.Error("a client without a certificate was accepted on the peer port")
	}
}

// TestWitnessOfAnotherClusterWithSameCA checks that the cluster name in the certificate
// decides when the trusted CAs cover two clusters, as a company CA may.
func TestWitnessOfAnotherClusterWithSameCA(t *testing.T) {
	x, y := newTestCA(t, "x"), newTestCA(t, "y")
	a := newWitnessIdentity(t, x, "a", WitnessCertLifetime, time.Now())
	b := newWitnessIdentity(t, y, "b", WitnessCertLifetime, time.Now())
	both := append(x.PEM(), y.PEM()...)
	must.NoError(t, ReplaceFile(a.Files().CA, both, 0o644))
	mine := b.PeerTLSConfig()
	mine.RootCAs, mine.VerifyConnection = a.Current().Pool, nil
	if s, _ := runHandshake(t, a.PeerTLSConfig(), withServerName(mine, "a")); s == nil ||
		!strings.Contains(s.Error(), `cluster "y", not to "x"`) {
		t.Errorf("a witness of cluster y: %v", s)
	}
}

func TestPrincipalOf(t *testing.T) {
	ca := newTestCA(t, "quorate")
	c, kind, name, ok := PrincipalOf(newPrincipalIdentity(t, ca, "admin").Current().Leaf)
	isAdmin := kind == KindPrincipal && name == "admin"
	if !ok || c != "quorate" || !isAdmin {
		t.Error(c, kind, name, ok)
	}
	c, kind, name, ok = PrincipalOf(newWitnessIdentity(t, ca, "w1", WitnessCertLifetime, time.Now()).Current().Leaf)
	isW1 := kind == KindWitness && name == "w1"
	if !ok || c != "quorate" || !isW1 {
		t.Error(c, kind, name, ok)
	}
	if _, _, _, ok := PrincipalOf(ca.Cert); ok {
		t.Error("the CA certificate was accepted as a principal")
	}
	for _, bad := range []string{"", "a/b", "..", "-x", "a b", "a\x00", strings.Repeat("a", 64)} {
		if _, err := ca.SignPrincipal(bad, ca.key.Public(), time.Hour, time.Now()); err == nil {
			t.Errorf("%q is a name", bad)
		}
	}
}

// TestRenewalInPlace checks that the next connection uses a renewed certificate, and that
// incompletely written files are never used.
func TestRenewalInPlace(t *testing.T) {
	ca, now := newTestCA(t, "quorate"), time.Now()
	a, b := newWitnessIdentity(t, ca, "a", time.Hour, now), newWitnessIdentity(t, ca, "b", WitnessCertLifetime, now)
	old := a.Current().Leaf
	if at := RenewAt(old); at.Sub(now) < 39*time.Minute || at.Sub(now) > 41*time.Minute {
		t.Errorf("an hour is renewed after %s", at.Sub(now))
	}
	fresh := must.Get(ca.Renew(old, now.Add(40*time.Minute)))(t)
	must.NoError(t, ReplaceFile(a.Files().Cert, EncodeCert(fresh.Raw), 0o644))
	got := a.Current().Leaf
	hasSameNames := got.DNSNames[0] == old.DNSNames[0] && len(got.IPAddresses) == 1
	if !got.Equal(fresh) || Lifetime(got) != Lifetime(old) || !hasSameNames {
		t.Errorf("renewed: %v until %s", got.DNSNames, got.NotAfter)
	}
	must.WriteFile(t, a.Files().Key, "half a k")
	if !a.Current().Leaf.Equal(fresh) || a.ReloadError() == nil {
		t.Error("want the previous certificate and a reload error after a partial key was written")
	}
	if s, c := runHandshake(t, a.ServerTLSConfig(), withServerName(b.ClientTLSConfig(), "127.0.0.1")); s != nil ||
		c != nil {
		t.Errorf("the old identity does not work any more: %v, %v", s, c)
	}
}

func TestCheckWitness(t *testing.T) {
	ca := newTestCA(t, "quorate")
	m := newWitnessIdentity(t, ca, "a", WitnessCertLifetime, time.Now()).Current()
	if err := m.CheckWitness("quorate", "a", time.Now()); err != nil {
		t.Error(err)
	}
	err := newPrincipalIdentity(t, ca, "a").Current().CheckWitness("quorate", "a", time.Now())
	for _, want := range []string{"quorate://quorate/witness/a", "not valid for a TLS server"} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("nothing about %q in %v", want, err)
		}
	}
}

func TestToken(t *testing.T) {
	ca := newTestCA(t, "quorate")
	token := must.Get(NewJoinToken(ca.Cert, []string{"https://10.0.1.11:8080", "https://[fd00::1]:8080"}))(t)
	got := must.Get(ParseJoinToken(" " + token.String() + "\n"))(t)
	hasSameTime := !got.Issued.IsZero() && got.Issued.Equal(token.Issued)
	hasSameServers := len(got.Servers) == 2 && got.Servers[1] == token.Servers[1]
	hasSameKeys := got.SecretHash() == token.SecretHash() && got.CAFingerprint == sha256.Sum256(ca.Cert.Raw)
	if !hasSameTime || !hasSameServers || !hasSameKeys {
		t.Errorf("%+v", got)
	}
	for _, bad := range []string{
		"", "qj1.", "qj1.AAAA", "qj2" + token.String()[3:], token.String()[:60], "qj1.!!!", token.String() + "x",
	} {
		if _, err := ParseJoinToken(bad); err == nil {
			t.Errorf("%q is a token", bad)
		}
	}
}

// TestPinnedCAFingerprint checks that a client that knows only the CA fingerprint completes a
// handshake with a witness of that CA and with no other server.
func TestPinnedCAFingerprint(t *testing.T) {
	ca := newTestCA(t, "quorate")
	token := must.Get(NewJoinToken(ca.Cert, []string{"https://x"}))(t)
	var found *x509.Certificate
	pinned := PinnedTLSConfig(token.CAFingerprint, func(c *x509.Certificate) { found = c })
	genuine := newWitnessIdentity(t, ca, "a", WitnessCertLifetime, time.Now()).ServerTLSConfig()
	if _, err := runHandshake(t, genuine, pinned); err != nil || found == nil || !found.Equal(ca.Cert) {
		t.Errorf("the witness itself: %v", err)
	}
	impostor := newWitnessIdentity(t, newTestCA(t, "quorate"), "a", WitnessCertLifetime, time.Now()).ServerTLSConfig()
	if _, err := runHandshake(t, impostor, pinned); !errors.Is(err, ErrCAMismatch) {
		t.Errorf("got %v for a man in the middle, want ErrCAMismatch", err)
	}
	// An attacker can include the real CA certificate in its chain, because that certificate is
	// public.
	liar := newWitnessIdentity(t, newTestCA(t, "quorate"), "a", WitnessCertLifetime, time.Now()).ServerTLSConfig()
	liar.GetConfigForClient = nil
	liar.Certificates[0].Certificate = append(liar.Certificates[0].Certificate[:1:1], ca.Cert.Raw)
	if _, err := runHandshake(t, liar, pinned); err == nil {
		t.Error("a man in the middle was accepted with a copy of the CA certificate")
	}
	client := newPrincipalIdentity(t, ca, "admin").ServerTLSConfig()
	client.GetConfigForClient = nil
	if _, err := runHandshake(t, client, pinned); err == nil {
		t.Error("a client passes for a witness")
	}
}

func FuzzParseToken(f *testing.F) {
	f.Add("qj1.AAAA")
	f.Fuzz(func(t *testing.T, text string) {
		token, err := ParseJoinToken(text)
		if err != nil {
			return
		}
		if again, err := ParseJoinToken(token.String()); err != nil || again.SecretHash() != token.SecretHash() {
			t.Errorf("%q is not read again: %v", text, err)
		}
	})
}

// TestListener checks that a client that opens many idle connections does not lock out other
// clients.
func TestListener(t *testing.T) {
	ca := newTestCA(t, "quorate")
	id := newWitnessIdentity(t, ca, "a", WitnessCertLifetime, time.Now())
	raw := must.Get(net.Listen("tcp", "127.0.0.1:0"))(t)
	reasons := make(chan string, 1000)
	limiter := &connlimit.Limiter{MaxUnauthenticated: 64, Handshakes: &connlimit.HandshakeScheduler{Concurrency: 1}}
	l := Listen(limiter.WrapListener(raw), id.ServerTLSConfig(), limiter.ServerHandshake,
		func(_ net.Addr, err error) { reasons <- HandshakeFailureReason(err) })
	served := make(chan struct{})
	go func() {
		defer close(served)
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			_, _ = c.Write([]byte("x"))
			_ = c.Close()
		}
	}()
	var silent []net.Conn
	for range 64 {
		silent = append(silent, must.Get(net.Dial("tcp", raw.Addr().String()))(t))
	}
	var dialer net.Dialer
	dialer.LocalAddr = &net.TCPAddr{IP: net.IPv4(127, 0, 0, 2)}
	c, err := tls.DialWithDialer(&dialer, "tcp", raw.Addr().String(), id.ClientTLSConfig())
	if err == nil {
		_, err = c.Read(make([]byte, 1))
		_ = c.Close()
	}
	if err != nil {
		t.Errorf("a client from elsewhere is shut out: %v", err)
	}
	silent = append(silent, must.Get(net.Dial("tcp", raw.Addr().String()))(t))
	if got := <-reasons; got != "too many connections" {
		t.Errorf("one too many is refused: %s", got)
	}
	for _, c := range silent {
		_ = c.Close()
	}
	if err := l.Close(); err != nil {
		t.Error(err)
	}
	<-served
}

func TestTokenTyposAndTruncationAreDetected(t *testing.T) {
	text := must.Get(NewJoinToken(newTestCA(t, "quorate").Cert, []string{
		"https://10.0.1.11:8080", "https://10.0.2.11:8080",
	}))(t).String()
	for i := len(tokenPrefix); i < len(text); i++ {
		damaged := []string{text[:i], text[:i] + text[i+1:]}
		for c := '!'; c <= '~'; c++ {
			damaged = append(damaged, text[:i]+string(c)+text[i+1:])
		}
		for _, bad := range damaged {
			if _, err := ParseJoinToken(bad); bad != text &&
				(err == nil || !strings.Contains(err.Error(), "incomplete or has a typo")) {
				t.Fatalf("%s: %v", bad, err)
			}
		}
	}
}
