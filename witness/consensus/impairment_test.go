package consensus

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/membership"
)

// impairmentCauses returns the causes of all impairments that n knows, by witness, including its
// own.
func impairmentCauses(n *runningNode) map[string]string {
	out := map[string]string{}
	for _, m := range n.Witnesses() {
		if m.Impaired != nil {
			out[m.Name] = m.Impaired.Cause
		}
	}
	return out
}

// All healthy witnesses report a witness that responds but stores nothing within ten seconds. One
// more failure then blocks all commits. No impairment is reported while all witnesses are healthy.
func TestReachableWitnessThatStoresNothingIsImpaired(t *testing.T) {
	type scenario struct {
		happens func(l *testCluster, name string)
		cause   string
		mend    func(l *testCluster, name string)
	}
	forEachCase(t, map[string]scenario{
		"its disk is full": {
			func(l *testCluster, name string) { l.disks[name].log.full.Store(true) }, health.ImpairedDiskFull,
			func(l *testCluster, name string) { l.disks[name].log.full.Store(false) },
		},
		"it has another address, and does not know which": {
			func(l *testCluster, name string) {
				l.crash(name)
				l.configure = func(o *Options) { o.Advertise = "0.0.0.0:7400" }
				l.startAt(name, "elsewhere")
				l.configure = nil
			}, health.ImpairedAddressMismatch,
			func(l *testCluster, name string) {
				for _, peer := range []string{"nowhere", "elsewhere"} {
					_, err := l.leader().ChangeMembership(l.t.Context(), membership.Change{
						Op:   membership.OpUpdate,
						Name: name,
						Peer: peer,
					})
					if (err == nil) != (peer == "elsewhere") {
						l.t.Errorf("update to %s: %v", peer, err)
					}
				}
			},
		},
	}, func(t *testing.T, c scenario) {
		l := newSimulatedCluster(t, nil, abc...)
		l.awaitUpgraded()
		for range shortOrLong(15, 60) {
			time.Sleep(time.Second)
			for _, r := range l.nodes {
				if got := impairmentCauses(r); len(got) > 0 {
					t.Fatalf("%s reports the impairments %v in a healthy cluster, want none", r.name, got)
				}
			}
		}
		lead, bad := l.leader(), l.follower().name
		c.happens(l, bad)
		put(t, lead.Node, "/after", "x")
		time.Sleep(10 * time.Second)
		for who, r := range l.nodes {
			if got := impairmentCauses(r); who != bad && (len(got) != 1 || got[bad] != c.cause) {
				t.Errorf("%s reports %v for %s, want %s", who, got, bad, c.cause)
			}
		}
		other := slices.DeleteFunc(l.followers(), func(r *runningNode) bool { return r.name == bad })[0].name
		removal := membership.Change{Op: membership.OpRemove, Name: other}
		if v, err := lead.EvaluateMembershipChange(t.Context(), removal); err != nil || v.Rule != "witness.quorum" {
			t.Errorf("removing the only other one that stores the log: %+v %v", v, err)
		}

		l.crash(other)
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		if _, err := lead.Propose(ctx, putCmd("/without", "x", 0)); err == nil {
			t.Error("something was decided without a majority that stores it")
		}
		l.start(other)
		c.mend(l, bad)
		l.put("/mended", "x")
		l.awaitConvergence()
		time.Sleep(10 * time.Second)
		if got := impairmentCauses(l.leader()); len(got) > 0 {
			t.Errorf("still %v", got)
		}
	})
}

func TestWipedWitnessIsNamed(t *testing.T) {
	withThreeWitnesses(t, func(t *testing.T, l *testCluster) {
		time.Sleep(10 * time.Second)
		l.crash("c")
		l.restoreImage("c", diskImage{newStallStore(), t.TempDir()})
		l.start("c")
		time.Sleep(10 * time.Second)
		if got := impairmentCauses(l.nodes["a"]); got["c"] != health.ImpairedWiped {
			t.Error(got)
		}
	})
}

// A leader whose disk is full soon gives up its leadership.
func TestLeaderWithAFullDiskHandsOver(t *testing.T) {
	withThreeWitnesses(t, func(t *testing.T, l *testCluster) {
		time.Sleep(10 * time.Second)
		full := l.leader().name
		l.disks[full].log.full.Store(true)
		for range 20 {
			l.put("/k", "v")
			time.Sleep(time.Second)
		}
		if l.leader().name == full {
			t.Error("it leads all the same")
		}
		l.disks[full].log.full.Store(false)
	})
}
