//go:build integration

package tickets

import (
	"context"
	"syscall"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/pairs"
)

// runStep runs the action, waits until the service runs on one of the candidates, and returns that
// node. It logs how long this took.
func (r *testEnv) runStep(t *testing.T, what string, action func(), candidates ...*node) *node {
	t.Helper()
	began := time.Now()
	action()
	n := r.waitForService(t, candidates...)
	// The wait includes ten writes, which take one second.
	t.Logf("%s: on %s after %.1f s", what, n.Name, time.Since(began).Seconds()-1)
	return n
}

// splitCluster cuts the corosync link between two nodes, and waits until the other node has quorum
// alone and tries to start the service. It then waits for one lease TTL, and checks that the
// service has run only on the lease holder.
func (r *testEnv) splitCluster(t *testing.T, holder, other *node) {
	r.Lab.Cut(t, holder.Host, other.Host)
	other.waitForOutput(t, "crm_mon -1", "partition with quorum", "Starting "+other.Name)
	lab.Sleep(t, 10*time.Second)
	r.waitForService(t, holder)
}

// TestTwoNodeCluster checks that the service runs only once when both nodes have quorum, and that
// the survivor of a power loss takes over.
func TestTwoNodeCluster(t *testing.T) {
	t.Parallel()
	r, first := newTestEnv(t, envOptions{sites: []int{2}})
	second := r.otherNodes(first)[0]
	r.waitReady(t, second)
	r.splitCluster(t, first, second)
	r.runStep(t, "power loss while split", func() { r.cutPower(t, first) }, second)
}

// TestResourceAgent checks that the OCF resource agent passes ClusterLabs' ocf-tester, with a real
// witness-agent behind it.
func TestResourceAgent(t *testing.T) {
	t.Parallel()
	if !pairs.IsFullRun() {
		t.Skip("part of `make integration RUN=pairs`")
	}
	r, n := newTestEnv(t, envOptions{sites: []int{1}, selfFencing: true})
	n.runScript(t, "crm_resource --resource shop --meta --set-parameter target-role --parameter-value Stopped; "+
		"crm_resource --wait")
	lab.Wait(t, lab.DefaultTimeout, "a cluster without a primary", func(ctx context.Context) error {
		var body struct{ Cluster lab.ClusterStatus }
		err := r.Get(ctx, "/v1/clusters/shop?consistent=true", &body)
		if err != nil {
			return err
		}
		return lab.ErrorUnless(body.Cluster.Primary == "", body)
	})
	n.waitForOutput(t,
		"ocf-tester -n tested -o lease=shop -o state_dir=/run/agent /usr/lib/ocf/resource.d/quorate/lease",
		"passed all tests")
	n.waitForOutput(t, "crm_resource --validate --class ocf --provider quorate --agent lease 2>&1; true", "returned 6",
		"Set it to the name of the lease")
}

// TestTwoNodeClusterFailures covers the remaining failures in the table of
// docs/guides/pacemaker-tickets.md. It runs only with `make integration RUN=pairs`.
func TestTwoNodeClusterFailures(t *testing.T) {
	t.Parallel()
	if !pairs.IsFullRun() {
		t.Skip("the whole table is part of `make integration RUN=pairs`")
	}
	cutOff := func(prepare string) func(*testing.T, *testEnv, *node, *node) {
		return func(t *testing.T, r *testEnv, first, second *node) {
			first.runScript(t, prepare)
			r.runStep(t, "cut from all", func() { r.Lab.Isolate(t, first.Host) }, second)
		}
	}
	for name, c := range map[string]struct {
		envOptions
		play func(t *testing.T, r *testEnv, first, second *node)
	}{
		"moves and heals": {envOptions{}, func(t *testing.T, r *testEnv, first, second *node) {
			r.runStep(t, "standby", func() { first.runScript(t, "crm_standby -v on") }, second)
			first.runScript(t, "crm_standby -v off")
			r.waitReady(t, first)
			writer := second.runScript(t, "cat /run/writer")
			r.splitCluster(t, second, first)
			r.Lab.Heal(t, first.Host)
			first.waitForOutput(t, "crm_mon -1", "Online: [ n1 n2 ]")
			first.waitForOutput(t, "crm_resource --wait")
			r.waitForService(t, second)
			if second.runScript(t, "cat /run/writer") != writer {
				t.Error("the end of the split has restarted the service")
			}
			r.runStep(t, "power loss", func() { r.cutPower(t, second) }, first)
		}},
		"switchover": {envOptions{}, func(t *testing.T, r *testEnv, _, second *node) {
			r.runStep(t, "switchover", func() { r.Ctl(t, "switchover", "shop", "--by", "anna", "--reason", "a drill") },
				second)
		}},
		"cut, by time":    {envOptions{selfFencing: true}, cutOff("true")},
		"cut, stop fails": {envOptions{}, cutOff("touch /run/stuck")},
		"split with stonith": {envOptions{stonith: true}, func(t *testing.T, r *testEnv, first, second *node) {
			cut := time.Now()
			r.Lab.Cut(t, first.Host, second.Host)
			second.BMC.WaitOff(t, lab.DefaultTimeout, cut)
			r.waitForService(t, first)
		}},
		"power loss with stonith": {envOptions{stonith: true}, func(t *testing.T, r *testEnv, first, second *node) {
			r.runStep(t, "power loss", func() { r.cutPower(t, first) }, second)
		}},
		"agent stopped": {envOptions{selfFencing: true}, func(t *testing.T, r *testEnv, first, second *node) {
			r.runStep(t, "agent stopped", func() { pairs.SignalAgent(t, first.Host, syscall.SIGSTOP) }, second)
		}},
		// The agent must not release the lease.
		"agent ends, not managed": {envOptions{}, func(t *testing.T, r *testEnv, first, second *node) {
			first.runScript(t, "crm_resource --resource svc --meta --set-parameter is-managed --parameter-value "+
				"false; crm_resource --wait")
			r.Lab.Cut(t, first.Host, second.Host)
			second.runScript(t, "crm_resource --resource svc --meta --set-parameter is-managed --parameter-value true")
			r.runStep(t, "agent ends", func() { pairs.SignalAgent(t, first.Host, syscall.SIGTERM) }, second)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c.sites = []int{2}
			r, first := newTestEnv(t, c.envOptions)
			r.waitReady(t, r.otherNodes(first)[0])
			c.play(t, r, first, r.otherNodes(first)[0])
		})
	}
}
