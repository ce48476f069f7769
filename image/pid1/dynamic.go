//go:build linux

package pid1

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"
	"go.yaml.in/yaml/v3"

	"github.com/quorate/quorate/internal/pki"
)

// dynamic takes the address that the network gives. A witness has to get the one by which
// the others know it. A new machine would rather have one of IPv4: where there is both, the
// other witnesses may have that only.
func (s *machineSettings) dynamic(ctx context.Context, link netlink.Link) (netip.Addr, error) {
	raw, _ := readOwn(configDir, nodeName) // without it this is no witness yet
	s.known = addressOf(raw)
	if s.known.Is6() {
		return s.configure6(ctx, link)
	}
	address, err := s.lease(ctx, link)
	if err == nil || ctx.Err() != nil || errors.As(err, new(*conflict)) {
		return address, err
	}
	if s.known.IsValid() {
		return s.goOn(ctx, link, err)
	}
	if onlyIPv4(s.Join) {
		return address, err
	}
	address, err6 := s.configure6(ctx, link)
	if err6 != nil {
		return address, errors.Join(err, err6)
	}
	if address.Is6() {
		say("no DHCP server responds, so this witness will use the IPv6 address %s. "+
			"If the other witnesses have only IPv4, reboot this machine when a DHCP server is available, or set `address`", address)
	}
	return address, nil
}

// goOn gives a witness the address that it had, while no DHCP server answers.
func (s *machineSettings) goOn(ctx context.Context, link netlink.Link, silent error) (netip.Addr, error) {
	g, err := remembered(leaseFile, s.known)
	if err != nil {
		return netip.Addr{}, errors.Join(silent, err)
	}
	say("continuing with the previous address %s, because DHCP provided none. Cause: %v", s.known, silent)
	address, err := s.take(ctx, link, *g)
	if err == nil {
		s.work.Go(func() { s.renew(ctx, link, nil) })
	}
	return address, err
}

// invitedBy returns the addresses of the witnesses in a token; an invalid one for a name.
func invitedBy(token string) (out []netip.Addr) {
	t, err := pki.ParseJoinToken(token)
	if err != nil {
		return nil
	}
	for _, server := range t.Servers {
		at, _ := netip.ParseAddrPort(strings.TrimPrefix(server, "https://"))
		out = append(out, at.Addr())
	}
	return out
}

// onlyIPv4 says whether a token is for witnesses that have no other addresses.
func onlyIPv4(token string) bool {
	all := invitedBy(token)
	return len(all) > 0 && !slices.ContainsFunc(all, func(a netip.Addr) bool { return !a.Is4() })
}

// listenOf returns the address that the witness of a configuration needs on its machine, if it needs one.
func listenOf(config []byte) netip.Addr {
	var c listens
	_ = yaml.Unmarshal(config, &c) // then it has none
	if at, _ := netip.ParseAddrPort(c.Peer.Listen); !at.Addr().IsUnspecified() {
		return at.Addr()
	}
	return netip.Addr{}
}

// addressOf returns the address by which the others know the witness of a configuration,
// if it is known by an address.
func addressOf(config []byte) netip.Addr {
	var c struct {
		Peer struct{ Listen, Advertise string }
	}
	if yaml.Unmarshal(config, &c) != nil {
		return netip.Addr{}
	}
	for _, text := range []string{c.Peer.Advertise, c.Peer.Listen} {
		host, _, err := net.SplitHostPort(text)
		if a, perr := netip.ParseAddr(host); err == nil && perr == nil && !a.IsUnspecified() {
			return a
		}
	}
	return netip.Addr{}
}
