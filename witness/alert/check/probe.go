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

// probe makes one attempt, and returns soon after ctx ends. It fills in what it finds beside success or failure.
type probe func(ctx context.Context, r *alert.CheckResult) error

// errNoVerdict is the answer of a probe that cannot know yet.
var errNoVerdict = errors.New("no result is available yet")

// settings are those of a check while they are read.
type settings struct {
	options.Errors
	spec    *alert.Check
	given   map[string]string
	timeout time.Duration
}

func (s *settings) read(fields options.Fields) {
	fields["timeout"] = &s.timeout
	if s.Parse(s.given, fields); s.timeout > time.Minute {
		s.Add("timeout: must be at most 1m")
	}
}

func (s *settings) hostPort(address string) (host string) {
	host, port, err := net.SplitHostPort(address)
	if n, bad := strconv.ParseUint(port, 10, 16); err != nil || bad != nil || n == 0 || host == "" {
		s.Add("address: is required, in the form HOST:PORT")
	}
	return host
}

// trust returns how a certificate is judged. The authority is a text, as with endpoints: an appliance has no files to name.
func (s *settings) trust(ca string, insecure bool) *tls.Config {
	config := &tls.Config{InsecureSkipVerify: insecure}
	if ca == "" {
		return config
	}
	if config.RootCAs = x509.NewCertPool(); !config.RootCAs.AppendCertsFromPEM([]byte(ca)) {
		s.Add("ca: must contain a PEM certificate")
	}
	if insecure {
		s.Add("insecure: cannot be combined with `ca`, because it turns certificate verification off. Remove one of the two settings")
	}
	return config
}

func number(to *int64, least, most int64) func(string) error {
	return func(text string) (err error) {
		if *to, err = strconv.ParseInt(text, 10, 64); err != nil || *to < least || *to > most {
			return fmt.Errorf("must be a number from %d to %d", least, most)
		}
		return nil
	}
}

// Validate returns every fault in the settings of a check, one a line. It connects to nothing.
func Validate(spec *alert.Check) error {
	_, _, err := new(Checker).open(spec, spec.Settings)
	return err
}

func (c *Checker) open(spec *alert.Check, given map[string]string) (p probe, timeout time.Duration, err error) {
	s := &settings{Errors: options.Errors{Driver: spec.Driver}, spec: spec, given: given, timeout: 2 * time.Second}
	open := map[string]func(*settings) probe{
		alert.CheckTCP: c.tcp, alert.CheckTLS: c.tls, alert.CheckHTTP: c.http, alert.CheckDNS: c.dns,
		alert.CheckPostgres: c.postgres, alert.CheckMariaDB: c.mariadb, alert.CheckRedis: c.redis,
		alert.CheckLag: c.lag, alert.CheckBackup: c.backup,
	}[spec.Driver]
	if open == nil { // alert.Validate says so
		return func(context.Context, *alert.CheckResult) error { return errNoVerdict }, s.timeout, nil
	}
	p = open(s)
	return p, s.timeout, s.Err()
}

func (c *Checker) tcp(s *settings) probe {
	var address string
	s.read(options.Fields{"address": &address})
	s.hostPort(address)
	return func(ctx context.Context, r *alert.CheckResult) error {
		r.Text = address + " accepts connections"
		return healthcheck.ProbeTCP(ctx, c.Dial, address)
	}
}

func (c *Checker) tls(s *settings) probe {
	var address, name, ca, start string
	insecure, days := false, int64(14)
	s.read(options.Fields{"address": &address, "server_name": &name, "ca": &ca, "insecure": &insecure, "starttls": &start, "warn_days": number(&days, 0, 3650)})
	config := s.trust(ca, insecure)
	if config.ServerName = cmp.Or(name, s.hostPort(address)); start != "" && start != "postgres" {
		s.Add("starttls: the only supported protocol is postgres")
	}
	return func(ctx context.Context, r *alert.CheckResult) error {
		raw, err := c.Dial(ctx, "tcp", address)
		if err != nil {
			return err
		}
		defer raw.Close()
		defer context.AfterFunc(ctx, func() { _ = raw.Close() })()
		if start != "" { // SSLRequest, in the "Frontend/Backend Protocol" of PostgreSQL's manual
			answer := []byte{0}
			_, _ = raw.Write([]byte{0, 0, 0, 8, 4, 210, 22, 47}) // else the answer does not come
			if _, err := io.ReadFull(raw, answer); err != nil || answer[0] != 'S' {
				return cmp.Or(ctx.Err(), err, errors.New("the server does not offer TLS"))
			}
		}
		conn := tls.Client(raw, config)
		if err := conn.HandshakeContext(ctx); err != nil {
			return cmp.Or(ctx.Err(), err)
		}
		first := firstToEnd(conn.ConnectionState())
		left := time.Until(first.NotAfter)
		r.Expires, r.Expiring = first.NotAfter.Unix(), left < time.Duration(days)*24*time.Hour
		r.Text = fmt.Sprintf("the certificate %q of %s expires on %s", textutil.TruncateName(first.Subject.CommonName), address, first.NotAfter.UTC().Format("2006-01-02 15:04 MST"))
		if left < 0 {
			return fmt.Errorf("the certificate %q of %s expired on %s", textutil.TruncateName(first.Subject.CommonName), address, first.NotAfter.UTC().Format("2006-01-02 15:04 MST"))
		}
		return nil
	}
}

// firstToEnd returns the certificate with which the last chain to hold ends; the server's own where none was verified.
func firstToEnd(s tls.ConnectionState) *x509.Certificate {
	byEnd := func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) }
	var ends []*x509.Certificate
	for _, chain := range s.VerifiedChains {
		ends = append(ends, slices.MinFunc(chain, byEnd))
	}
	if len(ends) == 0 {
		return s.PeerCertificates[0]
	}
	return slices.MaxFunc(ends, byEnd)
}

func (c *Checker) http(s *settings) probe {
	var address, text, token, ca string
	insecure, status := false, int64(0)
	s.read(options.Fields{"url": &address, "status": number(&status, 100, 599), "body_contains": &text, "token": &token, "ca": &ca, "insecure": &insecure})
	switch u, err := url.Parse(address); {
	case err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "":
		s.Add("url: is required, in the form https://HOST/PATH or http://HOST/PATH")
	case u.User != nil:
		s.Add("url: must not contain credentials, because the URL is stored unencrypted. Use the `token` setting")
	}
	if strings.ContainsFunc(token, func(r rune) bool { return r < ' ' || r > '~' }) {
		s.Add("token: contains a line break or another character that is not allowed in an HTTP header")
	}
	config := s.trust(ca, insecure)
	return func(ctx context.Context, r *alert.CheckResult) error {
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
		if err != nil {
			return err
		}
		if token != "" {
			req.Header.Set("Authorization", "Bearer "+token)
		}
		// The transport would let a connection be tried, and a handshake hang, beyond the end of the request.
		dial := func(_ context.Context, network, address string) (net.Conn, error) {
			conn, err := c.Dial(ctx, network, address)
			if err == nil {
				context.AfterFunc(ctx, func() { _ = conn.Close() })
			}
			return conn, err
		}
		got, err := healthcheck.ProbeHTTP(dial, config, req, int(status), text)
		r.Text = fmt.Sprintf("%s returned HTTP status %d", req.URL.Host, got)
		if err != nil {
			r.Refused = got == http.StatusUnauthorized || got == http.StatusForbidden
			return fmt.Errorf("the HTTP request to %s failed: %w", req.URL.Host, err)
		}
		return nil
	}
}

func (c *Checker) postgres(s *settings) probe { return databaseProbe(c, s, postgres.Open) }
func (c *Checker) mariadb(s *settings) probe  { return databaseProbe(c, s, mariadb.Open) }
func (c *Checker) redis(s *settings) probe    { return databaseProbe(c, s, redis.Open) }

// database is an endpoint driver that can test a commit.
type database interface {
	WriteAndRead(ctx context.Context, row string) (through string, err error)
}

// databaseProbe returns a probe that commits a write in a new session and reads it back.
func databaseProbe[D database](
	c *Checker, s *settings, open func(synthetic.Env, *recovery.EndpointSpec, map[string]string) (D, error),
) probe {
	fields, own := options.Fields{}, map[string]string{}
	for _, name := range []string{"address", "port", "database", "user", "password", "tls", "ca", "server_name"} {
		fields[name] = func(text string) error { own[name] = text; return nil }
	}
	if s.read(fields); own["address"] == "" && s.spec.Cluster == "" {
		s.Add("address: is required unless the check sets `cluster`, in which case it connects to that cluster's primary")
	}
	db, err := open(c.Env, &recovery.EndpointSpec{Cluster: s.spec.Cluster}, own)
	if err != nil {
		for line := range strings.SplitSeq(err.Error(), "\n") {
			s.Add("%s", line)
		}
	}
	return func(ctx context.Context, r *alert.CheckResult) error {
		if own["address"] == "" && c.Node.View().NoQuorumFor > 0 { // the holder that it knows may be one no more
			return errNoVerdict
		}
		through, err := db.WriteAndRead(ctx, c.Node.Name()+"/"+s.spec.Name)
		r.Text = "a test value was written and read back through " + through
		r.Refused = postgres.IsSetupError(err) || errors.Is(err, synthetic.ErrSetup)
		if err != nil {
			return fmt.Errorf("cannot write and read a test value through %s: %w", through, err)
		}
		return nil
	}
}
