package consensus

import (
	"context"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/membership"
)

// 1,000 clients renew their leases while one of three witnesses dies and is replaced. No client may
// lose its lease.
func TestReplaceADeadWitnessWhileLeasesRenew(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const leases, ttl = 1000, 20
		l := newSimulatedCluster(t, nil, abc...)
		lead := l.leader()
		var wg sync.WaitGroup
		for i := range leases {
			wg.Go(func() {
				if _, err := lead.Propose(t.Context(), cluster.LeaseGrant{ID: int64(i + 1), TTL: ttl}); err != nil {
					t.Error(err)
				}
			})
		}
		wg.Wait()
		dead := l.follower().name
		// The clients use these nodes.
		live := slices.DeleteFunc(slices.Collect(maps.Values(l.nodes)), func(r *runningNode) bool {
			return r.name == dead
		})
		var renewed, lost atomic.Int64
		renewing, stop := context.WithCancel(t.Context())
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
					if !retry.Sleep(renewing, ttl*time.Second/3) {
						return
					}
				}
			})
		}
		l.crash(dead)
		time.Sleep(ttl * time.Second)
		change := membership.Change{
			Op:          membership.OpReplace,
			Name:        dead,
			Replacement: "d",
			Peer:        "d",
			By:          "anna",
			Reason:      "its disk died",
		}
		if _, err := l.leader().ChangeMembership(t.Context(), change); entry.ErrorCode(err) != entry.CodeNoQuorum {
			t.Errorf("a witness that does not run was given a vote: %v", err)
		}
		l.start("d") // With d running, the same change succeeds.
		must.Get(l.leader().ChangeMembership(t.Context(), change))(t)
		if v, err := l.leader().ChangeMembership(t.Context(), change); err != nil || len(v.Steps) != 0 {
			t.Errorf("once more: %+v, %v", v, err)
		}
		time.Sleep(3 * ttl * time.Second)
		stop()
		wg.Wait()
		l.awaitConvergence()
		s := l.leader().State()
		held := len(slices.Collect(s.KV.Leases()))
		if lost.Load() > 0 || held != leases || renewed.Load() < 5*leases {
			t.Errorf("%d of %d leases held after %d renewals, %d clients lost theirs",
				held, leases, renewed.Load(), lost.Load())
		}
		if got := len(l.leader().Witnesses()); got != 3 || s.WitnessRemovalIndex(dead) == 0 {
			t.Errorf("%d members; %s removed at %d", got, dead, s.WitnessRemovalIndex(dead))
		}
		got := l.matchingEvents("^witness-(add|remove|promote|demote|update|lead):")
		wantOrder := regexp.MustCompile(`^witness-add:.*\nwitness-remove:.*\nwitness-promote:.*$`)
		if !wantOrder.MatchString(strings.Join(got, "\n")) {
			t.Errorf("events: %s", got)
		}
	})
}

func TestRemoveTheLeader(t *testing.T) {
	withThreeWitnesses(t, func(t *testing.T, l *testCluster) {
		if err := l.follower().RemoveMember(t.Context(), l.leader().name); !errorContains(err, "witness.spare") {
			t.Fatalf("one of three living witnesses was removed: %v", err)
		}
		for _, askLeader := range []bool{true, false} {
			lead := l.leader()
			asked, gone := lead, lead.name
			if !askLeader {
				asked = l.follower()
			}
			change := membership.Change{Op: membership.OpRemove, Name: gone, Override: []string{"witness.spare"}}
			must.Get(asked.ChangeMembership(t.Context(), change))(t)
			next := l.leader(gone)
			put(t, next.Node, "/k", gone)
			// The removed witness can neither reconnect nor be added again under its old name.
			waitUntil(t, "a removed witness is refused at the peer port", func() bool {
				_, err := lead.transport.dial(t.Context(), kindRPC, next.name, next.name)
				return errorContains(err, "was removed from this witness cluster")
			})
			if err := next.AddWitness(t.Context(), gone, gone); !errorContains(err, "witness.name") {
				t.Errorf("adding %s again returned %v, want a witness.name error", gone, err)
			}
			l.crash(gone)
		}
		if got := l.leader().Witnesses(); len(got) != 1 {
			t.Errorf("members %+v", got)
		}
	})
}

func TestReplaceAtTheSameAddress(t *testing.T) {
	withThreeWitnesses(t, func(t *testing.T, l *testCluster) {
		l.put("/k", "v")
		dead := l.follower().name
		l.crash(dead)
		l.startAt("d", dead)
		change := membership.Change{Op: membership.OpReplace, Name: dead, Replacement: "d", Peer: dead}
		must.Get(l.leader().ChangeMembership(t.Context(), change))(t)
		l.awaitConvergence()
		if got := l.nodes["d"].Witnesses(); len(got) != 3 {
			t.Errorf("members %+v", got)
		}
	})
}

func TestRoundTripsAreKnownToAll(t *testing.T) {
	withThreeWitnesses(t, func(t *testing.T, l *testCluster) {
		l.leader()
		waitUntil(t, "every witness knows all round trips", func() bool {
			return l.allKnow(func(m Witness) bool { return len(m.RTT) == 2 })
		})
	})
}

// The open connections of a removed witness are closed too. Otherwise anyone who controls its
// machine could continue to change the state.
func TestRemovedWitnessIsCutOff(t *testing.T) {
	withThreeWitnesses(t, func(t *testing.T, l *testCluster) {
		gone := l.follower()
		put(t, gone.Node, "/k", "member") // This opens a connection to the leader.
		change := membership.Change{Op: membership.OpRemove, Name: gone.name, Override: []string{"witness.spare"}}
		must.Get(l.leader().ChangeMembership(t.Context(), change))(t)
		time.Sleep(2 * helloInterval)
		for _, n := range l.nodes {
			if n == gone {
				continue
			}
			raw := must.Get(witness.EncodeCommand(putCmd("/k", "gone", 0), entry.Stamp{}))(t)
			if _, err := gone.rpcClient.call(t.Context(), n.name, methodPropose, raw); err == nil {
				t.Errorf("%s was removed, but %s still accepts its proposals", gone.name, n.name)
			}
		}
		l.crash(gone.name)
	})
}

// A witness can be added through a follower, an address in use is rejected, and a witness can be
// removed.
func TestAddAndRemoveMembers(t *testing.T) {
	withThreeWitnesses(t, func(t *testing.T, l *testCluster) {
		l.put("/k", "v")
		f := l.follower()
		d := l.start("d")
		must.NoError(t, f.AddWitness(t.Context(), "d", "d"))
		l.awaitConvergence()
		if len(d.Witnesses()) != 4 || d.State().KV.Get("/k") == nil {
			t.Errorf("new member: %+v", d.Witnesses())
		}
		if err := l.leader().AddWitness(t.Context(), "e", "a"); entry.ErrorCode(err) != entry.CodeConflict {
			t.Errorf("an address in use was accepted: %v", err)
		}
		gone := "a"
		must.NoError(t, l.leader().RemoveMember(t.Context(), gone))
		l.crash(gone)
		l.put("/k", "w")
		l.awaitConvergence()
		if got := len(d.Witnesses()); got != 3 {
			t.Errorf("%d members after a removal", got)
		}
	})
}

// In a rolling upgrade, the feature level rises when the last witness is upgraded, and not before.
// An older version cannot join afterwards.
func TestLevelRisesWithTheLastUpgrade(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const old = entry.MaxFeatureLevel - 1
		version := old
		l := newSimulatedCluster(t, func(o *Options) { o.level = new(version) }, abc...)
		l.leader()
		put(t, l.nodes["a"].Node, "/k", "v")
		version = entry.MaxFeatureLevel
		for _, name := range abc {
			time.Sleep(10 * time.Second) // The witnesses exchange hellos.
			if got := l.leader().State().FeatureLevel; got != old {
				t.Fatalf("level %d before %s is upgraded, want %d", got, name, old)
			}
			l.crashAndRestart(0, name)
			l.leader()
		}
		l.awaitUpgraded()
		l.awaitConvergence()

		version = old
		l.start("d")
		err := l.leader().AddWitness(t.Context(), "d", "d")
		if entry.ErrorCode(err) != entry.CodeRefused {
			t.Errorf("got %v when adding a witness of an older version, want a refusal", err)
		}
		waitUntil(t, "it is no member any more", func() bool { return len(l.leader().Witnesses()) == 3 })
	})
}

// gatedCommand is a command of the newest feature level.
type gatedCommand struct{ cluster.LeaseGrant }

func (gatedCommand) RequiredLevel() int { return entry.MaxFeatureLevel }

// A witness stops at a committed entry that it cannot decode. A new command must therefore stay out
// of the Raft log until every witness has been upgraded.
func TestNewCommandWaitsForTheFeatureLevel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		version := entry.MaxFeatureLevel - 1
		l := newSimulatedCluster(t, func(o *Options) { o.level = new(version) }, abc...)
		put(t, l.leader().Node, "/k", "v")
		command := gatedCommand{cluster.LeaseGrant{ID: 7, TTL: 600}}
		version = entry.MaxFeatureLevel
		for _, name := range abc {
			for _, form := range []entry.Command{command, witness.AttributedCommand{Cmd: command}} {
				_, err := l.leader().Propose(t.Context(), form)
				must.Contain(t, fmt.Sprint(err), "These witnesses are outdated or unreachable")
			}
			l.crashAndRestart(0, name)
			time.Sleep(10 * time.Second) // The witnesses exchange their versions.
		}
		leader := l.awaitUpgraded()
		if _, granted := leader.State().KV.Lease(command.ID); granted {
			t.Fatal("a refused command was applied")
		}
		must.Get(leader.Propose(t.Context(), command))(t)
	})
}

// A version on trial may be downgraded to the previous one, which could not read a log of a higher
// feature level. The level therefore stays until the trial ends.
func TestFeatureLevelWaitsForATrialVersion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		version, trial := entry.MaxFeatureLevel-1, false
		l := newSimulatedCluster(t, func(o *Options) { o.level, o.VersionOnTrial = new(version), trial }, abc...)
		l.leader()
		version = entry.MaxFeatureLevel
		for _, name := range abc {
			trial = name == "c"
			l.crashAndRestart(0, name)
			l.leader()
		}
		time.Sleep(time.Minute)
		if got := l.leader().State().FeatureLevel; got != entry.MaxFeatureLevel-1 {
			t.Errorf("level %d while c may go back", got)
		}
		l.nodes["c"].EndVersionTrial()
		l.awaitUpgraded()
	})
}

// One of three witnesses is down, and a new witness fails at any moment while it joins, or
// afterwards. The two running witnesses keep their leader, and commit every write.
func TestFailedJoinDoesNotDisruptTheQuorum(t *testing.T) {
	for _, op := range []string{membership.OpAdd, membership.OpReplace} {
		for lost := time.Duration(0); lost <= 600*time.Millisecond; lost += shortOrLong(60*time.Millisecond,
			20*time.Millisecond) {
			t.Run(fmt.Sprint(op, " ", lost), func(t *testing.T) {
				withThreeWitnesses(t, func(t *testing.T, l *testCluster) {
					l.net.SetDelay(func(_, _ string) time.Duration { return 10 * time.Millisecond })
					lead, down := l.leader(), l.follower().name
					l.crash(down)
					l.start("d")
					term := lead.runningRaft().CurrentTerm()
					change := membership.Change{Op: op, Name: "d", Peer: "d"}
					if op == membership.OpReplace {
						change.Name, change.Replacement = down, "d"
					}
					go func() { _, _ = lead.ChangeMembership(t.Context(), change) }()
					waitUntil(t, "the membership change starts", func() bool { return lead.isMember("d") })
					time.Sleep(lost)
					l.net.Isolate("d")
					for range 10 {
						if _, err := lead.Propose(t.Context(), putCmd("/k", "v", 0)); err != nil ||
							lead.runningRaft().CurrentTerm() != term {
							t.Fatalf("term %d after %d: %v", lead.runningRaft().CurrentTerm(), term, err)
						}
						time.Sleep(300 * time.Millisecond)
					}
				})
			})
		}
	}
}

func TestNewWitnessBecomesAVoterOnlyIfTheQuorumDoesNotNeedIt(t *testing.T) {
	withThreeWitnesses(t, func(t *testing.T, l *testCluster) {
		lead, down := l.leader(), l.follower().name
		l.crash(down)
		l.start("d")
		if err := lead.AddWitness(t.Context(), "d", "d"); err != nil || !lead.isMember("d") || lead.isVoter("d") {
			t.Fatalf("%v: %+v", err, lead.raftServers())
		}
		l.start(down)
		waitUntil(t, "it votes", func() bool {
			return lead.AddWitness(t.Context(), "d", "d") == nil && lead.isVoter("d")
		})
	})
}

// RemoveMember removes a witness from the cluster.
func (n *Node) RemoveMember(ctx context.Context, name string) error {
	_, err := n.ChangeMembership(ctx, membership.Change{Op: membership.OpRemove, Name: name})
	return err
}
