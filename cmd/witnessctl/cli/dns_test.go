package cli

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/witness/api"
)

// A resolver has the new response as soon as it has queried any witness. Late resolvers are counted
// by network, because they often share one.
func TestPropagationOverAllWitnesses(t *testing.T) {
	saw := func(node string, after ...any) api.DNSPropagationsBody {
		change := api.DNSPropagation{Name: "www.a.test.", Index: 7, TTL: 5}
		for i := 0; i < len(after); i += 2 {
			change.Resolvers = append(change.Resolvers, api.ResolverFetch{
				Resolver: after[i].(string),
				After:    after[i+1].(float64),
			})
		}
		return api.DNSPropagationsBody{Meta: api.Meta{Node: node}, Changes: []api.DNSPropagation{change}}
	}
	got := mergePropagations([]api.DNSPropagationsBody{
		saw("w1", "192.0.2.1", 41.0, "192.0.2.2", 3.0, "192.0.2.3", 60.0, "2001:db8:0:1::1", 30.0, "10.0.0.1", 1.0),
		saw("w2", "192.0.2.1", 2.0, "192.0.2.2", 90.0, "192.0.2.4", 50.0),
	}, nil)
	if len(got) != 1 {
		t.Fatal(got)
	}
	var late []string
	for _, f := range got[0].Resolvers {
		if f.Late {
			late = append(late, f.Resolver+" "+f.Witness)
		}
	}
	if len(got[0].Resolvers) != 6 || strings.Join(late, ", ") != "2001:db8:0:1::1 w1, 192.0.2.4 w2, 192.0.2.3 w1" {
		t.Errorf("%+v, late: %v", got[0].Resolvers, late)
	}
	if networks := fmt.Sprint(got[0].Late); networks != "[{192.0.2.0/24 2 4} {2001:db8::/56 1 1}]" {
		t.Error(networks)
	}
}

// Each case simulates the TTL that one kind of resolver returns, sampled every half second.
func TestEvaluateTTLSamples(t *testing.T) {
	for _, tt := range []struct {
		name string
		ttl  func(at time.Duration) int // seconds
		want string
	}{
		{"counts down and fetches again", func(at time.Duration) int { return 5 - int(at/time.Second)%5 }, "honors"},
		{
			"starts in the middle",
			func(at time.Duration) int { return 5 - int((at+2*time.Second)/time.Second)%5 },
			"honors",
		},
		{"keeps nothing", func(time.Duration) int { return 5 }, "honors"},
		{"counts to zero", func(at time.Duration) int { return 5 - int(at/time.Second)%6 }, "honors"},
		{"a floor of a minute", func(at time.Duration) int { return 60 - int(at/time.Second) }, "raises the TTL"},
		{
			"serves what is stale",
			func(at time.Duration) int { return max(1, 5-int(at/time.Second)) },
			"after its TTL has expired",
		},
	} {
		var samples []ttlSample
		for at := time.Duration(0); at < 13*time.Second; at += 500 * time.Millisecond {
			samples = append(samples, ttlSample{at, uint32(tt.ttl(at))})
		}
		if ok, says := evaluateTTLSamples(samples, 5); !strings.Contains(says, tt.want) || ok != (tt.want == "honors") {
			t.Errorf("%s: %v, %s", tt.name, ok, says)
		}
	}
}

// The input is in the format of ss 6.1. It has a client, a server on a dual-stack socket, a
// connection to the primary, and a connection to another port.
func TestParseConnections(t *testing.T) {
	got := parseConnections(`0      0      10.0.0.5:40000 10.0.0.1:3306 users:(("haproxy",pid=7,fd=9))
0      0      [::ffff:10.0.0.1]:3306 [::ffff:10.0.0.6]:40001 users:(("mariadbd",pid=8,fd=9))
0      0      10.0.0.1:40002 10.0.0.2:3306
0      0      10.0.0.1:22 10.0.0.6:40003
`, []netip.AddrPort{netip.MustParseAddrPort("10.0.0.1:3306")})
	want := "10.0.0.5:40000 to 10.0.0.1:3306 (haproxy); [::ffff:10.0.0.6]:40001 to [::ffff:10.0.0.1]:3306"
	if strings.Join(got, "; ") != want {
		t.Errorf("%q, want %s", got, want)
	}
}
