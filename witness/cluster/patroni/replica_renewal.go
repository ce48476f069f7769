package patroni

import (
	"time"

	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
)

// ruleReplicaRenewal delays a failover until a replica has shown that it can still renew its lease.
const ruleReplicaRenewal = "candidate.renewal"

// suspectSilence returns for how long a replica is known not to have renewed its lease. It returns 0
// if the probes show that the failure affects only the primary. After a site failure, a replica is
// late while it switches to another witness, and that must not delay the failover.
//
// Probes alone do not show that a replica can renew. They succeed if a firewall blocks only the etcd
// port, and an overloaded witness reports failures late. Lease checkpoints are not late, because the
// loop that expires leases also writes them.
func suspectSilence(view cluster.View, c *cluster.Cluster, replica *cluster.Member) time.Duration {
	remaining, hasCheckpoint := view.State.RemainingTTL(replica.Lease)
	if !hasCheckpoint {
		return 0
	}
	primaryDown, _, _ := host.CheckUnreachable(view.Hosts(), c.PrimaryHost, c.PrimarySince)
	replicaDown, _, _ := host.CheckUnreachable(view.Hosts(), replica.Host, 0)
	if primaryDown && !replicaDown {
		return 0
	}
	return leaseTTL(view.State, replica.Lease) - remaining
}

// replicaRenewalTimeout returns how long a healthy replica may go without renewing its lease. Unlike
// a primary, it often skips a loop (findings/patroni-replica-skips-renewals.sh).
func replicaRenewalTimeout(c *cluster.Cluster) time.Duration {
	return cluster.RenewalTimeout(c.Settings) + c.Settings.RenewalPeriod()
}

// waitsForReplicaRenewal reports whether every candidate may have stopped renewing its lease at the
// same time as the primary, and if so concludes that the failover waits. The wait is not recorded as
// a block, so the failover continues as soon as one candidate renews.
func waitsForReplicaRenewal(eval *cluster.Evaluator) bool {
	view, c := eval.View, eval.Cluster
	// The wait must not hide a cause that needs an operator, such as a broken fence device.
	isBlocked := c.PendingFence.BlockedBy != "" && c.PendingFence.BlockedBy != cluster.RuleSettle
	if isBlocked || c.PendingFence.Attempts > 0 {
		return false
	}
	// An outage of all members began at most one loop after the primary's last renewal, and a
	// checkpoint is up to 1/8 of the TTL old. Half of the TTL also covers a fault that spreads
	// from host to host, such as a new firewall rule.
	ttl := leaseTTL(view.State, c.PrimaryLease)
	sharedSilence := min(ttl-c.Settings.RenewalPeriod()-ttl/8, ttl/2)
	race := newLeaderRace(view.State, c)
	for i := range c.Members {
		m := &c.Members[i]
		if m.Name == c.Primary || race.checkCandidate(m) != nil {
			continue
		}
		if silence := suspectSilence(view, c, m); silence == 0 || silence < sharedSilence {
			return false
		}
	}
	eval.Require(false, health.Finding{
		Rule: ruleReplicaRenewal, Verdict: health.Wait,
		Text: "the failover of " + c.Name + " is waiting for a replica to renew its lease. The replicas are late " +
			"with their renewals too, so primary " + c.Primary + " may be healthy but cut off from the witnesses",
	})
	return true
}
