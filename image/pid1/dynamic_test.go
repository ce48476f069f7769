//go:build integration && linux

package pid1

import (
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/insomniacslk/dhcp/dhcpv4"
	"github.com/insomniacslk/dhcp/dhcpv4/server4"
	"github.com/mdlayher/ndp"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// newIPv4LAN connects a machine with the given witnessd configuration to a DHCP server that ignores
// its first ignoredRequests requests.
func newIPv4LAN(
	t *testing.T, number int, config string, ignoredRequests int64,
) (router, machine *netns, iface netlink.Link, server *server4.Server) {
	t.Helper()
	router, machine = newNetns(t), newNetns(t)
	putFile(t, machine.root, witnessConfigFile, config)
	putFile(t, machine.root, resolvConfFile, "")
	lan := fmt.Sprint("lan4", number)
	iface = connectNamespaces(t, router, lan, machine, fmt.Sprint("machine4", number))
	router.run(t, func() error {
		own, err := netlink.LinkByName(lan)
		if err != nil {
			return err
		}
		if err := netlink.AddrAdd(own, &netlink.Addr{
			IPNet: &net.IPNet{IP: net.IPv4(10, 9, 0, 1), Mask: net.CIDRMask(24, 32)},
		}); err != nil {
			return err
		}
		server, err = serveDHCPv4(t, lan, ignoredRequests)
		return err
	})
	return router, machine, iface, server
}

// serveDHCPv4 starts a DHCP server that leases the requested address, or else 10.9.0.7.
func serveDHCPv4(t *testing.T, iface string, ignoredRequests int64) (*server4.Server, error) {
	own := net.IPv4(10, 9, 0, 1)
	var heard atomic.Int64
	s, err := server4.NewServer(iface, nil, func(conn net.PacketConn, peer net.Addr, m *dhcpv4.DHCPv4) {
		if heard.Add(1) <= ignoredRequests {
			return
		}
		kind, lease := dhcpv4.MessageTypeOffer, m.RequestedIPAddress()
		if m.MessageType() == dhcpv4.MessageTypeRequest {
			kind = dhcpv4.MessageTypeAck
		}
		if lease == nil {
			lease = net.IPv4(10, 9, 0, 7)
		}
		response, err := dhcpv4.NewReplyFromRequest(m,
			dhcpv4.WithMessageType(kind),
			dhcpv4.WithYourIP(lease),
			dhcpv4.WithServerIP(own),
			dhcpv4.WithOption(dhcpv4.OptServerIdentifier(own)),
			dhcpv4.WithNetmask(net.CIDRMask(24, 32)),
			dhcpv4.WithRouter(own),
			dhcpv4.WithDNS(own),
			dhcpv4.WithLeaseTime(3600),
		)
		if err == nil {
			_, _ = conn.WriteTo(response.ToBytes(), peer) // A lost response fails the test.
		}
	})
	if err == nil {
		t.Cleanup(func() { s.Close() })
		go func() { _ = s.Serve() }() // Close stops the server.
	}
	return s, err
}

// TestStartWithoutDHCP checks that a witness reuses its saved lease. After a power failure, the
// DHCP server may run on a machine that is waiting for this witness's vote.
func TestStartWithoutDHCP(t *testing.T) {
	if rerunInNetns(t) == "" {
		return
	}
	const want = "10.9.0.77"
	_, machine, iface, server := newIPv4LAN(t, 0, "peer: {listen: \""+want+":7400\"}", 0)
	for _, start := range []string{"with the server", "without it"} {
		machine.run(t, func() error {
			got, err := (&machineSettings{}).configureDynamic(t.Context(), iface)
			if err != nil || got.String() != want {
				t.Errorf("%s: %s, %v", start, got, err)
			}
			have, err := netlink.AddrList(iface, netlink.FAMILY_V4)
			if err != nil || len(have) != 1 || have[0].Flags&unix.IFA_F_PERMANENT == 0 {
				return fmt.Errorf("%s: %v, %w", start, have, err)
			}
			routes, err := netlink.RouteList(iface, netlink.FAMILY_V4)
			if err != nil || len(routes) != 2 {
				t.Errorf("%s: %v, %v", start, routes, err)
			}
			return netlink.AddrDel(iface, &have[0]) // This simulates a shutdown.
		})
		if text, err := os.ReadFile(filepath.Join(machine.root, resolvConfFile)); err != nil ||
			string(text) != "nameserver 10.9.0.1\n" {
			t.Errorf("%s: %q, %v", start, text, err)
		}
		_ = server.Close() // In the second round, the server is already closed.
	}
}

// TestNewMachineBehindASlowSwitch checks that a new machine whose first DHCP requests are lost
// tries DHCP again after an IPv6 router has responded, and uses IPv6 only if that fails too.
func TestNewMachineBehindASlowSwitch(t *testing.T) {
	if rerunInNetns(t) == "" {
		return
	}
	for i, c := range []struct {
		deaf int64
		want string
	}{{3, "10.9.0.7"}, {1000, "fd00:1::ff:fe00:2"}} {
		router, machine, iface, _ := newIPv4LAN(t, i+1, "", c.deaf)
		router.run(t, func() error {
			lan := fmt.Sprint("lan4", i+1)
			if err := waitForLinkLocal(t.Context(), lan); err != nil {
				return err
			}
			return serveRouterAdvertisements(t, lan, &ndp.RouterAdvertisement{
				RouterLifetime: time.Hour,
				Options: []ndp.Option{&ndp.PrefixInformation{
					PrefixLength:                   64,
					Prefix:                         netip.MustParseAddr("fd00:1::"),
					OnLink:                         true,
					AutonomousAddressConfiguration: true,
					ValidLifetime:                  time.Hour,
					PreferredLifetime:              time.Hour,
				}},
			})
		})
		machine.run(t, func() error {
			got, err := (&machineSettings{}).configureDynamic(t.Context(), iface)
			if err != nil || got.String() != c.want {
				t.Errorf("%d questions are not heard: %s, %v", c.deaf, got, err)
			}
			return nil
		})
	}
}
