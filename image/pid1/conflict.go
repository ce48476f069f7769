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

// These constants control address conflict detection (RFC 5227 and RFC 4862). The intervals between
// probes are shorter than in the RFCs, as RFC 5227, section 1.3 allows. The long intervals are
// meant for a switch port that is not open yet, and waitForSwitchPort tests for that directly.
const (
	probeCount = 3
	probeWait  = 500 * time.Millisecond
	// lastAddressProbeWait replaces probeWait for the address that the witness had before this
	// boot.
	lastAddressProbeWait = 150 * time.Millisecond
	// switchPortDelay is how long a switch port may block traffic after the link is up (IEEE
	// 802.1D).
	switchPortDelay = 35 * time.Second
	// defendInterval is the minimum time between two reactions to the same kind of conflict.
	defendInterval = 10 * time.Second
	// ipv6ProbeInterval is how often a witness probes for its IPv6 address. It must probe, because
	// with IPv6 the messages of a machine with the same address do not go to all machines.
	ipv6ProbeInterval = time.Minute
	// yieldDuration is how long a new machine leaves an address to the machine that has claimed it.
	yieldDuration = time.Minute
	// conflictExpiry is the time after which a conflict that is no longer seen is resolved.
	conflictExpiry = 10 * time.Minute
)

// lastAddressFile contains the address with which the witness last ran.
const lastAddressFile = dataDir + "/address"

// addressConflict is the error for an address that another machine has or is requesting.
type addressConflict struct {
	addressClaim
	ownMAC net.HardwareAddr
}

func (c *addressConflict) Error() string {
	verb := "has"
	if c.isProbe {
		verb = "is requesting"
	}
	return fmt.Sprintf("address conflict: the machine with MAC %s %s the address %s. This machine (MAC %s) will not "+
		"use that address",
		c.claimant, verb, c.address, c.ownMAC)
}

// checkAddressFree probes the network before this machine assigns an address. It returns an
// *addressConflict if another machine has or wants the address, or if this machine has recently
// given it up. neighbors are machines that should respond once the switch port is open, such as the
// gateway.
func (s *machineSettings) checkAddressFree(
	ctx context.Context, link netlink.Link, prefix netip.Prefix, neighbors []netip.Addr,
) error {
	addr := prefix.Addr()
	// defendAddress stores a conflict in s.yielded for yieldDuration after it has given an address
	// up.
	if c := s.yielded.Load(); c != nil && c.address == addr {
		return c
	}
	conn, err := listenToNeighbors(link, addr)
	if err != nil {
		return err
	}
	defer conn.Close()
	wait := probeWait
	// Keep only the neighbors that can be reached directly from this address.
	neighbors = slices.DeleteFunc(slices.Clone(neighbors), func(neighbor netip.Addr) bool {
		isOnLink := prefix.Contains(neighbor) || neighbor.IsLinkLocalUnicast()
		return neighbor.Is4() != addr.Is4() || !isOnLink
	})
	// A witness that returns to its last address does not wait for long: the other witnesses may
	// need its vote, and the gateway may be down.
	lastAddress, _ := os.ReadFile(lastAddressFile)
	if string(lastAddress) == addr.String() {
		wait = lastAddressProbeWait
		neighbors = nil
	}
	waitForSwitchPort(ctx, conn, link, addr, neighbors)
	isWitness := fileExists(witnessConfigFile)
	for range probeCount {
		if err := conn.sendProbe(addr); err != nil {
			return err
		}
		found := &addressConflict{ownMAC: conn.mac}
		isClaimed := conn.waitForClaim(ctx, wait, func(claim addressClaim) bool {
			found.addressClaim = claim
			// If two machines probe at the same time, the one that is already a witness does not
			// yield.
			return claim.address == addr && !(claim.isProbe && isWitness)
		})
		if isClaimed {
			if conn.isProxy(ctx, prefix, found.claimant) {
				break
			}
			return found
		}
	}
	return ctx.Err()
}

// waitForSwitchPort waits until one of the neighbors responds, or for at most switchPortDelay.
// While the switch port is blocked, probes for addr get no response even if the address is in use.
// Without neighbors, the function returns immediately.
func waitForSwitchPort(
	ctx context.Context, conn *neighborConn, link netlink.Link, addr netip.Addr, neighbors []netip.Addr,
) {
	began := time.Now()
	logged := false
	for len(neighbors) > 0 && ctx.Err() == nil && time.Since(began) < switchPortDelay {
		// This machine has no address yet, so it queries without a source address.
		if conn.findResponder(ctx, netip.Addr{}, neighbors...) != nil {
			return
		}
		if !logged {
			logf("interface %s gets no response from the network yet (tried %v). Its switch port may not be "+
				"forwarding traffic. The appliance waits up to %s, and then checks that no other machine has the "+
				"address %s",
				link.Attrs().Name, neighbors, switchPortDelay, addr)
			logged = true
		}
	}
}

// isProxy reports whether the machine with the given MAC address responds for every address, as the
// networks of some clouds do. Such a response is not a conflict. The function queries several other
// addresses near prefix, and requires only some responses, because an address may belong to a real
// neighbor or may not be a host address.
func (n *neighborConn) isProxy(ctx context.Context, prefix netip.Prefix, mac net.HardwareAddr) bool {
	const requiredResponses = 3
	pending, answered := map[netip.Addr]bool{}, 0
	// The masks differ in their last three bits, so they give different addresses even in a small
	// subnet.
	for _, flip := range []byte{0x29, 0x52, 0x7b, 0x94, 0xbd, 0xc6, 0xef} {
		other := prefix.Addr().AsSlice()
		other[len(other)-1] ^= flip & byte(int(1)<<min(8, max(3, prefix.Addr().BitLen()-prefix.Bits()))-1)
		a, _ := netip.AddrFromSlice(other)
		pending[a] = true
		_ = n.sendQuery(netip.Addr{}, a) // If sending fails, the machine does not count as a proxy.
	}
	return n.waitForClaim(ctx, 2*probeWait, func(c addressClaim) bool {
		if pending[c.address] && bytes.Equal(c.claimant, mac) {
			pending[c.address] = false
			answered++
		}
		return answered == requiredResponses
	})
}

// defendAddress announces an address, and watches for other machines that claim it until ctx is
// canceled. It closes conn.
//
// A witness keeps the address and reports the conflict to the operator (RFC 5227, section 2.4 (c)).
// A machine that is not yet a witness gives the address up and returns an *addressConflict. It does
// so even for a mere probe, because the other machine may be a witness that is coming back.
func (s *machineSettings) defendAddress(ctx context.Context, conn *neighborConn, prefix netip.Prefix) error {
	addr := prefix.Addr()
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	// Probes and actual use of the address are tracked and reported separately. The key of subject
	// and lastSeen is true for probes.
	subject := map[bool]string{false: "double " + addr.String(), true: "wanted " + addr.String()}
	defer resolveProblem(subject[false])
	defer resolveProblem(subject[true])
	lastSeen, lastProbe := map[bool]time.Time{}, time.Now()
	var proxy net.HardwareAddr
	for round := 0; ctx.Err() == nil; round++ {
		if round < 2 {
			_ = conn.sendAnnouncement(addr) // watchNetwork detects a failed interface.
		}
		if addr.Is6() && time.Since(lastProbe) > ipv6ProbeInterval && fileExists(witnessConfigFile) {
			lastProbe = time.Now()
			_ = conn.sendProbe(addr)
		}
		for isProbe, at := range lastSeen {
			if time.Since(at) > conflictExpiry {
				resolveProblem(subject[isProbe])
			}
		}
		found := &addressConflict{ownMAC: conn.mac}
		isClaimed := conn.waitForClaim(ctx, 2*time.Second, func(claim addressClaim) bool {
			found.addressClaim = claim
			if claim.address != addr || bytes.Equal(claim.claimant, proxy) {
				return false
			}
			return time.Since(lastSeen[claim.isProbe]) > defendInterval
		})
		if !isClaimed {
			continue
		}
		lastSeen[found.isProbe] = time.Now()
		isWitness := fileExists(witnessConfigFile)
		if isWitness && !found.isProbe {
			_ = conn.sendAnnouncement(addr)
		}
		switch {
		case !found.isProbe && conn.isProxy(ctx, prefix, found.claimant):
			proxy = found.claimant
		case !isWitness:
			s.yielded.Store(found)
			time.AfterFunc(yieldDuration, func() { s.yielded.CompareAndSwap(found, nil) })
			return found
		case found.isProbe:
			reportProblem(subject[true], hw.HardwareProblem{
				Text: fmt.Sprintf("the machine with MAC %s tried to use the address %s. That address belongs to %s "+
					"(MAC %s)",
					found.claimant, addr, s.hostname(), conn.mac),
				NextStep: "give the other machine a different address",
			})
		default:
			reportProblem(subject[false], hw.HardwareProblem{
				Severe: true,
				Text: fmt.Sprintf("two machines have the address %s: %s (%s) and the machine with MAC %s",
					addr, s.hostname(), conn.mac, found.claimant),
				NextStep: "power off the other machine or give it a different address. " +
					"To find that machine, look up its MAC address on the switch",
			})
		}
	}
	return nil
}
