package lease

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
)

// Lag is measured in time, because the unit of a position differs between services.
//
// A replica is marked as stale only by a report of a healthy primary. The failure of the primary
// disconnects every replica, and must not make them stale. The mark is part of the state, so the
// forecast before a failure and the decision after it read the same value.

// minMaxLagTime leaves a healthy replica enough time to report a position.
const minMaxLagTime = 5 * time.Second

// MaxLagTime returns how long a replica may be disconnected or behind and still be promoted.
func MaxLagTime(spec *cluster.ClusterSpec) time.Duration {
	return cmp.Or(time.Duration(spec.MaxLagTime), max(TTL(spec), defaultTTL))
}

// Lag records how well a replica keeps up with the primary.
type Lag struct {
	// Target is a position that the primary reported at TargetAt and the replica has not reported yet.
	Target   api.Position `json:"target,omitempty"`
	TargetAt entry.Time   `json:"target_at,omitempty"`
	// Behind reports that the replica did not reach a target in time, and has reached none since.
	Behind bool `json:"behind,omitempty"`

	// LinkDownAt is when the replica first reported that it is not connected, or 0 while it is.
	LinkDownAt entry.Time `json:"link_down_at,omitempty"`
	// Disconnected reports that the link was down for too long, and has not been up since.
	Disconnected bool `json:"disconnected,omitempty"`
}

// isHealthyPrimary reports whether a report shows that replicas could be receiving writes.
func isHealthyPrimary(r *MemberReport) bool { return r.Primary && r.Ready && len(r.Position) > 0 }

// reaches reports whether a replica's position covers a target. It ignores the histories that the
// primary has dropped since, because its replicas drop them too.
func reaches(replica, target, primary api.Position) bool {
	for history, n := range target {
		if _, current := primary[history]; current && replica[history] < n {
			return false
		}
	}
	return true
}

func (l *Lag) missesTarget(now entry.Time, limit time.Duration) bool {
	return l.Target != nil && now.Sub(l.TargetAt) >= limit
}

func (l *Lag) isLinkDownTooLong(now entry.Time, limit time.Duration) bool {
	return l.LinkDownAt != 0 && now.Sub(l.LinkDownAt) >= limit
}

// markStaleReplicas updates the other members after a report of the primary, in an edited record.
func markStaleReplicas(c *cluster.Cluster, now entry.Time) {
	r, limit := StateOf(c), MaxLagTime(c.Spec)
	primary := &r.Replica(c.Primary).Report
	if c.LacksLivePrimary() || !isHealthyPrimary(primary) {
		return
	}
	for i := range r.Replicas {
		replica := &r.Replicas[i]
		if replica.Member == c.Primary {
			continue
		}
		lag := &replica.Lag
		lag.Disconnected = lag.Disconnected || lag.isLinkDownTooLong(now, limit)
		switch {
		case replica.Report.Position.Covers(primary.Position):
			lag.clearTarget()
		case lag.Target == nil || lag.missesTarget(now, limit):
			lag.Behind = lag.Behind || lag.Target != nil
			lag.Target = primary.Position
			lag.TargetAt = now
		}
	}
}

func (l *Lag) clearTarget() {
	l.Target = nil
	l.TargetAt = 0
	l.Behind = false
}

// trackReplica updates a member that is not the primary after its own report, in an edited record.
func trackReplica(c *cluster.Cluster, replica *Replica, follows bool, now entry.Time) {
	r, lag := StateOf(c), &replica.Lag
	if lag.Target != nil && reaches(replica.Report.Position, lag.Target, r.Replica(r.Latest.Member).HighWaterMark) {
		lag.clearTarget()
	}
	switch {
	case follows:
		lag.LinkDownAt = 0
		lag.Disconnected = false
	case lag.LinkDownAt == 0 && r.Latest.Epoch > 0:
		lag.LinkDownAt = max(now, 1)
	}
}

// retarget replaces a target from an earlier epoch, whose last writes may exist nowhere any more.
func (l *Lag) retarget(primary api.Position, now entry.Time) {
	if l.Target != nil && len(primary) > 0 {
		l.Target = primary
		l.TargetAt = now
	}
}

// marksStaleReplica reports whether a call of the primary would mark a replica as stale.
func (m *MemberUpdate) marksStaleReplica(c *cluster.Cluster, now entry.Time) bool {
	if !m.holds(c) || !isHealthyPrimary(&m.Report) {
		return false
	}
	limit := MaxLagTime(c.Spec)
	return slices.ContainsFunc(StateOf(c).Replicas, func(replica Replica) bool {
		lag := &replica.Lag
		fallsBehind := !lag.Behind && lag.missesTarget(now, limit)
		disconnects := !lag.Disconnected && lag.isLinkDownTooLong(now, limit)
		return replica.Member != c.Primary && (fallsBehind || disconnects)
	})
}

// reachesTarget reports whether the call of a replica shows that it has reached its target.
func (m *MemberUpdate) reachesTarget(c *cluster.Cluster) bool {
	r := StateOf(c)
	target := r.Replica(m.Member).Lag.Target
	return target != nil && reaches(m.Report.Position, target, r.Replica(r.Latest.Member).HighWaterMark)
}

// staleReason returns why a replica is too far behind to be promoted automatically, or "".
func staleReason(c *cluster.Cluster, replica *Replica) string {
	limit, cause := MaxLagTime(c.Spec), textutil.ReasonSuffix(replica.Report.LinkError)
	switch {
	case replica.Lag.Disconnected:
		return fmt.Sprintf("its replication link has been down for more than %s (max_lag_time)%s", limit, cause)
	case replica.Lag.Behind:
		return fmt.Sprintf("it is more than %s behind the primary (max_lag_time)%s", limit, cause)
	}
	return ""
}

// isDisconnected reports whether a replica that is still a candidate has lost its link. A switchover
// to it would close the primary and then wait in vain for the last writes.
func isDisconnected(c *cluster.Cluster, member string) bool {
	replica := StateOf(c).Replica(member)
	isLinkDown := replica.Lag.LinkDownAt != 0 && len(replica.Report.Position) > 0
	hasPrimary := c.Primary != "" && StateOf(c).Replica(c.Primary).Report.Primary
	return isLinkDown && hasPrimary && behind(c, member) == ""
}

// unreachableReason explains why clients may be unable to connect to a member, or returns "".
func unreachableReason(c *cluster.Cluster, member string) string {
	if c.Primary == "" || c.LacksLivePrimary() || !slices.Contains(StateOf(c).Replica(c.Primary).Report.Unreachable, member) {
		return ""
	}
	return fmt.Sprintf("%s cannot connect to the address and port of %s. Clients may be unable to connect as well. "+
		"Check the firewall of %s", c.Primary, member, c.Spec.Member(member).Host)
}

// ApplyLag returns how long the changes that a member has received have been waiting to be applied.
// A promotion has to apply them first.
func ApplyLag(c *cluster.Cluster, member string) time.Duration {
	return time.Duration(min(max(StateOf(c).Replica(member).Report.ApplyLag, 0), api.MaxApplyLag)) * time.Second
}

// Warnings returns what an operator should know about a member. None of it blocks a failover.
func Warnings(c *cluster.Cluster, member string) []string {
	own := StateOf(c).Replica(member)
	if own.Session == 0 {
		return nil
	}
	warnings := slices.Clone(own.Report.Warnings)
	if lag := ApplyLag(c, member); lag > 0 {
		warnings = append(warnings, fmt.Sprintf("it applies changes at least %s after receiving them, which delays a failover", lag))
	}
	if reason := unreachableReason(c, member); reason != "" && own.Report.Ready {
		warnings = append(warnings, reason)
	}
	if own.Report.LinkError != "" {
		warnings = append(warnings, "its replication link is down: "+own.Report.LinkError)
	}
	return warnings
}

// IsLagKnown reports whether a member has reported every history that the primary has written to.
// Around a promotion, a missing history would count from zero, although its numbers continue those of
// the previous history. The result is only for display, and no promotion rule uses it.
func IsLagKnown(c *cluster.Cluster, member string) bool {
	r := StateOf(c)
	return member == r.Latest.Member || sameHistories(r.Replica(member).Report.Position, r.Replica(r.Latest.Member).HighWaterMark)
}

// sortByData orders members so that the one with the newest data comes first.
func sortByData(c *cluster.Cluster, members []string) {
	r := StateOf(c)
	all := api.Position{}
	for _, m := range r.Replicas {
		for _, position := range []api.Position{m.HighWaterMark, m.Report.Position} {
			for history, n := range position {
				all[history] = max(all[history], n)
			}
		}
	}
	rank := func(isBetter bool) int {
		if isBetter {
			return 0
		}
		return 1
	}
	slices.SortStableFunc(members, func(first, second string) int {
		a, b := r.Replica(first), r.Replica(second)
		return cmp.Or(
			rank(a.Report.Position.Sum() > 0)-rank(b.Report.Position.Sum() > 0),
			cmp.Compare(b.LastFollowedEpoch, a.LastFollowedEpoch),
			cmp.Compare(a.Report.Position.Lag(all), b.Report.Position.Lag(all)),
			rank(first == r.Latest.Member)-rank(second == r.Latest.Member),
		)
	})
}

// describePositions lists the position of each member, for an operator who has to choose one.
func describePositions(c *cluster.Cluster, members []string) string {
	var parts []string
	for _, member := range members {
		parts = append(parts, fmt.Sprintf("%s is at %s", member, StateOf(c).Replica(member).Report.Position))
	}
	return strings.Join(parts, "; ")
}
