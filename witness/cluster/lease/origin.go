package lease

import (
	"net/netip"
	"slices"
	"time"

	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/message"
)

// A session is a secret in a file, so a copy of the machine knows it too. The rules in this file
// bind each session to the origin of the call that began it. Without them, a copy could renew the
// lease alongside the original, or release it while the original still accepts writes.

// Origin identifies the sender of a call. A field is empty if it is not known.
type Origin struct {
	// Address is the source address that the witness saw. See [Said.SetAddress].
	Address string `json:"address,omitempty"`
	// Machine and Boot are the caller's own statements. See [Call].
	Machine string `json:"machine,omitempty"`
	Boot    string `json:"boot,omitempty"`
	// Configured reports, for the origin of a session, that Address was configured for the member's
	// host at that time. The session then survives a change of the host's addresses.
	Configured bool `json:"configured,omitempty"`
}

// RebootClaim is what is known about a claim that the holder's machine has rebooted.
type RebootClaim string

const (
	// RebootClaimed means that a release has come from another boot of the holder's machine, and
	// that the original boot has not called since.
	RebootClaimed RebootClaim = "claimed"
	// RebootRefuted means that the original boot has called after such a release. The release came
	// from a copy, so no release from another boot is accepted in this epoch.
	RebootRefuted RebootClaim = "refuted"
)

// Conflict is the latest call that was refused because of its origin.
type Conflict struct {
	At   entry.Time      `json:"at"`
	Text message.Message `json:"text"`
}

// ConflictRefreshInterval is how often a conflict that continues is written to the Raft log again.
const ConflictRefreshInterval = time.Minute

// SetAddress sets the address of the call's origin from its source address and the addresses that
// the caller reports for its own network interfaces. The reported addresses matter in two cases:
//
//   - A machine with several addresses may use any of them, such as a virtual IP. If no NAT is in
//     between, the call counts as coming from the address under which the member is known.
//   - Behind NAT, a machine that has the address of another member's host counts as that host.
func (m *MemberUpdate) SetAddress(s *cluster.Registry, source string, local []string) {
	m.Origin.Address = source
	c, err := m.FindCluster(s)
	if err != nil {
		return
	}
	name := c.Spec.Member(m.Member).Host
	if kind := s.SourceOf(name, source); kind == host.SourceOwn || kind == host.SourceOtherHost {
		return
	}
	parsed, _ := netip.ParseAddr(source)
	isDirect := slices.Contains(local, source) || parsed.IsLoopback()
	last := StateOf(c).Replica(m.Member).Origin
	known := last.Address
	isOtherMachine := last.Machine != "" && last.Machine != m.Origin.Machine
	own := slices.IndexFunc(local, func(address string) bool { return s.HostsByAddress[address] == name })
	other := slices.IndexFunc(local, func(address string) bool { return c.Spec.MemberOn(s.HostsByAddress[address]) != nil })
	switch {
	case own < 0 && other >= 0:
		m.Origin.Address = local[other]
	case !isDirect, isOtherMachine: // A copy may still have the static address of its original.
	case slices.Contains(local, known):
		m.Origin.Address = known
	case own >= 0:
		m.Origin.Address = local[own]
	}
}

// sessionOrigin returns the origin to which the session of a call is bound. It returns false if the
// session is neither the member's current one nor holds the lease.
func (m *MemberUpdate) sessionOrigin(c *cluster.Cluster) (Origin, bool) {
	if m.holds(c) {
		return StateOf(c).PrimaryOrigin, true
	}
	own := StateOf(c).Replica(m.Member)
	return own.Origin, own.Session == m.Session
}

// CheckOrigin refuses a call that may not come from the machine that runs the member. A refused
// call must not renew the session.
func (m *MemberUpdate) CheckOrigin(s *cluster.Registry, c *cluster.Cluster, now entry.Time) *entry.Error {
	bound, isBound := m.sessionOrigin(c)
	switch {
	case !isBound && m.Release:
		return nil // The release changes nothing.
	case !isBound:
		return m.checkNewSession(s, c)
	case !m.isSameMachine(s, c, bound):
		return m.refuseCopy(bound)
	case m.isSameBoot(bound):
		return nil
	case !m.Release:
		return m.refuseCopy(bound)
	}
	return m.checkReleaseAfterReboot(s, c, now)
}

// checkNewSession refuses a session that would make the witnesses fence the wrong host.
func (m *MemberUpdate) checkNewSession(s *cluster.Registry, c *cluster.Cluster) *entry.Error {
	err := s.CheckNotOtherHost(c, m.Member, m.Origin.Address)
	if err == nil {
		err = s.CheckAddressUnchanged(c, m.Member, StateOf(c).Replica(m.Member).Origin.Address, m.Origin.Address)
	}
	if err != nil {
		err.Code = entry.CodeForbidden // The caller may reach another witness from another address.
	}
	return err
}

// isSameMachine reports whether a call comes from the host and the machine of its session.
func (m *MemberUpdate) isSameMachine(s *cluster.Registry, c *cluster.Cluster, bound Origin) bool {
	name := c.Spec.Member(m.Member).Host
	renumbered := bound.Configured && s.SourceOf(name, m.Origin.Address).IsConfigured()
	sameHost := renumbered || s.SameHost(name, bound.Address, m.Origin.Address)
	return sameHost && bound.Machine == m.Origin.Machine
}

// needsRebinding reports whether a call comes from a configured address, while its session is
// recorded with an address that was or is not configured.
func (m *MemberUpdate) needsRebinding(s *cluster.Registry, c *cluster.Cluster) bool {
	name := c.Spec.Member(m.Member).Host
	bound, _ := m.sessionOrigin(c)
	isUpToDate := bound.Configured && s.SourceOf(name, bound.Address).IsConfigured()
	return !isUpToDate && s.SourceOf(name, m.Origin.Address).IsConfigured() && m.IsFromSessionOrigin(s, c)
}

// isSameBoot reports whether a call comes from the boot that began its session.
func (m *MemberUpdate) isSameBoot(bound Origin) bool { return bound.Boot == m.Origin.Boot }

// refuseCopy uses [RuleEnded], on which every client stops its service and abandons the session.
func (m *MemberUpdate) refuseCopy(bound Origin) *entry.Error {
	onlyAddressDiffers := bound.Machine == m.Origin.Machine && bound.Address != m.Origin.Address
	err := entry.Refuse(api.RuleLeaseEnded, message.New("identity.copied-session",
		"address", m.Origin.Address, "member", m.Member, "cluster", m.Lease, "previous", bound.Address,
		"only_address", onlyAddressDiffers))
	err.Code = entry.CodeForbidden
	return err
}

// checkReleaseAfterReboot judges a release from another boot of what seems to be the same machine.
// A copy behind the same NAT gateway can look exactly like that. The release therefore counts only
// when the original would have stopped by itself, and only if the original has not called since.
func (m *MemberUpdate) checkReleaseAfterReboot(s *cluster.Registry, c *cluster.Cluster, now entry.Time) *entry.Error {
	if m.holds(c) && StateOf(c).RebootClaim == RebootRefuted {
		return m.refuseCopy(StateOf(c).PrimaryOrigin)
	}
	if m.holds(c) && m.hasHadTimeToStop(s, c, now) {
		return nil
	}
	return entry.Refusedf(api.RuleLeaseDeferred, "the session of %s in cluster %s is not released yet. "+
		"A session from before the host's last reboot can be released only after it has expired. Try again shortly", m.Member, m.Lease)
}

// hasHadTimeToStop reports whether the holder's lease, the failsafe promises and the time of its
// guard have passed.
func (m *MemberUpdate) hasHadTimeToStop(s *cluster.Registry, c *cluster.Cluster, now entry.Time) bool {
	return c.PendingFence != nil && (now >= guardDeadline(s, c) || m.returnsAlone(s, c, now))
}

// guardDeadline returns when the guard of a holder with a dead lease has stopped the service.
func guardDeadline(s *cluster.Registry, c *cluster.Cluster) entry.Time {
	return max(leaseGuardDeadline(s, c), promisesEnd(c))
}

// leaseGuardDeadline is guardDeadline for a holder that has received no failsafe promise.
func leaseGuardDeadline(s *cluster.Registry, c *cluster.Cluster) entry.Time {
	return cluster.LeaseEnd(s, c).Add(time.Duration(min(max(StateOf(c).SelfFencingTimeout, 0), 3600)) * time.Second)
}

// awaitsReleaseAfterReboot reports whether the power-off of a holder with a dead lease has to wait,
// because its host has rebooted and its deferred release is about to be accepted.
func awaitsReleaseAfterReboot(s *cluster.Registry, c *cluster.Cluster, now entry.Time) bool {
	deadline := guardDeadline(s, c)
	if deadline == entry.Never { // No standby has reported on its promises.
		deadline = leaseGuardDeadline(s, c)
	}
	return StateOf(c).RebootClaim == RebootClaimed && now < deadline.Add(cluster.SettleTime(c.Settings))
}

// refutesReboot reports whether a call that has passed [Said.CheckOrigin] shows that the holder's
// machine has not rebooted, although a release has claimed so.
func (m *MemberUpdate) refutesReboot(c *cluster.Cluster) bool {
	return StateOf(c).RebootClaim == RebootClaimed && m.holds(c) && !m.Release
}

// IsSignOfLife reports whether a call shows that the member's host is running. The call of a copy
// does not: it would block the failover of an original that is really off.
func (m *MemberUpdate) IsSignOfLife(s *cluster.Registry, c *cluster.Cluster) bool {
	if s.SourceOf(c.Spec.Member(m.Member).Host, m.Origin.Address) == host.SourceOwn {
		return true
	}
	return m.isFromEndedSession(s, c) || m.IsFromSessionOrigin(s, c)
}

// isFromEndedSession reports whether a call comes from the machine and the boot of the member's last
// session, which has ended.
func (m *MemberUpdate) isFromEndedSession(s *cluster.Registry, c *cluster.Cluster) bool {
	own := StateOf(c).Replica(m.Member)
	isLastSession := own.Session == 0 && own.EndedSession == m.Session
	return isLastSession && m.isSameMachine(s, c, own.Origin) && m.isSameBoot(own.Origin)
}

// survivedPowerOff reports whether a call shows that a fenced primary's host was never off, because
// it is still in the same boot. A power-on by Quorate cannot explain such a call.
func (m *MemberUpdate) survivedPowerOff(s *cluster.Registry, c *cluster.Cluster, now entry.Time) bool {
	name := c.Spec.Member(m.Member).Host
	mayBeFromBefore := now.Sub(s.Host(name).FencedAt) <= cluster.InFlightTime
	if mayBeFromBefore || m.Origin.Boot == "" {
		return false
	}
	// A session that has reported since the power-off may belong to the next boot.
	predatesPowerOff := StateOf(c).Replica(m.Member).ReportedAt <= s.Host(name).FencedAt
	return predatesPowerOff && s.ReliesOnPowerOff(name) && m.isFromEndedSession(s, c)
}

// ContradictsOff reports whether a call comes from a host that is recorded as off, or is about to
// be, or that has survived its power-off. Such a call needs an entry even if its session has ended.
func (m *MemberUpdate) ContradictsOff(s *cluster.Registry, c *cluster.Cluster, now entry.Time) bool {
	if m.survivedPowerOff(s, c, now) {
		return true
	}
	return s.IsBelievedOff(c.Spec.Member(m.Member).Host, now) && m.IsSignOfLife(s, c)
}

// recordCallOfFencedHost records a call for which [Said.ContradictsOff] is true.
func recordCallOfFencedHost(tx cluster.Tx, c *cluster.Cluster, m *MemberUpdate) {
	name := c.Spec.Member(m.Member).Host
	sign := message.New("host.member-calls", "member", m.Member)
	tx.RecordSignOfLife(name, sign)
	if m.survivedPowerOff(tx.State, c, tx.State.Now) {
		tx.RefutePowerOff(name, sign)
	}
}

// IsFromSessionOrigin reports whether a call has a current session and comes from its origin.
func (m *MemberUpdate) IsFromSessionOrigin(s *cluster.Registry, c *cluster.Cluster) bool {
	bound, isBound := m.sessionOrigin(c)
	return isBound && m.isSameMachine(s, c, bound) && m.isSameBoot(bound)
}

// RefusalNeedsLogEntry reports whether a call that [Said.CheckOrigin] refuses needs an entry all the same.
func (m *MemberUpdate) RefusalNeedsLogEntry(c *cluster.Cluster, refusal *entry.Error, now entry.Time) bool {
	if refusal.Rule == api.RuleLeaseDeferred {
		return m.holds(c) && StateOf(c).RebootClaim == ""
	}
	last := StateOf(c).Replica(m.Member).Conflict
	return last.Text == message.None || now.Sub(last.At) >= ConflictRefreshInterval
}

// recordRefusal stores what a call that was refused for its origin has revealed.
func recordRefusal(tx cluster.Tx, m *MemberUpdate, refusal *entry.Error) {
	if !m.RefusalNeedsLogEntry(tx.State.Cluster(m.Lease), refusal, tx.State.Now) {
		return
	}
	c := tx.CopyCluster(m.Lease)
	if r := edit(c); refusal.Rule == api.RuleLeaseDeferred {
		r.RebootClaim = RebootClaimed
	} else {
		recordConflict(tx, c, m.Member, refusal.Cause())
	}
	tx.Put(c, refusal.Rule == api.RuleLeaseDeferred)
}

// refuteReboot stores that the release from another boot came from a copy.
func refuteReboot(tx cluster.Tx, m *MemberUpdate) {
	c := tx.CopyCluster(m.Lease)
	edit(c).RebootClaim = RebootRefuted
	recordConflict(tx, c, m.Member, message.New("identity.copy-released", "member", m.Member, "cluster", m.Lease))
	tx.Put(c, true)
}

// recordConflict changes a copied cluster with an edited record. It records an event unless the same
// conflict continues.
func recordConflict(tx cluster.Tx, c *cluster.Cluster, member string, text message.Message) {
	own := StateOf(c).note(member)
	continues := own.Conflict.Text == text && own.Conflict.IsCurrent(tx.State.Now)
	own.Conflict = Conflict{At: tx.State.Now, Text: text}
	if !continues {
		tx.Emit(entry.Event{
			Kind: "member-conflict", Severity: entry.SeverityAlert, Rule: api.RuleMemberAddress, Cluster: c.Name,
			Host: c.Spec.Member(member).Host, Epoch: c.Epoch,
			Message: text,
		})
	}
}

// IsCurrent reports whether the refused caller may still be running.
func (c Conflict) IsCurrent(now entry.Time) bool {
	return c.Text != message.None && now.Sub(c.At) < 2*ConflictRefreshInterval
}

// bindSession stores the origin of a session that has just begun, or that needs rebinding.
func bindSession(tx cluster.Tx, m *MemberUpdate) {
	c := tx.CopyCluster(m.Lease)
	own := edit(c).note(m.Member)
	name := c.Spec.Member(m.Member).Host
	isOtherMachine := own.Origin.Machine != "" && own.Origin.Machine != m.Origin.Machine
	if isOtherMachine && tx.State.SourceOf(name, m.Origin.Address) != host.SourceOwn {
		tx.Emit(entry.Event{
			Kind: "member-machine-changed", Severity: entry.SeverityWarn, Cluster: c.Name, Host: name, Epoch: c.Epoch,
			Message: message.New("identity.machine-changed",
				"member", m.Member, "cluster", c.Name, "address", m.Origin.Address, "host", name),
		})
	}
	own.Origin = m.Origin
	own.Origin.Configured = tx.State.SourceOf(name, m.Origin.Address).IsConfigured()
	if m.holds(c) {
		StateOf(c).PrimaryOrigin = own.Origin
		c.PrimaryAddress = own.Origin.Address
	}
	own.SharedCredential = m.SharedCredential
	tx.Put(c, false)
}

// Identity implements [cluster.IdentityTracker].
func (Kind) Identity(c *cluster.Cluster, member string, now entry.Time) cluster.Identity {
	known := StateOf(c).Replica(member)
	identity := cluster.Identity{Address: known.Origin.Address, SharedCredential: known.SharedCredential}
	if known.Conflict.IsCurrent(now) {
		identity.Conflict = known.Conflict.Text
	}
	return identity
}
