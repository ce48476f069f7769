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

// leaseFile contains the last DHCP lease, for a boot at which the DHCP server does not respond.
// That server may run on one of the machines that wait for this witness's vote. The file is written
// only when its contents change.
const leaseFile = dataDir + "/lease.yaml"

// configureDHCP gets an address by DHCP (RFC 2131), assigns it, and starts renewing the lease in
// the background.
func (s *machineSettings) configureDHCP(ctx context.Context, link netlink.Link) (netip.Addr, error) {
	lease, err := s.requestLease(ctx, link, nil)
	if err != nil {
		return netip.Addr{}, err
	}
	addr, err := s.applyLease(ctx, link, lease.ACK)
	if err == nil {
		s.workers.Go(func() { s.renewLease(ctx, link, lease) })
	}
	return addr, err
}

// requestLease renews the previous lease, or requests a new one if previous is nil or the renewal
// fails. The DHCP client is open only during the exchange, because it receives every packet that
// reaches the interface.
func (s *machineSettings) requestLease(
	ctx context.Context, link netlink.Link, previous *nclient4.Lease,
) (*nclient4.Lease, error) {
	name := link.Attrs().Name
	client, err := nclient4.New(name, nclient4.WithTimeout(2*time.Second), nclient4.WithRetry(3))
	if err != nil {
		return nil, err
	}
	defer client.Close()
	if previous != nil {
		if lease, err := client.Renew(ctx, previous, s.addClientOptions); err == nil {
			return lease, nil
		}
		// After any failure, including a refusal, start again with a new request.
	}
	lease, err := client.Request(ctx, s.addClientOptions)
	if err != nil {
		return nil, fmt.Errorf("DHCP failed on %s: %w", name, err)
	}
	return lease, nil
}

// addClientOptions adds three things to a DHCP message: the host name, which many servers display,
// a request for time servers, and the existing address of the witness as the preferred address.
func (s *machineSettings) addClientOptions(message *dhcpv4.DHCPv4) {
	message.UpdateOption(dhcpv4.OptHostName(s.hostname()))
	// A server sends only the requested options.
	dhcpv4.WithRequestedOptions(dhcpv4.OptionNTPServers)(message)
	if s.witnessAddr.Is4() && message.MessageType() == dhcpv4.MessageTypeDiscover {
		message.UpdateOption(dhcpv4.OptRequestedIPAddress(s.witnessAddr.AsSlice()))
	}
}

// settingsFromLease converts a DHCP acknowledgment to settings. It uses only the first router, and
// omits the address if there is no valid netmask.
func settingsFromLease(ack *dhcpv4.DHCPv4) *settings.Settings {
	leased := &settings.Settings{}
	bits, _ := ack.SubnetMask().Size() // The size is 0 if the mask is missing or not contiguous.
	if addr, ok := netip.AddrFromSlice(ack.YourIPAddr.To4()); ok && bits > 0 {
		leased.Address = append(leased.Address, netip.PrefixFrom(addr, bits))
	}
	add := func(to *settings.List[netip.Addr], from []net.IP) {
		for _, ip := range from {
			if a, ok := netip.AddrFromSlice(ip.To4()); ok {
				*to = append(*to, a)
			}
		}
	}
	add(&leased.Gateway, ack.Router()[:min(1, len(ack.Router()))])
	add(&leased.DNS, ack.DNS())
	for _, server := range ack.NTPServers() {
		leased.NTP = append(leased.NTP, server.String())
	}
	return leased
}

// applyLease configures the interface from a DHCP acknowledgment, and saves the lease.
// s.witnessAddr is the address at which the other witnesses know this one, and is invalid on a
// machine that is not yet a witness. If the server offers a witness a different address in the same
// subnet, the witness keeps its address, because the other witnesses connect to it.
//
// RFC 2131 requires a client to give up its address when the lease expires, but this one never
// does. A DHCP server that fails together with the databases must not take the witnesses offline,
// and the address is reserved for this witness.
func (s *machineSettings) applyLease(ctx context.Context, link netlink.Link, ack *dhcpv4.DHCPv4) (netip.Addr, error) {
	leased := settingsFromLease(ack)
	if len(leased.Address) == 0 {
		return netip.Addr{}, fmt.Errorf("the DHCP response on %s has no address or no netmask", link.Attrs().Name)
	}
	offered := leased.Address[0]
	// The offer is also accepted if the witness address has never been leased and is outside the
	// offered subnet. That applies to a new machine, and to a witness that is known by the address
	// of a router in front of it.
	_, savedLeaseErr := readSavedLease(leaseFile, s.witnessAddr)
	isUnrelatedToWitnessAddr := savedLeaseErr != nil && !offered.Contains(s.witnessAddr)
	if offered.Addr() == s.witnessAddr || isUnrelatedToWitnessAddr {
		resolveProblem("dhcp")
	} else {
		reportProblem("dhcp", hw.HardwareProblem{
			Text: fmt.Sprintf("DHCP offers a different address (%s) than this witness uses. The witness keeps %s, "+
				"because the other witnesses connect to that address",
				offered.Addr(), s.witnessAddr),
			NextStep: fmt.Sprintf("reserve %s for the MAC address %s in the DHCP server. "+
				"Alternatively, configure a static IP address with the setting `address`",
				s.witnessAddr, link.Attrs().HardwareAddr),
		})
		if !offered.Contains(s.witnessAddr) {
			return netip.Addr{}, fmt.Errorf(
				"the DHCP server on %s offers a subnet that does not contain this witness's address", link.Attrs().Name,
			)
		}
		leased.Address[0] = netip.PrefixFrom(s.witnessAddr, offered.Bits())
	}
	addr, err := s.applyDHCPSettings(ctx, link, *leased)
	if errors.As(err, new(*addressConflict)) && !s.witnessAddr.IsValid() {
		declineLease(ctx, link, ack)
	}
	if err == nil {
		logIfError("cannot save the DHCP lease, so the next boot depends on the DHCP server",
			saveYAML(leaseFile, leased))
	}
	return addr, err
}

// declineLease tells the DHCP server that the offered address is in use, so that it offers a
// different one next time (RFC 2131, section 4.4.1).
func declineLease(ctx context.Context, link netlink.Link, ack *dhcpv4.DHCPv4) {
	client, err := nclient4.New(link.Attrs().Name, nclient4.WithTimeout(100*time.Millisecond), nclient4.WithRetry(1))
	if err != nil {
		return // The address is declined when it is offered again.
	}
	defer client.Close()
	message, err := dhcpv4.New(dhcpv4.WithMessageType(dhcpv4.MessageTypeDecline), dhcpv4.WithHwAddr(ack.ClientHWAddr),
		dhcpv4.WithOption(dhcpv4.OptRequestedIPAddress(ack.YourIPAddr)),
		dhcpv4.WithOptionCopied(ack, dhcpv4.OptionServerIdentifier))
	if err == nil {
		// A DHCPDECLINE gets no response.
		_, _ = client.SendAndRead(ctx, nclient4.DefaultServers, message, nil)
	}
}

// applyDHCPSettings configures the interface with leased settings. DNS servers that the operator
// has configured replace those of the lease.
func (s *machineSettings) applyDHCPSettings(
	ctx context.Context, link netlink.Link, leased settings.Settings,
) (netip.Addr, error) {
	if len(s.DNS) > 0 {
		leased.DNS = s.DNS
	}
	return s.configureAddresses(ctx, link, &leased, nil)
}

// readSavedLease returns the DHCP lease that is saved in file. It returns an error if the lease is
// not for witnessAddr.
func readSavedLease(file string, witnessAddr netip.Addr) (*settings.Settings, error) {
	raw, err := os.ReadFile(file)
	leased := &settings.Settings{}
	if err = errors.Join(err, yaml.Unmarshal(raw, leased)); err != nil {
		return nil, err
	}
	if len(leased.Address) == 0 || leased.Address[0].Addr() != witnessAddr {
		return nil, fmt.Errorf("there is no earlier DHCP lease for this witness's address %s to fall back on. Check "+
			"the DHCP server", witnessAddr)
	}
	return leased, nil
}

// renewLease renews the lease and applies its changes until ctx is canceled. It renews after half
// of the lease time, and every minute after a failure. It renews early when the network monitor
// sets s.renewNow, because the DHCP server may know a new gateway. lease is nil if the server has
// not responded yet.
func (s *machineSettings) renewLease(ctx context.Context, link netlink.Link, lease *nclient4.Lease) {
	defer resolveProblem("dhcp")
	for failing := lease == nil; ; {
		wait := time.Minute
		if !failing {
			wait = max(lease.ACK.IPAddressLeaseTime(time.Hour)/2, 10*time.Second)
		}
		for ; wait > 0 && !s.renewNow.Swap(false); wait -= time.Second {
			if !retry.Sleep(ctx, time.Second) {
				return
			}
		}
		before := s.uplink.Load()
		next, err := s.requestLease(ctx, link, lease)
		if err == nil {
			lease = next
			_, err = s.applyLease(ctx, link, lease.ACK)
		}
		if err != nil && !failing && ctx.Err() == nil {
			logf("cannot renew the DHCP lease. This machine continues to use the address %s. Cause: %v",
				before.Address[0].Addr(), err)
		}
		failing = err != nil
		if diff := before.Diff(&s.uplink.Load().Settings); diff != "" {
			logf("DHCP changed the network settings: %s", diff)
		}
	}
}
