package cluster

import (
	"fmt"
	"maps"

	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/message"
)

// The name of a member is only a claim: it comes from a file that can be copied or mistyped. The
// rules in this file compare that claim with the source address of the call, so that the host that
// is fenced is the one on which the member runs. An empty address is not checked.

// OtherHostAt returns the host, other than name, from which a call with this source address comes.
// It returns "" if the address is that of the host called name, or is unknown. An address that
// belongs to no host is attributed to the first member of c whose host lists it as a NAT gateway or
// proxy.
func (s *Registry) OtherHostAt(c *Cluster, name, address string) string {
	switch s.SourceOf(name, address) {
	case host.SourceOtherHost:
		return s.HostsByAddress[address]
	case host.SourceUnknown:
		for _, m := range c.Spec.Members {
			if s.SourceOf(m.Host, address) == host.SourceNAT {
				return m.Host
			}
		}
	}
	return ""
}

// CheckNotOtherHost refuses a call in the name of a member that comes from another host.
func (s *Registry) CheckNotOtherHost(c *Cluster, member, address string) *entry.Error {
	own := hostOf(c.Spec, member)
	other := s.OtherHostAt(c, own, address)
	if own == "" || other == "" {
		return nil
	}
	return entry.Refuse(api.RuleMemberAddress, message.New("identity.other-host",
		"caller", other, "member", member, "cluster", c.Name, "host", own, "address", address))
}

// CheckAddressUnchanged refuses a call from an unknown address if the member has used another
// address, given as before, earlier. An address is unknown unless it is configured for the member's
// host, as its own or as that of a NAT gateway. The caller may be a copy of the member's machine,
// which no fence device would stop.
func (s *Registry) CheckAddressUnchanged(c *Cluster, member, before, address string) *entry.Error {
	own := hostOf(c.Spec, member)
	canCompare := before != "" && address != ""
	if !canCompare || before == address || s.SourceOf(own, address).IsConfigured() {
		return nil
	}
	return entry.Refuse(api.RuleMemberAddress, message.New("identity.moved",
		"address", address, "member", member, "cluster", c.Name, "previous", before, "host", own))
}

// CheckPrimaryAddress checks that no primary that is configured on the named host calls from
// another host. Powering the configured host off would not stop such a primary. This can only be
// the case if the primary was running before its cluster or its hosts were configured as they are
// now.
func (s *Registry) CheckPrimaryAddress(name string) (bool, health.Finding) {
	if cause := s.describeMisplacedPrimary(name); cause != message.None {
		return false, health.Finding{Rule: api.RuleMemberAddress, Verdict: health.No, Text: cause.String()}
	}
	return true, health.Finding{}
}

// describeMisplacedPrimary describes a primary that is configured on the named host but calls from
// another one. It returns message.None if there is no such primary.
func (s *Registry) describeMisplacedPrimary(name string) message.Message {
	for c, member := range s.MembersOnHost(name) {
		if c.Primary != member || !c.ProtectsLeaderKey() {
			continue
		}
		if other := s.OtherHostAt(c, name, c.PrimaryAddress); other != "" {
			return message.New("fencing.other-host",
				"host", name, "member", member, "cluster", c.Name, "address", c.PrimaryAddress,
				"actual_host", other)
		}
	}
	return message.None
}

// runningActualHost returns the host from which the failed primary of a cluster called, if that is
// not its configured host and has not been recorded as off since the failure. Otherwise it returns
// "". A primary has failed while PendingFence is set, which is from the end of its lease until it
// is known to have stopped or has returned.
func (s *Registry) runningActualHost(c *Cluster) string {
	if c.PendingFence == nil {
		return ""
	}
	actual := s.OtherHostAt(c, c.PrimaryHost, c.PrimaryAddress)
	if actual == "" {
		return ""
	}
	if h := s.Host(actual); h.IsOff() && h.FencedIndex > c.PendingFence.Index {
		return ""
	}
	return actual
}

// checkActualHostOff refuses to confirm the configured host of a primary that runs on another host.
func (s *Registry) checkActualHostOff(c *Cluster, name string) *entry.Error {
	actual := s.runningActualHost(c)
	if actual == "" || c.PrimaryHost != name {
		return nil
	}
	return entry.Refuse(api.RuleMemberAddress, message.New("confirm.other-host",
		"host", name, "cluster", c.Name, "address", c.PrimaryAddress, "actual_host", actual))
}

// adviseActualHost adds the steps that let a failover continue when the failed primary ran on
// another host than its configured one. It reports whether it added any steps.
func (w *RemediationBuilder) adviseActualHost() bool {
	c := w.Cluster
	actual := w.State.runningActualHost(c)
	if actual == "" {
		return false
	}
	w.AddIneligible(&MemberSpec{Name: c.Primary, Host: c.PrimaryHost},
		"has the wrong host in the configuration. Its real host is "+actual)
	w.AddStep(fmt.Sprintf("the failed primary ran on host %s, but the configuration says host %s. Power off %s:",
		actual, c.PrimaryHost, actual), "",
		"witnessctl fence off "+actual+" --reason 'it runs the failed primary'")
	w.AddStep(fmt.Sprintf("the failover also needs a confirmation for host %s. Verify that no primary runs there, "+
		"and only then run:", c.PrimaryHost), "",
		"witnessctl fence confirm-off "+c.PrimaryHost+" --reason 'verified that it runs no primary'")
	return true
}

// CheckKnownAddress refuses a call from an unknown address if the member has called from a
// configured address before. Patroni and corosync report nothing else that identifies a machine.
func (s *Registry) CheckKnownAddress(c *Cluster, member, address string) *entry.Error {
	before := c.MemberAddresses[member]
	if !s.SourceOf(hostOf(c.Spec, member), before).IsConfigured() {
		return nil
	}
	return s.CheckAddressUnchanged(c, member, before, address)
}

// RememberAddress records in a copied cluster that a member has called from a configured address,
// and reports whether that changed the cluster. [Registry.CheckKnownAddress] then refuses calls in
// the member's name from unknown addresses.
func (s *Registry) RememberAddress(c *Cluster, member, address string) bool {
	own := hostOf(c.Spec, member)
	alreadyKnown := c.MemberAddresses[member] == address
	if own == "" || alreadyKnown || !s.SourceOf(own, address).IsConfigured() {
		return false
	}
	addresses := map[string]string{}
	maps.Copy(addresses, c.MemberAddresses)
	maps.DeleteFunc(addresses, func(name, _ string) bool { return c.Spec.Member(name) == nil })
	addresses[member] = address
	c.MemberAddresses = addresses
	return true
}
