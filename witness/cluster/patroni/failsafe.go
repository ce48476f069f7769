package patroni

import (
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/patroni/eligibility"
	"github.com/quorate/quorate/witness/kv"
)

// In failsafe_mode, a primary keeps running after its lease has expired, if all members in its own
// copy of /failsafe accept its calls. A primary that misses the response to its write of that key
// keeps its old copy (write_failsafe in Patroni 3.0.2). It then never calls a member that it has just
// added, although that member finds itself in the key and asks to be promoted.

// applyFailsafeKey suspends the evidence that depends on the primary's copy of /failsafe.
func applyFailsafeKey(tx cluster.Tx, name string, ev *kv.Event) {
	c := tx.CopyCluster(name)
	mayAddMembers := !onlyRemovesMembers(ev)
	// After the leader key is deleted, Watchdog is nil, but a successor may still rely on the watchdog.
	if mayAddMembers || StateOf(c).Watchdog != nil {
		resetWatchdog(c)
	}
	if mayAddMembers {
		suspendAssumption(tx, c)
	}
	tx.Put(c, true)
}

// onlyRemovesMembers reports whether a change of /failsafe removes a member and adds none. It is false
// for a repeated write, which shows that the primary still has its old copy.
func onlyRemovesMembers(ev *kv.Event) bool {
	var old, next eligibility.Cluster
	if ev.Prev != nil {
		old.SetKey("failsafe", ev.Prev.Value)
	}
	next.SetKey("failsafe", ev.KV.Value)
	for member := range next.Failsafe {
		if !old.Failsafe[member] {
			return false
		}
	}
	return len(next.Failsafe) < len(old.Failsafe)
}

// suspendAssumption prevents a failover on lease expiry alone, until the primary has confirmed this
// change by a later renewal. A primary whose leader key is already deleted cannot do that, so
// lease expiry no longer counts as evidence for it. The cluster must come from Tx.CopyCluster.
func suspendAssumption(tx cluster.Tx, c *cluster.Cluster) {
	editState(c).DemotionChange = &UnconfirmedChange{Index: tx.Entry.Index, Since: tx.State.Now}
	if former := c.FormerPrimaryAwaitingSuccessor(); former != nil {
		next := *former.Succession
		next.AssumedAt = 0
		c.EditFormerPrimary(former.Host, func(f *cluster.FormerPrimary) { f.Succession = &next })
	}
}
