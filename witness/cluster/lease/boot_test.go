package lease_test

import (
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
)

// A shared host is powered on only if every lease on it starts read-only and has a new primary.
func TestPowerOnOfASharedHost(t *testing.T) {
	for _, secondStartsReadOnly := range []bool{true, false} {
		env := newTestEnv(t, leaseSpec("one", "ab"), leaseSpec("two", "ab"))
		for name, readOnly := range map[string]bool{"one": true, "two": secondStartsReadOnly} {
			report := serving
			report.StartsReadOnly = readOnly
			env.expectAcquire(name+"/a", ready, "holds")
			env.expectRenewal(name+"/a", report, api.LeaseActionServe)
			env.expectAcquire(name+"/b", ready, "")
		}
		env.expireSessions("one/a", "two/a")
		env.runDecisions(cluster.OutcomeConfirmed)
		for _, member := range []string{"one/b", "two/b"} {
			env.expectAcquire(member, ready, "holds")
			env.advanceTime(6 * time.Second)
			env.runDecisions(cluster.OutcomeConfirmed)
			must.Equal(t, env.State().Host("a").Fenced, true, "before", member, "accepts writes")
			env.expectRenewal(member, serving, api.LeaseActionServe)
		}
		env.runDecisions(cluster.OutcomeConfirmed)
		must.Equal(t, env.State().Host("a").Fenced, !secondStartsReadOnly)
	}
}
