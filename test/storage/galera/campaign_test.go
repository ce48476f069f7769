//go:build integration

package galera

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/pairs"
)

// round is one fault on the member m.
type round struct {
	pair
	t    *testing.T
	m    *pairs.Member
	dice *rand.Rand
}

// injectShared injects one of the faults that all pairs are tested with.
func (r round) injectShared(name string) {
	i := slices.IndexFunc(pairs.Faults, func(f pairs.Fault) bool { return f.Name == name })
	pairs.Faults[i].Inject(r.t, r.Pair, r.m, r.dice)
}

// expectSurvivor waits until the other node commits again.
func (r round) expectSurvivor() {
	lab.Sleep(r.t, time.Second) // A signal does not take effect at once.
	waitWrite(r.t, r.Client, r.m.Peer.Name)
}

// expectBothWritable requires that both nodes still commit after all leases have expired.
func (r round) expectBothWritable() {
	lab.Sleep(r.t, 2*r.TTL)
	waitWrite(r.t, r.Client, r.m.Name)
	waitWrite(r.t, r.Client, r.m.Peer.Name)
}

func (r round) sleepUpTo(limit time.Duration) {
	lab.Sleep(r.t, time.Duration(r.dice.Int64N(int64(limit))))
}

// shutDown stops the server gracefully, after which the other node continues without any vote.
func (r round) shutDown() {
	pid := r.PID(r.m)
	r.m.Signal(r.t, syscall.SIGTERM, pid)
	lab.WaitFor(r.t, lab.DefaultTimeout, "the shutdown", func() bool { return r.PID(r.m) != pid })
	r.expectSurvivor()
}

// repairIncompleteData follows the guide for a node whose state transfer was interrupted. It first
// removes files that arrive late in a transfer, because the damage otherwise depends on the timing.
func (r round) repairIncompleteData() {
	data := r.m.Dir + "/data"
	r.m.Host.Run(r.t, "rm", "-f", data+"/grastate.dat", data+"/ib_logfile0")
	r.m.StartAgent(r.t)
	lab.Wait(r.t, lab.DefaultTimeout, "the advice to repair the node", func(ctx context.Context) error {
		view, err := r.View(ctx)
		return errors.Join(err, lab.ErrorUnless(strings.Contains(fmt.Sprint(view), "Repair a node"), view))
	})
	r.m.Host.KillAll(r.t)
	must.NoError(r.t, os.RemoveAll(data))
	r.m.Host.Run(r.t, "install", "-d", "-o", "mysql", data)
}

// A fault returns when the pair has reacted as it must while the fault lasts.
type fault struct {
	name   string
	inject func(round)
}

func losesNode(name string) fault {
	return fault{name, func(r round) {
		r.injectShared(name)
		r.expectSurvivor()
	}}
}

var faults = []fault{
	losesNode("site-loss"), losesNode("leader-and-loss"), losesNode("cut-all"),
	losesNode("kill-server"), losesNode("pause-server"), losesNode("pause-host"),
	{"shutdown", round.shutDown},
	{"cut-peer", func(r round) {
		r.injectShared("cut-peer")
		waitWrite(r.t, r.Client, "")
		r.sleepUpTo(r.TTL)
	}},
	{"brief-cut", func(r round) {
		r.injectShared("cut-peer")
		r.sleepUpTo(7 * time.Second)
	}},
	{"cut-and-pause-agent", func(r round) { // The agent may be paused just before it uses the vote.
		r.injectShared("cut-peer")
		r.sleepUpTo(3 * time.Second)
		r.injectShared("pause-agent")
		lab.Sleep(r.t, 2*r.TTL)
	}},
	{"cut-without-witnesses", func(r round) {
		r.Witnesses.Kill()
		r.injectShared("cut-peer")
		r.waitStatus(r.t, r.m, "wsrep_cluster_status", "non-Primary")
		r.waitStatus(r.t, r.m.Peer, "wsrep_cluster_status", "non-Primary")
		r.Witnesses.Start(r.t, r.Witnesses.Nodes...)
		waitWrite(r.t, r.Client, "")
	}},
	{"witnesses-and-agent", func(r round) {
		r.Witnesses.Kill()
		r.injectShared("kill-agent")
		r.expectBothWritable()
	}},
	{"switchover", func(r round) { r.injectShared("switchover") }},
	{"total-outage", func(r round) {
		r.CutPower(r.t, r.m)
		r.sleepUpTo(2 * r.TTL)
		r.CutPower(r.t, r.m.Peer)
		for _, m := range r.Members { // A reboot empties /run.
			must.NoError(r.t, os.RemoveAll(m.Dir+"/run"))
		}
	}},
	{"unreported-shutdown", func(r round) { // The witnesses do not learn that the other node is alone.
		r.Lab.Partition(r.t, []*lab.Host{r.m.Peer.Host}, r.Witnesses.Hosts())
		r.m.Signal(r.t, syscall.SIGTERM, r.PID(r.m))
		lab.Sleep(r.t, 3*r.TTL)
	}},
	{"loss-in-state-transfer", func(r round) {
		r.CutPower(r.t, r.m)
		r.expectSurvivor()
		must.NoError(r.t, os.Remove(r.m.Dir+"/data/grastate.dat"))
		r.Lab.Heal(r.t, r.m.Host)
		startServer(r.t, r.m)
		r.sleepUpTo(5 * time.Second)
		r.m.Host.KillAll(r.t)
		r.expectSurvivor()
		r.repairIncompleteData()
	}},
}

// TestCampaign injects random faults while clients write to both nodes. SEED repeats a run, and
// FAULTS selects the faults by a comma-separated list of names, or "all" for each fault twice.
func TestCampaign(t *testing.T) {
	t.Parallel()
	seed, _ := strconv.ParseUint(os.Getenv("SEED"), 10, 64)
	seed = cmp.Or(seed, 1+rand.Uint64N(1_000_000))
	t.Logf("SEED=%d", seed)
	deck, count, clusters := slices.Clone(faults), 3, 1
	if names := os.Getenv("FAULTS"); names != "" {
		deck = slices.DeleteFunc(deck, func(f fault) bool {
			return names != "all" && !slices.Contains(strings.Split(names, ","), f.name)
		})
		count, clusters = 2*len(deck), 3
	} else if lab.IsFullRun() {
		count, clusters = 100, 3
	}
	var schedule []fault
	for dice := rand.New(rand.NewPCG(seed, 0)); len(schedule) < count; schedule = append(schedule, deck...) {
		dice.Shuffle(len(deck), func(i, j int) { deck[i], deck[j] = deck[j], deck[i] })
	}
	for i := range clusters {
		t.Run(fmt.Sprint("cluster", i+1), func(t *testing.T) {
			t.Parallel()
			own := schedule[i*count/clusters : (i+1)*count/clusters]
			runFaults(t, preparePair(t, i == 1), own, rand.New(rand.NewPCG(seed, uint64(i+1))))
		})
	}
}

func runFaults(t *testing.T, p pair, schedule []fault, dice *rand.Rand) {
	wan := p.Lab.AddWAN(t, lab.GoodLink)
	for i, m := range p.Members {
		wan.Place(t, m.Name, m.Host, m.BMC.Host, p.Witnesses.Nodes[i].Host)
	}
	counts := map[string]int{}
	holder := p.healBoth(t)
	for _, f := range schedule {
		began, m := time.Now(), p.Members[dice.IntN(2)]
		t.Logf("%s: %s on %s, while %s holds the lease", began.Format(time.TimeOnly), f.name, m.Name, holder.Name)
		wan.Place(t, "b", p.Member("b").Host)
		f.inject(round{p, t, m, dice})
		// On a busy machine, the simulated WAN needs minutes to relay a full state transfer.
		wan.Place(t, "a", p.Member("b").Host)
		holder = p.healBoth(t)
		p.checkSafety(t)
		t.Logf("%s interrupted writes for %.1f s", f.name, p.Client.LongestOutage(began).Seconds())
		counts[f.name]++
	}
	acked := map[string]int{}
	for _, w := range p.Client.Writes() {
		if w.Acked {
			acked[w.Member]++
		}
	}
	t.Logf("%d faults: %v; acknowledged writes, of which none was lost: %v", len(schedule), counts, acked)
}
