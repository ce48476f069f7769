//go:build linux

package pid1

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/quorate/quorate/hw"
)

// Address conflict detection, RFC 5227 and RFC 4862. Their seconds between two probes are shortened,
// as section 1.3 of the first allows; what they are meant for, a port that is not open yet, is asked for instead.
const (
	probes      = 3
	probeWait   = 500 * time.Millisecond
	ownWait     = 150 * time.Millisecond // for the address that a witness had before this start
	blockedTime = 35 * time.Second       // for which a port of a switch may pass nothing, IEEE 802.1D
	defendEvery = 10 * time.Second
	probe6Every = time.Minute      // what a double says with IPv6 does not go to everybody
	yieldTime   = time.Minute      // for who has asked for an address to take it
	doubleTime  = 10 * time.Minute // until one that is not heard any more is forgotten
)

// heldFile has the address with which the witness ran last.
const heldFile = dataDir + "/address"

// conflict is an address that two machines want.
type conflict struct {
	claim
	own net.HardwareAddr
}

func (c *conflict) Error() string {
	verb := "has"
	if c.probe {
		verb = "is requesting"
	}
	return fmt.Sprintf("address conflict: machine %s %s the address %s, so this machine (%s) will not use it", c.by, verb, c.address, c.own)
}

// acquire asks the network before the machine takes an address. near are machines that would
// answer if the port were open. The error is a *conflict if the address is taken.
func (s *machineSettings) acquire(ctx context.Context, link netlink.Link, p netip.Prefix, near []netip.Addr) error {
	a := p.Addr()
	if c := s.yielded.Load(); c != nil && c.address == a {
		return c
	}
	n, err := listenToNeighbours(link, a)
	if err != nil {
		return err
	}
	defer n.Close()
	wait := probeWait
	near = slices.DeleteFunc(slices.Clone(near), func(o netip.Addr) bool { return o.Is4() != a.Is4() || !p.Contains(o) && !o.IsLinkLocalUnicast() })
	if held, _ := os.ReadFile(heldFile); string(held) == a.String() { // its vote may be waited for, and the gateway be dead
		wait, near = ownWait, nil
	}
	for began, said := time.Now(), false; len(near) > 0 && ctx.Err() == nil && time.Since(began) < blockedTime; said = true {
		if n.whoHas(ctx, netip.Addr{}, near...) != nil {
			break
		}
		if !said {
			say("the switch port may still be blocked, because %v did not respond on %s. "+
				"Waiting up to %s for the switch before checking that the address %s is unused", near, link.Attrs().Name, blockedTime, a)
		}
	}
	witness := there(nodeFile) // of two who ask at the same time it is the one that stays
	for range probes {
		if err := n.probe(a); err != nil {
			return err
		}
		found := &conflict{own: n.mac}
		if n.hear(ctx, wait, func(c claim) bool { found.claim = c; return c.address == a && !(c.probe && witness) }) {
			if n.isProxy(ctx, p, found.by) {
				break
			}
			return found
		}
	}
	return ctx.Err()
}

// isProxy says whether a machine answers for every address, as the networks of some clouds do.
// Some of those that are asked for may be real neighbours, or no address of a machine.
func (n *neighbours) isProxy(ctx context.Context, p netip.Prefix, by net.HardwareAddr) bool {
	const enough = 3
	open, answered := map[netip.Addr]bool{}, 0
	for _, flip := range []byte{0x29, 0x52, 0x7b, 0x94, 0xbd, 0xc6, 0xef} { // different in their last three bits
		other := p.Addr().AsSlice()
		other[len(other)-1] ^= flip & byte(int(1)<<min(8, max(3, p.Addr().BitLen()-p.Bits()))-1)
		a, _ := netip.AddrFromSlice(other)
		open[a] = true
		_ = n.ask(netip.Addr{}, a) // then it is none
	}
	return n.hear(ctx, 2*probeWait, func(c claim) bool {
		if open[c.address] && bytes.Equal(c.by, by) {
			open[c.address], answered = false, answered+1
		}
		return answered == enough
	})
}

// defend announces an address, and listens for a double until ctx ends. A witness keeps the address
// and tells its owner, RFC 5227, 2.4 (c). A new machine returns a *conflict: it gives way, also to
// who only asks, since that may be a witness that comes back.
func (s *machineSettings) defend(ctx context.Context, n *neighbours, p netip.Prefix) error {
	a := p.Addr()
	defer n.Close()
	defer context.AfterFunc(ctx, func() { _ = n.Close() })()
	subject := map[bool]string{false: "double " + a.String(), true: "wanted " + a.String()}
	defer resolve(subject[false])
	defer resolve(subject[true])
	heard, probed := map[bool]time.Time{}, time.Now()
	var proxy net.HardwareAddr
	for round := 0; ctx.Err() == nil; round++ {
		if round < 2 {
			_ = n.announce(a) // a card that fails is found by watch
		}
		if a.Is6() && time.Since(probed) > probe6Every && there(nodeFile) {
			probed, _ = time.Now(), n.probe(a)
		}
		for probe, at := range heard {
			if time.Since(at) > doubleTime {
				resolve(subject[probe])
			}
		}
		found := &conflict{own: n.mac}
		if !n.hear(ctx, 2*time.Second, func(c claim) bool {
			found.claim = c
			return c.address == a && !bytes.Equal(c.by, proxy) && time.Since(heard[c.probe]) > defendEvery
		}) {
			continue
		}
		heard[found.probe] = time.Now()
		witness := there(nodeFile)
		if witness && !found.probe {
			_ = n.announce(a)
		}
		switch {
		case !found.probe && n.isProxy(ctx, p, found.by):
			proxy = found.by
		case !witness:
			s.yielded.Store(found)
			time.AfterFunc(yieldTime, func() { s.yielded.CompareAndSwap(found, nil) })
			return found
		case found.probe:
			report(subject[true], hw.HardwareProblem{
				Text:     fmt.Sprintf("machine %s tried to use the address %s, which belongs to %s (%s)", found.by, a, s.hostname(), n.mac),
				NextStep: "give the other machine a different address",
			})
		default:
			report(subject[false], hw.HardwareProblem{
				Severe: true, Text: fmt.Sprintf("two machines have the address %s: %s (%s) and %s", a, s.hostname(), n.mac, found.by),
				NextStep: "power off the other machine or give it a different address. To find that machine, look up its MAC address on the switch",
			})
		}
	}
	return nil
}
