package dnsfailover

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"math/big"
	"net"
	"os"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/quorate/quorate/test/must"
)

// testCertificate returns a server configuration with a self-signed certificate, and a pool that
// trusts it.
func testCertificate(t *testing.T) (*tls.Config, *x509.CertPool) {
	t.Helper()
	key := must.Get(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))(t)
	template := &x509.Certificate{
		SerialNumber:          big.NewInt(1),
		Subject:               pkix.Name{CommonName: "ns1.example.test"},
		DNSNames:              []string{"ns1.example.test"},
		NotBefore:             time.Now().Add(-time.Hour),
		NotAfter:              time.Now().Add(time.Hour),
		IsCA:                  true,
		BasicConstraintsValid: true,
		KeyUsage:              x509.KeyUsageDigitalSignature | x509.KeyUsageCertSign,
	}
	der := must.Get(x509.CreateCertificate(rand.Reader, template, template, key.Public(), key))(t)
	cert := must.Get(x509.ParseCertificate(der))(t)
	pool := x509.NewCertPool()
	pool.AddCert(cert)
	return &tls.Config{
		Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}},
		NextProtos:   []string{"dot"},
	}, pool
}

func TestDNSOverTLS(t *testing.T) {
	server, pool := testCertificate(t)
	s := runServer(t, Config{
		Source:         benchSource(t),
		TLSAddrs:       []string{"127.0.0.1:0"},
		TLS:            server,
		TCPIdleTimeout: 300 * time.Millisecond,
	})
	addr := s.TLSAddrs()[0].String()
	client := &dns.Client{
		Net:       "tcp-tls",
		Timeout:   testTimeout,
		TLSConfig: &tls.Config{RootCAs: pool, ServerName: "ns1.example.test", NextProtos: []string{"dot"}},
	}
	reply, _, err := client.Exchange(testCase{question: "big.example.test. TXT"}.buildQuery(t), addr)
	if err != nil || len(reply.Answer) != 20 || reply.Truncated {
		t.Fatalf("%v, %v", reply, err)
	}
	// A client that sends no handshake, or an invalid one, is disconnected without affecting
	// others.
	for _, sends := range []string{"", "\x00\x00", "GET / HTTP/1.0\r\n\r\n"} {
		conn, err := net.Dial("tcp", addr)
		must.NoError(t, err)
		must.Get(conn.Write([]byte(sends)))(t)
		_ = conn.SetReadDeadline(time.Now().Add(testTimeout))
		for buf := make([]byte, 512); err == nil; {
			_, err = conn.Read(buf)
		}
		if errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("after %q the connection stays open", sends)
		}
		conn.Close()
	}
	if reply, _, err := client.Exchange(testCase{question: "example.test. SOA"}.buildQuery(t), addr); err != nil ||
		len(reply.Answer) != 1 {
		t.Errorf("afterwards: %v, %v", reply, err)
	}
	if _, err := NewServer(Config{
		Source:   benchSource(t),
		Addrs:    []string{"127.0.0.1:0"},
		TLSAddrs: []string{"127.0.0.1:0"},
	}); err == nil {
		t.Error("TLS without a certificate was accepted")
	}
}
