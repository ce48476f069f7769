package consensus

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/entry"
)

// A witness that reports contact with a quorum must have all entries that were committed before,
// because clients read its state without asking another witness. Patroni would demote a healthy
// primary if a witness that has just started showed no keys.
func TestQuorumContactImpliesCurrentState(t *testing.T) {
	forEachCase(t, map[string]func(l *testCluster){
		"all witnesses restarted": func(l *testCluster) { l.crashAndRestart(5*time.Second, abc...) },
		"a new leader isolated before it took office": func(l *testCluster) {
			l.crashAndRestart(0, abc...)
			var elected *runningNode
			for start := time.Now(); elected == nil && time.Since(start) < time.Minute; time.Sleep(time.Millisecond) {
				for _, r := range l.nodes {
					if lead := r.leadership.Load(); lead != nil && !lead.isReady() {
						elected = r
					}
				}
			}
			if elected == nil {
				l.t.Fatal("no leader was elected")
			}
			l.net.Isolate(elected.name)
			waitUntil(l.t, "it steps down", func() bool { return elected.leadership.Load() == nil })
			l.net.Heal()
		},
		"a follower restarted": func(l *testCluster) {
			name := l.follower().name
			l.crash(name)
			l.put("/k", "newer")
			time.Sleep(time.Second) // Wait until the other witnesses have the entry too.
			l.start(name)
		},
		"a follower isolated": func(l *testCluster) {
			f := l.follower()
			l.net.Isolate(f.name)
			time.Sleep(5 * time.Second)
			for range 50 {
				l.put("/k", "newer")
			}
			time.Sleep(time.Second)
			l.net.Heal()
		},
		"the leader isolated": func(l *testCluster) {
			old := l.leader()
			l.net.Isolate(old.name)
			time.Sleep(5 * time.Second)
			for range 50 {
				put(l.t, l.leader(old.name).Node, "/k", "newer")
			}
			time.Sleep(time.Second)
			l.net.Heal()
		},
	}, func(t *testing.T, fault func(l *testCluster)) {
		l := newSimulatedCluster(t, nil, abc...)
		l.net.SetDelay(randomDelay(7, 10*time.Millisecond, 20*time.Millisecond, 0, 1))
		l.awaitConvergence()
		for range 100 {
			l.put("/k", "v")
		}
		l.awaitConvergence()
		fault(l)
		var confirmed uint64
		for _, r := range l.nodes {
			confirmed = max(confirmed, r.State().Index)
		}
		// If all witnesses have restarted, use the number of entries that were committed before.
		confirmed = max(confirmed, 100)
		seen := map[string]bool{}
		for range shortOrLong(6000, 20_000) {
			for name, r := range l.nodes {
				if r.ContactAge() > r.opts.ElectionTimeout {
					continue
				}
				seen[name] = true
				if at := r.State().Index; at < confirmed {
					t.Fatalf("%s is in touch and shows index %d; %d was confirmed before", name, at, confirmed)
				}
			}
			time.Sleep(time.Millisecond)
		}
		if len(seen) != len(l.nodes) {
			t.Errorf("only %v came in touch again", seen)
		}
	})
}

// A new leader reports a contact age of 0 from the start. A witness that considers itself stale
// rejects writes, and fails the role checks that have a max_age.
func TestNewLeaderHasZeroContactAge(t *testing.T) {
	forEachCase(t, map[string]func(l *testCluster, r *runningNode){
		"it leads for the second time": func(l *testCluster, r *runningNode) {
			must.NoError(l.t, r.TransferLeadership(l.t.Context(), l.follower().name))
			time.Sleep(time.Minute)
			// The test checks the outcome below.
			go func() { _ = l.leader().TransferLeadership(l.t.Context(), r.name) }()
		},
		"there was no majority before": func(l *testCluster, _ *runningNode) { l.isolateFor(time.Minute, abc...) },
	}, func(t *testing.T, before func(*testCluster, *runningNode)) {
		l := newSimulatedCluster(t, nil, abc...)
		l.net.SetDelay(randomDelay(7, 5*time.Millisecond, 5*time.Millisecond, 0, 1))
		before(l, l.awaitUpgraded())
		term, seen := l.nodes["a"].runningRaft().CurrentTerm(), false
		for range 3000 {
			for _, r := range l.nodes {
				if lead := r.activeLeadership(); lead != nil {
					seen = seen || lead.term > term
					if age := r.ContactAge(); age > 0 {
						t.Fatalf("%s leads since %s, and is %s old", r.name, time.Since(lead.activeSince), age)
					}
				}
			}
			time.Sleep(time.Millisecond)
		}
		if !seen {
			t.Error("no witness took over as leader")
		}
	})
}

// Raft counts stepping down as a contact, but ContactAge must not.
func TestSteppingDownDoesNotResetContactAge(t *testing.T) {
	withThreeWitnesses(t, func(t *testing.T, l *testCluster) {
		old := l.awaitUpgraded()
		l.isolate(old.name)
		checkContactAgeCountsFrom(t, old, time.Now())
	})
}

// The same applies to a witness that wins an election, but loses the majority before it has
// committed its first entry.
func TestFailedLeadershipDoesNotResetContactAge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newSimulatedCluster(t, useDefaultTimeouts, abc...)
		old, successor := l.awaitUpgraded(), l.follower()
		l.awaitConvergence()
		time.Sleep(time.Second)
		l.disks[successor.name].log.latency.Store(int64(200 * time.Millisecond))
		go func() { _ = old.TransferLeadership(t.Context(), successor.name) }() // The next line checks the result.
		waitUntil(t, "the successor wins", func() bool { return successor.runningRaft().State() == raft.Leader })
		must.Equal(t, successor.IsLeader(), false, "for the active leadership before the cut")
		l.isolate(successor.name)
		checkContactAgeCountsFrom(t, successor, time.Now())
	})
}

// checkContactAgeCountsFrom checks for three seconds that the contact age is at least the time since
// cut. It first waits for one election timeout, because a lower age is reported as 0.
func checkContactAgeCountsFrom(t *testing.T, r *runningNode, cut time.Time) {
	t.Helper()
	time.Sleep(r.opts.ElectionTimeout)
	for range 3000 {
		time.Sleep(time.Millisecond)
		if age := r.ContactAge(); age < time.Since(cut) {
			t.Errorf("the witness was isolated %s ago, but reports a contact age of only %s", time.Since(cut), age)
			return
		}
	}
}

func TestNoClientIsAdmittedBeforeTheLogIsApplied(t *testing.T) {
	anna := access.SetPrincipal{
		Principal: access.Principal{
			Name:  "anna",
			Kind:  access.KindUser,
			Roles: []access.Grant{{Role: access.RoleAdmin}},
		},
		By: "test",
	}
	synctest.Test(t, func(t *testing.T) {
		l := newSimulatedCluster(t, nil, "a", "b")
		for _, declared := range []bool{false, true} {
			l.awaitUpgraded()
			if declared {
				ctx := entry.WithAttribution(t.Context(), &entry.Attribution{By: "anna"})
				must.Get(l.leader().Propose(ctx, anna))(t)
			}
			l.awaitConvergence()
			l.crash("a", "b")
			a := l.start("a")
			if err := a.CheckReplayed(t.Context()); (err != nil) != declared {
				t.Errorf("want an error from a lone witness only if principals are configured (%v), got %v",
					declared, err)
			}
			l.start("b")
			waitUntil(t, "the log is read", func() bool { return a.CheckReplayed(t.Context()) == nil })
			if a.State().HasPrincipals() != declared {
				t.Error("it lets in before it knows whom")
			}
		}
	})
}
