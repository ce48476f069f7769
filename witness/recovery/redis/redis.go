// Package redis is the endpoint driver redis. It measures the RTO and RPO of a Redis or Valkey
// cluster by making real writes. docs/guides/measuring.md has the ACL rule for its user.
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
	tls                      *tls.Config // nil for plaintext
}

// Open returns all errors in the settings at once, and connects to nothing.
func Open(env synthetic.Env, spec *recovery.EndpointSpec, settings map[string]string) (*synthetic.Counter, error) {
	s, err := synthetic.ParseSettings(settings, append([]string{"user", "password", "database"}, clienttls.SettingKeys...)...)
	errs := []error{err}
	a := account{user: cmp.Or(settings["user"], "quorate-client"), password: settings["password"], database: settings["database"]}
	if _, err := strconv.ParseUint(cmp.Or(a.database, "0"), 10, 31); err != nil {
		errs = append(errs, fmt.Errorf("database: %q is not a database number", a.database))
	}
	if settings["user"] != "" && a.password == "" {
		errs = append(errs, errors.New("password: is required when user is set"))
	}
	a.tls, err = parseTLS(settings)
	db := synthetic.Database{
		Open:        a.login,
		Port:        6379,
		Description: "increments a marker key (followed by WAIT if replication is synchronous)",
	}
	return synthetic.NewCounter(env, spec.Cluster, s, db), errors.Join(append(errs, err)...)
}

// parseTLS returns nil for plaintext. Redis cannot negotiate TLS, and AUTH sends the password itself.
func parseTLS(settings map[string]string) (*tls.Config, error) {
	mode := settings["tls"]
	if mode == "prefer" {
		return nil, errors.New("tls: must be `require` or `off`. Redis cannot negotiate TLS on a connection, so `prefer` is not supported")
	}
	if mode+settings["ca"]+settings["client_cert"] == "" {
		if settings["password"] != "" {
			return nil, errors.New("the password would be sent unencrypted. Set `ca` to use TLS, or set `tls: off` to allow this")
		}
		plaintext := map[string]string{}
		maps.Copy(plaintext, settings)
		plaintext["tls"] = "off"
		settings = plaintext
	}
	policy, err := clienttls.Parse(settings)
	return policy.Config, err
}

type session struct {
	raw  net.Conn
	conn redis.Conn
}

func (a account) login(ctx context.Context, raw net.Conn) (synthetic.Session, error) {
	stream := raw
	if a.tls != nil {
		stream = tls.Client(raw, a.tls)
	}
	s := &session{raw: raw, conn: redis.NewConn(&limitedConn{Conn: stream}, 0, 0)}
	var err error
	if a.password != "" {
		_, err = s.do(ctx, "AUTH", a.user, a.password)
	}
	if err == nil && a.database != "" {
		_, err = s.do(ctx, "SELECT", a.database)
	}
	if err == nil { // A proxy accepts a connection even if it has no server.
		_, err = s.do(ctx, "PING")
	}
	if err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

func (s *session) Close() { _ = s.conn.Close() }

// do runs a command. It closes the connection when the context ends.
func (s *session) do(ctx context.Context, command string, args ...any) (any, error) {
	defer context.AfterFunc(ctx, func() { _ = s.raw.Close() })()
	reply, err := s.conn.Do(command, args...)
	if err == nil {
		return reply, nil
	}
	refusal, refused := errors.AsType[redis.Error](err)
	if !refused {
		return nil, fmt.Errorf("no response to the %s command: %w", command, cmp.Or(ctx.Err(), err))
	}
	switch code, _, _ := strings.Cut(string(refusal), " "); code {
	case "WRONGPASS", "NOAUTH", "NOPERM":
		return nil, fmt.Errorf("%w. The %s command failed: %w", synthetic.ErrSetup, command, err)
	}
	return nil, fmt.Errorf("the %s command failed: %w", command, err)
}

func (s *session) Read(ctx context.Context, name string) (synthetic.Reading, error) {
	info, err := redis.String(s.do(ctx, "INFO", "replication"))
	if err != nil {
		return synthetic.Reading{}, err
	}
	// A replica with replica-read-only off would accept the write.
	if role := infoField(info, "role"); role != "master" {
		return synthetic.Reading{}, fmt.Errorf("the server is not a primary: its role is %q", role)
	}
	value, err := redis.Int64(s.do(ctx, "GET", keyPrefix+name))
	if err != nil && !errors.Is(err, redis.ErrNil) {
		return synthetic.Reading{}, err
	}
	return synthetic.Reading{
		Value:       value,
		Server:      infoField(info, "master_replid"),
		Synchronous: infoField(info, "min_slaves_good_slaves") != "",
	}, nil
}

func (s *session) Increment(ctx context.Context, name string, synchronous bool) (int64, synthetic.Result, error) {
	n, err := redis.Int64(s.do(ctx, "INCR", keyPrefix+name))
	if _, refused := errors.AsType[redis.Error](err); refused {
		return 0, synthetic.Failed, err
	}
	if err != nil {
		return 0, synthetic.InDoubt, err
	}
	if !synchronous {
		return n, synthetic.Confirmed, nil
	}
	replicas, err := redis.Int(s.do(ctx, "WAIT", 1, waitMilliseconds))
	if err != nil {
		return n, synthetic.InDoubt, err
	}
	if replicas == 0 {
		return n, synthetic.Unreplicated, errors.New("no replica has acknowledged the test write")
	}
	return n, synthetic.Confirmed, nil
}

// infoField returns a field of the response to INFO, or "" if the field is missing.
func infoField(info, name string) string {
	_, rest, _ := strings.Cut(info, "\n"+name+":")
	value, _, _ := strings.Cut(rest, "\r")
	return value
}
