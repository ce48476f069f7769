package lease_test

import (
	"testing"

	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster/lease"
)

// When one member shows that a fenced host is running, every lease that was held there is blocked
// until its own member has reported that it accepts no writes.
func TestRunningHostBlocksEveryLeaseOnIt(t *testing.T) {
	w := open(t, spec("cache", "ab"), spec("orders", "ab"))
	for _, name := range []string{"cache", "orders"} {
		w.asks(name+"/a", ready, "holds")
		w.renews(name+"/a", serving, api.LeaseActionServe)
		w.asks(name+"/b", ready, "a is the primary")
	}
	w.silent("orders/a")
	w.loses("cache/a")
	const blocked = "a was reported off but is running"

	w.asks("cache/a", lease.MemberReport{MayBePrimary: true}, "has no primary")
	w.asks("cache/b", ready, blocked)
	w.asks("orders/b", ready, blocked)
	w.stands("orders", "", blocked)

	w.asks("cache/a", lease.MemberReport{}, "has no primary")
	w.asks("cache/b", ready, "holds")
	w.asks("orders/b", ready, blocked)

	w.asks("orders/a", lease.MemberReport{}, "has no primary")
	w.asks("orders/b", ready, "holds")
}
