package cluster

import "github.com/quorate/quorate/witness/entry"

// ActionSelfFenced records that the watchdog of a member's host must have reset it. Its effect is
// in the Raft log only. The host is not marked as powered off, because it normally boots again.
const ActionSelfFenced = "self-fenced"

// SelfFencer is implemented by the kinds without a leader key whose members can fence themselves.
type SelfFencer interface {
	// CheckSelfFenced returns an error unless the state shows that the member has fenced itself.
	CheckSelfFenced(s *Registry, c *Cluster, member string) *entry.Error
	// RecordSelfFenced records that the member has fenced itself. It must copy c to change it.
	RecordSelfFenced(tx Tx, c *Cluster, member string, p *Decision)
}

// checkSelfFenced refuses a decision to record a watchdog reset, unless that is the only action of
// an automatic decision and the cluster's kind finds evidence for it in the state.
func checkSelfFenced(s *Registry, c *Cluster, decision *Decision, planned *PlannedAction) *entry.Error {
	if c == nil || decision.Request != 0 || len(decision.Actions) != 1 {
		return entry.Unsafef("internal error: the Raft leader made an invalid decision about a watchdog reset. " +
			"Report this as a bug")
	}
	kind, ok := c.kind.(SelfFencer)
	if !ok {
		return entry.Unsafef("the watchdog reset of member %q was not accepted as fencing. Cluster %s is of a kind "+
			"that does not support this. If this repeats, report it as a bug", planned.Member, c.Name)
	}
	if c.Spec.Member(planned.Member) == nil {
		return entry.Unsafef("the watchdog reset of %q was not accepted as fencing. That node is not a member of "+
			"cluster %s. If this repeats, report it as a bug",
			planned.Member, c.Name)
	}
	return kind.CheckSelfFenced(s, c, planned.Member)
}
