//go:build integration

package patroni

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/probe"
)

// TestPlannedSwitchover moves the primary there and back: what Patroni leaves
// behind after the first switchover must not be in the way of the second.
func TestPlannedSwitchover(t *testing.T) {
	t.Parallel()
	s := witnessStack(t, variant{})
	for _, name := range []string{"there", "back"} {
		t.Run(name, s.plannedSwitchover)
	}
}

func (s *stack) plannedSwitchover(t *testing.T) {
	o := s.observe(t)
	before := s.view(t)
	old := s.cluster.Member(t, before.Primary)
	to := s.cluster.Replica(old)
	start := time.Now()
	s.switchTo(t, to.Name, "moving to the new rack")
	lab.WaitFor(t, bound, "DNS on every witness to name "+to.Name, func() bool {
		return len(o.names.FirstAnswer(to.Host.IP(), start)) == len(s.witnesses.Nodes)
	})
	o.waitWrite(t, start, "writes through DNS on "+to.Name, on(to))
	run := s.lastRun(t)
	after := s.view(t)
	s.cluster.WaitHealthy(t)
	s.waitProtected(t)
	o.stop()

	t.Logf("write outage %s", o.outageAt(start))
	o.assertNoneLost(t)
	o.assertOneWriter(t)
	assertHolder(t, after, to.Name, before.Epoch+1)
	assertPhases(t, run, "switchover", "decided", "released", "promoted")
	if run.From != old.Name || run.To != to.Name || run.By != "alice" || run.Reason != "moving to the new rack" {
		t.Errorf("the history does not tell who moved what where and why: %+v", run)
	}
	s.assertPowered(t, start, nil)
}

// loss is what was seen when a primary was lost and somebody took over.
type loss struct {
	start    time.Time
	off      time.Time // its host was off, as its BMC did it; zero over etcd
	released time.Time // its leader key was gone
	outage   probe.Outage
	lost     int // acknowledged rows that the new primary lacks
	old      *Member
	by       *Member // who took over
}

// loseOver brings a fault upon the primary and waits until somebody else accepts
// writes. It checks that at no instant two hosts did, and over witnesses that
// the loser was off before its key was released.
func (s *stack) loseOver(t *testing.T, fault func(old *Member)) loss {
	t.Helper()
	o := s.observe(t)
	old := s.leader(t)
	l := loss{old: old, start: time.Now()}
	fault(old)
	ack := o.waitWrite(t, l.start, "writes on another host than "+old.Host.Name(), elsewhere(old))
	l.by = s.cluster.Members[slices.Index(s.cluster.IPs(), ack.Node)]
	if s.witnesses != nil {
		s.assertNamed(t, o, l)
	}
	o.stop()
	l.outage, l.lost = o.outageAt(l.start), o.lost(t)
	released, err := o.keys.ReleasedFrom(old.Name, l.start)
	if err != nil {
		t.Error(err)
	}
	l.released = released.At
	o.assertOneWriter(t)
	if s.witnesses != nil {
		l.off = s.assertOffFirst(t, old, l)
	}
	t.Logf("off after %s, leader key gone after %s, write outage %s, %d acknowledged rows lost",
		since(l.start, l.off), since(l.start, l.released), l.outage, l.lost)
	return l
}

// assertNamed waits until every living witness names the new primary, and says
// how long after the first of them the last one did.
func (s *stack) assertNamed(t *testing.T, o *observers, l loss) {
	t.Helper()
	living := 0
	for _, n := range s.witnesses.Nodes {
		if pids, err := n.Host.PIDs(); err == nil && len(pids) > 0 {
			living++
		}
	}
	lab.WaitFor(t, bound, "DNS on every living witness to name "+l.by.Host.Name(), func() bool {
		return len(o.names.FirstAnswer(l.by.Host.IP(), l.start)) >= living
	})
	named := slices.SortedFunc(maps.Values(o.names.FirstAnswer(l.by.Host.IP(), l.start)), time.Time.Compare)
	first, last := named[0], named[len(named)-1]
	t.Logf("DNS named the new primary after %s, on the last witness %s later", since(l.start, first), last.Sub(first))
}

// assertOffFirst fails the test unless the loser's host was powered off by its
// BMC, with nothing left running, before its key was released.
func (s *stack) assertOffFirst(t *testing.T, old *Member, l loss) time.Time {
	t.Helper()
	off, err := s.bmcs[old.Name].OffSince(l.start)
	if err != nil {
		t.Error(err)
		return time.Time{}
	}
	if !off.At.Before(l.released) {
		t.Errorf("the leader key was released %s before the host was off", off.At.Sub(l.released))
	}
	if pids, err := old.Host.PIDs(); err != nil || len(pids) > 0 {
		t.Errorf("%s still runs %v (%v)", old.Host.Name(), pids, err)
	}
	assertPhases(t, s.lastRun(t), "failover", "lease-lost", "decided", "fenced", "released", "promoted")
	s.assertPowered(t, l.start, old)
	return off.At
}

func since(start, at time.Time) string {
	if at.IsZero() {
		return "never"
	}
	return at.Sub(start).Round(time.Millisecond).String()
}

func TestPowerLossOfThePrimary(t *testing.T) {
	t.Parallel()
	s := witnessStack(t, variant{fast: "on"})
	before := s.view(t)
	l := s.loseOver(t, func(old *Member) {
		old.Host.KillAll(t)
	})
	assertHolder(t, s.view(t), l.by.Name, before.Epoch+1)
	s.revive(t, l.old)
}

// TestManualFailover fails over a healthy primary with `witnessctl failover`.
func TestManualFailover(t *testing.T) {
	t.Parallel()
	s := witnessStack(t, variant{})
	o := s.observe(t)
	before := s.view(t)
	old := s.leader(t)
	start := time.Now()
	s.witnesses.ExpectCtl(t, 2, "witnessctl switchover "+scope, "", "failover", scope, "--yes", "--reason", "test")
	s.assertPowered(t, start, nil)

	out := s.witnesses.Ctl(t, "failover", scope, "--force", "--yes", "--by", "alice", "--reason", "test")
	after := s.view(t) // The command must not return before the promotion.
	if after.Primary == old.Name || !strings.Contains(out, "Failover completed: "+after.Primary+" is the primary") {
		t.Fatalf("the primary is %q, and the command printed:\n%s", after.Primary, out)
	}
	assertHolder(t, after, after.Primary, before.Epoch+1)
	o.waitWrite(t, start, "writes on another host", elsewhere(old))
	o.stop()
	o.assertOneWriter(t)
	s.assertPowered(t, start, old)
	s.revive(t, old)
}

func TestPrimaryCutOff(t *testing.T) {
	t.Parallel()
	for _, fast := range []string{"off", "on"} {
		t.Run("fast fencing "+fast, func(t *testing.T) {
			t.Parallel()
			s := witnessStack(t, variant{fast: fast})
			s.loseOver(t, func(old *Member) {
				s.lab.Isolate(t, old.Host)
			})
		})
	}
}

func TestPrimaryCutOffAndWitnessLeaderDies(t *testing.T) {
	t.Parallel()
	s := witnessStack(t, variant{fast: "on"})
	leader := s.witnesses.WaitLeader(t)
	s.loseOver(t, func(old *Member) {
		s.lab.Isolate(t, old.Host)
		leader.Host.KillAll(t)
	})
	if s.witnesses.WaitLeader(t) == leader {
		t.Errorf("%s was killed and still leads", leader.Name)
	}
}
