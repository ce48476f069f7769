//go:build integration

package ctdb

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

// round is the situation in which a fault is injected. follower is a random node other than the leader.
type round struct {
	*cluster
	t                *testing.T
	leader, follower *node
}

// fault injects a failure, and returns when the cluster has reacted. Every public address must then
// accept writes while the failure lasts.
type fault struct {
	name   string
	inject func(round)
}

// alertFault names the fault that checks an alert. It runs first, because the other faults make the
// cluster's alert flap, and a flapping alert is updated only when the situation gets worse.
const alertFault = "all nodes disabled"

func listFaults(size int) []fault {
	faults := []fault{
		{"cut between the nodes", func(r round) {
			r.cutFromPeers(r.follower)
			r.waitUntilOneSideLost()
			r.witnesses.WaitCtlOutput(r.t, waitTimeout, "CTDB has no connection", "cluster", "show", "files")
			if len(r.nodes) == 2 {
				r.witnesses.WaitCtlOutput(r.t, waitTimeout, "may not restore service", "cluster", "show", "files")
			}
		}},
		{"one-way cut", func(r round) {
			r.follower.runNft(r.t, "add table ip cut; add chain ip cut out { type filter hook output priority 0; }; "+
				"add rule ip cut out ip daddr { 10.0.1.21, 10.0.2.21, 10.0.3.21 } oifname eth0 drop")
			r.waitUntilOneSideLost()
		}},
		{"cut of one link", func(r round) {
			r.lab.Cut(r.t, r.leader.Host, r.follower.Host)
			r.waitUntilOneSideLost()
		}},
		{"leader cut from the witnesses", func(r round) {
			r.lab.Partition(r.t, []*lab.Host{r.leader.Host, r.leader.bmc.Host}, r.witnesses.Hosts())
			r.waitForOtherLeader(r.leader)
		}},
		{"kill of the helper", func(r round) { r.disturbHelper(syscall.SIGKILL) }},
		{"pause of the helper", func(r round) { r.disturbHelper(syscall.SIGSTOP) }},
		{"pause of the recovery daemon", func(r round) {
			r.signalProcess(r.leader, "comm", "^ctdb_recoverd", syscall.SIGSTOP)
			r.waitForOtherLeader(r.leader)
		}},
		{"switchover", func(r round) {
			r.witnesses.Ctl(r.t, "switchover", "files", "--to", r.follower.Name(), "--reason", "test")
			if !r.follower.isLeader() {
				r.t.Error("the switchover was reported as complete before CTDB had its new leader")
			}
			r.waitForOtherLeader(r.leader)
		}},
		{"ctdb stop", func(r round) {
			r.leader.Run(r.t, "ctdb", "stop")
			r.waitUntilReplaced(r.leader)
			r.waitForWrites(r.t)
			r.leader.Run(r.t, "ctdb", "continue")
		}},
		{"loss of one witness", func(r round) {
			r.witnesses.WaitLeader(r.t).Host.PowerOff(r.t)
			lab.Sleep(r.t, ttl)
		}},
		{"loss of all witnesses", func(r round) {
			for _, host := range r.witnesses.Hosts() {
				host.PowerOff(r.t)
			}
			// A lease that ended now could not be acquired again, so the writes prove that it did not.
			lab.Sleep(r.t, 2*ttl)
			r.waitForWrites(r.t)
			r.disturbHelper(syscall.SIGKILL)
		}},
	}
	if size == 3 {
		faults = append(faults, fault{"cut between the followers", round.cutBetweenFollowers})
	} else {
		faults = append(faults, fault{alertFault, round.disableAllNodes})
	}
	for _, f := range nodeFaults {
		faults = append(faults,
			fault{f.name + " at the leader", func(r round) { f.inject(r, r.leader) }},
			fault{f.name + " at a follower", func(r round) { f.inject(r, r.follower) }})
	}
	return faults
}

var nodeFaults = []struct {
	name   string
	inject func(round, *node)
}{
	{"isolation", func(r round, n *node) {
		r.lab.Isolate(r.t, n.Host)
		r.waitUntilReplaced(n)
	}},
	{"power loss", func(r round, n *node) {
		n.PowerOff(r.t)
		r.waitUntilReplaced(n)
	}},
	{"site loss", func(r round, n *node) {
		r.wan.FailSite(r.t, sites[n.number])
		r.waitUntilReplaced(n)
		r.waitForWrites(r.t)
		r.wan.RestoreSite(r.t, sites[n.number])
	}},
	{"site cut with a frozen agent and ctdbd", func(r round, n *node) {
		r.signalAgent(n, syscall.SIGSTOP)
		r.signalDaemon(n, "STOP")
		r.wan.Cut(r.t, sites[n.number])
		r.waitUntilReplaced(n)
	}},
	{"kill of ctdbd", func(r round, n *node) {
		r.signalDaemon(n, "KILL")
		r.waitUntilReplaced(n)
	}},
	{"pause of ctdbd", func(r round, n *node) {
		r.signalDaemon(n, "STOP")
		r.waitUntilReplaced(n)
	}},
	{"kill of the agent", func(r round, n *node) {
		r.signalAgent(n, syscall.SIGKILL)
		r.waitUntilReplaced(n)
		r.waitUntilSessionsClosed(n)
	}},
	{"pause of the agent", func(r round, n *node) {
		r.signalAgent(n, syscall.SIGSTOP)
		r.waitUntilReplaced(n)
		r.waitUntilSessionsClosed(n)
	}},
}

// disableAllNodes causes an outage while the leader is healthy. It must raise an alert.
func (r round) disableAllNodes() {
	for _, n := range r.nodes {
		n.Run(r.t, "ctdb", "disable")
	}
	r.witnesses.WaitCtlOutput(r.t, waitTimeout, "no node serves", "cluster", "show", "files")
	r.witnesses.WaitCtlOutput(r.t, waitTimeout, "no node serves", "alert", "list", "-o", "json")
	for _, n := range r.nodes {
		n.Run(r.t, "ctdb", "enable")
	}
}

// cutBetweenFollowers needs three nodes. It follows the advice in the status, because CTDB does not
// resolve this failure.
func (r round) cutBetweenFollowers() {
	third := r.nodes[slices.IndexFunc(r.nodes, func(n *node) bool { return n != r.leader && n != r.follower })]
	r.lab.Cut(r.t, r.follower.Host, third.Host)
	r.witnesses.WaitCtlOutput(r.t, waitTimeout, "clients may hang", "cluster", "show", "files")
	third.Run(r.t, "ctdb", "stop")
	r.waitUntilReplaced(third)
	r.waitForWrites(r.t)
	r.lab.Heal(r.t, third.Host)
	third.Run(r.t, "ctdb", "continue")
}

func (r round) cutFromPeers(n *node) {
	for _, peer := range r.nodes {
		if peer != n {
			r.lab.Cut(r.t, n.Host, peer.Host)
		}
	}
}

func (r round) signalProcess(n *node, file, pattern string, s syscall.Signal) {
	must.NoError(r.t, syscall.Kill(n.findProcess(r.t, file, pattern), s))
}

func (r round) signalAgent(n *node, s syscall.Signal) {
	r.signalProcess(n, "cmdline", `^[^\x00]*witness-agent\x00run`, s)
}

func (r round) signalDaemon(n *node, signal string) {
	n.Run(r.t, "sh", "-c", "kill -"+signal+" $(ctdb getpid)")
}

// disturbHelper sends a signal to the lock helper, and waits until CTDB has taken the lock again.
func (r round) disturbHelper(s syscall.Signal) {
	before := len(r.leader.readLog())
	parent := r.leader.findProcess(r.t, "comm", "^ctdb_recoverd")
	r.signalProcess(r.leader, "stat", fmt.Sprintf(`\(witness-agent\) . %d `, parent), s)
	r.waitFor(r.t, "an election", func(context.Context) error {
		leader := r.findLeader()
		hasMoved := leader != nil && leader != r.leader
		return lab.ErrorUnless(hasMoved || bytes.Contains(r.leader.readLog()[before:], []byte(tookLock)), "none")
	})
}

func (r round) waitForOtherLeader(n *node) {
	r.waitFor(r.t, "a leader other than "+n.Name(), func(context.Context) error {
		leader := r.findLeader()
		return lab.ErrorUnless(leader != nil && leader != n, "none")
	})
}

// waitUntilOneSideLost waits until the loser of a cut has given up its addresses. That is the follower,
// unless the lease has moved because the machine is overloaded.
func (r round) waitUntilOneSideLost() {
	r.waitFor(r.t, "one side of the cut to give up its addresses", func(context.Context) error {
		return lab.ErrorUnless(min(r.leader.countAddresses(), r.follower.countAddresses()) == 0, "both have some")
	})
}

func (r round) waitUntilReplaced(n *node) {
	r.waitFor(r.t, n.Name()+" to give up its addresses", func(context.Context) error {
		return lab.ErrorUnless(n.countAddresses() == 0, n.countAddresses())
	})
	r.waitForOtherLeader(n)
}

// waitUntilSessionsClosed waits until no smbd on the node has a client, and thus no file locks.
func (r round) waitUntilSessionsClosed(n *node) {
	local := lab.LocalHost(r.t) // The node may have been powered off.
	r.waitFor(r.t, n.Name()+" to close its SMB sessions", func(ctx context.Context) error {
		out, err := local.TryRun(ctx, "ss", "-N", n.Namespace(), "-Htn", "state", "established", "sport", "445")
		return cmp.Or(err, lab.ErrorUnless(out == "", out))
	})
}

// TestFaults injects faults while SMB clients write. A full run injects every fault into a cluster of
// two nodes and into one of three. SEED repeats an order, and FAULTS selects faults by a pattern.
func TestFaults(t *testing.T) {
	t.Parallel()
	seed, _ := strconv.ParseUint(os.Getenv("SEED"), 10, 64)
	seed = cmp.Or(seed, 1+rand.Uint64N(1_000_000))
	t.Log("SEED", seed)
	for size, sample := range map[int]string{2: "between the nodes|all witnesses", 3: "site loss at the leader"} {
		if lab.IsFullRun() {
			sample = "."
		}
		selected := regexp.MustCompile(cmp.Or(os.Getenv("FAULTS"), sample))
		faults := slices.DeleteFunc(listFaults(size), func(f fault) bool { return !selected.MatchString(f.name) })
		t.Run(fmt.Sprint(size, "nodes"), func(t *testing.T) {
			t.Parallel()
			startCluster(t, size).runCampaign(t, faults, rand.New(rand.NewPCG(seed, uint64(size))))
		})
	}
}

func (c *cluster) runCampaign(t *testing.T, faults []fault, random *rand.Rand) {
	leader := c.waitUntilWhole(t)
	c.witnesses.WaitCtlOutput(t, waitTimeout, "would keep running if the witnesses failed", "cluster", "show", "files")
	c.witnesses.WaitCtlOutput(t, waitTimeout, "would take over in", "cluster", "show", "files")
	changes := 0
	order := random.Perm(len(faults))
	if at := slices.IndexFunc(order, func(i int) bool { return faults[i].name == alertFault }); at > 0 {
		order[0], order[at] = order[at], order[0]
	}
	for _, i := range order {
		follower := c.nodes[(leader.number+1+random.IntN(len(c.nodes)-1))%len(c.nodes)]
		r := round{c, t, leader, follower}
		start := time.Now()
		t.Logf("%s %s (leader %s, follower %s)",
			start.Format(time.TimeOnly), faults[i].name, leader.Name(), follower.Name())
		faults[i].inject(r)
		c.waitForWrites(t)
		served := time.Since(start)
		if leader = c.waitUntilWhole(t); leader != r.leader {
			changes++
		}
		t.Logf("%s: served after %.0f s, whole after %.0f s",
			faults[i].name, served.Seconds(), time.Since(start).Seconds())
	}
	writes := must.Get(c.checkWrites())(t)
	t.Logf("%d faults, %d leader changes, %d acknowledged writes, %d samples of leaders, %d address events",
		len(faults), changes, writes, c.observer.samples.Load(), c.observer.addressEvents.Load())

	must.NoError(t, os.Truncate(filepath.Join(c.share, listAcknowledged(c.writers[0].Output())[0]), 1))
	if _, err := c.checkWrites(); err == nil {
		t.Error("the check of the writes did not notice a damaged file")
	}
}
