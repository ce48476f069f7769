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

// router is what a router says of its network, RFC 4861, section 4.2. The kernel keeps the
// part for itself that it needs.
type router struct {
	managed, other bool           // DHCPv6 has addresses; it has more
	prefixes       []netip.Prefix // in which machines make their own addresses
	dns            []netip.Addr   // RFC 8106
}

var errRouter = errors.New("invalid IPv6 router advertisement")

// parseRouter reads a Router Advertisement. card is where it came from.
func parseRouter(b []byte, card string) (*router, error) {
	const advertisement, head, prefix, nameServers = 134, 16, 3, 25
	if len(b) < head || b[0] != advertisement {
		return nil, errRouter
	}
	r := &router{managed: b[5]&0x80 != 0, other: b[5]&0x40 != 0}
	for b = b[head:]; len(b) > 0; {
		if len(b) < 8 || b[1] == 0 || len(b) < int(b[1])*8 {
			return nil, errRouter
		}
		option := b[:int(b[1])*8]
		b = b[len(option):]
		switch {
		case option[0] == prefix && len(option) == 32 && option[3]&0x40 != 0 && option[2] == 64: // RFC 2464, section 4
			r.prefixes = append(r.prefixes, netip.PrefixFrom(netip.AddrFrom16([16]byte(option[16:])), 64))
		case option[0] == nameServers && binary.BigEndian.Uint32(option[4:]) > 0:
			for list := option[8:]; len(list) >= 16; list = list[16:] {
				a := netip.AddrFrom16([16]byte(list))
				if a.IsLinkLocalUnicast() {
					a = a.WithZone(card)
				}
				r.dns = append(r.dns, a)
			}
		}
	}
	return r, nil
}

// routers is a connection to all routers of a network.
type routers struct {
	*ipv6.PacketConn
	card *netlink.LinkAttrs
}

func listenToRouters(link netlink.Link) (*routers, error) {
	conn, err := net.ListenPacket("ip6:ipv6-icmp", "::")
	if err != nil {
		return nil, err
	}
	r := &routers{ipv6.NewPacketConn(conn), link.Attrs()}
	var filter ipv6.ICMPFilter
	filter.SetAll(true)
	filter.Accept(ipv6.ICMPTypeRouterAdvertisement)
	err = errors.Join(r.SetICMPFilter(&filter), r.SetControlMessage(ipv6.FlagHopLimit|ipv6.FlagInterface, true), r.SetMulticastHopLimit(farthest))
	if err != nil {
		return nil, errors.Join(err, r.Close())
	}
	return r, nil
}

// farthest is how many hops are left for what comes from the same network; nobody farther
// away can send that, RFC 4861, section 6.1.2.
const farthest = 255

// ask sends a Router Solicitation. The kernel adds the checksum.
func (c *routers) ask() error {
	const solicitation = 133
	_, err := c.WriteTo([]byte{solicitation, 0, 0, 0, 0, 0, 0, 0}, &ipv6.ControlMessage{IfIndex: c.card.Index}, &net.IPAddr{IP: net.IPv6linklocalallrouters})
	return err
}

// hear waits for a router to speak.
func (c *routers) hear(wait time.Duration) (*router, error) {
	if err := c.SetReadDeadline(time.Now().Add(wait)); err != nil {
		return nil, err
	}
	for buf := make([]byte, 9000); ; {
		n, from, _, err := c.ReadFrom(buf)
		if err != nil {
			return nil, err
		}
		if from == nil || from.HopLimit != farthest || from.IfIndex != c.card.Index {
			continue
		}
		if r, err := parseRouter(buf[:n], c.card.Name); err == nil {
			return r, nil
		}
	}
}
