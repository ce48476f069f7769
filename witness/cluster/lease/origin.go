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

// A session is a secret in a file, so a copy (clone) of the machine knows it too. The rules in this
// file bind each session to the origin of the call that started it.
//
// Invariant: only the machine that started a session can renew or release it. Otherwise a copy
// could renew the lease alongside the original, or release it while the original still accepts
// writes.

// Origin identifies the sender of a call. A field is empty if it is not known.
type Origin struct {
	// Address is the source address that the witness saw. See [MemberUpdate.SetAddress].
	Address string `json:"address,omitempty"`
	// Machine is the machine ID that the caller reports. See [api.LeaseRequest].
	Machine string `json:"machine,omitempty"`
	// Boot is the ID that the caller reports for the current boot of its machine.
	Boot string `json:"boot,omitempty"`
	// Configured reports, for the origin of a session, that Address was configured for the member's
	// host at that time. The session then survives a change of the host's addresses.
	Configured bool `json:"configured,omitempty"`
}

// RebootClaim is the status of a claim that the lease holder's machine has rebooted. It is empty if
// there has been no such claim since the promotion.
type RebootClaim string

const (
	// RebootClaimed means that a release has come from another boot of the primary's machine, and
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
//
// It also sets LacksHostAddress.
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
	other := slices.IndexFunc(local, func(address string) bool {
		return c.Spec.MemberOn(s.HostsByAddress[address]) != nil
	})
	isCompleteList := len(local) < api.MaxAddresses
	m.LacksHostAddress = own < 0 && isCompleteList && slices.Contains(local, source)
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
	if m.holdsLease(c) {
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

// checkNewSession refuses a new session from another host's address, or from an unexpected new
// address. Such a session would make the witnesses fence the wrong host.
func (m *MemberUpdate) checkNewSession(s *cluster.Registry, c *cluster.Cluster) *entry.Error {
	err := s.CheckNotOtherHost(c, m.Member, m.Origin.Address)
	if err == nil {
		err = s.CheckAddressUnchanged(c, m.Member, StateOf(c).Replica(m.Member).Origin.Address, m.Origin.Address)
	}
	if err == nil {
		err = m.checkFirstSession(s, c)
	}
	if err != nil {
		err.Code = entry.CodeForbidden // The caller may reach another witness from another address.
	}
	return err
}

// checkFirstSession refuses the first session of a member if the caller is evidently not the member's
// host. A clone could otherwise become the primary, and fencing the host would not stop it.
func (m *MemberUpdate) checkFirstSession(s *cluster.Registry, c *cluster.Cluster) *entry.Error {
	name := c.Spec.Member(m.Member).Host
	isFirst := StateOf(c).Replica(m.Member).Origin.Address == ""
	isOtherMachine := m.LacksHostAddress && !s.SourceOf(name, m.Origin.Address).IsConfigured()
	if !isFirst || !isOtherMachine || !c.ProtectsLeaderKey() {
		return nil
	}
	return entry.Refuse(api.RuleMemberAddress, message.New("identity.unknown-machine",
		"address", m.Origin.Address, "member", m.Member, "cluster", c.Name, "host", name))
}

// isSameMachine reports whether a call comes from the host and the machine of its session.
func (m *MemberUpdate) isSameMachine(s *cluster.Registry, c *cluster.Cluster, bound Origin) bool {
	name := c.Spec.Member(m.Member).Host
	renumbered := bound.Configured && s.SourceOf(name, m.Origin.Address).IsConfigured()
	sameHost := renumbered || s.SameHost(name, bound.Address, m.Origin.Address)
	return sameHost && bound.Machine == m.Origin.Machine
}

// needsRebinding reports whether the stored origin of a session should be replaced by that of the
// call. This is the case if a valid call comes from a configured address of the host, while the
// stored address was not configured at the time, or no longer is.
func (m *MemberUpdate) needsRebinding(s *cluster.Registry, c *cluster.Cluster) bool {
	name := c.Spec.Member(m.Member).Host
	bound, _ := m.sessionOrigin(c)
	isUpToDate := bound.Configured && s.SourceOf(name, bound.Address).IsConfigured()
	return !isUpToDate && s.SourceOf(name, m.Origin.Address).IsConfigured() && m.IsFromSessionOrigin(s, c)
}

// isSameBoot reports whether a call comes from the boot that began its session.
func (m *MemberUpdate) isSameBoot(bound Origin) bool { return bound.Boot == m.Origin.Boot }

// refuseCopy returns the refusal for a call that seems to come from a copy of the machine. It uses
// [api.RuleLeaseEnded], on which every client stops its service and abandons the session.
func (m *MemberUpdate) refuseCopy(bound Origin) *entry.Error {
	onlyAddressDiffers := bound.Machine == m.Origin.Machine && bound.Address != m.Origin.Address
	err := entry.Refuse(api.RuleLeaseEnded, message.New("identity.copied-session",
		"address", m.Origin.Address, "member", m.Member, "cluster", m.Lease, "previous", bound.Address,
		"only_address", onlyAddressDiffers))
	err.Code = entry.CodeForbidden
	return err
}

// checkReleaseAfterReboot decides whether to accept a release from another boot of what seems to be
// the same machine. A copy behind the same NAT gateway can look exactly like that. The release is
// therefore deferred until the original would have stopped through self-fencing, and is refused if
// the original has called since.
func (m *MemberUpdate) checkReleaseAfterReboot(s *cluster.Registry, c *cluster.Cluster, now entry.Time) *entry.Error {
	if m.holdsLease(c) && StateOf(c).RebootClaim == RebootRefuted {
		return m.refuseCopy(StateOf(c).PrimaryOrigin)
	}
	if m.holdsLease(c) && m.hasHadTimeToStop(s, c, now) {
		return nil
	}
	return entry.Refusedf(api.RuleLeaseDeferred, "the agent of %s cannot rejoin cluster %s yet. Its host appears to "+
		"have rebooted, so the witnesses wait for the session from before the reboot to time out. "+
		"Quorate's agent retries automatically. Any other client must repeat its request",
		m.Member, m.Lease)
}

// hasHadTimeToStop reports whether the primary's lease, its self-fencing timeout and any promises
// that keep it running in failsafe mode have all expired. returnsAlone is the one exception to the
// wait for promises: if no standby is connected, as after a power loss of the whole cluster, the
// former primary may return once its self-fencing timeout has passed.
func (m *MemberUpdate) hasHadTimeToStop(s *cluster.Registry, c *cluster.Cluster, now entry.Time) bool {
	return c.PendingFence != nil && (now >= selfFencingDeadline(s, c) || m.returnsAlone(s, c, now))
}

// selfFencingDeadline returns the cluster time by which self-fencing has stopped a primary that has
// lost its lease. It is [entry.Never] while failsafe mode may keep the primary running
// indefinitely.
func selfFencingDeadline(s *cluster.Registry, c *cluster.Cluster) entry.Time {
	return max(leaseSelfFencingDeadline(s, c), promisesEnd(c))
}

// leaseSelfFencingDeadline returns the end of the lost lease plus the primary's self-fencing
// timeout, which is limited to one hour. Unlike selfFencingDeadline, it ignores failsafe mode.
func leaseSelfFencingDeadline(s *cluster.Registry, c *cluster.Cluster) entry.Time {
	return cluster.LeaseEnd(s, c).Add(time.Duration(min(max(StateOf(c).SelfFencingTimeout, 0), 3600)) * time.Second)
}

// awaitsReleaseAfterReboot reports whether the power-off of a primary that has lost its lease has
// to wait, because its host has rebooted and its deferred release is about to be accepted. The wait
// ends shortly after the self-fencing deadline, which gives the agent time to repeat the release.
func awaitsReleaseAfterReboot(s *cluster.Registry, c *cluster.Cluster, now entry.Time) bool {
	deadline := selfFencingDeadline(s, c)
	if deadline == entry.Never { // No standby has reported on its promises.
		deadline = leaseSelfFencingDeadline(s, c)
	}
	return StateOf(c).RebootClaim == RebootClaimed && now < deadline.Add(cluster.SettleTime(c.Settings))
}

// refutesReboot reports whether a call that has passed [MemberUpdate.CheckOrigin] shows that the
// lease holder's machine has not rebooted, although a release has claimed so.
func (m *MemberUpdate) refutesReboot(c *cluster.Cluster) bool {
	return StateOf(c).RebootClaim == RebootClaimed && m.holdsLease(c) && !m.Release
}

// IsSignOfLife reports whether a call shows that the member's host is running. The call of a copy
// does not: it would block the failover of an original that is really off.
func (m *MemberUpdate) IsSignOfLife(s *cluster.Registry, c *cluster.Cluster) bool {
	if s.SourceOf(c.Spec.Member(m.Member).Host, m.Origin.Address) == host.SourceOwn {
		return true
	}
	return m.isFromEndedSession(s, c) || m.IsFromSessionOrigin(s, c)
}

// isFromEndedSession reports whether a call comes from the machine and the boot of the member's
// last session, which has ended.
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
// be, or that has survived its power-off. Such a call needs a Raft log entry even if its session
// has ended.
func (m *MemberUpdate) ContradictsOff(s *cluster.Registry, c *cluster.Cluster, now entry.Time) bool {
	if m.survivedPowerOff(s, c, now) {
		return true
	}
	return s.IsBelievedOff(c.Spec.Member(m.Member).Host, now) && m.IsSignOfLife(s, c)
}

// recordCallOfFencedHost records that a host is running although it is believed to be off. It is
// used for a call for which [MemberUpdate.ContradictsOff] is true.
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

// RefusalNeedsLogEntry reports whether a call that [MemberUpdate.CheckOrigin] refuses must still be
// written to the Raft log. This applies to the lease holder's first claim of a reboot, and to a
// conflict once per [ConflictRefreshInterval].
func (m *MemberUpdate) RefusalNeedsLogEntry(c *cluster.Cluster, refusal *entry.Error, now entry.Time) bool {
	if refusal.Rule == api.RuleLeaseDeferred {
		return m.holdsLease(c) && StateOf(c).RebootClaim == ""
	}
	last := StateOf(c).Replica(m.Member).Conflict
	return last.Text == message.None || now.Sub(last.At) >= ConflictRefreshInterval
}

// recordRefusal stores the claim of a reboot or the conflict that a call with a refused origin has
// revealed.
func recordRefusal(tx cluster.Tx, m *MemberUpdate, refusal *entry.Error) {
	if !m.RefusalNeedsLogEntry(tx.State.Cluster(m.Lease), refusal, tx.State.Now) {
		return
	}
	c := tx.CopyCluster(m.Lease)
	if r := editState(c); refusal.Rule == api.RuleLeaseDeferred {
		r.RebootClaim = RebootClaimed
	} else {
		recordConflict(tx, c, m.Member, refusal.Cause())
	}
	tx.Put(c, refusal.Rule == api.RuleLeaseDeferred)
}

// refuteReboot records that an earlier release from another boot came from a copy of the machine,
// because the original boot has called again.
func refuteReboot(tx cluster.Tx, m *MemberUpdate) {
	c := tx.CopyCluster(m.Lease)
	editState(c).RebootClaim = RebootRefuted
	recordConflict(tx, c, m.Member, message.New("identity.copy-released", "member", m.Member, "cluster", m.Lease))
	tx.Put(c, true)
}

// recordConflict stores a conflict for a member, and emits an alert event unless the same conflict
// continues. The cluster and its state must have been copied for editing.
func recordConflict(tx cluster.Tx, c *cluster.Cluster, member string, text message.Message) {
	own := StateOf(c).ensureReplica(member)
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
// [MemberUpdate.CheckOrigin] compares later calls with it, so that another machine cannot renew the
// session.
func bindSession(tx cluster.Tx, update *MemberUpdate) {
	c := tx.CopyCluster(update.Lease)
	own := editState(c).ensureReplica(update.Member)
	name := c.Spec.Member(update.Member).Host
	isOtherMachine := own.Origin.Machine != "" && own.Origin.Machine != update.Origin.Machine
	if isOtherMachine && tx.State.SourceOf(name, update.Origin.Address) != host.SourceOwn {
		tx.Emit(entry.Event{
			Kind: "member-machine-changed", Severity: entry.SeverityWarn, Cluster: c.Name, Host: name, Epoch: c.Epoch,
			Message: message.New("identity.machine-changed",
				"member", update.Member, "cluster", c.Name, "address", update.Origin.Address, "host", name),
		})
	}
	own.Origin = update.Origin
	own.Origin.Configured = tx.State.SourceOf(name, update.Origin.Address).IsConfigured()
	if update.holdsLease(c) {
		StateOf(c).PrimaryOrigin = own.Origin
		c.PrimaryAddress = own.Origin.Address
	}
	own.SharedCredential = update.SharedCredential
	tx.Put(c, false)
}

// Identity implements [cluster.IdentityTracker]. It returns the address and the kind of credential
// of the member's latest session, and any current conflict with a suspected copy.
func (Kind) Identity(c *cluster.Cluster, member string, now entry.Time) cluster.Identity {
	known := StateOf(c).Replica(member)
	identity := cluster.Identity{Address: known.Origin.Address, SharedCredential: known.SharedCredential}
	if known.Conflict.IsCurrent(now) {
		identity.Conflict = known.Conflict.Text
	}
	return identity
}
