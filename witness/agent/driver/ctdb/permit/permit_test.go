package permit

import (
	"math/rand/v2"
	"net/netip"
	"testing"
	"time"
)

// defect disables one rule, to show that the simulation notices.
type defect string

const (
	noDefect       defect = ""
	noInitialWait  defect = "a new issuer does not wait"
	acceptsOld     defect = "a reply from before a release counts"
	countsFromLate defect = "a permit counts from its arrival"
)

// simulateCluster lets three nodes compete for one address, while messages are lost, delayed and
// duplicated, and the issuer changes. It returns how often the address moved, and whether two nodes
// ever had it.
func simulateCluster(seed uint64, d defect) (moves int, hadConflict bool) {
	const tick = 250 * time.Millisecond
	random := rand.New(rand.NewPCG(seed, 0))
	ips := []netip.Addr{netip.MustParseAddr("192.0.2.1")}
	var now time.Duration
	due := map[time.Duration][]func(){}
	send := func(deliver func()) {
		for range random.IntN(3) {
			at := now + tick*time.Duration(1+random.IntN(1<<random.IntN(7)))
			due[at] = append(due[at], deliver)
		}
	}
	issuer := NewIssuer(now)
	permits := map[string]*Permit{}
	has := func(node string) bool { return permits[node] != nil && now < permits[node].Until }
	receive := func(reply Reply) {
		if d == countsFromLate {
			reply.Sent = now
		}
		if p := permits[reply.Node]; p != nil {
			p.Extend(reply, has(reply.Node))
		}
	}
	last := ""
	for ; now < 20*time.Minute; now += tick {
		if random.IntN(60) == 0 {
			issuer = NewIssuer(now)
			if d == noInitialWait {
				issuer.since -= Reservation
			}
		}
		for _, deliver := range due[now] {
			deliver()
		}
		holders := 0
		for _, node := range []string{"a", "b", "c"} {
			request := Request{Node: node, Sent: now, Wanted: ips}
			if has(node) {
				request.Present = ips
				holders++
				if node != last {
					moves++
				}
				last = node
			}
			if random.IntN(8) != 0 {
				continue
			}
			if permits[node] == nil {
				permits[node] = &Permit{Address: ips[0], Since: now}
				if d == acceptsOld {
					permits[node].Since = 0
				}
			} else if random.IntN(6) == 0 {
				delete(permits, node)
				request = Request{Node: node, Sent: now, Released: ips}
			}
			send(func() {
				reply := issuer.Handle(now, request)
				send(func() { receive(reply) })
			})
		}
		if holders > 1 {
			return moves, true
		}
	}
	return moves, false
}

func TestOneNodeAtATime(t *testing.T) {
	for _, d := range []defect{noDefect, noInitialWait, acceptsOld, countsFromLate} {
		hadConflict, moves := false, 0
		for seed := uint64(0); seed < 200 && !hadConflict; seed++ {
			moves, hadConflict = simulateCluster(seed, d)
			if d == noDefect && (hadConflict || moves < 2) {
				t.Fatalf("seed %d: conflict %t after %d moves", seed, hadConflict, moves)
			}
		}
		if d != noDefect && !hadConflict {
			t.Errorf("the simulation found no conflict although %s", d)
		}
	}
}

// The previous issuer may have given the address to another node while the request was under way.
func TestNewIssuerCannotReviveAnExpiredPermit(t *testing.T) {
	p := Permit{Address: netip.MustParseAddr("192.0.2.1")}
	ips := []netip.Addr{p.Address}
	if p.Extend(NewIssuer(0).Handle(1, Request{Sent: 1, Wanted: ips, Present: ips}), false); p.Until != 0 {
		t.Error("the permit was extended")
	}
}

func TestGracefulChangesDoNotWait(t *testing.T) {
	ips := []netip.Addr{netip.MustParseAddr("192.0.2.1")}
	issuer := NewIssuer(0)
	if reply := issuer.Handle(1, Request{Node: "a", Sent: 1, Wanted: ips, Present: ips}); len(reply.Permitted) != 1 {
		t.Error("a new issuer did not renew an address")
	}
	issuer.Handle(Reservation, Request{Node: "a", Sent: 2, Released: ips})
	if reply := issuer.Handle(Reservation, Request{Node: "b", Wanted: ips}); len(reply.Permitted) != 1 {
		t.Error("a released address was not available at once")
	}
}
