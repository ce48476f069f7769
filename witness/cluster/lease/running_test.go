package lease_test

import (
	"testing"

	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster/lease"
)

// When one member shows that a fenced host is running, every lease that was held there is blocked
// until its own member has reported that it accepts no writes.
func TestRunningHostBlocksEveryLeaseOnIt(t *testing.T) {
	env := newTestEnv(t, leaseSpec("cache", "ab"), leaseSpec("orders", "ab"))
	for _, name := range []string{"cache", "orders"} {
		env.expectAcquire(name+"/a", ready, "holds")
		env.expectRenewal(name+"/a", serving, api.LeaseActionServe)
		env.expectAcquire(name+"/b", ready, "a is the primary")
	}
	env.expireSessions("orders/a")
	env.expireAndFence("cache/a")
	const blocked = "a was reported off but is running"

	env.expectAcquire("cache/a", lease.MemberReport{MayBePrimary: true}, "has no primary")
	env.expectAcquire("cache/b", ready, blocked)
	env.expectAcquire("orders/b", ready, blocked)
	env.expectPrimary("orders", "", blocked)

	env.expectAcquire("cache/a", lease.MemberReport{}, "has no primary")
	env.expectAcquire("cache/b", ready, "holds")
	env.expectAcquire("orders/b", ready, blocked)

	env.expectAcquire("orders/a", lease.MemberReport{}, "has no primary")
	env.expectAcquire("orders/b", ready, "holds")
}
