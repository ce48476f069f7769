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

// TestPlannedSwitchover moves the primary to a replica and back. The state that Patroni leaves
// behind after the first switchover must not block the second.
func TestPlannedSwitchover(t *testing.T) {
	t.Parallel()
	s := newWitnessStack(t, stackOptions{})
	for _, name := range []string{"there", "back"} {
		t.Run(name, s.checkPlannedSwitchover)
	}
}

// checkPlannedSwitchover performs one switchover. It checks that DNS and the history reflect it,
// that no write is lost, and that no host is powered off.
func (s *stack) checkPlannedSwitchover(t *testing.T) {
	o := s.startProbes(t)
	before := s.getClusterView(t)
	old := s.cluster.Member(t, before.Primary)
	to := s.cluster.Replica(old)
	start := time.Now()
	s.switchTo(t, to.Name, "moving to the new rack")
	lab.WaitFor(t, waitTimeout, "DNS on every witness to name "+to.Name, func() bool {
		return len(o.dns.FirstAnswer(to.Host.IP(), start)) == len(s.witnesses.Nodes)
	})
	o.waitWrite(t, start, "writes through DNS on "+to.Name, ackedBy(to))
	run := s.waitForFinishedTransition(t)
	after := s.getClusterView(t)
	s.cluster.WaitHealthy(t)
	s.waitProtected(t)
	o.stop()

	t.Logf("write outage %s", o.outageAt(start))
	o.assertNoneLost(t)
	o.assertOneWriter(t)
	assertPrimary(t, after, to.Name, before.Epoch+1)
	assertPhases(t, run, "switchover", "decided", "released", "promoted")
	hasRightMembers := run.From == old.Name && run.To == to.Name
	hasRightAuthor := run.By == "alice" && run.Reason == "moving to the new rack"
	if !hasRightMembers || !hasRightAuthor {
		t.Errorf("the history lacks the expected members, author or reason of the switchover: %+v", run)
	}
	s.assertNotPoweredOff(t, start, nil)
}

// failoverResult holds the observations of one failover.
type failoverResult struct {
	start     time.Time
	off       time.Time // The BMC powered the old primary off at this time. It is zero with etcd.
	released  time.Time // The old primary lost the leader key at this time.
	outage    probe.Outage
	lost      int // This many acknowledged rows are missing on the new primary.
	old       *Member
	successor *Member
}

// runFailover injects a fault into the primary, and waits until another member accepts writes. It
// checks that two hosts never accepted writes at the same time. With witnesses, it also checks that
// the old primary was powered off before its leader key was released.
func (s *stack) runFailover(t *testing.T, fault func(old *Member)) failoverResult {
	t.Helper()
	probes := s.startProbes(t)
	old := s.currentLeader(t)
	result := failoverResult{old: old, start: time.Now()}
	fault(old)
	ack := probes.waitWrite(t, result.start, "writes on another host than "+old.Host.Name(), ackedByOtherThan(old))
	result.successor = s.cluster.Members[slices.Index(s.cluster.IPs(), ack.Node)]
	if s.witnesses != nil {
		s.waitForDNSUpdate(t, probes, result)
	}
	probes.stop()
	result.outage = probes.outageAt(result.start)
	result.lost = probes.countLostRows(t)
	released, err := probes.keys.ReleasedFrom(old.Name, result.start)
	if err != nil {
		t.Error(err)
	}
	result.released = released.At
	probes.assertOneWriter(t)
	if s.witnesses != nil {
		result.off = s.assertOffBeforeRelease(t, old, result)
	}
	t.Logf("off after %s, leader key gone after %s, write outage %s, %d acknowledged rows lost",
		formatElapsed(result.start, result.off), formatElapsed(result.start, result.released), result.outage,
		result.lost)
	return result
}

// waitForDNSUpdate waits until every running witness returns the new primary in DNS, and logs the
// delay between the first and the last witness.
func (s *stack) waitForDNSUpdate(t *testing.T, o *probeSet, result failoverResult) {
	t.Helper()
	living := 0
	for _, n := range s.witnesses.Nodes {
		if pids, err := n.Host.PIDs(); err == nil && len(pids) > 0 {
			living++
		}
	}
	lab.WaitFor(t, waitTimeout, "DNS on every living witness to name "+result.successor.Host.Name(), func() bool {
		return len(o.dns.FirstAnswer(result.successor.Host.IP(), result.start)) >= living
	})
	named := slices.SortedFunc(maps.Values(o.dns.FirstAnswer(result.successor.Host.IP(), result.start)),
		time.Time.Compare)
	first, last := named[0], named[len(named)-1]
	t.Logf("DNS named the new primary after %s, on the last witness %s later",
		formatElapsed(result.start, first), last.Sub(first))
}

// assertOffBeforeRelease fails the test unless the BMC powered off the old primary's host before
// the leader key was released, and nothing runs on that host. Otherwise two primaries could have
// accepted writes. It returns the time of the power-off.
func (s *stack) assertOffBeforeRelease(t *testing.T, old *Member, result failoverResult) time.Time {
	t.Helper()
	off, err := s.bmcs[old.Name].OffSince(result.start)
	if err != nil {
		t.Error(err)
		return time.Time{}
	}
	if !off.At.Before(result.released) {
		t.Errorf("the leader key was released %s before the host was off", off.At.Sub(result.released))
	}
	if pids, err := old.Host.PIDs(); err != nil || len(pids) > 0 {
		t.Errorf("%s still runs %v (%v)", old.Host.Name(), pids, err)
	}
	assertPhases(t, s.waitForFinishedTransition(t), "failover", "lease-lost", "decided", "fenced", "released",
		"promoted")
	s.assertNotPoweredOff(t, result.start, old)
	return off.At
}

// formatElapsed formats the time from start to at, or returns "never" if at is zero.
func formatElapsed(start, at time.Time) string {
	if at.IsZero() {
		return "never"
	}
	return at.Sub(start).Round(time.Millisecond).String()
}

func TestPowerLossOfThePrimary(t *testing.T) {
	t.Parallel()
	s := newWitnessStack(t, stackOptions{fastFailover: "on"})
	before := s.getClusterView(t)
	l := s.runFailover(t, func(old *Member) {
		old.Host.KillAll(t)
	})
	assertPrimary(t, s.getClusterView(t), l.successor.Name, before.Epoch+1)
	s.restoreMember(t, l.old)
}

// TestManualFailover fails over a healthy primary with `witnessctl failover`.
func TestManualFailover(t *testing.T) {
	t.Parallel()
	s := newWitnessStack(t, stackOptions{})
	o := s.startProbes(t)
	before := s.getClusterView(t)
	old := s.currentLeader(t)
	start := time.Now()
	s.witnesses.ExpectCtl(t, 2, "witnessctl switchover "+scope, "", "failover", scope, "--yes", "--reason", "test")
	s.assertNotPoweredOff(t, start, nil)

	out := s.witnesses.Ctl(t, "failover", scope, "--force", "--yes", "--by", "alice", "--reason", "test")
	after := s.getClusterView(t) // The command must not return before the promotion.
	if after.Primary == old.Name || !strings.Contains(out, "Failover completed: "+after.Primary+" is the primary") {
		t.Fatalf("the primary is %q, and the command printed:\n%s", after.Primary, out)
	}
	assertPrimary(t, after, after.Primary, before.Epoch+1)
	o.waitWrite(t, start, "writes on another host", ackedByOtherThan(old))
	o.stop()
	o.assertOneWriter(t)
	s.assertNotPoweredOff(t, start, old)
	s.restoreMember(t, old)
}

func TestPrimaryCutOff(t *testing.T) {
	t.Parallel()
	for _, fast := range []string{"off", "on"} {
		t.Run("fast fencing "+fast, func(t *testing.T) {
			t.Parallel()
			s := newWitnessStack(t, stackOptions{fastFailover: fast})
			s.runFailover(t, func(old *Member) {
				s.lab.Isolate(t, old.Host)
			})
		})
	}
}

func TestPrimaryCutOffAndWitnessLeaderDies(t *testing.T) {
	t.Parallel()
	s := newWitnessStack(t, stackOptions{fastFailover: "on"})
	leader := s.witnesses.WaitLeader(t)
	s.runFailover(t, func(old *Member) {
		s.lab.Isolate(t, old.Host)
		leader.Host.KillAll(t)
	})
	if s.witnesses.WaitLeader(t) == leader {
		t.Errorf("%s was killed and still leads", leader.Name)
	}
}
