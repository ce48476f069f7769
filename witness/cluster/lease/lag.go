package lease

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
)

// This file detects stale replicas, which have been disconnected or behind for longer than
// max_lag_time and are not promoted automatically. Lag is measured in time, because the unit of a
// position differs between services: the witnesses take a position of the primary as the replica's
// target, and check whether the replica reaches it in time.
//
// Invariant: only a report of a healthy primary marks a replica as stale. The failure of the
// primary disconnects every replica, and must not make them all ineligible. The mark is part of the
// state, so the forecast before a failure and the decision after it read the same value.

// minMaxLagTime leaves a healthy replica enough time to report a position.
const minMaxLagTime = 5 * time.Second

// MaxLagTime returns how long a replica may be disconnected or behind and still be promoted.
func MaxLagTime(spec *cluster.ClusterSpec) time.Duration {
	if spec.MaxLagTime != 0 {
		return time.Duration(spec.MaxLagTime)
	}
	return max(TTL(spec), defaultTTL)
}

// Lag records how well a replica keeps up with the primary.
type Lag struct {
	// Target is a position of the primary that the replica has not reported yet, or nil.
	Target api.Position `json:"target,omitempty"`
	// TargetAt is the cluster time at which Target was set.
	TargetAt entry.Time `json:"target_at,omitempty"`
	// Behind reports that the replica did not reach a target in time, and has reached none since.
	Behind bool `json:"behind,omitempty"`

	// LinkDownAt is when the replica first reported that it is not connected, or 0 while it is.
	LinkDownAt entry.Time `json:"link_down_at,omitempty"`
	// Disconnected reports that the link was down for too long, and has not been up since.
	Disconnected bool `json:"disconnected,omitempty"`
}

// isHealthyPrimary reports whether a report shows that replicas could be receiving writes.
func isHealthyPrimary(r *MemberReport) bool { return r.Primary && r.Ready && len(r.Position) > 0 }

// coversTarget reports whether a replica's position has reached a target. It ignores the
// replication histories that the primary has dropped since, because its replicas drop them too.
// If the primary has dropped every history of the target, the replica must cover the whole target.
func coversTarget(replica, target, primary api.Position) bool {
	if !sharesHistory(target, primary) {
		return replica.Covers(target)
	}
	for history, n := range target {
		if _, current := primary[history]; current && replica[history] < n {
			return false
		}
	}
	return true
}

// sharesHistory reports whether two positions have a replication history in common.
func sharesHistory(a, b api.Position) bool {
	for history := range a {
		if _, isShared := b[history]; isShared {
			return true
		}
	}
	return false
}

// missesTarget reports whether the replica has failed to reach its target within the limit.
func (l *Lag) missesTarget(now entry.Time, limit time.Duration) bool {
	return l.Target != nil && now.Sub(l.TargetAt) >= limit
}

func (l *Lag) isLinkDownTooLong(now entry.Time, limit time.Duration) bool {
	return l.LinkDownAt != 0 && now.Sub(l.LinkDownAt) >= limit
}

// markStaleReplicas updates the lag of the other members after a report of the primary. It marks
// those that have exceeded max_lag_time, and gives a new target to those that are behind. The
// cluster's state must have been copied with editState.
func markStaleReplicas(c *cluster.Cluster, now entry.Time) {
	state, limit := StateOf(c), MaxLagTime(c.Spec)
	primary := &state.Replica(c.Primary).Report
	if c.LacksLivePrimary() || !isHealthyPrimary(primary) {
		return
	}
	for i := range state.Replicas {
		replica := &state.Replicas[i]
		if replica.Member == c.Primary {
			continue
		}
		lag := &replica.Lag
		lag.Disconnected = lag.Disconnected || lag.isLinkDownTooLong(now, limit)
		switch {
		case replica.Report.hasAllDataOf(primary):
			lag.clearTarget()
		case lag.Target == nil || lag.missesTarget(now, limit):
			lag.Behind = lag.Behind || lag.Target != nil
			lag.Target = primary.MinimalPosition()
			lag.TargetAt = now
		case !sharesHistory(lag.Target, primary.MinimalPosition()):
			// The replica may drop the target's histories before it reports that it has reached them.
			lag.replaceTarget(primary.MinimalPosition(), now)
		}
	}
}

// clearTarget records that the replica has caught up.
func (l *Lag) clearTarget() {
	l.Target = nil
	l.TargetAt = 0
	l.Behind = false
}

// trackReplica updates the lag of a replica after its own report. follows is whether the replica
// reports that it replicates from the latest primary. A replica that does not follow counts as
// disconnected from now on, unless the service has no data (Latest.Epoch is 0). The cluster's state
// must have been copied with editState.
func trackReplica(c *cluster.Cluster, replica *Replica, follows bool, now entry.Time) {
	r, lag := StateOf(c), &replica.Lag
	primaryMark := r.Replica(r.Latest.Member).HighWaterMark
	if lag.Target != nil && coversTarget(replica.Report.Position, lag.Target, primaryMark) {
		lag.clearTarget()
	}
	// The unchanged reports of an idle primary are not logged. Without a new target from here, a
	// replica that stops behind such a primary would stay eligible for promotion indefinitely.
	primary := r.Replica(c.Primary)
	hasHealthyPrimary := !c.LacksLivePrimary() && isHealthyPrimary(&primary.Report)
	if lag.Target == nil && hasHealthyPrimary && !replica.Report.hasAllDataOf(&primary.Report) {
		lag.Target = primary.Report.MinimalPosition()
		// The time limit runs from when the primary had that position, so that a slow replica gains
		// no time. A replica that has no position yet, as after a restart, gets the full limit.
		lag.TargetAt = primary.ReportedAt
		if len(replica.Report.Position) == 0 {
			lag.TargetAt = now
		}
	}
	switch {
	case follows:
		lag.LinkDownAt = 0
		lag.Disconnected = false
	case lag.LinkDownAt == 0 && r.Latest.Epoch > 0:
		// A value of 0 would mean that the link is up.
		lag.LinkDownAt = max(now, 1)
	}
}

// replaceTarget replaces a target from an earlier primary with the position of the new primary. The
// last writes of the earlier primary may be lost, so its target might never be reached.
func (l *Lag) replaceTarget(primary api.Position, now entry.Time) {
	if l.Target != nil && len(primary) > 0 {
		l.Target = primary
		l.TargetAt = now
	}
}

// marksStaleReplica reports whether a call of the primary would mark a replica as stale. Such a
// call must be written to the Raft log, even if its report contains nothing new.
func (m *MemberUpdate) marksStaleReplica(c *cluster.Cluster, now entry.Time) bool {
	if !m.holdsLease(c) || !isHealthyPrimary(&m.Report) {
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
	return target != nil && coversTarget(m.Report.Position, target, r.Replica(r.Latest.Member).HighWaterMark)
}

// linkErrorSuffix returns the replication error of a replica as the last sentence of a message, or
// "" if there is none.
func linkErrorSuffix(replica *Replica) string {
	if replica.Report.LinkError == "" {
		return ""
	}
	return ". Replication error: " + replica.Report.LinkError
}

// checkNotStale returns an error if a replica is marked as disconnected or behind for longer than
// max_lag_time. This limits the writes that an asynchronous failover can lose.
func checkNotStale(c *cluster.Cluster, replica *Replica) error {
	limit := MaxLagTime(c.Spec)
	cause := linkErrorSuffix(replica)
	switch {
	case replica.Lag.Disconnected:
		return fmt.Errorf("its replication link has been down for more than %s (the limit in `max_lag_time`)%s",
			limit, cause)
	case replica.Lag.Behind:
		return fmt.Errorf("it is more than %s behind the primary (the limit in `max_lag_time`)%s", limit, cause)
	}
	return nil
}

// isDisconnected reports whether a replica that is still a candidate has lost its replication link.
// A switchover to that replica would stop the primary, and then wait in vain for the last writes.
func isDisconnected(c *cluster.Cluster, member string) bool {
	replica := StateOf(c).Replica(member)
	isLinkDown := replica.Lag.LinkDownAt != 0 && len(replica.Report.Position) > 0
	hasPrimary := c.Primary != "" && StateOf(c).Replica(c.Primary).Report.Primary
	return isLinkDown && hasPrimary && checkReplicaCaughtUp(c, member) == nil
}

// checkServiceReachable returns an error if the primary reports that it cannot connect to a
// member's service, which suggests that clients cannot either. Without a live primary, it returns
// nil.
func checkServiceReachable(c *cluster.Cluster, member string) error {
	if c.LacksLivePrimary() {
		return nil
	}
	if !slices.Contains(StateOf(c).Replica(c.Primary).Report.Unreachable, member) {
		return nil
	}
	return fmt.Errorf("primary %s cannot connect to the service on replica %s. Clients may have the same problem. "+
		"Check the firewall of host %s", c.Primary, member, c.Spec.Member(member).Host)
}

// ApplyLag returns how long the changes that a member has received have been waiting to be applied.
// A promotion has to apply them first.
func ApplyLag(c *cluster.Cluster, member string) time.Duration {
	return time.Duration(min(max(StateOf(c).Replica(member).Report.ApplyLag, 0), api.MaxApplyLag)) * time.Second
}

// Warnings returns the problems of a connected member that an operator should know about. None of
// them blocks a failover.
func Warnings(c *cluster.Cluster, member string) []string {
	own := StateOf(c).Replica(member)
	if own.Session == 0 {
		return nil
	}
	warnings := slices.Clone(own.Report.Warnings)
	if lag := ApplyLag(c, member); lag > 0 {
		warnings = append(warnings,
			fmt.Sprintf("it applies changes at least %s after receiving them, which delays a failover", lag))
	}
	if err := checkServiceReachable(c, member); err != nil && own.Report.Ready {
		warnings = append(warnings, err.Error())
	}
	if own.Report.LinkError != "" {
		warnings = append(warnings, "replication problem: "+own.Report.LinkError)
	}
	return warnings
}

// IsLagKnown reports whether a member has reported every history that the primary has written to.
// Around a promotion, a missing history would count from zero, although its numbers continue those
// of the previous history. The result is only for display, and no promotion rule uses it.
func IsLagKnown(c *cluster.Cluster, member string) bool {
	state := StateOf(c)
	return member == state.Latest.Member ||
		hasAllHistories(state.Replica(member).Report.Position, state.Replica(state.Latest.Member).HighWaterMark)
}

// sortByData sorts members so that the one with the newest data comes first. In order of priority,
// it prefers a member that has any data, that followed a later primary, that lacks less of all
// known data, and that was the latest primary.
func sortByData(c *cluster.Cluster, members []string) {
	state := StateOf(c)
	all := api.Position{}
	for _, m := range state.Replicas {
		for _, position := range []api.Position{m.HighWaterMark, m.Report.MinimalPosition()} {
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
		a, b := state.Replica(first), state.Replica(second)
		return cmp.Or(
			rank(a.Report.Position.Sum() > 0)-rank(b.Report.Position.Sum() > 0),
			cmp.Compare(b.LastFollowedEpoch, a.LastFollowedEpoch),
			cmp.Compare(a.Report.Position.Lag(all), b.Report.Position.Lag(all)),
			rank(first == state.Latest.Member)-rank(second == state.Latest.Member),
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
