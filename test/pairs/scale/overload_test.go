//go:build integration

package scale

import (
	"context"
	"net"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
)

// TestRecoveryFromOverload checks that an overload of the witnesses ends when its cause does.
// Clients that repeat their late requests can keep the witnesses overloaded until the leases of
// healthy primaries expire.
//
// The CPU limits are multiples of what the witnesses use before the overload, so that the test does
// not depend on the speed of the machine. That speed must not change much during the test.
func TestRecoveryFromOverload(t *testing.T) {
	const (
		normalLimit   = 2
		overloadLimit = 0.2
		shortOverload = 2 * time.Second
		longOverload  = 8 * time.Second
	)
	for name, clusters := range map[string]layout{
		"one lease on each host":   {pairs: 160, leasesPerPair: 1},
		"many leases on each host": {pairs: 30, leasesPerPair: 100},
	} {
		t.Run(name, func(t *testing.T) {
			witnesses := startWitnesses(t)
			clusters.dialFrom = func(local string) dialFunc { return dialFromLoopback(witnesses, local) }
			c := startMembers(t, witnesses, clusters)
			limitCPU := prepareCPULimit(t, witnesses)
			overloadFor := func(duration time.Duration) {
				limitCPU(overloadLimit)
				lab.Sleep(t, duration)
				limitCPU(normalLimit)
				lab.Sleep(t, 2*leaseTTL)
			}

			limitCPU(normalLimit)
			lab.Sleep(t, leaseTTL)
			overloadFor(shortOverload)
			c.checkNoLeaseWasLost(t)

			// Renewals are too late during a long overload. They must be on time again afterward.
			overloadFor(longOverload)
			t.Logf("%d renewals were too late in the long overload", c.lateRenewals.Swap(0))
			lab.Sleep(t, leaseTTL)
			c.checkNoLeaseWasLost(t)
		})
	}
}

// TestLeaderHangsWithLimitedCPU checks that the measures against an overload do not keep the agents
// from reaching the remaining witnesses. All agents use the leader at first, so they depend on
// new connections.
func TestLeaderHangsWithLimitedCPU(t *testing.T) {
	const limit = 2 // This is a multiple of the CPU time that the leader normally uses.
	witnesses := startWitnesses(t)
	leader := witnesses.WaitLeader(t)
	clusters := layout{pairs: 160, leasesPerPair: 1, firstWitness: leader.URL()}
	clusters.dialFrom = func(local string) dialFunc { return dialFromLoopback(witnesses, local) }
	c := startMembers(t, witnesses, clusters)
	prepareCPULimit(t, witnesses)(limit)
	lab.Sleep(t, leaseTTL/2)
	leader.Signal(syscall.SIGSTOP)
	defer leader.Signal(syscall.SIGCONT)
	lab.Sleep(t, 2*leaseTTL)
	c.checkNoLeaseWasLost(t)
}

// checkNoLeaseWasLost fails the test if a session has ended or a primary had to be demoted.
func (c *counters) checkNoLeaseWasLost(t *testing.T) {
	if ended, late := c.ended.Load(), c.lateRenewals.Load(); ended+late > 0 {
		t.Errorf("%d sessions have ended, and %d renewals of primaries were too late", ended, late)
	}
}

// dialFromLoopback returns a function that connects to a witness from the loopback address local,
// in the witness's own network namespace. Each simulated host thus has its own address.
func dialFromLoopback(witnesses *lab.WitnessCluster, local string) dialFunc {
	return func(ctx context.Context, _, address string) (net.Conn, error) {
		hasAddress := func(n *lab.Node) bool { return strings.HasPrefix(address, n.Host.IP()+":") }
		return witnesses.Nodes[slices.IndexFunc(witnesses.Nodes, hasAddress)].Host.DialFrom(ctx, local, address)
	}
}

// prepareCPULimit measures the CPU use of the busiest witness for one TTL. It returns a function
// that limits each witness to a multiple of that use.
func prepareCPULimit(t *testing.T, witnesses *lab.WitnessCluster) (limitCPU func(factor float64)) {
	const period = 100 * time.Millisecond // Docker, Kubernetes and systemd use this period by default.
	before := lab.Map(witnesses.Nodes, func(n *lab.Node) float64 { return n.CPUSeconds(t) })
	lab.Sleep(t, leaseTTL)
	var cores float64
	var groups []lab.Cgroup
	for i, n := range witnesses.Nodes {
		cores = max(cores, (n.CPUSeconds(t)-before[i])/leaseTTL.Seconds())
		group := lab.NewCgroup(t, "cpu")
		group.Write(t, "cgroup.procs", n.PID)
		groups = append(groups, group)
	}
	t.Logf("the busiest witness used %.3f CPU cores", cores)
	return func(factor float64) {
		for _, group := range groups {
			quota := time.Duration(factor * cores * float64(period))
			group.LimitCPU(t, max(quota, time.Millisecond), period) // The kernel accepts no smaller quota.
		}
	}
}
