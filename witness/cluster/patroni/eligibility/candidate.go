package eligibility

import (
	"errors"
	"fmt"
	"strings"
)

// CheckEligible returns an error if a member may not take over when the leader fails.
//
// The rules are those of Patroni's leader race (patroni/ha.py, is_healthiest_node), which each
// member applies to itself. One rule is added: a member whose timeline has diverged is not
// eligible. Patroni would promote it, and everything written since the divergence would be lost.
//
// Patroni's maintenance mode is not among the reasons, because it applies to the whole cluster.
func (c *Cluster) CheckEligible(m *Member) error {
	tag, excluded := m.Tags.NoFailover(m.Version)
	switch {
	case excluded:
		return errors.New("it is tagged " + tag)
	case !m.Running():
		return fmt.Errorf("its state is %q", m.State)
	case c.Settings.Failsafe && len(c.Failsafe) > 0 && !c.Failsafe[m.Name]:
		return errors.New("it is not listed in Patroni's /failsafe key yet")
	}
	if err := c.CheckNotDiverged(m); err != nil {
		return err
	}
	if err := c.checkSynchronous(m); err != nil {
		return err
	}
	if err := c.checkLagAndTimeline(m); err != nil {
		return err
	}
	if err := c.checkQuorum(m); err != nil {
		return err
	}
	return c.checkNoDivergedMemberAhead(m)
}

// CheckSwitchoverEligible returns an error if the leader may not switch over gracefully to a
// member. This is stricter than [Cluster.CheckEligible]: a switchover must not lose data, so the
// member must be receiving WAL.
func (c *Cluster) CheckSwitchoverEligible(m *Member) error {
	if err := c.CheckEligible(m); err != nil {
		return err
	}
	isSynchronous := c.Sync.contains(m.Name, false)
	syncModeOn := c.Settings.Sync && !c.Settings.Standby
	reportsReplication := m.Version != (Version{}) && m.Version.isAtLeast(3, 0, 4)
	switch {
	case c.usesQuorumCommit(m) && !isSynchronous:
		// With quorum commit, Patroni requires this for a switchover but not for a failover.
		return errors.New("it is not a synchronous standby")
	case syncModeOn && !m.Version.isAtLeast(4, 0, 0) && !isSynchronous:
		// Patroni 3.0.2 refuses the switchover even while the /sync key does not exist yet.
		return errors.New("it is not a synchronous standby yet")
	case reportsReplication && m.Replication == "" && m.State == "running":
		return fmt.Errorf("it is not replicating from %s", c.Leader)
	}
	return nil
}

// CheckRejoined returns an error unless a member runs as a replica on the cluster's timeline and has
// caught up. Unlike [Cluster.CheckEligible], it accepts a replica that the configuration excludes
// from a promotion, such as a nofailover replica or an asynchronous replica in synchronous mode.
func (c *Cluster) CheckRejoined(m *Member) error {
	switch {
	case !m.Running():
		return fmt.Errorf("its state is %q", m.State)
	case m.Role != "replica":
		return errors.New("its role is " + m.Role)
	}
	if err := c.CheckNotDiverged(m); err != nil {
		return err
	}
	return c.checkLagAndTimeline(m)
}

// errDiverged marks a member that has WAL past the end of its timeline, unlike a member that is
// merely still on an older timeline.
var errDiverged = errors.New("it has diverged")

// CheckNotDiverged returns an error if a member has left the cluster's timeline. A diverged member
// is an old leader that came back with WAL that its successor never received, and that pg_rewind
// did not repair. It reports "running" but receives nothing. While the leader is up, a member that
// is merely still on an older timeline is reported too.
func (c *Cluster) CheckNotDiverged(m *Member) error {
	current := c.currentTimeline()
	if m.Timeline == 0 || m.Timeline >= current || m.Name == c.Leader {
		return nil
	}
	for _, f := range c.Forks {
		if f.Timeline == m.Timeline && m.Position > f.End {
			return fmt.Errorf("%w from the primary, with %d bytes of WAL past the end of timeline %d",
				errDiverged, m.Position-f.End, m.Timeline)
		}
	}
	if c.LeaderDown {
		// The member may not have switched timelines yet. Patroni's lag limit bounds the data loss.
		return nil
	}
	return fmt.Errorf("it is still on timeline %d, and %s is on timeline %d",
		m.Timeline, nameOrDefault(c.Leader, "the cluster"), current)
}

// currentTimeline returns the cluster's PostgreSQL timeline, from its history and from the leader's
// member key. It returns 0 if the timeline is unknown.
func (c *Cluster) currentTimeline() (timeline int64) {
	if n := len(c.Forks); n > 0 && !c.Settings.Standby {
		timeline = c.Forks[n-1].Timeline + 1
	}
	if leader := c.Member(c.Leader); leader != nil {
		timeline = max(timeline, leader.Timeline)
	}
	return timeline
}

// syncKeyApplies reports whether a member's Patroni takes the /sync key into account. That requires
// a synchronous mode that its version supports, and an existing key. Since 3.2, Patroni ignores the
// key in a standby cluster.
func (c *Cluster) syncKeyApplies(m *Member) bool {
	modeOn := c.Settings.Sync || (c.Settings.Quorum && m.Version.isAtLeast(4, 0, 0))
	ignoresKey := c.Settings.Standby && m.Version.isAtLeast(3, 2, 0)
	return modeOn && c.Sync.Leader != "" && !ignoresKey
}

// usesQuorumCommit reports whether a member's Patroni applies the /sync key with the rules of
// `synchronous_mode: quorum`.
func (c *Cluster) usesQuorumCommit(m *Member) bool { return c.syncKeyApplies(m) && c.Settings.Quorum }

var errNoSynchronousStandby = errors.New("synchronous_mode is on, and no standby is synchronous")

// checkSynchronous returns an error if synchronous mode is on and the /sync key does not name the
// member. Only the members named there are known to have every acknowledged commit. For quorum
// commit, checkQuorum applies instead.
func (c *Cluster) checkSynchronous(m *Member) error {
	if !c.syncKeyApplies(m) || c.usesQuorumCommit(m) || c.Sync.contains(m.Name, true) {
		return nil
	}
	if len(c.Sync.Standbys) == 0 {
		return errNoSynchronousStandby
	}
	return errors.New(
		"it is not a synchronous standby, and " + strings.Join(c.Sync.Standbys, " and ") + " may have newer data",
	)
}

// checkLagAndTimeline returns an error if promoting a member would lose too much of what the leader
// wrote. That is the case if the member lags by more than maximum_lag_on_failover, or if
// check_timeline is set and the member is on an older timeline.
func (c *Cluster) checkLagAndTimeline(m *Member) error {
	if lag := c.Optime - m.Position; lag > c.Settings.MaxLag {
		return fmt.Errorf("it is %d bytes behind, but maximum_lag_on_failover is %d", lag, c.Settings.MaxLag)
	}
	current := c.currentTimeline()
	checksTimeline := c.Settings.CheckTimeline && !c.Settings.Standby
	isOnOldTimeline := m.Timeline > 0 && m.Timeline < current
	if checksTimeline && isOnOldTimeline {
		return fmt.Errorf("it is still on timeline %d, but check_timeline requires timeline %d", m.Timeline, current)
	}
	return nil
}

// checkQuorum returns an error if, with quorum commit, a member cannot rule out that it lacks an
// acknowledged commit. Among any Quorum+1 members in the /sync key, at least one has every such
// commit, so the member must be able to compare itself with that many, counting itself. As in
// Patroni, members that may not be promoted are not counted.
func (c *Cluster) checkQuorum(m *Member) error {
	if !c.usesQuorumCommit(m) {
		return nil
	}
	votes := -1 // A member outside the /sync key needs one more vote, because its own does not count.
	if c.Sync.contains(m.Name, true) {
		votes = 0
	}
	for i := range c.Members {
		other := &c.Members[i]
		if other.Name == m.Name || other.Name == c.Leader {
			continue
		}
		if other.takesPartInRace() && c.Sync.contains(other.Name, true) {
			votes++
		}
	}
	if votes >= c.Sync.Quorum {
		return nil
	}
	if len(c.Sync.Standbys) == 0 {
		return errNoSynchronousStandby
	}
	return fmt.Errorf("it might be missing commits. Too few of the synchronous standbys (%[1]s) are available to "+
		"compare WAL positions. Quorum commit needs %[2]d more of them to be running, without a tag such as "+
		"nofailover",
		strings.Join(c.Sync.Standbys, " and "), c.Sync.Quorum-votes)
}

// takesPartInRace reports whether a member is running and has no tag that prevents its promotion.
func (m *Member) takesPartInRace() bool {
	_, excluded := m.Tags.NoFailover(m.Version)
	return m.Running() && !excluded
}

// checkNoDivergedMemberAhead returns an error if m would yield to a member on a diverged timeline.
// In Patroni's leader race, a member yields to any competitor with more WAL, even a diverged one.
// The diverged member is then promoted or, with check_timeline, no member is.
func (c *Cluster) checkNoDivergedMemberAhead(m *Member) error {
	position := m.Position
	if !c.LeaderDown {
		position = max(position, c.Optime) // The member will have received this WAL by the time of a race.
	}
	for i := range c.Members {
		other := &c.Members[i]
		if other.Name == m.Name || !other.takesPartInRace() || other.Position <= position {
			continue
		}
		if c.syncKeyApplies(m) && !c.Sync.contains(other.Name, true) {
			continue
		}
		if errors.Is(c.CheckNotDiverged(other), errDiverged) {
			//nolint:staticcheck // The message starts with a proper name.
			return fmt.Errorf("Patroni will not promote it while %s has more WAL. "+
				"%[1]s cannot be promoted either, because its data has diverged from the primary",
				other.Name)
		}
	}
	return nil
}

// contains reports whether the /sync key names a member as a standby or, if includeLeader is set,
// as the leader. It ignores case.
func (s *Sync) contains(name string, includeLeader bool) bool {
	for _, n := range s.Standbys {
		if strings.EqualFold(n, name) {
			return true
		}
	}
	return includeLeader && strings.EqualFold(s.Leader, name)
}

func nameOrDefault(name, otherwise string) string {
	if name == "" {
		return otherwise
	}
	return name
}
