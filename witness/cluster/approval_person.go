package cluster

import (
	"cmp"
	"strings"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
)

// IsSelfApproval reports whether the approver may be the author of the request. The names that the
// two gave are compared only while access control is disabled.
func (s *Registry) IsSelfApproval(request *Request, cmd *Approve) bool {
	same, _ := s.compareUsers(request, cmd)
	return same
}

// SelfApprovalReason explains a refusal by [Registry.IsSelfApproval]. The message is empty if the
// two names are explanation enough.
func (s *Registry) SelfApprovalReason(request *Request, cmd *Approve) message.Message {
	_, reason := s.compareUsers(request, cmd)
	return reason
}

// compareUsers reports whether the author and the approver of a request may be the same user, and
// explains why. If neither was authenticated, it compares the names that they gave, ignoring case.
func (s *Registry) compareUsers(request *Request, cmd *Approve) (same bool, reason message.Message) {
	if request.Principal == "" && cmd.Principal == "" {
		return strings.EqualFold(strings.TrimSpace(request.By), strings.TrimSpace(cmd.By)), message.None
	}
	author := entry.Actor{
		Principal:  cmp.Or(request.Principal, request.By),
		OnBehalfOf: request.OnBehalfOf,
		Accounts:   request.Accounts,
	}
	approver := entry.Actor{
		Principal:  cmp.Or(cmd.Principal, cmd.By),
		OnBehalfOf: cmd.OnBehalfOf,
		Accounts:   cmd.Accounts,
	}
	return s.AccessChecker.MayBeSameUser(author, approver)
}
