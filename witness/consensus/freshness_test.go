package consensus

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/entry"
)

// Whoever says that it is in touch with a quorum shows nothing older than what was
// confirmed before: clients read its state without asking anybody else. Patroni
// demotes a healthy primary when a witness that has just started shows no keys.
func TestContactMeansCurrent(t *testing.T) {
	each(t, map[string]func(l *lab){
		"all witnesses restarted": func(l *lab) { l.outage(5*time.Second, abc...) },
		"a new leader isolated before it took office": func(l *lab) {
			l.outage(0, abc...)
			var elected *running
			for start := time.Now(); elected == nil && time.Since(start) < time.Minute; time.Sleep(time.Millisecond) {
				for _, r := range l.live {
					if lead := r.lead.Load(); lead != nil && !lead.isReady() {
						elected = r
					}
				}
			}
			if elected == nil {
				l.t.Fatal("nobody was elected")
			}
			l.net.Isolate(elected.name)
			until(l.t, "it steps down", func() bool { return elected.lead.Load() == nil })
			l.net.Heal()
		},
		"a follower restarted": func(l *lab) {
			name := l.follower().name
			l.crash(name)
			l.put("/k", "newer")
			time.Sleep(time.Second) // the others have it, too
			l.start(name)
		},
		"a follower isolated": func(l *lab) {
			f := l.follower()
			l.net.Isolate(f.name)
			time.Sleep(5 * time.Second)
			for range 50 {
				l.put("/k", "newer")
			}
			time.Sleep(time.Second)
			l.net.Heal()
		},
		"the leader isolated": func(l *lab) {
			old := l.leader()
			l.net.Isolate(old.name)
			time.Sleep(5 * time.Second)
			for range 50 {
				put(l.t, l.leader(old.name).Node, "/k", "newer")
			}
			time.Sleep(time.Second)
			l.net.Heal()
		},
	}, func(t *testing.T, fault func(l *lab)) {
		l := newLab(t, nil, abc...)
		l.net.SetDelay(jitter(7, 10*time.Millisecond, 20*time.Millisecond, 0, 1))
		l.settle()
		for range 100 {
			l.put("/k", "v")
		}
		l.settle()
		fault(l)
		var confirmed uint64
		for _, r := range l.live {
			confirmed = max(confirmed, r.State().Index)
		}
		confirmed = max(confirmed, 100) // if everybody has started anew: what was confirmed before
		seen := map[string]bool{}
		for range size(6000, 20_000) {
			for name, r := range l.live {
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
		if len(seen) != len(l.live) {
			t.Errorf("only %v came in touch again", seen)
		}
	})
}

// A witness that calls itself behind refuses writes, and fails the role checks that have a max_age.
func TestLeaderIsInTouchFromTheStart(t *testing.T) {
	each(t, map[string]func(l *lab, r *running){
		"it leads for the second time": func(l *lab, r *running) {
			must.NoError(l.t, r.TransferLeadership(l.t.Context(), l.follower().name))
			time.Sleep(time.Minute)
			go func() { _ = l.leader().TransferLeadership(l.t.Context(), r.name) }() // the test sees the outcome
		},
		"there was no majority before": func(l *lab, _ *running) { l.partition(time.Minute, abc...) },
	}, func(t *testing.T, before func(*lab, *running)) {
		l := newLab(t, nil, abc...)
		l.net.SetDelay(jitter(7, 5*time.Millisecond, 5*time.Millisecond, 0, 1))
		before(l, l.upgraded())
		term, seen := l.live["a"].rt().CurrentTerm(), false
		for range 3000 {
			for _, r := range l.live {
				if lead := r.inOffice(); lead != nil {
					seen = seen || lead.term > term
					if age := r.ContactAge(); age > 0 {
						t.Fatalf("%s leads since %s, and is %s old", r.name, time.Since(lead.began), age)
					}
				}
			}
			time.Sleep(time.Millisecond)
		}
		if !seen {
			t.Error("nobody took office")
		}
	})
}

// Raft counts it as a contact when a leader steps down.
func TestSteppingDownIsNoContact(t *testing.T) {
	trio(t, func(t *testing.T, l *lab) {
		old := l.upgraded()
		l.isolate(old.name)
		cut := time.Now()
		time.Sleep(old.opts.ElectionTimeout) // less is shown as 0
		for range 3000 {
			time.Sleep(time.Millisecond)
			if age := old.ContactAge(); age < time.Since(cut) {
				t.Fatalf("cut off for %s, it says %s", time.Since(cut), age)
			}
		}
	})
}

func TestNobodyIsLetInBeforeTheLogWasRead(t *testing.T) {
	anna := access.SetPrincipal{Principal: access.Principal{Name: "anna", Kind: access.KindUser, Roles: []access.Grant{{Role: access.RoleAdmin}}}, By: "test"}
	synctest.Test(t, func(t *testing.T) {
		l := newLab(t, nil, "a", "b")
		for _, declared := range []bool{false, true} {
			l.upgraded()
			if declared {
				must.Get(l.leader().Propose(entry.WithAttribution(t.Context(), &entry.Attribution{By: "anna"}), anna))(t)
			}
			l.settle()
			l.crash("a", "b")
			a := l.start("a")
			if err := a.CheckReplayed(t.Context()); (err != nil) != declared {
				t.Errorf("alone, somebody is declared: %v: %v", declared, err)
			}
			l.start("b")
			until(t, "the log is read", func() bool { return a.CheckReplayed(t.Context()) == nil })
			if a.State().HasPrincipals() != declared {
				t.Error("it lets in before it knows whom")
			}
		}
	})
}
