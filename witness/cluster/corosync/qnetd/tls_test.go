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

// certificates holds a test CA and the certificates that it issued for a server and two clusters.
type certificates struct {
	server   *tls.Config
	roots    *x509.CertPool
	clusters map[string]tls.Certificate
}

func newCertificates(t *testing.T) *certificates {
	t.Helper()
	dir := t.TempDir()
	ca := qnetdca.New(t, dir)
	pair := must.Get(tls.LoadX509KeyPair(filepath.Join(dir, qnetdca.ServerCertFile),
		filepath.Join(dir, qnetdca.ServerKeyFile)))(t)
	p := &certificates{roots: x509.NewCertPool(), clusters: map[string]tls.Certificate{}}
	p.roots.AppendCertsFromPEM(ca.PEM())
	p.server = &tls.Config{
		Certificates: []tls.Certificate{pair},
		ClientAuth:   tls.RequireAndVerifyClientCert,
		ClientCAs:    p.roots,
	}
	for _, name := range []string{"labcluster", "other"} {
		p.clusters[name] = must.Get(tls.X509KeyPair(ca.KeyPair(t, name)))(t)
	}
	return p
}

// clientConfig returns a TLS configuration with the certificate of a cluster. For an unknown
// cluster, the configuration has no certificate.
func (p *certificates) clientConfig(cluster string) *tls.Config {
	pair, ok := p.clusters[cluster]
	c := client.TLSConfig(p.roots, pair, func(string) {})
	if !ok {
		c.Certificates = nil
	}
	return c
}

// connectWithCert tries to start a session for "labcluster" with the certificate of the cluster
// cert. An unknown name uses TLS without a certificate, and "plain" uses no TLS.
func connectWithCert(t *testing.T, s *Server, p *certificates, cert string) (*client.Conn, error) {
	t.Helper()
	nc := dialServer(t, s).conn
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var config *tls.Config
	if cert != "plain" {
		config = p.clientConfig(cert)
	}
	c, err := client.Handshake(ctx, nc, "labcluster", config, 1)
	if err != nil {
		return nil, err
	}
	t.Cleanup(func() { _ = c.Close() })
	_, err = c.Init(ctx, initMessage(1))
	return c, err
}

func TestTLS(t *testing.T) {
	p := newCertificates(t)
	for _, mode := range []string{TLSRequired, TLSOn} {
		t.Run(mode, func(t *testing.T) {
			s, n := startServer(t, func(s *Server) { s.TLS = TLS{Mode: mode, CertRequired: true, Config: p.server} })
			if _, err := connectWithCert(t, s, p, "other"); err == nil {
				t.Error("a client with the certificate of another cluster is let in")
			}
			if _, err := connectWithCert(t, s, p, "none"); err == nil {
				t.Error("a client without a certificate is let in over TLS")
			}
			c := must.Get(connectWithCert(t, s, p, "labcluster"))(t)
			if !c.IsTLS() {
				t.Error("the session is not encrypted")
			}
			if q := n.quorumState().Node(1).Session; !q.TLS || !q.Verified {
				t.Errorf("the session has tls=%t and verified=%t, want both true", q.TLS, q.Verified)
			}
			_ = c.Close()
			n.waitForSessionEnd(t)
			if mode == TLSOn { // This mode makes TLS optional.
				if _, err := connectWithCert(t, s, p, "plain"); err != nil {
					t.Error(err)
				}
			}
		})
	}
	t.Run("plain client", func(t *testing.T) {
		s, _ := startServer(t, func(s *Server) { s.TLS = TLS{Mode: TLSRequired, CertRequired: true, Config: p.server} })
		if _, err := connectWithCert(t, s, p, "plain"); err == nil {
			t.Error("a client without TLS is let in")
		}
		q := dialServer(t, s).send(preinitMessage(), initMessage(1))
		if m := receiveUntil[wire.PreinitReply](q); m.TLS != wire.TLSRequired || !m.CertRequired {
			t.Errorf("PREINIT is answered %+v", m)
		}
		if m := receiveUntil[wire.ServerError](q); m.Code != wire.TLSIsRequired {
			t.Errorf("INIT in plain text is answered %v", m.Code)
		}
	})
}

// TestOnlyCloseNotifyEndsASessionGracefully checks that only a TLS close_notify ends a session
// gracefully. The kernel also closes the TCP connection of a killed qdevice, whose vote still
// counts.
func TestOnlyCloseNotifyEndsASessionGracefully(t *testing.T) {
	p := newCertificates(t)
	s, n := startServer(t, func(s *Server) { s.TLS = TLS{Mode: TLSRequired, CertRequired: true, Config: p.server} })
	for _, graceful := range []bool{false, true} {
		p1 := dialServer(t, s).send(preinitMessage())
		nc := p1.conn
		receiveUntil[wire.PreinitReply](p1)
		p1.send(wire.StartTLS{Seq: 2})
		tc := tls.Client(nc, p.clientConfig("labcluster"))
		_ = tc.SetDeadline(time.Now().Add(time.Minute))
		p2 := &testClient{t: t, conn: tc, r: wire.NewReader(tc, wire.MaxMessage)}
		p2.send(initMessage(1))
		receiveUntil[wire.InitReply](p2)
		p2.send(configList(3), membershipList(4, wire.RingID{NodeID: 1, Seq: 9}, 1))
		receiveUntil[wire.VoteInfo](p2)
		if graceful {
			_ = tc.CloseWrite()
		} else {
			_ = nc.(*net.TCPConn).CloseWrite()
		}
		if node := n.waitForSessionEnd(t); node.MayCountACK == graceful {
			t.Errorf("polite=%t: the ACK may be counted: %t", graceful, node.MayCountACK)
		}
		_ = nc.Close()
	}
}
