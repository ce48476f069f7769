package forecast

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/corosync"
	"github.com/quorate/quorate/witness/cluster/patroni/eligibility"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/recovery"
)

// Predictor predicts the effect of any failure on one cluster, in one view. It computes each result
// only once. It is not safe for concurrent use.
type Predictor struct {
	view    witness.View
	cluster *cluster.Cluster
	model   model
	health  health.Health
	lags    []recovery.StandbyLag
	trials  *TrialCache

	effects map[string]Effect   // effects is indexed by the lost hosts, devices and witnesses.
	losses  map[string]DataLoss // losses is indexed by the names of the successors.

	// These values require parsing the cluster's keys, so they are computed on their first use.
	patroniKeys *eligibility.Cluster
	standbys    *[]string
	eligible    *[]string
	evidence    *[]cluster.EvidenceStatus
	profile     *string

	// These flags limit for how long the results stay valid. See [Predictor.Inputs].
	hasOwnTrial bool // A trial could not be shared, so it may depend on any part of the state.
	showsLag    bool // An estimate of the data loss has used the replication lag.
}

// NewPredictor returns a predictor for a configured cluster. lags is the replication lag that was
// measured in the cluster's database. lags and trials may be nil.
func NewPredictor(v witness.View, c *cluster.Cluster, lags []recovery.StandbyLag, trials *TrialCache) *Predictor {
	v.Starvation = host.Starvation{} // See newTrial.
	return &Predictor{
		view:    v,
		cluster: c,
		model:   modelOf(c),
		health:  v.Health(c.Name),
		lags:    lags,
		trials:  trials,
		effects: map[string]Effect{},
		losses:  map[string]DataLoss{},
	}
}

// Health returns the current health of the cluster.
func (p *Predictor) Health() health.Health { return p.health }

// Predict returns the effect of a failure, assuming that nothing that is lost comes back. The
// failure must list only hosts of this cluster. Its Scenario, Host and Site are ignored.
func (p *Predictor) Predict(f cluster.Failure) Effect {
	f.Scenario = cluster.ScenarioCustom
	f.Site = ""
	f.Host = ""
	if i := slices.IndexFunc(f.Hosts, p.isServing); i >= 0 {
		f.Host = f.Hosts[i]
		f.Hosts = slices.Concat(f.Hosts[i:i+1], f.Hosts[:i], f.Hosts[i+1:])
	}
	var key strings.Builder
	for _, names := range [...][]string{f.Hosts, f.Isolated, f.Devices, f.Witnesses} {
		key.WriteString(strings.Join(names, " ") + "/")
	}
	effect, isKnown := p.effects[key.String()]
	if !isKnown {
		// The sites that are missing are considered below, for all outcomes alike.
		certain := f
		certain.HostsWithoutSite = nil
		certain.WitnessesWithoutSite = nil
		effect = p.predictCertainFailure(&certain)
		p.effects[key.String()] = effect
	}
	if reason, _, missing := f.MissingSites(p.view.Presence); missing && effect.Outcome.Rank() < OutcomeUnknown.Rank() {
		return unknownEffect(CauseUnknownSite, reason)
	}
	return effect
}

// isServing reports whether a host runs the primary. In a corosync cluster, any node with the vote
// may run the resources.
func (p *Predictor) isServing(hostName string) bool {
	c := p.cluster
	if c.Traits().SinglePrimary {
		return hostName == c.PrimaryHost
	}
	m := c.Spec.MemberOn(hostName)
	return m != nil && slices.Contains(corosync.QuorumOf(c).Partition, m.NodeID)
}

// survives reports whether a member is connected now, and is not lost in the failure.
func (p *Predictor) survives(f *cluster.Failure, member string) bool {
	m := p.cluster.MemberNamed(member)
	return m != nil && !f.LosesHost(m.Host)
}

// predictCertainFailure returns the effect of losing exactly what the failure lists.
func (p *Predictor) predictCertainFailure(f *cluster.Failure) Effect {
	c, current := p.cluster, &p.health
	losesQuorum := f.LosesQuorum(p.view.Presence)
	isChanging := current.Status == health.Failover || current.Status == health.Switchover ||
		current.Cause == health.CauseMembershipUnstable
	hasPrimary := !c.LacksLivePrimary() && (c.PrimaryHost != "" || !c.Traits().SinglePrimary)
	switch {
	case len(f.Hosts) > 0 && len(f.Hosts) == len(c.Spec.Members):
		effect := newEffect(OutcomeStops, CauseAllMembersLost, "no member of cluster %s would be left", c.Name)
		effect.DataLoss = UnknownDataLoss()
		return effect
	case p.view.NoQuorumFor > 0 || current.Cause == health.CauseNoPrimaryYet:
		return unknownEffect(CauseUnknownState, current.Reason)
	case current.Status == health.Down:
		effect := unknownEffect(CauseAlreadyDown, current.Reason)
		effect.Outcome = OutcomeAlreadyDown
		return effect
	case len(f.Hosts) == 0 && !losesQuorum:
		return Effect{Outcome: OutcomeUnaffected, DataLoss: NoDataLoss()}
	case isChanging || !hasPrimary:
		return unknownEffect(CauseUnknownState, current.Reason)
	case losesQuorum:
		return p.predictQuorumLoss(f)
	case f.Host == "":
		return p.predictReplicaLoss(f)
	}
	return p.predictFailover(f)
}

// predictQuorumLoss returns the effect of a failure in which the witnesses lose their quorum.
func (p *Predictor) predictQuorumLoss(f *cluster.Failure) Effect {
	c := p.cluster
	noQuorum := f.DescribeQuorumLoss(p.view.Presence)
	if f.Host != "" && c.Traits().SinglePrimary {
		return p.stopWithoutPrimary(f, CauseWitnessQuorum, noQuorum)
	}
	if err := p.model.checkRunsWithoutWitnesses(p, f); err != nil {
		return newEffect(OutcomeStops, CauseWitnessQuorum, "%s. As a result, %v", noQuorum, err)
	}
	if f.Host != "" {
		return unknownEffect(CauseUnknownFencing, noQuorum+". The corosync cluster would keep its own quorum. "+
			"Pacemaker would have to fence "+f.Host+" without the witnesses, which might fail")
	}
	if p.model.commitPause(p, f) > 0 {
		return newEffect(OutcomeStops, CauseWitnessQuorum,
			"%s. Commits would hang. The primary would keep waiting for its failed synchronous standby, "+
				"because dropping that standby requires a witness quorum",
			noQuorum)
	}
	whenStale := c.Spec.PrimaryDNSPolicy.WhenStale
	keepsName := (whenStale == "last-good" || whenStale == "fixed") && len(f.SurvivingWitnesses(p.view.Presence)) > 0
	if c.Spec.Zone != "" && !keepsName {
		return newEffect(OutcomeStops, CauseNoDNS,
			"%s. The cluster would keep running, but clients would be unable to resolve its DNS name. "+
				"The witnesses serve that name (zone %s), and need a quorum to answer for it",
			noQuorum, c.Spec.Zone)
	}
	return newEffect(OutcomeDegraded, CauseWitnessQuorum,
		"%s. The cluster would keep running, but could not fail over", noQuorum)
}

// predictReplicaLoss returns the effect of a failure that spares the primary and the quorum.
func (p *Predictor) predictReplicaLoss(f *cluster.Failure) Effect {
	c := p.cluster
	if err := p.model.checkCanCommit(p, f, c.Primary); err != nil {
		return newEffect(OutcomeStops, CauseNoStandby, "%v", err)
	}
	pause := p.model.commitPause(p, f)
	switch {
	case pause == 0:
		return newEffect(OutcomeDegraded, CauseReplicaLost, "%s would keep running without %s",
			c.Primary, strings.Join(f.Hosts, " and "))
	case c.Settings.Pause:
		return unknownEffect(CauseUnknownState,
			"commits might keep waiting for the failed synchronous standby. The cluster is in maintenance mode, "+
				"so that standby might not be replaced automatically")
	}
	effect := newEffect(OutcomePauses, CauseSyncStandbyLost,
		"commits would wait until %s stops using the failed standby for synchronous replication", c.Primary)
	effect.Seconds = pause.Seconds()
	return effect
}

// synchronousStandbys returns the members that acknowledge the commits of the primary.
func (p *Predictor) synchronousStandbys() []string {
	if p.standbys == nil {
		p.standbys = new([]string)
		if kind, ok := p.cluster.Kind().(cluster.FailureModel); ok {
			*p.standbys = kind.SynchronousStandbys(&p.view.State.Registry, p.cluster)
		}
	}
	return *p.standbys
}

// currentEvidence returns the ways, other than a power-off, to know that the primary has stopped.
func (p *Predictor) currentEvidence() []cluster.EvidenceStatus {
	if p.evidence == nil {
		p.evidence = new(p.view.State.Evidence(p.cluster))
	}
	return *p.evidence
}

// leaseTTL returns the TTL of a lease. If the lease does not exist, it returns the cluster's TTL,
// whose default in Patroni is 30 seconds.
func leaseTTL(s *witness.State, c *cluster.Cluster, id int64) time.Duration {
	seconds := cmp.Or(c.Settings.TTL, 30)
	if l, ok := s.KV.Lease(id); ok {
		seconds = l.TTL
	}
	return time.Duration(min(seconds, 24*3600)) * time.Second
}

func (p *Predictor) leaseTTL(id int64) time.Duration {
	return leaseTTL(p.view.State, p.cluster, id)
}
