package connlimit

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
)

// pipeFrom is one end of a net.Pipe with the address of a TCP client.
type pipeFrom struct {
	net.Conn
	remote net.Addr
}

func (c pipeFrom) RemoteAddr() net.Addr { return c.remote }

// slowHandshake describes a real TLS handshake whose steps take a long time on the server.
type slowHandshake struct {
	signTime, verifyTime time.Duration
	chainLength          int   // chainLength is the number of certificates that the client sends.
	verifyErr            error // verifyErr is the result of verifying them.
}

// start begins the handshake from a port of the configured address.
func (h slowHandshake) start(t *testing.T, f *handshakeFixture, port int) {
	public, private, err := ed25519.GenerateKey(rand.Reader)
	must.NoError(t, err)
	template := &x509.Certificate{}
	der := must.Get(x509.CreateCertificate(rand.Reader, template, template, public, private))(t)
	serverConfig := &tls.Config{
		ClientAuth:             tls.RequireAnyClientCert,
		SessionTicketsDisabled: true,
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
			time.Sleep(h.signTime)
			return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: private}, nil
		},
		VerifyConnection: func(tls.ConnectionState) error {
			time.Sleep(h.verifyTime)
			return h.verifyErr
		},
	}
	chain := tls.Certificate{Certificate: slices.Repeat([][]byte{der}, h.chainLength), PrivateKey: private}
	serverEnd, clientEnd := net.Pipe()
	f.running.Go(func() {
		client := tls.Client(clientEnd, &tls.Config{InsecureSkipVerify: true, Certificates: []tls.Certificate{chain}})
		_, _ = client.Read(make([]byte, 1))
	})
	remote := net.TCPAddrFromAddrPort(netip.MustParseAddrPort(fmt.Sprint("192.0.2.1:", port)))
	f.Admit(remote, func() {})
	f.running.Go(func() {
		defer serverEnd.Close()
		_ = serverEnd.SetDeadline(time.Now().Add(time.Second))
		_, err := f.ServerHandshake(t.Context(), pipeFrom{serverEnd, remote}, serverConfig)
		must.Equal(t, err == nil, h.verifyErr == nil, fmt.Sprint("for success. Error: ", err))
	})
}

// A slow or busy witness needs a long time for every handshake. That must not lower the priority of
// its clients, because their handshakes would then pause until they time out. A witness that has just
// started gets several connections from each other witness at once.
func TestOnlyTheClientsOwnCostLowersItsPriority(t *testing.T) {
	const slow, connections = 3 * maxTurn, 6
	for name, test := range map[string]struct {
		slowHandshake
		wantExcess bool
	}{
		"a slow key exchange":     {slowHandshake{signTime: slow, chainLength: 1}, false},
		"a slow witness":          {slowHandshake{signTime: slow, verifyTime: slow, chainLength: 1}, false},
		"two intermediate CAs":    {slowHandshake{verifyTime: slow, chainLength: 3}, false},
		"a long chain":            {slowHandshake{verifyTime: slow, chainLength: 4}, true},
		"a chain that is invalid": {slowHandshake{verifyTime: slow, chainLength: 1, verifyErr: errors.New("no")}, true},
	} {
		t.Run(name, func(t *testing.T) {
			withHandshakeFixture(t, func(t *testing.T, f *handshakeFixture) {
				f.Handshakes.Concurrency = connections
				for n := range connections {
					test.start(t, f, n+1)
				}
				f.running.Wait()
				f.connect("192.0.2.1:100")
				isExcess := f.newTurnRequest("192.0.2.1:100").isExcess
				must.Equal(t, isExcess, test.wantExcess, "for the low priority of the next handshake")
			})
		})
	}
}

// Several expensive handshakes must lower the priority of their client before they have ended. That
// also holds if the server continues to compute after its first response, without another read.
func TestClientIsChargedWhileTheServerComputes(t *testing.T) {
	const connections = 4
	for _, readsAgain := range []bool{true, false} {
		withHandshakeFixture(t, func(t *testing.T, f *handshakeFixture) {
			f.Handshakes.Concurrency = connections
			for n := range connections {
				conn, _ := f.connect(fmt.Sprint("192.0.2.1:", n+1))
				defer conn.finish()
				must.Get(conn.Read(make([]byte, 1)))(t)
				must.Get(conn.Write(nil))(t)
				if readsAgain {
					must.Get(conn.Read(make([]byte, 1)))(t)
				}
			}
			time.Sleep(2 * maxTurn)
			f.connect("192.0.2.1:100")
			isExcess := f.newTurnRequest("192.0.2.1:100").isExcess
			must.Equal(t, isExcess, true, fmt.Sprint("for the low priority, with a second read: ", readsAgain))
		})
	}
}
