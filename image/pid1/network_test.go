//go:build linux

package pid1

import (
	"testing"

	"github.com/vishvananda/netlink"
)

// TestPick takes the card with a cable, and one that cannot tell only if there is none.
func TestPick(t *testing.T) {
	card := func(name string, state netlink.LinkOperState) netlink.Link {
		return &netlink.Device{LinkAttrs: netlink.LinkAttrs{Name: name, OperState: state}}
	}
	down, up, silent := card("eth0", netlink.OperDown), card("eth1", netlink.OperUp), card("usb0", netlink.OperUnknown)
	for _, c := range []struct {
		cards []netlink.Link
		want  string // of the settings
		got   netlink.Link
	}{
		{[]netlink.Link{down, silent, up}, "", up},
		{[]netlink.Link{down, silent}, "", silent},
		{[]netlink.Link{down}, "", nil},
		{[]netlink.Link{down, up}, "eth0", down},
		{[]netlink.Link{up, silent}, "eth7", nil},
	} {
		if got, err := pick(c.cards, c.want); got != c.got || (err == nil) != (c.got != nil) {
			t.Errorf("%v of %v: %v, %v", c.want, c.cards, got, err)
		}
	}
}
