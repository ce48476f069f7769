package check

import (
	"context"
	"io"
	"net"
	"net/netip"
	"testing"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/recovery"
	"github.com/quorate/quorate/witness/recovery/synthetic"
)

// dialProtectedRedis returns a connection that refuses every command, as Redis does before a login.
func dialProtectedRedis(context.Context, string, string) (net.Conn, error) {
	client, server := net.Pipe()
	go func() {
		defer server.Close()
		for request := make([]byte, 4096); ; {
			if _, err := server.Read(request); err != nil {
				return
			}
			_, _ = io.WriteString(server, "-NOAUTH Authentication required.\r\n")
		}
	}()
	return client, nil
}

func TestRedisWithPasswordIsNotReportedAsBroken(t *testing.T) {
	p := &addressProbe{
		Checker: &Checker{Env: synthetic.Env{Node: memlog.New("w1").Witness("w1")}, DialHost: dialProtectedRedis},
		cluster: &cluster.Cluster{Name: "cache"},
		primary: &cluster.MemberSpec{Name: "a"},
		address: netip.MustParseAddr("10.100.0.10"),
		port:    "6379",
	}
	result := p.compareIdentities(t.Context(), "10.0.1.21",
		p.listIdentifiers(&databaseLogin{driver: recovery.DriverRedis}))
	must.Equal(t, result.Result, api.AddressNotVerified)
	must.Contain(t, result.Text, "the address responds", "needs the Redis password", "`cluster: cache`")
	must.Equal(t, result.Error, "")
}
