//go:build linux

package pid1

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/mdlayher/packet"
	"github.com/vishvananda/netlink"
	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/retry"
)

// neighborConn sends and receives the messages that find out which machine has an address: ARP (RFC
// 826) for IPv4, or Neighbor Discovery (RFC 4861) for IPv6. Unlike the kernel's own queries, it
// works on an interface that has no address.
type neighborConn struct {
	*packet.Conn
	mac net.HardwareAddr
	// ownLinks is used to ignore our own messages, which a machine with two connected interfaces
	// receives.
	ownLinks []netlink.Link
}

// addressClaim is a message from another machine that has an address or wants to use it.
type addressClaim struct {
	claimant net.HardwareAddr
	address  netip.Addr
	isProbe  bool // The sender only asks whether the address is free.
}

const neighborSolicitation, neighborAdvertisement = 135, 136 // These are ICMPv6 message types.

var (
	broadcastMAC = net.HardwareAddr{0xff, 0xff, 0xff, 0xff, 0xff, 0xff}
	zeroMAC      = net.HardwareAddr{0, 0, 0, 0, 0, 0}
	// The header is for Ethernet and IPv4. The low byte of the operation follows.
	arpHeader = []byte{0, 1, 8, 0, 6, 4, 0}
)

// listenToNeighbors opens a packet socket on link: for Neighbor Discovery if familyOf is an IPv6
// address, and for ARP otherwise.
func listenToNeighbors(link netlink.Link, familyOf netip.Addr) (*neighborConn, error) {
	own, err := netlink.LinkList()
	if err != nil {
		return nil, err
	}
	protocol, config := unix.ETH_P_ARP, &packet.Config{}
	if familyOf.Is6() {
		protocol = unix.ETH_P_IPV6
		// The filter accepts only ICMPv6 packets from the local link. Its instructions are valid,
		// so Assemble cannot fail.
		config.Filter, _ = bpf.Assemble([]bpf.Instruction{
			bpf.LoadAbsolute{Off: 6, Size: 2},
			bpf.JumpIf{Cond: bpf.JumpEqual, Val: unix.IPPROTO_ICMPV6<<8 | onLinkHopLimit, SkipFalse: 1},
			bpf.RetConstant{Val: 128},
			bpf.RetConstant{},
		})
	}
	a := link.Attrs()
	c, err := packet.Listen(&net.Interface{Index: a.Index, Name: a.Name, HardwareAddr: a.HardwareAddr}, packet.Datagram,
		protocol, config)
	return &neighborConn{c, a.HardwareAddr, own}, err
}

// sendProbe asks whether an address is free, without changing the neighbor cache of any machine
// (RFC 5227, section 2.1.1, and RFC 4862, section 5.4.2).
func (n *neighborConn) sendProbe(a netip.Addr) error {
	if a.Is4() {
		return n.sendARP(netip.IPv4Unspecified(), zeroMAC, a)
	}
	return n.sendSolicitation(netip.IPv6Unspecified(), a, nil)
}

// sendQuery asks which machine has the address a, without claiming that address. own is this
// machine's address, and is invalid while it has none.
func (n *neighborConn) sendQuery(own, a netip.Addr) error {
	if a.Is6() {
		// Send from the link-local address that every interface has (RFC 2464, section 5).
		m := n.mac
		local := [16]byte{0xfe, 0x80, 8: m[0] ^ 2, m[1], m[2], 0xff, 0xfe, m[3], m[4], m[5]}
		return n.sendSolicitation(netip.AddrFrom16(local), a, append([]byte{1, 1}, m...))
	}
	if !own.Is4() {
		own = netip.IPv4Unspecified()
	}
	return n.sendARP(own, n.mac, a)
}

// sendAnnouncement makes the neighbor caches of all machines map the address to this interface (RFC
// 5227, section 2.3, and RFC 4861, section 7.2.6). The appliance uses it to claim its address, and
// to defend the address against another machine.
func (n *neighborConn) sendAnnouncement(a netip.Addr) error {
	if a.Is4() {
		return n.sendARP(a, zeroMAC, a)
	}
	const override = 0x20
	header := []byte{neighborAdvertisement, 4: override, 7: 0}
	targetMACOption := slices.Concat([]byte{2, 1}, n.mac)
	return n.sendICMPv6(a, netip.IPv6LinkLocalAllNodes(), slices.Concat(header, a.AsSlice(), targetMACOption))
}

// sendARP broadcasts an ARP request.
func (n *neighborConn) sendARP(sender netip.Addr, targetMAC []byte, target netip.Addr) error {
	request := slices.Concat(arpHeader, []byte{1}, n.mac, sender.AsSlice(), targetMAC, target.AsSlice())
	_, err := n.WriteTo(request, &packet.Addr{HardwareAddr: broadcastMAC})
	return err
}

// sendSolicitation sends a Neighbor Solicitation to the solicited-node multicast group of target.
func (n *neighborConn) sendSolicitation(from, target netip.Addr, options []byte) error {
	t := target.As16()
	group := netip.AddrFrom16([16]byte{0xff, 2, 11: 1, 0xff, t[13], t[14], t[15]})
	return n.sendICMPv6(from, group, slices.Concat([]byte{neighborSolicitation, 7: 0}, t[:], options))
}

// sendICMPv6 adds an IPv6 header and the checksum to an ICMPv6 message, and sends it to the
// Ethernet address of the multicast group.
func (n *neighborConn) sendICMPv6(from, group netip.Addr, message []byte) error {
	header := []byte{0x60, 5: byte(len(message)), unix.IPPROTO_ICMPV6, onLinkHopLimit}
	b := slices.Concat(header, from.AsSlice(), group.AsSlice(), message)
	// The checksum covers the length, the protocol, both addresses and the message (RFC 4443,
	// section 2.3).
	sum := len(message) + unix.IPPROTO_ICMPV6
	for word := range slices.Chunk(b[8:], 2) {
		sum += int(binary.BigEndian.Uint16(word))
	}
	binary.BigEndian.PutUint16(b[42:], ^uint16((sum-1)%0xffff+1))
	_, err := n.WriteTo(b, &packet.Addr{HardwareAddr: append([]byte{0x33, 0x33}, b[36:40]...)})
	return err
}

// parseClaim extracts the claim from an ARP or Neighbor Discovery packet that came from the MAC
// address from. A packet with an unspecified sender address can be a probe for its target address.
// The address in the result is invalid if the packet claims none.
func parseClaim(data []byte, from net.HardwareAddr) addressClaim {
	switch {
	case len(data) >= 28 && bytes.HasPrefix(data, arpHeader):
		if sender := netip.AddrFrom4([4]byte(data[14:])); !sender.IsUnspecified() {
			return addressClaim{bytes.Clone(data[8:14]), sender, false}
		}
		// The target MAC address of a probe is zero, or the broadcast address with arping(8). A
		// machine that only looks for a neighbor (see sendQuery) puts a real MAC address there.
		if bytes.Equal(data[18:24], zeroMAC) || bytes.Equal(data[18:24], broadcastMAC) {
			return addressClaim{bytes.Clone(data[8:14]), netip.AddrFrom4([4]byte(data[24:])), true}
		}
	case len(data) >= 64 && data[0]>>4 == 6 && data[40] == neighborAdvertisement:
		return addressClaim{from, netip.AddrFrom16([16]byte(data[48:])), false}
	case len(data) >= 64 && data[0]>>4 == 6 && data[40] == neighborSolicitation:
		if sender := netip.AddrFrom16([16]byte(data[8:])); !sender.IsUnspecified() {
			return addressClaim{from, sender, false}
		}
		return addressClaim{from, netip.AddrFrom16([16]byte(data[48:])), true}
	}
	return addressClaim{}
}

// waitForClaim passes the claims of other machines to accept, and returns true as soon as accept
// does. It returns false after the timeout, or when ctx is canceled.
func (n *neighborConn) waitForClaim(ctx context.Context, timeout time.Duration, accept func(addressClaim) bool) bool {
	end := time.Now().Add(timeout)
	_ = n.SetReadDeadline(end) // If this fails, the read fails too.
	for buf := make([]byte, 128); ctx.Err() == nil; {
		size, from, err := n.ReadFrom(buf)
		if err != nil {
			// On an interface that is down, the read fails immediately, so wait for the rest of the
			// timeout.
			retry.Sleep(ctx, time.Until(end))
			break
		}
		c := parseClaim(buf[:size], from.(*packet.Addr).HardwareAddr)
		isOwn := slices.ContainsFunc(n.ownLinks, func(l netlink.Link) bool {
			return bytes.Equal(l.Attrs().HardwareAddr, c.claimant)
		})
		if c.address.IsValid() && !isOwn && accept(c) {
			return true
		}
	}
	return false
}

// findResponder queries the addresses up to probeCount times. It returns the MAC address of a
// machine that has one of them, or nil if none responds.
func (n *neighborConn) findResponder(
	ctx context.Context, own netip.Addr, addresses ...netip.Addr,
) (responder net.HardwareAddr) {
	for i := 0; i < probeCount && responder == nil; i++ {
		for _, a := range addresses {
			_ = n.sendQuery(own, a) // A query that cannot be sent gets no response.
		}
		n.waitForClaim(ctx, probeWait, func(c addressClaim) bool {
			if !c.isProbe && slices.Contains(addresses, c.address) {
				responder = c.claimant
			}
			return responder != nil
		})
	}
	return responder
}

// checkReachable returns nil if a machine with one of the addresses responds on link. There must be
// at least one address, and all must be of the same IP family. The result is used to diagnose why a
// witness is isolated, and to test a new gateway before a settings change is confirmed.
func checkReachable(ctx context.Context, link netlink.Link, own netip.Addr, addresses ...netip.Addr) error {
	n, err := listenToNeighbors(link, addresses[0])
	if err != nil {
		return err
	}
	defer n.Close()
	if n.findResponder(ctx, own, addresses...) == nil {
		return errors.New("the address does not respond on the network interface " + link.Attrs().Name)
	}
	return nil
}
