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
	routerWait  = 2 * time.Second // for a router to answer; it is asked three times, RFC 4861
	settleTime  = 5 * time.Second // until the kernel knows that nobody else has an address
	holdAddress = time.Minute     // how often an address is made to last
)

// automatic is what a network with IPv6 gives to a machine without settings.
type automatic struct {
	address netip.Prefix
	dns     []netip.Addr
	ntp     []string
	renew   time.Time // zero: never, it is no lease
}

// configure6 lets IPv6 configure itself: the kernel takes address and gateway from what
// routers say, RFC 4862; name servers, and what routers leave to DHCPv6, are left to us.
func (s *machineSettings) configure6(ctx context.Context, link netlink.Link) (netip.Addr, error) {
	conn, err := listenToRouters(link)
	if err != nil {
		return netip.Addr{}, err
	}
	said, err := conn.find(ctx, s.known)
	if err == nil && !s.known.IsValid() {
		// Many switches let nothing through for the first 30 s. Now that a router is heard, a
		// DHCP server that is silent is none.
		if address, lerr := s.lease(ctx, link); lerr == nil {
			return address, conn.Close()
		}
	}
	var got automatic
	if err == nil {
		got, err = follow(ctx, link, said, s.known)
	}
	if err == nil {
		err = s.use6(link, got)
	}
	if err != nil {
		return netip.Addr{}, errors.Join(fmt.Errorf("IPv6 autoconfiguration failed on %s: %w", link.Attrs().Name, err), conn.Close())
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	s.work.Go(func() { s.hold6(ctx, conn, link, got, said.dns) })
	return got.address.Addr(), nil
}

// find asks for a router until one answers. A witness starts without one, too: the others
// may be near, and the kernel hears of a router that comes back.
func (c *routers) find(ctx context.Context, known netip.Addr) (*router, error) {
	for range 3 {
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		if err := c.ask(); err != nil {
			return nil, err
		}
		if r, err := c.hear(routerWait); err == nil {
			return r, nil
		}
	}
	if !known.IsValid() {
		return nil, errors.New("no IPv6 router responds")
	}
	say("no IPv6 router responds on %s. This witness keeps the address %s", c.card.Name, known)
	return &router{prefixes: []netip.Prefix{netip.PrefixFrom(known, 64).Masked()}}, nil
}

// follow does what a router says, and waits for the address.
func follow(ctx context.Context, link netlink.Link, r *router, known netip.Addr) (automatic, error) {
	got := automatic{dns: r.dns}
	if r.managed || r.other {
		err := got.ask(ctx, link, r.managed)
		if err == nil && r.managed {
			err = last6(link, got.address)
		}
		if err != nil {
			say("DHCPv6 failed on %s: %v", link.Attrs().Name, err) // the router's own word may be enough
		}
	}
	own := netip.PrefixFrom(known, known.BitLen())
	if known.IsValid() { // another card would give itself another address, and a DHCPv6 server may be gone
		for _, p := range r.prefixes {
			if p.Contains(known) {
				own = netip.PrefixFrom(known, p.Bits())
			}
		}
		if err := last6(link, own); err != nil {
			return got, err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, settleTime)
	defer cancel()
	for {
		have, err := netlink.AddrList(link, netlink.FAMILY_V6)
		if err != nil {
			return got, err
		}
		if a := choose6(have, known, got.address.Addr()); a.IsValid() {
			got.address = a
			return got, nil
		}
		if !retry.Sleep(ctx, 100*time.Millisecond) {
			if known.IsValid() { // the kernel asks only once whether somebody else has it
				_ = netlink.AddrDel(link, &netlink.Addr{IPNet: ipNet(own)}) // so that it asks again
				return got, fmt.Errorf("another machine is using %s, the registered address of this witness", known)
			}
			return got, errors.New("an IPv6 router responds, but this machine received no address")
		}
	}
}

// choose6 picks the address: only the one that is known, if there is one; that of
// the DHCP server, one for the whole internet, one for this organisation. Those that change
// by themselves for the sake of privacy are none. It is invalid until the kernel knows that
// nobody else has that address.
func choose6(have []netlink.Addr, known, leased netip.Addr) netip.Prefix {
	ranks := []func(netip.Addr) bool{
		func(a netip.Addr) bool { return a == known },
		func(a netip.Addr) bool { return a == leased },
		func(a netip.Addr) bool { return !a.IsPrivate() },
		netip.Addr.IsGlobalUnicast,
	}
	if known.IsValid() {
		ranks = ranks[:1]
	}
	for _, fits := range ranks {
		for _, h := range have {
			ip, ok := netip.AddrFromSlice(h.IP)
			if !ok || !ip.IsGlobalUnicast() || h.Flags&(unix.IFA_F_DADFAILED|unix.IFA_F_TEMPORARY) != 0 || !fits(ip) {
				continue
			}
			if h.Flags&unix.IFA_F_TENTATIVE != 0 {
				return netip.Prefix{}
			}
			bits, _ := h.Mask.Size()
			return netip.PrefixFrom(ip, bits)
		}
	}
	return netip.Prefix{}
}

// ask asks the DHCPv6 server, RFC 8415, for an address if the router wants that, and for
// name and time servers.
func (a *automatic) ask(ctx context.Context, link netlink.Link, address bool) error {
	card := link.Attrs()
	client, err := nclient6.New(card.Name, nclient6.WithTimeout(2*time.Second), nclient6.WithRetry(2))
	if err != nil {
		return err
	}
	defer client.Close()
	who := dhcpv6.WithClientID(&dhcpv6.DUIDLL{HWType: iana.HWTypeEthernet, LinkLayerAddr: card.HardwareAddr}) // the same after each start
	what := dhcpv6.WithRequestedOptions(dhcpv6.OptionDNSRecursiveNameServer, dhcpv6.OptionNTPServer)
	var reply *dhcpv6.Message
	if address {
		reply, err = client.RapidSolicit(ctx, who, what)
	} else {
		var question *dhcpv6.Message
		if question, err = dhcpv6.NewMessage(who, what); err != nil {
			return err
		}
		question.MessageType = dhcpv6.MessageTypeInformationRequest
		reply, err = client.SendAndRead(ctx, client.RemoteAddr(), question, nclient6.IsMessageType(dhcpv6.MessageTypeReply))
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
	if !address {
		return nil
	}
	given := reply.Options.OneIANA()
	if given == nil || given.Options.OneAddress() == nil {
		return errors.New("the DHCPv6 response contains no address")
	}
	one := given.Options.OneAddress()
	ip, _ := netip.AddrFromSlice(one.IPv6Addr) // it has 16 bytes
	a.address = netip.PrefixFrom(ip, ip.BitLen())
	a.renew = time.Now().Add(max(one.ValidLifetime/2, holdAddress))
	return nil
}

// last6 gives an address to the card, or makes the one that it has last for ever: a router
// that fails together with the databases must not take the votes away.
func last6(link netlink.Link, a netip.Prefix) error {
	return netlink.AddrReplace(link, &netlink.Addr{IPNet: ipNet(a)})
}

func (s *machineSettings) use6(link netlink.Link, got automatic) error {
	servers := s.DNS
	if len(servers) == 0 {
		servers = got.dns
	}
	s.uplink.Store(&uplink{settings.Settings{Address: []netip.Prefix{got.address}, DNS: servers, NTP: got.ntp}, link})
	return errors.Join(last6(link, got.address), writeResolver(servers))
}

// hold6 keeps the address, and hears of other name servers, until ctx ends.
func (s *machineSettings) hold6(ctx context.Context, conn *routers, link netlink.Link, got automatic, dns []netip.Addr) {
	for ctx.Err() == nil {
		if err := last6(link, got.address); err != nil {
			say("cannot refresh the address %s: %v", got.address.Addr(), err)
		}
		if !got.renew.IsZero() && time.Now().After(got.renew) {
			next := automatic{}
			if err := next.ask(ctx, link, true); err == nil && next.address != got.address {
				say("DHCPv6 now offers the address %s, but the registered address of this witness is %s. "+
					"Reserve the registered address in the DHCPv6 server", next.address.Addr(), got.address.Addr())
			}
			got.renew = time.Now().Add(max(time.Until(next.renew), holdAddress))
		}
		r, err := conn.hear(holdAddress)
		if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
			retry.Sleep(ctx, holdAddress) // the next one may come at once, too
		}
		retry.Sleep(ctx, time.Second) // whoever sends a flood of them is heard once a second
		if err != nil || len(s.DNS) > 0 || len(r.dns) == 0 || slices.Equal(r.dns, dns) {
			continue
		}
		if dns = r.dns; ctx.Err() == nil {
			sayFault("cannot update the DNS servers", writeResolver(dns))
		}
	}
}
