//go:build integration && linux

package pid1

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"runtime"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/insomniacslk/dhcp/dhcpv6"
	"github.com/insomniacslk/dhcp/dhcpv6/server6"
	"github.com/mdlayher/ndp"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/test/must"
)

// netns runs functions in a separate network namespace with a separate root directory.
type netns struct {
	do   chan func()
	ns   *os.File
	root string
}

// init keeps the main thread out of the test namespaces, because its namespace is that of the whole
// process.
func init() { runtime.LockOSThread() }

func newNetns(t *testing.T) *netns { return netnsAt(t, t.TempDir()) }

// netnsAt starts a thread in a new network namespace with the given root directory. It skips the
// test without root privileges.
func netnsAt(t *testing.T, root string) *netns {
	t.Helper()
	r := &netns{do: make(chan func()), root: root}
	ready := make(chan error)
	go func() {
		runtime.LockOSThread() // The thread is never unlocked, so it exits with the goroutine.
		err := unix.Unshare(unix.CLONE_NEWNET | unix.CLONE_FS)
		if err == nil {
			r.ns, err = os.Open("/proc/thread-self/ns/net")
		}
		if err == nil {
			err = unix.Chroot(r.root)
		}
		ready <- err
		for f := range r.do {
			f()
		}
	}()
	if err := <-ready; err != nil {
		t.Skipf("this needs root: %v", err)
	}
	t.Cleanup(func() { close(r.do); r.ns.Close() })
	return r
}

func (r *netns) run(t *testing.T, f func() error) {
	t.Helper()
	err := make(chan error)
	r.do <- func() { err <- f() }
	must.NoError(t, <-err)
}

// connectNamespaces connects two namespaces with a veth pair, and returns the machine's interface.
func connectNamespaces(t *testing.T, router *netns, lan string, machine *netns, eth string) (iface netlink.Link) {
	t.Helper()
	router.run(t, func() error {
		attrs := netlink.NewLinkAttrs()
		attrs.Name = lan
		attrs.HardwareAddr = net.HardwareAddr{2, 0, 0, 0, 0, 1}
		err := netlink.LinkAdd(&netlink.Veth{
			LinkAttrs:        attrs,
			PeerName:         eth,
			PeerHardwareAddr: net.HardwareAddr{2, 0, 0, 0, 0, 2},
			PeerNamespace:    netlink.NsFd(machine.ns.Fd()),
		})
		if err != nil {
			return err
		}
		own, err := netlink.LinkByName(lan)
		if err != nil {
			return err
		}
		return netlink.LinkSetUp(own)
	})
	machine.run(t, func() (err error) {
		if iface, err = netlink.LinkByName(eth); err != nil {
			return err
		}
		return netlink.LinkSetUp(iface)
	})
	return iface
}

// serveRouterAdvertisements answers router solicitations until the test ends.
func serveRouterAdvertisements(t *testing.T, iface string, response *ndp.RouterAdvertisement) error {
	i, err := net.InterfaceByName(iface)
	if err != nil {
		return err
	}
	// The goroutine below runs in another namespace, where the name cannot be resolved.
	i.Name = strconv.Itoa(i.Index)
	conn, own, err := ndp.Listen(i, ndp.LinkLocal)
	if err != nil {
		return err
	}
	t.Cleanup(func() { conn.Close() })
	if err := conn.JoinGroup(netip.MustParseAddr("ff02::2")); err != nil {
		return err
	}
	response.Options = append(response.Options, &ndp.RecursiveDNSServer{
		Lifetime: time.Hour,
		Servers:  []netip.Addr{own.WithZone("")},
	})
	go func() {
		for {
			m, _, _, err := conn.ReadFrom()
			if err != nil {
				return
			}
			if _, ok := m.(*ndp.RouterSolicitation); ok {
				// A lost response fails the test.
				_ = conn.WriteTo(response, nil, netip.MustParseAddr("ff02::1"))
			}
		}
	}()
	return nil
}

var timeServer = net.ParseIP("fd00:1::123")

// serveDHCPv6 starts a DHCPv6 server that leases one address.
func serveDHCPv6(t *testing.T, iface string, lease net.IP) error {
	i, err := net.InterfaceByName(iface)
	if err != nil {
		return err
	}
	id := dhcpv6.WithServerID(&dhcpv6.DUIDLL{LinkLayerAddr: net.HardwareAddr{2, 0, 0, 0, 0, 1}})
	ntp := dhcpv6.NTPSuboptionSrvAddr(timeServer)
	s, err := server6.NewServer(iface, nil, func(conn net.PacketConn, peer net.Addr, m dhcpv6.DHCPv6) {
		question := m.(*dhcpv6.Message)
		with := []dhcpv6.Modifier{id, dhcpv6.WithOption(&dhcpv6.OptNTPServer{Suboptions: dhcpv6.Options{&ntp}})}
		if question.MessageType != dhcpv6.MessageTypeInformationRequest {
			given := *question.Options.OneIANA()
			given.Options.Options = dhcpv6.Options{
				&dhcpv6.OptIAAddress{IPv6Addr: lease, PreferredLifetime: time.Hour, ValidLifetime: time.Hour},
			}
			with = append(with, dhcpv6.WithOption(&given))
		}
		response, err := dhcpv6.NewReplyFromMessage(question, with...)
		if question.MessageType == dhcpv6.MessageTypeSolicit && question.GetOneOption(dhcpv6.OptionRapidCommit) == nil {
			response, err = dhcpv6.NewAdvertiseFromSolicit(question, with...)
		}
		if err != nil {
			t.Error(err)
			return
		}
		to := *peer.(*net.UDPAddr)
		to.Zone = strconv.Itoa(i.Index)
		_, _ = conn.WriteTo(response.ToBytes(), &to) // A lost response fails the test.
	})
	if err != nil {
		return err
	}
	t.Cleanup(func() { s.Close() })
	go func() { _ = s.Serve() }() // Close stops the server.
	return nil
}

// TestNetworkWithIPv6Only checks which address a machine takes with various IPv6 routers and DHCPv6
// servers.
func TestNetworkWithIPv6Only(t *testing.T) {
	if rerunInNetns(t) == "" {
		return
	}
	prefix := netip.MustParseAddr("fd00:1::")
	own, leased := netip.MustParseAddr("fd00:1::ff:fe00:2"), netip.MustParseAddr("fd00:1::77")
	for i, c := range []struct {
		name           string
		managed, alone bool // These are the router's M flag and the autonomous flag of its prefix.
		gone           bool // There is no router.
		silent         bool // There is no DHCPv6 server.
		known, want    netip.Addr
	}{
		{name: "the machine makes its address", alone: true, want: own},
		{
			name:  "the card was replaced",
			alone: true,
			known: netip.MustParseAddr("fd00:1::5"),
			want:  netip.MustParseAddr("fd00:1::5"),
		},
		{name: "the router failed", gone: true, known: own, want: own},
		{name: "the DHCPv6 server has it", managed: true, want: leased},
		{name: "both", managed: true, alone: true, want: leased},
		{name: "the DHCPv6 server failed", managed: true, silent: true, known: leased, want: leased},
		{name: "a witness that made it before there was a server", managed: true, alone: true, known: own, want: own},
	} {
		t.Run(c.name, func(t *testing.T) {
			router, machine := newNetns(t), newNetns(t)
			// The names must be unique, because package net caches interface indexes across
			// namespaces.
			lan, eth := fmt.Sprint("lan", i), fmt.Sprint("machine", i)
			iface := connectNamespaces(t, router, lan, machine, eth)
			router.run(t, func() error { return waitForLinkLocal(t.Context(), lan) })
			machine.run(t, func() error { return waitForLinkLocal(t.Context(), eth) })
			router.run(t, func() error {
				if c.gone {
					return nil
				}
				err := serveRouterAdvertisements(t, lan, &ndp.RouterAdvertisement{
					RouterLifetime: time.Hour, ManagedConfiguration: c.managed, OtherConfiguration: true,
					Options: []ndp.Option{&ndp.PrefixInformation{
						PrefixLength:                   64,
						Prefix:                         prefix,
						OnLink:                         true,
						AutonomousAddressConfiguration: c.alone,
						ValidLifetime:                  time.Hour,
						PreferredLifetime:              time.Hour,
					}},
				})
				if err != nil || c.silent {
					return err
				}
				return serveDHCPv6(t, lan, leased.AsSlice())
			})
			machine.run(t, func() error {
				conn, err := listenToRouters(iface)
				if err != nil {
					return err
				}
				defer conn.Close()
				advert, err := conn.findRouter(t.Context(), c.known)
				if err != nil {
					return err
				}
				got, err := acquireIPv6Address(t.Context(), iface, advert, c.known)
				if err != nil {
					return err
				}
				hasServers := len(got.dns) == 1 && got.dns[0].Zone() == eth &&
					slices.Equal(got.ntp, []string{timeServer.String()})
				if got.address.Addr() != c.want || hasServers == (c.gone || c.silent) {
					t.Errorf("%+v, want %s", got, c.want)
				}
				if err := makeAddressPermanent(iface, got.address); err != nil {
					return err
				}
				have, err := netlink.AddrList(iface, netlink.FAMILY_V6)
				for _, a := range have {
					if a.IP.Equal(c.want.AsSlice()) && a.Flags&unix.IFA_F_PERMANENT == 0 {
						t.Errorf("the address goes away with the router: %+v", a)
					}
				}
				return err
			})
		})
	}
}

// waitForLinkLocal waits until an interface has a usable IPv6 link-local address.
func waitForLinkLocal(ctx context.Context, iface string) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for {
		l, err := netlink.LinkByName(iface)
		if err != nil {
			return err
		}
		have, err := netlink.AddrList(l, netlink.FAMILY_V6)
		if err != nil {
			return err
		}
		for _, a := range have {
			if a.IP.IsLinkLocalUnicast() && a.Flags&unix.IFA_F_TENTATIVE == 0 {
				return nil
			}
		}
		if !retry.Sleep(ctx, 50*time.Millisecond) {
			return ctx.Err()
		}
	}
}
