package forecast

import (
	"slices"
	"strings"

	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/health"
)

// predictFailover returns the effect of a failure that includes the primary, or a corosync node
// with the vote. The witnesses keep their quorum.
func (p *Predictor) predictFailover(f *cluster.Failure) Effect {
	c := p.cluster
	if effect, isDecided := p.predictWithoutTrial(f); isDecided {
		return effect
	}
	t := p.newTrial(f)
	blocker := p.runOrReuseTrial(t)
	switch {
	case t.outcome == Down && blocker == "":
		return p.stopWithoutPrimary(f, CauseNoFencing, t.describeUnconfirmedFencing())
	case t.outcome == Down:
		return p.stopWithoutPrimary(f, CauseBlocked, blocker)
	case t.outcome != Failover:
		return unknownEffect(CauseUnknownState, "the effect cannot be predicted, because a simulation of the "+
			"failover did not finish")
	}
	for _, successor := range t.successors {
		if err := p.model.checkCanCommit(p, f, successor); err != nil {
			effect := newEffect(OutcomeStops, CauseNoStandby, "after the failover, %v", err)
			effect.DataLoss = p.estimateDataLoss(t)
			return effect
		}
	}

	var estimate Forecast
	var scenario Scenario
	estimate.estimateTime(t)
	candidates := slices.Sorted(slices.Values(t.successors))
	separator := " or "
	if c.Traits().SinglePrimary {
		scenario.setAutomatic(&estimate, t, t.evidence)
	} else {
		separator = " and "
		scenario.addCorosyncFencing(&estimate, t, &cluster.Assessment{Outcome: health.OutcomeAutomatic})
	}
	effect := newEffect(OutcomeFailsOver, CausePrimaryLost, "%s would take over from %s",
		strings.Join(candidates, separator), t.member)
	effect.Candidates = candidates
	effect.Seconds = scenario.Seconds
	effect.MeasuredFailovers = scenario.MeasuredFailovers
	effect.Evidence = scenario.Evidence
	effect.Assumption = scenario.Assumption
	effect.Untested = scenario.Untested
	effect.DataLoss = p.estimateDataLoss(t)
	if slices.Contains(f.Isolated, f.Host) {
		// The primary stops when it is fenced, or when it can no longer rely on its lease.
		effect.DataLoss = effect.DataLoss.withIsolation(min(t.releasedAfter, t.ttl))
	}
	return effect
}

func (p *Predictor) newTrial(f *cluster.Failure) *trial {
	t := newTrial(p.view, p.cluster, p.cluster.Spec.MemberOn(f.Host).Name)
	t.failure = *f
	return t
}

// predictWithoutTrial applies the rules of the health status, which show without a simulation that
// there would be no failover. These rules also cover what the trial cannot see, such as the votes
// that corosync counts. The second result is false if a trial is needed.
func (p *Predictor) predictWithoutTrial(f *cluster.Failure) (Effect, bool) {
	c, clusters := p.cluster, p.view.Clusters()
	if c.Settings.Pause {
		return p.stopWithoutPrimary(f, CauseMaintenance,
			"the cluster is in maintenance mode, which disables automatic failover"), true
	}
	// A healthy cluster with a single primary has a successor for that primary.
	hasSuccessor := c.Traits().SinglePrimary && p.health.Status.OK() && len(f.Hosts) == 1
	if kind, ok := c.Kind().(cluster.FailureModel); ok && !hasSuccessor {
		if err := kind.CheckSuccessor(clusters, c, f); err != nil {
			return p.stopWithoutPrimary(f, CauseNoSuccessor, err.Error()), true
		}
	}
	hasUnreachedStandby := func(e cluster.EvidenceStatus) bool { return len(e.UnreachedStandbys) > 0 }
	switch {
	case c.Traits().SinglePrimary && !slices.ContainsFunc(p.currentEvidence(), hasUnreachedStandby):
		return Effect{}, false
	case p.health.Cause == health.CauseNoCandidate:
		return p.stopWithoutPrimary(f, CauseNoSuccessor, p.health.Reason), true
	}
	switch assessment := clusters.AssessFailure(c, f, p.currentEvidence()); assessment.Outcome {
	case health.OutcomeUnknown:
		return unknownEffect(CauseUnknownFencing, assessment.Reason), true
	case health.OutcomeManual:
		return p.stopWithoutPrimary(f, CauseNoFencing, p.newTrial(f).describeUnconfirmedFencing()), true
	}
	return Effect{}, false
}

// stopWithoutPrimary returns the effect of a lost primary that is not replaced automatically. The
// data loss is that of an operator who promotes one of the eligible members.
func (p *Predictor) stopWithoutPrimary(f *cluster.Failure, cause, reason string) Effect {
	effect := newEffect(OutcomeStops, cause, "%s", reason)
	effect.DataLoss = UnknownDataLoss()
	if cause == CauseNoSuccessor || !p.cluster.Traits().SinglePrimary {
		return effect
	}
	t := p.newTrial(f)
	t.successors = slices.DeleteFunc(slices.Clone(p.eligibleMembers()), t.losesMember)
	effect.DataLoss = p.estimateDataLoss(t)
	if slices.Contains(f.Isolated, f.Host) {
		effect.DataLoss = effect.DataLoss.withIsolation(p.leaseTTL(p.cluster.PrimaryLease))
	}
	return effect
}

// eligibleMembers returns the members that could take over from the primary now.
func (p *Predictor) eligibleMembers() []string {
	if p.eligible == nil {
		p.eligible = new(newTrial(p.view, p.cluster, p.cluster.Primary).eligibleSurvivors())
	}
	return *p.eligible
}

// estimateDataLoss returns what is lost if one of the trial's successors is promoted.
func (p *Predictor) estimateDataLoss(t *trial) DataLoss {
	switch {
	// The witnesses do not know what Pacemaker replicates.
	case !p.cluster.Traits().SinglePrimary || len(t.successors) == 0:
		return UnknownDataLoss()
	case !p.model.hasData(t):
		return NoDataLoss()
	}
	key := strings.Join(t.successors, " ")
	loss, isKnown := p.losses[key]
	if isKnown {
		return loss
	}
	var estimate Forecast
	estimate.estimateLoss(t, p.lags)
	loss = NoDataLoss()
	if estimate.lossText != loss.Text {
		p.showsLag = true
		loss = DataLoss{
			Kind:       LossPossible,
			Text:       estimate.lossText,
			Seconds:    estimate.Loss,
			Lag:        estimate.Lag,
			MaxSeconds: p.model.lossLimit(p).Seconds(),
		}
	}
	p.losses[key] = loss
	return loss
}
