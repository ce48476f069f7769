//go:build linux

package pid1

import (
	"errors"
	"math"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// setAnycastAddresses makes the given addresses the only ones on the loopback interface, apart from
// the loopback addresses. Init assigns them so that the witness needs no CAP_NET_ADMIN, with which it
// could also remove the firewall.
func setAnycastAddresses(addresses []netip.Addr) error {
	lo, err := netlink.LinkByName("lo")
	if err != nil {
		return err
	}
	assigned, err := netlink.AddrList(lo, netlink.FAMILY_ALL)
	errs := []error{err}
	for _, entry := range assigned {
		address, _ := netip.AddrFromSlice(entry.IP)
		if !entry.IP.IsLoopback() && !slices.Contains(addresses, address.Unmap()) {
			errs = append(errs, netlink.AddrDel(lo, &entry))
		}
	}
	for _, address := range addresses {
		errs = append(errs, netlink.AddrReplace(lo, newAnycastAddress(address)))
	}
	return errors.Join(errs...)
}

// newAnycastAddress returns a permanent address that the kernel does not select as the source of an
// outgoing connection, whose replies could reach another witness. For IPv4, the host scope ensures
// that. For IPv6, the preferred lifetime of 0 does.
func newAnycastAddress(address netip.Addr) *netlink.Addr {
	entry := &netlink.Addr{IPNet: ipNet(netip.PrefixFrom(address, address.BitLen()))}
	if address.Is4() {
		entry.Scope = unix.RT_SCOPE_HOST
	} else {
		entry.Flags = unix.IFA_F_NODAD
		entry.ValidLft = min(math.MaxUint32, math.MaxInt) // The highest lifetime means "forever".
	}
	return entry
}
