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

// LeaseBase is the part of a [Keyed] kind that follows from the lease alone: a kind embeds it, and says the rest. The holder is the
// value of the key "leader" below the prefix of the cluster; when its lease ends the key stays until its host is proven off.
type LeaseBase struct{}

// Commands are none: members speak through the key space.
func (LeaseBase) Commands() []entry.Handler[Tx] { return nil }

// ProtectsLeaderKey is so unless fencing is none.
func (LeaseBase) ProtectsLeaderKey(spec *ClusterSpec) bool { return spec.Fencing != FencingNone }

// UsesFenceDevices reports whether the cluster has fence devices that the witnesses use.
func (LeaseBase) UsesFenceDevices(spec *ClusterSpec) bool {
	return spec.Fencing != FencingNone && spec.Fencing != FencingSelf
}

// Adopt takes the keys over that members wrote before the cluster was declared.
func (LeaseBase) Adopt(tx Tx, c *Cluster) {
	tx.Put(c, true)
	spec := c.Spec
	prefix := spec.Prefix()
	res, err := tx.State.KV.Range(kv.RangeRequest{Key: []byte(prefix), RangeEnd: []byte(kv.PrefixEnd(prefix))})
	if err != nil {
		panic(fmt.Sprintf("witness: cannot read the keys below %s: %v", prefix, err))
	}
	if leader := tx.State.KV.Get(prefix + "leader"); leader != nil {
		tx.RecordHostRunning(hostOf(spec, textutil.ToValidUTF8(leader.Value)), leader.Lease)
	}
	for _, kvp := range res.KVs {
		tx.keyChanged(spec.Name, string(kvp.Key[len(prefix):]), &kv.Event{Type: kv.Put, KV: kvp}, Release{})
	}
}

// Reconfigure follows the holder to the host that is declared now.
func (LeaseBase) Reconfigure(tx Tx, c *Cluster) {
	if m := c.Spec.Member(c.Primary); m != nil {
		c.PrimaryHost = m.Host
	}
	tx.RecordHostRunning(c.PrimaryHost, c.PrimaryLease)
}

// CheckRemoval refuses nothing: the keys stay, as in etcd.
func (LeaseBase) CheckRemoval(*Cluster) *entry.Error { return nil }

// Load expects nothing beside the keys.
func (LeaseBase) Load(_ *Cluster, own []byte) bool { return len(own) == 0 }

// CheckFence refuses the power-off of anybody but a holder whose lease is dead, or is condemned by two kinds of signal.
func (LeaseBase) CheckFence(s *Registry, c *Cluster, p *Decision, item *PlannedAction) *entry.Error {
	old := s.Action(item.Replaces)
	again := old != nil && old.Outcome == OutcomePending && old.Kind == item.Kind && old.Host == item.Host // judged when it was planned
	if ok, f := CheckBlastRadius(s, c, item.Host); !ok && !again {
		return entry.Unsafef("%s", f.Text)
	}
	switch {
	// The lease is dead, or this is fast fencing, which the policy must allow and the state must bear out.
	case c.PrimaryHost != item.Host:
		return entry.Unsafef("%s does not run the primary of %s", item.Host, c.Name)
	case c.PendingFence != nil:
		return nil
	case !item.RevokeLease || !s.UsesFastFailover(c.Spec) || c.Settings.Pause:
		return entry.Unsafef("primary %s is not fenced, because its lease is still valid", c.Primary)
	case !suspected(s, c):
		return entry.Unsafef("fast failover requires two independent signals that %s is down", item.Host)
	}
	return nil
}

// Traits describes a kind whose members compete for the leader key through the etcd API.
func (LeaseBase) Traits() Traits { return Traits{SinglePrimary: true, ClientsWriteKeys: true} }

// RemovalEffect depends on whether the members can still use their keys. See KeysOf.
func (LeaseBase) RemovalEffect(s *Registry, c *Cluster) string {
	if s.AccessChecker.HasPrincipals() && c.Spec.Prefix() != (&ClusterSpec{Name: c.Name}).Prefix() {
		return "Patroni will lose access to its etcd keys and stop the primary within seconds. Move Patroni to another DCS first"
	}
	return fmt.Sprintf("split-brain protection will end, so a replica could be promoted while %s still accepts writes", c.lastHolder())
}

// ObsoleteReason returns "": Registry.ObsoleteReason has the only reason that applies to a lease.
func (LeaseBase) ObsoleteReason(*Cluster, string) string { return "" }

// EvaluatePowerOff spares a holder whose lease is alive.
func (LeaseBase) EvaluatePowerOff(q *RequestEvaluator, c *Cluster, member string) bool {
	host, live := q.Request.Host, c.Primary == member && c.PendingFence == nil
	return q.Require(!live, health.Finding{
		Rule: "fence.primary", Verdict: health.VerdictOf(!live),
		Text: textutil.Either(live,
			fmt.Sprintf("powering off %[1]s would cause an outage. It runs %[2]s, the primary of %[3]s, whose lease is valid", host, member, c.Name),
			fmt.Sprintf("%s runs %s, which is not an active primary of %s", host, member, c.Name)),
	}) && q.Require(CheckBlastRadius(q.State, c, host))
}

// OnFenceConfirmed ends the epoch, if the member was the holder.
func (LeaseBase) OnFenceConfirmed(tx Tx, c *Cluster, member string, how Release) {
	if on := hostOf(c.Spec, member); c.FormerPrimaryOn(on) != nil {
		c = tx.CopyCluster(c.Name)
		tx.RecordFormerPrimaryStopped(c, on, message.New("cluster.former-primary-off", "grade", how.Evidence))
		tx.Put(c, true)
	}
	if c.Primary != member {
		return
	}
	if c.PendingFence == nil && c.ProtectsLeaderKey() { // an operator overrode the live lease
		tx.startPendingFence(c, "operator")
	}
	c = tx.CopyCluster(c.Name)
	tx.AddPhase(c, "fenced", message.New("phase.fenced",
		"host", hostOf(c.Spec, member), "grade", how.Evidence, "reason", how.Reason))
	tx.Put(c, true)
	if c.ProtectsLeaderKey() {
		tx.release(c.Name, how)
	}
}

// OnFenceUnconfirmed has nothing to add: the pending fence counts its attempts itself.
func (LeaseBase) OnFenceUnconfirmed(Tx, *Cluster, string) {}

// Status takes a member for in touch while it has a key.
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

// MemberStatus counts the life of a member from the grant of its newest lease.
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

// Connection is empty: a lease outlasts connections.
func (LeaseBase) Connection(*Cluster, string) Connection { return Connection{} }

// Votes: the vote is the leader key, so it is with the host of the holder
// as long as the holder's lease is alive.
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

// Leading: a holder steps down when the time of its lease is over; while the lease is alive nobody knows the end.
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

// UntestedDeviceEffect is the time of the lease, where fast fencing would not wait for it.
func (k LeaseBase) UntestedDeviceEffect(c *Cluster) string {
	fast := c.Spec.FastFailover == "" || c.Spec.FastFailover == FastFailoverOn
	if !fast || !k.UsesFenceDevices(c.Spec) {
		return ""
	}
	return "a failover waits for the lease to expire, despite `fast_failover: on`"
}

// StepViolation has nothing to add to what holds for all kinds.
func (LeaseBase) StepViolation(_, _ *Cluster) string { return "" }

// Violations compares what a cluster says with the keys it stands on.
func (LeaseBase) Violations(s *Registry, old, c *Cluster) (out []string) {
	if old != nil && old.Spec.Prefix() == c.Spec.Prefix() {
		if f := stepFault(old, c); f != "" {
			out = append(out, f)
		}
	}
	leader := s.KV.Get(c.Spec.Prefix() + "leader")
	switch {
	case leader == nil && c.Primary != "":
		out = append(out, fmt.Sprintf("%s has the primary %s, but no leader key", c.Name, c.Primary))
	case leader != nil && textutil.ToValidUTF8(leader.Value) != c.Primary:
		out = append(out, fmt.Sprintf("%s has the primary %s, but its leader key names %s", c.Name, c.Primary, leader.Value))
	case leader != nil && c.Primary != "" && leader.Lease != c.PrimaryLease:
		out = append(out, fmt.Sprintf("%s has lease %d, but its leader key has %d", c.Name, c.PrimaryLease, leader.Lease))
	}
	if leader != nil && c.ProtectsLeaderKey() {
		if lease, ok := s.KV.Lease(leader.Lease); c.Primary != "" && (!ok || lease.Dead != (c.PendingFence != nil)) {
			out = append(out, fmt.Sprintf("%s: the pending fencing does not match the state of the primary's lease", c.Name))
		}
	}
	if c.ProtectsLeaderKey() && c.Primary != "" && s.Host(c.PrimaryHost).Fenced {
		out = append(out, fmt.Sprintf("%s has the primary %s on %s, which is fenced", c.Name, c.Primary, c.PrimaryHost))
	}
	return out
}

// CurrentPrimary returns the holder while its lease is alive.
func (LeaseBase) CurrentPrimary(_ *Registry, c *Cluster) string {
	return textutil.Either(c.PendingFence == nil, c.Primary, "")
}

// IsStandbyCluster is never so.
func (LeaseBase) IsStandbyCluster(*Registry, *Cluster) bool { return false }

// HealthCheckFilter knows the primary only.
func (k LeaseBase) HealthCheckFilter(s *Registry, c *Cluster, check string) func(member string) bool {
	return func(member string) bool { return check == "primary" && member == k.CurrentPrimary(s, c) }
}

// IneligibleReason finds fault with nobody.
func (LeaseBase) IneligibleReason(*Registry, *Cluster, *Member) string { return "" }

// KeyChanged does nothing. A kind overrides it if it uses keys other than the leader key.
func (LeaseBase) KeyChanged(Tx, string, string, *kv.Event) {}

// NeedsEvaluation returns false: by default, only a late or expired lease is a reason to act.
func (LeaseBase) NeedsEvaluation(*Registry, *Cluster) bool { return false }
