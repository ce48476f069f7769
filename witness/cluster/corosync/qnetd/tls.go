package qnetd

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"sync/atomic"

	"github.com/quorate/quorate/internal/qnetd/wire"
)

// The modes of TLS.
const (
	TLSOff      = "off"
	TLSOn       = "on" // a client that never starts TLS is let in without a certificate
	TLSRequired = "required"
)

// TLS says how connections are protected. Config must have a certificate that is
// valid for "Qnetd Server", and ask for client certificates if CertRequired.
type TLS struct {
	Mode         string
	CertRequired bool // a client must show the certificate of its cluster
	Config       *tls.Config
}

// supported is what PREINIT_REPLY says, in plain text. It is the client that decides by it
// whether to start TLS; mayInit holds it to that.
func (t *TLS) supported() wire.TLS {
	switch t.Mode {
	case TLSRequired:
		return wire.TLSRequired
	case TLSOn:
		return wire.TLSSupported
	}
	return wire.TLSUnsupported
}

// finConn notes whether the end of the TCP connection was read. crypto/tls takes
// it for the end of the TLS connection, also without a close_notify.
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

// certificate checks that a client shows the certificate of its cluster: its
// chain was verified in the handshake, its common name is the cluster's.
//
// That proves the cluster and not the node: all nodes share the key, and any of them can
// claim the id of another.
func certificate(conn *tls.Conn, cluster string) error {
	state := conn.ConnectionState()
	// The verified chains, not the certificates: anybody can present one with the right
	// name.
	if len(state.VerifiedChains) == 0 {
		return errors.New("the client presented no certificate")
	}
	if name := state.PeerCertificates[0].Subject.CommonName; name != cluster {
		return errors.New("the client's certificate is for cluster " + name)
	}
	return nil
}
