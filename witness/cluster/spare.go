package cluster

import (
	"slices"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
)

// A power-off for practice must never hit a primary. It therefore targets a spare, which is a host
// that runs only standbys. The order of the Raft log separates such a power-off from a promotion:
// before the [StartAction] entry a promotion ends the request, and after it the request blocks the
// promotion.

// RuleSpare ends a request for a spare host that is no longer a spare.
const RuleSpare = "fence.spare"

// NotSpareReason explains why a host is not a spare, or returns message.None if it is one. A host
// is not a spare if it runs a primary, a corosync node, or a member of a cluster that has no
// primary. Drills choose only spare hosts to power off, and a request with SpareOnly does not start
// if its host is no longer one.
func (s *Registry) NotSpareReason(host string) message.Message {
	for c, member := range s.MembersOnHost(host) {
		if !c.Traits().SinglePrimary || c.Primary == member || c.Primary == "" {
			return message.New("request.no-spare", "host", host, "cluster", c.Name)
		}
	}
	return message.None
}

// checkNotPoweringOff refuses to promote a member whose host is being powered off on request. The
// request was checked while the member was a standby, and can no longer be withdrawn.
func (s *Registry) checkNotPoweringOff(member, host string) *entry.Error {
	a := s.PendingPowerOff(host)
	if a != nil && slices.ContainsFunc(s.requestsWaitingFor(a.ID), func(r *Request) bool { return r.Started }) {
		return entry.Refuse("promotion.fenced", message.New("promotion.powering-off", "member", member, "host", host))
	}
	return nil
}
