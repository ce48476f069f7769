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

// Leased is the part of a [Keyed] kind that follows from the lease alone: a kind embeds it, and says the rest. The holder is the
// value of the key "leader" below the prefix of the cluster; when its lease ends the key stays until its host is proven off.
type Leased struct{}

// Commands are none: members speak through the key space.
func (Leased) Commands() []entry.Row[Tx] { return nil }

// Guarded is so unless fencing is none.
func (Leased) Guarded(spec *ClusterSpec) bool { return spec.Fencing != FencingNone }

// Fences reports whether the cluster has fence devices that the witnesses use.
func (Leased) Fences(spec *ClusterSpec) bool {
	return spec.Fencing != FencingNone && spec.Fencing != FencingSelf
}

// Adopt takes the keys over that members wrote before the cluster was declared.
func (Leased) Adopt(tx Tx, c *Cluster) {
	tx.Put(c, true)
	spec := c.Spec
	prefix := spec.Prefix()
	res, err := tx.State.KV.Range(kv.RangeRequest{Key: []byte(prefix), RangeEnd: []byte(kv.PrefixEnd(prefix))})
	if err != nil {
		panic(fmt.Sprintf("witness: cannot read the keys below %s: %v", prefix, err))
	}
	if leader := tx.State.KV.Get(prefix + "leader"); leader != nil {
		tx.SeenOn(hostOf(spec, textutil.Text(leader.Value)), leader.Lease)
	}
	for _, kvp := range res.KVs {
		tx.keyChanged(spec.Name, string(kvp.Key[len(prefix):]), &kv.Event{Type: kv.Put, KV: kvp}, Release{})
	}
}

// Redeclare follows the holder to the host that is declared now.
func (Leased) Redeclare(tx Tx, c *Cluster) {
	if m := c.Spec.Member(c.Holder); m != nil {
		c.HolderHost = m.Host
	}
	tx.SeenOn(c.HolderHost, c.HolderLease)
}

// MayDrop refuses nothing: the keys stay, as in etcd.
func (Leased) MayDrop(*Cluster) *entry.Error { return nil }

// Load expects nothing beside the keys.
func (Leased) Load(_ *Cluster, own []byte) bool { return len(own) == 0 }

// CheckFence refuses the power-off of anybody but a holder whose lease is dead, or is condemned by two kinds of signal.
func (Leased) CheckFence(s *Registry, c *Cluster, p *Plan, item *PlanItem) *entry.Error {
	old := s.Action(item.Replaces)
	again := old != nil && old.Outcome == Pending && old.Kind == item.Kind && old.Host == item.Host // judged when it was planned
	if ok, f := RuleBlast(s, c, item.Host); !ok && !again {
		return entry.Unsafe("%s", f.Text)
	}
	switch {
	// The lease is dead, or this is fast fencing, which the policy must allow and the state must bear out.
	case c.HolderHost != item.Host:
		return entry.Unsafe("%s does not run the primary of %s", item.Host, c.Name)
	case c.PendingFence != nil:
		return nil
	case !item.Condemn || !s.FastFailover(c.Spec) || c.Settings.Pause:
		return entry.Unsafe("primary %s is not fenced, because its lease is still valid", c.Holder)
	case !suspected(s, c):
		return entry.Unsafe("fast failover requires two independent signals that %s is down", item.Host)
	}
	return nil
}

// Traits describes a kind whose members compete for the leader key through the etcd API.
func (Leased) Traits() Traits { return Traits{SinglePrimary: true, ClientsWriteKeys: true} }

// RemovalEffect depends on whether the members can still use their keys. See KeysOf.
func (Leased) RemovalEffect(s *Registry, c *Cluster) string {
	if s.People.HasPrincipals() && c.Spec.Prefix() != (&ClusterSpec{Name: c.Name}).Prefix() {
		return "Patroni will lose access to its etcd keys and stop the primary within seconds. Move Patroni to another DCS first"
	}
	return fmt.Sprintf("split-brain protection will end, so a replica could be promoted while %s still accepts writes", c.lastHolder())
}

// Obsolete returns "": Registry.Obsolete has the only reason that applies to a lease.
func (Leased) Obsolete(*Cluster, string) string { return "" }

// MayOff spares a holder whose lease is alive.
func (Leased) MayOff(q *RequestJudge, c *Cluster, member string) bool {
	host, live := q.Request.Host, c.Holder == member && c.PendingFence == nil
	return q.Gate(!live, health.Finding{
		Rule: "fence.primary", Verdict: health.YesOrNo(!live),
		Text: textutil.Either(live,
			fmt.Sprintf("powering off %[1]s would cause an outage. It runs %[2]s, the primary of %[3]s, whose lease is valid", host, member, c.Name),
			fmt.Sprintf("%s runs %s, which is not an active primary of %s", host, member, c.Name)),
	}) && q.Gate(RuleBlast(q.State, c, host))
}

// ProvenOff ends the epoch, if the member was the holder.
func (Leased) ProvenOff(tx Tx, c *Cluster, member string, how Release) {
	if on := hostOf(c.Spec, member); c.FormerPrimaryOn(on) != nil {
		c = tx.CopyOf(c.Name)
		tx.FormerPrimaryStopped(c, on, message.New("cluster.former-primary-off", "grade", how.Grade))
		tx.Put(c, true)
	}
	if c.Holder != member {
		return
	}
	if c.PendingFence == nil && c.Guarded() { // an operator overrode the live lease
		tx.startPendingFence(c, "operator")
	}
	c = tx.CopyOf(c.Name)
	tx.Phase(c, "fenced", message.New("phase.fenced",
		"host", hostOf(c.Spec, member), "grade", how.Grade, "reason", how.Reason))
	tx.Put(c, true)
	if c.Guarded() {
		tx.release(c.Name, how)
	}
}

// Unproven has nothing to add: the pending fence counts its attempts itself.
func (Leased) Unproven(Tx, *Cluster, string) {}

// Status takes a member for in touch while it has a key.
func (Leased) Status(c *Cluster) Status {
	missing := func(spec MemberSpec) bool {
		m := c.MemberNamed(spec.Name)
		return m == nil || m.Name != c.Holder && !m.Healthy()
	}
	return Status{
		Degraded: c.Holder == "" || c.PendingFence != nil || slices.ContainsFunc(c.Spec.Members, missing),
		InUse:    c.Holder != "" || c.PendingFence != nil || len(c.Members) > 0, InTouch: len(c.Members),
	}
}

// Standing counts the life of a member from the grant of its newest lease.
func (Leased) Standing(s *Registry, c *Cluster, member string) Standing {
	out := Standing{Holds: c.Holder == member}
	if former := c.FormerPrimaryOn(hostOf(c.Spec, member)); former != nil {
		out.Attempts = former.Attempts
	}
	if m := c.MemberNamed(member); m != nil {
		out.InTouch = true
		out.Since, _ = s.grantedAt.Get(m.Lease)
	}
	if granted, _ := s.grantedAt.Get(c.HolderLease); out.Holds {
		out.Since = max(out.Since, granted)
	}
	return out
}

// Link is empty: a lease outlasts connections.
func (Leased) Link(*Cluster, string) Link { return Link{} }

// Votes: the vote is the leader key, so it is with the host of the holder
// as long as the holder's lease is alive.
func (Leased) Votes(_ *Registry, c *Cluster, host string) (bool, string) {
	switch {
	case c.Holder == "":
		return false, fmt.Sprintf("%s has no primary", c.Name)
	case c.HolderHost != host:
		return false, fmt.Sprintf("the primary of %[2]s runs on %[1]s, not on %[3]s", c.HolderHost, c.Name, host)
	case c.PendingFence != nil:
		return false, fmt.Sprintf("the primary on %s has lost the lease of %s", host, c.Name)
	}
	return true, fmt.Sprintf("%s runs the primary of %s", host, c.Name)
}

// Leading: a holder steps down when the time of its lease is over; while the lease is alive nobody knows the end.
func (Leased) Leading(s *Registry, c *Cluster, member string, now entry.Time) time.Duration {
	if former := c.FormerPrimaryOn(hostOf(c.Spec, member)); former != nil {
		return max(former.LeaseEnd.Sub(now), 0)
	}
	switch {
	case c.Holder != member || !c.Guarded():
		return 0
	case c.PendingFence == nil:
		return entry.Forever
	}
	return max(LeaseEnd(s, c).Sub(now), 0)
}

// ProofCost is the time of the lease, where fast fencing would not wait for it.
func (k Leased) ProofCost(c *Cluster) string {
	fast := c.Spec.Fast == "" || c.Spec.Fast == FastOn
	if !fast || !k.Fences(c.Spec) {
		return ""
	}
	return "a failover waits for the lease to expire, despite `fast_failover: on`"
}

// StepFault has nothing to add to what holds for all kinds.
func (Leased) StepFault(_, _ *Cluster) string { return "" }

// Faults compares what a cluster says with the keys it stands on.
func (Leased) Faults(s *Registry, old, c *Cluster) (out []string) {
	if old != nil && old.Spec.Prefix() == c.Spec.Prefix() {
		if f := stepFault(old, c); f != "" {
			out = append(out, f)
		}
	}
	leader := s.KV.Get(c.Spec.Prefix() + "leader")
	switch {
	case leader == nil && c.Holder != "":
		out = append(out, fmt.Sprintf("%s has the primary %s, but no leader key", c.Name, c.Holder))
	case leader != nil && textutil.Text(leader.Value) != c.Holder:
		out = append(out, fmt.Sprintf("%s has the primary %s, but its leader key names %s", c.Name, c.Holder, leader.Value))
	case leader != nil && c.Holder != "" && leader.Lease != c.HolderLease:
		out = append(out, fmt.Sprintf("%s has lease %d, but its leader key has %d", c.Name, c.HolderLease, leader.Lease))
	}
	if leader != nil && c.Guarded() {
		if lease, ok := s.KV.Lease(leader.Lease); c.Holder != "" && (!ok || lease.Dead != (c.PendingFence != nil)) {
			out = append(out, fmt.Sprintf("%s: the pending fencing does not match the state of the primary's lease", c.Name))
		}
	}
	if c.Guarded() && c.Holder != "" && s.Host(c.HolderHost).Fenced {
		out = append(out, fmt.Sprintf("%s has the primary %s on %s, which is fenced", c.Name, c.Holder, c.HolderHost))
	}
	return out
}

// Leads returns the holder while its lease is alive.
func (Leased) Leads(_ *Registry, c *Cluster) string {
	return textutil.Either(c.PendingFence == nil, c.Holder, "")
}

// Standby is never so.
func (Leased) Standby(*Registry, *Cluster) bool { return false }

// Answers knows the primary only.
func (k Leased) Answers(s *Registry, c *Cluster, check string) func(member string) bool {
	return func(member string) bool { return check == "primary" && member == k.Leads(s, c) }
}

// Unfit finds fault with nobody.
func (Leased) Unfit(*Registry, *Cluster, *Member) string { return "" }

// KeyChanged does nothing. A kind overrides it if it uses keys other than the leader key.
func (Leased) KeyChanged(Tx, string, string, *kv.Event) {}

// Dirty returns false: by default, only a late or expired lease is a reason to act.
func (Leased) Dirty(*Registry, *Cluster) bool { return false }
