//go:build integration

package security

import (
	"context"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/witness/adminapi"
)

// TestTenantFloodsOnSlowWitnesses sends connection floods to witnesses that may use only 1.5 times
// the CPU time that their regular clients need. Completing all TLS handshakes of a flood would take
// several times more. The case "none" shows that the CPU limit alone does no harm.
func TestTenantFloodsOnSlowWitnesses(t *testing.T) {
	for _, flood := range []struct {
		attack     string
		rateFactor float64
	}{{"none", 1}, {"strangers", 1}, {"known", 3}, {"handshakes", 3}, {"addresses", 3}} {
		t.Run(flood.attack, func(t *testing.T) {
			median, longest, _ := runWithBadTenants(t, tenantScenario{
				pairs: 3, ttl: 6 * time.Second, attack: flood.attack, rateFactor: flood.rateFactor, cpuFactor: 1.5,
			})
			t.Logf("the median failover took %.1f s, and the longest %.1f s", median, longest)
		})
	}
}

// TestStarvedWitnessesFenceOnlyDeadHosts checks safety rule 10 for witnesses that get no CPU time
// for most of each second. They cannot tell whether a primary that still responds to probes has
// stopped renewing its lease, or whether its requests are stuck. They must not fence it until they
// have recovered, and the status must show that. A dead primary must be replaced without that delay.
func TestStarvedWitnessesFenceOnlyDeadHosts(t *testing.T) {
	r := startScenario(t, tenantScenario{pairs: 1, ttl: 6 * time.Second, attack: "none"})
	silent, dead := r.pairs[0], r.pairs[1]
	endStarvation := r.starveWitnesses()
	defer endStarvation()

	silent.stopLoop[0]()
	dead.kill[0]()
	lab.WaitFor(t, lab.DefaultTimeout, "a successor for the dead primary", func() bool {
		return dead.members[1].PrimarySince.Load() != 0
	})
	lab.WaitFor(t, lab.DefaultTimeout, "a decision about the silent primary", func() bool {
		return silent.poweredOff[0].Load() || r.CountInLogs(t, "was short of CPU time") > 0
	})
	if silent.poweredOff[0].Load() {
		t.Fatal("the starved witnesses powered off a host that responds to their probes")
	}
	r.waitForWitnessHealth("partial witness-cpu-starved")

	endStarvation()
	lab.WaitFor(t, lab.DefaultTimeout, "a successor for the silent primary", func() bool {
		return silent.members[1].PrimarySince.Load() != 0
	})
	if !silent.poweredOff[0].Load() {
		t.Error("the silent primary was replaced without a power-off")
	}
	r.waitForWitnessHealth("protected ready")
}

// waitForWitnessHealth waits until each witness reports the given status and cause for the witness
// cluster.
func (r *accessFixture) waitForWitnessHealth(want string) {
	r.t.Helper()
	for i := range r.httpAddrs {
		r.eventually("the witness health "+want, func() error {
			var overview adminapi.Overview
			if err := r.admin.atWitness(i).checkStatus(200, "GET", "/v1/overview", "", &overview); err != nil {
				return err
			}
			h := overview.WitnessHealth
			return lab.ErrorUnless(string(h.Status)+" "+h.Cause == want, h.Reason)
		})
	}
}

// starveWitnesses stops all witnesses for two thirds of the time, until the returned function is
// called. Each stop is shorter than the Raft heartbeat timeout.
func (r *accessFixture) starveWitnesses() (end func()) {
	signalAll := func(signal syscall.Signal) {
		for _, n := range r.Nodes {
			_ = syscall.Kill(n.PID, signal) // If a witness has exited, the test fails elsewhere.
		}
	}
	ctx, cancel := context.WithCancel(r.t.Context())
	var loop sync.WaitGroup
	loop.Go(func() {
		for retry.Sleep(ctx, 150*time.Millisecond) {
			signalAll(syscall.SIGSTOP)
			time.Sleep(300 * time.Millisecond)
			signalAll(syscall.SIGCONT)
		}
	})
	return func() {
		cancel()
		loop.Wait()
	}
}
