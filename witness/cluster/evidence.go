package cluster

import (
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
)

// EvidenceStatus describes one way, other than a confirmed power-off, to know that the current
// primary can no longer commit once it has lost its lease. docs/concepts/site-failures.md explains
// each kind.
type EvidenceStatus struct {
	// Kind is host.EvidenceSyncReplication, host.EvidenceSelfFenced or host.EvidenceAssumed.
	Kind host.Evidence
	// Available reports whether this evidence would allow a failover if the primary were lost now.
	Available bool
	// Enabled reports that the database's settings turn synchronous replication on, even if that
	// evidence is unavailable or not accepted. It is false for the other kinds of evidence.
	Enabled bool
	// AssumesRunningVM reports that the evidence is the watchdog of a VM, which has no effect while
	// the VM is paused.
	AssumesRunningVM bool
	// Lost reports that the cluster was set up for this evidence earlier and no longer is. A
	// temporary gap, such as a synchronous standby that is restarting, does not count as lost.
	Lost bool
	// UnreachedStandbys names the standbys that the witnesses would have to query during the
	// failover, and that have not answered a witness yet. The failover may then never complete.
	UnreachedStandbys []string
	// Reason is one sentence that explains Available.
	Reason string
	// NextSteps lists the steps that would make the evidence available.
	NextSteps []api.Remedy
	// ReadyAt is the cluster time from which the primary may be released, which means that its
	// leader key is deleted. It has a meaning only while the evidence is available and the cluster
	// has a PendingFence.
	ReadyAt entry.Time
}

// EvidenceSource is implemented by the kinds that know evidence other than a power-off.
type EvidenceSource interface {
	// Evidence returns one item for each kind of evidence, the strongest first, without regard to
	// the cluster's accepted_evidence setting. It runs inside Apply and must be deterministic.
	Evidence(s *Registry, c *Cluster) []EvidenceStatus
}

// EvidenceTracker is implemented by the kinds that keep state about their evidence.
type EvidenceTracker interface {
	// TrackEvidence updates that state in a changed copy of a cluster, before it is published.
	TrackEvidence(tx Tx, c *Cluster)
}

// EvidenceRule returns the ID of the rule that releases a primary on this kind of evidence.
func EvidenceRule(evidence host.Evidence) string { return "evidence." + string(evidence) }

// Evidence returns the status of each kind of evidence for a cluster, the strongest first. Evidence
// that the cluster does not accept is reported as unavailable. It returns nil if the cluster has no
// primary or does not use fencing.
//
// host.EvidenceSelfFenced means that a watchdog has reset the host. host.EvidenceAssumed means that
// the operator has chosen to assume, without verification, that the primary has stopped.
func (s *Registry) Evidence(c *Cluster) []EvidenceStatus {
	source, ok := c.kind.(EvidenceSource)
	if !ok {
		return nil
	}
	if c.Traits().SinglePrimary && (c.Primary == "" || !c.ProtectsLeaderKey()) {
		return nil
	}
	all := source.Evidence(s, c)
	var watchdogAt entry.Time
	for i := range all {
		e := &all[i]
		if e.Kind != host.EvidenceAssumed && !c.Spec.AcceptsEvidence(e.Kind) {
			safeguard := "synchronous replication"
			if e.Kind == host.EvidenceSelfFenced {
				safeguard = "a hardware watchdog"
			}
			fix := fmt.Sprintf("to fail over without a power-off, first set up %s. "+
				"Then add `%s` to `accepted_evidence` in the configuration of cluster %s", safeguard, e.Kind, c.Name)
			if e.Enabled {
				fix = fmt.Sprintf("%s is already on and can prevent split-brain, but cluster %s is not configured to "+
					"rely on it. "+
					"To make future failovers automatic, add `%s` to the cluster's `accepted_evidence`",
					safeguard, c.Name, e.Kind)
			}
			*e = EvidenceStatus{
				Kind:    e.Kind,
				Enabled: e.Enabled,
				Reason: fmt.Sprintf("the `accepted_evidence` setting of cluster %s does not list `%s`",
					c.Name, e.Kind),
				NextSteps: []api.Remedy{{Text: fix}},
			}
		}
		if e.Kind == host.EvidenceSelfFenced && e.Available {
			watchdogAt = e.ReadyAt
		}
		if e.Kind == host.EvidenceSelfFenced && c.Spec.AcceptsEvidence(e.Kind) {
			s.limitGuestWatchdog(c, e)
		}
		// An assumption must not cut short the wait for a watchdog that is known to be armed.
		if e.Kind == host.EvidenceAssumed {
			e.ReadyAt = max(e.ReadyAt, watchdogAt)
		}
	}
	return all
}

// EvidenceOf returns the status of one kind of evidence, and whether it is available.
func (s *Registry) EvidenceOf(c *Cluster, evidence host.Evidence) (EvidenceStatus, bool) {
	for _, e := range s.Evidence(c) {
		if e.Kind == evidence {
			return e, e.Available
		}
	}
	return EvidenceStatus{Kind: evidence}, false
}

// HasEvidence reports whether the primary can be replaced without a confirmed power-off.
func (s *Registry) HasEvidence(c *Cluster) bool {
	return slices.ContainsFunc(s.Evidence(c), func(e EvidenceStatus) bool { return e.Available })
}

// ExpectEvidence records, in a copied cluster, that it is set up for a kind of evidence.
func (c *Cluster) ExpectEvidence(evidence host.Evidence) {
	if !c.ExpectsEvidence(evidence) && c.Spec.AcceptsEvidence(evidence) {
		c.ExpectedEvidence = append(slices.Clone(c.ExpectedEvidence), evidence)
	}
}

// ExpectsEvidence reports whether the cluster has been set up for a kind of evidence at any time
// since its configuration last excluded that kind.
func (c *Cluster) ExpectsEvidence(evidence host.Evidence) bool {
	return slices.Contains(c.ExpectedEvidence, evidence)
}

// UsesFastFailover reports whether a primary may lose its lease before the lease expires. That is
// the default for clusters that use fencing.
func (s *Registry) UsesFastFailover(spec *ClusterSpec) bool {
	if spec.FastFailover != "" {
		return spec.FastFailover == FastFailoverOn
	}
	_, leased := s.Kinds.Of(spec).(KeyedKind)
	return leased && s.protectsLeaderKey(spec)
}

// LeaseEnd returns the cluster time at which a full TTL has passed since the last renewal by a
// primary whose lease is dead. The cluster must have a PendingFence. Its Since is when the
// witnesses ended the lease, and its ExpiredAt is when the deadline of a lease that was revoked
// early passed.
func LeaseEnd(s *Registry, c *Cluster) entry.Time {
	pending := c.PendingFence
	lease, ok := s.KV.Lease(c.PrimaryLease)
	if !ok || pending.Cause == causeExpired {
		return pending.Since
	}
	// The lease was revoked early and may have been renewed just before that.
	end := pending.Since.Add(time.Duration(min(lease.TTL, int64(entry.Forever/time.Second))) * time.Second)
	if pending.ExpiredAt != 0 {
		return min(end, pending.ExpiredAt)
	}
	return end
}

// AwaitsExpiry reports whether a lease was revoked early and its deadline has not been recorded
// yet. The Raft leader keeps watching such a lease, because only the leader knows the last renewal.
func (s *Registry) AwaitsExpiry(id int64) bool {
	lease, ok := s.KV.Lease(id)
	if !ok || !lease.Dead {
		return false
	}
	c := s.protectedClusterOf(lease)
	if c == nil || c.PendingFence == nil {
		return false
	}
	return c.PendingFence.Cause != causeExpired && c.PendingFence.ExpiredAt == 0
}

// recordExpiry notes that the deadline of a lease that was revoked early has passed.
func (tx Tx) recordExpiry(old *Cluster) {
	c := tx.CopyCluster(old.Name)
	pending := *c.PendingFence
	// The time is at least 1, because 0 means that the deadline has not passed.
	pending.ExpiredAt = max(tx.State.Now, 1)
	c.PendingFence = &pending
	tx.Put(c, true)
}

// powerOffHeadStart is how long an assumption waits for the result of the first power-off.
const powerOffHeadStart = 5 * time.Second

// ExplainEvidence adds one finding for each kind of evidence, for a primary whose lease is dead.
// It returns the evidence that allows a release now, or nil.
func (j *Evaluator) ExplainEvidence() (ready *EvidenceStatus) {
	pending := j.Cluster.PendingFence
	for _, e := range j.View.State.Evidence(j.Cluster) {
		left := e.ReadyAt.Sub(j.View.Now)
		// A confirmed power-off is safer than an assumption, so the first attempt gets some extra
		// time.
		firstAttemptRuns := pending.Attempts == 0 && j.View.State.PendingPowerOff(pending.Host) != nil
		if e.Kind == host.EvidenceAssumed && firstAttemptRuns {
			left += powerOffHeadStart
		}
		switch {
		case !e.Available:
			j.AddFinding(EvidenceRule(e.Kind), health.No, "", e.Reason)
		case e.ReadyAt >= entry.Never:
			j.AddFinding(EvidenceRule(e.Kind), health.Wait, "", e.Reason)
		case left > 0:
			j.AddFinding(EvidenceRule(e.Kind), health.Wait, "left="+left.Round(100*time.Millisecond).String(), e.Reason)
		default:
			j.AddFinding(EvidenceRule(e.Kind), health.Yes, "", e.Reason)
			if ready == nil {
				ready = &e
			}
		}
	}
	return ready
}

// ProposeRelease proposes to release the primary on the given evidence.
func (j *Evaluator) ProposeRelease(e *EvidenceStatus) {
	c, rule := j.Cluster, EvidenceRule(e.Kind)
	j.Conclude(rule, "%s is failing over without waiting for %s to be fenced. This is allowed because %s",
		c.Name, c.PrimaryHost, e.Reason)
	j.Propose(rule, j.Verdict.Summary, PlannedAction{
		Kind:     ActionRelease,
		Host:     c.PrimaryHost,
		Member:   c.Primary,
		Evidence: e.Kind,
	})
}

// checkRelease refuses to release a primary unless its lease has ended, and the state shows the
// named evidence and its waiting time has passed.
//
// This is the only way to end an epoch without a power-off, a step-down by the primary, or an
// operator's confirmation. It prevents a promotion while the old primary can still commit (safety
// rule 2 in docs/dev/architecture.md).
func checkRelease(s *Registry, c *Cluster, planned *PlannedAction) *entry.Error {
	if c == nil || c.PendingFence == nil {
		return entry.Unsafef("a failover without fencing cannot start, because the primary has not lost its lease")
	}
	e, holds := s.EvidenceOf(c, planned.Evidence)
	switch {
	case !holds:
		return entry.Unsafef("the failover cannot continue without fencing. The primary of %[2]s may still accept "+
			"writes, because the safeguard %[1]q is not in effect", planned.Evidence, c.Name)
	case s.Now < e.ReadyAt:
		return entry.Unsafef("the failover has to wait another %s for the old primary of %s to stop accepting "+
			"writes. It relies on the safeguard %q instead of a power-off",
			e.ReadyAt.Sub(s.Now), c.Name, planned.Evidence)
	}
	return nil
}

// checkRevoke refuses to end a live lease early, unless the state shows that the primary is
// unreachable and that synchronous replication will allow a failover at once.
func checkRevoke(s *Registry, c *Cluster) *entry.Error {
	if c == nil || c.LacksLivePrimary() {
		return entry.Unsafef("there is no need to revoke the primary's lease early, because the lease has " +
			"already ended")
	}
	if !s.UsesFastFailover(c.Spec) {
		return entry.Unsafef("a failover of %s must wait for the lease to expire, because fast failover is "+
			"disabled", c.Name)
	}
	if !hasTwoFailureSignals(s, c) {
		return entry.Unsafef("the primary keeps its lease for now, because %s may still be up. "+
			"Fast failover starts only when two witnesses cannot reach the host and the primary has also "+
			"disconnected or missed a lease renewal", c.PrimaryHost)
	}
	if _, holds := s.EvidenceOf(c, host.EvidenceSyncReplication); !holds {
		return entry.Unsafef("fast failover without fencing is not possible, because %s has no synchronous standby",
			c.Name)
	}
	return nil
}

// DescribeEvidence returns the name of the mechanism behind a kind of evidence, for use in
// messages.
func DescribeEvidence(evidence host.Evidence) string {
	switch evidence {
	case host.EvidenceSelfFenced:
		return "self-fencing"
	case host.EvidenceSyncReplication:
		return "synchronous replication"
	}
	return string(evidence) + " evidence"
}

// checkNamedEvidence refuses a configuration whose accepted_evidence newly names evidence that the
// settings of the running cluster rule out. An unchanged list passes, so that it does not block
// other changes.
func (s *Registry) checkNamedEvidence(c *Cluster, next *ClusterSpec) *entry.Error {
	rules, ok := c.kind.(interface {
		CheckEvidenceSettings(s *Registry, c *Cluster, evidence host.Evidence) error
	})
	if !ok || next == nil {
		return nil
	}
	for _, evidence := range next.AcceptedEvidence {
		if slices.Contains(c.Spec.AcceptedEvidence, evidence) {
			continue
		}
		if err := rules.CheckEvidenceSettings(s, c, evidence); err != nil {
			return entry.Refusedf("config.evidence",
				"cluster %s cannot rely on %s to prevent split-brain. Reason: %v. If you cannot fix that, remove "+
					"`%s` from `accepted_evidence`",
				c.Name, DescribeEvidence(evidence), err, evidence)
		}
	}
	return nil
}
