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

// lan4 is a machine with a configuration, and a DHCP server that does not hear the first
// questions.
func lan4(t *testing.T, number int, config string, deaf int64) (router, machine *netns, card netlink.Link, server *server4.Server) {
	t.Helper()
	router, machine = newNetns(t), newNetns(t)
	putFile(t, machine.root, nodeFile, config)
	putFile(t, machine.root, resolver, "")
	lan := fmt.Sprint("lan4", number)
	card = cable(t, router, lan, machine, fmt.Sprint("machine4", number))
	router.run(t, func() error {
		own, err := netlink.LinkByName(lan)
		if err != nil {
			return err
		}
		if err := netlink.AddrAdd(own, &netlink.Addr{IPNet: &net.IPNet{IP: net.IPv4(10, 9, 0, 1), Mask: net.CIDRMask(24, 32)}}); err != nil {
			return err
		}
		server, err = serve4(t, lan, deaf)
		return err
	})
	return router, machine, card, server
}

// serve4 is a DHCP server that gives the address which it is asked for, or 10.9.0.7.
func serve4(t *testing.T, card string, deaf int64) (*server4.Server, error) {
	own := net.IPv4(10, 9, 0, 1)
	var heard atomic.Int64
	s, err := server4.NewServer(card, nil, func(conn net.PacketConn, peer net.Addr, m *dhcpv4.DHCPv4) {
		if heard.Add(1) <= deaf {
			return
		}
		kind, lease := dhcpv4.MessageTypeOffer, m.RequestedIPAddress()
		if m.MessageType() == dhcpv4.MessageTypeRequest {
			kind = dhcpv4.MessageTypeAck
		}
		if lease == nil {
			lease = net.IPv4(10, 9, 0, 7)
		}
		answer, err := dhcpv4.NewReplyFromRequest(m, dhcpv4.WithMessageType(kind), dhcpv4.WithYourIP(lease), dhcpv4.WithServerIP(own),
			dhcpv4.WithOption(dhcpv4.OptServerIdentifier(own)), dhcpv4.WithNetmask(net.CIDRMask(24, 32)), dhcpv4.WithRouter(own), dhcpv4.WithDNS(own), dhcpv4.WithLeaseTime(3600))
		if err == nil {
			_, _ = conn.WriteTo(answer.ToBytes(), peer) // a test that misses it fails
		}
	})
	if err == nil {
		t.Cleanup(func() { s.Close() })
		go func() { _ = s.Serve() }() // ends with Close
	}
	return s, err
}

// TestStartWithoutDHCP: the power was cut, and the DHCP server runs on a machine that waits for
// the vote of this one.
func TestStartWithoutDHCP(t *testing.T) {
	if isolate(t) == "" {
		return
	}
	const want = "10.9.0.77"
	_, machine, card, server := lan4(t, 0, "peer: {listen: \""+want+":7400\"}", 0)
	for _, start := range []string{"with the server", "without it"} {
		machine.run(t, func() error {
			got, err := (&machineSettings{}).dynamic(t.Context(), card)
			if err != nil || got.String() != want {
				t.Errorf("%s: %s, %v", start, got, err)
			}
			have, err := netlink.AddrList(card, netlink.FAMILY_V4)
			if err != nil || len(have) != 1 || have[0].Flags&unix.IFA_F_PERMANENT == 0 {
				return fmt.Errorf("%s: %v, %w", start, have, err)
			}
			routes, err := netlink.RouteList(card, netlink.FAMILY_V4)
			if err != nil || len(routes) != 2 {
				t.Errorf("%s: %v, %v", start, routes, err)
			}
			return netlink.AddrDel(card, &have[0]) // the machine ends
		})
		if text, err := os.ReadFile(filepath.Join(machine.root, resolver)); err != nil || string(text) != "nameserver 10.9.0.1\n" {
			t.Errorf("%s: %q, %v", start, text, err)
		}
		_ = server.Close() // the second time it is closed already
	}
}

// TestNewMachineBehindASlowSwitch: nothing that it said in its first seconds was heard, and
// then a router answered before the DHCP server was asked again.
func TestNewMachineBehindASlowSwitch(t *testing.T) {
	if isolate(t) == "" {
		return
	}
	for i, c := range []struct {
		deaf int64
		want string
	}{{3, "10.9.0.7"}, {1000, "fd00:1::ff:fe00:2"}} {
		router, machine, card, _ := lan4(t, i+1, "", c.deaf)
		router.run(t, func() error {
			lan := fmt.Sprint("lan4", i+1)
			if err := linkLocal(t.Context(), lan); err != nil {
				return err
			}
			return advertise(t, lan, &ndp.RouterAdvertisement{RouterLifetime: time.Hour, Options: []ndp.Option{&ndp.PrefixInformation{
				PrefixLength: 64, Prefix: netip.MustParseAddr("fd00:1::"), OnLink: true, AutonomousAddressConfiguration: true, ValidLifetime: time.Hour, PreferredLifetime: time.Hour,
			}}})
		})
		machine.run(t, func() error {
			got, err := (&machineSettings{}).dynamic(t.Context(), card)
			if err != nil || got.String() != c.want {
				t.Errorf("%d questions are not heard: %s, %v", c.deaf, got, err)
			}
			return nil
		})
	}
}
