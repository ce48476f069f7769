package forecast

import (
	"cmp"
	"slices"
	"time"

	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/corosync"
	"github.com/quorate/quorate/witness/cluster/lease"
	"github.com/quorate/quorate/witness/cluster/patroni"
	"github.com/quorate/quorate/witness/host"
)

// model describes how the members of one kind of cluster behave during a failure.
type model interface {
	// fail schedules the signals by which the witnesses notice the failure.
	fail(t *trial)
	// epochEnded runs when the primary's lease has expired, and when a power-off has ended.
	epochEnded(t *trial)
	// released runs once, when the cluster has no primary.
	released(t *trial)
	// successors returns the members that can take over now.
	successors(t *trial) []string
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
}

// models has the kinds that differ from defaultModel.
var models = map[string]model{
	patroni.Name:  patroniModel{},
	lease.Name:    leaseModel{},
	corosync.Name: corosyncModel{},
}

func modelOf(c *cluster.Cluster) model { return cmp.Or[model](models[c.Spec.Kind], defaultModel{}) }

// defaultModel is a cluster whose primary holds a lease, and whose standbys wait for the leader key.
type defaultModel struct{}

func (defaultModel) epochEnded(*trial)                  {}
func (defaultModel) released(*trial)                    {}
func (defaultModel) promotionTime(*trial) time.Duration { return promoteTime }
func (defaultModel) applyLag(*trial) time.Duration      { return 0 }
func (defaultModel) hasData(*trial) bool                { return true }
func (defaultModel) isLagKnown(*trial, string) bool     { return true }

// fail lets the primary's host fail halfway between two renewals.
func (defaultModel) fail(t *trial) {
	c := t.was
	if l, ok := t.State.KV.Lease(c.PrimaryLease); ok {
		t.ttl = time.Duration(min(l.TTL, 24*3600)) * time.Second
	}
	half := min(time.Duration(cmp.Or(c.Settings.RenewInterval, 10))*time.Second, t.ttl) / 2
	t.signs = []sign{
		{t.DetectionTime(t.host), t.fallSilent},
		{cluster.RenewalTimeout(c.Settings) - half, func() { t.observe(t.Self(), host.Observation{Cluster: c.Name, Kind: host.SignalRenewal}) }},
		{t.ttl - half, t.expire},
	}
	slices.SortStableFunc(t.signs, func(a, b sign) int { return cmp.Compare(a.after, b.after) })
}

func (defaultModel) successors(t *trial) (out []string) {
	c := t.cluster()
	if c.Primary != "" || c.Settings.Pause {
		return nil
	}
	hosts := host.View{State: &t.State.Inventory, Presence: t.Presence}
	for i := range c.Members {
		m := &c.Members[i]
		silent, _, _ := host.CheckUnreachable(hosts, m.Host, 0)
		cut, _ := host.CheckSessionsLost(hosts, m.Host)
		isDown := t.loses(m.Name) || silent && cut
		if isDown || t.State.IneligibleReason(c, m) != "" {
			continue
		}
		if actsAsEtcd := !c.ProtectsLeaderKey() && c.Traits().ClientsWriteKeys; actsAsEtcd || t.State.CheckPromotion(c, m.Name) == nil {
			out = append(out, m.Name)
		}
	}
	return out
}

func (defaultModel) isSynchronous(t *trial) bool {
	s := t.before.State
	if model, ok := t.was.Kind().(cluster.FailureModel); !ok || len(model.SynchronousStandbys(&s.Registry, t.was)) == 0 {
		return false // With synchronous_commit: local, a standby in /sync may lack commits.
	}
	return slices.ContainsFunc(t.successors, s.HealthCheckFilter(t.was, "synchronous")) || slices.ContainsFunc(t.successors, s.HealthCheckFilter(t.was, "quorum"))
}
