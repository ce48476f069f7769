package forecast

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/corosync"
	"github.com/quorate/quorate/witness/cluster/lease"
	"github.com/quorate/quorate/witness/cluster/patroni"
	"github.com/quorate/quorate/witness/host"
)

// model describes how the members of one kind of cluster behave during a trial, which is a failure
// that is simulated on a copy of the state.
type model interface {
	// scheduleFailure schedules the events by which the witnesses notice the failure.
	scheduleFailure(t *trial)
	// epochEnded runs when the primary's lease has expired, and when a power-off has ended.
	epochEnded(t *trial)
	// primaryReleased runs once, when the cluster first has no primary.
	primaryReleased(t *trial)
	// findSuccessors returns the members that can take over now.
	findSuccessors(t *trial) []string
	// promotionTime returns the time from the release until a successor accepts writes.
	promotionTime(t *trial) time.Duration
	// applyLag returns how long a successor needs for changes that it has received but not applied.
	applyLag(t *trial) time.Duration
	// hasData reports whether the witnesses know of data that a failover could lose.
	hasData(t *trial) bool
	// isSynchronous reports whether only a member with every acknowledged write can take over.
	isSynchronous(t *trial) bool
	// isLagKnown reports whether the position of a member can be compared with the primary's.
	isLagKnown(t *trial, member string) bool

	// The remaining methods are used only by a [Predictor].

	// lossLimit returns the most writes that an asynchronous failover can lose, or 0 if unknown.
	lossLimit(p *Predictor) time.Duration
	// checkRunsWithoutWitnesses returns an error if the cluster would stop once the witnesses have
	// lost their quorum. The failure does not include the primary.
	checkRunsWithoutWitnesses(p *Predictor, f *cluster.Failure) error
	// commitPause returns how long commits wait after the loss of replicas, or 0 if they do not.
	commitPause(p *Predictor, f *cluster.Failure) time.Duration
	// checkCanCommit returns an error if the given member could never commit as the primary,
	// because the failure leaves it without a required standby.
	checkCanCommit(p *Predictor, f *cluster.Failure, primary string) error
	// appendProfile appends the kind's own part of the profile, or reports false if trials of the
	// cluster must not be reused. See [TrialCache].
	appendProfile(p *Predictor, profile []byte) ([]byte, bool)
}

// models maps the name of a cluster kind to its model. Other kinds use defaultModel.
var models = map[string]model{
	patroni.Name:  patroniModel{},
	lease.Name:    leaseModel{},
	corosync.Name: corosyncModel{},
}

// modelOf returns the model for the kind of a cluster.
func modelOf(c *cluster.Cluster) model { return cmp.Or[model](models[c.Spec.Kind], defaultModel{}) }

// defaultModel models a cluster whose primary holds a lease, and whose standbys wait until the
// leader key, which names the primary, is deleted.
type defaultModel struct{}

func (defaultModel) epochEnded(*trial)                  {}
func (defaultModel) primaryReleased(*trial)             {}
func (defaultModel) promotionTime(*trial) time.Duration { return promoteTime }
func (defaultModel) applyLag(*trial) time.Duration      { return 0 }
func (defaultModel) hasData(*trial) bool                { return true }
func (defaultModel) isLagKnown(*trial, string) bool     { return true }

func (defaultModel) lossLimit(*Predictor) time.Duration                        { return 0 }
func (defaultModel) commitPause(*Predictor, *cluster.Failure) time.Duration    { return 0 }
func (defaultModel) checkCanCommit(*Predictor, *cluster.Failure, string) error { return nil }
func (defaultModel) appendProfile(*Predictor, []byte) ([]byte, bool)           { return nil, false }

func (defaultModel) checkRunsWithoutWitnesses(*Predictor, *cluster.Failure) error {
	return errors.New("the primary would step down, because it would be unable to renew its lease")
}

// scheduleFailure assumes that the primary's host fails halfway between two lease renewals. It
// schedules three events: the host becomes unreachable, the renewal is overdue, and the lease
// expires.
func (defaultModel) scheduleFailure(t *trial) {
	c := t.original
	if l, ok := t.State.KV.Lease(c.PrimaryLease); ok {
		t.ttl = time.Duration(min(l.TTL, 24*3600)) * time.Second
	}
	half := min(time.Duration(cmp.Or(c.Settings.RenewInterval, 10))*time.Second, t.ttl) / 2
	t.events = []scheduledEvent{
		{t.DetectionTime(t.host), t.reportHostsUnreachable},
		{
			cluster.RenewalTimeout(c.Settings) - half,
			func() { t.reportDown(t.Self(), host.Observation{Cluster: c.Name, Kind: host.SignalRenewal}) },
		},
		{t.ttl - half, t.expireLeases},
	}
	slices.SortStableFunc(t.events, func(a, b scheduledEvent) int { return cmp.Compare(a.after, b.after) })
}

// findSuccessors returns the surviving members that could become the primary now. It returns nil
// while the cluster still has a primary or is in maintenance mode.
func (defaultModel) findSuccessors(t *trial) (out []string) {
	c := t.currentCluster()
	if c.Primary != "" || c.Settings.Pause {
		return nil
	}
	hosts := host.View{State: &t.State.Inventory, Presence: t.Presence}
	for i := range c.Members {
		m := &c.Members[i]
		isUnreachable, _, _ := host.CheckUnreachable(hosts, m.Host, 0)
		hasLostSessions, _ := host.CheckSessionsLost(hosts, m.Host)
		isDown := t.losesMember(m.Name) || isUnreachable && hasLostSessions
		if isDown || t.State.CheckEligible(c, m) != nil {
			continue
		}
		// If the leader key is not protected, the witnesses act as a plain etcd and let any member
		// create the key.
		actsAsEtcd := !c.ProtectsLeaderKey() && c.Traits().ClientsWriteKeys
		if actsAsEtcd || t.State.CheckPromotion(c, m.Name) == nil {
			out = append(out, m.Name)
		}
	}
	return out
}

// isSynchronous reports whether the cluster replicates synchronously, and one of the successors is
// a synchronous or quorum standby.
func (defaultModel) isSynchronous(t *trial) bool {
	s := t.before.State
	failureModel, ok := t.original.Kind().(cluster.FailureModel)
	if !ok || len(failureModel.SynchronousStandbys(&s.Registry, t.original)) == 0 {
		return false // With synchronous_commit: local, a standby in /sync may lack commits.
	}
	if slices.ContainsFunc(t.successors, s.HealthCheckFilter(t.original, "synchronous")) {
		return true
	}
	return slices.ContainsFunc(t.successors, s.HealthCheckFilter(t.original, "quorum"))
}
