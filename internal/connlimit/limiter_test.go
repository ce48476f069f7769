package connlimit

import (
	"fmt"
	"net"
	"net/netip"
	"testing"
)

// TestWhichConnectionIsEvicted opens one connection, floods the limiter, and checks whether the
// first connection survives.
func TestWhichConnectionIsEvicted(t *testing.T) {
	for name, test := range map[string]struct {
		before, owner   string // These are the owners of the first client's earlier and current connection.
		flood, flooders string // These are the address format and the owner of the flooding connections.
		stays           bool
	}{
		"unauthenticated client, flood from one address":      {flood: "192.0.2.9:%d", stays: true},
		"unauthenticated client, flood from one IPv6 network": {flood: "[2001:db8::%d]:1", stays: true},
		"unauthenticated client, flood from many networks":    {flood: "198.51.100.%d:1"},
		"previously authenticated client, flood from many networks": {
			before: "pg",
			flood:  "198.51.100.%d:1",
			stays:  true,
		},
		"authenticated client, flood from its own address": {owner: "pg", flood: "192.0.2.1:1%d", stays: true},
		"authenticated client, flood from another principal": {
			owner:    "pg",
			flood:    "198.51.100.%d:1",
			flooders: "wild",
			stays:    true,
		},
		"active client, flood from its own principal": {
			owner:    "pg",
			flood:    "198.51.100.%d:1",
			flooders: "pg",
			stays:    true,
		},
	} {
		l, gone := &Limiter{MaxUnauthenticated: 4, MaxAuthenticated: 4}, map[string]bool{}
		var all []*Conn
		enter := func(remote, owner string) *Conn {
			c := l.Admit(net.TCPAddrFromAddrPort(netip.MustParseAddrPort(remote)), func() { gone[remote] = true })
			if all = append(all, c); owner != "" {
				l.Identify(remote, owner)
			}
			return c
		}
		enter("192.0.2.1:1", test.before).Release()
		enter("192.0.2.1:2", test.owner)
		for n := range 100 {
			enter(fmt.Sprintf(test.flood, n+1), test.flooders)
		}
		enter("203.0.113.1:1", "late")
		if gone["192.0.2.1:2"] == test.stays || gone["203.0.113.1:1"] || len(gone) < 96 {
			t.Errorf("%s: the first is gone: %t, the last: %t, in all %d",
				name, gone["192.0.2.1:2"], gone["203.0.113.1:1"], len(gone))
		}
		for _, c := range all {
			c.Release()
		}
		if strangers, known, evicted := l.Stats(); strangers+known+len(l.byRemote) != 0 || int(evicted) != len(gone) {
			t.Errorf("%s: after all have left: %d, %d, %d", name, strangers, known, evicted)
		}
	}
}

// TestQuotaSharesAndUnauthenticatedLimit checks that unauthenticated clients and an owner with one
// share stay within their limits, and leave the other clients their connections and memory.
func TestQuotaSharesAndUnauthenticatedLimit(t *testing.T) {
	l := &Limiter{
		RequiresAuth:     func() bool { return true },
		IsConfiguredAddr: func(a netip.Addr) bool { return a.String() == "192.0.2.1" },
	}
	enter := func(remote, owner string) *Conn {
		c := l.Admit(net.TCPAddrFromAddrPort(netip.MustParseAddrPort(remote)), func() {})
		if owner != "" {
			l.Identify(remote, "") // Patroni logs in with its second call.
			l.IdentifyWithShares(remote, owner, 1)
		}
		return c
	}
	declared := enter("192.0.2.1:1", "")
	for n := range 200 {
		enter(fmt.Sprintf("198.51.100.%d:1", n), "").TryReserveBytes(1 << 20)
		enter(fmt.Sprintf("192.0.2.2:%d", n+1), "pg").TryReserveBytes(1 << 20)
	}
	sibling, other := enter("192.0.2.3:1", "pg"), enter("192.0.2.4:1", "other")
	unauthenticated, authenticated, _ := l.Stats()
	connsWithinLimits := unauthenticated <= maxUnauthenticatedWithAuth+1 && authenticated == ConnsPerShare+1
	memoryWithinLimits := l.excessBytes.unauthenticated <= 1<<20 && l.excessBytes.withQuota <= BytesPerShare+1<<20
	if !connsWithinLimits || !memoryWithinLimits {
		t.Errorf("%d unauthenticated and %d authenticated connections use %+v, want all within the limits",
			unauthenticated, authenticated, l.excessBytes)
	}
	haveBaseBytes := declared.TryReserveBytes(BaseBytesPerConn) && sibling.TryReserveBytes(BaseBytesPerConn)
	ownerIsLimited := !sibling.TryReserveBytes(1)
	othersHaveMemory := other.TryReserveBytes(99<<20) && enter("192.0.2.5:1", "third").TryReserveBytes(1<<20)
	if !haveBaseBytes || !ownerIsLimited || !othersHaveMemory {
		t.Error("each has its allowance, and each owner its own memory")
	}
}

func TestMemoryRejectionIsReported(t *testing.T) {
	told := ""
	l := &Limiter{OnReject: func(remote, _, why string) { told += remote + " " + why }}
	c := l.Admit(&net.TCPAddr{IP: net.IPv4(192, 0, 2, 1), Port: 1}, nil)
	if !c.TryReserveBytes(2*maxUnauthenticatedBytes) || c.TryReserveBytes(1) ||
		told != "192.0.2.1:1 the witness reached its memory limit for requests" {
		t.Errorf("got report %q, want one about the memory limit", told)
	}
}
