package valkey

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/quorate/quorate/witness/agent/driver"
	"github.com/quorate/quorate/witness/api"
)

const (
	// networkTimeout limits one exchange with another member.
	networkTimeout = time.Second
	// addressTimeout limits the check of the server's own addresses, which is part of Status.
	addressTimeout = 500 * time.Millisecond
	// recheckInterval is the time between two checks that need a new TCP connection.
	recheckInterval = 5 * time.Second
	// maxAddressTimeouts is how many checks in a row must time out before an address counts as
	// closed.
	maxAddressTimeouts = 3
)

var (
	errUnreachable = errors.New("the connection failed")
	errTLS         = errors.New("the TLS handshake failed")
)

// route is one way to connect to a server over the network.
type route struct {
	host string
	port uint16
	tls  bool
}

func (r route) String() string { return net.JoinHostPort(r.host, strconv.Itoa(int(r.port))) }

// dialFunc returns a function that connects along the route, with the certificates of the local
// server.
func (r route) dialFunc(local serverState) func(context.Context) (net.Conn, error) {
	return func(ctx context.Context) (net.Conn, error) {
		raw, err := new(net.Dialer).DialContext(ctx, "tcp", r.String())
		if err != nil {
			return nil, fmt.Errorf("%w: %w", errUnreachable, withoutAddresses(err))
		}
		if !r.tls {
			return raw, nil
		}
		config, err := local.tlsConfig()
		if err == nil {
			conn := tls.Client(raw, config)
			if err = conn.HandshakeContext(ctx); err == nil {
				return conn, nil
			}
		}
		_ = raw.Close() // Nothing is left to send.
		return nil, fmt.Errorf("%w: %w", errTLS, withoutAddresses(err))
	}
}

// withoutAddresses removes the addresses from a network error, because the local port differs with
// every connection.
func withoutAddresses(err error) error {
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Addr != nil {
		return op.Err
	}
	return err
}

// tlsConfig returns the TLS settings with which the server itself connects to a primary. Like the
// server, it verifies the certificate chain but not the host name.
func (st serverState) tlsConfig() (*tls.Config, error) {
	certFile := cmp.Or(st.settings["tls-client-cert-file"], st.settings["tls-cert-file"])
	keyFile := cmp.Or(st.settings["tls-client-key-file"], st.settings["tls-key-file"])
	certificate, err := tls.LoadX509KeyPair(st.resolvePath(certFile), st.resolvePath(keyFile))
	if err != nil {
		return nil, fmt.Errorf("cannot load the server's certificate and key, which the agent reuses as its client "+
			"certificate. Details: %w", err)
	}
	files := []string{st.resolvePath(st.settings["tls-ca-cert-file"])}
	if dir := st.resolvePath(st.settings["tls-ca-cert-dir"]); dir != "" {
		// If the files cannot be listed, the verification fails.
		more, _ := filepath.Glob(filepath.Join(dir, "*"))
		files = append(files, more...)
	}
	roots := x509.NewCertPool()
	for _, file := range files {
		text, _ := os.ReadFile(file) // If the file cannot be read, the verification fails.
		roots.AppendCertsFromPEM(text)
	}
	return &tls.Config{
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &certificate, nil },
		InsecureSkipVerify:   true, // VerifyConnection replaces the default check, which includes the host name.
		VerifyConnection:     func(c tls.ConnectionState) error { return verifyChain(c.PeerCertificates, roots) },
	}, nil
}

// verifyChain verifies a server's certificate chain against roots, without checking the host name.
func verifyChain(chain []*x509.Certificate, roots *x509.CertPool) error {
	options := x509.VerifyOptions{Roots: roots, Intermediates: x509.NewCertPool()}
	for _, intermediate := range chain[1:] {
		options.Intermediates.AddCert(intermediate)
	}
	_, err := chain[0].Verify(options)
	if invalid, ok := errors.AsType[x509.CertificateInvalidError](err); ok {
		// The original detail contains the current time, and would change with every check.
		invalid.Detail = "check the certificate's validity period and key usage"
		return invalid
	}
	return err
}

// hostOf returns the host of an address with a port, or an empty string.
func hostOf(address string) string {
	host, _, _ := net.SplitHostPort(address)
	return host
}

func hasAddress(e api.Endpoint, host string) bool {
	return slices.ContainsFunc(e.Addresses, func(address string) bool { return sameHost(address, host) })
}

// sameHost reports whether two hosts are equal. An IPv4 address equals its IPv4-mapped IPv6 form.
func sameHost(a, b string) bool {
	first, errA := netip.ParseAddr(a)
	second, errB := netip.ParseAddr(b)
	if errA != nil || errB != nil {
		return a == b
	}
	return first.Unmap() == second.Unmap()
}

// isLocal reports whether an address belongs to this machine, as opposed to a NAT gateway.
func isLocal(host string) bool {
	conn, err := net.ListenPacket("udp", net.JoinHostPort(host, "0"))
	return err == nil && conn.Close() == nil
}

// addressCheck is the result of the last connection to the member's own addresses.
type addressCheck struct {
	version          string // version identifies the settings for which the result is valid.
	at               time.Time
	timeouts         int // timeouts counts the consecutive checks in which a connection timed out.
	ineligibleReason string
	warnings         []string
}

// checkAddress verifies that clients can reach the server at its configured addresses and port, and
// adds any problem to r. A successful result is reused for recheckInterval while the settings stay
// the same.
func (s *server) checkAddress(ctx context.Context, st serverState, r *report) {
	self := s.clusterConfig().Self
	if len(self.Addresses) == 0 || st.isLoading() {
		return
	}
	version := fmt.Sprint(self, st.runID(), st.settings, st.commandCalls("acl|setuser"), st.commandCalls("acl|load"))
	s.mu.Lock()
	check := s.address
	s.mu.Unlock()
	failing := check.ineligibleReason != "" || check.timeouts > 0
	if failing || check.version != version || time.Since(check.at) > recheckInterval {
		check = s.probeAddresses(ctx, st, self, check.timeouts)
		check.version = version
		s.mu.Lock()
		s.address = check
		s.mu.Unlock()
	}
	if check.ineligibleReason != "" {
		r.markIneligible("%s", check.ineligibleReason)
	}
	r.Warnings = append(r.Warnings, check.warnings...)
}

// probeAddresses connects to each of the member's addresses. The server is ineligible as the
// primary if all of them are closed to clients, and gets warnings if only some are. timeouts is the
// count of the previous check.
func (s *server) probeAddresses(ctx context.Context, st serverState, self api.Endpoint, timeouts int) addressCheck {
	check := addressCheck{at: time.Now()}
	port := cmp.Or(self.Port, st.plainPort(), st.tlsPort())
	if port == 0 {
		check.ineligibleReason = "clients cannot reach the server, because it has no TCP port. Set `port` or " +
			"`tls-port` to a nonzero value in the server's configuration"
		return check
	}
	var closed []string
	for _, host := range self.Addresses {
		to := route{host: host, port: port, tls: port == st.tlsPort()}
		err := s.probeAddress(ctx, st, to, addressTimeout/time.Duration(len(self.Addresses)))
		timedOut := errors.Is(err, context.DeadlineExceeded) || errors.Is(err, os.ErrDeadlineExceeded)
		if timedOut {
			check.timeouts = timeouts + 1
		}
		switch {
		case err == nil, isMaxClients(err), errors.Is(err, driver.ErrBusy):
		case timedOut && check.timeouts < maxAddressTimeouts:
		case hasCode(err, "DENIED"):
			closed = append(closed,
				fmt.Sprintf("clients cannot use the server at %s. It is in protected mode and replies with "+
					"DENIED. Set a password (requirepass), or set protected-mode no", to))
		case errors.Is(err, driver.ErrRefused), errors.Is(err, errTLS):
			check.warnings = append(check.warnings,
				fmt.Sprintf("the agent cannot open a new connection to %s. Cause: %v", to, err))
		case timedOut && !isLocal(host): // Many NAT gateways do not forward connections from the inside.
			check.warnings = append(check.warnings, fmt.Sprintf("the agent cannot verify that clients can reach the "+
				"server at %s. A connection from this host timed out. That can be normal if the address is behind "+
				"NAT. Test the address from a client", to))
		default:
			if timedOut {
				err = errors.New("the connection timed out")
			}
			listenPort := cmp.Or(st.plainPort(), st.tlsPort())
			closed = append(closed, fmt.Sprintf("clients cannot reach the server at %s. The server has `bind %s` and "+
				"listens on port %d. Compare these with the member's configured address. Also check the firewall. "+
				"Details: %v",
				to, st.settings["bind"], listenPort, err))
		}
	}
	if len(closed) == len(self.Addresses) {
		check.ineligibleReason = closed[0]
	} else {
		check.warnings = append(check.warnings, closed...)
	}
	return check
}

// probeAddress connects to one of the member's addresses. The kernel uses the same address as the
// source, so protected mode treats the connection like that of a remote client.
func (s *server) probeAddress(ctx context.Context, st serverState, to route, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	c := newClient(&s.Config, to.dialFunc(st))
	defer c.disconnect()
	_, err := c.query(ctx, st.runID(), command{"PING"})
	switch {
	case errors.Is(err, errRestarted):
		return errors.New("a different server responds at that address")
	case errors.Is(err, errClosed) && to.tls: // TLS 1.3 rejects a client certificate after the handshake.
		return fmt.Errorf("%w: %w", errTLS, err)
	case errors.Is(err, errClosed) && st.isAtMaxClients():
		return nil
	}
	return err
}
