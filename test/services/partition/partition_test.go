//go:build integration

package partition

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/probe"
	"github.com/quorate/quorate/witness/recovery/drill"
)

// TestNetworkDrills runs its scenarios in order on one cluster. db1 is the primary until the
// failover, and the last scenario leaves no witness running.
func TestNetworkDrills(t *testing.T) {
	r := newTestEnv(t)
	t.Run("production is refused", r.testProductionIsRefused)
	t.Run("a host must opt in", r.testOptIn)
	t.Run("delay", r.testDelay)
	t.Run("a delay ends with the agent", r.testDelayFailsOpen)
	t.Run("abort", r.testAbort)
	if lab.IsFullRun() {
		t.Run("a replica's site", r.testReplicaPartition)
		t.Run("a removed partition fails", r.testRemovedPartition)
	}
	if t.Run("failover", r.testFailover) {
		t.Run("all witnesses and the agent are killed", r.testKernelEndsPartition)
	}
}

// testProductionIsRefused adds a production service that depends on the cluster only indirectly.
func (r *testEnv) testProductionIsRefused(t *testing.T) {
	const shop = "services: [{name: shop, tier: test, depends_on: [service:staging]}]"
	output, code := r.CtlWithInput(t, shop, "apply", "-f", "-", "--by", "anna", "--reason", "test")
	must.Equal(t, code != 0, true, output)
	must.Contain(t, output, `"cut-primary"`, `"cut-site2"`, `"slow"`, "are at risk: shop.")
}

func (r *testEnv) testOptIn(t *testing.T) {
	r.startAgent(r.db1, false)
	defer r.startAgent(r.db1, true)
	r.expectResult(t, r.startDrill(t, "cut-primary"), drill.Failed, "on db1, network drills are not allowed")
	must.Equal(t, hasFaultRules(t, r.db1), false)
}

// testDelay checks that the traffic of the cluster is delayed, and the traffic of clients is not.
func (r *testEnv) testDelay(t *testing.T) {
	expectPath(t, r.db2.Host, r.db1.Host.IP(), pathNormal)
	id := r.startDrill(t, "slow")
	must.Contain(t, r.waitForStep(t, id, "begin:db1"), "now gets a reply from", "db2 (", "a witness (")
	expectPath(t, r.db2.Host, r.db1.Host.IP(), pathDelayed)
	expectPath(t, r.Nodes[0].Host, r.db1.Host.IP(), pathDelayed)
	expectPath(t, r.Client, r.db1.Host.IP(), pathNormal)
	expectPath(t, r.db2.Host, r.Nodes[0].Host.IP(), pathNormal)
	must.Contain(t, r.waitForStep(t, id, "end:db1"), "The agent delayed")
	r.expectResult(t, id, drill.Passed)
	expectPath(t, r.db2.Host, r.db1.Host.IP(), pathNormal)
	must.Equal(t, hasFaultRules(t, r.db1), false)
}

// testDelayFailsOpen kills the agent during a delay of one hour.
func (r *testEnv) testDelayFailsOpen(t *testing.T) {
	id := r.startDrill(t, "slow-long")
	r.waitForStep(t, id, "begin:db1")
	expectPath(t, r.db2.Host, r.db1.Host.IP(), pathDelayed)
	r.killAgent(r.db1)
	expectPath(t, r.db2.Host, r.db1.Host.IP(), pathNormal)
	must.Equal(t, hasFaultRules(t, r.db1), true)
	r.startAgent(r.db1, true)
	r.Ctl(t, "drill", "abort", "--reason", "enough")
	r.expectResult(t, id, drill.Aborted, "enough")
	must.Equal(t, hasFaultRules(t, r.db1), false)
}

// testAbort checks which traffic a partition of one hour affects, and that an abort reaches the
// isolated agent.
func (r *testEnv) testAbort(t *testing.T) {
	id := r.startDrill(t, "cut-site2-long")
	must.Contain(t, r.waitForStep(t, id, "observe:demo"), "lost contact with pg2")
	expectPath(t, r.db1.Host, r.db2.Host.IP(), pathCut)
	expectPath(t, r.db2.Host, r.Nodes[0].Host.IP(), pathCut)
	expectPath(t, r.Client, r.db2.Host.IP(), pathNormal)
	expectPath(t, r.db1.Host, r.Nodes[1].Host.IP(), pathNormal)
	expectPath(t, r.Nodes[0].Host, r.Nodes[1].Host.IP(), pathNormal)
	r.Ctl(t, "drill", "abort", "--reason", "enough")
	r.expectResult(t, id, drill.Aborted, "enough")
	expectPath(t, r.db1.Host, r.db2.Host.IP(), pathNormal)
	r.db.WaitHealthy(t)
}

func (r *testEnv) testReplicaPartition(t *testing.T) {
	must.Equal(t, r.expectResult(t, r.startDrill(t, "cut-site2"), drill.Passed).Subject, "site2")
}

// testRemovedPartition deletes the rules during the drill, as a reload of the firewall would.
func (r *testEnv) testRemovedPartition(t *testing.T) {
	id := r.startDrill(t, "cut-site2")
	r.waitForStep(t, id, "observe:demo")
	r.db2.Host.Run(t, "nft", "flush", "ruleset")
	r.expectResult(t, id, drill.Failed, "program deleted the drill's nftables table")
}

// testFailover isolates the primary. The witnesses must fence it, promote the replica and power the
// host on again. The test only boots that host.
func (r *testEnv) testFailover(t *testing.T) {
	writers := &probe.SplitBrainProbe{Targets: r.db.ProbeTargets(), Interval: 100 * time.Millisecond}
	stopWriters := must.Run(t, writers.Run)
	began, bmc := time.Now(), r.bmcs[r.db1.Name]
	id := r.startDrill(t, "cut-primary")
	r.waitForStep(t, id, "begin:db1")
	bmc.WaitOff(t, lab.DefaultTimeout, began)
	r.db1.Host.Run(t, "nft", "flush", "ruleset") // A real host loses its rules with its power.
	must.Contain(t, r.waitForStep(t, id, "observe:demo"), "failed over from pg1 to pg2")
	lab.WaitFor(t, lab.DefaultTimeout, "the power-on", func() bool { return bmc.Power(t) == "On" })
	r.db.Start(r.root, r.db1)
	r.startAgent(r.db1, true)

	result := r.expectResult(t, id, drill.Passed)
	stopWriters()
	must.Equal(t, result.Measured, true)
	must.Equal(t, len(writers.Accepted()) > 0, true)
	must.Equal(t, fmt.Sprint(probe.Conflicts(writers.Accepted())), "[]")
	r.db.WaitHealthy(t)
	must.Equal(t, lab.WaitValue(t, lab.DefaultTimeout, "a leader", r.db.Leader), r.db2)

	keys := lab.WriteFile(t, r.Lab.DataDir(), "keys.json", r.Ctl(t, "audit", "keys", "-o", "json"))
	report := r.Ctl(t, "report", fmt.Sprint(id))
	lab.WriteFile(t, r.Lab.LogDir(), "partition.html", report)
	must.Contain(t, report, "PASSED", "partition (db1)", "failed over from pg1 to pg2", "within the objective")
	r.ExpectCtl(t, 0, "Verified: the report is signed by w", report, "audit", "verify", "-", "--keys", keys)
	t.Log("\n" + r.Ctl(t, "execution", "show", fmt.Sprint(id)) + r.Ctl(t, "cluster", "history", "demo"))
}

// testKernelEndsPartition kills everything that could remove a partition. The peer also has an IPv6
// address, which the partition must cover.
func (r *testEnv) testKernelEndsPartition(t *testing.T) {
	const peerIPv6 = "fd77::22"
	r.db1.Host.Run(t, "ip", "addr", "add", "fd77::21/64", "dev", "eth0", "nodad")
	r.db2.Host.Run(t, "ip", "addr", "add", peerIPv6+"/64", "dev", "eth0", "nodad")
	const peerHost = "hosts: [{name: db2, site: site2, addresses: [%s, %q], fence: [{level: 1, device: bmc-db2}]}]"
	r.Apply(t, fmt.Sprintf(peerHost, r.db2.Host.IP(), peerIPv6))
	peers := []string{r.db2.Host.IP(), peerIPv6}
	waitForNormalPaths := func() {
		for _, ip := range peers {
			lab.Wait(t, lab.DefaultTimeout, "a normal path to "+ip, func(context.Context) error {
				state := describePath(t, r.db1.Host, ip)
				return lab.ErrorUnless(state == pathNormal, state)
			})
		}
	}
	waitForNormalPaths()

	r.waitForStep(t, r.startDrill(t, "cut-site1"), "begin:db1")
	r.Kill()
	r.killAgent(r.db1)
	r.killAgent(r.db2)
	for _, ip := range peers {
		expectPath(t, r.db1.Host, ip, pathCut)
	}
	waitForNormalPaths()
	must.Equal(t, hasFaultRules(t, r.db1), true, "the kernel ends the partition, and no program deletes the table")
}
