package cluster

import (
	"cmp"
	"strings"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
)

// IsSelfApproval reports whether the approver may be the author of the request. The names that the two
// gave are compared only while access control is disabled.
func (s *Registry) IsSelfApproval(r *Request, c *Approve) bool {
	same, _ := s.comparePeople(r, c)
	return same
}

// SelfApprovalReason explains a refusal by [Registry.IsSelfApproval]. The message is empty if the two names
// are explanation enough.
func (s *Registry) SelfApprovalReason(r *Request, c *Approve) message.Message {
	_, why := s.comparePeople(r, c)
	return why
}

func (s *Registry) comparePeople(r *Request, c *Approve) (same bool, why message.Message) {
	if r.Principal == "" && c.Principal == "" {
		return strings.EqualFold(strings.TrimSpace(r.By), strings.TrimSpace(c.By)), message.None
	}
	author := entry.Actor{Principal: cmp.Or(r.Principal, r.By), OnBehalfOf: r.OnBehalfOf, Accounts: r.Accounts}
	approver := entry.Actor{Principal: cmp.Or(c.Principal, c.By), OnBehalfOf: c.OnBehalfOf, Accounts: c.Accounts}
	return s.AccessChecker.MayBeSameUser(author, approver)
}
