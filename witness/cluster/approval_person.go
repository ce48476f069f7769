package cluster

import (
	"cmp"
	"strings"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
)

// SamePerson reports whether the approver may be the author of the request. The names that the two
// gave are compared only while access control is disabled.
func (s *Registry) SamePerson(r *Request, c *Approve) bool {
	same, _ := s.comparePeople(r, c)
	return same
}

// WhySamePerson explains a refusal by [Registry.SamePerson]. The message is empty if the two names
// are explanation enough.
func (s *Registry) WhySamePerson(r *Request, c *Approve) message.Message {
	_, why := s.comparePeople(r, c)
	return why
}

func (s *Registry) comparePeople(r *Request, c *Approve) (same bool, why message.Message) {
	if r.Principal == "" && c.Principal == "" {
		return strings.EqualFold(strings.TrimSpace(r.By), strings.TrimSpace(c.By)), message.None
	}
	author := entry.Actor{Principal: cmp.Or(r.Principal, r.By), For: r.For, Accounts: r.Accounts}
	approver := entry.Actor{Principal: cmp.Or(c.Principal, c.By), For: c.For, Accounts: c.Accounts}
	return s.People.MayBeOnePerson(author, approver)
}
