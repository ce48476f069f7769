//go:build integration

package valkey

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/gomodule/redigo/redis"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/pairs"
	"github.com/quorate/quorate/witness/recovery"
	endpoint "github.com/quorate/quorate/witness/recovery/redis"
	"github.com/quorate/quorate/witness/recovery/synthetic"
)

// endpointUser returns the ACL configuration that docs/guides/measuring.md gives for the endpoint's
// user.
func endpointUser(t *testing.T) string {
	return lab.DocCodeBlock(t, "guides/measuring.md", "## Redis and Valkey", "text")
}

// readMarker returns the counter that the endpoint's synthetic client increments, or 0 if the
// counter does not exist.
func readMarker(ctx context.Context, m *pairs.Member, name string) (int64, error) {
	n, err := redis.Int64(sendCommand(ctx, m.Dir, "GET", "quorate:marker:"+name))
	if errors.Is(err, redis.ErrNil) {
		return 0, nil
	}
	return n, err
}

func TestEndpointMeasuresRTOAndRPO(t *testing.T) {
	s := &service{settings: "appendonly yes\n" + endpointUser(t)}
	p := pairs.Open(t, pairs.Options{Service: s, Port: port, RealClock: true})
	p.CompareMeasurements(t, pairs.Endpoint{
		Driver:     "redis",
		Settings:   `password: change-me, tls: "off"`,
		ReadMarker: readMarker,
	})
}

// TestEndpointLogin checks the TLS, password and write errors of the Redis endpoint driver, with
// one server and no agent.
func TestEndpointLogin(t *testing.T) {
	t.Parallel()
	m := pairs.NewMembers(t, lab.OpenLoopback(t))[0]
	ca, otherCA := pairs.WriteSelfSignedCert(t, m.Dir, "db"), pairs.WriteSelfSignedCert(t, m.Dir, "other")
	m.Host.MustStart(t, lab.Command{Argv: writeServerConfig(t, m.Dir, m.Host.IP(), endpointUser(t)+fmt.Sprintf(
		"daemonize no\ntls-port 6380\ntls-auth-clients no\ntls-cert-file %s/db.pem\ntls-key-file %[1]s/db.key",
		m.Dir))})
	lab.WaitValue(t, lab.DefaultTimeout, "the server to start", func(ctx context.Context) (any, error) {
		return sendCommand(ctx, m.Dir, "PING")
	})

	var commits int64
	for _, c := range []struct {
		command      []any
		ca, password string
		want         string // This is a part of the error, or "" if the write must succeed.
	}{
		{[]any{"PING"}, ca, "change-me", ""},
		{[]any{"PING"}, otherCA, "change-me", "unknown authority"},
		{[]any{"PING"}, ca, "wrong", synthetic.ErrSetup.Error()},
		{[]any{"CONFIG", "SET", "min-replicas-to-write", 1}, ca, "change-me", "NOREPLICAS"},
		{[]any{"CONFIG", "SET", "min-replicas-to-write", 0, "replica-read-only", "no"}, ca, "change-me", ""},
		{[]any{"REPLICAOF", "127.0.0.1", 0}, ca, "change-me", "not a primary"},
	} {
		must.Get(sendCommand(t.Context(), m.Dir, c.command[0].(string), c.command[1:]...))(t)
		settings := map[string]string{
			"address":     m.Host.IP() + ":6380",
			"password":    c.password,
			"ca":          c.ca,
			"server_name": "db",
		}
		env := synthetic.Env{Node: memlog.New("w1"), Dial: new(net.Dialer).DialContext}
		_, err := must.Get(endpoint.Open(env, &recovery.EndpointSpec{}, settings))(t).WriteAndRead(t.Context(), "test")
		if c.want == "" {
			commits++
			must.NoError(t, err)
		} else if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%v: got %v, want %q", c.command, err, c.want)
		}
		if n := must.Get(readMarker(t.Context(), m, "test"))(t); n != commits {
			t.Fatalf("%v: the counter is %d, want %d", c.command, n, commits)
		}
	}
}
