//go:build integration

package anycast

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/routing/routerlab"
)

var serviceAddresses = []string{routerlab.ServiceIPv4, routerlab.ServiceIPv6}

// formatClusters returns the configuration of clusters that have the given service addresses. The
// clusters never have a primary, so each witness is its own next hop.
func formatClusters(addresses ...string) string {
	text := "sites: [{name: site1}]\nhosts: [{name: h1, addresses: [10.77.0.21, \"fd00:77::21\"]}]\nclusters:\n"
	for i, chunk := range slices.Collect(slices.Chunk(addresses, 8)) {
		entries := lab.Map(chunk, func(a string) string { return fmt.Sprintf("{address: %q, method: bgp}", a) })
		text += fmt.Sprintf("- {name: c%d, kind: lease, fencing: self, members: [{name: a, host: h1, port: %d}], "+
			"service_addresses: [%s]}\n", i, 1000+i, strings.Join(entries, ", "))
	}
	return text
}

// TestChangeOfOneRouter gives one router a wrong AS number, corrects it, and changes a setting of all
// sessions. The other router's routes must not be interrupted.
func TestChangeOfOneRouter(t *testing.T) {
	startLongTest(t)
	f := newFixture(t, routerlab.RouterAS, nil)
	clusters, w := formatClusters(serviceAddresses...), f.witnesses.Nodes
	correct := f.network.YAML(t, "")
	f.witnesses.Apply(t, correct+clusters)
	f.waitNextHops(t, serviceAddresses, w...)
	// The witness reads the state of its sessions twice a second. It logs the loss of a session only if
	// it has seen that session established.
	lab.WaitFor(t, waitTimeout, "the log entries of all four sessions", func() bool {
		return strings.Count(w[0].Output(), "BGP session established") == 4
	})

	start := time.Now()
	changed, unchanged := f.network.Routers[0], f.network.Routers[1]
	f.witnesses.Apply(t, strings.Replace(correct, "as: 65000", "as: 65001", 1)+clusters)
	changed.WaitNextHops(t, routerlab.ServiceIPv4)
	waitLog(t, w[0], "The router's AS number differs from the configured one")
	f.witnesses.Apply(t, correct+clusters)
	f.waitNextHops(t, serviceAddresses, w...)
	must.Equal(t, strings.Count(w[0].Output(), "BGP session lost"), 2, "the sessions of the changed router")

	f.witnesses.Apply(t, f.network.YAML(t, "hold_time: 12s")+clusters)
	lab.WaitFor(t, waitTimeout, "new sessions", func() bool {
		neighbors := must.Get(changed.Query(t.Context(), "show bgp neighbors"))(t)
		protocols := must.Get(unchanged.Query(t.Context(), "show protocols all"))(t)
		return strings.Count(neighbors, "Hold time is 12") == 6 && strings.Count(protocols, "/12\n") == 6
	})
	lab.Sleep(t, 3*time.Second) // The witnesses send their routes within 2 s.
	for _, address := range serviceAddresses {
		for _, change := range unchanged.Changes(t, address, start) {
			must.Equal(t, len(change.NextHops), len(w), address, change)
		}
	}

	// Routers do not keep the routes of a witness that no longer has them in its configuration.
	restricted := strings.ReplaceAll(correct, "site: site1,", "witnesses: [w2, w3],")
	f.witnesses.Apply(t, restricted+clusters+"witnesses: [{name: w1}, {name: w2}, {name: w3}]\n")
	f.waitNextHops(t, serviceAddresses, w[1], w[2])
	waitOutput(t, w[0].Host, "echo count=$(ss -Hntp | grep -c witness-bgp)", "count=0")
}

// TestWithdrawWithoutQuorum checks that setting for a partitioned and for a frozen witness.
func TestWithdrawWithoutQuorum(t *testing.T) {
	startLongTest(t)
	f := newFixture(t, routerlab.RouterAS, nil)
	f.witnesses.Apply(t, f.network.YAML(t, "without_quorum: withdraw")+formatClusters(serviceAddresses...))
	f.waitNextHops(t, serviceAddresses, f.witnesses.Nodes...)
	w := f.witnesses.Others(f.witnesses.WaitLeader(t))[0]
	f.partitionWitness(t, w)
	f.waitNextHops(t, serviceAddresses, f.witnesses.Others(w)...)
	f.lab.Heal(t, w.Host)
	f.waitNextHops(t, serviceAddresses, f.witnesses.Nodes...)
	w.Signal(syscall.SIGSTOP)
	f.waitNextHops(t, serviceAddresses, f.witnesses.Others(w)...)
	w.Signal(syscall.SIGCONT)
	f.waitNextHops(t, serviceAddresses, f.witnesses.Nodes...)
}

// TestManyRoutesAndIPForwarding announces 2,000 addresses. The machine of one witness forwards packets,
// but must not forward those for which the witness is the next hop.
func TestManyRoutesAndIPForwarding(t *testing.T) {
	startLongTest(t)
	f := newFixture(t, routerlab.RouterAS, nil)
	w := f.witnesses.Nodes[0]
	w.Host.Run(t, "sysctl", "net.ipv4.ip_forward=1", "net.ipv6.conf.all.forwarding=1")
	addresses := slices.Clone(serviceAddresses)
	for i := range 1998 {
		addresses = append(addresses, fmt.Sprintf("2001:db8:100::1:%x", i))
	}
	f.witnesses.Apply(t, f.network.YAML(t, "")+formatClusters(addresses...))
	countRoutes := func(filter string) string {
		return "echo count=$({ ip -4 route; ip -6 route; } | grep -cE '^" + filter + "(10.100.|2001:db8:100:)')."
	}
	for _, r := range f.network.Routers {
		waitOutput(t, r.Host, countRoutes(""), "count=2000.")
	}
	waitOutput(t, w.Host, countRoutes("unreachable "), "count=2000.")
	waitOutput(t, f.witnesses.Nodes[1].Host, countRoutes("unreachable "), "count=0.")

	// The next process removes the routes that a killed process has left behind.
	w.Kill()
	w.Host.Run(t, "sysctl", "net.ipv6.conf.all.forwarding=0")
	f.witnesses.Start(t, w)
	waitOutput(t, w.Host, countRoutes("unreachable "), "count=1.")
	w.Stop(t)
	waitOutput(t, w.Host, countRoutes("unreachable "), "count=0.")
}
