//go:build linux

package pid1

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/retry"
)

// linkLocalDelay is how long an interface waits for DHCP before it gets a link-local address.
const linkLocalDelay = 15 * time.Second

// clearNetwork removes the bonds, VLANs, gateways and addresses that earlier settings have created,
// including those from the setup page. It keeps loopback addresses, and the IPv6 addresses that the
// kernel configures automatically. The network can then be configured again without remains of the
// old configuration.
func clearNetwork() error {
	links, err := netlink.LinkList()
	if err != nil {
		return err
	}
	// These two problems, which the operator may still be shown, concern the configuration that is
	// being removed.
	resolveProblem("bond")
	resolveProblem("second address")
	var errs []error
	for _, link := range links {
		if link.Type() == "bond" || link.Type() == "vlan" {
			// Deleting a bond also deletes its VLAN, so the VLAN may already be gone.
			if err := netlink.LinkDel(link); !errors.Is(err, unix.ENODEV) {
				errs = append(errs, err)
			}
			continue
		}
		addrs, err := netlink.AddrList(link, netlink.FAMILY_ALL)
		errs = append(errs, err, setGateways(link, nil))
		// Delete in reverse order, because deleting the first address of a subnet also deletes the
		// later ones.
		for _, a := range slices.Backward(addrs) {
			isIPv6 := a.IP.To4() == nil
			isAutoconfigured := isIPv6 && (a.Flags&unix.IFA_F_PERMANENT == 0 || a.IP.IsLinkLocalUnicast())
			if isAutoconfigured || a.IP.IsLoopback() {
				continue
			}
			errs = append(errs, netlink.AddrDel(link, &a))
		}
	}
	return errors.Join(errs...)
}

// assignLinkLocalAddresses gives an IPv4 link-local address (RFC 3927) to each Ethernet interface
// that has had a link but no IPv4 address for linkLocalDelay. A directly connected computer does
// the same, and can then reach the setup page without a DHCP server. The function runs until ctx is
// canceled.
func assignLinkLocalAddresses(ctx context.Context) {
	const pollInterval = linkLocalDelay / 5
	timeWithoutAddress := map[string]time.Duration{}
	for retry.Sleep(ctx, pollInterval) {
		ifaces, err := ethernetInterfaces()
		if err != nil {
			continue
		}
		for _, link := range ifaces {
			attrs := link.Attrs()
			addrs, err := netlink.AddrList(link, netlink.FAMILY_V4)
			isStandaloneAndUp := attrs.OperState == netlink.OperUp && attrs.MasterIndex == 0
			if err != nil || len(addrs) > 0 || !isStandaloneAndUp {
				timeWithoutAddress[attrs.Name] = 0
				continue
			}
			timeWithoutAddress[attrs.Name] += pollInterval
			if timeWithoutAddress[attrs.Name] < linkLocalDelay {
				continue
			}
			prefix := linkLocalPrefix(attrs.HardwareAddr)
			// An empty machineSettings is enough for the probe. No neighbors are given, so the
			// probe does not wait for the switch port to open.
			if err = new(machineSettings).checkAddressFree(ctx, link, prefix, nil); err == nil {
				err = netlink.AddrReplace(link, &netlink.Addr{IPNet: ipNet(prefix)})
			}
			timeWithoutAddress[attrs.Name] = 0
			if err != nil && ctx.Err() == nil {
				logf("%s: %v", attrs.Name, err)
			}
		}
	}
}

// linkLocalPrefix derives an address in 169.254.0.0/16 from a MAC address, so that an interface
// always gets the same one.
func linkLocalPrefix(mac net.HardwareAddr) netip.Prefix {
	return netip.PrefixFrom(netip.AddrFrom4([4]byte{169, 254, 1 + mac[4]%254, mac[5]}), 16)
}
