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

// replicationTLS holds the TLS settings of a replication connection.
type replicationTLS struct {
	CA     string `json:"ca,omitempty"`
	CAPath string `json:"ca_path,omitempty"`
	Cert   string `json:"cert,omitempty"`
	Key    string `json:"key,omitempty"`
	Verify bool   `json:"verify,omitempty"`
	// Host is the name of the source. It is empty for settings from agent.yaml.
	Host string `json:"host,omitempty"`
}

// existingTLS returns the TLS settings with which the server replicates or last replicated, or nil.
func existingTLS(st serverState, saved savedState) *replicationTLS {
	if st.slaveStatus == nil {
		return saved.TLS
	}
	if st.slaveStatus["Master_SSL_Allowed"] != "Yes" {
		return nil
	}
	return &replicationTLS{
		CA:     st.slaveStatus["Master_SSL_CA_File"],
		CAPath: st.slaveStatus["Master_SSL_CA_Path"],
		Cert:   st.slaveStatus["Master_SSL_Cert"],
		Key:    st.slaveStatus["Master_SSL_Key"],
		Verify: st.slaveStatus["Master_SSL_Verify_Server_Cert"] == "Yes",
		Host:   st.slaveStatus["Master_Host"],
	}
}

// tlsChoices returns the TLS settings to try for a connection to a member, in order. A nil entry
// stands for an unencrypted connection, which is never tried once TLS is configured or in use. An
// empty entry stands for TLS without verification and without a client certificate.
func (s *server) tlsChoices(st serverState, saved savedState) []*replicationTLS {
	if r := s.Replication; r.CA != "" {
		return []*replicationTLS{{CA: r.CA, Cert: r.Cert, Key: r.Key, Verify: true}}
	}
	if existing := existingTLS(st, saved); existing != nil {
		return []*replicationTLS{existing}
	}
	choices := []*replicationTLS{{}, nil}
	if st.vars["ssl_cert"] != "" { // The account may have REQUIRE X509.
		choices = append(choices, &replicationTLS{Cert: st.vars["ssl_cert"], Key: st.vars["ssl_key"]})
	}
	return choices
}

// resolvePath resolves a file name as the server does: a relative name is in the data directory.
func (s *server) resolvePath(name string) string {
	if filepath.IsAbs(name) {
		return filepath.Clean(name)
	}
	return filepath.Join(s.DataDir, name)
}

// tlsConfig converts replication settings to the agent's TLS configuration for a connection to
// host. The member's certificate is verified only if the settings ask for that and name a CA.
func (s *server) tlsConfig(settings *replicationTLS, host string) (*tls.Config, error) {
	config := &tls.Config{ServerName: host, InsecureSkipVerify: true}
	if settings.Cert != "" {
		keyFile := cmp.Or(settings.Key, settings.Cert)
		pair, err := tls.LoadX509KeyPair(s.resolvePath(settings.Cert), s.resolvePath(keyFile))
		if err != nil {
			return nil, err
		}
		config.Certificates = []tls.Certificate{pair}
	}
	if !settings.Verify || settings.CA == "" {
		return config, nil
	}
	pem, err := os.ReadFile(s.resolvePath(settings.CA))
	if err != nil {
		return nil, err
	}
	config.RootCAs = x509.NewCertPool()
	config.RootCAs.AppendCertsFromPEM(pem)
	if settings.Host == "" {
		config.InsecureSkipVerify = false
		return config, nil
	}
	// MariaDB accepts a name in the certificate's subject, and Go does not. For settings that were
	// taken from the server, the agent therefore verifies only the chain.
	config.VerifyConnection = func(cs tls.ConnectionState) error {
		options := x509.VerifyOptions{Roots: config.RootCAs, Intermediates: x509.NewCertPool()}
		for _, cert := range cs.PeerCertificates[1:] {
			options.Intermediates.AddCert(cert)
		}
		_, err := cs.PeerCertificates[0].Verify(options)
		return err
	}
	return config, nil
}

// peerConn is a connection to a member with the replication account. tls holds the settings that
// worked, and is nil if the connection is unencrypted.
type peerConn struct {
	*sql.DB
	tls *replicationTLS
}

// connectPeer logs in to a member with the replication account, and tries each of the TLS choices
// in turn. If all fail, it returns the first error. st and saved describe the local server. The
// caller closes the result.
func (s *server) connectPeer(ctx context.Context, address string, st serverState, saved savedState) (peerConn, error) {
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	host, _, _ := net.SplitHostPort(address) // The callers build it with JoinHostPort.
	var firstErr error
	choices := s.tlsChoices(st, saved)
	for _, choice := range choices {
		config := mysql.NewConfig()
		config.Net = "tcp"
		config.Addr = address
		config.User = s.Replication.User
		config.DialFunc = dialAsAgent
		var err error
		if choice != nil {
			if config.TLS, err = s.tlsConfig(choice, host); err != nil {
				return peerConn{}, cmp.Or(firstErr, err)
			}
		}
		// An aborted handshake would count toward the server's max_connect_errors.
		config.AllowFallbackToPlaintext = slices.Contains(choices, nil)
		db := OpenDB(config, s.Replication.PasswordFile)
		status, err := queryNameValues(ctx, db, "SHOW SESSION STATUS LIKE 'Ssl_cipher'")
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

// cachedPeerConn returns a connection to a member that stays open between calls, and reconnects if
// that connection is broken. The caller must not close the result.
func (s *server) cachedPeerConn(
	ctx context.Context, address string, st serverState, saved savedState,
) (*sql.DB, error) {
	s.mu.Lock()
	conn, known := s.peers[address]
	s.mu.Unlock()
	if known && conn.PingContext(ctx) == nil {
		return conn.DB, nil
	}
	conn, err := s.connectPeer(ctx, address, st, saved)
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

// endpointAddress returns the first address of a member with its port, as host:port.
func endpointAddress(e api.Endpoint) string {
	var host string
	if len(e.Addresses) > 0 {
		host = e.Addresses[0]
	}
	return net.JoinHostPort(host, strconv.Itoa(int(cmp.Or(e.Port, defaultPort))))
}

// Agents connect from a privileged source port in this range, as NFS clients do. The firewall of a
// server that blocks clients accepts these ports, and can thereby tell an agent from an application
// on the same host.
const (
	firstAgentPort = 665
	lastAgentPort  = 1023
)

// dialAsAgent connects from a random source port in the agents' range, so that the firewall of a
// replica accepts the connection. It falls back to an ordinary port if the agent may not bind such
// a port, or finds no free one.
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

// isDialError reports whether err means that no connection could be established.
func isDialError(err error) bool {
	var op *net.OpError
	return errors.As(err, &op) && op.Op == "dial"
}

// stableErrorText returns the text of an error without the source port, which changes with every
// attempt. A failure that repeats thus produces the same status message every time.
func stableErrorText(err error) string {
	var op *net.OpError
	if errors.As(err, &op) {
		return op.Err.Error()
	}
	return err.Error()
}
