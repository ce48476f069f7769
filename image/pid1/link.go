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

	"github.com/quorate/quorate/hw"
)

// link returns the interface to use: a bond, a VLAN, or a card.
func (s *machineSettings) link() (netlink.Link, error) {
	cards, err := wired()
	if err != nil {
		return nil, err
	}
	var link netlink.Link
	if len(s.Bond) > 0 {
		link, err = s.bond(cards)
	} else {
		first := max(0, slices.IndexFunc(cards, func(l netlink.Link) bool { return l.Attrs().Name == s.port }))
		if link, err = pick(slices.Concat(cards[first:], cards[:first]), s.Interface); err == nil {
			s.port = link.Attrs().Name
		}
	}
	if err == nil && !cabled(link) { // nobody would hear the question for the address
		return nil, fmt.Errorf("%s has no link", link.Attrs().Name)
	}
	if err != nil || s.VLAN == 0 {
		return link, err
	}
	return tag(link, fmt.Sprint("vlan", s.VLAN), s.VLAN)
}

// nextPort names the card after one, or none.
func nextPort(port string) string {
	cards, _ := wired()
	if i := slices.IndexFunc(cards, func(l netlink.Link) bool { return l.Attrs().Name > port }); i >= 0 {
		return cards[i].Attrs().Name
	}
	return ""
}

// lacksCard says whether the card that was used last is not there.
func (s *machineSettings) lacksCard() bool {
	cards, err := wired()
	_, missed := pick(cards, s.uplink.Load().link.Attrs().HardwareAddr.String())
	return err == nil && missed != nil
}

// tag returns a VLAN of a link, switched on.
func tag(link netlink.Link, name string, vlan int) (netlink.Link, error) {
	if have, err := netlink.LinkByName(name); err == nil && have.Attrs().ParentIndex == link.Attrs().Index {
		return have, nil
	} else if err == nil {
		_ = netlink.LinkDel(have) // or the name is refused below
	}
	attrs := netlink.NewLinkAttrs()
	attrs.Name, attrs.ParentIndex, attrs.Flags = name, link.Attrs().Index, net.FlagUp
	if err := netlink.LinkAdd(&netlink.Vlan{LinkAttrs: attrs, VlanId: vlan}); err != nil {
		return nil, fmt.Errorf("cannot create VLAN %d: %w", vlan, err)
	}
	return netlink.LinkByName(name)
}

// wired returns the Ethernet cards, in the order of their names, and switches them
// on: before that they do not know whether they have a cable.
func wired() ([]netlink.Link, error) {
	links, err := netlink.LinkList()
	if err != nil {
		return nil, err
	}
	cards := slices.DeleteFunc(links, func(l netlink.Link) bool {
		_, err := os.Stat(filepath.Join("/sys/class/net", l.Attrs().Name, "device"))
		return err != nil || l.Attrs().EncapType != "ether"
	})
	slices.SortFunc(cards, func(a, b netlink.Link) int { return strings.Compare(a.Attrs().Name, b.Attrs().Name) })
	for _, l := range cards {
		if l.Attrs().Flags&net.FlagUp == 0 && l.Attrs().MasterIndex == 0 {
			if err := netlink.LinkSetUp(l); err != nil {
				return nil, fmt.Errorf("%s: %w", l.Attrs().Name, err)
			}
		}
	}
	return cards, nil
}

// pick returns the card of that name or MAC address, or the first with a cable. Drivers
// of some USB adapters never tell: such a card is taken if no other one has a cable.
func pick(cards []netlink.Link, want string) (netlink.Link, error) {
	var seen []string
	var silent netlink.Link
	for _, l := range cards {
		a := l.Attrs()
		mac := a.HardwareAddr
		if member, ok := a.Slave.(*netlink.BondSlave); ok { // all have that of the bond
			mac = member.PermHardwareAddr
		}
		if want != "" && (a.Name == want || strings.EqualFold(mac.String(), want)) || want == "" && a.OperState == netlink.OperUp {
			return l, nil
		}
		if silent == nil && a.OperState == netlink.OperUnknown {
			silent = l
		}
		seen = append(seen, fmt.Sprintf("%s (%s)", a.Name, a.HardwareAddr))
	}
	if want != "" {
		return nil, fmt.Errorf("network interface %s does not exist (available: %s)", want, strings.Join(seen, ", "))
	}
	if silent != nil {
		return silent, nil
	}
	return nil, fmt.Errorf("no network interface has a link (available: %s)", strings.Join(seen, ", "))
}

// bond joins cards: one works, the others wait for it to fail. One that is missing is taken when it comes.
func (s *machineSettings) bond(cards []netlink.Link) (netlink.Link, error) {
	const name = "bond0"
	bond, err := netlink.LinkByName(name)
	if err != nil {
		attrs := netlink.NewLinkAttrs()
		attrs.Name = name
		made := netlink.NewLinkBond(attrs)
		made.Mode, made.Miimon = netlink.BOND_MODE_ACTIVE_BACKUP, 100
		if err := netlink.LinkAdd(made); err != nil {
			return nil, fmt.Errorf("cannot create the network bond: %w", err)
		}
		bond = made
	}
	var missed []string
	for _, want := range s.Bond {
		l, err := pick(cards, want)
		if err == nil && l.Attrs().MasterIndex == 0 {
			err = errors.Join(netlink.LinkSetDown(l), netlink.LinkSetMaster(l, bond), netlink.LinkSetUp(bond)) // the kernel takes none that is up
		}
		if err != nil {
			missed = append(missed, err.Error())
		}
	}
	if bond.Attrs().OperState != netlink.OperUp {
		return nil, errors.New(strings.Join(append(missed, "no interface of the bond has a link"), "; "))
	}
	if len(missed) == 0 {
		resolve("bond")
	} else {
		report("bond", hw.HardwareProblem{Text: "an interface of the network bond is missing: " + missed[0], NextStep: "replace the network adapter, or correct the setting `bond`"})
	}
	return bond, nil
}
