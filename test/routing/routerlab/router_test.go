//go:build integration

package routerlab

import (
	"fmt"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

// speakerConfig makes BIRD announce the service addresses in place of a witness.
const speakerConfig = `log stderr all;
router id %[1]s;
protocol device {}
protocol static { ipv4; route 10.100.0.10/32 blackhole; }
protocol static { ipv6; route 2001:db8:100::10/128 blackhole; }
template bgp speaker { local as 65100; neighbor as 65000; password "CHANGE-ME"; multihop; connect delay time 1; }
template bgp v4 from speaker { ipv4 { import none; export all; next hop address %[2]s; }; }
template bgp v6 from speaker { ipv6 { import none; export all; next hop address %[3]s; }; }
`

// TestSplitIsDetected checks that the tests would notice a router that splits the traffic. Two speakers
// announce different next hops with equal attributes, and both routers then use both next hops.
func TestSplitIsDetected(t *testing.T) {
	l := lab.Open(t)
	witnesses := []*lab.Host{l.AddHost(t, "w1", 11), l.AddHost(t, "w2", 12), l.AddHost(t, "w3", 13)}
	databases := []*lab.Host{l.AddHost(t, "h1", 21), l.AddHost(t, "h2", 22)}
	AddServiceAddresses(t, databases...)
	n := New(t, l, witnesses)
	n.AddRouter(t, Options{Software: FRR})
	n.AddRouter(t, Options{Software: BIRD})
	defer must.Get(databases[0].Listen(t.Context(), "[::]:80"))(t).Close()

	for i, database := range databases {
		config := fmt.Sprintf(speakerConfig, witnesses[i].IP(), database.IP(), IPv6(database))
		for _, r := range n.Routers {
			config += fmt.Sprintf("protocol bgp from v4 { neighbor %s; }\nprotocol bgp from v6 { neighbor %s; }\n",
				r.Host.IP(), IPv6(r.Host))
		}
		path := lab.WriteFile(t, l.DataDir(), witnesses[i].Name()+".conf", config)
		witnesses[i].MustStart(t, lab.Command{Argv: []string{"bird", "-f", "-c", path, "-s", path + ".ctl"}})
		for _, r := range n.Routers {
			for _, address := range []string{ServiceIPv4, ServiceIPv6} {
				r.WaitNextHops(t, address, databases[:i+1]...)
				if i == 0 {
					r.Client.WaitPort(t, lab.DefaultTimeout/4, "["+address+"]:80")
					must.NoError(t, r.CheckNeverSplit(t, address, time.Time{}, databases...))
					continue
				}
				lab.WaitFor(t, lab.DefaultTimeout/4, "the split to be detected", func() bool {
					return r.CheckNeverSplit(t, address, time.Time{}, databases...) != nil
				})
			}
		}
	}
	for _, r := range n.Routers {
		r.WaitSessions(t, 4)
		r.WaitReceived(t, ServiceIPv4, databases...)
		r.WaitReceived(t, ServiceIPv6, databases...)
		r.Stop(t)
		r.WaitNextHops(t, ServiceIPv4)
	}
}
