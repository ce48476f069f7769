//go:build linux

package pid1

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"time"

	"github.com/insomniacslk/dhcp/dhcpv4"
	"github.com/insomniacslk/dhcp/dhcpv4/nclient4"
	"github.com/vishvananda/netlink"
	"go.yaml.in/yaml/v3"

	"github.com/quorate/quorate/hw"
	"github.com/quorate/quorate/image/settings"
	"github.com/quorate/quorate/internal/retry"
)

// leaseFile has what DHCP gave last, for a start at which its server is silent: it may run
// on one of the machines that wait for this vote. It is written only when that is another.
const leaseFile = dataDir + "/lease.yaml"

// lease gets an address by DHCP, RFC 2131, and keeps it.
func (s *machineSettings) lease(ctx context.Context, link netlink.Link) (netip.Addr, error) {
	got, err := s.request(ctx, link, nil)
	if err != nil {
		return netip.Addr{}, err
	}
	addr, err := s.use(ctx, link, got.ACK)
	if err == nil {
		s.work.Go(func() { s.renew(ctx, link, got) })
	}
	return addr, err
}

// request asks for more time with what we had, or for an address. It listens only for as
// long as that takes, since it hears everything that reaches the card.
func (s *machineSettings) request(ctx context.Context, link netlink.Link, had *nclient4.Lease) (*nclient4.Lease, error) {
	name := link.Attrs().Name
	client, err := nclient4.New(name, nclient4.WithTimeout(2*time.Second), nclient4.WithRetry(3))
	if err != nil {
		return nil, err
	}
	defer client.Close()
	if had != nil {
		if got, err := client.Renew(ctx, had, s.introduce); err == nil {
			return got, nil
		} // also a refusal: ask as if for the first time
	}
	got, err := client.Request(ctx, s.introduce)
	if err != nil {
		return nil, fmt.Errorf("DHCP failed on %s: %w", name, err)
	}
	return got, nil
}

// introduce tells the server our name, which many of them show, and the address that we
// would like to have again.
func (s *machineSettings) introduce(d *dhcpv4.DHCPv4) {
	d.UpdateOption(dhcpv4.OptHostName(s.hostname()))
	dhcpv4.WithRequestedOptions(dhcpv4.OptionNTPServers)(d) // a server sends only what it is asked for
	if s.known.Is4() && d.MessageType() == dhcpv4.MessageTypeDiscover {
		d.UpdateOption(dhcpv4.OptRequestedIPAddress(s.known.AsSlice()))
	}
}

// given is what the server says, as an owner would write it.
func given(ack *dhcpv4.DHCPv4) *settings.Settings {
	g := &settings.Settings{}
	bits, _ := ack.SubnetMask().Size() // 0 if there is none, or one with holes
	if addr, ok := netip.AddrFromSlice(ack.YourIPAddr.To4()); ok && bits > 0 {
		g.Address = append(g.Address, netip.PrefixFrom(addr, bits))
	}
	add := func(to *settings.List[netip.Addr], from []net.IP) {
		for _, ip := range from {
			if a, ok := netip.AddrFromSlice(ip.To4()); ok {
				*to = append(*to, a)
			}
		}
	}
	add(&g.Gateway, ack.Router()[:min(1, len(ack.Router()))])
	add(&g.DNS, ack.DNS())
	for _, server := range ack.NTPServers() {
		g.NTP = append(g.NTP, server.String())
	}
	return g
}

// use takes over what the server says. RFC 2131 wants the address given back when its time
// is over; but a DHCP server that fails together with the databases must not take the votes
// away, and the address is reserved for this witness.
func (s *machineSettings) use(ctx context.Context, link netlink.Link, ack *dhcpv4.DHCPv4) (netip.Addr, error) {
	g := given(ack)
	if len(g.Address) == 0 {
		return netip.Addr{}, fmt.Errorf("the DHCP response on %s has no address or no netmask", link.Attrs().Name)
	}
	offered := g.Address[0]
	if _, never := remembered(leaseFile, s.known); offered.Addr() == s.known || never != nil && !offered.Contains(s.known) {
		resolve("dhcp") // also a new machine, and a witness that is known by the address of a router in front
	} else {
		report("dhcp", hw.HardwareProblem{
			Text: fmt.Sprintf("DHCP offers a different address (%s). "+
				"This witness keeps %s, because the other witnesses connect to that address", offered.Addr(), s.known),
			NextStep: fmt.Sprintf("reserve %s for %s in the DHCP server, or set `address`", s.known, link.Attrs().HardwareAddr),
		})
		if !offered.Contains(s.known) {
			return netip.Addr{}, fmt.Errorf("the DHCP server on %s offers a subnet that does not contain this witness's address", link.Attrs().Name)
		}
		g.Address[0] = netip.PrefixFrom(s.known, offered.Bits())
	}
	addr, err := s.take(ctx, link, *g)
	if errors.As(err, new(*conflict)) && !s.known.IsValid() {
		decline(ctx, link, ack)
	}
	if err == nil {
		sayFault("cannot save the DHCP lease, so the next boot depends on the DHCP server", save(leaseFile, g))
	}
	return addr, err
}

// decline has the server offer another address the next time, RFC 2131, 4.4.1.
func decline(ctx context.Context, link netlink.Link, ack *dhcpv4.DHCPv4) {
	client, err := nclient4.New(link.Attrs().Name, nclient4.WithTimeout(100*time.Millisecond), nclient4.WithRetry(1))
	if err != nil {
		return // it is declined when it is offered again
	}
	defer client.Close()
	no, err := dhcpv4.New(dhcpv4.WithMessageType(dhcpv4.MessageTypeDecline), dhcpv4.WithHwAddr(ack.ClientHWAddr),
		dhcpv4.WithOption(dhcpv4.OptRequestedIPAddress(ack.YourIPAddr)), dhcpv4.WithOptionCopied(ack, dhcpv4.OptionServerIdentifier))
	if err == nil {
		_, _ = client.SendAndRead(ctx, nclient4.DefaultServers, no, nil) // it has no answer
	}
}

// take sets the card up with what DHCP gave, and the name servers of the owner.
func (s *machineSettings) take(ctx context.Context, link netlink.Link, g settings.Settings) (netip.Addr, error) {
	if len(s.DNS) > 0 {
		g.DNS = s.DNS
	}
	return s.configure(ctx, link, &g, nil)
}

// remembered returns what DHCP gave a witness with that address.
func remembered(file string, known netip.Addr) (*settings.Settings, error) {
	raw, err := os.ReadFile(file)
	g := &settings.Settings{}
	if err = errors.Join(err, yaml.Unmarshal(raw, g)); err != nil {
		return nil, err
	}
	if len(g.Address) == 0 || g.Address[0].Addr() != known {
		return nil, fmt.Errorf("the saved DHCP lease is not for the address %s", known)
	}
	return g, nil
}

// renew follows the server until ctx ends; got is nil if it has not answered yet.
func (s *machineSettings) renew(ctx context.Context, link netlink.Link, got *nclient4.Lease) {
	defer resolve("dhcp")
	for lost := got == nil; ; {
		wait := time.Minute
		if !lost {
			wait = max(got.ACK.IPAddressLeaseTime(time.Hour)/2, 10*time.Second)
		}
		for ; wait > 0 && !s.renewNow.Swap(false); wait -= time.Second {
			if !retry.Sleep(ctx, time.Second) {
				return
			}
		}
		before := s.uplink.Load()
		next, err := s.request(ctx, link, got)
		if err == nil {
			got = next
			_, err = s.use(ctx, link, got.ACK)
		}
		if err != nil && !lost && ctx.Err() == nil {
			say("cannot renew the DHCP lease, so this machine keeps the address %s. Cause: %v", before.Address[0].Addr(), err)
		}
		lost = err != nil
		if news := before.Diff(&s.uplink.Load().Settings); news != "" {
			say("DHCP changed the network settings: %s", news)
		}
	}
}
