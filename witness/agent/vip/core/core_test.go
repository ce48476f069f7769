package core_test

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/agent/vip/core"
)

const (
	start = time.Hour
	tick  = 10 * time.Millisecond
)

// host simulates a kernel that removes an address as soon as its lifetime ends.
type host struct {
	core.Placement
	expiresAt, wakeAt time.Duration
	claim             core.Claim
	announcements     []time.Duration
}

// step calls the placement if it is due or the claim has changed, and reports whether the host has
// the address afterwards.
func (h *host) step(t *testing.T, now time.Duration, claim core.Claim) bool {
	for calls := 0; now >= h.wakeAt || claim != h.claim; calls++ {
		must.Equal(t, calls < 5, true, "the placement is in a busy loop")
		presence := core.Absent
		if now < h.expiresAt {
			presence = core.Usable
		}
		step := h.Next(now, claim, presence)
		h.claim, h.wakeAt = claim, step.WakeAt
		switch {
		case step.Lifetime > 0:
			h.expiresAt = now + step.Lifetime
		case step.Remove:
			h.expiresAt = 0
		case step.Announce:
			h.announcements = append(h.announcements, now)
		}
	}
	return now < h.expiresAt
}

func TestLifetimeNeverOutlastsClaim(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var h host
	var claim core.Claim
	for now := start; now < 2*start; now += tick {
		if random.IntN(100) == 0 {
			claim.Until = now + time.Duration(random.Int64N(int64(12*time.Second))) - time.Second
		}
		if h.step(t, now, claim) && h.expiresAt > min(claim.Until-core.KernelDelay, now+core.MaxLifetime) {
			t.Fatalf("at %s, the address lasts until %s for a claim until %s", now, h.expiresAt, claim.Until)
		}
	}
}

// The shortest lease is extended after half of its TTL when failsafe mode begins.
func TestShortestLeaseKeepsAddress(t *testing.T) {
	const ttl, interval = core.MinLeaseTTL, core.MinLeaseTTL/2 + 300*time.Millisecond
	var h host
	for now := start; now < start+time.Minute; now += tick {
		renewed := now - (now-start)%interval
		must.Equal(t, now == start || now < h.expiresAt, true, now)
		h.step(t, now, core.Claim{Until: renewed + ttl - ttl/20})
	}
	last := h.announcements[len(h.announcements)-1]
	must.Equal(t, last > start+time.Minute-2*interval, true, "the announcements must not end")
}

func TestAnnouncementsPauseWithoutRenewals(t *testing.T) {
	var h host
	for now := start; now < start+30*time.Second; now += tick {
		must.Equal(t, h.step(t, now, core.Claim{Until: start + time.Minute}), true)
	}
	must.Equal(t, h.announcements[0], start)
	must.Equal(t, len(h.announcements), 6)
}

func TestInheritedAndTentativeAddresses(t *testing.T) {
	var p core.Placement
	must.Equal(t, p.Next(start, core.Claim{Undecided: true}, core.Usable), core.Step{WakeAt: start + time.Second})
	must.Equal(t, p.Next(start, core.Claim{}, core.Usable).Remove, true)
	claim := core.Claim{Until: start + time.Minute}
	must.Equal(t, p.Next(start, claim, core.Absent).Lifetime, core.MaxLifetime)
	must.Equal(t, p.Next(start, claim, core.Tentative), core.Step{WakeAt: start + time.Millisecond})
	must.Equal(t, p.Next(start+time.Millisecond, claim, core.Usable).Announce, true)
}

func TestPatroni(t *testing.T) {
	now := start
	p := core.NewPatroni(now, "a")
	expect := func(left time.Duration, why string) {
		t.Helper()
		claim := p.Claim(now)
		must.Equal(t, claim.Undecided, false, why)
		must.Equal(t, max(claim.Until-now, 0), left, why)
	}
	p.HandleAnswer(now, core.Leader)
	must.Equal(t, p.Claim(now).Undecided, true, "the witnesses may still object")
	now += time.Second
	expect(core.EvidenceTTL-time.Second, "Patroni suffices without witnesses")

	p.HandleWatch(now, now, core.View{Epoch: 1, Primary: "a", LeaseEnded: true})
	p.HandleAnswer(now, core.Leader)
	expect(core.EvidenceTTL, "failsafe mode outlasts the lease")

	p.HandleWatch(now, now, core.View{Epoch: 1})
	p.HandleWatch(now, now, core.View{Epoch: 1, Primary: "a"})
	p.HandleLease(now, core.View{Epoch: 1, Primary: "a"}, time.Minute)
	p.HandleAnswer(now, core.Leader)
	expect(0, "neither Patroni nor an older view overrides a release")

	p.HandleAnswer(now, core.NotLeader)
	promoted := core.View{Epoch: 2, Primary: "a"}
	p.HandleWatch(now, now-time.Second, promoted)
	p.HandleWatch(now, now, promoted)
	expect(core.EvidenceTTL-time.Second, "only the first response counts, from its request")
	p.HandleAnswer(now, core.NotLeader)
	expect(core.EvidenceTTL-time.Second, "Patroni has not noticed its promotion yet")
	now += time.Second
	p.HandleAnswer(now, core.NotLeader)
	expect(0, "Patroni has stepped down")

	p.HandleLease(now, promoted, 3*time.Second)
	expect(3*time.Second, "the lease limits the claim while Patroni is silent")
	p.HandleWatch(now, now, core.View{Epoch: 2, Primary: "a", LeaseEnded: true})
	expect(0, "the lease has ended")

	p.HandleWatch(now, now, core.View{Epoch: 3, Primary: "b"})
	p.HandleAnswer(now, core.NotLeader)
	p.HandleAnswer(now, core.Leader)
	expect(core.EvidenceTTL, "Patroni was promoted while the agent reaches no witness")
}

func TestPatroniFailsafeModeOutlastsLeaderKey(t *testing.T) {
	p := core.NewPatroni(start, "a")
	p.HandleWatch(start, start, core.View{Epoch: 1, Primary: "a"})
	p.HandleAnswer(start, core.FailsafeLeader)
	restored := core.View{Epoch: 900}
	p.HandleWatch(start, start, restored)
	must.Equal(t, p.Claim(start).Until, start+core.EvidenceTTL, "no member has the key after a restore")

	p = core.NewPatroni(start, "a")
	p.HandleWatch(start, start, restored)
	p.HandleAnswer(start, core.FailsafeLeader)
	must.Equal(t, p.Claim(start).Until, start+core.EvidenceTTL, "a new agent hears the witnesses first")
	must.Equal(t, p.Rival(), "")

	p.HandleWatch(start, start, core.View{Epoch: 901, Primary: "b"})
	p.HandleAnswer(start, core.FailsafeLeader)
	must.Equal(t, p.Claim(start), core.Claim{}, "another member was promoted")
	must.Equal(t, p.Rival(), "b")
}

func TestPatroniRestartKeepsClaim(t *testing.T) {
	p, view := core.NewPatroni(start, "a"), core.View{Epoch: 1, Primary: "a"}
	p.HandleAnswer(start, core.Leader)
	p.HandleLease(start, view, 3*time.Second)
	p.HandleAnswer(start, core.Unconfirmed)
	must.Equal(t, p.Claim(start), core.Claim{Until: start + 3*time.Second})
}

// TestCorosyncClaimsNeverOverlap changes the choices of the witnesses and of corosync
// independently. It also delays and loses responses, and restarts agents.
func TestCorosyncClaimsNeverOverlap(t *testing.T) {
	type response struct {
		choice    core.Choice
		arrivesAt time.Duration
		isLost    bool
	}
	random := rand.New(rand.NewPCG(3, 4))
	nodes := []*core.Corosync{core.NewCorosync(0), core.NewCorosync(0)}
	var chosen, version [2]int // The index is the source: the witnesses or corosync.
	var pending [2][2]response // The indexes are the node and the source.
	holder, handovers := -1, 0
	for now := start; now < 30*start; now += 10 * tick {
		for source := range chosen {
			if random.IntN(100) == 0 {
				chosen[source] = random.IntN(2)
				version[source]++
			}
			for i, node := range nodes {
				r := &pending[i][source]
				if now < r.arrivesAt {
					continue
				}
				if !r.isLost && source == 0 {
					node.HandleWitnesses(now, r.choice)
				} else if !r.isLost {
					node.HandleLocal(now, r.choice)
				}
				choice := core.Choice{Sent: now, IsChosen: chosen[source] == i, Version: fmt.Sprint(version[source])}
				*r = response{choice, now + time.Duration(random.ExpFloat64()*1.5e9), random.IntN(4) == 0}
			}
		}
		if i := random.IntN(1000); i < len(nodes) {
			nodes[i] = core.NewCorosync(nodes[i].Claim(now).Until)
			pending[i] = [2]response{{isLost: true}, {isLost: true}}
		}
		for i, node := range nodes {
			if now < node.Claim(now).Until && holder != i {
				must.Equal(t, now < nodes[1-i].Claim(now).Until, false, "both nodes have a claim at", now)
				holder = i
				handovers++
			}
		}
	}
	must.Equal(t, handovers > 100, true, handovers)
}
