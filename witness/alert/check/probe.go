package check

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/options"
	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/pool/healthcheck"
	"github.com/quorate/quorate/witness/recovery"
	"github.com/quorate/quorate/witness/recovery/mariadb"
	"github.com/quorate/quorate/witness/recovery/postgres"
	"github.com/quorate/quorate/witness/recovery/redis"
	"github.com/quorate/quorate/witness/recovery/synthetic"
)

// probe makes one attempt at a check, and returns an error if the check fails. It stores further
// details in r, and returns soon after ctx is canceled.
type probe func(ctx context.Context, r *alert.CheckResult) error

// errNoVerdict is returned by a probe that cannot tell yet whether the check passes.
var errNoVerdict = errors.New("no result is available yet")

// settingsParser parses the settings of one check, and collects all errors in them.
type settingsParser struct {
	options.Errors
	spec    *alert.Check
	values  map[string]string
	timeout time.Duration
}

// parseFields parses the settings into fields. It also accepts the setting "timeout", which all
// network probes share.
func (s *settingsParser) parseFields(fields options.Fields) {
	fields["timeout"] = &s.timeout
	s.Parse(s.values, fields)
	if s.timeout > time.Minute {
		s.Add("timeout: must be at most 1m")
	}
}

// parseHost returns the host of a HOST:PORT address, and records an error if the address is
// invalid.
func (s *settingsParser) parseHost(address string) (host string) {
	host, port, err := net.SplitHostPort(address)
	portNumber, portErr := strconv.ParseUint(port, 10, 16)
	hasValidPort := portErr == nil && portNumber != 0
	if err != nil || !hasValidPort || host == "" {
		s.Add("address: is required, in the form HOST:PORT")
	}
	return host
}

// newTLSConfig returns the TLS configuration for the settings "ca" and "insecure", and records
// errors in them. As for recovery endpoints, ca is PEM text and not a path, because an appliance
// has no files to refer to.
func (s *settingsParser) newTLSConfig(ca string, insecure bool) *tls.Config {
	config := &tls.Config{InsecureSkipVerify: insecure}
	if ca == "" {
		return config
	}
	config.RootCAs = x509.NewCertPool()
	if !config.RootCAs.AppendCertsFromPEM([]byte(ca)) {
		s.Add("ca: must contain a PEM certificate")
	}
	if insecure {
		s.Add("insecure: this setting turns certificate verification off, so it cannot be combined with `ca`. " +
			"Remove one of the two settings")
	}
	return config
}

// intParser returns a parser that stores a decimal integer in *to, and rejects values outside the
// range from lowest to highest, inclusive.
func intParser(to *int64, lowest, highest int64) func(string) error {
	return func(text string) (err error) {
		if *to, err = strconv.ParseInt(text, 10, 64); err != nil || *to < lowest || *to > highest {
			return fmt.Errorf("must be a number from %d to %d", lowest, highest)
		}
		return nil
	}
}

// Validate returns an error that lists every problem in the settings of a check, one per line. It
// makes no connection.
func Validate(spec *alert.Check) error {
	_, _, err := new(Checker).newProbe(spec, spec.Settings)
	return err
}

// newProbe returns the probe for the driver of a check, and the timeout for one attempt. values
// holds the settings of the check. The error lists all problems in them.
func (c *Checker) newProbe(spec *alert.Check, values map[string]string) (p probe, timeout time.Duration, err error) {
	s := &settingsParser{
		Errors:  options.Errors{Driver: spec.Driver},
		spec:    spec,
		values:  values,
		timeout: 2 * time.Second,
	}
	construct := map[string]func(*settingsParser) probe{
		alert.CheckTCP:      c.newTCPProbe,
		alert.CheckTLS:      c.newTLSProbe,
		alert.CheckHTTP:     c.newHTTPProbe,
		alert.CheckDNS:      c.newDNSProbe,
		alert.CheckPostgres: c.newPostgresProbe,
		alert.CheckMariaDB:  c.newMariaDBProbe,
		alert.CheckRedis:    c.newRedisProbe,
		alert.CheckLag:      c.newLagProbe,
		alert.CheckBackup:   c.newBackupProbe,
		alert.CheckGluster:  newStorageProbe,
		alert.CheckCeph:     newStorageProbe,
	}[spec.Driver]
	if construct == nil { // alert.Validate reports an unknown driver.
		return func(context.Context, *alert.CheckResult) error { return errNoVerdict }, s.timeout, nil
	}
	p = construct(s)
	return p, s.timeout, s.Err()
}

// newTCPProbe returns a probe that passes if the configured address accepts a TCP connection.
func (c *Checker) newTCPProbe(s *settingsParser) probe {
	var address string
	s.parseFields(options.Fields{"address": &address})
	s.parseHost(address)
	return func(ctx context.Context, r *alert.CheckResult) error {
		r.Text = address + " accepts connections"
		return healthcheck.ProbeTCP(ctx, c.Dial, address)
	}
}

// newTLSProbe returns a probe that makes a TLS handshake, optionally after PostgreSQL's SSLRequest.
// The probe marks the result as expiring if the certificate expires within warn_days, and fails if
// it has expired.
func (c *Checker) newTLSProbe(s *settingsParser) probe {
	var address, serverName, ca, startTLS string
	insecure, warnDays := false, int64(14)
	s.parseFields(options.Fields{
		"address":     &address,
		"server_name": &serverName,
		"ca":          &ca,
		"insecure":    &insecure,
		"starttls":    &startTLS,
		"warn_days":   intParser(&warnDays, 0, 3650),
	})
	config := s.newTLSConfig(ca, insecure)
	host := s.parseHost(address)
	config.ServerName = cmp.Or(serverName, host)
	if startTLS != "" && startTLS != "postgres" {
		s.Add("starttls: the only supported value is `postgres`")
	}
	return func(ctx context.Context, r *alert.CheckResult) error {
		raw, err := c.Dial(ctx, "tcp", address)
		if err != nil {
			return err
		}
		defer raw.Close()
		defer context.AfterFunc(ctx, func() { _ = raw.Close() })()
		if startTLS != "" { // Send an SSLRequest; see "Frontend/Backend Protocol" in the PostgreSQL manual.
			answer := []byte{0}
			// If the write fails, the read below fails too.
			_, _ = raw.Write([]byte{0, 0, 0, 8, 4, 210, 22, 47})
			if _, err := io.ReadFull(raw, answer); err != nil || answer[0] != 'S' {
				return cmp.Or(ctx.Err(), err, errors.New("the server does not offer TLS"))
			}
		}
		conn := tls.Client(raw, config)
		if err := conn.HandshakeContext(ctx); err != nil {
			return cmp.Or(ctx.Err(), err)
		}
		cert := limitingCertificate(conn.ConnectionState())
		left := time.Until(cert.NotAfter)
		r.Expires = cert.NotAfter.Unix()
		r.Expiring = left < time.Duration(warnDays)*24*time.Hour
		commonName := textutil.TruncateName(cert.Subject.CommonName)
		expiry := cert.NotAfter.UTC().Format("2006-01-02 15:04 MST")
		r.Text = fmt.Sprintf("the certificate %q of %s expires on %s", commonName, address, expiry)
		if left < 0 {
			return fmt.Errorf("the certificate %q of %s expired on %s", commonName, address, expiry)
		}
		return nil
	}
}

// limitingCertificate returns the certificate whose expiry leaves the server without a valid chain:
// the first to expire in the verified chain that lasts longest. If no chain was verified, it
// returns the server's own certificate.
func limitingCertificate(s tls.ConnectionState) *x509.Certificate {
	byExpiry := func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) }
	var earliestPerChain []*x509.Certificate
	for _, chain := range s.VerifiedChains {
		earliestPerChain = append(earliestPerChain, slices.MinFunc(chain, byExpiry))
	}
	if len(earliestPerChain) == 0 {
		return s.PeerCertificates[0]
	}
	// A client needs only one valid chain, so the chain that lasts longest decides.
	return slices.MaxFunc(earliestPerChain, byExpiry)
}

// newHTTPProbe returns a probe that sends a GET request to the configured URL, and checks the
// status and the body of the response. A status of 401 or 403 marks a failure as refused.
func (c *Checker) newHTTPProbe(s *settingsParser) probe {
	var address, bodyContains, token, ca string
	insecure, status := false, int64(0)
	s.parseFields(options.Fields{
		"url":           &address,
		"status":        intParser(&status, 100, 599),
		"body_contains": &bodyContains,
		"token":         &token,
		"ca":            &ca,
		"insecure":      &insecure,
	})
	u, err := url.Parse(address)
	isHTTP := err == nil && (u.Scheme == "http" || u.Scheme == "https")
	switch {
	case !isHTTP || u.Hostname() == "":
		s.Add("url: a URL is required, in the form https://HOST/PATH or http://HOST/PATH")
	case u.User != nil:
		s.Add("url: the URL must not contain credentials, because it is stored unencrypted. Use the `token` setting")
	}
	if strings.ContainsFunc(token, func(r rune) bool { return r < ' ' || r > '~' }) {
		s.Add("token: the token contains a line break or another character that is not allowed in an HTTP header")
	}
	config := s.newTLSConfig(ca, insecure)
	return func(ctx context.Context, r *alert.CheckResult) error {
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
		if err != nil {
			return err
		}
		if token != "" {
			req.Header.Set("Authorization", "Bearer "+token)
		}
		// Bind the connection to ctx. Otherwise the transport would let a dial or a handshake
		// continue after the request has ended.
		dial := func(_ context.Context, network, address string) (net.Conn, error) {
			conn, err := c.Dial(ctx, network, address)
			if err == nil {
				context.AfterFunc(ctx, func() { _ = conn.Close() })
			}
			return conn, err
		}
		got, err := healthcheck.ProbeHTTP(dial, config, req, int(status), bodyContains)
		r.Text = fmt.Sprintf("%s returned HTTP status %d", req.URL.Host, got)
		if err != nil {
			r.Refused = got == http.StatusUnauthorized || got == http.StatusForbidden
			// A timeout closes the connection, and the transport may notice the closed connection first.
			return fmt.Errorf("the HTTP request to %s failed: %w", req.URL.Host, cmp.Or(ctx.Err(), err))
		}
		return nil
	}
}

func (c *Checker) newPostgresProbe(s *settingsParser) probe {
	return newDatabaseProbe(c, s, postgres.Open)
}

func (c *Checker) newMariaDBProbe(s *settingsParser) probe {
	return newDatabaseProbe(c, s, mariadb.Open)
}

func (c *Checker) newRedisProbe(s *settingsParser) probe { return newDatabaseProbe(c, s, redis.Open) }

// database is an endpoint driver that can test a commit.
type database interface {
	WriteAndRead(ctx context.Context, row string) (through string, err error)
}

// newDatabaseProbe returns a probe that commits a write in a new session and reads it back. Without
// an address in the settings, the probe connects to the primary of the check's cluster.
//
// A failure is marked as refused if the database rejects the credentials, or lacks the table or the
// privileges that the check needs.
func newDatabaseProbe[D database](
	c *Checker, s *settingsParser, open func(synthetic.Env, *recovery.EndpointSpec, map[string]string) (D, error),
) probe {
	fields, driverSettings := options.Fields{}, map[string]string{}
	for _, name := range []string{"address", "port", "database", "user", "password", "tls", "ca", "server_name"} {
		fields[name] = func(text string) error { driverSettings[name] = text; return nil }
	}
	s.parseFields(fields)
	if driverSettings["address"] == "" && s.spec.Cluster == "" {
		s.Add("address: the check has no database to connect to. " +
			"Set `address`, or set `cluster` to check that cluster's primary")
	}
	db, err := open(c.Env, &recovery.EndpointSpec{Cluster: s.spec.Cluster}, driverSettings)
	if err != nil {
		for line := range strings.SplitSeq(err.Error(), "\n") {
			s.Add("%s", line)
		}
	}
	return func(ctx context.Context, r *alert.CheckResult) error {
		// Without a quorum, the primary that this witness knows may have been replaced. A write
		// would make the old primary diverge.
		if driverSettings["address"] == "" && c.Node.View().NoQuorumFor > 0 {
			return errNoVerdict
		}
		through, err := db.WriteAndRead(ctx, c.Node.Name()+"/"+s.spec.Name)
		r.Text = "a test value was written and read back through " + through
		r.Refused = postgres.IsSetupError(err) || errors.Is(err, synthetic.ErrSetup)
		if err != nil {
			return fmt.Errorf("cannot write and read a test value through %s. Error: %w", through, err)
		}
		return nil
	}
}
