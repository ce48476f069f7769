//go:build integration

package tickets

import (
	"cmp"
	"context"
	"syscall"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/pairs"
)

// step does something, waits until the service runs on one of some nodes, and logs how long that took.
func (r *rig) step(t *testing.T, what string, do func(), on ...*node) *node {
	t.Helper()
	began := time.Now()
	do()
	n := r.waitRuns(t, on...)
	t.Logf("%s: on %s after %.1f s", what, n.Name, time.Since(began).Seconds()-1) // its ten writes
	return n
}

// split cuts the ring, and waits until the other node believes that it is alone, and for a lease's time more.
func (r *rig) split(t *testing.T, holder, other *node) {
	r.Lab.Cut(t, holder.Host, other.Host)
	other.waitSays(t, "crm_mon -1", "partition with quorum", "Starting "+other.Name)
	lab.Sleep(t, 10*time.Second)
	r.waitRuns(t, holder)
}

// TestPair: two nodes that both have quorum run the service once, and the survivor of a power loss runs it.
func TestPair(t *testing.T) {
	t.Parallel()
	r, first := open(t, variant{sites: []int{2}})
	second := r.others(first)[0]
	r.waitReady(t, second)
	r.split(t, first, second)
	r.step(t, "power loss while split", func() { r.powerLoss(t, first) }, second)
}

// TestResourceAgent: ocf-tester of ClusterLabs passes, with a real agent behind it.
func TestResourceAgent(t *testing.T) {
	t.Parallel()
	if !pairs.IsFullRun() {
		t.Skip("part of `make integration RUN=pairs`")
	}
	r, n := open(t, variant{sites: []int{1}, self: true})
	n.sh(t, "crm_resource --resource shop --meta --set-parameter target-role --parameter-value Stopped; crm_resource --wait")
	lab.Wait(t, lab.DefaultTimeout, "a cluster without a primary", func(ctx context.Context) error {
		var body struct{ Cluster lab.ClusterStatus }
		err := r.Get(ctx, "/v1/clusters/shop?consistent=true", &body)
		return cmp.Or(err, lab.ErrorUnless(body.Cluster.Primary == "", body))
	})
	n.waitSays(t, "ocf-tester -n tested -o lease=shop -o state_dir=/run/agent /usr/lib/ocf/resource.d/quorate/lease", "passed all tests")
	n.waitSays(t, "crm_resource --validate --class ocf --provider quorate --agent lease 2>&1; true", "returned 6", "Set it to the name of the lease")
}

// TestPairCases are the other rows of the page's table, with `make integration RUN=pairs`.
func TestPairCases(t *testing.T) {
	t.Parallel()
	if !pairs.IsFullRun() {
		t.Skip("the whole table is part of `make integration RUN=pairs`")
	}
	cutOff := func(prepare string) func(*testing.T, *rig, *node, *node) {
		return func(t *testing.T, r *rig, first, second *node) {
			first.sh(t, prepare)
			r.step(t, "cut from all", func() { r.Lab.Isolate(t, first.Host) }, second)
		}
	}
	for name, c := range map[string]struct {
		variant
		play func(t *testing.T, r *rig, first, second *node)
	}{
		"moves and heals": {variant{}, func(t *testing.T, r *rig, first, second *node) {
			r.step(t, "standby", func() { first.sh(t, "crm_standby -v on") }, second)
			first.sh(t, "crm_standby -v off")
			r.waitReady(t, first)
			writer := second.sh(t, "cat /run/writer")
			r.split(t, second, first)
			r.Lab.Heal(t, first.Host)
			first.waitSays(t, "crm_mon -1", "Online: [ n1 n2 ]")
			first.waitSays(t, "crm_resource --wait")
			if r.waitRuns(t, second); second.sh(t, "cat /run/writer") != writer {
				t.Error("the end of the split has restarted the service")
			}
			r.step(t, "power loss", func() { r.powerLoss(t, second) }, first)
		}},
		"switchover": {variant{}, func(t *testing.T, r *rig, _, second *node) {
			r.step(t, "switchover", func() { r.Ctl(t, "switchover", "shop", "--by", "anna", "--reason", "a drill") }, second)
		}},
		"cut, by time":    {variant{self: true}, cutOff("true")},
		"cut, stop fails": {variant{}, cutOff("touch /run/stuck")},
		"split with stonith": {variant{stonith: true}, func(t *testing.T, r *rig, first, second *node) {
			cut := time.Now()
			r.Lab.Cut(t, first.Host, second.Host)
			second.BMC.WaitOff(t, lab.DefaultTimeout, cut)
			r.waitRuns(t, first)
		}},
		"power loss with stonith": {variant{stonith: true}, func(t *testing.T, r *rig, first, second *node) {
			r.step(t, "power loss", func() { r.powerLoss(t, first) }, second)
		}},
		"agent stopped": {variant{self: true}, func(t *testing.T, r *rig, first, second *node) {
			r.step(t, "agent stopped", func() { pairs.SignalAgent(t, first.Host, syscall.SIGSTOP) }, second)
		}},
		"agent ends, not managed": {variant{}, func(t *testing.T, r *rig, first, second *node) { // it must not release
			first.sh(t, "crm_resource --resource svc --meta --set-parameter is-managed --parameter-value false; crm_resource --wait")
			r.Lab.Cut(t, first.Host, second.Host)
			second.sh(t, "crm_resource --resource svc --meta --set-parameter is-managed --parameter-value true")
			r.step(t, "agent ends", func() { pairs.SignalAgent(t, first.Host, syscall.SIGTERM) }, second)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c.sites = []int{2}
			r, first := open(t, c.variant)
			r.waitReady(t, r.others(first)[0])
			c.play(t, r, first, r.others(first)[0])
		})
	}
}
