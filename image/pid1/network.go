//go:build linux

package pid1

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/hw"
	"github.com/quorate/quorate/image/settings"
	"github.com/quorate/quorate/internal/retry"
)

// resolvConfFile is the target of the link /etc/resolv.conf.
const resolvConfFile = "/run/resolv.conf"

// networkWarningDelay is how long an interface may take to detect its link. After that, init logs
// that the network is not up, and retries less often.
const networkWarningDelay = 5 * time.Second

// firstLinkWait is how long the first interface may take to detect its link before the drivers of
// other interfaces are loaded.
const firstLinkWait = time.Second

// bringUpNetwork selects an interface, configures it, and returns the machine's address. It retries
// until ctx is canceled, because a cable may be plugged in at any time.
//
// If another machine has the address, a witness waits for it to become free. A machine that is not
// yet a witness returns an *addressConflict for a static address. The function returns
// errInterfaceGone if the interface that was in use does not come back in time.
func (s *machineSettings) bringUpNetwork(ctx context.Context, drivers *driverLoader) (netip.Addr, error) {
	if lo, err := netlink.LinkByName("lo"); err == nil {
		_ = netlink.LinkSetUp(lo) // The loopback interface always exists, and root may set it up.
	}
	if len(s.Bond) > 0 {
		drivers.load("bonding")
	}
	if s.VLAN != 0 {
		drivers.load("8021q")
	}
	defer resolveProblem("address")
	began, logged := time.Now(), false
	// An interface takes a moment to detect its link. More drivers are loaded only after that time,
	// or if there is no interface yet.
	isWaitingForFirstLink := func() bool {
		ifaces, err := ethernetInterfaces()
		return err == nil && len(ifaces) > 0 && time.Since(began) < firstLinkWait
	}
	for wait := 50 * time.Millisecond; ; {
		link, err := s.selectLink()
		if err == nil {
			var addr netip.Addr
			if addr, err = s.assignAddresses(ctx, link); err == nil {
				return addr, nil
			}
			if len(s.Address) == 0 && !errors.As(err, new(*addressConflict)) {
				// This interface may be connected to the wrong network, so try the next one.
				s.preferredInterface = nextInterfaceName(s.preferredInterface)
			}
		}
		if errors.As(err, new(*addressConflict)) {
			// Only a machine that is already a witness has this configuration file.
			if len(s.Address) > 0 && !fileExists(witnessConfigFile) {
				return netip.Addr{}, err
			}
			reportProblem("address", hw.HardwareProblem{
				Severe:   true,
				Text:     err.Error(),
				NextStep: "give one of the two machines a different address (this machine keeps retrying)",
			})
			logged = true
			wait = defendInterval // See RFC 2131, section 3.1.
		}
		if link == nil && s.uplink.Load() != nil {
			// The network was up earlier, but now there is no usable interface.
			if time.Since(began) > interfaceReturnTimeout && s.isInterfaceMissing() {
				return netip.Addr{}, errInterfaceGone
			}
		}
		if !logged && time.Since(began) > networkWarningDelay {
			logged = true
			wait = time.Second // The wait may last for days.
			logIfError("the network is not up yet, retrying", err)
		}
		drivers.probeDevices(isWaitingForFirstLink)
		if !retry.Sleep(ctx, wait) {
			return netip.Addr{}, fmt.Errorf("%w: %w", context.Cause(ctx), err)
		}
	}
}

// assignAddresses sets the interface up, gives it the static addresses or else a dynamic one, and
// returns the first address.
func (s *machineSettings) assignAddresses(ctx context.Context, link netlink.Link) (netip.Addr, error) {
	if err := netlink.LinkSetUp(link); err != nil {
		return netip.Addr{}, err
	}
	if len(s.Address) == 0 {
		return s.configureDynamic(ctx, link)
	}
	// The witnesses in the join token and the gateways serve as neighbors, whose response shows
	// that the switch port is open.
	return s.configureAddresses(ctx, link, &s.Settings, append(tokenAddresses(s.Join), s.Gateway...))
}

// configureAddresses applies the addresses, gateways and DNS servers of target to the interface,
// records them in s.uplink as the configuration in effect, and returns the first address.
//
// Each new address is first checked for conflicts. A conflict on an address that the witness does
// not listen on only drops that address. Any other conflict is returned, and nothing is assigned.
//
// A switch may block its port for a while after the link comes up, and the check would then miss a
// conflict. The first check therefore waits until one of the neighbors, such as the gateway,
// responds.
func (s *machineSettings) configureAddresses(
	ctx context.Context, link netlink.Link, target *settings.Settings, neighbors []netip.Addr,
) (netip.Addr, error) {
	assigned, err := netlink.AddrList(link, netlink.FAMILY_ALL)
	if err != nil {
		return netip.Addr{}, err
	}
	if slices.ContainsFunc(assigned, func(h netlink.Addr) bool { return h.IP.IsGlobalUnicast() }) {
		neighbors = nil // The interface has an address, so the switch port is open.
	}
	config, _ := readWitnessFile(configDir, witnessConfigName) // A new machine has none.
	wanted := target.Address
	witnessAddr := witnessAddressFor(target, listenAddress(config))
	target = new(*target)
	target.Address = nil
	for _, prefix := range wanted {
		var err error
		isAssigned := slices.ContainsFunc(assigned, func(h netlink.Addr) bool {
			return h.IP.Equal(prefix.Addr().AsSlice()) && h.Flags&unix.IFA_F_TENTATIVE == 0
		})
		if !isAssigned {
			err = s.checkAddressFree(ctx, link, prefix, neighbors)
			neighbors = nil // Wait for the switch port only once.
		}
		switch {
		case err == nil:
			target.Address = append(target.Address, prefix)
		case witnessAddr.IsValid() && prefix.Addr() != witnessAddr && errors.As(err, new(*addressConflict)):
			// A conflict on an additional address must not keep the witness from voting.
			reportProblem("second address", hw.HardwareProblem{
				Text: err.Error(),
				NextStep: "correct the setting `address`. Until you do, the witness runs without the conflicting " +
					"address",
			})
			needsDroppedAddress := func(gateway netip.Addr) bool {
				return prefix.Contains(gateway) && !prefix.Contains(witnessAddr)
			}
			target.Gateway = slices.DeleteFunc(slices.Clone(target.Gateway), needsDroppedAddress)
		default:
			return netip.Addr{}, err
		}
	}
	for _, prefix := range target.Address {
		if err := netlink.AddrReplace(link, &netlink.Addr{IPNet: ipNet(prefix), Flags: unix.IFA_F_NODAD}); err != nil {
			return netip.Addr{}, fmt.Errorf("cannot assign the address %s: %w", prefix, err)
		}
	}
	if err := setGateways(link, target.Gateway); err != nil {
		return netip.Addr{}, err
	}
	s.uplink.Store(&uplink{*target, link})
	return target.Address[0].Addr(), writeResolver(target.DNS)
}

// setGateways makes the given addresses the default gateways of the interface, and removes those
// that earlier calls have set. Gateways from IPv6 router advertisements stay.
func setGateways(link netlink.Link, gateways []netip.Addr) error {
	for _, g := range gateways {
		if err := netlink.RouteReplace(&netlink.Route{LinkIndex: link.Attrs().Index, Gw: g.AsSlice()}); err != nil {
			return fmt.Errorf("cannot set the gateway %s: %w", g, err)
		}
	}
	routes, err := netlink.RouteList(link, netlink.FAMILY_ALL)
	for _, r := range routes {
		isStaticGateway := r.Gw != nil && r.Protocol == unix.RTPROT_BOOT
		isWanted := slices.ContainsFunc(gateways, func(g netip.Addr) bool { return r.Gw.Equal(g.AsSlice()) })
		if isStaticGateway && !isWanted {
			err = errors.Join(err, netlink.RouteDel(&netlink.Route{LinkIndex: r.LinkIndex, Gw: r.Gw}))
		}
	}
	return err
}

func ipNet(p netip.Prefix) *net.IPNet {
	return &net.IPNet{IP: p.Addr().AsSlice(), Mask: net.CIDRMask(p.Bits(), p.Addr().BitLen())}
}

// writeResolver writes resolv.conf with the given DNS servers.
func writeResolver(servers []netip.Addr) error {
	var b strings.Builder
	for _, a := range servers {
		fmt.Fprintln(&b, "nameserver", a)
	}
	return os.WriteFile(resolvConfFile, []byte(b.String()), 0o644)
}
