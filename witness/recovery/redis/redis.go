// Package redis is the endpoint driver "redis". It measures the recovery time (RTO) and data loss
// (RPO) of a Redis or Valkey cluster by making real writes. docs/guides/measuring.md has the ACL
// rule for its user.
package redis

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"net"
	"strconv"
	"strings"

	"github.com/gomodule/redigo/redis"

	"github.com/quorate/quorate/internal/clienttls"
	"github.com/quorate/quorate/witness/recovery"
	"github.com/quorate/quorate/witness/recovery/synthetic"
)

const (
	keyPrefix = "quorate:marker:"
	// waitMilliseconds is how long a synchronous write waits for a replica, as in
	// docs/guides/database-pairs.md.
	waitMilliseconds = 1000
)

// account holds the settings for a login.
type account struct {
	user, password, database string
	tls                      *tls.Config // tls is nil for plaintext.
}

// Open returns a test client that increments a counter in the endpoint's database. It reports all
// invalid settings in one error, and does not connect to the database.
func Open(env synthetic.Env, spec *recovery.EndpointSpec, settings map[string]string) (*synthetic.Counter, error) {
	clientSettings, err := synthetic.ParseSettings(settings,
		append([]string{"user", "password", "database"}, clienttls.SettingKeys...)...)
	errs := []error{err}
	credentials := account{
		user:     cmp.Or(settings["user"], "quorate-client"),
		password: settings["password"],
		database: settings["database"],
	}
	if _, err := strconv.ParseUint(cmp.Or(credentials.database, "0"), 10, 31); err != nil {
		errs = append(errs, fmt.Errorf("%q is not a database number. "+
			"Redis databases are numbered, so set `database` to a number such as 0", credentials.database))
	}
	if settings["user"] != "" && credentials.password == "" {
		errs = append(errs, errors.New("the setting `password` is required when `user` is set"))
	}
	credentials.tls, err = parseTLS(settings)
	db := synthetic.Database{
		Open:        credentials.login,
		Port:        6379,
		Description: "increments a test key (followed by WAIT if replication is synchronous)",
	}
	return synthetic.NewCounter(env, spec.Cluster, clientSettings, db), errors.Join(append(errs, err)...)
}

// parseTLS returns the TLS configuration of an endpoint, or nil for plaintext. It rejects `tls:
// prefer`, because Redis cannot negotiate TLS. It accepts a password without TLS only with an
// explicit `tls: off`, because AUTH sends the password itself.
func parseTLS(settings map[string]string) (*tls.Config, error) {
	mode := settings["tls"]
	if mode == "prefer" {
		return nil, errors.New("tls: the value `prefer` is not supported. " +
			"A Redis client cannot ask the server whether it offers TLS. Use `require` or `off`")
	}
	if mode+settings["ca"]+settings["client_cert"] == "" {
		if settings["password"] != "" {
			return nil, errors.New("the password would be sent unencrypted. " +
				"Set `ca` to use TLS, or set `tls: off` to allow an unencrypted password")
		}
		plaintext := map[string]string{}
		maps.Copy(plaintext, settings)
		plaintext["tls"] = "off"
		settings = plaintext
	}
	policy, err := clienttls.Parse(settings)
	return policy.Config, err
}

// session implements [synthetic.Session] on one connection.
type session struct {
	raw  net.Conn
	conn redis.Conn
}

// login authenticates over raw, selects the database, and checks that a server responds. It closes
// the connection if that fails.
func (a account) login(ctx context.Context, raw net.Conn) (synthetic.Session, error) {
	stream := raw
	if a.tls != nil {
		stream = tls.Client(raw, a.tls)
	}
	s := &session{raw: raw, conn: redis.NewConn(&limitedConn{Conn: stream}, 0, 0)}
	var err error
	if a.password != "" {
		_, err = s.runCommand(ctx, "AUTH", a.user, a.password)
	}
	if err == nil && a.database != "" {
		_, err = s.runCommand(ctx, "SELECT", a.database)
	}
	if err == nil { // A proxy accepts a connection even if it has no server.
		_, err = s.runCommand(ctx, "PING")
	}
	if err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

func (s *session) Close() { _ = s.conn.Close() }

// runCommand runs a command and returns its reply. It closes the connection if ctx ends first.
// Authentication and permission errors are wrapped in synthetic.ErrSetup.
func (s *session) runCommand(ctx context.Context, command string, args ...any) (any, error) {
	defer context.AfterFunc(ctx, func() { _ = s.raw.Close() })()
	reply, err := s.conn.Do(command, args...)
	if err == nil {
		return reply, nil
	}
	refusal, refused := errors.AsType[redis.Error](err)
	if !refused {
		return nil, fmt.Errorf("no usable response to the %s command: %w", command, cmp.Or(ctx.Err(), err))
	}
	switch code, _, _ := strings.Cut(string(refusal), " "); code {
	case "WRONGPASS", "NOAUTH", "NOPERM":
		return nil, fmt.Errorf("%w. The %s command failed: %w", synthetic.ErrSetup, command, err)
	}
	return nil, fmt.Errorf("the %s command failed: %w", command, err)
}

// Read returns the counter of the named witness, or 0 if it does not exist. It returns an error
// unless the server is a primary.
func (s *session) Read(ctx context.Context, name string) (synthetic.Reading, error) {
	info, err := redis.String(s.runCommand(ctx, "INFO", "replication"))
	if err != nil {
		return synthetic.Reading{}, err
	}
	// A replica with replica-read-only off would accept the write.
	if role := infoField(info, "role"); role != "master" {
		return synthetic.Reading{}, fmt.Errorf("%w: its role is %q", synthetic.ErrNotPrimary, role)
	}
	value, err := redis.Int64(s.runCommand(ctx, "GET", keyPrefix+name))
	if err != nil && !errors.Is(err, redis.ErrNil) {
		return synthetic.Reading{}, err
	}
	return synthetic.Reading{
		Value:       value,
		Server:      infoField(info, "master_replid"),
		Synchronous: infoField(info, "min_slaves_good_slaves") != "",
	}, nil
}

// Increment adds 1 to the counter of the named witness, and returns the new value. If synchronous
// is set, it then waits for one replica, and the result is Unreplicated if none acknowledges the
// write. The result is Failed if the server rejects the write, and InDoubt if a response is
// missing.
func (s *session) Increment(ctx context.Context, name string, synchronous bool) (int64, synthetic.Result, error) {
	n, err := redis.Int64(s.runCommand(ctx, "INCR", keyPrefix+name))
	if _, refused := errors.AsType[redis.Error](err); refused {
		return 0, synthetic.Failed, err
	}
	if err != nil {
		return 0, synthetic.InDoubt, err
	}
	if !synchronous {
		return n, synthetic.Confirmed, nil
	}
	replicas, err := redis.Int(s.runCommand(ctx, "WAIT", 1, waitMilliseconds))
	if err != nil {
		return n, synthetic.InDoubt, err
	}
	if replicas == 0 {
		return n, synthetic.Unreplicated, errors.New("no replica has acknowledged the test write. " +
			"Check the replication")
	}
	return n, synthetic.Confirmed, nil
}

// infoField returns a field of the response to INFO, or "" if the field is missing.
func infoField(info, name string) string {
	_, rest, _ := strings.Cut(info, "\n"+name+":")
	value, _, _ := strings.Cut(rest, "\r")
	return value
}
