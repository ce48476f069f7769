package hostnet

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

const (
	// loopbackIndex is the index of the loopback interface in every network namespace.
	loopbackIndex = 1
	// addressLifetimeSeconds lets the kernel remove an address after the process was killed.
	addressLifetimeSeconds = 60

	// routeProtocol marks the routes that this package adds. The number is not assigned to a program.
	routeProtocol = 213
	// routeMetric keeps such a route from replacing another route to the same address.
	routeMetric = 4213
)

var loopback = &netlink.Device{LinkAttrs: netlink.LinkAttrs{Index: loopbackIndex, Name: "lo"}}

// Host manages addresses on the loopback interface, and unreachable routes. The zero value is ready
// to use.
type Host struct {
	addresses  map[netip.Addr]bool // addresses has the addresses that Sync has added.
	routes     map[netip.Addr]bool // routes is nil until the routes of earlier processes have been read.
	changedARP []arpSetting        // changedARP has the settings that Sync has changed from 0.
}

// Sync makes the machine accept packets for the local addresses, and keeps it from forwarding packets
// for the rejected addresses. It returns messages for the operator. An address that Sync has added
// expires unless Sync is called again within a minute.
func (h *Host) Sync(local, rejected []netip.Addr) (problems []string) {
	return append(h.syncAddresses(local), h.syncRoutes(rejected)...)
}

// Close removes the addresses and routes that Sync has added, and restores the ARP settings.
func (h *Host) Close() { h.Sync(nil, nil) }

func (h *Host) syncAddresses(desired []netip.Addr) (problems []string) {
	for address := range h.addresses {
		if !slices.Contains(desired, address) {
			_ = netlink.AddrDel(loopback, newLoopbackAddress(address)) // The address expires otherwise.
		}
	}
	h.addresses = map[netip.Addr]bool{}
	if !slices.ContainsFunc(desired, netip.Addr.Is4) {
		h.restoreARP()
	}
	if len(desired) == 0 {
		return nil
	}
	permanent := listPermanentAddresses()
	if slices.ContainsFunc(desired, netip.Addr.Is4) {
		hasWiderScope := slices.ContainsFunc(desired, func(address netip.Addr) bool {
			scope, isPermanent := permanent[address]
			return address.Is4() && isPermanent && scope != unix.RT_SCOPE_HOST
		})
		addsAddress := slices.ContainsFunc(desired, func(address netip.Addr) bool {
			_, isPermanent := permanent[address]
			return address.Is4() && !isPermanent
		})
		problems = h.restrictARP(addsAddress, hasWiderScope)
	}
	for _, address := range desired {
		if _, isPermanent := permanent[address]; isPermanent {
			continue // The operator manages this address.
		}
		if err := netlink.AddrReplace(loopback, newLoopbackAddress(address)); err != nil {
			problems = append(problems, fmt.Sprintf("This witness cannot add the anycast address %s to the "+
				"interface lo. "+
				"Run `%s` at every boot, or give witnessd the capability CAP_NET_ADMIN. "+
				"On an appliance, add the address to the setting `anycast`.\nKernel error: %v",
				address, formatAddCommand(address), err))
			continue
		}
		h.addresses[address] = true
	}
	return problems
}

// listPermanentAddresses returns the scope of each address of the loopback interface that does not
// expire. After an error, it returns the addresses that it could read.
func listPermanentAddresses() map[netip.Addr]int {
	scopes := map[netip.Addr]int{}
	existing, _ := netlink.AddrList(loopback, netlink.FAMILY_ALL)
	for _, entry := range existing {
		if address, ok := netip.AddrFromSlice(entry.IP); ok && entry.Flags&unix.IFA_F_PERMANENT != 0 {
			scopes[address.Unmap()] = entry.Scope
		}
	}
	return scopes
}

// newLoopbackAddress returns an address that the kernel never selects as the source of an outgoing
// connection, whose replies could reach another witness. For IPv4, the host scope ensures that. For
// IPv6, the preferred lifetime of 0 does.
func newLoopbackAddress(address netip.Addr) *netlink.Addr {
	entry := &netlink.Addr{IPNet: hostPrefix(address), ValidLft: addressLifetimeSeconds}
	if address.Is4() {
		entry.Scope = unix.RT_SCOPE_HOST
		entry.Broadcast = net.IPv4zero
	} else {
		entry.Flags = unix.IFA_F_NODAD | unix.IFA_F_NOPREFIXROUTE
	}
	return entry
}

// formatAddCommand returns the command that adds a permanent address with the same properties.
func formatAddCommand(address netip.Addr) string {
	if address.Is4() {
		return fmt.Sprintf("ip address add %s dev lo scope host", hostPrefix(address))
	}
	return fmt.Sprintf("ip address add %s dev lo nodad preferred_lft 0", hostPrefix(address))
}

// syncRoutes adds an unreachable route for each rejected address if the machine forwards packets.
// Such a machine would otherwise send the packets back, or to a router that has a stale route.
func (h *Host) syncRoutes(rejected []netip.Addr) (problems []string) {
	if h.routes == nil {
		h.routes = listOwnRoutes()
	}
	desired := map[netip.Addr]bool{}
	if len(rejected) > 0 {
		forwardsIPv4 := readSysctl("ipv4/ip_forward") != 0
		forwardsIPv6 := readSysctl("ipv6/conf/all/forwarding") != 0
		for _, address := range rejected {
			desired[address] = forwardsIPv4
			if address.Is6() {
				desired[address] = forwardsIPv6
			}
		}
	}
	for address := range h.routes {
		if desired[address] {
			continue
		}
		if err := netlink.RouteDel(newUnreachableRoute(address)); err == nil || errors.Is(err, unix.ESRCH) {
			delete(h.routes, address)
		}
	}
	for address, isDesired := range desired {
		if !isDesired || h.routes[address] {
			continue
		}
		if err := netlink.RouteReplace(newUnreachableRoute(address)); err != nil {
			return []string{fmt.Sprintf("This witness cannot add the kernel route that prevents routing loops. "+
				"While a cluster has no primary, client traffic could loop between the routers and this witness. "+
				"Give witnessd the capability CAP_NET_ADMIN, or turn off IP forwarding on its machine.\nKernel "+
				"error: %v", err)}
		}
		h.routes[address] = true
	}
	return nil
}

// listOwnRoutes returns the destinations of the routes that a killed process has left behind.
func listOwnRoutes() map[netip.Addr]bool {
	own := map[netip.Addr]bool{}
	filter := &netlink.Route{Protocol: routeProtocol}
	routes, _ := netlink.RouteListFiltered(netlink.FAMILY_ALL, filter, netlink.RT_FILTER_PROTOCOL)
	for _, route := range routes {
		if route.Dst == nil || route.Priority != routeMetric {
			continue
		}
		if address, ok := netip.AddrFromSlice(route.Dst.IP); ok {
			own[address.Unmap()] = true
		}
	}
	return own
}

func newUnreachableRoute(address netip.Addr) *netlink.Route {
	return &netlink.Route{
		Dst:      hostPrefix(address),
		Type:     unix.RTN_UNREACHABLE,
		Protocol: routeProtocol,
		Priority: routeMetric,
	}
}

func hostPrefix(address netip.Addr) *net.IPNet {
	return &net.IPNet{IP: address.AsSlice(), Mask: net.CIDRMask(address.BitLen(), address.BitLen())}
}

// readSysctl returns a numeric setting below /proc/sys/net, or 0 if it cannot be read.
func readSysctl(name string) int {
	text, _ := os.ReadFile("/proc/sys/net/" + name)
	value, _ := strconv.Atoi(strings.TrimSpace(string(text)))
	return value
}
