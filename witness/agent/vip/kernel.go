package vip

import (
	"errors"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/mdlayher/ndp"
	"github.com/mdlayher/packet"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/witness/agent/vip/core"
)

// sendTimeout keeps a full transmit queue from blocking the agent. It allows for an overloaded
// host.
const sendTimeout = 200 * time.Millisecond

// location is what the kernel's list of addresses shows about one virtual IP address.
type location struct {
	presence core.Presence
	link     int           // The index of the interface that has the address.
	lifetime time.Duration // The remaining lifetime, rounded up to seconds.
	// isForeign means that another program has configured the same address. The agent never changes
	// such an address, because it may be the host's own.
	isForeign   bool
	subnetLinks []int // The interfaces that have another address in the same subnet.
}

// locateAddress looks for ip on all interfaces. The agent recognizes its own addresses by their
// full prefix length and their short lifetime.
func locateAddress(ip netip.Addr) (location, error) {
	return locatePrefix(netip.PrefixFrom(ip, ip.BitLen()))
}

// locatePrefix is like locateAddress for an address that the agent adds with any prefix length.
func locatePrefix(prefix netip.Prefix) (found location, err error) {
	ip := prefix.Addr()
	family := netlink.FAMILY_V6
	if ip.Is4() {
		family = netlink.FAMILY_V4
	}
	all, err := netlink.AddrList(nil, family)
	for retries := 0; errors.Is(err, netlink.ErrDumpInterrupted) && retries < 5; retries++ {
		all, err = netlink.AddrList(nil, family)
	}
	for _, a := range all {
		ones, _ := a.Mask.Size()
		// An unlimited lifetime is the highest 32-bit value.
		lifetime := time.Duration(uint32(a.ValidLft)) * time.Second
		switch {
		case !a.IP.Equal(ip.AsSlice()):
			if a.Contains(ip.AsSlice()) && !slices.Contains(found.subnetLinks, a.LinkIndex) {
				found.subnetLinks = append(found.subnetLinks, a.LinkIndex)
			}
		case ones != prefix.Bits() || lifetime > core.MaxLifetime:
			found.isForeign = true
		default:
			found.presence = core.Usable
			if a.Flags&unix.IFA_F_TENTATIVE != 0 {
				found.presence = core.Tentative
			}
			found.link, found.lifetime = a.LinkIndex, lifetime
		}
	}
	return found, err
}

func netlinkAddress(prefix netip.Prefix, link int) *netlink.Addr {
	ip := prefix.Addr()
	mask := net.CIDRMask(prefix.Bits(), ip.BitLen())
	return &netlink.Addr{IPNet: &net.IPNet{IP: ip.AsSlice(), Mask: mask}, LinkIndex: link}
}

// setAddress adds an address with a lifetime, or replaces its lifetime.
func setAddress(prefix netip.Prefix, link int, lifetime time.Duration) error {
	a := netlinkAddress(prefix, link)
	a.ValidLft = int(lifetime / time.Second)
	if prefix.Addr().Is4() {
		a.PreferedLft = a.ValidLft
	} else {
		// Without a preferred lifetime, the address is deprecated. It accepts connections, but is
		// not chosen as a source address (RFC 6724, section 5, rule 3).
		a.Flags = unix.IFA_F_NODAD
		if prefix.IsSingleIP() {
			a.Flags |= unix.IFA_F_NOPREFIXROUTE
		}
	}
	return netlink.AddrReplace(nil, a)
}

// removeAddress removes an address, unless its lifetime has just ended.
func removeAddress(prefix netip.Prefix, link int) error {
	if err := netlink.AddrDel(nil, netlinkAddress(prefix, link)); !errors.Is(err, unix.EADDRNOTAVAIL) {
		return err
	}
	return nil
}

// announceAddress tells the hosts and routers on a link that ip is now on this host.
func announceAddress(ip netip.Addr, link int) error {
	iface, err := net.InterfaceByIndex(link)
	if err != nil {
		return err
	}
	if len(iface.HardwareAddr) != len(ethernetBroadcast) {
		return errors.New(iface.Name + " is not an Ethernet interface")
	}
	if ip.Is4() {
		return sendGratuitousARP(ip, iface)
	}
	return sendNeighborAdvertisement(ip, iface)
}

var (
	ethernetBroadcast = net.HardwareAddr{0xff, 0xff, 0xff, 0xff, 0xff, 0xff}
	// arpRequestHeader starts an ARP request for IPv4 over Ethernet (RFC 826).
	arpRequestHeader = []byte{0, 1, 8, 0, 6, 4, 0, 1}
)

// sendGratuitousARP sends an ARP announcement (RFC 5227, section 2.3).
func sendGratuitousARP(ip netip.Addr, iface *net.Interface) error {
	conn, err := packet.Listen(iface, packet.Datagram, unix.ETH_P_ARP, nil)
	if err != nil {
		return err
	}
	// Closing a packet socket blocks for tens of milliseconds, which would delay the other
	// addresses.
	defer func() { go conn.Close() }()
	_ = conn.SetWriteDeadline(time.Now().Add(sendTimeout))
	unknownTarget := make([]byte, len(iface.HardwareAddr))
	request := slices.Concat(arpRequestHeader, []byte(iface.HardwareAddr), ip.AsSlice(), unknownTarget, ip.AsSlice())
	_, err = conn.WriteTo(request, &packet.Addr{HardwareAddr: ethernetBroadcast})
	return err
}

// sendNeighborAdvertisement sends an unsolicited neighbor advertisement (RFC 4861, section 7.2.6).
func sendNeighborAdvertisement(ip netip.Addr, iface *net.Interface) error {
	conn, _, err := ndp.Listen(iface, ndp.Unspecified)
	if err != nil {
		return err
	}
	defer conn.Close()
	_ = conn.SetWriteDeadline(time.Now().Add(sendTimeout))
	return conn.WriteTo(&ndp.NeighborAdvertisement{
		Override:      true,
		TargetAddress: ip,
		Options:       []ndp.Option{&ndp.LinkLayerAddress{Direction: ndp.Target, Addr: iface.HardwareAddr}},
	}, nil, netip.IPv6LinkLocalAllNodes())
}

// lacksCapabilities reports whether this process is known to lack the capabilities to change and to
// announce addresses. A replica can thus report the problem before it is promoted.
func lacksCapabilities() bool {
	const needed = 1<<unix.CAP_NET_ADMIN | 1<<unix.CAP_NET_RAW
	var data [2]unix.CapUserData
	err := unix.Capget(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &data[0])
	return err == nil && data[0].Effective&needed != needed
}
