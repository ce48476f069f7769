package raft

import (
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"quorate/witness"
)

// TestReplaceADeadWitnessWhileLeasesRenew: 1,000 clients renew their leases while
// one of three witnesses dies and is replaced. None of them may lose its lease.
func TestReplaceADeadWitnessWhileLeasesRenew(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const leases, ttl = 1000, 20
		l := newLab(t, nil, "a", "b", "c")
		lead := l.leader()
		var wg sync.WaitGroup
		for i := range leases {
			wg.Go(func() {
				if _, err := lead.Propose(t.Context(), witness.LeaseGrant{ID: int64(i + 1), TTL: ttl}); err != nil {
					t.Error(err)
				}
			})
		}
		wg.Wait()
		dead := l.followers()[0].opts.Name
		var live []*Node // at which the clients ask
		for name, r := range l.live {
			if name != dead {
				live = append(live, r.Node)
			}
		}
		var renewed, lost atomic.Int64
		stop := make(chan struct{})
		for i := range leases {
			wg.Go(func() {
				for n := i; ; n++ {
					got, err := live[n%len(live)].KeepAlive(t.Context(), int64(i+1))
					if err == nil && got == 0 {
						lost.Add(1)
						return
					}
					if err == nil {
						renewed.Add(1)
					}
					select {
					case <-stop:
						return
					case <-time.After(ttl * time.Second / 3):
					}
				}
			})
		}
		l.crash(dead)
		time.Sleep(ttl * time.Second)
		change := witness.MemberChange{Op: witness.MemberReplace, Name: dead, With: "d", Peer: "d", By: "anna", Reason: "its disk died"}
		if _, err := l.leader().ChangeMember(t.Context(), change); witness.ErrorCode(err) != witness.CodeNoQuorum {
			t.Errorf("a witness that does not run was given a vote: %v", err)
		}
		l.start("d") // and now the same again
		if _, err := l.leader().ChangeMember(t.Context(), change); err != nil {
			t.Fatal(err)
		}
		if v, err := l.leader().ChangeMember(t.Context(), change); err != nil || len(v.Steps) != 0 {
			t.Errorf("once more: %+v, %v", v, err)
		}
		time.Sleep(3 * ttl * time.Second)
		close(stop)
		wg.Wait()
		l.settle()
		s := l.leader().State()
		held := 0
		for range s.KV.Leases() {
			held++
		}
		if lost.Load() > 0 || held != leases || renewed.Load() < 5*leases {
			t.Errorf("%d of %d leases held after %d renewals, %d clients lost theirs", held, leases, renewed.Load(), lost.Load())
		}
		if got := len(l.leader().Members()); got != 3 || s.Removed(dead) == 0 {
			t.Errorf("%d members; %s removed at %d", got, dead, s.Removed(dead))
		}
		var told []string
		for _, ev := range s.Events(0) {
			if strings.HasPrefix(ev.Kind, "member-") {
				told = append(told, ev.Kind)
			}
		}
		if got := strings.Join(told, " "); got != "member-add member-remove member-promote" {
			t.Errorf("events: %s", got)
		}
	})
}

func TestRemoveTheLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLab(t, nil, "a", "b", "c")
		if err := l.followers()[0].RemoveMember(t.Context(), l.leader().opts.Name); err == nil || !strings.Contains(err.Error(), "member.spare") {
			t.Fatalf("one of three living witnesses was removed: %v", err)
		}
		for _, askLeader := range []bool{true, false} {
			lead := l.leader()
			asked, gone := lead, lead.opts.Name
			if !askLeader {
				asked = l.followers()[0]
			}
			change := witness.MemberChange{Op: witness.MemberRemove, Name: gone, Override: []string{"member.spare"}}
			if _, err := asked.ChangeMember(t.Context(), change); err != nil {
				t.Fatal(err)
			}
			next := l.leader(gone)
			put(t, next.Node, "/k", gone)
			// It never gets back in: neither by itself nor under its old name.
			until(t, "a removed witness is refused at the peer port", func() bool {
				_, err := lead.port.dial(t.Context(), kindRPC, next.opts.Name, next.opts.Name)
				return err != nil && strings.Contains(err.Error(), "was removed from this cluster")
			})
			if err := next.AddMember(t.Context(), gone, gone); err == nil || !strings.Contains(err.Error(), "member.name") {
				t.Errorf("%s was taken in again: %v", gone, err)
			}
			l.crash(gone)
		}
		if got := l.leader().Members(); len(got) != 1 {
			t.Errorf("members %+v", got)
		}
	})
}

func TestReplaceAtTheSameAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLab(t, nil, "a", "b", "c")
		put(t, l.leader().Node, "/k", "v")
		dead := l.followers()[0].opts.Name
		l.crash(dead)
		ln, err := l.net.Listen(dead)
		if err != nil {
			t.Fatal(err)
		}
		l.tune = func(o *Options) { o.Listener, o.Advertise = ln, dead }
		l.start("d")
		change := witness.MemberChange{Op: witness.MemberReplace, Name: dead, With: "d", Peer: dead}
		if _, err := l.leader().ChangeMember(t.Context(), change); err != nil {
			t.Fatal(err)
		}
		l.settle()
		if got := l.live["d"].Members(); len(got) != 3 {
			t.Errorf("members %+v", got)
		}
	})
}

func TestRoundTripsAreKnownToAll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLab(t, nil, "a", "b", "c")
		l.leader()
		until(t, "every witness knows all round trips", func() bool {
			for _, n := range l.live {
				for _, m := range n.Members() {
					if len(m.RTT) != 2 {
						return false
					}
				}
			}
			return true
		})
	})
}

// A removed witness has open connections to the others. They are cut as well, or
// whoever has its machine could go on to change everything.
func TestRemovedWitnessIsCutOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLab(t, nil, "a", "b", "c")
		gone := l.followers()[0]
		put(t, gone.Node, "/k", "member") // through the leader
		change := witness.MemberChange{Op: witness.MemberRemove, Name: gone.opts.Name, Override: []string{"member.spare"}}
		if _, err := l.leader().ChangeMember(t.Context(), change); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * helloEvery)
		for _, n := range l.live {
			if n == gone {
				continue
			}
			raw, err := witness.EncodeCommand(putCmd("/k", "gone", 0), witness.Stamp{})
			if err != nil {
				t.Fatal(err)
			}
			if _, err := gone.links.call(t.Context(), n.opts.Name, methodPropose, raw); err == nil {
				t.Errorf("%s was removed, and %s still takes its proposals", gone.opts.Name, n.opts.Name)
			}
		}
		l.crash(gone.opts.Name)
	})
}
