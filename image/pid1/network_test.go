//go:build linux

package pid1

import (
	"testing"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// TestInterfaceSelection checks that an interface with a link is preferred to one whose state is
// unknown, and that a configured interface is always used. The carrier flag decides while the kernel
// has not yet updated an interface's state.
func TestInterfaceSelection(t *testing.T) {
	newLink := func(name string, state netlink.LinkOperState, flags uint32) netlink.Link {
		return &netlink.Device{LinkAttrs: netlink.LinkAttrs{Name: name, OperState: state, RawFlags: flags}}
	}
	down := newLink("eth0", netlink.OperDown, 0)
	up := newLink("eth1", netlink.OperUp, unix.IFF_LOWER_UP)
	comingUp := newLink("eth2", netlink.OperDown, unix.IFF_LOWER_UP)
	goingDown := newLink("eth3", netlink.OperUnknown, 0)
	dormant := newLink("eth4", netlink.OperDormant, unix.IFF_LOWER_UP)
	unknown := newLink("usb0", netlink.OperUnknown, unix.IFF_LOWER_UP)
	for i, c := range []struct {
		interfaces []netlink.Link
		configured string
		want       netlink.Link
	}{
		{[]netlink.Link{down, unknown, up}, "", up},
		{[]netlink.Link{down, unknown}, "", unknown},
		{[]netlink.Link{down}, "", nil},
		{[]netlink.Link{comingUp, unknown}, "", comingUp},
		{[]netlink.Link{comingUp, up}, "", comingUp},
		{[]netlink.Link{down, goingDown, unknown}, "", unknown},
		{[]netlink.Link{dormant, up}, "", up},
		{[]netlink.Link{down, up}, "eth0", down},
		{[]netlink.Link{up, unknown}, "eth7", nil},
	} {
		got, err := pickInterface(c.interfaces, c.configured)
		if got != c.want || (err == nil) != (c.want != nil) {
			t.Errorf("case %d: got %v and the error %v, want %v", i, got, err, c.want)
		}
	}
}
