package lease

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/message"
)

// In failsafe mode, a primary that cannot renew its lease keeps running while every standby
// promises not to take over. The witnesses do not see those promises, so an expired lease no longer
// shows that the primary is stopping. The promises are authenticated with keys that the witnesses
// hand out. A generation is one set of these keys, within one epoch (the term of one primary).
//
// Invariant: elapsed time is evidence that a primary has stopped only after a standby that the
// primary depends on has reported that it gives no more promises, and after its last promise has
// expired. One such standby is enough, because the primary needs the promises of all of them.
// Without this rule, a replica could be promoted while the old primary still accepts writes.

// RuleFailsafe blocks a failover while the primary may be running on promises.
const RuleFailsafe = "lease.failsafe"

// Failsafe is what the witnesses know about failsafe mode in one epoch. Its slices are immutable.
type Failsafe struct {
	// Epoch is the epoch that the other fields describe.
	Epoch uint64 `json:"epoch"`

	// Generation is the Raft index at which the epoch began, Standbys changed or the lease was
	// reinstated. The keys change with it.
	Generation uint64 `json:"generation"`
	// Standbys lists all members of this generation except the primary.
	Standbys []FailsafeStandby `json:"standbys,omitempty"`

	// Offered reports that the keys of this generation may have been handed out.
	Offered bool `json:"offered,omitempty"`
	// Enabled reports that the primary may have the keys of this generation or of an earlier one.
	Enabled bool `json:"enabled,omitempty"`

	// Required names the standbys that are part of every generation that the primary may be using.
	// A member that was added later is missing until the primary has confirmed the new generation:
	// the primary does not ask that member, so its refusal would stop nothing.
	Required []string `json:"required,omitempty"`

	// EndsAt is the cluster time by which the promises of a required standby have expired and the
	// primary's self-fencing has acted. It is 0 until such a standby has stopped giving promises.
	EndsAt entry.Time `json:"ends_at,omitempty"`

	// Active is the primary's last report of [FailsafeReport.Active].
	Active bool `json:"active,omitempty"`
	// ReleasedAfterReboot reports that the epoch ended with a release from another boot.
	ReleasedAfterReboot bool `json:"released_after_reboot,omitempty"`
}

// FailsafeStandby identifies the agent that gives a member's promises. An agent on another host,
// or with another state directory, does not know what its predecessor has promised.
type FailsafeStandby struct {
	Member  string `json:"member"`
	Host    string `json:"host"`
	Machine string `json:"machine,omitempty"`
}

// nonParticipant returns a member that has not reported a failsafe port, or "".
func (r *State) nonParticipant(spec *cluster.ClusterSpec) string {
	for _, m := range spec.Members {
		if r.Replica(m.Name).Report.Failsafe.Port == 0 {
			return m.Name
		}
	}
	return ""
}

// trackFailsafe updates the failsafe state of a cluster that was copied for editing. The state is
// reset in each epoch, and starts once every member takes part in failsafe mode. An event is
// emitted when the primary first reports that it is running on promises.
func trackFailsafe(tx cluster.Tx, c *cluster.Cluster) {
	state := StateOf(c)
	failsafe := state.Failsafe
	if failsafe.Epoch != c.Epoch {
		failsafe = Failsafe{}
	}
	canOffer := !c.LacksLivePrimary() && len(c.Spec.Members) > 1 && state.nonParticipant(c.Spec) == ""
	if failsafe.Generation != 0 || canOffer {
		failsafe.Epoch = c.Epoch
		failsafe.trackStandbys(c, tx.Entry.Index)
		if c.LacksLivePrimary() {
			failsafe.trackPromises(state)
		} else {
			failsafe.trackPrimary(state.Replica(c.Primary).Report.Failsafe, canOffer)
		}
	}
	if failsafe.Active && !state.Failsafe.Active {
		tx.Emit(entry.Event{
			Kind: "failsafe-used", Severity: entry.SeverityWarn, Cluster: c.Name, Host: c.PrimaryHost, Epoch: c.Epoch,
			Message: message.New("lease.failsafe-used", "member", c.Primary, "cluster", c.Name),
		})
	}
	if !reflect.DeepEqual(failsafe, state.Failsafe) {
		// The State is replaced and not modified: the caller may still use its own pointer to it,
		// and it may already be visible to readers.
		next := *state
		next.Failsafe = failsafe
		c.KindState = &next
	}
}

// trackStandbys starts a new generation at the given Raft index if there is none yet or the
// standbys have changed. Only the unchanged standbys remain required.
func (f *Failsafe) trackStandbys(c *cluster.Cluster, index uint64) {
	primary := c.Primary
	if primary == "" {
		primary = c.LastPrimary
	}
	var standbys []FailsafeStandby
	var required []string
	for _, m := range c.Spec.Members {
		if m.Name == primary {
			continue
		}
		standby := FailsafeStandby{Member: m.Name, Host: m.Host, Machine: StateOf(c).Replica(m.Name).Origin.Machine}
		standbys = append(standbys, standby)
		if slices.Contains(f.Required, m.Name) && slices.Contains(f.Standbys, standby) {
			required = append(required, m.Name)
		}
	}
	if f.Generation != 0 && slices.Equal(standbys, f.Standbys) {
		return
	}
	f.Generation = index
	f.Standbys = standbys
	f.Required = required
	f.Offered = false
}

// trackPrimary updates the failsafe state from the report of a primary whose lease is alive.
// canOffer is whether keys can be handed out now. All standbys become required when failsafe mode
// is first enabled, and whenever the primary confirms the current generation.
//
// A primary that confirms a generation no longer asks for promises under an earlier one. The
// request that carries the confirmation renews the lease, which then outlasts the earlier promises.
func (f *Failsafe) trackPrimary(report FailsafeReport, canOffer bool) {
	f.Active = report.Active
	f.Offered = f.Offered || canOffer
	if f.Enabled && report.Generation != f.Generation {
		return
	}
	f.Enabled = f.Offered
	f.Required = nil
	if f.Enabled {
		for _, standby := range f.Standbys {
			f.Required = append(f.Required, standby.Member)
		}
	}
}

// trackPromises sets EndsAt to the earliest time at which the last promise of a required standby
// expires, among the standbys that have stopped giving promises. A report arrives after it was
// made, so a delay can only make the failover wait longer.
func (f *Failsafe) trackPromises(r *State) {
	for _, member := range f.Required {
		standby := r.Replica(member)
		// Stopped is the generation for which the standby has stopped giving promises, and
		// Remaining is the time in milliseconds until its last promise expires.
		if standby.Report.Failsafe.Stopped != f.Generation {
			continue
		}
		remaining := min(max(standby.Report.Failsafe.Remaining, 0), entry.Forever.Milliseconds())
		end := max(standby.ReportedAt.Add(time.Duration(remaining)*time.Millisecond), 1)
		if f.EndsAt == 0 || end < f.EndsAt {
			f.EndsAt = end
		}
	}
}

// awaitsPromises reports whether the primary has lost its lease and may be running on promises.
func awaitsPromises(c *cluster.Cluster) bool {
	f := &StateOf(c).Failsafe
	switch {
	case !f.Enabled || !c.LacksLivePrimary() || IsMultiPrimary(c):
		return false
	case c.Primary != "":
		return true
	}
	// Every other end of an epoch has already waited for the promises, or does not depend on
	// elapsed time.
	return f.ReleasedAfterReboot || c.LastRelease != nil && c.LastRelease.Evidence == host.EvidenceUnfenced
}

// promisesEnd returns the cluster time from which no promise keeps the primary running. It returns
// 0 if there are no promises to wait for, and [entry.Never] while the time is unknown.
func promisesEnd(c *cluster.Cluster) entry.Time {
	switch f := &StateOf(c).Failsafe; {
	case !awaitsPromises(c):
		return 0
	case f.EndsAt == 0:
		return entry.Never
	default:
		return f.EndsAt
	}
}

// hasReportingStandby reports whether a standby that the primary depends on has a session.
func hasReportingStandby(c *cluster.Cluster) bool {
	r := StateOf(c)
	return slices.ContainsFunc(r.Failsafe.Required, func(member string) bool { return r.Replica(member).Session != 0 })
}

// checkPromisesCanEnd returns an error if the witnesses cannot learn when the promises end.
func checkPromisesCanEnd(c *cluster.Cluster) error {
	f := &StateOf(c).Failsafe
	switch {
	case !f.Enabled || f.EndsAt != 0:
		return nil
	case len(f.Required) == 0:
		return fmt.Errorf("%[1]s may keep accepting writes after its lease expires. "+
			"Its replicas were reinstalled or removed from Quorate's configuration, but the old instances may still "+
			"be running. In failsafe mode, %[1]s stays primary as long as it can reach them. "+
			"A failover must wait until %[1]s reports that it has stopped, or its host is confirmed off",
			c.Primary)
	case c.LacksLivePrimary() && !hasReportingStandby(c):
		return fmt.Errorf("%s may be running in failsafe mode. In that mode, a primary keeps accepting writes while "+
			"it can reach its replicas. The witnesses cannot check this, because they have no contact with any replica",
			c.Primary)
	}
	return nil
}

// limitByPromises adjusts evidence that depends on elapsed time for failsafe mode. The evidence
// becomes unavailable if the witnesses cannot learn when the promises end. If the promises only
// delay the failover, the reason in e is extended to say so.
func limitByPromises(s *cluster.Registry, c *cluster.Cluster, e *cluster.EvidenceStatus) {
	if !e.Available {
		return
	}
	if err := checkPromisesCanEnd(c); err != nil {
		e.Available = false
		e.Reason = err.Error()
		return
	}
	switch end := promisesEnd(c); {
	case end == entry.Never:
		e.Reason += fmt.Sprintf(". However, in failsafe mode the primary keeps running while it can reach all its "+
			"replicas. The failover therefore waits until %s reports that it has stopped answering the primary. "+
			"This happens automatically",
			strings.Join(StateOf(c).Failsafe.Required, " or "))
	case end != 0 && end > leaseSelfFencingDeadline(s, c):
		e.Reason += ". However, failsafe mode may keep the primary running longer, because it recently reached its " +
			"replicas. The failover also waits for failsafe mode to time out"
	}
}

// checkPromisesExpired returns an error if the former primary may still be running on promises, so
// that promoting another member could cause split-brain. This can happen if the lease became free
// without a wait for the promises: with `fencing: none`, and after a release from another boot.
func checkPromisesExpired(s *cluster.Registry, c *cluster.Cluster, member string, now entry.Time) error {
	if c.Primary != "" || member == c.LastPrimary || now >= promisesEnd(c) {
		return nil
	}
	if spec := c.Spec.Member(c.LastPrimary); spec != nil && s.Host(spec.Host).Fenced {
		return nil
	}
	// An agent begins a new session only after it has stopped the service.
	former := StateOf(c).Replica(c.LastPrimary)
	hasSteppedDown := former.Session != 0 && former.Report.Ready && !former.Report.Primary
	if hasSteppedDown && !StateOf(c).Failsafe.ReleasedAfterReboot {
		return nil
	}
	return fmt.Errorf("the former primary %s may still be accepting writes in failsafe mode. The failover waits "+
		"until failsafe mode has timed out",
		c.LastPrimary)
}

// RemainingPrimaryTime returns for how long a member may still act as the primary, including
// failsafe mode.
func (k Kind) RemainingPrimaryTime(
	s *cluster.Registry, c *cluster.Cluster, member string, now entry.Time,
) time.Duration {
	byLease := k.LeaseBase.RemainingPrimaryTime(s, c, member, now)
	if c.Primary != member || c.PendingFence == nil {
		return byLease
	}
	return max(byLease, promisesEnd(c).Sub(now))
}

// returnsAlone reports whether a release from another boot of the primary's machine is accepted
// although no standby has reported on its promises. Otherwise a cluster that lost power as a whole
// would stay down until a standby returns. Only the former primary can then be promoted; see
// checkPromisesExpired. A caller behind NAT is not trusted, because it could be a clone of a
// primary that is still running.
func (m *MemberUpdate) returnsAlone(s *cluster.Registry, c *cluster.Cluster, now entry.Time) bool {
	if promisesEnd(c) != entry.Never || hasReportingStandby(c) {
		return false
	}
	isBehindNAT := s.SourceOf(c.PrimaryHost, m.Origin.Address) == host.SourceNAT
	return !isBehindNAT && now >= leaseSelfFencingDeadline(s, c)
}

// noteReleaseAfterReboot sets Failsafe.ReleasedAfterReboot if failsafe mode is enabled and the
// primary's release comes from another boot. Other members must then still wait for the promises.
func noteReleaseAfterReboot(tx cluster.Tx, m *MemberUpdate) {
	c := tx.CopyCluster(m.Lease)
	if r := StateOf(c); r.Failsafe.Enabled && !m.isSameBoot(r.PrimaryOrigin) {
		editState(c).Failsafe.ReleasedAfterReboot = true
		tx.Put(c, false)
	}
}

// ReinstatesLease reports whether a call reinstates the expired lease of a primary that has kept
// running in failsafe mode. That is safe because no other member has been promoted, and it saves
// the clients an outage when the network of the witnesses has been repaired.
//
// The lease is not reinstated once a power-off has been tried, after a release has claimed that the
// machine rebooted, during a switchover, or if the host is believed to be off.
func (m *MemberUpdate) ReinstatesLease(s *cluster.Registry, c *cluster.Cluster, now entry.Time) bool {
	if m.Release || !m.holdsLease(c) || !s.CanReinstate(c) {
		return false
	}
	r := StateOf(c)
	isLatest := m.Report.Seq >= r.Replica(m.Member).Report.Seq
	isServing := m.Report.Primary && m.Report.Failsafe.Active && r.Failsafe.Enabled
	isDisputed := r.RebootClaim != "" || activeSwitchover(c) != nil || s.IsBelievedOff(c.PrimaryHost, now)
	return isLatest && isServing && !isDisputed
}

// reinstateLease makes the expired lease of the named cluster's primary valid again. It starts a
// new generation, so that a late report of a standby that stopped its promises does not count when
// the lease expires again.
func reinstateLease(tx cluster.Tx, name string) {
	c := tx.CopyCluster(name)
	r := editState(c)
	r.Failsafe.Generation = tx.Entry.Index
	r.Failsafe.Offered = false
	r.Failsafe.EndsAt = 0
	for i := range r.Replicas {
		if r.Replicas[i].Session != 0 {
			// The primary is live again, so every connected member may replicate from it and
			// acknowledge its writes.
			r.Replicas[i].LastSessionEpoch = c.Epoch
		}
	}
	tx.Reinstate(c)
}

// FailsafeStatus tells an operator whether the primary would survive the loss of all witnesses.
type FailsafeStatus struct {
	Available bool   `json:"available" doc:"true if the primary would keep running without the witnesses, because it has recently reached every replica directly"`
	Reason    string `json:"reason"`
}

// FailsafeStatusOf returns the status of failsafe mode, as far as the primary has observed it.
func FailsafeStatusOf(c *cluster.Cluster) FailsafeStatus {
	state := StateOf(c)
	report := state.Replica(c.Primary).Report.Failsafe
	absent := slices.IndexFunc(c.Spec.Members, func(m cluster.MemberSpec) bool {
		return state.Replica(m.Name).Session == 0
	})
	switch {
	case c.LacksLivePrimary():
		return FailsafeStatus{Reason: "there is no primary with a valid lease"}
	case len(c.Spec.Members) == 1:
		return FailsafeStatus{Reason: "the cluster has no replica"}
	case absent >= 0:
		return FailsafeStatus{
			Reason: c.Spec.Members[absent].Name + " is not connected to the witnesses, " +
				"and failsafe mode needs every replica",
		}
	case state.nonParticipant(c.Spec) != "":
		return FailsafeStatus{
			Reason: state.nonParticipant(c.Spec) + " does not take part in failsafe mode. " +
				"Every member must use `witness-agent run` with failsafe enabled",
		}
	case report.Error != "":
		return FailsafeStatus{Reason: report.Error}
	case !report.Reached || report.Generation != state.Failsafe.Generation:
		return FailsafeStatus{
			Reason: c.Primary + " has not contacted all its replicas directly yet, which failsafe mode requires",
		}
	}
	return FailsafeStatus{
		Available: true,
		Reason:    c.Primary + " can reach every replica, and would keep running if the witnesses failed",
	}
}
