package connlimit

import (
	"fmt"
	"net"
	"net/netip"
	"testing"
)

func TestWhoMakesRoom(t *testing.T) {
	for name, c := range map[string]struct {
		before, owner   string // as whom the first guest was known earlier, and is now
		flood, flooders string // address of the n-th one after it, and their owner
		stays           bool
	}{
		"a stranger beside one address":          {flood: "192.0.2.9:%d", stays: true},
		"a stranger beside one IPv6 network":     {flood: "[2001:db8::%d]:1", stays: true},
		"a stranger beside many networks":        {flood: "198.51.100.%d:1"},
		"who was known beside many networks":     {before: "pg", flood: "198.51.100.%d:1", stays: true},
		"who is known beside its own address":    {owner: "pg", flood: "192.0.2.1:1%d", stays: true},
		"who is known beside another known one":  {owner: "pg", flood: "198.51.100.%d:1", flooders: "wild", stays: true},
		"who is at work beside its own newcomer": {owner: "pg", flood: "198.51.100.%d:1", flooders: "pg", stays: true},
	} {
		l, gone := &Limiter{MaxUnauthenticated: 4, MaxAuthenticated: 4}, map[string]bool{}
		var all []*Conn
		enter := func(remote, owner string) *Conn {
			g := l.Admit(net.TCPAddrFromAddrPort(netip.MustParseAddrPort(remote)), func() { gone[remote] = true })
			if all = append(all, g); owner != "" {
				l.Identify(remote, owner)
			}
			return g
		}
		enter("192.0.2.1:1", c.before).Release()
		enter("192.0.2.1:2", c.owner)
		for n := range 100 {
			enter(fmt.Sprintf(c.flood, n+1), c.flooders)
		}
		enter("203.0.113.1:1", "late")
		if gone["192.0.2.1:2"] == c.stays || gone["203.0.113.1:1"] || len(gone) < 96 {
			t.Errorf("%s: the first is gone: %t, the last: %t, in all %d", name, gone["192.0.2.1:2"], gone["203.0.113.1:1"], len(gone))
		}
		for _, g := range all {
			g.Release()
		}
		if strangers, known, evicted := l.Stats(); strangers+known+len(l.byRemote) != 0 || int(evicted) != len(gone) {
			t.Errorf("%s: after all have left: %d, %d, %d", name, strangers, known, evicted)
		}
	}
}

func TestSharesAndFewStrangers(t *testing.T) {
	l := &Limiter{RequiresAuth: func() bool { return true }, IsConfiguredAddr: func(a netip.Addr) bool { return a.String() == "192.0.2.1" }}
	enter := func(remote, owner string) *Conn {
		g := l.Admit(net.TCPAddrFromAddrPort(netip.MustParseAddrPort(remote)), func() {})
		if owner != "" {
			l.Identify(remote, "") // Patroni logs in with its second call
			l.IdentifyWithShares(remote, owner, 1)
		}
		return g
	}
	declared := enter("192.0.2.1:1", "")
	for n := range 200 {
		enter(fmt.Sprintf("198.51.100.%d:1", n), "").TryReserveBytes(1 << 20)
		enter(fmt.Sprintf("192.0.2.2:%d", n+1), "pg").TryReserveBytes(1 << 20)
	}
	sibling, other := enter("192.0.2.3:1", "pg"), enter("192.0.2.4:1", "other")
	if strangers, known, _ := l.Stats(); strangers > fewStrangers+1 || known != ConnsPerShare+1 || l.held.strangers > 1<<20 || l.held.shared > BytesPerShare+1<<20 {
		t.Errorf("%d strangers, %d known, they hold %+v", strangers, known, l.held)
	}
	if !declared.TryReserveBytes(BaseBytesPerConn) || !sibling.TryReserveBytes(BaseBytesPerConn) || sibling.TryReserveBytes(1) || !other.TryReserveBytes(99<<20) || !enter("192.0.2.5:1", "third").TryReserveBytes(1<<20) {
		t.Error("each has its allowance, and each owner its own memory")
	}
}

func TestWhoGetsNoMemoryIsNamed(t *testing.T) {
	told := ""
	l := &Limiter{OnReject: func(remote, _, why string) { told += remote + " " + why }}
	g := l.Admit(&net.TCPAddr{IP: net.IPv4(192, 0, 2, 1), Port: 1}, nil)
	if !g.TryReserveBytes(2*strangerBytes) || g.TryReserveBytes(1) || told != "192.0.2.1:1 memory limit for requests reached" {
		t.Errorf("told %q", told)
	}
}
