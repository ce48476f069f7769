package lease

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
)

// All here runs inside Apply, and changes with a feature level only.

// CheckPromotion has three questions: is the member fit, does it have the data, and is it its turn.
func (Kind) CheckPromotion(s *cluster.Registry, c *cluster.Cluster, member string) *entry.Error {
	return mayGrant(s, c, member, s.Now)
}

func mayGrant(s *cluster.Registry, c *cluster.Cluster, member string, now entry.Time) *entry.Error {
	for _, rule := range []struct {
		id  string
		why func() string
	}{
		{"lease.ready", func() string { return unready(s, c, member) }},
		{RuleMaintenance, func() string { return maintenanceReason(s, c, member, now) }},
		{"promotion.migrating", func() string { return unheard(s, c, member) }},
		{cluster.RuleBehind, func() string { return cmp.Or(behind(c, member), unsettled(s, c, member, now)) }},
		{"lease.group", func() string { return apart(s, c, member) }},
		{"lease.turn", func() string { return headStart(s, c, member, now) }},
	} {
		if why := rule.why(); why != "" {
			return entry.Refusedf(rule.id, "%s", why)
		}
	}
	if err := checkPromisesExpired(s, c, member, now); err != nil {
		return entry.Refusedf(RuleFailsafe, "%v", err)
	}
	return nil
}

// IneligibleReason says why a member could not take over if the holder were lost, or "".
func (Kind) IneligibleReason(s *cluster.Registry, c *cluster.Cluster, m *cluster.Member) string {
	return unfit(s, c, m.Name)
}

func unfit(s *cluster.Registry, c *cluster.Cluster, member string) string {
	return cmp.Or(unready(s, c, member), behind(c, member))
}

func guardRank(g api.SelfFencingMethod) int {
	return slices.Index([]api.SelfFencingMethod{api.SelfFencingSoftware, api.SelfFencingWatchdog}, g) + 1
}

// isTrustedGuard says whether the policy of a lease takes a guard for enough.
func isTrustedGuard(g api.SelfFencingMethod, spec *cluster.ClusterSpec) bool {
	return guardRank(g) >= guardRank(cmp.Or(api.SelfFencingMethod(spec.SelfFencing), api.SelfFencingWatchdog))
}

// unready says why a member could not serve, whatever data it has.
func unready(s *cluster.Registry, c *cluster.Cluster, member string) string {
	m, spec := StateOf(c).Replica(member), c.Spec.Member(member)
	switch {
	case spec == nil:
		return "it is not a configured member"
	case s.Host(spec.Host).Fenced:
		return "its host is fenced"
	case m.Session == 0:
		return "it is not connected to the witnesses"
	case s.PendingPowerOff(spec.Host) != nil:
		return "its host is being powered off"
	case !m.Report.Ready:
		return textutil.OrDefault(m.Report.Reason, "it does not report that it is ready")
	case needsGuard(c.Spec) && !isTrustedGuard(m.Report.SelfFencing, c.Spec):
		return untrustedGuardReason(c, m.Report.SelfFencing)
	}
	if err := s.CheckFencedHosts(c, member); err != nil {
		return err.Msg
	}
	return ""
}

// untrustedGuardReason explains why the self-fencing that a member reports is not enough for its cluster.
func untrustedGuardReason(c *cluster.Cluster, reported api.SelfFencingMethod) string {
	if reported == "" {
		return fmt.Sprintf("it has no self-fencing, which %s requires. Configure a watchdog for its agent", c.Name)
	}
	return fmt.Sprintf("it has only software self-fencing, and %s requires a hardware watchdog. "+
		"Configure a watchdog for its agent, or set `self_fencing: software`", c.Name)
}

func accepts(c *cluster.Cluster, member string) bool {
	m := move(c)
	return m != nil && m.AcceptLoss && m.To == member
}

// complete says whether a copy is known to have all that the last holder wrote. A position that counts nothing shows nothing.
func (r *State) complete(m *Replica) bool {
	return r.Latest.FinalPosition.Sum() > 0 && m.Report.Position.Covers(r.Latest.FinalPosition)
}

// behind says why a member may lack what was acknowledged.
func behind(c *cluster.Cluster, member string) string {
	r := StateOf(c)
	m, d := r.Replica(member), r.Latest
	at, last := m.Report.Position, r.Replica(d.Member)
	replacesPrimary := member != d.Member && !m.Report.Primary
	switch {
	case accepts(c, member):
		return ""
	case replacesPrimary && d.Unreplicated != "":
		return fmt.Sprintf("it may be missing writes from %s: %s", d.Member, d.Unreplicated)
	case replacesPrimary && m.Report.NoFailover != "":
		return m.Report.NoFailover
	case m.LastFollowedEpoch < d.Epoch:
		return fmt.Sprintf("it has not yet replicated from the latest primary %s (epoch %d)%s",
			d.Member, d.Epoch, textutil.ReasonSuffix(m.Report.LinkError))
	case replacesPrimary && staleReason(c, m) != "":
		return staleReason(c, m)
	case d.Mode == api.ModeAlone && member != d.Member && !r.complete(m):
		return d.Member + " acknowledged writes without a replica"
	case c.Spec.MaxLag > 0 && at.Lag(last.HighWaterMark) > c.Spec.MaxLag:
		return fmt.Sprintf("its replication position is %d behind %s, and `max_lag` is %d", at.Lag(last.HighWaterMark), d.Member, c.Spec.MaxLag)
	}
	if d.Epoch == 0 {
		return ""
	}
	for i := range r.Replicas {
		if why := behindCopy(c, m, &r.Replicas[i]); why != "" {
			return why
		}
	}
	return ""
}

// behindCopy returns why the member m may lack writes that another copy has or had, or "". If both
// are the same, it checks that m has lost nothing.
func behindCopy(c *cluster.Cluster, m, other *Replica) string {
	r := StateOf(c)
	d, at, theirs := r.Latest, m.Report.Position, other.Report.Position
	hadMore := other.LastFollowedEpoch >= d.Epoch && !at.Covers(other.HighWaterMark)
	switch {
	case other == m && hadMore:
		return fmt.Sprintf("it may have lost data, because its replication position went back to %s from %s", at, m.HighWaterMark)
	case other == m:
		return ""
	case other.Member == d.Member: // Asynchronous replication may lose what only the primary had.
		return ""
	case d.Unreplicated != "": // The position of a replica no longer compares with the primary's.
		return ""
	case d.Mode == "" && other.Report.NoFailover != "": // Waiting for it would block the failover forever.
		return ""
	case hadMore && c.LacksLivePrimary() && !r.hasSentAllOf(m, other):
		return fmt.Sprintf("its replication position is %s, but %s had reached %s", at, other.Member, other.HighWaterMark)
	}

	// Any replica may have acknowledged a write, even before it has reported that it replicates.
	mayHaveAcknowledged := d.Mode == api.ModeSync && other.LastSessionEpoch >= d.Epoch
	hasEverything := m.Member == d.Member || d.Graceful && r.complete(m)
	reportedAfterLoss := c.LacksLivePrimary() && other.Report.After == c.Epoch
	isPositionKnown := len(theirs) > 0 && (other.Session != 0 || reportedAfterLoss)
	switch {
	case !mayHaveAcknowledged || hasEverything:
	case !isPositionKnown:
		return other.Member + " has not reported its position, and may be the only replica that has an acknowledged write"
	case c.LacksLivePrimary() && theirs.Covers(at) && !at.Covers(theirs):
		return fmt.Sprintf("its replication position is %s, but %s is at %s", at, other.Member, theirs)
	}
	return ""
}

// hasSentAllOf reports whether m is the last primary and still has everything that a replica ever
// received, even if both have forgotten their exact positions in a restart. The replica's current
// position must be covered, because the primary cannot tell if its files were replaced by a backup.
func (r *State) hasSentAllOf(m, replica *Replica) bool {
	isDurablePrimary := m.Member == r.Latest.Member && m.Report.HasAllWrites
	isReporting := replica.Session != 0 && len(replica.Report.Position) > 0
	return isDurablePrimary && isReporting && m.Report.Position.Covers(replica.Report.Position)
}

// unheard says whose word is missing while the witnesses do not know who wrote last: before the first grant, and after a restore.
func unheard(s *cluster.Registry, c *cluster.Cluster, member string) string {
	r := StateOf(c)
	own := r.Replica(member).Report
	if c.SettleUntil == 0 && (r.Latest.Epoch > 0 || len(own.Position) == 0 && c.Epoch > 0) {
		return ""
	}
	for _, spec := range c.Spec.Members {
		switch o := r.Replica(spec.Name); {
		case spec.Name == member || surelyOff(s, c, spec.Host):
		case o.Session == 0 && (c.SettleUntil != 0 || len(own.Position) > 0 && !accepts(c, member)):
			return fmt.Sprintf("%s has not reported, and may be running or have newer data. Start its agent. "+
				"If you cannot, run `witnessctl fence off %s`. "+
				"If you have verified that the host is already off, run `witnessctl fence confirm-off %[2]s`", spec.Name, spec.Host)
		case o.Session != 0 && o.Report.Primary:
			return spec.Name + " is running as the primary"
		case accepts(c, member):
		case o.Session != 0 && o.Report.MayBePrimary:
			return fmt.Sprintf("%s may be running as the primary (%s). If this persists, repair its service or run `witnessctl fence off %s`",
				spec.Name, textutil.OrDefault(o.Report.Reason, "its agent has not checked yet"), spec.Host)
		case len(own.Position) > 0 && len(o.Report.Position) == 0:
			return spec.Name + " has not reported its position" + textutil.Either(o.Report.Reason == "", "", ": "+o.Report.Reason)
		case !own.Position.Covers(o.Report.Position) && !(own.Primary && sameHistories(own.Position, o.Report.Position)):
			return fmt.Sprintf("its replication position is %s, but %s is at %s", own.Position, spec.Name, o.Report.Position)
		}
	}
	return ""
}

// surelyOff does not believe a proof that came with a restore: the host may have been back for months.
func surelyOff(s *cluster.Registry, c *cluster.Cluster, host string) bool {
	h := s.Host(host)
	return h.Fenced && (c.SettleUntil == 0 || h.FencedIndex > c.LastRelease.Index)
}

// sameHistories is all that can be asked of a primary that writes on: the report of its replica may be the later one.
func sameHistories(primary, replica api.Position) bool {
	return !slices.ContainsFunc(textutil.SortedKeys(replica), func(history string) bool { return replica[history] > 0 && primary[history] == 0 })
}

// vacantFor returns how long ago the last lease of a group became free.
func vacantFor(s *cluster.Registry, c *cluster.Cluster, now entry.Time) time.Duration {
	var since entry.Time
	for _, o := range s.ColocationGroup(c) {
		if since = max(since, StateOf(o).FirstMemberAt); o.LastRelease != nil {
			since = max(since, o.LastRelease.At)
		}
	}
	return now.Sub(since)
}

// unsettled says why it is too early to know that a member is as far as any: replicas receive until the holder has stopped.
func unsettled(s *cluster.Registry, c *cluster.Cluster, member string, now entry.Time) string {
	r := StateOf(c)
	m, d, patient := r.Replica(member), r.Latest, vacantFor(s, c, now) < TTL(c.Spec)
	switch {
	case d.Epoch == 0 || accepts(c, member) || d.Graceful && r.complete(m):
		return ""
	case m.Report.After != c.Epoch:
		return fmt.Sprintf("its replication position may be outdated. It was read before the last primary (epoch %d) lost its role. "+
			"The member's agent must read the position again, and report it with `after: %[1]d`",
			c.Epoch)
	case !m.Report.Position.Covers(d.FinalPosition) && (patient || unfit(s, c, d.Member) == ""):
		return fmt.Sprintf("its replication position is %s, but %s wrote up to %s", m.Report.Position, d.Member, d.FinalPosition)
	}
	for i := range r.Replicas {
		if o := &r.Replicas[i]; o.Session != 0 && o.Member != d.Member && o.Report.After != c.Epoch && (patient && o.LastFollowedEpoch >= d.Epoch || d.Mode == api.ModeSync && o.LastSessionEpoch >= d.Epoch) {
			return o.Member + " has not reported its final replication position yet"
		}
	}
	return ""
}

// apart says why a grant would tear a group apart, or would begin one that cannot become whole.
func apart(s *cluster.Registry, c *cluster.Cluster, member string) string {
	group, host := s.ColocationGroup(c), c.Spec.Member(member).Host
	for _, o := range group {
		if o.Primary != "" && o.PrimaryHost != host {
			return fmt.Sprintf("%s is in the same colocation group and has its primary on %s", o.Name, o.PrimaryHost)
		}
	}
	if slices.ContainsFunc(group, func(o *cluster.Cluster) bool { return o.Primary != "" }) {
		return ""
	}
	return unfitForAll(s, c, host)
}

// unfitForAll says why a host could not take over a lease together with its group.
func unfitForAll(s *cluster.Registry, c *cluster.Cluster, host string) string {
	for _, o := range s.ColocationGroup(c) {
		if why := unfit(s, o, o.Spec.MemberOn(host).Name); why != "" {
			return textutil.Either(o == c, why, "it cannot take over "+o.Name+", which is in the same colocation group: "+why)
		}
	}
	return ""
}

// wished returns the host to which somebody wants a lease or its group, and since when; "" also while that could not serve.
func wished(s *cluster.Registry, c *cluster.Cluster) (host string, since entry.Time) {
	for _, o := range s.ColocationGroup(c) {
		if m := move(o); m != nil && unready(s, o, m.To) == "" {
			return o.Spec.Member(m.To).Host, m.Since
		}
	}
	return "", 0
}

// headStart says who may ask first, for one ttl: the target of a switchover, else those at the preferred site.
func headStart(s *cluster.Registry, c *cluster.Cluster, member string, now entry.Time) string {
	own := c.Spec.Member(member).Host
	to, _ := wished(s, c)
	first := func(host string) bool {
		return textutil.Either(to != "", host == to, c.Spec.PreferredSite != "" && s.HostSpec(host).Site == c.Spec.PreferredSite)
	}
	placed := to == "" && slices.ContainsFunc(s.ColocationGroup(c), func(o *cluster.Cluster) bool { return o.Primary != "" })
	if first(own) || placed || StateOf(c).Replica(member).Report.Primary || vacantFor(s, c, now) >= TTL(c.Spec) {
		return ""
	}
	for _, m := range c.Spec.Members {
		starting := StateOf(c).Latest.Member == "" && !s.Host(m.Host).Fenced // all come at about the same time
		if first(m.Host) && (starting || unready(s, c, m.Name) == "" && to != "" || unfitForAll(s, c, m.Host) == "") {
			return fmt.Sprintf("%s is preferred, and has up to %s to acquire the lease first", m.Name, TTL(c.Spec))
		}
	}
	return ""
}
