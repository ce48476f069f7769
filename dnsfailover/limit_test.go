package dnsfailover

import (
	"net/netip"
	"testing"
)

func TestLimiter(t *testing.T) {
	l := newLimiter(100)
	a := limitKey(netip.MustParseAddr("192.0.2.1"), 7)
	count := func(key uint64, n int, now uint32) (passed, cut, dropped int) {
		seen := map[any]int{}
		for range n {
			seen[l.takeToken(key, now)]++
		}
		return seen[verdictPass], seen[verdictTruncate], seen[verdictDrop]
	}
	if passed, cut, dropped := count(a, 300, 5); passed != 100 || cut != 100 || dropped != 100 {
		t.Errorf("at once: %d passed, %d truncated, %d dropped", passed, cut, dropped)
	}
	if passed, _, _ := count(a, 300, 505); passed != 50 {
		t.Errorf("after half a second %d passed, want 50", passed)
	}
	if passed, _, _ := count(a, 300, 60505); passed != 100 {
		t.Errorf("after a minute %d passed, want a second's worth", passed)
	}
	for name, key := range map[string]uint64{
		"another name":    limitKey(netip.MustParseAddr("192.0.2.1"), 8),
		"another network": limitKey(netip.MustParseAddr("192.0.3.1"), 7),
	} {
		if passed, _, _ := count(key, 100, 60505); passed != 100 {
			t.Errorf("%s: %d passed", name, passed)
		}
	}
	if limitKey(netip.MustParseAddr("192.0.2.1"), 7) != limitKey(netip.MustParseAddr("192.0.2.254"), 7) ||
		limitKey(netip.MustParseAddr("2001:db8:0:100::1"), 7) != limitKey(netip.MustParseAddr("2001:db8:0:1ff::2"), 7) {
		t.Error("two addresses of one network have different rate limit keys, want the same key")
	}
	if limitKey(netip.MustParseAddr("2001:db8:0:100::1"), 7) == limitKey(netip.MustParseAddr("2001:db8:0:200::1"), 7) {
		t.Error("two networks are one")
	}
}

// Rounding must not lose tokens that accumulate slowly. The test sends one query every 15 ms
// against a limit of 100 per second.
func TestLimiterCountsSlowQueries(t *testing.T) {
	l, key := newLimiter(100), uint64(1)<<60
	for i := range 5000 {
		if l.takeToken(key, uint32(i*15)) != verdictPass {
			t.Fatalf("query %d was limited", i)
		}
	}
	passed := 0
	for i := range 5000 {
		if l.takeToken(key, uint32(75_000+i*4)) == verdictPass {
			passed++
		}
	}
	if passed < 1900 || passed > 2200 { // Expect 20 s at 100 per second, plus one second of burst.
		t.Errorf("%d of 5000 passed in 20 s at 100/s", passed)
	}
}
