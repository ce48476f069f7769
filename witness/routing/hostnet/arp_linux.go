package hostnet

import (
	"errors"
	"fmt"
	"net"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// These values are documented in the kernel's ip-sysctl.rst, and defined in linux/ip.h.
const (
	settingARPAnnounce = 18
	settingARPIgnore   = 19

	// With arpIgnoreOtherInterfaces, an interface answers only for its own addresses.
	arpIgnoreOtherInterfaces = 1
	// With arpIgnoreHostScope, an interface answers for all addresses except those with host scope.
	arpIgnoreHostScope = 3
	// With arpAnnounceOwnAddress, an ARP request has an address of the outgoing interface as sender.
	arpAnnounceOwnAddress = 2
)

// arpSetting is the value of one sysctl of one interface.
type arpSetting struct {
	link  net.Interface
	name  string
	id    int
	value uint32
}

// restrictARP keeps the machine from using an anycast address in ARP. By default, Linux answers on
// every interface for all of its addresses, and so attracts the queries of a subnet even after the
// witness has left the anycast group.
//
// restrictARP changes only settings that have their default, and only so far that other services are
// not affected. mayChange is false if the operator manages all IPv4 anycast addresses, and with them
// these settings. hasWiderScope is true if the operator has added an anycast address without host scope.
func (h *Host) restrictARP(mayChange, hasWiderScope bool) (problems []string) {
	interfaces, err := net.Interfaces()
	require := func(setting arpSetting) error {
		if !mayChange {
			return fmt.Errorf("%s is 0 for %s", setting.name, setting.link.Name)
		}
		if err := setIPv4Setting(setting.link, setting.id, setting.value); err != nil {
			return err
		}
		h.changedARP = append(h.changedARP, setting)
		return nil
	}
	for _, link := range interfaces {
		if link.Flags&net.FlagBroadcast == 0 {
			continue
		}
		if readARPSetting(link, "arp_announce") == 0 {
			err = errors.Join(err, require(arpSetting{link, "arp_announce", settingARPAnnounce, arpAnnounceOwnAddress}))
		}
		switch ignore := readARPSetting(link, "arp_ignore"); {
		case ignore == 0 && !hasWiderScope:
			err = errors.Join(err, require(arpSetting{link, "arp_ignore", settingARPIgnore, arpIgnoreHostScope}))
		case hasWiderScope && (ignore == 0 || ignore == arpIgnoreHostScope):
			err = errors.Join(err, fmt.Errorf("arp_ignore is %d for %s", ignore, link.Name))
		}
		if err != nil {
			break
		}
	}
	if err == nil {
		return nil
	}
	return []string{fmt.Sprintf("The ARP settings on this witness's machine are unsafe for anycast. The machine "+
		"may cause address conflicts by answering ARP requests for the anycast addresses. Set the sysctls "+
		"`net.ipv4.conf.all.arp_ignore=%d` and `net.ipv4.conf.all.arp_announce=%d`.\nDetails: %v",
		arpIgnoreOtherInterfaces, arpAnnounceOwnAddress, err)}
}

// restoreARP undoes the changes of restrictARP, except where the operator has set another value since.
func (h *Host) restoreARP() {
	for _, setting := range h.changedARP {
		if readSysctl("ipv4/conf/"+setting.link.Name+"/"+setting.name) == int(setting.value) {
			_ = setIPv4Setting(setting.link, setting.id, 0) // The call fails if the interface no longer exists.
		}
	}
	h.changedARP = nil
}

// readARPSetting returns the value that the kernel uses for an interface.
func readARPSetting(link net.Interface, name string) int {
	return max(readSysctl("ipv4/conf/all/"+name), readSysctl("ipv4/conf/"+link.Name+"/"+name))
}

// setIPv4Setting changes a sysctl of one interface. It uses netlink, because /proc/sys is read-only in
// a container and in the systemd unit.
func setIPv4Setting(link net.Interface, setting int, value uint32) error {
	request := nl.NewNetlinkRequest(unix.RTM_SETLINK, unix.NLM_F_ACK)
	header := nl.NewIfInfomsg(unix.AF_UNSPEC)
	header.Index = int32(link.Index)
	request.AddData(header)
	families := nl.NewRtAttr(unix.IFLA_AF_SPEC, nil)
	families.AddRtAttr(unix.AF_INET, nil).AddRtAttr(unix.IFLA_INET_CONF, nil).AddRtAttr(setting, nl.Uint32Attr(value))
	request.AddData(families)
	if _, err := request.Execute(unix.NETLINK_ROUTE, 0); err != nil {
		return fmt.Errorf("cannot change the ARP settings of %s: %w", link.Name, err)
	}
	return nil
}
