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

const alone = 15 * time.Second // without DHCP, until a card gives itself an address

// clearNetwork takes away what the settings of the page, and those before, have made.
func clearNetwork() error {
	links, err := netlink.LinkList()
	if err != nil {
		return err
	}
	resolve("bond")
	resolve("second address")
	var faults []error
	for _, l := range links {
		if l.Type() == "bond" || l.Type() == "vlan" {
			if err := netlink.LinkDel(l); !errors.Is(err, unix.ENODEV) { // a VLAN goes with its bond
				faults = append(faults, err)
			}
			continue
		}
		have, err := netlink.AddrList(l, netlink.FAMILY_ALL)
		faults = append(faults, err, route(l, nil))
		for _, a := range slices.Backward(have) { // the first one of a network takes the later ones along
			// What IPv6 configures by itself stays.
			if a.IP.To4() == nil && a.Flags&unix.IFA_F_PERMANENT == 0 || a.IP.IsLoopback() || a.IP.To4() == nil && a.IP.IsLinkLocalUnicast() {
				continue
			}
			faults = append(faults, netlink.AddrDel(l, &a))
		}
	}
	return errors.Join(faults...)
}

// helpYourself gives cards an address of their own when nobody else does: then a
// computer at the other end of the cable, which does the same, finds the page: RFC 3927.
func helpYourself(ctx context.Context) {
	const every = alone / 5
	lonely := map[string]time.Duration{}
	for retry.Sleep(ctx, every) {
		cards, err := wired()
		if err != nil {
			continue
		}
		for _, l := range cards {
			a := l.Attrs()
			have, err := netlink.AddrList(l, netlink.FAMILY_V4)
			if err != nil || len(have) > 0 || a.OperState != netlink.OperUp || a.MasterIndex != 0 {
				lonely[a.Name] = 0
				continue
			}
			if lonely[a.Name] += every; lonely[a.Name] < alone {
				continue
			}
			own := ownPrefix(a.HardwareAddr)
			if err = new(machineSettings).acquire(ctx, l, own, nil); err == nil {
				err = netlink.AddrReplace(l, &netlink.Addr{IPNet: ipNet(own)})
			}
			if lonely[a.Name] = 0; err != nil && ctx.Err() == nil {
				say("%s: %v", a.Name, err)
			}
		}
	}
}

// ownPrefix is an address of 169.254.0.0/16 that is always the same for a card.
func ownPrefix(mac net.HardwareAddr) netip.Prefix {
	return netip.PrefixFrom(netip.AddrFrom4([4]byte{169, 254, 1 + mac[4]%254, mac[5]}), 16)
}
