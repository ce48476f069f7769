package cluster

import (
	"slices"
	"strings"

	"quorate/witness/entry"
	"quorate/witness/kv"
	"quorate/witness/words"
)

// RuleCredential refuses a change in the name of a member that the client's credential excludes.
const RuleCredential = "member.credential"

// actingMember returns the member in whose name a key below the prefix of a cluster is changed. It
// returns "" for a change that any member or an operator may make.
func actingMember(c *Cluster, rest string, ev *kv.Event) string {
	member, isMemberKey := strings.CutPrefix(rest, "members/")
	switch {
	case rest == "leader" && ev.Type == kv.Put:
		return words.Text(ev.KV.Value)
	case rest == "leader":
		return c.Holder
	case isMemberKey && ev.Type == kv.Put:
		return words.Text([]byte(member))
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
		return entry.Refusedf(RuleCredential, "this client cannot act as member %s of %s. Its credential is for %s. "+
			"Correct `name` in its Patroni configuration, or give it the credential of that member",
			words.Short(member), c.Name, strings.Join(allowed, ", "))
	}
	// The running primary is never refused, because it could then not step down. If it calls from
	// another host, RuleHolderAddress blocks the power-off instead.
	if !c.Guarded() || isFromHolder(c, member, txn.From, ev) {
		return nil
	}
	if err := s.CheckNotOtherHost(c, member, txn.From); err != nil {
		return err
	}
	// A Patroni on the machine of a witness reaches that witness through localhost, and the other
	// witnesses from its own address.
	isLocalhost := txn.From == "127.0.0.1" || txn.From == "::1"
	if member != c.Holder || isLocalhost {
		return nil
	}
	return s.CheckNotMoved(c, member, c.HolderAddress, txn.From)
}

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

// recordHolderAddresses stores the source address of each primary that has written a key with its
// lease. It keeps the first address of an epoch, unless a configured address follows.
func (tx Tx) recordHolderAddresses(from string, evs []kv.Event) {
	for i := range evs {
		name, _ := tx.State.Bound(string(evs[i].KV.Key))
		if name == "" || evs[i].Type != kv.Put {
			continue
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

// RenewingHost returns the cluster and the host of the member whose etcd lease a client at an address
// renews. It returns nil if the lease is no member's, or if the address is that of another host.
func (s *Registry) RenewingHost(id int64, from string) (*Cluster, string) {
	lease, ok := s.KV.Lease(id)
	if !ok {
		return nil, ""
	}
	for _, key := range lease.Keys() {
		name, rest := s.Bound(key)
		c := s.Cluster(name)
		if c == nil || !c.SpeaksEtcd() {
			continue
		}
		member, isMemberKey := strings.CutPrefix(rest, "members/")
		if rest == "leader" {
			member = c.Holder
		} else if !isMemberKey {
			continue
		}
		if own := hostOf(c.Spec, member); own != "" && s.OtherHostAt(c, own, from) == "" {
			return c, own
		}
	}
	return nil, ""
}
