//go:build linux

package pid1

import (
	"encoding/binary"
	"errors"
	"net"
	"net/netip"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/net/ipv6"
)

// routerAdvertisement holds the parts of an IPv6 Router Advertisement (RFC 4861, section 4.2) that
// init needs. The kernel processes the rest.
type routerAdvertisement struct {
	// managed means that DHCPv6 provides addresses, and otherConfig that it provides other
	// settings.
	managed, otherConfig bool
	prefixes             []netip.Prefix // Machines create their own addresses in these prefixes.
	dns                  []netip.Addr   // See RFC 8106.
}

var errInvalidAdvertisement = errors.New("invalid IPv6 router advertisement")

// parseRouterAdvertisement parses an ICMPv6 Router Advertisement. iface names the interface on
// which it arrived, and becomes the zone of link-local DNS servers.
func parseRouterAdvertisement(data []byte, iface string) (*routerAdvertisement, error) {
	const (
		advertisement = 134 // This is the ICMPv6 type.
		head          = 16  // The options follow a header of this many bytes.
		prefix        = 3   // This is the type of the Prefix Information option.
		nameServers   = 25  // This is the type of the Recursive DNS Server option.
	)
	if len(data) < head || data[0] != advertisement {
		return nil, errInvalidAdvertisement
	}
	advert := &routerAdvertisement{managed: data[5]&0x80 != 0, otherConfig: data[5]&0x40 != 0}
	for data = data[head:]; len(data) > 0; {
		if len(data) < 8 || data[1] == 0 || len(data) < int(data[1])*8 {
			return nil, errInvalidAdvertisement
		}
		option := data[:int(data[1])*8]
		data = data[len(option):]
		switch {
		case option[0] == prefix && len(option) == 32:
			// On Ethernet, autoconfiguration requires a prefix of 64 bits (RFC 2464, section 4).
			isAutonomous := option[3]&0x40 != 0
			if isAutonomous && option[2] == 64 {
				advert.prefixes = append(advert.prefixes, netip.PrefixFrom(netip.AddrFrom16([16]byte(option[16:])), 64))
			}
		case option[0] == nameServers && binary.BigEndian.Uint32(option[4:]) > 0: // The lifetime has not expired.
			for list := option[8:]; len(list) >= 16; list = list[16:] {
				a := netip.AddrFrom16([16]byte(list))
				if a.IsLinkLocalUnicast() {
					a = a.WithZone(iface)
				}
				advert.dns = append(advert.dns, a)
			}
		}
	}
	return advert, nil
}

// routerConn is an ICMPv6 socket for exchanging messages with the routers on one interface.
type routerConn struct {
	*ipv6.PacketConn
	iface *netlink.LinkAttrs
}

// listenToRouters opens an ICMPv6 socket that receives only Router Advertisements. The appliance
// uses it to find a router when it configures IPv6.
func listenToRouters(link netlink.Link) (*routerConn, error) {
	conn, err := net.ListenPacket("ip6:ipv6-icmp", "::")
	if err != nil {
		return nil, err
	}
	r := &routerConn{ipv6.NewPacketConn(conn), link.Attrs()}
	var filter ipv6.ICMPFilter
	filter.SetAll(true)
	filter.Accept(ipv6.ICMPTypeRouterAdvertisement)
	filterErr := r.SetICMPFilter(&filter)
	controlErr := r.SetControlMessage(ipv6.FlagHopLimit|ipv6.FlagInterface, true)
	hopLimitErr := r.SetMulticastHopLimit(onLinkHopLimit)
	err = errors.Join(filterErr, controlErr, hopLimitErr)
	if err != nil {
		return nil, errors.Join(err, r.Close())
	}
	return r, nil
}

// onLinkHopLimit is the hop limit of a packet that comes from the local link. A packet that has
// passed a router cannot have this value (RFC 4861, section 6.1.2).
const onLinkHopLimit = 255

// sendSolicitation sends a Router Solicitation. The kernel adds the checksum.
func (c *routerConn) sendSolicitation() error {
	const solicitation = 133
	_, err := c.WriteTo([]byte{solicitation, 0, 0, 0, 0, 0, 0, 0}, &ipv6.ControlMessage{IfIndex: c.iface.Index},
		&net.IPAddr{IP: net.IPv6linklocalallrouters})
	return err
}

// readAdvertisement waits up to wait for a valid Router Advertisement from the local link on this
// interface. It ignores all other packets.
func (c *routerConn) readAdvertisement(wait time.Duration) (*routerAdvertisement, error) {
	if err := c.SetReadDeadline(time.Now().Add(wait)); err != nil {
		return nil, err
	}
	for buf := make([]byte, 9000); ; {
		n, from, _, err := c.ReadFrom(buf)
		if err != nil {
			return nil, err
		}
		if from == nil || from.HopLimit != onLinkHopLimit || from.IfIndex != c.iface.Index {
			continue
		}
		if r, err := parseRouterAdvertisement(buf[:n], c.iface.Name); err == nil {
			return r, nil
		}
	}
}
