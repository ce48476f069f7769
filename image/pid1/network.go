//go:build linux

package pid1

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/hw"
	"github.com/quorate/quorate/image/settings"
	"github.com/quorate/quorate/internal/retry"
)

// resolver is where /etc/resolv.conf points to.
const resolver = "/run/resolv.conf"

// patience is how long a card may take to see its cable.
const patience = 5 * time.Second

// cableTime is how long the first card may take for it before the drivers of others are loaded.
const cableTime = time.Second

// network brings the network up, waits until there is an address, and returns it.
// A cable may be plugged in any time. A witness waits for an address that another machine has;
// a new machine returns the *conflict.
func (s *machineSettings) network(ctx context.Context, d *drivers) (netip.Addr, error) {
	if lo, err := netlink.LinkByName("lo"); err == nil {
		_ = netlink.LinkSetUp(lo) // it is always there, and allowed
	}
	if len(s.Bond) > 0 {
		d.load("bonding")
	}
	if s.VLAN != 0 {
		d.load("8021q")
	}
	defer resolve("address")
	began, said := time.Now(), false
	// A card takes a moment to see its cable; only then others are of interest.
	carded := func() bool {
		cards, err := wired()
		return err == nil && len(cards) > 0 && time.Since(began) < cableTime
	}
	for wait := 50 * time.Millisecond; ; {
		link, err := s.link()
		if err == nil {
			var addr netip.Addr
			if addr, err = s.address(ctx, link); err == nil {
				return addr, nil
			}
			if len(s.Address) == 0 && !errors.As(err, new(*conflict)) {
				s.port = nextPort(s.port) // this cable may lead elsewhere
			}
		}
		if errors.As(err, new(*conflict)) {
			if len(s.Address) > 0 && !there(nodeFile) {
				return netip.Addr{}, err
			}
			report("address", hw.HardwareProblem{Severe: true, Text: err.Error(), NextStep: "give one of the two machines a different address (this machine keeps retrying)"})
			said, wait = true, defendEvery // RFC 2131, 3.1
		}
		if link == nil && s.uplink.Load() != nil && time.Since(began) > cardTime && s.lacksCard() {
			return netip.Addr{}, errNoCard
		}
		if !said && time.Since(began) > patience {
			said, wait = true, time.Second // it may take days
			say("the network is not up yet, retrying: %v", err)
		}
		d.probe(carded)
		if !retry.Sleep(ctx, wait) {
			return netip.Addr{}, fmt.Errorf("%w: %w", context.Cause(ctx), err)
		}
	}
}

// address gives the interface its addresses and returns the first.
func (s *machineSettings) address(ctx context.Context, link netlink.Link) (netip.Addr, error) {
	if err := netlink.LinkSetUp(link); err != nil {
		return netip.Addr{}, err
	}
	if len(s.Address) == 0 {
		return s.dynamic(ctx, link)
	}
	return s.configure(ctx, link, &s.Settings, append(invitedBy(s.Join), s.Gateway...))
}

// configure gives the interface those of these addresses that it lacks, if all are free, and
// returns the first. See acquire for near.
func (s *machineSettings) configure(ctx context.Context, link netlink.Link, with *settings.Settings, near []netip.Addr) (netip.Addr, error) {
	have, err := netlink.AddrList(link, netlink.FAMILY_ALL)
	if err != nil {
		return netip.Addr{}, err
	}
	if slices.ContainsFunc(have, func(h netlink.Addr) bool { return h.IP.IsGlobalUnicast() }) {
		near = nil // the port is open
	}
	config, _ := readOwn(configDir, nodeName) // a new machine has none
	wanted, needed := with.Address, addressWith(with, listenOf(config))
	with = new(*with)
	with.Address = nil
	for _, a := range wanted {
		var err error
		if !slices.ContainsFunc(have, func(h netlink.Addr) bool { return h.IP.Equal(a.Addr().AsSlice()) && h.Flags&unix.IFA_F_TENTATIVE == 0 }) {
			err, near = s.acquire(ctx, link, a, near), nil
		}
		switch {
		case err == nil:
			with.Address = append(with.Address, a)
		case needed.IsValid() && a.Addr() != needed && errors.As(err, new(*conflict)): // that must not cost the vote
			report("second address", hw.HardwareProblem{Text: err.Error(), NextStep: "correct the setting `address`. Until then, the witness runs with its other addresses"})
			with.Gateway = slices.DeleteFunc(slices.Clone(with.Gateway), func(g netip.Addr) bool { return a.Contains(g) && !a.Contains(needed) })
		default:
			return netip.Addr{}, err
		}
	}
	for _, a := range with.Address {
		if err := netlink.AddrReplace(link, &netlink.Addr{IPNet: ipNet(a), Flags: unix.IFA_F_NODAD}); err != nil {
			return netip.Addr{}, fmt.Errorf("cannot assign the address %s: %w", a, err)
		}
	}
	if err := route(link, with.Gateway); err != nil {
		return netip.Addr{}, err
	}
	s.uplink.Store(&uplink{*with, link})
	return with.Address[0].Addr(), writeResolver(with.DNS)
}

// route makes these the gateways, beside those that routers of IPv6 name.
func route(link netlink.Link, gateways []netip.Addr) error {
	for _, g := range gateways {
		if err := netlink.RouteReplace(&netlink.Route{LinkIndex: link.Attrs().Index, Gw: g.AsSlice()}); err != nil {
			return fmt.Errorf("cannot set the gateway %s: %w", g, err)
		}
	}
	routes, err := netlink.RouteList(link, netlink.FAMILY_ALL)
	for _, r := range routes {
		if r.Gw != nil && r.Protocol == unix.RTPROT_BOOT && !slices.ContainsFunc(gateways, func(g netip.Addr) bool { return r.Gw.Equal(g.AsSlice()) }) {
			err = errors.Join(err, netlink.RouteDel(&netlink.Route{LinkIndex: r.LinkIndex, Gw: r.Gw}))
		}
	}
	return err
}

func ipNet(p netip.Prefix) *net.IPNet {
	return &net.IPNet{IP: p.Addr().AsSlice(), Mask: net.CIDRMask(p.Bits(), p.Addr().BitLen())}
}

func writeResolver(servers []netip.Addr) error {
	var b strings.Builder
	for _, a := range servers {
		fmt.Fprintln(&b, "nameserver", a)
	}
	return os.WriteFile(resolver, []byte(b.String()), 0o644)
}
