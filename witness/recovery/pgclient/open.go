package pgclient

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/quorate/quorate/internal/clienttls"
)

// Config describes a login.
type Config struct {
	User, Password, Database string
	// Application is the application_name. The default is "quorate".
	Application string

	TLS clienttls.Policy
	// HostNames optionally returns the names of the server at an IP address. A certificate for one
	// of them identifies the server, as does a certificate for the address.
	HostNames func(address string) []string
}

// Open logs in over a connection. It closes the connection if the login fails.
func Open(ctx context.Context, raw net.Conn, config Config) (*Conn, error) {
	c := &Conn{raw: raw}
	if err := c.login(ctx, config); err != nil {
		_ = raw.Close()
		return nil, translateError(ctx, err, raw)
	}
	return c, nil
}

// login negotiates TLS and authenticates over c.raw. If TLS has not verified the server's identity,
// a password is used only with SCRAM, so that an impostor cannot learn it.
func (c *Conn) login(ctx context.Context, config Config) error {
	stream, isIdentified, err := startTLS(ctx, c.raw, config)
	if err != nil {
		return err
	}
	// These options keep the environment variables of libpq from having an effect.
	pg, err := pgconn.ParseConfig("host=127.0.0.1 port=1 user=quorate password=unused connect_timeout=0 " +
		"sslmode=disable sslrootcert='' sslcert='' sslkey='' sslcertmode=allow sslnegotiation=postgres " +
		"target_session_attrs=any min_protocol_version=3.0 max_protocol_version=3.0 channel_binding=prefer " +
		"require_auth=''")
	if err != nil {
		return err
	}
	pg.User = config.User
	pg.Password = config.Password
	pg.Database = config.Database
	pg.RuntimeParams = map[string]string{
		"application_name": cmp.Or(config.Application, "quorate"),
		"client_encoding":  "UTF8",
	}
	pg.MaxProtocolMessageBodyLen = maxResponse
	pg.OnNotice = c.recordNotice
	pg.DialFunc = dialOnce(stream)
	if !isIdentified && config.Password != "" {
		// The other methods reveal the password, or do not authenticate the server.
		pg.RequireAuth = "scram-sha-256"
	}
	c.pg, err = pgconn.ConnectConfig(ctx, pg)
	if err != nil && strings.Contains(err.Error(), "require_auth check failed") {
		return errors.New("the password was not sent, because Quorate cannot verify the server's identity. Enable " +
			"scram-sha-256 authentication on the server. Alternatively, set the endpoint's `ca`, so that Quorate can " +
			"verify the server's certificate")
	}
	// The text of a ConnectError names the placeholder address, so only its cause is kept.
	if connectErr, ok := errors.AsType[*pgconn.ConnectError](err); ok {
		return fmt.Errorf("the database login failed: %w", innermostError(connectErr))
	}
	return err
}

// innermostError unwraps err completely. Of joined errors, it follows the first.
func innermostError(err error) error {
	for {
		next := errors.Unwrap(err)
		if joined, ok := err.(interface{ Unwrap() []error }); ok {
			next = joined.Unwrap()[0]
		}
		if next == nil {
			return err
		}
		err = next
	}
}

// dialOnce returns a dial function that yields conn once and then fails. pgconn would use a second
// connection to cancel a query after a timeout, and a canceled wait for a synchronous standby makes
// the commit visible although no standby has it.
func dialOnce(conn net.Conn) pgconn.DialFunc {
	var used atomic.Bool
	return func(context.Context, string, string) (net.Conn, error) {
		if used.Swap(true) {
			return nil, net.ErrClosed
		}
		return conn, nil
	}
}

// startTLS negotiates TLS according to the configuration, and returns the stream for the login,
// which may be plaintext. isIdentified reports whether the certificate has verified the server's
// identity. This is not left to pgconn, which would need a second connection to fall back to
// plaintext.
func startTLS(ctx context.Context, raw net.Conn, config Config) (stream net.Conn, isIdentified bool, err error) {
	if config.TLS.Config == nil {
		return raw, false, nil
	}
	defer context.AfterFunc(ctx, func() { _ = raw.SetDeadline(time.Unix(1, 0)) })()
	request, _ := new(pgproto3.SSLRequest).Encode(nil) // The message is a constant.
	if _, err := raw.Write(request); err != nil {
		return nil, false, err
	}
	// Exactly one byte is read, so that no plaintext can pass for a part of the encrypted stream.
	reply := make([]byte, 1)
	if _, err := io.ReadFull(raw, reply); err != nil {
		return nil, false, err
	}
	switch {
	case reply[0] == 'N' && config.TLS.Required:
		return nil, false, errors.New("the server does not offer TLS, which Quorate's endpoint settings require. " +
			"Set `ssl = on` on the server")
	case reply[0] == 'N':
		return raw, false, nil
	case reply[0] != 'S':
		return nil, false, errors.New("the server does not use the PostgreSQL protocol. Check the address and port")
	}
	secure := tls.Client(raw, config.TLS.Config)
	if err := secure.HandshakeContext(ctx); err != nil {
		return nil, false, err
	}
	address, _, _ := net.SplitHostPort(raw.RemoteAddr().String())
	dialed := []string{address}
	if config.HostNames != nil {
		dialed = append(dialed, config.HostNames(address)...)
	}
	return secure, config.TLS.VerifiesServer(secure.ConnectionState(), dialed...), nil
}
