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

// actingMember returns the member in whose name a key of a cluster is changed. The argument rest is
// the name of the key below the cluster's prefix. It returns "" for a change that any member or an
// operator may make.
func actingMember(c *Cluster, rest string, ev *kv.Event) string {
	member, isMemberKey := strings.CutPrefix(rest, "members/")
	switch {
	case rest == "leader" && ev.Type == kv.Put:
		return textutil.ToValidUTF8(ev.KV.Value)
	case rest == "leader":
		return c.Primary
	case isMemberKey:
		return textutil.ToValidUTF8([]byte(member))
	}
	return ""
}

// checkSender refuses a change that the client makes in the name of another member or machine. The
// argument rest is the name of the key below the cluster's prefix.
//
// The client's credential must allow the member. In a cluster that uses fencing, the source address
// must also fit, so that the host that would be fenced is the one on which the member runs. The
// address must not belong to another host. It must not be unknown either, if the member has called
// from a configured address before or is the primary and has called from a different one.
func (s *Registry) checkSender(c *Cluster, txn *Txn, rest string, ev *kv.Event) *entry.Error {
	member := actingMember(c, rest, ev)
	if member == "" {
		return nil
	}
	if allowed, isLimited := txn.AllowedMembers[c.Name]; isLimited && !slices.Contains(allowed, member) {
		return entry.Refuse(RuleCredential, message.New("identity.other-credential",
			"member", textutil.TruncateName(member), "cluster", c.Name, "allowed", allowed))
	}
	if rest != "leader" && ev.Type != kv.Put {
		return nil // An operator may delete the key of a member from anywhere.
	}
	// The running primary is never refused, because it could then not step down. If it calls from
	// another host, CheckPrimaryAddress blocks the power-off instead.
	if !c.ProtectsLeaderKey() || isFromPrimary(c, member, txn.SourceAddress, ev) {
		return nil
	}
	if err := s.CheckNotOtherHost(c, member, txn.SourceAddress); err != nil {
		return err
	}
	if isLocalhost(txn.SourceAddress) {
		return nil
	}
	if err := s.CheckKnownAddress(c, member, txn.SourceAddress); err != nil || member != c.Primary {
		return err
	}
	return s.CheckAddressUnchanged(c, member, c.PrimaryAddress, txn.SourceAddress)
}

// isLocalhost reports whether a call comes from the machine of the witness. A Patroni there reaches
// that witness through localhost, and the other witnesses from its own address.
func isLocalhost(address string) bool { return address == "127.0.0.1" || address == "::1" }

// isFromPrimary reports whether a change comes from the process that holds the leader key.
func isFromPrimary(c *Cluster, member, from string, ev *kv.Event) bool {
	if member != c.Primary {
		return false
	}
	if c.PrimaryAddress == "" { // The primary took the key before its cluster was configured.
		return ev.Type == kv.Put && ev.KV.Lease == c.PrimaryLease
	}
	return from == c.PrimaryAddress
}

// recordAddresses stores the source address of the members that have written keys. For a primary
// it keeps the first address of an epoch, unless a configured address follows. The addresses are
// used to refuse writes in a member's name from another machine, and to notice a primary that does
// not run on the host that would be fenced.
func (tx Tx) recordAddresses(from string, events []kv.Event) {
	for i := range events {
		name, rest := tx.State.ClusterOfKey(string(events[i].KV.Key))
		if name == "" || events[i].Type != kv.Put {
			continue
		}
		if c := tx.CopyCluster(name); tx.State.RememberAddress(c, actingMember(c, rest, &events[i]), from) {
			tx.Put(c, false)
		}
		c := tx.State.Cluster(name)
		usesHolderLease := c.Primary != "" && events[i].KV.Lease == c.PrimaryLease
		if !usesHolderLease || from == c.PrimaryAddress {
			continue
		}
		if c.PrimaryAddress == "" || tx.State.SourceOf(c.PrimaryHost, from).IsConfigured() {
			c = tx.CopyCluster(name)
			c.PrimaryAddress = from
			tx.Put(c, false)
		}
	}
}

// LeaseOwner returns the Patroni member to which an etcd lease belongs, and its cluster. It returns
// nil if the lease is not that of a configured member. The etcd API uses it to refuse renewals by
// other clients, which could keep the lease of a failed primary alive.
func (s *Registry) LeaseOwner(id int64) (*Cluster, *MemberSpec) {
	lease, ok := s.KV.Lease(id)
	if !ok {
		return nil, nil
	}
	for _, key := range lease.Keys() {
		name, rest := s.ClusterOfKey(key)
		c := s.Cluster(name)
		if c == nil || !c.Traits().ClientsWriteKeys {
			continue
		}
		member, isMemberKey := strings.CutPrefix(rest, "members/")
		if rest == "leader" {
			member = c.Primary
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
	isRunningPrimary := c.Primary == member.Name && (c.PrimaryAddress == "" || c.PrimaryAddress == from)
	if !c.ProtectsLeaderKey() || isRunningPrimary || isLocalhost(from) {
		return nil
	}
	if err := s.CheckNotOtherHost(c, member.Name, from); err != nil {
		return err
	}
	if !s.SourceOf(member.Host, before).IsConfigured() {
		return nil
	}
	return s.CheckAddressUnchanged(c, member.Name, before, from)
}
