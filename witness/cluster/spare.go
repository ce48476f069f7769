package cluster

import (
	"slices"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
)

// A power-off for practice must never hit a holder. The log keeps the two apart: until the entry [Begin] a grant ends the order, and
// from then on the order refuses a grant.

// RuleSpare ends an order for a spare that is none any more.
const RuleSpare = "fence.spare"

// NotSpareReason says what a host holds, or may hold; "" if surely nothing.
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
	if a != nil && slices.ContainsFunc(s.waitingFor(a.ID), func(r *Request) bool { return r.Started }) {
		return entry.Refuse("promotion.fenced", message.New("promotion.powering-off", "member", member, "host", host))
	}
	return nil
}
