// Package example is the least that a kind of cluster takes, as a pattern for the next one. No witness offers it: its test adds
// the row to witness.AllKinds. Members take a lease and put their name into the key "leader"; a holder whose lease ends is
// powered off before anybody else gets the key.
package example

import (
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/message"
)

// Kind is a program that may run only once. cluster.LeaseBase has all that follows from the lease.
type Kind struct{ cluster.LeaseBase }

// Name is what `kind:` says.
func (Kind) Name() string { return "example" }

// Validate wants keys of its own, and a fence device for each member.
func (Kind) Validate(v *host.Validator, path string, spec *cluster.ClusterSpec) {
	v.OneOf(path+".fencing", spec.Fencing, "", cluster.FencingRequired)
	cluster.ValidatePrefix(v, path, spec)
	cluster.ValidateMembers(v, path, spec, true)
}

// Restore notes that the holder of before is not known, and may still run.
func (Kind) Restore(_ cluster.Tx, c *cluster.Cluster) { c.SettleUntil = entry.Never }

// CheckPromotion wants all others off after a restore.
func (Kind) CheckPromotion(s *cluster.Registry, c *cluster.Cluster, member string) *entry.Error {
	for _, other := range c.Spec.Members {
		if c.SettleUntil != 0 && other.Name != member && !s.Host(other.Host).Fenced {
			return entry.Refuse("promotion.restored", message.New("promotion.may-still-run", "member", other.Name, "host", other.Host))
		}
	}
	return nil
}

// IsIdle is so unless a power-off is due.
func (Kind) IsIdle(v cluster.View, c *cluster.Cluster) bool {
	return c.PendingFence == nil || c.PendingFence.Action != "" || v.Now < c.PendingFence.RetryAt
}

// Evaluate powers a holder off whose lease is dead, again and again until that is proven.
func (k Kind) Evaluate(j *cluster.Evaluator) {
	c := j.Cluster
	j.Conclude("lease.alive", "%s", k.Health(j.View, c).Reason)
	if !k.IsIdle(j.View, c) && j.Require(cluster.CheckBlastRadius(j.View.State, c, c.PrimaryHost)) {
		executor := cluster.ExecutorFor(j.View, c.PrimaryHost, c.PendingFence.Attempts)
		j.Propose("failover.fence", j.Verdict.Summary, cluster.PlannedAction{Kind: cluster.ActionFenceOff, Host: c.PrimaryHost, Executor: executor})
	}
}

// EvaluateSwitchover refuses: a holder gives its key up by itself.
func (Kind) EvaluateSwitchover(q *cluster.RequestEvaluator, c *cluster.Cluster) {
	q.Decide("switchover.kind", "stop the primary of "+c.Name+", and another member takes over").Refuse = true
}

// Health goes by the lease alone.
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

// Remediate has members powered on that are off.
func (Kind) Remediate(_ cluster.View, w *cluster.RemediationBuilder) {
	for i := range w.Cluster.Spec.Members {
		w.AddStepsIfHostOff(&w.Cluster.Spec.Members[i])
	}
}
