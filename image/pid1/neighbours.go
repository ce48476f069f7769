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

// neighbours asks and hears who has an address: ARP, RFC 826, or Neighbor Discovery, RFC 4861.
// It works on a card without an address, which the kernel's own questions do not.
type neighbours struct {
	*packet.Conn
	mac net.HardwareAddr
	own []netlink.Link // with two cables a machine hears itself
}

// claim is the word of another machine that it has an address, or wants it.
type claim struct {
	by      net.HardwareAddr
	address netip.Addr
	probe   bool // it only asks whether it may
}

const solicitation, advertisement = 135, 136 // types of ICMPv6

var (
	everybody = net.HardwareAddr{0xff, 0xff, 0xff, 0xff, 0xff, 0xff}
	nobody    = net.HardwareAddr{0, 0, 0, 0, 0, 0}
	arpHead   = []byte{0, 1, 8, 0, 6, 4, 0} // Ethernet, IPv4; the operation follows
)

// listenToNeighbours listens for the family of an address.
func listenToNeighbours(link netlink.Link, like netip.Addr) (*neighbours, error) {
	own, err := netlink.LinkList()
	if err != nil {
		return nil, err
	}
	protocol, config := unix.ETH_P_ARP, &packet.Config{}
	if like.Is6() {
		protocol = unix.ETH_P_IPV6
		config.Filter, _ = bpf.Assemble([]bpf.Instruction{ // they are valid
			bpf.LoadAbsolute{Off: 6, Size: 2},
			bpf.JumpIf{Cond: bpf.JumpEqual, Val: unix.IPPROTO_ICMPV6<<8 | farthest, SkipFalse: 1},
			bpf.RetConstant{Val: 128},
			bpf.RetConstant{},
		})
	}
	a := link.Attrs()
	c, err := packet.Listen(&net.Interface{Index: a.Index, Name: a.Name, HardwareAddr: a.HardwareAddr}, packet.Datagram, protocol, config)
	return &neighbours{c, a.HardwareAddr, own}, err
}

// probe asks whether an address is free, and changes nobody's cache: RFC 5227, 2.1.1; RFC 4862, 5.4.2.
func (n *neighbours) probe(a netip.Addr) error {
	if a.Is4() {
		return n.arp(netip.IPv4Unspecified(), nobody, a)
	}
	return n.solicit(netip.IPv6Unspecified(), a, nil)
}

// ask asks who has an address, without wanting it. own is invalid while the machine has none.
func (n *neighbours) ask(own, a netip.Addr) error {
	if m := n.mac; a.Is6() { // from the address that each card has, RFC 2464, section 5
		local := [16]byte{0xfe, 0x80, 8: m[0] ^ 2, m[1], m[2], 0xff, 0xfe, m[3], m[4], m[5]}
		return n.solicit(netip.AddrFrom16(local), a, append([]byte{1, 1}, m...))
	}
	if !own.Is4() {
		own = netip.IPv4Unspecified()
	}
	return n.arp(own, n.mac, a)
}

// announce makes everybody's cache point here: RFC 5227, 2.3; RFC 4861, 7.2.6.
func (n *neighbours) announce(a netip.Addr) error {
	if a.Is4() {
		return n.arp(a, nobody, a)
	}
	const override = 0x20
	return n.icmp(a, netip.IPv6LinkLocalAllNodes(), slices.Concat([]byte{advertisement, 4: override, 7: 0}, a.AsSlice(), []byte{2, 1}, n.mac))
}

func (n *neighbours) arp(sender netip.Addr, targetMAC []byte, target netip.Addr) error {
	_, err := n.WriteTo(slices.Concat(arpHead, []byte{1}, n.mac, sender.AsSlice(), targetMAC, target.AsSlice()), &packet.Addr{HardwareAddr: everybody})
	return err
}

func (n *neighbours) solicit(from, target netip.Addr, options []byte) error {
	t := target.As16()
	group := netip.AddrFrom16([16]byte{0xff, 2, 11: 1, 0xff, t[13], t[14], t[15]})
	return n.icmp(from, group, slices.Concat([]byte{solicitation, 7: 0}, t[:], options))
}

func (n *neighbours) icmp(from, group netip.Addr, message []byte) error {
	b := slices.Concat([]byte{0x60, 5: byte(len(message)), unix.IPPROTO_ICMPV6, farthest}, from.AsSlice(), group.AsSlice(), message)
	sum := len(message) + unix.IPPROTO_ICMPV6 // RFC 4443, 2.3
	for word := range slices.Chunk(b[8:], 2) {
		sum += int(binary.BigEndian.Uint16(word))
	}
	binary.BigEndian.PutUint16(b[42:], ^uint16((sum-1)%0xffff+1))
	_, err := n.WriteTo(b, &packet.Addr{HardwareAddr: append([]byte{0x33, 0x33}, b[36:40]...)})
	return err
}

// parseClaim reads a packet that came from a card; the address is invalid if it claims none.
func parseClaim(b []byte, from net.HardwareAddr) claim {
	switch {
	case len(b) >= 28 && bytes.HasPrefix(b, arpHead):
		if sender := netip.AddrFrom4([4]byte(b[14:])); !sender.IsUnspecified() {
			return claim{bytes.Clone(b[8:14]), sender, false}
		}
		// The target of a probe is nobody, or everybody with arping(8). Who only looks for a machine names a card there.
		if bytes.Equal(b[18:24], nobody) || bytes.Equal(b[18:24], everybody) {
			return claim{bytes.Clone(b[8:14]), netip.AddrFrom4([4]byte(b[24:])), true}
		}
	case len(b) >= 64 && b[0]>>4 == 6 && b[40] == advertisement:
		return claim{from, netip.AddrFrom16([16]byte(b[48:])), false}
	case len(b) >= 64 && b[0]>>4 == 6 && b[40] == solicitation:
		if sender := netip.AddrFrom16([16]byte(b[8:])); !sender.IsUnspecified() {
			return claim{from, sender, false}
		}
		return claim{from, netip.AddrFrom16([16]byte(b[48:])), true}
	}
	return claim{}
}

// hear gives what others claim to f, for so long or until f has enough, which it returns.
func (n *neighbours) hear(ctx context.Context, long time.Duration, enough func(claim) bool) bool {
	end := time.Now().Add(long)
	_ = n.SetReadDeadline(end) // it fails if the read does
	for buf := make([]byte, 128); ctx.Err() == nil; {
		size, from, err := n.ReadFrom(buf)
		if err != nil {
			retry.Sleep(ctx, time.Until(end)) // a card that is down answers at once
			break
		}
		c := parseClaim(buf[:size], from.(*packet.Addr).HardwareAddr)
		ours := slices.ContainsFunc(n.own, func(l netlink.Link) bool { return bytes.Equal(l.Attrs().HardwareAddr, c.by) })
		if c.address.IsValid() && !ours && enough(c) {
			return true
		}
	}
	return false
}

// whoHas returns the card of a machine that has one of these addresses, or nil.
func (n *neighbours) whoHas(ctx context.Context, own netip.Addr, addresses ...netip.Addr) (by net.HardwareAddr) {
	for i := 0; i < probes && by == nil; i++ {
		for _, a := range addresses {
			_ = n.ask(own, a) // then nobody answers
		}
		n.hear(ctx, probeWait, func(c claim) bool {
			if !c.probe && slices.Contains(addresses, c.address) {
				by = c.by
			}
			return by != nil
		})
	}
	return by
}

// answers returns nil if one of these machines, all of one family, is heard on a link.
func answers(ctx context.Context, link netlink.Link, own netip.Addr, addresses ...netip.Addr) error {
	n, err := listenToNeighbours(link, addresses[0])
	if err != nil {
		return err
	}
	defer n.Close()
	if n.whoHas(ctx, own, addresses...) == nil {
		return errors.New("the address does not respond on the network interface " + link.Attrs().Name)
	}
	return nil
}
