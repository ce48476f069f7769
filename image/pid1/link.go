//go:build linux

package pid1

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/hw"
)

// selectLink returns the interface to use: the configured bond, or an Ethernet interface, or the
// configured VLAN on top of either. It creates the bond and the VLAN if necessary, and returns an
// error if there is no link.
func (s *machineSettings) selectLink() (netlink.Link, error) {
	ifaces, err := ethernetInterfaces()
	if err != nil {
		return nil, err
	}
	var link netlink.Link
	if len(s.Bond) > 0 {
		link, err = s.ensureBond(ifaces)
	} else {
		// Rotate the list, so that the search starts at the preferred interface. That is the one
		// that was chosen last, unless the network code has since selected another one to try.
		isPreferred := func(l netlink.Link) bool { return l.Attrs().Name == s.preferredInterface }
		first := max(0, slices.IndexFunc(ifaces, isPreferred))
		link, err = pickInterface(slices.Concat(ifaces[first:], ifaces[:first]), s.Interface)
		if err == nil {
			s.preferredInterface = link.Attrs().Name
		}
	}
	// Without a link, no other machine would receive the probes for the address.
	if err == nil && !hasCarrier(link) {
		return nil, fmt.Errorf("%s has no link", link.Attrs().Name)
	}
	if err != nil || s.VLAN == 0 {
		return link, err
	}
	return ensureVLAN(link, fmt.Sprint("vlan", s.VLAN), s.VLAN)
}

// nextInterfaceName returns the name of the Ethernet interface that follows name in sorted order,
// or "" if there is none. A machine without a static address tries that interface next, in case the
// current one is connected to the wrong network.
func nextInterfaceName(name string) string {
	ifaces, _ := ethernetInterfaces()
	if i := slices.IndexFunc(ifaces, func(l netlink.Link) bool { return l.Attrs().Name > name }); i >= 0 {
		return ifaces[i].Attrs().Name
	}
	return ""
}

// isInterfaceMissing reports whether the interface that the network was last configured on has
// disappeared, which means that no Ethernet interface has its MAC address. That configuration is in
// s.uplink, which must be set.
func (s *machineSettings) isInterfaceMissing() bool {
	ifaces, err := ethernetInterfaces()
	_, pickErr := pickInterface(ifaces, s.uplink.Load().link.Attrs().HardwareAddr.String())
	return err == nil && pickErr != nil
}

// ensureVLAN returns the VLAN interface with the given name on top of link. If necessary, it
// creates the interface and sets it up.
func ensureVLAN(link netlink.Link, name string, vlan int) (netlink.Link, error) {
	if have, err := netlink.LinkByName(name); err == nil && have.Attrs().ParentIndex == link.Attrs().Index {
		return have, nil
	} else if err == nil {
		_ = netlink.LinkDel(have) // If the deletion fails, LinkAdd rejects the name below.
	}
	attrs := netlink.NewLinkAttrs()
	attrs.Name = name
	attrs.ParentIndex = link.Attrs().Index
	attrs.Flags = net.FlagUp
	if err := netlink.LinkAdd(&netlink.Vlan{LinkAttrs: attrs, VlanId: vlan}); err != nil {
		return nil, fmt.Errorf("cannot create VLAN %d: %w", vlan, err)
	}
	return netlink.LinkByName(name)
}

// ethernetInterfaces returns the physical Ethernet interfaces, sorted by name. It sets those up
// that are not in a bond, because an interface that is down cannot detect a link.
func ethernetInterfaces() ([]netlink.Link, error) {
	links, err := netlink.LinkList()
	if err != nil {
		return nil, err
	}
	ifaces := slices.DeleteFunc(links, func(l netlink.Link) bool {
		_, err := os.Stat(filepath.Join("/sys/class/net", l.Attrs().Name, "device"))
		return err != nil || l.Attrs().EncapType != "ether"
	})
	slices.SortFunc(ifaces, func(a, b netlink.Link) int { return strings.Compare(a.Attrs().Name, b.Attrs().Name) })
	for _, l := range ifaces {
		if l.Attrs().Flags&net.FlagUp == 0 && l.Attrs().MasterIndex == 0 {
			if err := netlink.LinkSetUp(l); err != nil {
				return nil, fmt.Errorf("%s: %w", l.Attrs().Name, err)
			}
		}
	}
	return ifaces, nil
}

// pickInterface returns the interface whose name or MAC address is want. If want is empty, it
// returns the first interface whose link is up or coming up. An interface whose link is only assumed
// is chosen if there is no such interface.
func pickInterface(ifaces []netlink.Link, want string) (netlink.Link, error) {
	var seen []string
	var unknownState netlink.Link
	for _, link := range ifaces {
		attrs := link.Attrs()
		mac := attrs.HardwareAddr
		// All interfaces of a bond report the bond's MAC address, so use the permanent one.
		if member, ok := attrs.Slave.(*netlink.BondSlave); ok {
			mac = member.PermHardwareAddr
		}
		if want == "" {
			if attrs.OperState == netlink.OperUp || isLinkComingUp(link) {
				return link, nil
			}
		} else if attrs.Name == want || strings.EqualFold(mac.String(), want) {
			return link, nil
		}
		if unknownState == nil && isLinkAssumed(link) {
			unknownState = link
		}
		seen = append(seen, fmt.Sprintf("%s (%s)", attrs.Name, attrs.HardwareAddr))
	}
	if len(seen) == 0 {
		seen = []string{"none"}
	}
	if want != "" {
		return nil, fmt.Errorf("network interface %s does not exist. Interfaces found: "+
			"%s", want, strings.Join(seen, ", "))
	}
	if unknownState != nil {
		return unknownState, nil
	}
	return nil, fmt.Errorf("no network interface has a link. Interfaces found: %s", strings.Join(seen, ", "))
}

// hasCarrier reports whether an interface has a link, and can be used now.
func hasCarrier(l netlink.Link) bool {
	return l.Attrs().OperState == netlink.OperUp || isLinkAssumed(l)
}

// isLinkAssumed reports whether the state of an interface is unknown, and its driver has not
// reported a lost link. The drivers of some USB adapters never report the state.
func isLinkAssumed(l netlink.Link) bool {
	return l.Attrs().OperState == netlink.OperUnknown && hasCarrierFlag(l)
}

// isLinkComingUp reports whether the driver has detected a link that the operational state does not
// show yet. Linux 6.1 updates that state at most once per second. Just after the virtio driver is
// loaded, the first of two connected interfaces is therefore "down", and the second is "unknown".
func isLinkComingUp(l netlink.Link) bool {
	return l.Attrs().OperState == netlink.OperDown && hasCarrierFlag(l)
}

// hasCarrierFlag reports whether IFF_LOWER_UP is set, which follows the driver without a delay. See
// Documentation/networking/operstates.rst in the Linux source.
func hasCarrierFlag(l netlink.Link) bool { return l.Attrs().RawFlags&unix.IFF_LOWER_UP != 0 }

// ensureBond creates an active-backup bond if necessary, adds the configured interfaces to it, and
// returns it. A missing interface is reported to the operator, and a later call adds it when it
// appears. The function returns an error if the bond has no link.
func (s *machineSettings) ensureBond(ifaces []netlink.Link) (netlink.Link, error) {
	const name = "bond0"
	bond, err := netlink.LinkByName(name)
	if err != nil {
		attrs := netlink.NewLinkAttrs()
		attrs.Name = name
		made := netlink.NewLinkBond(attrs)
		made.Mode = netlink.BOND_MODE_ACTIVE_BACKUP
		made.Miimon = 100
		if err := netlink.LinkAdd(made); err != nil {
			return nil, fmt.Errorf("cannot create the network bond: %w", err)
		}
		bond = made
	}
	var failures []string
	for _, want := range s.Bond {
		link, err := pickInterface(ifaces, want)
		if err == nil && link.Attrs().MasterIndex == 0 {
			// The kernel does not add an interface to a bond while the interface is up.
			downErr := netlink.LinkSetDown(link)
			addErr := netlink.LinkSetMaster(link, bond)
			upErr := netlink.LinkSetUp(bond)
			err = errors.Join(downErr, addErr, upErr)
		}
		if err != nil {
			failures = append(failures, err.Error())
		}
	}
	if bond.Attrs().OperState != netlink.OperUp {
		return nil, errors.New(strings.Join(append(failures, "no interface of the bond has a link"), "; "))
	}
	if len(failures) == 0 {
		resolveProblem("bond")
	} else {
		reportProblem("bond", hw.HardwareProblem{
			Text:     "an interface of the network bond is missing. Cause: " + failures[0],
			NextStep: "replace the network adapter, or correct the setting `bond`",
		})
	}
	return bond, nil
}
