package lease_test

import (
	"testing"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
)

func TestWatchdogOfAVMCountsOnlyIfAccepted(t *testing.T) {
	spec := leaseSpec("job", "ab", func(c *cluster.ClusterSpec) { c.Fencing = cluster.FencingSelf })
	env := newTestEnv(t, spec)
	configure := func(guestWatchdog string) {
		spec.GuestWatchdog = guestWatchdog
		cfg := newConfig(spec)
		cfg.Hosts[0].Hypervisor = "kvm1"
		env.MustApply(witness.Configure{Config: cfg})
	}
	configure("")
	env.expectAcquire("job/a", ready, "holds")
	env.expectRenewal("job/a", serving, api.LeaseActionServe)
	env.expectAcquire("job/b", ready, "")
	env.expectPrimary("job", "a", "guest_watchdog: assume")

	env.expireSessions("job/a")
	env.advanceTime(time.Hour)
	env.runDecisions("")
	env.expectPrimary("job", "a", "the watchdog of a does not count")

	configure(cluster.GuestWatchdogAssume)
	env.runDecisions("")
	env.expectPrimary("job", "", "")
}
