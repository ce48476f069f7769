package cluster

import (
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/kv"
	"github.com/quorate/quorate/witness/message"
)

// LeaseBase implements the methods of a [KeyedKind] that follow from the primary's lease alone. A
// kind embeds it and implements the rest.
//
// The primary is the value of the leader key, which is the key "leader" below the cluster's prefix.
// When its lease ends, the cluster gets a PendingFence, and the key stays until the primary is
// known to have stopped.
type LeaseBase struct{}

// Commands returns no commands, because the members communicate through etcd keys.
func (LeaseBase) Commands() []entry.Handler[Tx] { return nil }

// ProtectsLeaderKey reports whether the leader key outlives its lease. That is the case unless the
// cluster has `fencing: none`.
func (LeaseBase) ProtectsLeaderKey(spec *ClusterSpec) bool { return spec.Fencing != FencingNone }

// UsesFenceDevices reports whether the cluster has fence devices that the witnesses use.
func (LeaseBase) UsesFenceDevices(spec *ClusterSpec) bool {
	return spec.Fencing != FencingNone && spec.Fencing != FencingSelf
}

// Adopt stores a new cluster, and processes the keys that its members wrote before it was
// configured as if they had just been written.
func (LeaseBase) Adopt(tx Tx, c *Cluster) {
	tx.Put(c, true)
	spec := c.Spec
	prefix := spec.Prefix()
	res, err := tx.State.KV.Range(kv.RangeRequest{Key: []byte(prefix), RangeEnd: []byte(kv.PrefixEnd(prefix))})
	if err != nil {
		panic(fmt.Sprintf("witness: cannot read the keys below %s: %v", prefix, err))
	}
	// A leader key with a recent lease shows that its host is running, even if the host is still
	// marked as fenced.
	if leader := tx.State.KV.Get(prefix + "leader"); leader != nil {
		tx.RecordHostRunning(hostOf(spec, textutil.ToValidUTF8(leader.Value)), leader.Lease)
	}
	for _, kvp := range res.KVs {
		tx.onKeyChanged(spec.Name, string(kvp.Key[len(prefix):]), &kv.Event{Type: kv.Put, KV: kvp}, Release{})
	}
}

// Reconfigure updates PrimaryHost to the host on which the primary is now configured, and clears a
// fenced mark of that host if the primary's lease shows that it is running.
func (LeaseBase) Reconfigure(tx Tx, c *Cluster) {
	if m := c.Spec.Member(c.Primary); m != nil {
		c.PrimaryHost = m.Host
	}
	tx.RecordHostRunning(c.PrimaryHost, c.PrimaryLease)
}

// CheckRemoval always allows the removal. The keys stay, and behave like ordinary etcd keys.
func (LeaseBase) CheckRemoval(*Cluster) *entry.Error { return nil }

// Load accepts only an empty kind state, because LeaseBase stores nothing besides the keys.
func (LeaseBase) Load(_ *Cluster, own []byte) bool { return len(own) == 0 }

// CheckFence refuses an automatic power-off unless its target is the primary's host, and either the
// primary's lease has ended or fast failover applies. Fast failover revokes a valid lease, so it
// must be enabled, and two independent signals must show that the host is down. These checks keep a
// wrong decision from powering off a healthy primary.
func (LeaseBase) CheckFence(s *Registry, c *Cluster, decision *Decision, planned *PlannedAction) *entry.Error {
	old := s.Action(planned.Replaces)
	// An action that only gets a new executor passed the blast radius check when it was first
	// decided.
	replacesPending := old != nil && old.Outcome == OutcomePending
	isReassignment := replacesPending && old.Kind == planned.Kind && old.Host == planned.Host
	if ok, f := CheckBlastRadius(s, c, planned.Host); !ok && !isReassignment {
		return entry.Unsafef("%s", f.Text)
	}
	switch {
	case c.PrimaryHost != planned.Host:
		return entry.Unsafef("%s will not be fenced, because it does not run the primary of %s", planned.Host, c.Name)
	case c.PendingFence != nil:
		return nil
	case !planned.RevokeLease || !s.UsesFastFailover(c.Spec) || c.Settings.Pause:
		return entry.Unsafef("primary %s will not be fenced, because its lease is still valid", c.Primary)
	case !hasTwoFailureSignals(s, c):
		return entry.Unsafef("%s will not be fenced yet. Fast failover requires two independent signals that the "+
			"host is down, such as an unreachable host and an overdue lease renewal", planned.Host)
	}
	return nil
}

// Traits describes a kind whose members compete for the leader key through the etcd API.
func (LeaseBase) Traits() Traits { return Traits{SinglePrimary: true, ClientsWriteKeys: true} }

// RemovalEffect describes what happens to the members if the cluster is removed. With access
// control, Patroni keeps access to its keys only if they are at the default prefix for the
// cluster's name. See [Registry.ClusterKeyPrefix].
func (LeaseBase) RemovalEffect(s *Registry, c *Cluster) string {
	if s.AccessChecker.HasPrincipals() && c.Spec.Prefix() != (&ClusterSpec{Name: c.Name}).Prefix() {
		return "Patroni will lose access to its etcd keys and stop the primary within seconds. " +
			"Move Patroni to another DCS first"
	}
	return fmt.Sprintf("split-brain protection will end, so a replica could be promoted while %s still accepts writes",
		c.describePrimary())
}

// CheckFenceNeeded returns nil, because [Registry.CheckActionMayStart] has the only rule that
// applies to a lease.
func (LeaseBase) CheckFenceNeeded(*Cluster, string) error { return nil }

// EvaluatePowerOff reports whether a requested power-off may continue. Unless the request overrides
// the rule, it refuses to power off a primary with a valid lease, or to leave too few hosts of the
// cluster running.
func (LeaseBase) EvaluatePowerOff(q *RequestEvaluator, c *Cluster, member string) bool {
	host := q.Request.Host
	isLivePrimary := c.Primary == member && c.PendingFence == nil
	text := fmt.Sprintf("host %s runs no primary of %[3]s that has a valid lease. Member %[2]s is a replica or has "+
		"lost its lease", host, member, c.Name)
	if isLivePrimary {
		text = fmt.Sprintf("powering off %[1]s would cause an outage. "+
			"It runs %[2]s, which is the primary of %[3]s and has a valid lease", host, member, c.Name)
	}
	finding := health.Finding{Rule: "fence.primary", Verdict: health.VerdictOf(!isLivePrimary), Text: text}
	if !q.Require(!isLivePrimary, finding) {
		return false
	}
	return q.Require(CheckBlastRadius(q.State, c, host))
}

// OnFenceConfirmed updates a cluster after the host of a member was confirmed off. It stops
// tracking the member as a former primary. If the member is the primary and the leader key is
// protected, it ends the epoch.
func (LeaseBase) OnFenceConfirmed(tx Tx, c *Cluster, member string, release Release) {
	if on := hostOf(c.Spec, member); c.FormerPrimaryOn(on) != nil {
		c = tx.CopyCluster(c.Name)
		tx.RecordFormerPrimaryStopped(c, on, message.New("cluster.former-primary-off", "grade", release.Evidence))
		tx.Put(c, true)
	}
	if c.Primary != member {
		return
	}
	// An operator has overridden the rule that protects a primary with a valid lease.
	if c.PendingFence == nil && c.ProtectsLeaderKey() {
		tx.startPendingFence(c, "operator")
	}
	c = tx.CopyCluster(c.Name)
	tx.AddPhase(c, "fenced", message.New("phase.fenced",
		"host", hostOf(c.Spec, member), "grade", release.Evidence, "reason", release.Reason))
	tx.Put(c, true)
	if c.ProtectsLeaderKey() {
		tx.releasePrimary(c.Name, release)
	}
}

// OnFenceUnconfirmed does nothing, because the PendingFence already counts the attempts.
func (LeaseBase) OnFenceUnconfirmed(Tx, *Cluster, string) {}

// Status describes the cluster. A member counts as connected while it has a key. The cluster is
// degraded if it has no live primary, a member is missing, or a replica is unhealthy.
func (LeaseBase) Status(c *Cluster) Status {
	missing := func(spec MemberSpec) bool {
		m := c.MemberNamed(spec.Name)
		return m == nil || m.Name != c.Primary && !m.Healthy()
	}
	return Status{
		Degraded: c.Primary == "" || c.PendingFence != nil || slices.ContainsFunc(c.Spec.Members, missing),
		InUse:    c.Primary != "" || c.PendingFence != nil || len(c.Members) > 0, ConnectedMembers: len(c.Members),
	}
}

// MemberStatus describes a member. SinceIndex is the Raft index at which its newest lease was
// granted. FenceAttempts counts the unconfirmed power-offs of a former primary, which is one that
// was replaced without a confirmed power-off.
func (LeaseBase) MemberStatus(s *Registry, c *Cluster, member string) MemberStatus {
	out := MemberStatus{IsPrimary: c.Primary == member}
	if former := c.FormerPrimaryOn(hostOf(c.Spec, member)); former != nil {
		out.FenceAttempts = former.Attempts
	}
	if m := c.MemberNamed(member); m != nil {
		out.Connected = true
		out.SinceIndex, _ = s.grantedAt.Get(m.Lease)
	}
	if granted, _ := s.grantedAt.Get(c.PrimaryLease); out.IsPrimary {
		out.SinceIndex = max(out.SinceIndex, granted)
	}
	return out
}

// Connection returns the zero value, because a lease does not depend on a connection.
func (LeaseBase) Connection(*Cluster, string) Connection { return Connection{} }

// HasVote reports whether a host may request power actions for the cluster, with an explanation.
// The leader key serves as the vote, so only the host of a primary with a valid lease has it.
func (LeaseBase) HasVote(_ *Registry, c *Cluster, host string) (bool, string) {
	switch {
	case c.Primary == "":
		return false, fmt.Sprintf("%s has no primary", c.Name)
	case c.PrimaryHost != host:
		return false, fmt.Sprintf("the primary of %[2]s runs on %[1]s, not on %[3]s", c.PrimaryHost, c.Name, host)
	case c.PendingFence != nil:
		return false, fmt.Sprintf("the primary on %s has lost the lease of %s", host, c.Name)
	}
	return true, fmt.Sprintf("%s runs the primary of %s", host, c.Name)
}

// RemainingPrimaryTime returns how long an unreachable member may still act as the primary. A
// primary steps down when its lease runs out. While the lease is valid, its end is not known, and
// the result is entry.Forever. A former primary, which was replaced without a confirmed power-off,
// may believe in its lease until its LeaseEnd.
func (LeaseBase) RemainingPrimaryTime(s *Registry, c *Cluster, member string, now entry.Time) time.Duration {
	if former := c.FormerPrimaryOn(hostOf(c.Spec, member)); former != nil {
		return max(former.LeaseEnd.Sub(now), 0)
	}
	switch {
	case c.Primary != member || !c.ProtectsLeaderKey():
		return 0
	case c.PendingFence == nil:
		return entry.Forever
	}
	return max(LeaseEnd(s, c).Sub(now), 0)
}

// UntestedDeviceEffect explains that an untested fence device makes a fast failover wait for the
// lease to expire. It returns "" if the cluster does not use fast failover or fence devices.
func (k LeaseBase) UntestedDeviceEffect(c *Cluster) string {
	fast := c.Spec.FastFailover == "" || c.Spec.FastFailover == FastFailoverOn
	if !fast || !k.UsesFenceDevices(c.Spec) {
		return ""
	}
	return "a failover would wait for the lease to expire, although `fast_failover` is `on`"
}

// CheckStep returns nil, because LeaseBase adds no rule to those that apply to all kinds.
func (LeaseBase) CheckStep(_, _ *Cluster) error { return nil }

// Violations returns the safety rules that the cluster breaks, for the simulator. It checks the
// change from old, which may be nil, and that the cluster agrees with its leader key, its lease and
// the state of its host.
func (LeaseBase) Violations(s *Registry, old, c *Cluster) (out []string) {
	if old != nil && old.Spec.Prefix() == c.Spec.Prefix() {
		if err := checkStep(old, c); err != nil {
			out = append(out, err.Error())
		}
	}
	leader := s.KV.Get(c.Spec.Prefix() + "leader")
	switch {
	case leader == nil && c.Primary != "":
		out = append(out, fmt.Sprintf("%s has the primary %s, but no leader key", c.Name, c.Primary))
	case leader != nil && textutil.ToValidUTF8(leader.Value) != c.Primary:
		out = append(out,
			fmt.Sprintf("%s has the primary %s, but its leader key names %s", c.Name, c.Primary, leader.Value))
	case leader != nil && c.Primary != "" && leader.Lease != c.PrimaryLease:
		out = append(out,
			fmt.Sprintf("the primary of %s has lease %d, "+
				"but the leader key is attached to lease %d", c.Name, c.PrimaryLease, leader.Lease))
	}
	if leader != nil && c.ProtectsLeaderKey() {
		if lease, ok := s.KV.Lease(leader.Lease); c.Primary != "" && (!ok || lease.Dead != (c.PendingFence != nil)) {
			out = append(out,
				fmt.Sprintf("%s: the pending fencing does not match the state of the primary's lease", c.Name))
		}
	}
	if c.ProtectsLeaderKey() && c.Primary != "" && s.Host(c.PrimaryHost).Fenced {
		out = append(out, fmt.Sprintf("%s has the primary %s on %s, which is fenced", c.Name, c.Primary, c.PrimaryHost))
	}
	return out
}

// CurrentPrimary returns the primary while its lease is valid, and otherwise "".
func (LeaseBase) CurrentPrimary(_ *Registry, c *Cluster) string {
	if c.PendingFence != nil {
		return ""
	}
	return c.Primary
}

// IsStandbyCluster returns false, because only Patroni has standby clusters.
func (LeaseBase) IsStandbyCluster(*Registry, *Cluster) bool { return false }

// HealthCheckFilter returns a filter that accepts only the current primary, and only for the check
// "primary".
func (k LeaseBase) HealthCheckFilter(s *Registry, c *Cluster, check string) func(member string) bool {
	return func(member string) bool { return check == "primary" && member == k.CurrentPrimary(s, c) }
}

// CheckEligible returns nil, because by default every member may be promoted.
func (LeaseBase) CheckEligible(*Registry, *Cluster, *Member) error { return nil }

// KeyChanged does nothing. A kind overrides it if it uses keys other than the leader key.
func (LeaseBase) KeyChanged(Tx, string, string, *kv.Event) {}

// NeedsEvaluation returns false: by default, only a late or expired lease is a reason to act.
func (LeaseBase) NeedsEvaluation(*Registry, *Cluster) bool { return false }
