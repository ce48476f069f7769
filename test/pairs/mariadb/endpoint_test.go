//go:build integration

package mariadb

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/pairs"
	"github.com/quorate/quorate/witness/recovery"
	endpoint "github.com/quorate/quorate/witness/recovery/mariadb"
	"github.com/quorate/quorate/witness/recovery/synthetic"
)

// prepareEndpoint runs the SQL of docs/guides/measuring.md, and returns a function that reads a
// counter.
func prepareEndpoint(
	t *testing.T, s *service, primary *pairs.Member,
) func(context.Context, *pairs.Member, string) (int64, error) {
	must.Get(s.connectAs("root", primary).Exec(lab.ReadExample(t, "measuring/mariadb.sql")))(t)
	return func(ctx context.Context, m *pairs.Member, name string) (n int64, err error) {
		const query = "SELECT COALESCE(MAX(n), 0) FROM quorate.marker WHERE witness = ?"
		err = s.connectAs("root", m).QueryRowContext(ctx, query, name).Scan(&n)
		return n, err
	}
}

func TestEndpointMeasuresRTOAndRPO(t *testing.T) {
	s := &service{}
	p := pairs.Open(t, pairs.Options{Service: s, Port: 3306, RealClock: true})
	marker := prepareEndpoint(t, s, p.Heal(t))
	p.CompareMeasurements(t, pairs.Endpoint{Driver: "mariadb", Settings: "password: change me", ReadMarker: marker})
}

// TestEndpointLogin checks how the witnesses' synthetic client handles TLS settings, accounts and a
// read-only server. It uses one server without an agent.
func TestEndpointLogin(t *testing.T) {
	t.Parallel()
	m := pairs.NewMembers(t, lab.OpenLoopback(t))[0]
	ca, otherCA := pairs.WriteSelfSignedCert(t, m.Dir, "db"), pairs.WriteSelfSignedCert(t, m.Dir, "other")
	s := &service{options: fmt.Sprintf("ssl_cert = %s/db.pem\nssl_key = %[1]s/db.key", m.Dir)}
	s.SetUp(t, m)
	m.Host.MustStart(t, lab.Command{Argv: []string{"mariadbd", "--defaults-file=" + m.Dir + "/my.cnf"}})
	lab.Wait(t, lab.DefaultTimeout, "the server to start", s.connectAs("root", m).PingContext)
	marker := prepareEndpoint(t, s, m)

	const admin = "CREATE USER admin IDENTIFIED BY 'change me'; GRANT ALL ON *.* TO admin"
	var commits int64
	for _, c := range []struct {
		sql        string
		key, value string // One more setting.
		want       string // A part of the error, or "" if the write must succeed.
		unprepared bool
	}{
		{"SET GLOBAL read_only = ON", "tls", "off", "read_only is on", false},
		{"SET GLOBAL read_only = OFF", "tls", "off", "", false},
		{"ALTER USER quorate REQUIRE SSL", "tls", "off", "Access denied", true},
		{"DO 0", "tls", "prefer", "", false},
		{"DO 0", "ca", ca, "", false},
		{"DO 0", "ca", otherCA, "unknown authority", false},
		{"DO 0", "password", "wrong", "Access denied", true},
		{admin, "user", "admin", "could write to a replica", true},
	} {
		must.Get(s.connectAs("root", m).Exec(c.sql))(t)
		settings := map[string]string{"address": m.Host.IP() + ":3306", "password": "change me"}
		settings[c.key] = c.value
		env := synthetic.Env{Node: memlog.New("w1"), Dial: new(net.Dialer).DialContext}
		_, err := must.Get(endpoint.Open(env, &recovery.EndpointSpec{}, settings))(t).WriteAndRead(t.Context(), "test")
		if c.want == "" {
			commits++
			must.NoError(t, err)
		} else if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s, %s: got %v, want %q", c.sql, c.key, err, c.want)
		}
		if errors.Is(err, synthetic.ErrSetup) != c.unprepared {
			t.Errorf("%s, %s: %v is classified wrongly", c.sql, c.key, err)
		}
		if n := must.Get(marker(t.Context(), m, "test"))(t); n != commits {
			t.Fatalf("%s, %s: the counter is %d, want %d", c.sql, c.key, n, commits)
		}
	}
}
