// Package example is a minimal cluster kind that serves as a template for new kinds. No witness
// offers it, and only its test adds it to witness.AllKinds.
//
// A member becomes primary by acquiring a lease and writing its name to the key "leader". A primary
// whose lease expires is powered off before another member can get the key.
package example

import (
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/message"
)

// Kind implements [cluster.Kind] for a program that must run on only one member at a time. The
// embedded [cluster.LeaseBase] provides all behavior that follows from the lease.
type Kind struct{ cluster.LeaseBase }

// Name returns the value of `kind:` in the configuration.
func (Kind) Name() string { return "example" }

// Validate requires a key prefix that no other cluster uses, and a fence device for each member.
func (Kind) Validate(v *host.Validator, path string, spec *cluster.ClusterSpec) {
	v.OneOf(path+".fencing", spec.Fencing, "", cluster.FencingRequired)
	cluster.ValidatePrefix(v, path, spec)
	cluster.ValidateMembers(v, path, spec, true)
}

// Restore marks the cluster as unsettled after a restore from a backup, because the previous
// primary is unknown and may still be running. CheckPromotion enforces the mark.
func (Kind) Restore(_ cluster.Tx, c *cluster.Cluster) { c.SettleUntil = entry.Never }

// CheckPromotion refuses the first promotion after a restore until the hosts of all other members
// are fenced. Any of them could still be running as primary.
func (Kind) CheckPromotion(s *cluster.Registry, c *cluster.Cluster, member string) *entry.Error {
	for _, other := range c.Spec.Members {
		if c.SettleUntil != 0 && other.Name != member && !s.IsConfirmedOff(c, other.Host) {
			return entry.Refuse("promotion.restored",
				message.New("promotion.may-still-run", "member", other.Name, "host", other.Host))
		}
	}
	return nil
}

// IsIdle returns true unless a power-off is due: fencing is pending, no attempt is in progress, and
// the retry time has come.
func (Kind) IsIdle(v cluster.View, c *cluster.Cluster) bool {
	return c.PendingFence == nil || c.PendingFence.Action != "" || v.Now < c.PendingFence.RetryAt
}

// Evaluate proposes to power off a primary whose lease has expired. It repeats the proposal until
// the power-off is confirmed.
func (k Kind) Evaluate(eval *cluster.Evaluator) {
	c := eval.Cluster
	eval.Conclude("lease.alive", "%s", k.Health(eval.View, c).Reason)
	if !k.IsIdle(eval.View, c) && eval.Require(cluster.CheckBlastRadius(eval.View.State, c, c.PrimaryHost)) {
		executor := cluster.ExecutorFor(eval.View, c.PrimaryHost, c.PendingFence.Attempts)
		eval.Propose("failover.fence", eval.Verdict.Summary, cluster.PlannedAction{
			Kind:     cluster.ActionFenceOff,
			Host:     c.PrimaryHost,
			Executor: executor,
		})
	}
}

// EvaluateSwitchover refuses every switchover, because a primary of this kind releases its key
// itself.
func (Kind) EvaluateSwitchover(eval *cluster.RequestEvaluator, c *cluster.Cluster) {
	eval.Decide("switchover.kind",
		"cluster "+c.Name+" does not support switchovers. To let another member take over, "+
			"stop the primary").Refuse = true
}

// Health assesses the cluster only by the state of the primary's lease.
func (Kind) Health(_ cluster.View, c *cluster.Cluster) health.Health {
	switch {
	case c.Primary == "":
		return health.New(c.Name, health.CauseNoSuccessor, "start a member", "%s has no primary", c.Name)
	case c.PendingFence != nil:
		return health.New(c.Name, health.CauseFencing, "",
			"primary %s has lost its lease, and its host %s is being fenced", c.Primary, c.PrimaryHost)
	}
	return health.New(c.Name, health.CauseReady, "", "%s is the primary of %s", c.Primary, c.Name)
}

// Remediate adds the steps to power on the members whose hosts are off.
func (Kind) Remediate(_ cluster.View, builder *cluster.RemediationBuilder) {
	for i := range builder.Cluster.Spec.Members {
		builder.AddStepsIfHostOff(&builder.Cluster.Spec.Members[i])
	}
}
