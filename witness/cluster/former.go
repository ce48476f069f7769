package cluster

import (
	"slices"
	"time"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/message"
)

// FormerPrimary is a member that lost the leader key without a confirmed power-off. It may still
// run as a primary and serve stale reads, so the witnesses keep track of it until its host is
// confirmed off or it reports that it is a standby. It is immutable.
type FormerPrimary struct {
	Member string `json:"member"`
	Host   string `json:"host"`
	// Epoch is the last epoch in which the member was primary.
	Epoch uint64 `json:"epoch"`
	// Evidence is the evidence on which the member was released.
	Evidence host.Evidence `json:"grade"`
	// LeaseEnd is the cluster time until which the member may have believed in its lease.
	LeaseEnd entry.Time `json:"lease_end"`
	// WatchdogArmed reports that the member's watchdog was known to be armed. It is false for a VM,
	// which may be paused.
	WatchdogArmed bool `json:"watchdog,omitempty"`
	// Succession restricts the next promotion. It is nil after that promotion, and for kinds whose
	// evidence is complete at the release.
	Succession *Succession `json:"succession,omitempty"`

	// Attempts counts the power-offs that ended without confirmation. The next one does not
	// start before RetryAt.
	Attempts int        `json:"attempts,omitempty"`
	RetryAt  entry.Time `json:"retry_at,omitempty"`
	// ReturnedAt is when a fence device of the host answered again after failed attempts.
	ReturnedAt entry.Time `json:"returned_at,omitempty"`
	// WritableSince and WritableAt are the first and the last of an unbroken series of probes
	// which found that the member may accept writes.
	WritableSince entry.Time `json:"writable_since,omitempty"`
	WritableAt    entry.Time `json:"writable_at,omitempty"`
}

// Succession holds the evidence that was fixed when a Patroni primary was released. Whether that
// evidence is complete depends on which standby asks for the leader key. It is immutable.
type Succession struct {
	// Standbys and Quorum are the contents of Patroni's /sync key, which is frozen until the next
	// promotion. Standbys is empty if synchronous replication is not evidence.
	Standbys []string `json:"standbys,omitempty"`
	Quorum   int      `json:"quorum,omitempty"`
	// Detached has the final WAL position, in bytes, of each standby that has stopped replicating.
	Detached map[string]int64 `json:"detached,omitempty"`

	// WatchdogAt and AssumedAt are the cluster times from which those kinds of evidence are valid.
	// Zero means never.
	WatchdogAt entry.Time `json:"watchdog_at,omitempty"`
	AssumedAt  entry.Time `json:"assumed_at,omitempty"`
}

// SuccessionKind is implemented by the kinds whose evidence depends on the successor.
type SuccessionKind interface {
	// Succession returns the evidence about a primary that is being released.
	Succession(s *Registry, c *Cluster) *Succession
	// SuccessorEvidence returns the evidence that allows a member to succeed the former primary.
	SuccessorEvidence(s *Registry, c *Cluster, former *FormerPrimary, member string) (host.Evidence, *entry.Error)
	// CheckKeyChange refuses a change to a key that the evidence depends on. A nil value is a
	// deletion.
	CheckKeyChange(c *Cluster, key string, value []byte) *entry.Error
	// PrimaryLeaseChanged is called after a client has put the leader key with another lease.
	PrimaryLeaseChanged(tx Tx, cluster string)
}

// FormerPrimaryOn returns the former primary on a host, or nil.
func (c *Cluster) FormerPrimaryOn(host string) *FormerPrimary {
	for i := range c.FormerPrimaries {
		if c.FormerPrimaries[i].Host == host {
			return &c.FormerPrimaries[i]
		}
	}
	return nil
}

// awaitsPowerOff reports whether a current or former primary on a host may still accept writes
// without a lease.
func (c *Cluster) awaitsPowerOff(host string) bool {
	return c.awaitsFenceOf(host) || c.FormerPrimaryOn(host) != nil
}

// FormerPrimaryAwaitingSuccessor returns the former primary whose Succession restricts the next
// promotion, or nil.
func (c *Cluster) FormerPrimaryAwaitingSuccessor() *FormerPrimary {
	for i := range c.FormerPrimaries {
		if c.FormerPrimaries[i].Succession != nil {
			return &c.FormerPrimaries[i]
		}
	}
	return nil
}

// EditFormerPrimary changes the former primary on a host, if there is one, in a copied cluster.
func (c *Cluster) EditFormerPrimary(host string, edit func(*FormerPrimary)) {
	if c.FormerPrimaryOn(host) != nil {
		c.FormerPrimaries = slices.Clone(c.FormerPrimaries)
		edit(c.FormerPrimaryOn(host))
	}
}

// forgetFormerPrimary removes the former primary on a host from a copied cluster.
func (c *Cluster) forgetFormerPrimary(host string) {
	c.FormerPrimaries = slices.DeleteFunc(slices.Clone(c.FormerPrimaries), func(f FormerPrimary) bool {
		return f.Host == host
	})
	if len(c.FormerPrimaries) == 0 {
		c.FormerPrimaries = nil
	}
}

// releaseOnEvidence ends the epoch of a primary whose host is not confirmed off, and starts to
// track that member as a [FormerPrimary].
func (tx Tx) releaseOnEvidence(decision *Decision, planned *PlannedAction) {
	c := tx.CopyCluster(decision.Cluster)
	watchdog, isArmed := tx.State.EvidenceOf(c, host.EvidenceSelfFenced)
	former := FormerPrimary{
		Member:        c.Primary,
		Host:          c.PrimaryHost,
		Epoch:         c.Epoch,
		Evidence:      planned.Evidence,
		LeaseEnd:      LeaseEnd(tx.State, c),
		WatchdogArmed: isArmed && !watchdog.AssumesRunningVM,
		Attempts:      c.PendingFence.Attempts,
		RetryAt:       c.PendingFence.RetryAt,
	}
	if kind, ok := c.kind.(SuccessionKind); ok {
		former.Succession = kind.Succession(tx.State, c)
	}
	c.FormerPrimaries = append(slices.Clone(c.FormerPrimaries), former)
	tx.addDecisionPhase(c, PhaseEvidence, decision)
	tx.editTransition(c, func(r *Transition) { r.State = TransitionRunning })
	tx.Put(c, true)
	tx.releasePrimary(c.Name, Release{Evidence: planned.Evidence, Reason: message.Text(decision.Reason)})
}

// PhaseEvidence is the phase of a failover in which evidence other than a power-off was accepted.
const PhaseEvidence = "evidence"

// checkSuccession refuses to promote a member while the evidence that a former primary cannot
// commit is incomplete for that member. It also refuses a member that is being powered off
// automatically, and a former primary that has already had a successor.
func (s *Registry) checkSuccession(c *Cluster, member *MemberSpec) *entry.Error {
	kind, ok := c.kind.(SuccessionKind)
	if !ok {
		return nil
	}
	// The command may already have reached the device. An operator's request to power off a standby
	// is different: until that request has started, the promotion withdraws it.
	if a := s.PendingPowerOff(member.Host); a != nil {
		if a.Request == 0 || c.FormerPrimaryOn(member.Host) != nil {
			return entry.Refuse("promotion.fenced",
				message.New("promotion.powering-off", "member", member.Name, "host", member.Host))
		}
	}
	if former := c.FormerPrimaryOn(member.Host); former != nil {
		// A former primary lacks everything that a successor has committed.
		if former.Epoch != c.Epoch {
			return entry.Refuse("promotion.former-primary",
				message.New("promotion.former-primary", "member", member.Name, "cluster", c.Name))
		}
		return nil
	}
	if former := c.FormerPrimaryAwaitingSuccessor(); former != nil {
		_, err := kind.SuccessorEvidence(s, c, former, member.Name)
		return err
	}
	return nil
}

// endSuccession updates the former primaries of a copied cluster in which a member is being
// promoted. It records the evidence that actually allowed this member to take over, and lifts the
// restriction on further promotions.
func (tx Tx) endSuccession(c *Cluster, member string) {
	c.forgetFormerPrimary(hostOf(c.Spec, member))
	former := c.FormerPrimaryAwaitingSuccessor()
	if former == nil {
		return
	}
	evidence, err := c.kind.(SuccessionKind).SuccessorEvidence(tx.State, c, former, member)
	if err == nil && evidence != c.LastRelease.Evidence {
		release := *c.LastRelease
		release.Evidence = evidence
		c.LastRelease = &release
		tx.AddPhase(c, PhaseEvidence, message.New("phase.evidence-changed",
			"member", member, "grade", evidence, "previous", former.Evidence))
	}
	c.EditFormerPrimary(former.Host, func(f *FormerPrimary) { f.Succession = nil })
}

// RecordFormerPrimaryStopped ends the tracking of a former primary, in a copied cluster, once it is
// known that it cannot accept writes. The reason completes a sentence that starts with the member's
// name.
func (tx Tx) RecordFormerPrimaryStopped(c *Cluster, host string, reason message.Message) {
	former := c.FormerPrimaryOn(host)
	if former == nil {
		return
	}
	text := message.New("cluster.former-primary-stopped", "member", former.Member, "how", reason)
	tx.AddPhase(c, "former-primary-stopped", text)
	tx.Emit(entry.Event{
		Kind: "former-primary-stopped", Cluster: c.Name, Host: host, Epoch: c.Epoch,
		Message: text,
	})
	c.forgetFormerPrimary(host)
}

// The findings of a MemberProbe.
const (
	ProbeFailsafe = "failsafe" // A standby has recently accepted a failsafe call from the primary.
	ProbeDetached = "detached" // A standby has stopped replicating from the former primary.
	ProbeWritable = "writable" // A former primary answers and may accept writes.
	ProbeAnswered = "answered" // The REST API of a member answers.
)

// ProbeRefreshInterval is how often a witness repeats a finding that is still true.
const ProbeRefreshInterval = 2 * time.Second

// probeLifetime is how long a finding counts without being repeated.
const probeLifetime = 3 * ProbeRefreshInterval

// MemberProbe is what a witness has learned by querying a member.
type MemberProbe struct {
	Witness string `json:"from"`
	Cluster string `json:"cluster"`
	// Epoch is the cluster's epoch at the start of the probe. A result from another epoch is
	// ignored.
	Epoch   uint64 `json:"epoch"`
	Member  string `json:"member"`
	Finding string `json:"finding"`
	// Position is the WAL position of a detached standby, in bytes.
	Position int64 `json:"position,omitempty"`
}

// CommandName returns the name of the command in the Raft log.
func (MemberProbe) CommandName() string { return "member-probe" }

// applyMemberProbe records the result of a probe, unless it is from another epoch or about an
// unknown member.
func (tx Tx) applyMemberProbe(probe MemberProbe) {
	c := tx.State.Cluster(probe.Cluster)
	if c == nil || c.Epoch != probe.Epoch || c.Spec.Member(probe.Member) == nil {
		return
	}
	c = tx.CopyCluster(c.Name)
	if probe.Finding == ProbeWritable {
		tx.recordWritable(c, probe)
	} else if kind, ok := c.kind.(ProbeRecorder); ok {
		kind.RecordProbe(tx, c, probe)
	}
	// CheckDecision repeats every rule that these findings affect, so pending decisions stay valid.
	tx.Put(c, false)
}

// recordWritable records in a copied cluster that a probe found a former primary that may accept
// writes. The first of a series of such probes raises an alert, starts the grace period for
// stepping down, and ends any pause between power-off attempts.
func (tx Tx) recordWritable(c *Cluster, probe MemberProbe) {
	// The time is at least 1, because a WritableAt of 0 means that no probe has found the member
	// writable.
	now := max(tx.State.Now, 1)
	c.EditFormerPrimary(hostOf(c.Spec, probe.Member), func(f *FormerPrimary) {
		if !f.MayWrite(now) {
			f.WritableSince = now
			f.RetryAt = min(f.RetryAt, now)
			tx.Emit(entry.Event{
				Kind: "former-primary-writable", Severity: entry.SeverityAlert, Cluster: c.Name, Host: f.Host,
				Epoch: c.Epoch,
				Message: message.New("cluster.former-primary-writable",
					"member", f.Member, "witness", probe.Witness, "grace_seconds", ReturnGrace(c.Settings)),
			})
		}
		f.WritableAt = now
	})
}

// MayWrite reports whether a recent probe found that the former primary may accept writes.
func (f *FormerPrimary) MayWrite(now entry.Time) bool {
	return f.WritableAt != 0 && now.Sub(f.WritableAt) <= probeLifetime
}

// checkSuccessionPreserved refuses a configuration that would drop the restrictions on the next
// promotion, by removing the cluster, disabling fencing, or moving the former primary.
func (s *Registry) checkSuccessionPreserved(c *Cluster, next *ClusterSpec) *entry.Error {
	former := c.FormerPrimaryAwaitingSuccessor()
	if former == nil {
		return nil
	}
	if next == nil || !s.protectsLeaderKey(next) || hostOf(next, former.Member) != former.Host {
		return entry.Refusedf("config.failover-in-progress",
			"cannot apply this change while cluster %s is failing over. "+
				"The change would disable fencing, remove the cluster, or remove or move its former primary %s. "+
				"Wait until a replica is promoted",
			c.Name, former.Member)
	}
	return nil
}

// dropObsoleteEvidence removes from a copied cluster the former primaries, fenced primaries and
// expected evidence that its new configuration has made meaningless.
//
// A fenced primary is a member that may have been primary when its host was reported off. Like a
// former primary, it is dropped if fencing was disabled or the member is no longer on that host.
// Expected evidence is evidence that the cluster was once set up for. It is dropped if the cluster
// no longer accepts it.
func (c *Cluster) dropObsoleteEvidence() {
	for _, former := range c.FormerPrimaries {
		if !c.ProtectsLeaderKey() || hostOf(c.Spec, former.Member) != former.Host {
			c.forgetFormerPrimary(former.Host)
		}
	}
	c.dropFenced(func(f FencedPrimary) bool {
		isUnguarded := c.Traits().SinglePrimary && !c.ProtectsLeaderKey()
		return isUnguarded || hostOf(c.Spec, f.Member) != f.Host
	})
	c.ExpectedEvidence = slices.DeleteFunc(slices.Clone(c.ExpectedEvidence), func(g host.Evidence) bool {
		return !c.Spec.AcceptsEvidence(g)
	})
}
