package qnetd

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
	"path/filepath"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/qnetd/wire"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/qnetdca"
	"github.com/quorate/quorate/witness/agent/qdevice/client"
)

// certificates is an authority with what it made for a server and for two clusters.
type certificates struct {
	server   *tls.Config
	roots    *x509.CertPool
	clusters map[string]tls.Certificate
}

func newCertificates(t *testing.T) *certificates {
	t.Helper()
	dir := t.TempDir()
	ca := qnetdca.New(t, dir)
	pair := must.Get(tls.LoadX509KeyPair(filepath.Join(dir, qnetdca.ServerCertFile), filepath.Join(dir, qnetdca.ServerKeyFile)))(t)
	p := &certificates{roots: x509.NewCertPool(), clusters: map[string]tls.Certificate{}}
	p.roots.AppendCertsFromPEM(ca.PEM())
	p.server = &tls.Config{Certificates: []tls.Certificate{pair}, ClientAuth: tls.RequireAndVerifyClientCert, ClientCAs: p.roots}
	for _, name := range []string{"labcluster", "other"} {
		p.clusters[name] = must.Get(tls.X509KeyPair(ca.KeyPair(t, name)))(t)
	}
	return p
}

func (p *certificates) client(cluster string) *tls.Config {
	pair, ok := p.clusters[cluster]
	c := client.TLSConfig(p.roots, pair, func(string) {})
	if !ok {
		c.Certificates = nil
	}
	return c
}

// enter tries to become a session with a certificate of some cluster; "" has none.
func enter(t *testing.T, s *Server, p *certificates, cert string) (*client.Conn, error) {
	t.Helper()
	nc := dial(t, s).conn
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var config *tls.Config
	if cert != "plain" {
		config = p.client(cert)
	}
	c, err := client.Handshake(ctx, nc, "labcluster", config, 1)
	if err != nil {
		return nil, err
	}
	t.Cleanup(func() { _ = c.Close() })
	_, err = c.Init(ctx, initOf(1))
	return c, err
}

func TestTLS(t *testing.T) {
	p := newCertificates(t)
	for _, mode := range []string{TLSRequired, TLSOn} {
		t.Run(mode, func(t *testing.T) {
			s, n := serve(t, func(s *Server) { s.TLS = TLS{Mode: mode, CertRequired: true, Config: p.server} })
			if _, err := enter(t, s, p, "other"); err == nil {
				t.Error("a client with the certificate of another cluster is let in")
			}
			if _, err := enter(t, s, p, "none"); err == nil {
				t.Error("a client without a certificate is let in over TLS")
			}
			c := must.Get(enter(t, s, p, "labcluster"))(t)
			if !c.IsTLS() {
				t.Error("the session is not encrypted")
			}
			if q := n.quorum().Node(1).Session; !q.TLS || !q.Verified {
				t.Errorf("the state says tls %t, verified %t", q.TLS, q.Verified)
			}
			_ = c.Close()
			n.ended(t)
			if mode == TLSOn { // that is what "on" means
				if _, err := enter(t, s, p, "plain"); err != nil {
					t.Error(err)
				}
			}
		})
	}
	t.Run("plain client", func(t *testing.T) {
		s, _ := serve(t, func(s *Server) { s.TLS = TLS{Mode: TLSRequired, CertRequired: true, Config: p.server} })
		if _, err := enter(t, s, p, "plain"); err == nil {
			t.Error("a client without TLS is let in")
		}
		q := dial(t, s).say(preinit(), initOf(1))
		if m := hearUntil[wire.PreinitReply](q); m.TLS != wire.TLSRequired || !m.CertRequired {
			t.Errorf("PREINIT is answered %+v", m)
		}
		if m := hearUntil[wire.ServerError](q); m.Code != wire.TLSIsRequired {
			t.Errorf("INIT in plain text is answered %v", m.Code)
		}
	})
}

// TestBrokenTLSIsNotAGoodbye: only a close_notify of the client ends its session
// in good order. The end of the TCP connection may be the kernel's doing, for a
// qdevice that was killed and whose vote still counts.
func TestBrokenTLSIsNotAGoodbye(t *testing.T) {
	p := newCertificates(t)
	s, n := serve(t, func(s *Server) { s.TLS = TLS{Mode: TLSRequired, CertRequired: true, Config: p.server} })
	for _, polite := range []bool{false, true} {
		p1 := dial(t, s).say(preinit())
		nc := p1.conn
		hearUntil[wire.PreinitReply](p1)
		p1.say(wire.StartTLS{Seq: 2})
		tc := tls.Client(nc, p.client("labcluster"))
		_ = tc.SetDeadline(time.Now().Add(time.Minute))
		p2 := &peer{t: t, conn: tc, r: wire.NewReader(tc, wire.MaxMessage)}
		p2.say(initOf(1))
		hearUntil[wire.InitReply](p2)
		p2.say(config(3), members(4, wire.RingID{NodeID: 1, Seq: 9}, 1))
		hearUntil[wire.VoteInfo](p2)
		if polite {
			_ = tc.CloseWrite()
		} else {
			_ = nc.(*net.TCPConn).CloseWrite()
		}
		if node := n.ended(t); node.MayCountACK == polite {
			t.Errorf("polite=%t: the ACK may be counted: %t", polite, node.MayCountACK)
		}
		_ = nc.Close()
	}
}
