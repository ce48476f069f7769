package cluster

import "github.com/quorate/quorate/witness/entry"

// ActionSelfFenced records that the watchdog of a member's host must have reset it. Its effect is
// in the Raft log only. The host is not marked as powered off, because it normally boots again.
const ActionSelfFenced = "self-fenced"

// SelfFencer is implemented by the kinds without a leader key whose members can fence themselves.
type SelfFencer interface {
	// CheckSelfFenced returns an error unless the state shows that the member has fenced itself.
	CheckSelfFenced(s *Registry, c *Cluster, member string) *entry.Error
	// RecordSelfFenced records that conclusion. c is not a copy.
	RecordSelfFenced(tx Tx, c *Cluster, member string, p *Decision)
}

func checkSelfFenced(s *Registry, c *Cluster, p *Decision, item *PlannedAction) *entry.Error {
	if c == nil || p.Request != 0 || len(p.Actions) != 1 {
		return entry.Unsafef("the Raft leader's decision is invalid. Recording a watchdog reset must be its only action")
	}
	kind, ok := c.kind.(SelfFencer)
	if !ok || c.Spec.Member(item.Member) == nil {
		return entry.Unsafef("%s has no member %q that can fence itself", c.Name, item.Member)
	}
	return kind.CheckSelfFenced(s, c, item.Member)
}
