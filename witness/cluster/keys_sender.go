package cluster

import (
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/kv"
	"github.com/quorate/quorate/witness/message"
)

// RuleCredential refuses a change in the name of a member that the client's credential excludes.
const RuleCredential = "member.credential"

// actingMember returns the member in whose name a key below the prefix of a cluster is changed. It
// returns "" for a change that any member or an operator may make.
func actingMember(c *Cluster, rest string, ev *kv.Event) string {
	member, isMemberKey := strings.CutPrefix(rest, "members/")
	switch {
	case rest == "leader" && ev.Type == kv.Put:
		return textutil.Text(ev.KV.Value)
	case rest == "leader":
		return c.Holder
	case isMemberKey:
		return textutil.Text([]byte(member))
	}
	return ""
}

// checkSender refuses a change that the client makes in the name of another member or machine.
func (s *Registry) checkSender(c *Cluster, txn *Txn, rest string, ev *kv.Event) *entry.Error {
	member := actingMember(c, rest, ev)
	if member == "" {
		return nil
	}
	if allowed, isLimited := txn.Members[c.Name]; isLimited && !slices.Contains(allowed, member) {
		return entry.Refuse(RuleCredential, message.New("identity.other-credential",
			"member", textutil.Short(member), "cluster", c.Name, "allowed", allowed))
	}
	if rest != "leader" && ev.Type != kv.Put {
		return nil // An operator may delete the key of a member from anywhere.
	}
	// The running primary is never refused, because it could then not step down. If it calls from
	// another host, RuleHolderAddress blocks the power-off instead.
	if !c.Guarded() || isFromHolder(c, member, txn.From, ev) {
		return nil
	}
	if err := s.CheckNotOtherHost(c, member, txn.From); err != nil {
		return err
	}
	if isLocalhost(txn.From) {
		return nil
	}
	if err := s.CheckKnownAddress(c, member, txn.From); err != nil || member != c.Holder {
		return err
	}
	return s.CheckNotMoved(c, member, c.HolderAddress, txn.From)
}

// isLocalhost reports whether a call comes from the machine of the witness. A Patroni there reaches
// that witness through localhost, and the other witnesses from its own address.
func isLocalhost(address string) bool { return address == "127.0.0.1" || address == "::1" }

// isFromHolder reports whether a change comes from the process that holds the leader key.
func isFromHolder(c *Cluster, member, from string, ev *kv.Event) bool {
	if member != c.Holder {
		return false
	}
	if c.HolderAddress == "" { // The primary took the key before its cluster was configured.
		return ev.Type == kv.Put && ev.KV.Lease == c.HolderLease
	}
	return from == c.HolderAddress
}

// recordAddresses stores the source address of the members that have written keys. For a primary
// it keeps the first address of an epoch, unless a configured address follows.
func (tx Tx) recordAddresses(from string, evs []kv.Event) {
	for i := range evs {
		name, rest := tx.State.Bound(string(evs[i].KV.Key))
		if name == "" || evs[i].Type != kv.Put {
			continue
		}
		if c := tx.CopyOf(name); tx.State.RememberAddress(c, actingMember(c, rest, &evs[i]), from) {
			tx.Put(c, false)
		}
		c := tx.State.Cluster(name)
		usesHolderLease := c.Holder != "" && evs[i].KV.Lease == c.HolderLease
		if !usesHolderLease || from == c.HolderAddress {
			continue
		}
		if c.HolderAddress == "" || tx.State.SourceOf(c.HolderHost, from).IsConfigured() {
			c = tx.CopyOf(name)
			c.HolderAddress = from
			tx.Put(c, false)
		}
	}
}

// LeaseOwner returns the Patroni member to which an etcd lease belongs, and its cluster. It returns
// nil if the lease is not that of a configured member.
func (s *Registry) LeaseOwner(id int64) (*Cluster, *MemberSpec) {
	lease, ok := s.KV.Lease(id)
	if !ok {
		return nil, nil
	}
	for _, key := range lease.Keys() {
		name, rest := s.Bound(key)
		c := s.Cluster(name)
		if c == nil || !c.Traits().ClientsWriteKeys {
			continue
		}
		member, isMemberKey := strings.CutPrefix(rest, "members/")
		if rest == "leader" {
			member = c.Holder
		} else if !isMemberKey {
			continue
		}
		if spec := c.Spec.Member(member); spec != nil {
			return c, spec
		}
	}
	return nil, nil
}

// CheckRenewal refuses the renewal of a member's etcd lease by another host or by a copy. The
// argument before is the source address of the previous renewal at the same witness, or "".
//
// An unknown address is refused only if this witness has seen a configured one. A primary that
// reaches another witness through NAT must not be demoted when it fails over to that witness.
func (s *Registry) CheckRenewal(c *Cluster, member *MemberSpec, before, from string) *entry.Error {
	isRunningPrimary := c.Holder == member.Name && (c.HolderAddress == "" || c.HolderAddress == from)
	if !c.Guarded() || isRunningPrimary || isLocalhost(from) {
		return nil
	}
	if err := s.CheckNotOtherHost(c, member.Name, from); err != nil {
		return err
	}
	if !s.SourceOf(member.Host, before).IsConfigured() {
		return nil
	}
	return s.CheckNotMoved(c, member.Name, before, from)
}
