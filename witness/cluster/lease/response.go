package lease

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
)

// This file decides which requests of members need a Raft log entry, and builds the responses. It
// does not run inside Apply, and changes no state. An epoch is the term of one primary.

// Urgency says whether and when a member's request must be written to the Raft log.
type Urgency int

// These are the values of [Urgency].
const (
	UrgencyNone      Urgency = iota // The state already has the report, apart from recent progress.
	UrgencyBatched                  // Only the position is new, so it can wait for a [PositionBatch].
	UrgencyImmediate                // The entry must be committed before the response is sent.
)

// Urgency returns whether and when the update must be written to the Raft log. Most renewals need
// no entry, which keeps the log small. The state in s and c must be up to date.
func (m *MemberUpdate) Urgency(s *cluster.Registry, c *cluster.Cluster, now entry.Time) Urgency {
	stored := StateOf(c).Replica(m.Member)
	hostState := s.Host(c.Spec.Member(m.Member).Host)
	hasMoved := !maps.Equal(stored.Report.Position, m.Report.Position)
	switch {
	case m.Release || stored.Session != m.Session:
		return UrgencyImmediate
	case m.holdsLease(c) && isSwitchoverIgnored(c, now):
		// The primary has not carried out a switchover in time, and the entry abandons that
		// switchover.
		return UrgencyImmediate
	case m.refutesReboot(c), m.needsRebinding(s, c), m.ReinstatesLease(s, c, now):
		// The request disproves a claimed reboot, moves the session to a configured address, or
		// revives the expired lease of a primary that kept running in failsafe mode.
		return UrgencyImmediate
	case hostState.Fenced && !hostState.IsStorageFenced() && now.Sub(hostState.FencedAt) > cluster.MaxWriteDelay:
		// The request shows that the host is running, although it was confirmed off.
		return UrgencyImmediate
	case m.Report.Seq < stored.Report.Seq:
		// The report is outdated and would be ignored.
		return UrgencyNone
	case !equalExceptProgress(stored.Report, m.Report):
		return UrgencyImmediate
	case hasMoved && (c.LacksLivePrimary() || !m.Report.Position.Covers(stored.Report.Position)):
		// The position may decide a promotion, or has gone back.
		return UrgencyImmediate
	case m.Acquire && c.Primary == "" && checkPromotionAt(s, c, m.Member, now) == nil:
		return UrgencyImmediate
	case winsVote(s, c, stored, now), m.affectsRemovedReplica(c, now):
		return UrgencyImmediate
	case m.marksStaleReplica(c, now):
		// The primary's report shows that a replica has been disconnected or behind for too long.
		return UrgencyImmediate
	case stored.Report.Conflicts != m.Report.Conflicts && now.Sub(stored.ReportedAt) >= TTL(c.Spec):
		return UrgencyImmediate
	case hasMoved && (now.Sub(stored.ReportedAt) >= TTL(c.Spec) || m.reachesTarget(c)):
		// Progress alone is logged once per TTL, or when a lagging replica has reached the position
		// that it was required to reach.
		return UrgencyBatched
	}
	return UrgencyNone
}

// minPause is the pause between a member's requests while the primary may change at any moment.
const minPause = 100 * time.Millisecond

// maxPause limits the pause between two requests, whatever the TTL is. The check of a fence device
// waits for the next renewal as a sign of life, and cannot wait long.
const maxPause = 10 * time.Second

// Response returns the response to the member's request: the state of the lease, the action that
// the member must take, and when it should send its next request. seconds is the time for which its
// session was renewed, or 0 if it was not. A session that has ended is reported with a TTL of 0.
func (m *MemberUpdate) Response(
	s *cluster.Registry, c *cluster.Cluster, now entry.Time, seconds int64,
) api.LeaseResponse {
	state := StateOf(c)
	if state.Replica(m.Member).Session != m.Session || m.holdsLease(c) && c.PendingFence != nil {
		seconds = 0
	}
	response := api.LeaseResponse{
		Lease:      c.Name,
		Epoch:      c.Epoch,
		TTL:        seconds,
		HoldsLease: m.holdsLease(c) && seconds > 0,
		Holder:     c.Primary,
		Action:     api.LeaseActionWait,
		Mode:       state.Latest.Mode,
	}
	if spec := c.Spec.Member(c.Primary); spec != nil {
		response.Addresses = s.HostAddresses(spec.Host)
		response.Port = spec.Port
		response.Base = state.PromotionPosition
	}
	response.Maintenance = c.Settings.Pause
	for _, member := range c.Spec.Members {
		endpoint := api.Endpoint{Member: member.Name, Addresses: s.HostAddresses(member.Host), Port: member.Port}
		response.Members = append(response.Members, endpoint)
	}
	response.Failsafe = m.failsafeResponse(s, c, seconds > 0)
	// A member sends three requests per TTL, and at least one per maxPause. A member whose session
	// was not renewed tries again within a second.
	pause := min(TTL(c.Spec), time.Duration(max(seconds, 2))*time.Second, 3*maxPause) / 3
	if response.HoldsLease {
		pause = instructPrimary(s, c, now, &response, pause)
	} else {
		m.instructStandby(s, c, now, &response)
		pause = min(pause, standbyPause(s, c))
		if since, isExpected := expectsPrimaryChange(s, c, now); isExpected {
			// The longer a change takes, the less often the standby polls.
			pause = min(pause, max(minPause, now.Sub(since)/20))
		}
	}
	response.Tiebreak = tiebreakResponse(c, m.Member)
	response.NextCallIn = min(pause, tiebreakPause(c, now)).Seconds()
	return response
}

// instructPrimary sets the action and the reason in a response to the lease holder, which must
// either keep serving or release the lease. It returns the pause until the next request, which it
// shortens if a switchover will require a release before the given pause is over.
func instructPrimary(
	s *cluster.Registry, c *cluster.Cluster, now entry.Time, response *api.LeaseResponse, pause time.Duration,
) time.Duration {
	if err := checkMayRemainPrimary(s, c, now); err != nil {
		response.Action = api.LeaseActionRelease
		response.Reason = err.Error()
		response.RollBack = shouldRollBack(s, c, now)
		return pause
	}
	response.Action = api.LeaseActionServe
	response.Reason = fmt.Sprintf("%s is the primary of %s (epoch %d)", c.Primary, c.Name, c.Epoch)
	if targetHost, requestedAt := switchoverTarget(s, c); targetHost != "" {
		untilRelease := requestedAt.Add(TTL(c.Spec) / 3).Sub(now)
		return min(pause, max(untilRelease, minPause))
	}
	return pause
}

// instructStandby sets the action and the reason in a response to a member that does not hold the
// lease. The member must try to acquire a free lease, follow a writable primary, or else wait.
func (m *MemberUpdate) instructStandby(
	s *cluster.Registry, c *cluster.Cluster, now entry.Time, response *api.LeaseResponse,
) {
	switch {
	case c.Primary == "":
		response.Action = api.LeaseActionAcquire
		response.Reason = c.Name + " has no primary"
		if err := checkPromotionAt(s, c, m.Member, now); err != nil {
			response.Reason += ", and " + m.Member + " cannot acquire the lease. Reason: " + err.Msg
		}
	case c.PendingFence != nil:
		response.Action = api.LeaseActionWait
		response.Reason = fmt.Sprintf("primary %s has lost its lease, but it is not yet confirmed that it has stopped",
			c.Primary)
	case s.CurrentPrimary(c) == "":
		response.Action = api.LeaseActionWait
		response.Reason = fmt.Sprintf("%s is the primary of %s (epoch %d), but does not accept writes yet",
			c.Primary, c.Name, c.Epoch)
	default:
		response.Action = api.LeaseActionFollow
		response.Reason = fmt.Sprintf("%s is the primary of %s (epoch %d)", c.Primary, c.Name, c.Epoch)
	}
}

const (
	// minStandbyPause is shorter than the detection of a failure, so that a standby is already
	// calling often when the lease is released.
	minStandbyPause = time.Second
	// pausePerCluster limits these extra requests to about 100 per second, however many clusters
	// there are.
	pausePerCluster = 10 * time.Millisecond
)

// standbyPause returns the longest pause between two requests of a standby while the primary is
// healthy. The pause is short if a fast failover is possible, because the lease can then become
// free long before its TTL is over.
func standbyPause(s *cluster.Registry, c *cluster.Cluster) time.Duration {
	if !watchesHosts(s, c.Spec) || !s.IsFencingTested(c.PrimaryHost) {
		return TTL(c.Spec)
	}
	return max(minStandbyPause, time.Duration(s.ClusterCount())*pausePerCluster)
}

// expectsPrimaryChange reports whether the primary may change soon, in which case standbys poll
// more often. The returned time is when the change last made progress: the more recent it is, the
// shorter the pause between requests.
func expectsPrimaryChange(s *cluster.Registry, c *cluster.Cluster, now entry.Time) (entry.Time, bool) {
	to, asked := switchoverTarget(s, c)
	// A lease has a checkpoint of its remaining TTL only if its renewal is overdue.
	rest, late := s.RemainingTTL(c.PrimaryLease)
	unreachable := unreachableSignal(s, c)
	switch {
	case c.Primary == "":
		return max(now.Add(-vacantFor(s, c, now)), asked), true
	case c.PendingFence != nil:
		return c.PendingFence.Since, true
	case late && unreachable != nil:
		return max(now.Add(-10*rest), unreachable.Since), true
	case late: // The renewal is overdue. The closer the lease is to its expiry, the more often standbys poll.
		return now.Add(-10 * rest), true
	case to != "":
		return asked.Add(TTL(c.Spec) / 3), true
	}
	if unreachable != nil {
		return max(unreachable.Since, c.PrimarySince), true
	}
	return c.PrimarySince, s.CurrentPrimary(c) == ""
}

// checkMayRemainPrimary returns an error, which gives the reason, if the primary must release its
// lease. The reasons are a switchover, an overdue promotion, an unhealthy primary that another
// member can replace, and the placement of the colocation group. Maintenance mode suspends the last
// two.
func checkMayRemainPrimary(s *cluster.Registry, c *cluster.Cluster, now entry.Time) error {
	// A switchover waits for a third of the TTL, in which the target sends at least one request.
	// From then on the target polls often, so clients wait no longer than necessary.
	targetHost, since := switchoverTarget(s, c)
	if targetHost != "" && targetHost != c.PrimaryHost && now.Sub(since) >= TTL(c.Spec)/3 {
		return fmt.Errorf("a switchover of %s to %s was requested", c.Name, targetHost)
	}
	if shouldRollBack(s, c, now) {
		return fmt.Errorf("the promotion of %s has not finished within %s (`promote_timeout`). "+
			"The old primary %s can take over again",
			c.Primary, PromoteTimeout(c.Spec), StateOf(c).Previous.Member)
	}
	// Maintenance mode of any cluster in the group keeps the primary where it is.
	if slices.ContainsFunc(s.ColocationGroup(c), func(grouped *cluster.Cluster) bool {
		return keepsPrimary(grouped, now)
	}) {
		return nil
	}
	report := &StateOf(c).Replica(c.Primary).Report
	hasHadTimeToStart := report.Primary || now.Sub(c.PrimarySince) > TTL(c.Spec)
	if !report.Ready && hasHadTimeToStart {
		if eligible, _ := findCandidates(s, c); len(eligible) > 0 {
			return fmt.Errorf("%s is unhealthy, and %s can take over", c.Primary, eligible[0])
		}
	}
	return checkGroupPlacement(s, c)
}

// checkGroupPlacement returns an error if the primary of c must move so that all primaries of its
// colocation group can run on one host.
func checkGroupPlacement(s *cluster.Registry, c *cluster.Cluster) error {
	canTakeOverGroup := func(m cluster.MemberSpec) bool {
		return m.Host != c.PrimaryHost && checkEligibleForGroup(s, c, m.Host) == nil
	}
	for _, grouped := range s.ColocationGroup(c) {
		if mustJoinPrimaryOf(s, c, grouped) {
			return fmt.Errorf(
				"the primary must move to %s, where the primary of cluster %s runs. "+
					"Both clusters are in one colocation group, so their primaries must share a host",
				grouped.PrimaryHost, grouped.Name,
			)
		}
		if grouped.Primary != "" {
			continue
		}
		// A cluster without a primary cannot run here. Moving helps if another host can run them
		// all.
		err := checkEligible(s, grouped, grouped.Spec.MemberOn(c.PrimaryHost).Name)
		if err != nil && slices.ContainsFunc(c.Spec.Members, canTakeOverGroup) {
			return fmt.Errorf(
				"the primary of %[4]s must move away from %[2]s. "+
					"Clusters %[4]s and %[1]s are colocated, so their primaries must share a host. "+
					"The member of %[1]s on %[2]s cannot be promoted, because %[3]s",
				grouped.Name, c.PrimaryHost, err, c.Name,
			)
		}
	}
	return nil
}

// mustJoinPrimaryOf reports whether the primary of c must move to the host of other's primary. The
// primaries of a colocation group can be on different hosts if the clusters were grouped while they
// were running. The cluster whose name sorts first stays, and c moves if it is eligible there.
func mustJoinPrimaryOf(s *cluster.Registry, c, other *cluster.Cluster) bool {
	runsElsewhere := !other.LacksLivePrimary() && other.PrimaryHost != c.PrimaryHost
	if !runsElsewhere || other.Name >= c.Name {
		return false
	}
	member := c.Spec.MemberOn(other.PrimaryHost)
	return member != nil && checkEligible(s, c, member.Name) == nil
}
