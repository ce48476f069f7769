package qnetd

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"sync/atomic"

	"github.com/quorate/quorate/internal/qnetd/wire"
)

// These are the values of TLS.Mode.
const (
	TLSOff      = "off"
	TLSOn       = "on" // TLSOn also admits a client that never starts TLS, without a certificate.
	TLSRequired = "required"
)

// TLS configures the encryption of connections. Config must have a certificate that is valid for
// the name "Qnetd Server", and must request client certificates if CertRequired is set.
type TLS struct {
	Mode         string
	CertRequired bool // CertRequired makes each client present the certificate of its cluster.
	Config       *tls.Config
}

// wireMode returns the TLS mode to announce in the unencrypted PREINIT_REPLY. The client uses it to
// decide whether to start TLS, and checkInitAllowed enforces the mode.
func (t *TLS) wireMode() wire.TLS {
	switch t.Mode {
	case TLSRequired:
		return wire.TLSRequired
	case TLSOn:
		return wire.TLSSupported
	}
	return wire.TLSUnsupported
}

// finConn records whether a read has reached the end of the TCP connection. Package crypto/tls
// reports that as a normal end even without a close_notify, so it cannot distinguish a killed
// client from a graceful shutdown.
type finConn struct {
	net.Conn
	fin atomic.Bool
}

// Read implements net.Conn.
func (c *finConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if errors.Is(err, io.EOF) {
		c.fin.Store(true)
	}
	return n, err
}

// checkClientCert returns an error unless the client presented a certificate whose chain was
// verified in the handshake and whose common name is the cluster's name.
//
// This authenticates the cluster but not the node. All nodes share the key, and any of them can
// claim the ID of another.
func checkClientCert(conn *tls.Conn, cluster string) error {
	state := conn.ConnectionState()
	// Only a verified chain counts, because any client can present a certificate with the right
	// name.
	if len(state.VerifiedChains) == 0 {
		return errors.New("the client presented no certificate")
	}
	if name := state.PeerCertificates[0].Subject.CommonName; name != cluster {
		return errors.New("the client's certificate is for cluster " + name)
	}
	return nil
}
