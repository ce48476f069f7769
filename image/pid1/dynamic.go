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

// configureDynamic gets an address from the network, by DHCP or by IPv6 autoconfiguration. A
// witness must get the address at which the other witnesses know it. A new machine prefers IPv4,
// because the other witnesses may have only IPv4 even if the network offers both.
func (s *machineSettings) configureDynamic(ctx context.Context, link netlink.Link) (netip.Addr, error) {
	raw, _ := readWitnessFile(configDir, witnessConfigName) // A new machine has no configuration.
	s.witnessAddr = advertisedAddress(raw)
	if s.witnessAddr.Is6() {
		return s.configureIPv6(ctx, link)
	}
	address, err := s.configureDHCP(ctx, link)
	if err == nil || ctx.Err() != nil || errors.As(err, new(*addressConflict)) {
		return address, err
	}
	if s.witnessAddr.IsValid() {
		return s.reuseSavedLease(ctx, link, err)
	}
	if isTokenIPv4Only(s.Join) {
		return address, err
	}
	address, err6 := s.configureIPv6(ctx, link)
	if err6 != nil {
		return address, errors.Join(err, err6)
	}
	if address.Is6() {
		logf("no DHCP server responds, so this witness will use the IPv6 address %s. Witnesses that have only IPv4 "+
			"cannot reach it there. If you need IPv4, fix DHCP and reboot this machine, or configure a static IPv4 "+
			"address with the setting `address`",
			address)
	}
	return address, nil
}

// reuseSavedLease configures a witness with its saved lease when DHCP has failed with dhcpErr. It
// keeps trying to reach the DHCP server in the background.
func (s *machineSettings) reuseSavedLease(ctx context.Context, link netlink.Link, dhcpErr error) (netip.Addr, error) {
	leased, err := readSavedLease(leaseFile, s.witnessAddr)
	if err != nil {
		return netip.Addr{}, errors.Join(dhcpErr, err)
	}
	logf("continuing with the previous address %s, because DHCP did not provide an address. Cause: "+
		"%v", s.witnessAddr, dhcpErr)
	address, err := s.applyDHCPSettings(ctx, link, *leased)
	if err == nil {
		s.workers.Go(func() { s.renewLease(ctx, link, nil) })
	}
	return address, err
}

// tokenAddresses returns the addresses of the witnesses in a join token. For a witness that is
// given by host name, the entry is the invalid address.
func tokenAddresses(token string) (out []netip.Addr) {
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

// isTokenIPv4Only reports whether a join token lists witnesses, and all of them by an IPv4 address.
func isTokenIPv4Only(token string) bool {
	all := tokenAddresses(token)
	return len(all) > 0 && !slices.ContainsFunc(all, func(a netip.Addr) bool { return !a.Is4() })
}

// listenAddress returns the local address on which a witnessd configuration listens for peers. The
// result is invalid if the configuration does not require a specific address. The appliance uses
// the result to keep the witness at its address when it configures the network, and to detect that
// the address must be changed.
func listenAddress(config []byte) netip.Addr {
	var c listenConfig
	_ = yaml.Unmarshal(config, &c) // An invalid configuration gives no address.
	if at, _ := netip.ParseAddrPort(c.Peer.Listen); !at.Addr().IsUnspecified() {
		return at.Addr()
	}
	return netip.Addr{}
}

// advertisedAddress returns the address at which the other witnesses know the witness with this
// witnessd configuration: the advertised address, or else the listen address. The result is invalid
// if neither is a specific IP address.
func advertisedAddress(config []byte) netip.Addr {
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
