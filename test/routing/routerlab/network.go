package routerlab

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

// These are the values that the guide's examples use. The routers accept all four addresses.
const (
	ServiceIPv4 = "10.100.0.10"
	ServiceIPv6 = "2001:db8:100::10"
	AnycastIPv4 = "10.100.0.53"
	AnycastIPv6 = "2001:db8:100::53"

	RouterAS  = 65000
	WitnessAS = 65100
	Password  = "CHANGE-ME"
)

// maxRouters is the number of addresses that are reserved for routers, starting at 10.77.0.1.
const maxRouters = 9

// Network is a set of routers that have sessions with the same three witnesses.
type Network struct {
	Routers []*Router

	lab       *lab.Lab
	witnesses []*lab.Host
}

// New prepares the hosts of three witnesses for BGP. The witnesses must have addresses in
// 10.77.0.0/24, as after [lab.Lab.StartWitnesses].
func New(t testing.TB, l *lab.Lab, witnesses []*lab.Host) *Network {
	t.Helper()
	Attach(t, witnesses...)
	return &Network{lab: l, witnesses: witnesses}
}

// IPv6 returns the IPv6 address that belongs to the IPv4 address of a host. For example, 10.77.0.21
// yields fd00:77::21.
func IPv6(h *lab.Host) string { return deriveIPv6(h.IP()) }

func deriveIPv6(ipv4 string) string {
	b := netip.MustParseAddr(ipv4).As4()
	return netip.MustParseAddr(fmt.Sprintf("fd00:%d:%d::%d", b[1], b[2], b[3])).String()
}

// AddressFor returns the host's address in the address family of other.
func AddressFor(h *lab.Host, other string) string {
	if strings.Contains(other, ":") {
		return IPv6(h)
	}
	return h.IP()
}

// Attach gives hosts in 10.77.0.0/24 their IPv6 address, and routes to the clients of all present
// and future routers.
func Attach(t testing.TB, hosts ...*lab.Host) {
	t.Helper()
	for _, h := range hosts {
		commands := []string{"address replace " + IPv6(h) + "/64 dev eth0 nodad"}
		for n := 1; n <= maxRouters; n++ {
			gateway := fmt.Sprint("10.77.0.", n)
			commands = append(commands,
				formatRoutes(fmt.Sprintf("10.78.%d.0", n), gateway),
				formatRoutes(fmt.Sprintf("10.79.%d.0", n), gateway))
		}
		runIP(t, h, commands...)
	}
}

// AddServiceAddresses prepares database hosts as the guide describes. It also calls [Attach].
func AddServiceAddresses(t testing.TB, hosts ...*lab.Host) {
	t.Helper()
	Attach(t, hosts...)
	for _, h := range hosts {
		applySysctl(t, h, "host-sysctl.conf")
		runIP(t, h, "address add "+ServiceIPv4+"/32 dev lo", "address add "+ServiceIPv6+"/128 dev lo")
	}
}

// YAML returns the sections bgp and routers of quorate.yaml. bgpKeys has additional keys of the
// section bgp in flow style, such as "hold_time: 9s".
func (n *Network) YAML(t testing.TB, bgpKeys string) string {
	lab.Build(t, "cmd/witness-bgp") // A witness starts this program as soon as it has a router.
	text := fmt.Sprintf("bgp: {local_as: %d, %s}\nrouters:\n", WitnessAS, bgpKeys)
	for _, r := range n.Routers {
		text += fmt.Sprintf("- {name: %s, site: site1, addresses: [%s, %q], as: %d, settings: {password: %s}}\n",
			r.Host.Name(), r.Host.IP(), IPv6(r.Host), r.options.AS, Password)
	}
	return text
}

// addClient creates a host with the address ip, whose only link leads to the router. The router's end
// of the link has the first address of the subnet.
func (n *Network) addClient(t testing.TB, router *lab.Host, ip string) *lab.Host {
	t.Helper()
	client := must.Get(n.lab.NewHost(t.Context(), router.Name()+"-c", ip))(t)
	gateway := gatewayOf(ip)
	configure := func(device, ip string) string {
		return fmt.Sprintf("address add %s/24 dev %s\naddress add %s/64 dev %[2]s nodad\nlink set %[2]s up",
			ip, device, deriveIPv6(ip))
	}
	runIP(t, client, "link delete eth0", "link add eth0 type veth peer name eth1 netns "+router.Namespace())
	runIP(t, router, configure("eth1", gateway))
	runIP(t, client, configure("eth0", ip), "route add default via "+gateway,
		"route add ::/0 via "+deriveIPv6(gateway))
	return client
}

// gatewayOf returns the first address of the /24 that contains ip.
func gatewayOf(ip string) string { return ip[:strings.LastIndexByte(ip, '.')] + ".1" }

// formatRoutes returns the commands that add a route to an IPv4 subnet and to its IPv6 counterpart.
func formatRoutes(subnet, gateway string) string {
	return fmt.Sprintf("route replace %s/24 via %s\nroute replace %s/64 via %s",
		subnet, gateway, deriveIPv6(subnet), deriveIPv6(gateway))
}

// runIP runs commands of ip(8) on a host.
func runIP(t testing.TB, h *lab.Host, commands ...string) {
	t.Helper()
	script := strings.Join(commands, "\n") + "\n"
	must.Get(h.Exec(t.Context(), lab.Command{Argv: []string{"ip", "-batch", "-"}, Stdin: script}))(t)
}

// applySysctl applies an example file of the guide to the host's network namespace.
func applySysctl(t testing.TB, h *lab.Host, example string) {
	t.Helper()
	settings := lab.ReadExample(t, "client-routing/"+example)
	must.Get(h.Exec(t.Context(), lab.Command{Argv: []string{"sysctl", "-p", "-"}, Stdin: settings}))(t)
}
