package witness

import (
	"slices"

	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/member"
)

// Needs returns the level that the state must have before this command may be
// proposed: that of its kind, or of the newest field that it uses.
func Needs(c entry.Command) int {
	need := commands[c.CommandName()].Level
	switch c := c.(type) {
	case Attributed:
		need = max(2, Needs(c.Cmd))
	case Configure:
		need = max(need, c.Config.needs())
		if len(c.Confirmed) > 0 || c.Last != nil {
			need = max(need, 2)
		}
	case host.Observe:
		if slices.ContainsFunc(c.Items, func(o host.Observation) bool {
			return o.Kind == host.SignalCheck || o.Kind == host.SignalPower || host.Excuses(o.Kind) || o.Seen != 0 || o.Tried
		}) {
			need = max(need, 2)
		}
	case cluster.LeaseGrant:
		if c.Owner != "" {
			need = entry.RoomLevel
		}
	case cluster.Finished:
		if len(c.Paths) > 0 || c.Deferred {
			need = max(need, 2)
		}
	case entry.Touch:
		if c.Leaderless != 0 {
			need = entry.DurationLevel
		}
	case cluster.RequestCmd:
		if c.Request.Principal != "" || c.Request.For != "" || c.Request.OwnKey || c.Arrived != 0 {
			need = max(need, entry.OrderLevel)
		}
	case cluster.Approve:
		if c.Principal != "" {
			need = max(need, 2)
		}
	}
	return need
}

// needs returns the level of the newest part of the configuration that is used:
// an older version would drop what it does not know, and hold another state.
func (c *Config) needs() int {
	need := c.needsOwn()
	for i := range c.Clusters {
		need = max(need, AllKinds.Of(&c.Clusters[i]).Level())
		if c.Clusters[i].PowerOn != "" {
			need = max(need, 2)
		}
	}
	return need
}

func (c *Config) needsOwn() int {
	if len(c.Collectors) > 0 || len(c.Tiers) > 0 || slices.ContainsFunc(c.Clusters, func(s cluster.ClusterSpec) bool { return s.Tier != "" }) {
		return 2
	}
	if len(c.Endpoints)+len(c.Plans)+len(c.Freezes)+len(c.Rules)+len(c.Drills) > 0 || slices.ContainsFunc(c.Clusters, func(s cluster.ClusterSpec) bool { return len(s.DependsOn) > 0 }) {
		return 2
	}
	if !c.Alerts.IsZero() || len(c.Receivers)+len(c.Checks) > 0 {
		return alert.Level
	}
	if slices.ContainsFunc(c.Hosts, func(h host.Host) bool { return len(h.Feeds)+len(h.Uplinks) > 0 }) {
		return 2
	}
	if c.Backup.declared() || slices.ContainsFunc(c.Witnesses, func(w member.WitnessSpec) bool { return w.Needs() > 1 }) {
		return 2
	}
	return c.needsDNS()
}

// needsDNS returns the feature level of what the configuration declares for DNS.
func (c *Config) needsDNS() int {
	if len(c.Pools)+len(c.External)+len(c.Providers) > 0 || c.locatesClients() {
		return 2
	}
	for i := range c.Clusters {
		if c.Clusters[i].PrimaryAnswers.IsSet() || c.Clusters[i].ReplicaAnswers.IsSet() || c.Clusters[i].HasData() {
			return 2
		}
	}
	for i := range c.Zones {
		if c.Zones[i].Records != "" || len(c.Zones[i].Parent) > 0 {
			return 2
		}
	}
	return 0
}
