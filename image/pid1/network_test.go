//go:build linux

package pid1

import (
	"testing"

	"github.com/vishvananda/netlink"
)

// TestInterfaceSelection checks that an interface with a link is preferred to one whose state is
// unknown, and that a configured interface is always used.
func TestInterfaceSelection(t *testing.T) {
	newLink := func(name string, state netlink.LinkOperState) netlink.Link {
		return &netlink.Device{LinkAttrs: netlink.LinkAttrs{Name: name, OperState: state}}
	}
	down, up, silent := newLink("eth0", netlink.OperDown), newLink("eth1", netlink.OperUp), newLink("usb0",
		netlink.OperUnknown)
	for _, c := range []struct {
		cards []netlink.Link
		want  string // want is the configured interface.
		got   netlink.Link
	}{
		{[]netlink.Link{down, silent, up}, "", up},
		{[]netlink.Link{down, silent}, "", silent},
		{[]netlink.Link{down}, "", nil},
		{[]netlink.Link{down, up}, "eth0", down},
		{[]netlink.Link{up, silent}, "eth7", nil},
	} {
		if got, err := pickInterface(c.cards, c.want); got != c.got || (err == nil) != (c.got != nil) {
			t.Errorf("%v of %v: %v, %v", c.want, c.cards, got, err)
		}
	}
}
