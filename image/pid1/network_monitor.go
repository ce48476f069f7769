//go:build linux

package pid1

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/quorate/quorate/hw"
	"github.com/quorate/quorate/internal/retry"
)

const (
	// linkPollInterval is the time between two checks of the network interfaces.
	linkPollInterval = time.Second
	// interfaceReturnTimeout is how long an interface that has disappeared may take to come back.
	interfaceReturnTimeout = time.Minute
	// isolationCheckInterval is the time without a quorum after which the network is diagnosed, and
	// the time between two diagnoses. It is longer than a Raft election.
	isolationCheckInterval = 15 * time.Second
	// maxProbedNeighbors limits the number of machines that a diagnosis queries.
	maxProbedNeighbors = 16
)

var errInterfaceGone = errors.New("the network interface has disappeared. A reboot may restore it")

// maintainNetwork brings the network up, and configures it again whenever the cabling, the
// interfaces or the address change. It calls onUp with the machine's address each time the network
// is up. isIsolated reports whether the witness currently has no quorum.
//
// It returns when ctx is canceled, with an *addressConflict when a machine that is not yet a
// witness gives up its static address, or with errInterfaceGone.
func (s *machineSettings) maintainNetwork(
	ctx context.Context, drivers *driverLoader, isIsolated func() bool, onUp func(netip.Addr),
) error {
	for {
		roundCtx, endRound := context.WithCancelCause(ctx)
		address, err := s.bringUpNetwork(roundCtx, drivers)
		if err == nil {
			current := s.uplink.Load()
			for _, prefix := range current.Address {
				if conn, err := listenToNeighbors(current.link, prefix.Addr()); err != nil {
					logf("cannot monitor %s for address conflicts: %v", prefix.Addr(), err)
				} else {
					// defendAddress watches for other machines that claim the address. It ends this
					// round with the conflict if this machine gives the address up.
					s.workers.Go(func() { endRound(s.defendAddress(roundCtx, conn, prefix)) })
				}
			}
			onUp(address)
			endRound(s.watchNetwork(roundCtx, isIsolated))
		}
		endRound(err)
		s.workers.Wait()
		if err != nil || ctx.Err() != nil {
			return context.Cause(roundCtx)
		}
		logf("reconfiguring the network. Cause: %v", context.Cause(roundCtx))
		logIfError("cannot reset the network configuration", clearNetwork())
		retry.Sleep(ctx, linkPollInterval)
	}
}

// watchNetwork polls the network, and returns an error that describes why it must be configured
// again. It returns nil when ctx is canceled. While the witness has no quorum, it diagnoses the
// network once per isolationCheckInterval.
//
// s.uplink holds the network configuration in effect, which a DHCP renewal can replace in the
// background. The problem "cut off" is the finding of diagnoseIsolation that the operator sees.
func (s *machineSettings) watchNetwork(ctx context.Context, isIsolated func() bool) error {
	defer resolveProblem("cut off")
	for initial, isolatedFor := s.uplink.Load(), time.Duration(0); retry.Sleep(ctx, linkPollInterval); {
		current := s.uplink.Load()
		if !slices.Equal(initial.Address, current.Address) {
			return fmt.Errorf("DHCP assigned this machine a new address in place of %s", initial.Address[0])
		}
		ifaces, err := ethernetInterfaces()
		if err != nil {
			continue // A failed query says nothing about the network.
		}
		link, err := netlink.LinkByIndex(current.link.Attrs().Index)
		// A USB adapter that comes back has a new index, so it must be configured again.
		if errors.As(err, new(netlink.LinkNotFoundError)) {
			return fmt.Errorf("network interface %s has disappeared", current.link.Attrs().Name)
		} else if err != nil {
			continue
		}
		var spare []netlink.Link
		if len(s.Bond) > 0 {
			_, _ = s.ensureBond(ifaces) // This adds interfaces that have come back to the bond.
		} else if s.Interface == "" {
			// A spare interface has a carrier, and is neither the one in use nor the parent of its
			// VLAN.
			spare = slices.DeleteFunc(ifaces, func(l netlink.Link) bool {
				attrs := l.Attrs()
				isInUse := attrs.Index == link.Attrs().Index
				isVLANParent := s.VLAN != 0 && attrs.Index == link.Attrs().ParentIndex
				return attrs.OperState != netlink.OperUp || isInUse || isVLANParent
			})
		}
		if !hasCarrier(link) && len(spare) > 0 {
			return fmt.Errorf("the active interface %s has no link. The unused interface %s has a link",
				link.Attrs().Name, spare[0].Attrs().Name)
		}
		isolatedFor += linkPollInterval
		if !isIsolated() {
			isolatedFor = 0
			resolveProblem("cut off")
		} else if isolatedFor%isolationCheckInterval == 0 {
			if err := s.diagnoseIsolation(ctx, link, spare); err != nil {
				return err
			}
		}
	}
	return nil
}

// diagnoseIsolation looks for a local reason why the witness cannot reach a quorum, and reports the
// finding to the operator. If the local network responds only on one of the spare interfaces, it
// makes that interface the preferred one, and returns an error so that the network is configured
// again.
//
// It never takes down a network that works. The other witnesses may be off, and this one may be the
// last that answers DNS queries.
func (s *machineSettings) diagnoseIsolation(ctx context.Context, link netlink.Link, spare []netlink.Link) error {
	// Request an early renewal of the DHCP lease, because the server may know a new gateway.
	s.renewNow.Store(true)
	current, name := s.uplink.Load(), link.Attrs().Name
	ownAddr := current.Address[0].Addr()
	isOtherFamily := func(gateway netip.Addr) bool { return gateway.Is4() != ownAddr.Is4() }
	gateways := slices.DeleteFunc(slices.Clone(current.Gateway), isOtherFamily)
	neighbors := slices.Clone(gateways)
	// The kernel's neighbor cache also lists machines that did not respond to the kernel.
	cached, _ := netlink.NeighList(link.Attrs().Index, netlink.FAMILY_ALL)
	for _, n := range cached {
		addr, _ := netip.AddrFromSlice(n.IP)
		addr = addr.Unmap()
		isSameFamily := addr.Is4() == ownAddr.Is4()
		if isSameFamily && n.State != netlink.NUD_NOARP && len(neighbors) < maxProbedNeighbors {
			neighbors = append(neighbors, addr)
		}
	}
	finding := "no problem was found on the local network"
	nextStep := "check the other witnesses, and the routers and firewalls between them"
	switch {
	case !hasCarrier(link):
		finding = name + " has no link"
		nextStep = "check the cable and the switch"
	case len(neighbors) == 0:
		finding = "no gateway is configured, and no other machine was seen on the local network"
		nextStep = "if the other witnesses are on other networks, set `gateway` in appliance.yaml"
	case checkReachable(ctx, link, ownAddr, neighbors...) != nil:
		for _, other := range spare {
			if s.respondsOnInterface(ctx, other, ownAddr, neighbors) {
				s.preferredInterface = other.Attrs().Name
				return fmt.Errorf("the local network is unreachable through the interface %s. It is reachable "+
					"through %s",
					name, s.preferredInterface)
			}
		}
		finding = name + " has a link, but no machine responds on it"
		nextStep = "check the switch port and its VLAN"
	case len(gateways) > 0 && checkReachable(ctx, link, ownAddr, gateways...) != nil:
		finding = fmt.Sprintf("the gateway %s does not respond", gateways[0])
		nextStep = "check the gateway. If its address has changed, set `gateway` in appliance.yaml"
	}
	if ctx.Err() == nil {
		reportProblem("cut off", hw.HardwareProblem{
			Text:     "this witness cannot reach a quorum. Network check: " + finding,
			NextStep: nextStep,
		})
	}
	return nil
}

// respondsOnInterface reports whether one of the neighbors responds on an interface that is not in
// use. If the settings name a VLAN, it creates that VLAN on the interface for the test.
func (s *machineSettings) respondsOnInterface(
	ctx context.Context, iface netlink.Link, ownAddr netip.Addr, neighbors []netip.Addr,
) bool {
	if s.VLAN != 0 {
		tagged, err := ensureVLAN(iface, "trial", s.VLAN)
		if err != nil {
			return false
		}
		defer netlink.LinkDel(tagged)
		iface = tagged
	}
	return checkReachable(ctx, iface, ownAddr, neighbors...) == nil
}
