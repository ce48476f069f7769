package eligibility

import (
	"fmt"
	"strings"
)

// IneligibleReason says why a member may not follow when the leader is lost, or "". The rules are
// those of Patroni's leader race (patroni/ha.py, is_healthiest_node), which each member
// judges for itself, and one of our own: a fork is nobody's successor. Patroni would
// promote one, and all that was written since the fork would be gone.
//
// Patroni's pause is not among the reasons: it is one of the whole cluster.
func (c *Cluster) IneligibleReason(m *Member) string {
	tag, no := m.Tags.NoFailover(m.Version)
	switch {
	case no:
		return "it is tagged " + tag
	case !m.Running():
		return "its state is " + m.State
	case c.Settings.Failsafe && len(c.Failsafe) > 0 && !c.Failsafe[m.Name]:
		return "it is not listed in Patroni's /failsafe key yet"
	}
	for _, why := range []string{c.DivergenceReason(m), c.async(m), c.late(m), c.outvoted(m), c.behindFork(m)} {
		if why != "" {
			return why
		}
	}
	return ""
}

// SwitchoverIneligibleReason says why the leader may not hand over to a member in good order, or "". That
// asks for more than a failover: nothing may be lost, so it must be receiving.
func (c *Cluster) SwitchoverIneligibleReason(m *Member) string {
	if why := c.IneligibleReason(m); why != "" {
		return why
	}
	switch {
	case c.syncs(m) && c.Settings.Quorum && !c.Sync.has(m.Name, false): // Patroni goes by this for a switchover, if not for a failover
		return "it is not a synchronous standby"
	case c.Settings.Sync && !c.Settings.Standby && !m.Version.since(4, 0, 0) && !c.Sync.has(m.Name, false):
		// Patroni 3.0.2 refuses the switchover even while the /sync key does not exist yet.
		return "it is not a synchronous standby yet"
	case m.Version != (Version{}) && m.Version.since(3, 0, 4) && m.Replication == "" && m.State == "running":
		return fmt.Sprintf("it is not replicating from %s", c.Leader)
	}
	return ""
}

// DivergenceReason says since when a member has a history of its own, or "". It is an old leader
// that came back with more than the next one had taken over, and that pg_rewind did not
// put right: it says "running", and receives nothing.
func (c *Cluster) DivergenceReason(m *Member) string {
	now := c.timeline()
	if m.Timeline == 0 || m.Timeline >= now || m.Name == c.Leader {
		return ""
	}
	for _, f := range c.Forks {
		if f.Timeline == m.Timeline && m.Position > f.End {
			return fmt.Sprintf("it has diverged, with %d bytes of WAL past the end of timeline %d", m.Position-f.End, m.Timeline)
		}
	}
	if c.LeaderDown {
		return "" // it may just not have followed yet, and Patroni says how much may be lost
	}
	return fmt.Sprintf("it is still on timeline %d, and %s is on timeline %d", m.Timeline, orName(c.Leader, "the cluster"), now)
}

// timeline is that of the cluster; 0 = not known.
func (c *Cluster) timeline() (now int64) {
	if n := len(c.Forks); n > 0 && !c.Settings.Standby {
		now = c.Forks[n-1].Timeline + 1
	}
	if leader := c.Member(c.Leader); leader != nil {
		now = max(now, leader.Timeline)
	}
	return now
}

// syncs says whether the /sync key binds a member.
func (c *Cluster) syncs(m *Member) bool {
	on := c.Settings.Sync || c.Settings.Quorum && m.Version.since(4, 0, 0)
	return on && c.Sync.Leader != "" && !(c.Settings.Standby && m.Version.since(3, 2, 0))
}

func (c *Cluster) votes(m *Member) bool { return c.syncs(m) && c.Settings.Quorum }

// async: in synchronous mode only those follow who have all that was acknowledged.
func (c *Cluster) async(m *Member) string {
	if !c.syncs(m) || c.votes(m) || c.Sync.has(m.Name, true) {
		return ""
	}
	if len(c.Sync.Standbys) == 0 {
		return "synchronous_mode is on, and no standby is synchronous"
	}
	return "it is not a synchronous standby, and " + strings.Join(c.Sync.Standbys, " and ") + " may have newer data"
}

// late: too much of what the leader had written would be lost.
func (c *Cluster) late(m *Member) string {
	if lag := c.Optime - m.Position; lag > c.Settings.MaxLag {
		return fmt.Sprintf("it is %d bytes behind, and maximum_lag_on_failover is %d", lag, c.Settings.MaxLag)
	}
	if now := c.timeline(); c.Settings.CheckTimeline && !c.Settings.Standby && m.Timeline < now && m.Timeline > 0 {
		return fmt.Sprintf("it is still on timeline %d, and check_timeline requires timeline %d", m.Timeline, now)
	}
	return ""
}

// outvoted: in quorum mode whoever wants to lead must see enough of those of whom one has
// everything. Those that may not lead themselves are not counted (a rule of Patroni).
func (c *Cluster) outvoted(m *Member) string {
	if !c.votes(m) {
		return ""
	}
	seen := -1
	if c.Sync.has(m.Name, true) {
		seen = 0
	}
	for i := range c.Members {
		o := &c.Members[i]
		_, no := o.Tags.NoFailover(o.Version)
		if o.Name != m.Name && o.Name != c.Leader && o.Running() && !no && c.Sync.has(o.Name, true) {
			seen++
		}
	}
	if seen >= c.Sync.Quorum {
		return ""
	}
	return fmt.Sprintf("it might be missing commits. Too few of the synchronous standbys (%s) are running to rule that out",
		strings.Join(c.Sync.Standbys, " and "))
}

// behindFork: Patroni's members give way to whoever has more, a fork too. Then the fork
// leads, or with check_timeline nobody.
func (c *Cluster) behindFork(m *Member) string {
	has := m.Position
	if !c.LeaderDown {
		has = max(has, c.Optime) // it will have received that
	}
	for i := range c.Members {
		o := &c.Members[i]
		_, no := o.Tags.NoFailover(o.Version)
		if o.Name == m.Name || no || !o.Running() || o.Position <= has || c.syncs(m) && !c.Sync.has(o.Name, true) {
			continue
		}
		if why := c.DivergenceReason(o); strings.HasPrefix(why, "it has diverged") {
			return fmt.Sprintf("Patroni would prefer %s, which has more WAL but is on a diverged timeline", o.Name)
		}
	}
	return ""
}

// has says whether a name is in the /sync key.
func (s *Sync) has(name string, leader bool) bool {
	for _, n := range s.Standbys {
		if strings.EqualFold(n, name) {
			return true
		}
	}
	return leader && strings.EqualFold(s.Leader, name)
}

func orName(name, otherwise string) string {
	if name == "" {
		return otherwise
	}
	return name
}
