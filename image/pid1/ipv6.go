//go:build linux

package pid1

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"time"

	"github.com/insomniacslk/dhcp/dhcpv6"
	"github.com/insomniacslk/dhcp/dhcpv6/nclient6"
	"github.com/insomniacslk/dhcp/iana"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/image/settings"
	"github.com/quorate/quorate/internal/retry"
)

const (
	// routerWait is how long a router may take to respond. It is solicited three times (RFC 4861).
	routerWait = 2 * time.Second
	// addressSettleTimeout is how long the kernel may take for duplicate address detection.
	addressSettleTimeout = 5 * time.Second
	// addressRefreshInterval is how often the address is made permanent again.
	addressRefreshInterval = time.Minute
)

// ipv6Config is the configuration that an IPv6 network provides to a machine without static
// settings.
type ipv6Config struct {
	address netip.Prefix
	dns     []netip.Addr
	ntp     []string
	renewAt time.Time // renewAt is zero if the address is not a DHCPv6 lease.
}

// configureIPv6 configures the interface by IPv6 autoconfiguration, and maintains the result in the
// background. The kernel takes the address and the gateway from router advertisements (RFC 4862).
// This code handles the DNS servers, and everything that routers delegate to DHCPv6.
//
// s.witnessAddr is the address at which the other witnesses know this one. A machine that has no
// such address yet first tries DHCP once more, and returns an IPv4 address if that succeeds.
func (s *machineSettings) configureIPv6(ctx context.Context, link netlink.Link) (netip.Addr, error) {
	conn, err := listenToRouters(link)
	if err != nil {
		return netip.Addr{}, err
	}
	advert, err := conn.findRouter(ctx, s.witnessAddr)
	if err == nil && !s.witnessAddr.IsValid() {
		// Many switches block all traffic for the first 30 s, so the earlier DHCP attempt may have
		// been lost. A router has now responded, so another failure means that there is no DHCP
		// server.
		if address, lerr := s.configureDHCP(ctx, link); lerr == nil {
			return address, conn.Close()
		}
	}
	var config ipv6Config
	if err == nil {
		config, err = acquireIPv6Address(ctx, link, advert, s.witnessAddr)
	}
	if err == nil {
		err = s.applyIPv6Config(link, config)
	}
	if err != nil {
		err = fmt.Errorf("IPv6 autoconfiguration failed on %s: %w", link.Attrs().Name, err)
		return netip.Addr{}, errors.Join(err, conn.Close())
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	s.workers.Go(func() { s.maintainIPv6(ctx, conn, link, config, advert.dns) })
	return config.address.Addr(), nil
}

// findRouter sends up to three router solicitations, and returns the first advertisement. If no
// router responds and witnessAddr is valid, it returns a substitute with the /64 prefix of that
// address. A witness thus starts without a router: the other witnesses may be on the same link, and
// the kernel notices a router that comes back.
func (c *routerConn) findRouter(ctx context.Context, witnessAddr netip.Addr) (*routerAdvertisement, error) {
	for range 3 {
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		if err := c.sendSolicitation(); err != nil {
			return nil, err
		}
		if r, err := c.readAdvertisement(routerWait); err == nil {
			return r, nil
		}
	}
	if !witnessAddr.IsValid() {
		return nil, errors.New("no IPv6 router responds")
	}
	logf("no IPv6 router responds on %s. This witness keeps the address %s", c.iface.Name, witnessAddr)
	return &routerAdvertisement{prefixes: []netip.Prefix{netip.PrefixFrom(witnessAddr, 64).Masked()}}, nil
}

// acquireIPv6Address queries DHCPv6 if the advertisement asks for that, and waits until the
// interface has an address that has passed duplicate address detection. If witnessAddr is valid, it
// assigns that address and accepts no other.
func acquireIPv6Address(
	ctx context.Context, link netlink.Link, advert *routerAdvertisement, witnessAddr netip.Addr,
) (ipv6Config, error) {
	config := ipv6Config{dns: advert.dns}
	// The flag managed means that DHCPv6 provides addresses, and otherConfig means that it provides
	// other settings.
	if advert.managed || advert.otherConfig {
		err := config.queryDHCPv6(ctx, link, advert.managed)
		if err == nil && advert.managed {
			err = makeAddressPermanent(link, config.address)
		}
		if err != nil {
			logf("DHCPv6 failed on %s: %v", link.Attrs().Name, err) // The advertisement alone may be enough.
		}
	}
	witnessPrefix := netip.PrefixFrom(witnessAddr, witnessAddr.BitLen())
	// Assign the address of the witness explicitly. A replaced interface would derive a different
	// address, and the DHCPv6 server may be gone.
	if witnessAddr.IsValid() {
		for _, p := range advert.prefixes {
			if p.Contains(witnessAddr) {
				witnessPrefix = netip.PrefixFrom(witnessAddr, p.Bits())
			}
		}
		if err := makeAddressPermanent(link, witnessPrefix); err != nil {
			return config, err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, addressSettleTimeout)
	defer cancel()
	for {
		addrs, err := netlink.AddrList(link, netlink.FAMILY_V6)
		if err != nil {
			return config, err
		}
		if a := chooseIPv6Address(addrs, witnessAddr, config.address.Addr()); a.IsValid() {
			config.address = a
			return config, nil
		}
		if !retry.Sleep(ctx, 100*time.Millisecond) {
			if witnessAddr.IsValid() {
				// The kernel runs duplicate address detection only once per address. Remove the
				// address, so that the next attempt runs it again.
				_ = netlink.AddrDel(link, &netlink.Addr{IPNet: ipNet(witnessPrefix)})
				return config, fmt.Errorf("another machine is using this witness's address %s. The other witnesses "+
					"contact this witness at that address",
					witnessAddr)
			}
			return config, errors.New("an IPv6 router responds, but this machine received no address")
		}
	}
}

// chooseIPv6Address selects the machine's address from those of its interface. If witnessAddr is
// valid, only that address qualifies. Otherwise the order of preference is the address leased by
// DHCPv6, a public address, and a private address. Temporary (privacy) addresses never qualify,
// because they change.
//
// The result is invalid if no address qualifies, or while the best one is still in duplicate
// address detection.
func chooseIPv6Address(addrs []netlink.Addr, witnessAddr, leased netip.Addr) netip.Prefix {
	preferences := []func(netip.Addr) bool{
		func(a netip.Addr) bool { return a == witnessAddr },
		func(a netip.Addr) bool { return a == leased },
		func(a netip.Addr) bool { return !a.IsPrivate() },
		netip.Addr.IsGlobalUnicast,
	}
	if witnessAddr.IsValid() {
		preferences = preferences[:1]
	}
	for _, matches := range preferences {
		for _, candidate := range addrs {
			ip, ok := netip.AddrFromSlice(candidate.IP)
			if !ok || !ip.IsGlobalUnicast() {
				continue
			}
			isDuplicateOrTemporary := candidate.Flags&(unix.IFA_F_DADFAILED|unix.IFA_F_TEMPORARY) != 0
			if isDuplicateOrTemporary || !matches(ip) {
				continue
			}
			if candidate.Flags&unix.IFA_F_TENTATIVE != 0 {
				return netip.Prefix{}
			}
			bits, _ := candidate.Mask.Size()
			return netip.PrefixFrom(ip, bits)
		}
	}
	return netip.Prefix{}
}

// queryDHCPv6 requests DNS and time servers from a DHCPv6 server (RFC 8415), and also an address if
// wantAddress is set. It stores the results in a.
func (a *ipv6Config) queryDHCPv6(ctx context.Context, link netlink.Link, wantAddress bool) error {
	iface := link.Attrs()
	client, err := nclient6.New(iface.Name, nclient6.WithTimeout(2*time.Second), nclient6.WithRetry(2))
	if err != nil {
		return err
	}
	defer client.Close()
	// An ID that is based on the MAC address stays the same across reboots.
	clientID := dhcpv6.WithClientID(&dhcpv6.DUIDLL{HWType: iana.HWTypeEthernet, LinkLayerAddr: iface.HardwareAddr})
	requestedOptions := dhcpv6.WithRequestedOptions(dhcpv6.OptionDNSRecursiveNameServer, dhcpv6.OptionNTPServer)
	var reply *dhcpv6.Message
	if wantAddress {
		reply, err = client.RapidSolicit(ctx, clientID, requestedOptions)
	} else {
		var question *dhcpv6.Message
		if question, err = dhcpv6.NewMessage(clientID, requestedOptions); err != nil {
			return err
		}
		question.MessageType = dhcpv6.MessageTypeInformationRequest
		reply, err = client.SendAndRead(ctx, client.RemoteAddr(), question,
			nclient6.IsMessageType(dhcpv6.MessageTypeReply))
	}
	if err != nil {
		return err
	}
	for _, server := range reply.Options.DNS() {
		if ip, ok := netip.AddrFromSlice(server); ok && !slices.Contains(a.dns, ip) {
			a.dns = append(a.dns, ip)
		}
	}
	for _, server := range reply.Options.NTPServers() {
		a.ntp = append(a.ntp, server.String())
	}
	if !wantAddress {
		return nil
	}
	association := reply.Options.OneIANA()
	if association == nil || association.Options.OneAddress() == nil {
		return errors.New("the DHCPv6 response contains no address")
	}
	leased := association.Options.OneAddress()
	ip, _ := netip.AddrFromSlice(leased.IPv6Addr) // The address always has 16 bytes.
	a.address = netip.PrefixFrom(ip, ip.BitLen())
	a.renewAt = time.Now().Add(max(leased.ValidLifetime/2, addressRefreshInterval))
	return nil
}

// makeAddressPermanent assigns an address to the interface with an unlimited lifetime, or removes
// the expiry of an existing one. A router that fails together with the databases must not take the
// witnesses offline.
func makeAddressPermanent(link netlink.Link, a netip.Prefix) error {
	return netlink.AddrReplace(link, &netlink.Addr{IPNet: ipNet(a)})
}

// applyIPv6Config records config as the current uplink, makes its address permanent, and writes
// resolv.conf. DNS servers that the operator has configured take precedence.
func (s *machineSettings) applyIPv6Config(link netlink.Link, config ipv6Config) error {
	servers := s.DNS
	if len(servers) == 0 {
		servers = config.dns
	}
	s.uplink.Store(&uplink{
		settings.Settings{Address: []netip.Prefix{config.address}, DNS: servers, NTP: config.ntp},
		link,
	})
	return errors.Join(makeAddressPermanent(link, config.address), writeResolver(servers))
}

// maintainIPv6 keeps the address permanent, renews a DHCPv6 lease, and follows changes to the
// advertised DNS servers, until ctx is canceled. dns holds the servers of the last advertisement.
func (s *machineSettings) maintainIPv6(
	ctx context.Context, conn *routerConn, link netlink.Link, config ipv6Config, dns []netip.Addr,
) {
	for ctx.Err() == nil {
		if err := makeAddressPermanent(link, config.address); err != nil {
			logf("the IPv6 address %s may expire, because its lifetime cannot be extended: %v",
				config.address.Addr(), err)
		}
		if !config.renewAt.IsZero() && time.Now().After(config.renewAt) {
			next := ipv6Config{}
			if err := next.queryDHCPv6(ctx, link, true); err == nil && next.address != config.address {
				logf("DHCPv6 now offers the address %s, but this witness keeps %s. The other witnesses connect to "+
					"the old address. Reserve %[2]s for this machine in the DHCPv6 "+
					"server", next.address.Addr(), config.address.Addr())
			}
			config.renewAt = time.Now().Add(max(time.Until(next.renewAt), addressRefreshInterval))
		}
		advert, err := conn.readAdvertisement(addressRefreshInterval)
		if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
			retry.Sleep(ctx, addressRefreshInterval) // The next read may also fail immediately.
		}
		retry.Sleep(ctx, time.Second) // Even in a flood, handle only one advertisement per second.
		if err != nil || len(s.DNS) > 0 {
			continue
		}
		if len(advert.dns) == 0 || slices.Equal(advert.dns, dns) {
			continue
		}
		dns = advert.dns
		if ctx.Err() == nil {
			logIfError("cannot update this machine's list of DNS servers", writeResolver(dns))
		}
	}
}
