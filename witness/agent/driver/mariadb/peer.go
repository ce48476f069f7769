package mariadb

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"database/sql"
	"errors"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/go-sql-driver/mysql"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/witness/api"
)

const (
	defaultPort = 3306
	peerTimeout = 5 * time.Second
)

// linkTLS holds the TLS settings of a replication connection.
type linkTLS struct {
	CA     string `json:"ca,omitempty"`
	CAPath string `json:"ca_path,omitempty"`
	Cert   string `json:"cert,omitempty"`
	Key    string `json:"key,omitempty"`
	Verify bool   `json:"verify,omitempty"`
	Host   string `json:"host,omitempty"` // The name of the source. It is empty for settings from agent.yaml.
}

// existingTLS returns the TLS settings with which the server replicates or last replicated, or nil.
func existingTLS(st state, n note) *linkTLS {
	if st.link == nil {
		return n.TLS
	}
	if st.link["Master_SSL_Allowed"] != "Yes" {
		return nil
	}
	return &linkTLS{
		CA:     st.link["Master_SSL_CA_File"],
		CAPath: st.link["Master_SSL_CA_Path"],
		Cert:   st.link["Master_SSL_Cert"],
		Key:    st.link["Master_SSL_Key"],
		Verify: st.link["Master_SSL_Verify_Server_Cert"] == "Yes",
		Host:   st.link["Master_Host"],
	}
}

// tlsChoices returns the settings to try, in order. nil stands for an unencrypted connection, which
// is never tried once TLS is configured or in use.
func (s *server) tlsChoices(st state, n note) []*linkTLS {
	if r := s.Replication; r.CA != "" {
		return []*linkTLS{{CA: r.CA, Cert: r.Cert, Key: r.Key, Verify: true}}
	}
	if existing := existingTLS(st, n); existing != nil {
		return []*linkTLS{existing}
	}
	choices := []*linkTLS{{}, nil}
	if st.vars["ssl_cert"] != "" { // The account may have REQUIRE X509.
		choices = append(choices, &linkTLS{Cert: st.vars["ssl_cert"], Key: st.vars["ssl_key"]})
	}
	return choices
}

// path resolves a file name as the server does.
func (s *server) path(name string) string {
	if filepath.IsAbs(name) {
		return filepath.Clean(name)
	}
	return filepath.Join(s.DataDir, name)
}

func (s *server) tlsConfig(t *linkTLS, host string) (*tls.Config, error) {
	c := &tls.Config{ServerName: host, InsecureSkipVerify: true}
	if t.Cert != "" {
		pair, err := tls.LoadX509KeyPair(s.path(t.Cert), s.path(cmp.Or(t.Key, t.Cert)))
		if err != nil {
			return nil, err
		}
		c.Certificates = []tls.Certificate{pair}
	}
	if !t.Verify || t.CA == "" {
		return c, nil
	}
	pem, err := os.ReadFile(s.path(t.CA))
	if err != nil {
		return nil, err
	}
	c.RootCAs = x509.NewCertPool()
	c.RootCAs.AppendCertsFromPEM(pem)
	if t.Host == "" {
		c.InsecureSkipVerify = false
		return c, nil
	}
	// MariaDB accepts a name in the certificate's subject, and Go does not. For settings that were
	// taken from the server, the agent therefore verifies only the chain.
	c.VerifyConnection = func(cs tls.ConnectionState) error {
		options := x509.VerifyOptions{Roots: c.RootCAs, Intermediates: x509.NewCertPool()}
		for _, cert := range cs.PeerCertificates[1:] {
			options.Intermediates.AddCert(cert)
		}
		_, err := cs.PeerCertificates[0].Verify(options)
		return err
	}
	return c, nil
}

// peerConn is a connection to a member with the replication account.
type peerConn struct {
	*sql.DB
	tls *linkTLS
}

// connectPeer logs in to a member. st and n describe the local server. The caller closes the result.
func (s *server) connectPeer(ctx context.Context, address string, st state, n note) (peerConn, error) {
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	host, _, _ := net.SplitHostPort(address) // The callers build it with JoinHostPort.
	var firstErr error
	choices := s.tlsChoices(st, n)
	for _, choice := range choices {
		c := mysql.NewConfig()
		c.Net, c.Addr, c.User, c.DialFunc = "tcp", address, s.Replication.User, dialAsAgent
		var err error
		if choice != nil {
			if c.TLS, err = s.tlsConfig(choice, host); err != nil {
				return peerConn{}, cmp.Or(firstErr, err)
			}
		}
		// An aborted handshake would count towards the server's max_connect_errors.
		c.AllowFallbackToPlaintext = slices.Contains(choices, nil)
		db := open(c, s.Replication.PasswordFile)
		status, err := show(ctx, db, "SHOW SESSION STATUS LIKE 'Ssl_cipher'")
		if err == nil && status["Ssl_cipher"] == "" {
			return peerConn{db, nil}, nil
		} else if err == nil {
			return peerConn{db, choice}, nil
		}
		db.Close()
		firstErr = cmp.Or(firstErr, err)
		if isDialError(err) || ctx.Err() != nil {
			break
		}
	}
	return peerConn{}, firstErr
}

// peer returns a connection to a member that stays open between calls.
func (s *server) peer(ctx context.Context, address string, st state, n note) (*sql.DB, error) {
	s.mu.Lock()
	conn, known := s.peers[address]
	s.mu.Unlock()
	if known && conn.PingContext(ctx) == nil {
		return conn.DB, nil
	}
	conn, err := s.connectPeer(ctx, address, st, n)
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	old, known := s.peers[address]
	if s.peers == nil {
		s.peers = map[string]peerConn{}
	}
	s.peers[address] = conn
	s.mu.Unlock()
	if known {
		old.Close()
	}
	return conn.DB, nil
}

func endpointAddress(e api.Endpoint) string {
	var host string
	if len(e.Addresses) > 0 {
		host = e.Addresses[0]
	}
	return net.JoinHostPort(host, strconv.Itoa(int(cmp.Or(e.Port, defaultPort))))
}

// Agents connect from a privileged source port, as NFS clients do. A closed server admits these ports,
// and can thereby tell an agent from an application on the same host.
const (
	firstAgentPort = 665
	lastAgentPort  = 1023
)

func dialAsAgent(ctx context.Context, network, address string) (net.Conn, error) {
	for range 32 {
		port := firstAgentPort + rand.N(lastAgentPort-firstAgentPort+1)
		conn, err := (&net.Dialer{LocalAddr: &net.TCPAddr{Port: port}}).DialContext(ctx, network, address)
		if err == nil {
			// The range is small, so a closed connection must not keep its port in TIME_WAIT.
			_ = conn.(*net.TCPConn).SetLinger(0)
			return conn, nil
		}
		if errors.Is(err, unix.EACCES) {
			break
		}
		if !errors.Is(err, unix.EADDRINUSE) && !errors.Is(err, unix.EADDRNOTAVAIL) {
			return nil, err
		}
	}
	return new(net.Dialer).DialContext(ctx, network, address)
}

func isDialError(err error) bool {
	var op *net.OpError
	return errors.As(err, &op) && op.Op == "dial"
}

// stable returns the text of an error without the source port, which changes with every attempt.
func stable(err error) string {
	var op *net.OpError
	if errors.As(err, &op) {
		return op.Err.Error()
	}
	return err.Error()
}
