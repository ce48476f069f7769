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

// netns runs functions in a network of their own, below a folder of their own.
type netns struct {
	do   chan func()
	ns   *os.File
	root string
}

// The first thread stays out of namespaces: its network is that of the process.
func init() { runtime.LockOSThread() }

func newNetns(t *testing.T) *netns { return netnsAt(t, t.TempDir()) }

func netnsAt(t *testing.T, root string) *netns {
	t.Helper()
	r := &netns{do: make(chan func()), root: root}
	ready := make(chan error)
	go func() {
		runtime.LockOSThread() // and never unlocked: the thread ends with the goroutine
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

// cable joins two namespaces, and returns the card of the machine.
func cable(t *testing.T, router *netns, lan string, machine *netns, eth string) (card netlink.Link) {
	t.Helper()
	router.run(t, func() error {
		attrs := netlink.NewLinkAttrs()
		attrs.Name = lan
		attrs.HardwareAddr = net.HardwareAddr{2, 0, 0, 0, 0, 1}
		err := netlink.LinkAdd(&netlink.Veth{LinkAttrs: attrs, PeerName: eth, PeerHardwareAddr: net.HardwareAddr{2, 0, 0, 0, 0, 2}, PeerNamespace: netlink.NsFd(machine.ns.Fd())})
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
		if card, err = netlink.LinkByName(eth); err != nil {
			return err
		}
		return netlink.LinkSetUp(card)
	})
	return card
}

// advertise answers whoever looks for a router, until the test ends.
func advertise(t *testing.T, card string, answer *ndp.RouterAdvertisement) error {
	i, err := net.InterfaceByName(card)
	if err != nil {
		return err
	}
	i.Name = strconv.Itoa(i.Index) // the name means nothing to the goroutine below: it is in another network
	conn, own, err := ndp.Listen(i, ndp.LinkLocal)
	if err != nil {
		return err
	}
	t.Cleanup(func() { conn.Close() })
	if err := conn.JoinGroup(netip.MustParseAddr("ff02::2")); err != nil {
		return err
	}
	answer.Options = append(answer.Options, &ndp.RecursiveDNSServer{Lifetime: time.Hour, Servers: []netip.Addr{own.WithZone("")}})
	go func() {
		for {
			m, _, _, err := conn.ReadFrom()
			if err != nil {
				return
			}
			if _, ok := m.(*ndp.RouterSolicitation); ok {
				_ = conn.WriteTo(answer, nil, netip.MustParseAddr("ff02::1")) // a test that misses it fails
			}
		}
	}()
	return nil
}

var timeServer = net.ParseIP("fd00:1::123")

// serve6 is a DHCPv6 server that has one address.
func serve6(t *testing.T, card string, lease net.IP) error {
	i, err := net.InterfaceByName(card)
	if err != nil {
		return err
	}
	id := dhcpv6.WithServerID(&dhcpv6.DUIDLL{LinkLayerAddr: net.HardwareAddr{2, 0, 0, 0, 0, 1}})
	ntp := dhcpv6.NTPSuboptionSrvAddr(timeServer)
	s, err := server6.NewServer(card, nil, func(conn net.PacketConn, peer net.Addr, m dhcpv6.DHCPv6) {
		question := m.(*dhcpv6.Message)
		with := []dhcpv6.Modifier{id, dhcpv6.WithOption(&dhcpv6.OptNTPServer{Suboptions: dhcpv6.Options{&ntp}})}
		if question.MessageType != dhcpv6.MessageTypeInformationRequest {
			given := *question.Options.OneIANA()
			given.Options.Options = dhcpv6.Options{&dhcpv6.OptIAAddress{IPv6Addr: lease, PreferredLifetime: time.Hour, ValidLifetime: time.Hour}}
			with = append(with, dhcpv6.WithOption(&given))
		}
		answer, err := dhcpv6.NewReplyFromMessage(question, with...)
		if question.MessageType == dhcpv6.MessageTypeSolicit && question.GetOneOption(dhcpv6.OptionRapidCommit) == nil {
			answer, err = dhcpv6.NewAdvertiseFromSolicit(question, with...)
		}
		if err != nil {
			t.Error(err)
			return
		}
		to := *peer.(*net.UDPAddr)
		to.Zone = strconv.Itoa(i.Index)
		_, _ = conn.WriteTo(answer.ToBytes(), &to) // a test that misses it fails
	})
	if err != nil {
		return err
	}
	t.Cleanup(func() { s.Close() })
	go func() { _ = s.Serve() }() // ends with Close
	return nil
}

// TestNetworkWithIPv6Only has a router and a DHCPv6 server at the other end of a cable.
func TestNetworkWithIPv6Only(t *testing.T) {
	if isolate(t) == "" {
		return
	}
	prefix := netip.MustParseAddr("fd00:1::")
	own, leased := netip.MustParseAddr("fd00:1::ff:fe00:2"), netip.MustParseAddr("fd00:1::77")
	for i, c := range []struct {
		name           string
		managed, alone bool // the flags M, and the one of the prefix with which machines make addresses
		gone           bool // there is no router
		silent         bool // there is no DHCPv6 server any more
		known, want    netip.Addr
	}{
		{name: "the machine makes its address", alone: true, want: own},
		{name: "the card was replaced", alone: true, known: netip.MustParseAddr("fd00:1::5"), want: netip.MustParseAddr("fd00:1::5")},
		{name: "the router failed", gone: true, known: own, want: own},
		{name: "the DHCPv6 server has it", managed: true, want: leased},
		{name: "both", managed: true, alone: true, want: leased},
		{name: "the DHCPv6 server failed", managed: true, silent: true, known: leased, want: leased},
		{name: "a witness that made it before there was a server", managed: true, alone: true, known: own, want: own},
	} {
		t.Run(c.name, func(t *testing.T) {
			router, machine := newNetns(t), newNetns(t)
			lan, eth := fmt.Sprint("lan", i), fmt.Sprint("machine", i) // package net remembers the numbers of cards, whichever network they are in
			card := cable(t, router, lan, machine, eth)
			router.run(t, func() error { return linkLocal(t.Context(), lan) })
			machine.run(t, func() error { return linkLocal(t.Context(), eth) })
			router.run(t, func() error {
				if c.gone {
					return nil
				}
				err := advertise(t, lan, &ndp.RouterAdvertisement{
					RouterLifetime: time.Hour, ManagedConfiguration: c.managed, OtherConfiguration: true,
					Options: []ndp.Option{&ndp.PrefixInformation{
						PrefixLength: 64, Prefix: prefix, OnLink: true, AutonomousAddressConfiguration: c.alone, ValidLifetime: time.Hour, PreferredLifetime: time.Hour,
					}},
				})
				if err != nil || c.silent {
					return err
				}
				return serve6(t, lan, leased.AsSlice())
			})
			machine.run(t, func() error {
				conn, err := listenToRouters(card)
				if err != nil {
					return err
				}
				defer conn.Close()
				heard, err := conn.find(t.Context(), c.known)
				if err != nil {
					return err
				}
				got, err := follow(t.Context(), card, heard, c.known)
				if err != nil {
					return err
				}
				told := len(got.dns) == 1 && got.dns[0].Zone() == eth && slices.Equal(got.ntp, []string{timeServer.String()})
				if got.address.Addr() != c.want || told == (c.gone || c.silent) {
					t.Errorf("%+v, want %s", got, c.want)
				}
				if err := last6(card, got.address); err != nil {
					return err
				}
				have, err := netlink.AddrList(card, netlink.FAMILY_V6)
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

// linkLocal waits until a card has its first address.
func linkLocal(ctx context.Context, card string) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for {
		l, err := netlink.LinkByName(card)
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
