//go:build integration

package anycast

import (
	"fmt"
	"syscall"
	"testing"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/routing/routerlab"
)

// TestWitnessesLeaveAndReturn partitions, freezes and kills a witness.
func TestWitnessesLeaveAndReturn(t *testing.T) {
	t.Parallel()
	f := newFixture(t, routerlab.RouterAS, nil)
	f.applyExample(t)
	all := f.witnesses.Nodes
	f.waitGroup(t, all...)
	router := f.network.Routers[0]
	waitOutput(t, router.Client, "dig +short @"+routerlab.AnycastIPv4+" ns1.db.example.org", "10.0.1.11")

	sendARP := func(address string) error {
		_, err := router.Host.TryRun(t.Context(), "arping", "-c1", "-w1", "-Ieth0", address)
		return err
	}
	must.NoError(t, sendARP(all[0].Host.IP()))
	must.Equal(t, lab.ExitCode(sendARP(routerlab.AnycastIPv4)), 1, "no witness may answer ARP for the anycast address")

	w := f.witnesses.Others(f.witnesses.WaitLeader(t))[0]
	others := f.witnesses.Others(w)
	f.partitionWitness(t, w)
	f.waitGroup(t, others...)
	f.lab.Heal(t, w.Host)
	f.waitGroup(t, all...)

	// Only witnessd is frozen. Its child keeps the sessions up.
	w.Signal(syscall.SIGSTOP)
	f.waitGroup(t, others...)
	w.Signal(syscall.SIGCONT)
	f.waitGroup(t, all...)

	// With graceful restart, the routers would keep the route for longer than this test waits.
	w.Kill()
	f.waitGroup(t, others...)
	f.witnesses.Start(t, w)
	f.waitGroup(t, all...)
}

// TestBestWitnessesAnswerWithoutQuorum uses iBGP. A witness whose DNS port is blocked leaves the group,
// and stays out when the two others lose the quorum.
func TestBestWitnessesAnswerWithoutQuorum(t *testing.T) {
	startLongTest(t)
	f := newFixture(t, routerlab.WitnessAS, nil)
	f.applyExample(t, fmt.Sprint("as: ", routerlab.RouterAS), fmt.Sprint("as: ", routerlab.WitnessAS))
	w := f.witnesses.Nodes
	f.waitGroup(t, w...)

	w[0].Host.Run(t, "nft", "add table inet dns; add chain inet dns in { type filter hook input priority 0; }; "+
		"add rule inet dns in udp dport 53 drop")
	f.waitGroup(t, w[1], w[2])
	waitLog(t, w[0], "does not answer DNS queries on "+routerlab.AnycastIPv4)

	f.partitionWitness(t, w[1])
	f.partitionWitness(t, w[2])
	for _, r := range f.network.Routers {
		query := map[routerlab.Software]string{routerlab.FRR: "show ip bgp ", routerlab.BIRD: "show route all "}
		want := map[routerlab.Software]string{routerlab.FRR: "metric 100,", routerlab.BIRD: "med: 100"}
		lab.WaitFor(t, waitTimeout, "all witnesses to notice the lost quorum", func() bool {
			table := must.Get(r.Query(t.Context(), query[r.Software()]+routerlab.AnycastIPv4+"/32"))(t)
			return lab.CheckContains(table, "200") == nil && lab.CheckContains(table, want[r.Software()]) != nil
		})
	}
	f.waitGroup(t, w[1], w[2])

	w[0].Host.Run(t, "nft", "delete table inet dns")
	f.waitGroup(t, w...)
}

// TestWitnessWithoutCapability follows the instructions that such a witness logs. When the anycast
// addresses are removed from the configuration, only the addresses of the operator remain.
func TestWitnessWithoutCapability(t *testing.T) {
	startLongTest(t)
	f := newFixture(t, routerlab.RouterAS, map[string][]string{"w1": {"setpriv", "--bounding-set", "-net_admin"}})
	w := f.witnesses.Nodes
	w[2].Host.Run(t, "sh", "-c", "ip address add 10.100.0.53/32 dev lo scope host")
	f.applyExample(t)
	f.waitGroup(t, w[1], w[2])
	// A witness changes the ARP settings only for an address that it has added itself.
	const readARPSettings = "echo $(sysctl -n net.ipv4.conf.eth0.arp_ignore net.ipv4.conf.eth0.arp_announce)"
	waitOutput(t, w[1].Host, readARPSettings, "3 2")
	waitLog(t, w[2], "answering ARP requests")
	waitOutput(t, w[2].Host, readARPSettings, "0 0")
	waitLog(t, w[0], "CAP_NET_ADMIN", "answering ARP requests")
	for _, command := range []string{
		"ip address add 10.100.0.53/32 dev lo scope host",
		"ip address add 2001:db8:100::53/128 dev lo nodad preferred_lft 0",
	} {
		waitLog(t, w[0], command)
		w[0].Host.Run(t, "sh", "-c", command)
	}
	f.waitGroup(t, w...)

	f.applyExample(t, "  dns_anycast:", "  # dns_anycast:")
	f.waitNextHops(t, anycastAddresses)
	waitOutput(t, w[1].Host, "echo count=$(ip address show dev lo | grep -c '53/')", "count=0")
	waitOutput(t, w[0].Host, "echo count=$(ip address show dev lo | grep -c '53/')", "count=2")
	waitOutput(t, w[1].Host, readARPSettings, "0 0")
}

// TestRemovedWitnessLeaves checks that a removed witness, which keeps running, no longer gets queries
// and no longer announces a service address.
func TestRemovedWitnessLeaves(t *testing.T) {
	startLongTest(t)
	f := newFixture(t, routerlab.RouterAS, nil)
	f.applyExample(t, "zones:", formatClusters(routerlab.ServiceIPv6)+"zones:")
	f.waitNextHops(t, []string{routerlab.ServiceIPv6}, f.witnesses.Nodes...)
	w := f.witnesses.Others(f.witnesses.WaitLeader(t))[0]
	remaining := *f.witnesses
	remaining.Nodes = f.witnesses.Others(w)
	remaining.Ctl(t, "witness", "remove", w.Name, "--reason", "a test", "--override", "witness.count,witness.spare")
	f.waitGroup(t, remaining.Nodes...)
	f.waitNextHops(t, []string{routerlab.ServiceIPv6}, remaining.Nodes...)
}
