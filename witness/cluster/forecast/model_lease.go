package forecast

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/lease"
)

// leaseModel simulates a failure in a lease cluster, where the witnesses choose the new primary
// from the replication positions that the members report.
type leaseModel struct{ defaultModel }

// hasData reports whether any primary may have written data. Latest.Epoch stays 0 for a service
// without data.
func (leaseModel) hasData(t *trial) bool { return lease.StateOf(t.original).Latest.Epoch > 0 }

func (leaseModel) isLagKnown(t *trial, member string) bool {
	return lease.IsLagKnown(t.original, member)
}

func (leaseModel) isSynchronous(t *trial) bool {
	return lease.StateOf(t.original).Latest.Mode == api.ModeSync
}

// applyLag returns the longest time that any successor needs to apply the changes it has received.
func (leaseModel) applyLag(t *trial) (longest time.Duration) {
	for _, member := range t.successors {
		longest = max(longest, lease.ApplyLag(t.original, member))
	}
	return longest
}

// epochEnded makes the standbys of the cluster, and of all clusters in its colocation group, report
// their positions. The promotion rules wait for these reports.
func (leaseModel) epochEnded(t *trial) {
	for _, c := range t.before.State.ColocationGroup(t.original) {
		t.reportFinalPositions(c)
	}
}

// reportFinalPositions simulates the report that each surviving standby sends after the primary's
// epoch (its term as primary) has ended.
func (t *trial) reportFinalPositions(c *cluster.Cluster) {
	for _, m := range lease.StateOf(c).Replicas {
		if m.Session == 0 || m.Member == c.Primary || t.losesMember(m.Member) {
			continue
		}
		// The replica is assumed to have received everything that any member is known to have had.
		if t.isActiveCandidate(c, &m) {
			m.Report.Position = highestPositionSince(c, m.LastFollowedEpoch)
			m.Report.CurrentHistory = ""
		}
		// After states that the position was read after the epoch had ended, which the promotion
		// rules require.
		m.Report.After = c.Epoch
		// The standby also reports that it gives no more failsafe promises, with which a primary
		// could keep running without its lease. None is outstanding, because a dead primary has
		// asked for none.
		m.Report.Failsafe.Stopped = lease.StateOf(c).Failsafe.Generation
		t.apply(lease.MemberUpdate{
			Lease:   c.Name,
			Member:  m.Member,
			Session: m.Session,
			Report:  m.Report,
			Origin:  m.Origin,
		})
	}
}

// isActiveCandidate reports whether a replica was eligible for promotion before the failure, has
// data, and has reported within the last two TTLs.
//
// Positions are written to the Raft log only once per TTL, each at a different moment, so the state
// does not show which of these replicas is ahead. The trial assumes that each one is up to date.
func (t *trial) isActiveCandidate(c *cluster.Cluster, replica *lease.Replica) bool {
	reportedRecently := t.before.Now.Sub(replica.ReportedAt) < 2*lease.TTL(c.Spec)
	if !reportedRecently || len(replica.HighWaterMark) == 0 {
		return false
	}
	return t.before.State.CheckEligible(c, c.MemberNamed(replica.Member)) == nil
}

// highestPositionSince returns, for each replication history, the highest position reached by any
// member that has replicated or been the primary in the given epoch or a later one.
func highestPositionSince(c *cluster.Cluster, epoch uint64) api.Position {
	highest := api.Position{}
	for _, replica := range lease.StateOf(c).Replicas {
		if replica.LastFollowedEpoch < epoch {
			continue
		}
		for history, n := range replica.HighWaterMark {
			highest[history] = max(highest[history], n)
		}
	}
	return highest
}

// replicaTimeout is how long a synchronous primary is assumed to wait for a failed replica. It
// results from the default timeouts of the agent's drivers, whose settings the witnesses do not
// know.
const replicaTimeout = 5 * time.Second

// lossLimit returns the limit that docs/concepts/leases.md derives from the promotion rules.
func (leaseModel) lossLimit(p *Predictor) time.Duration {
	return 2*lease.MaxLagTime(p.cluster.Spec) + lease.TTL(p.cluster.Spec)
}

// checkRunsWithoutWitnesses applies failsafe mode, which needs every replica. In maintenance mode,
// the primary does not fence itself.
func (leaseModel) checkRunsWithoutWitnesses(p *Predictor, f *cluster.Failure) error {
	switch status := lease.FailsafeStatusOf(p.cluster); {
	case lease.IsMultiPrimary(p.cluster) && len(f.Hosts) > 0:
		return fmt.Errorf("writes would stop. "+
			"Host %s would be down, and the remaining Galera node cannot run alone without the witnesses' "+
			"permission", f.Hosts[0])
	case p.cluster.Settings.Pause, lease.IsMultiPrimary(p.cluster):
		return nil
	case !status.Available:
		return errors.New("the primary would stop. Failsafe mode cannot prevent this at present: " + status.Reason)
	case len(f.Hosts) > 0:
		return fmt.Errorf("the primary would stop. Failsafe mode could not prevent this, because %s would be down",
			f.Hosts[0])
	}
	return nil
}

// checkCanCommit requires that the survivor of a multi-primary pair would get the deciding vote.
func (leaseModel) checkCanCommit(p *Predictor, _ *cluster.Failure, primary string) error {
	return lease.CheckSurvivesPeer(p.cluster, primary)
}

// commitPause returns replicaTimeout if no synchronous replica remains. The primary needs the
// acknowledgment of only one replica.
func (leaseModel) commitPause(p *Predictor, f *cluster.Failure) time.Duration {
	standbys := p.synchronousStandbys()
	if len(standbys) == 0 || slices.ContainsFunc(standbys, func(name string) bool { return p.survives(f, name) }) {
		return 0
	}
	return replicaTimeout
}

// appendProfile appends the primary's self-fencing and replication mode, and what the promotion
// rules know about each member.
func (leaseModel) appendProfile(p *Predictor, profile []byte) ([]byte, bool) {
	c, state := p.cluster, lease.StateOf(p.cluster)
	profile = fmt.Appendln(profile, state.SelfFencing, state.SelfFencingTimeout, state.RebootClaim, state.Latest.Mode,
		state.Latest.Epoch > 0, state.Latest.Unreplicated != "", state.Failsafe.Enabled, state.Failsafe.EndsAt != 0)
	if lease.IsMultiPrimary(c) { // The profile does not describe the deciding vote.
		return nil, false
	}
	t := newTrial(p.view, c, c.Primary)
	for _, m := range c.Spec.Members {
		replica := state.Replica(m.Name)
		if replica.Session == 0 {
			return nil, false
		}
		// The profile has no positions, so each replica must be up to date in the trial.
		hasEverything := replica.Report.Position.Covers(highestPositionSince(c, 0))
		if m.Name != c.Primary && !hasEverything && !t.isActiveCandidate(c, replica) {
			return nil, false
		}
		report := &replica.Report
		isPreferred := c.Spec.PreferredSite != "" && p.view.State.SiteOf(m.Host) == c.Spec.PreferredSite
		profile = fmt.Appendln(profile, isPreferred, report.SelfFencing, report.SelfFencingTimeout,
			report.StartsReadOnly, report.MayBePrimary, report.Failsafe.Remaining,
			slices.Contains(state.Failsafe.Required, m.Name), replica.LastSessionEpoch >= state.Latest.Epoch)
	}
	return profile, true
}
