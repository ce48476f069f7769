package lease

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
)

// This file decides whether a member may be promoted, which means that it acquires the lease and
// becomes the primary. It uses these terms:
//
//   - An epoch is the term of one primary. Its number increases with every promotion.
//   - The latest primary (State.Latest) is the last member that may have accepted writes.
//   - A position says how much data a member has, as one number for each replication history. A
//     position covers another if it is at least as high in every history.
//   - The minimal position omits the histories that a later one continues. It is the position that
//     others have to cover.
//   - The high-water mark of a member is the highest minimal position that it has reached.
//   - In ModeSync, every acknowledged write is also on at least one replica. In ModeAlone, the
//     primary has stopped waiting for replicas. Without a mode, replication is asynchronous.
//   - A colocation group is a set of clusters whose primaries must run on the same host.
//
// Each check function returns nil if its rule is satisfied. Otherwise the error tells an operator
// why not, and refers to the member as "it".
//
// These rules run inside Apply, so all witnesses must compute the same result. A rule may change
// only together with a feature level, which is the version of the rules that all witnesses support.

// CheckPromotion returns nil if the member may acquire the lease now. Otherwise it returns a
// refusal that names the first rule that fails. The member must be able to serve, must have the
// data, and must not take the turn of a preferred member.
func (Kind) CheckPromotion(s *cluster.Registry, c *cluster.Cluster, member string) *entry.Error {
	return checkPromotionAt(s, c, member, s.Now)
}

// checkPromotionAt applies all promotion rules at the given time, and returns the first refusal.
// The rules do not check that the previous primary has been fenced: [cluster.LeaseBase] keeps the
// lease occupied until then.
func checkPromotionAt(s *cluster.Registry, c *cluster.Cluster, member string, now entry.Time) *entry.Error {
	// The member must be able and allowed to serve.
	if err := checkResidency(c, member); err != nil {
		return entry.Refusedf(cluster.RuleResidency, "%s", err)
	}
	if err := checkReady(s, c, member); err != nil {
		return entry.Refusedf("lease.ready", "%s", err)
	}
	if err := checkMaintenance(s, c, member, now); err != nil {
		return entry.Refusedf(RuleMaintenance, "%s", err)
	}

	// The member must have the data.
	if err := checkAllMembersReported(s, c, member); err != nil {
		return entry.Refusedf("promotion.migrating", "%s", err)
	}
	if err := checkReplicaCaughtUp(c, member); err != nil {
		return entry.Refusedf(cluster.RuleBehind, "%s", err)
	}
	if err := checkPositionsFinal(s, c, member, now); err != nil {
		return entry.Refusedf(cluster.RuleBehind, "%s", err)
	}

	if report := &StateOf(c).Replica(member).Report; report.Component.State != "" && !IsMultiPrimary(c) {
		return entry.Refusedf("lease.ready", "its agent uses a multi-primary driver (Galera), "+
			"but some other members have not reported using one. Check that all agents of the cluster use the same "+
			"driver")
	}

	// The member must be on the right host.
	if err := checkColocation(s, c, member); err != nil {
		return entry.Refusedf("lease.group", "%s", err)
	}
	if err := checkHeadStart(s, c, member, now); err != nil {
		return entry.Refusedf("lease.turn", "%s", err)
	}

	// The former primary must not be running in failsafe mode, which needs no lease.
	if err := checkPromisesExpired(s, c, member, now); err != nil {
		return entry.Refusedf(RuleFailsafe, "%v", err)
	}
	return nil
}

// CheckEligible returns an error if a member could not take over after a failure of the primary.
func (Kind) CheckEligible(s *cluster.Registry, c *cluster.Cluster, m *cluster.Member) error {
	return checkEligible(s, c, m.Name)
}

// CheckRejoined implements [cluster.RejoinChecker]. It is like CheckEligible, but accepts a member that
// data residency excludes from a promotion.
func (Kind) CheckRejoined(s *cluster.Registry, c *cluster.Cluster, m *cluster.Member) error {
	return checkRejoined(s, c, m.Name)
}

// checkRejoined applies the rules of checkEligible, except for data residency.
func checkRejoined(s *cluster.Registry, c *cluster.Cluster, member string) error {
	if err := checkRunning(s, c, member); err != nil {
		return err
	}
	return checkReplicaCaughtUp(c, member)
}

// checkEligible returns an error if a member is not ready or lacks data. Unlike checkPromotionAt,
// it can be used while a primary is running, to find the members that could take over.
func checkEligible(s *cluster.Registry, c *cluster.Cluster, member string) error {
	if err := checkReady(s, c, member); err != nil {
		return err
	}
	return checkReplicaCaughtUp(c, member)
}

// checkReady returns an error if a member could not serve as the primary, whatever data it has.
//
// Invariant: a new primary is connected, reports that it is ready, and is on a host that is neither
// fenced nor being powered off. If self-fencing is the only way to stop a failed primary, the
// member has the required kind. Otherwise the next failover could not rule out two primaries. The
// member is also in a jurisdiction that data residency allows.
func checkReady(s *cluster.Registry, c *cluster.Cluster, member string) error {
	if err := checkRunning(s, c, member); err != nil {
		return err
	}
	return checkResidency(c, member)
}

// checkResidency returns an error if data residency forbids a member to acquire the lease.
func checkResidency(c *cluster.Cluster, member string) error {
	return c.CheckResidency(member, StateOf(c).Replica(member).Report.Primary)
}

// checkRunning applies the rules of checkReady, except for data residency.
func checkRunning(s *cluster.Registry, c *cluster.Cluster, member string) error {
	candidate := StateOf(c).Replica(member)
	spec := c.Spec.Member(member)
	switch {
	case spec == nil:
		return errors.New("it is not a configured member")
	case s.Host(spec.Host).Fenced:
		return errors.New("its host is fenced")
	case s.Host(spec.Host).IsBlocklisted():
		return errors.New("its host may be on the Ceph blocklist")
	case candidate.Session == 0:
		return errors.New("it is not connected to the witnesses")
	case s.PendingPowerOff(spec.Host) != nil:
		return errors.New("its host is being fenced")
	case !candidate.Report.Ready && !awaitsBootstrap(c, candidate):
		return errors.New(textutil.OrDefault(candidate.Report.Reason, "it does not report that it is ready"))
	case IsMultiPrimary(c): // The deciding vote takes the place of self-fencing.
	case requiresSelfFencing(c.Spec) && !isTrustedSelfFencing(candidate.Report.SelfFencing, c.Spec):
		return untrustedSelfFencingError(c, candidate.Report.SelfFencing)
	}
	// A former primary may still be running on a host that was wrongly reported off.
	if refusal := s.CheckFencedHosts(c, member); refusal != nil {
		return errors.New(refusal.Msg)
	}
	return nil
}

// selfFencingRank orders the methods by which a host stops its own service, from weakest to
// strongest: 0 for none, 1 for software and 2 for a hardware watchdog.
func selfFencingRank(method api.SelfFencingMethod) int {
	return slices.Index([]api.SelfFencingMethod{api.SelfFencingSoftware, api.SelfFencingWatchdog}, method) + 1
}

// isTrustedSelfFencing reports whether a self-fencing method is at least as strong as the one that
// the cluster requires, which is a hardware watchdog by default.
func isTrustedSelfFencing(method api.SelfFencingMethod, spec *cluster.ClusterSpec) bool {
	required := cmp.Or(api.SelfFencingMethod(spec.SelfFencing), api.SelfFencingWatchdog)
	return selfFencingRank(method) >= selfFencingRank(required)
}

// untrustedSelfFencingError explains why the self-fencing that a member reports is not enough for
// its cluster.
func untrustedSelfFencingError(c *cluster.Cluster, reported api.SelfFencingMethod) error {
	if reported == "" {
		return fmt.Errorf("it has no self-fencing, but cluster %s requires self-fencing. Configure a watchdog for "+
			"its agent", c.Name)
	}
	return fmt.Errorf("it has only software self-fencing, but cluster %s requires a hardware watchdog. "+
		"Configure a watchdog for its agent, or set `self_fencing: software`", c.Name)
}

// isLossAccepted reports whether an operator has requested a switchover to the member and has
// accepted the loss of any writes that it lacks. This overrides the rules that compare data.
func isLossAccepted(c *cluster.Cluster, member string) bool {
	switchover := activeSwitchover(c)
	return switchover != nil && switchover.AcceptLoss && switchover.To == member
}

// hasFinalPosition reports whether a replica covers the position that the latest primary reported
// after its epoch had ended. A final position of zero proves nothing, because some services, such
// as DRBD, do not count their writes.
func (r *State) hasFinalPosition(replica *Replica) bool {
	return r.Latest.FinalPosition.Sum() > 0 && replica.Report.Position.Covers(r.Latest.FinalPosition)
}

// isProvenComplete reports whether a replica certainly has every write of the latest primary. The
// final position must have come with the primary's release: a position that was read after a crash
// may lack writes that the primary had already sent to another replica.
func (r *State) isProvenComplete(replica *Replica) bool {
	return r.Latest.Graceful && r.hasFinalPosition(replica)
}

// checkReplicaCaughtUp returns an error if promoting the member could lose more data than the
// cluster's replication mode allows. checkPositionsFinal ensures that the positions that are
// compared here are recent enough.
//
// Invariant: unless an operator has accepted the loss, a promotion in ModeSync or ModeAlone loses
// no acknowledged write. With asynchronous replication, the loss is limited by max_lag_time and
// max_lag. The six rules below enforce this, as far as the members' reports show.
func checkReplicaCaughtUp(c *cluster.Cluster, member string) error {
	if IsMultiPrimary(c) {
		return checkInPrimaryComponent(c, member)
	}
	if isLossAccepted(c, member) {
		return nil
	}
	state := StateOf(c)
	latest := state.Latest
	candidate := state.Replica(member)
	isLatestPrimary := member == latest.Member
	replacesPrimary := !isLatestPrimary && !candidate.Report.Primary

	// Rule 1: No member replaces a primary that has reported writes which bypassed replication,
	// because positions do not reveal them. A member that excludes itself is not promoted either.
	if replacesPrimary && latest.Unreplicated != "" {
		return fmt.Errorf("it may be missing writes from %s. "+
			"The agent of %[1]s reported: %[2]s", latest.Member, latest.Unreplicated)
	}
	if replacesPrimary && candidate.Report.NoFailover != "" {
		return errors.New(candidate.Report.NoFailover)
	}

	// Rule 2: The member has replicated from the latest primary, or was that primary. Otherwise it
	// may lack the whole epoch or have diverged, however high its position is.
	if candidate.LastFollowedEpoch < latest.Epoch {
		return fmt.Errorf("it has not yet replicated from the latest primary %s (epoch %d)%s",
			latest.Member, latest.Epoch, linkErrorSuffix(candidate))
	}

	// Rule 3: The member has not been disconnected or lagging for longer than max_lag_time.
	if replacesPrimary {
		if err := checkNotStale(c, candidate); err != nil {
			return err
		}
	}

	// Rule 4: In ModeAlone, an acknowledged write may exist only on the latest primary. Any other
	// member must therefore have reached that primary's final position.
	if latest.Mode == api.ModeAlone && !isLatestPrimary && !state.hasFinalPosition(candidate) {
		return errors.New(latest.Member + " acknowledged writes without waiting for a replica, " +
			"so the replicas may be missing them")
	}

	// Rule 5: If max_lag is set, the member is at most that far behind the latest primary.
	if c.Spec.MaxLag > 0 {
		lag := candidate.Report.Position.Lag(state.Replica(latest.Member).HighWaterMark)
		if lag > c.Spec.MaxLag {
			return fmt.Errorf("its replication lag is too high. "+
				"Its replication offset is %d lower than that of %s, and `max_lag` allows %d",
				lag, latest.Member, c.Spec.MaxLag)
		}
	}

	// Rule 6: The member has not lost data, and lacks no write that another replica has received.
	if latest.Epoch == 0 {
		return nil // No primary is known to have had data, so there is nothing to compare.
	}
	for i := range state.Replicas {
		if err := checkAgainstReplica(c, candidate, &state.Replicas[i]); err != nil {
			return err
		}
	}
	return state.checkHasWritesOfRemovedReplica(candidate)
}

// checkAgainstReplica returns an error if the candidate may lack writes that the member other has,
// or once had. If other is the candidate itself, it checks that the candidate has lost nothing.
func checkAgainstReplica(c *cluster.Cluster, candidate, other *Replica) error {
	state := StateOf(c)
	if other == candidate {
		return state.checkNoDataLost(candidate)
	}
	if state.isExemptFromComparison(other, c.Residency()) {
		return nil
	}
	if err := checkHasReceivedWrites(c, candidate, other); err != nil {
		return err
	}
	return checkHasAcknowledgedWrites(c, candidate, other)
}

// isBelowHighWaterMark reports whether the candidate lacks data that other is known to have had.
// The mark of a member that has not followed the latest primary is ignored, because it may have
// diverged.
func (r *State) isBelowHighWaterMark(candidate, other *Replica) bool {
	followedLatestPrimary := other.LastFollowedEpoch >= r.Latest.Epoch
	return followedLatestPrimary && !candidate.Report.Position.Covers(other.HighWaterMark)
}

// checkNoDataLost returns an error if the candidate's position has gone back.
//
// Invariant: a new primary still has everything that it has reported before. A server that restarts
// forgets the writes that it had received but not applied, and those may have been acknowledged.
func (r *State) checkNoDataLost(candidate *Replica) error {
	if r.isBelowHighWaterMark(candidate, candidate) {
		return fmt.Errorf("it may have lost data. Its replication position went backwards to %s (it was %s before)",
			candidate.Report.Position, candidate.HighWaterMark)
	}
	return nil
}

// isExemptFromComparison reports whether a candidate may be promoted even if other is ahead of it.
func (r *State) isExemptFromComparison(other *Replica, residency *cluster.Residency) bool {
	isNeverPromoted := other.Report.NoFailover != "" || !residency.Allows(other.Member)
	switch {
	case other.Member == r.Latest.Member:
		// A failover may lose writes that only the primary had. They are asynchronous or were not
		// acknowledged, except in ModeAlone, which rule 4 of checkReplicaCaughtUp covers.
		return true
	case r.Latest.Unreplicated != "":
		// The positions of the replicas can no longer be compared with the primary's position.
		return true
	case r.Latest.Mode == "" && isNeverPromoted:
		// Replication is asynchronous, and other is never promoted automatically. Waiting for it
		// would block the failover forever.
		return true
	}
	return false
}

// checkHasReceivedWrites returns an error if the candidate is below the high-water mark of other.
//
// Invariant: a failover discards no write that another replica is known to have received, even if
// that replica is now down or has forgotten the write. The rule does not apply while the primary
// has a live lease, because the replicas are still receiving writes and report at different
// moments.
func checkHasReceivedWrites(c *cluster.Cluster, candidate, other *Replica) error {
	state := StateOf(c)
	if !c.LacksLivePrimary() {
		return nil
	}
	if state.isBelowHighWaterMark(candidate, other) && !state.hasSentAllOf(candidate, other) {
		return fmt.Errorf("it may be missing writes. Its replication position is %s, but %s had reached %s",
			candidate.Report.Position, other.Member, other.HighWaterMark)
	}
	return nil
}

// checkHasAcknowledgedWrites returns an error if other may be the only replica that has a
// synchronously acknowledged write.
//
// Invariant: in ModeSync, the position of every replica that may have acknowledged a write is
// known, and none is ahead of the new primary. One acknowledgment is enough for the primary, so
// ignoring a single replica could lose a write that a client was told is committed.
//
// While the primary still has a live lease, the position only has to be known. The other replica
// may be ahead then, because both replicas are still receiving writes.
func checkHasAcknowledgedWrites(c *cluster.Cluster, candidate, other *Replica) error {
	state := StateOf(c)
	if !state.Latest.mayHaveAcknowledged(other) {
		return nil
	}
	hasEveryWrite := candidate.Member == state.Latest.Member || state.isProvenComplete(candidate)
	if hasEveryWrite {
		return nil
	}

	// The last report of a disconnected replica counts only if it was read after the epoch ended.
	position := candidate.Report.Position
	otherPosition := other.Report.Position
	reportedAfterEpoch := c.LacksLivePrimary() && other.Report.After == c.Epoch
	isPositionKnown := len(otherPosition) > 0 && (other.Session != 0 || reportedAfterEpoch)
	if !isPositionKnown {
		return errors.New("it could lack acknowledged writes that only " + other.Member + " has received. " +
			other.Member + " has not reported its replication position")
	}

	isOtherAhead := other.Report.hasAllDataOf(&candidate.Report) && !candidate.Report.hasAllDataOf(&other.Report)
	if c.LacksLivePrimary() && isOtherAhead {
		return fmt.Errorf("it is missing data. Its replication position is %s, but %s is at %s",
			position, other.Member, otherPosition)
	}
	return nil
}

// mayHaveAcknowledged reports whether a replica may have acknowledged a synchronous write of the
// primary w.Member. A session in that epoch is enough, because a replica can acknowledge writes
// before it has reported that it replicates.
func (w *LatestWrites) mayHaveAcknowledged(replica *Replica) bool {
	return w.Mode == api.ModeSync && replica.LastSessionEpoch >= w.Epoch
}

// hasSentAllOf reports whether the candidate is the latest primary and still has everything that a
// replica ever received, even if both have forgotten their exact positions in a restart. The
// primary states this with HasAllWrites. The candidate must also cover the replica's current
// position, because the primary cannot tell whether its own files were replaced by a backup.
func (r *State) hasSentAllOf(candidate, replica *Replica) bool {
	isDurablePrimary := candidate.Member == r.Latest.Member && candidate.Report.HasAllWrites
	isReporting := replica.Session != 0 && len(replica.Report.Position) > 0
	return isDurablePrimary && isReporting && candidate.Report.hasAllDataOf(&replica.Report)
}

// checkPositionsFinal returns an error if it is too early to know that the member has the most
// data.
//
// Invariant: positions decide a promotion only if they were read after the last epoch ended.
// Replicas receive writes until the primary has stopped, so earlier positions could favor a replica
// that has been overtaken since. Some waits below end after one TTL, so that one slow member cannot
// block the failover. The wait for a replica that may have acknowledged a synchronous write has no
// time limit.
func checkPositionsFinal(s *cluster.Registry, c *cluster.Cluster, member string, now entry.Time) error {
	state := StateOf(c)
	latest := state.Latest
	candidate := state.Replica(member)
	if latest.Epoch == 0 {
		return nil // No primary is known to have had data.
	}
	if isLossAccepted(c, member) || state.isProvenComplete(candidate) || IsMultiPrimary(c) {
		return nil
	}

	// Rule 1: The member has read its own position after the epoch ended.
	if candidate.Report.After != c.Epoch {
		return fmt.Errorf("it has not reported a fresh replication position since the old primary lost its role. "+
			"Wait for the agent to report it. If you use your own lease API client, read the position again and send "+
			"it with `after: %d` (the current epoch)",
			c.Epoch)
	}

	// Rule 2: The member has reached the latest primary's final position, if that is known. After
	// one TTL, this is required only if that primary could take over again without any loss. A
	// primary that has handed over gracefully counts even if data residency excludes it. Otherwise
	// the switchover that resolves a violation could lose writes.
	isWithinTTL := vacantFor(s, c, now) < TTL(c.Spec)
	if !candidate.Report.Position.Covers(latest.FinalPosition) {
		isHandingOver := latest.Graceful && checkRejoined(s, c, latest.Member) == nil
		if isWithinTTL || isHandingOver || checkEligible(s, c, latest.Member) == nil {
			return fmt.Errorf("it is missing writes. Its replication position is %s, but %s wrote up to %s",
				candidate.Report.Position, latest.Member, latest.FinalPosition)
		}
	}

	// Rule 3: Every connected replica that may be ahead has reported after the epoch ended.
	// checkHasAcknowledgedWrites covers the disconnected replicas.
	for i := range state.Replicas {
		other := &state.Replicas[i]
		isConnectedReplica := other.Session != 0 && other.Member != latest.Member
		if !isConnectedReplica || other.Report.After == c.Epoch {
			continue
		}
		followedLatestPrimary := other.LastFollowedEpoch >= latest.Epoch
		if (isWithinTTL && followedLatestPrimary) || state.Latest.mayHaveAcknowledged(other) {
			return errors.New(other.Member + " has not reported its final replication position yet, " +
				"and may have newer data")
		}
	}
	return nil
}

// vacantFor returns how long ago a lease in the cluster's colocation group last became free. Before
// the first promotion, a lease counts as free from the time at which its first member connected.
func vacantFor(s *cluster.Registry, c *cluster.Cluster, now entry.Time) time.Duration {
	var since entry.Time
	for _, grouped := range s.ColocationGroup(c) {
		since = max(since, StateOf(grouped).FirstMemberAt)
		if grouped.LastRelease != nil {
			since = max(since, grouped.LastRelease.At)
		}
	}
	return now.Sub(since)
}

// checkAllMembersReported applies while the witnesses do not know which member wrote last: before
// the first promotion, and after the witnesses were restored from a backup. It compares the member
// with every other member whose host is not confirmed off.
//
// Invariant: the witnesses do not promote a member while another one, of which they have no
// history, may be running as the primary or may have newer data. That would cause split-brain or
// data loss.
func checkAllMembersReported(s *cluster.Registry, c *cluster.Cluster, member string) error {
	state := StateOf(c)
	hasData := len(state.Replica(member).Report.Position) > 0
	// Latest.Epoch stays 0 for a service without data, so any earlier promotion counts there.
	knowsLatestPrimary := state.Latest.Epoch > 0 || (!hasData && c.Epoch > 0)
	if knowsLatestPrimary && !isRestored(c) || IsMultiPrimary(c) {
		return nil
	}
	for i := range c.Spec.Members {
		spec := &c.Spec.Members[i]
		if spec.Name == member || s.IsConfirmedOff(c, spec.Host) {
			continue
		}
		if err := checkOtherMemberReport(c, member, spec); err != nil {
			return err
		}
	}
	return nil
}

// checkOtherMemberReport applies the invariant of checkAllMembersReported to one other member. It
// returns an error if that member may be running as the primary, or may have newer data.
func checkOtherMemberReport(c *cluster.Cluster, member string, otherSpec *cluster.MemberSpec) error {
	own := &StateOf(c).Replica(member).Report
	other := StateOf(c).Replica(otherSpec.Name)
	isConnected := other.Session != 0
	hasData := len(own.Position) > 0
	lossAccepted := isLossAccepted(c, member)

	// Rule 1: The other member is connected. After a restore, there is no exception. Before the
	// first promotion, the rule applies only if data is at stake and its loss was not accepted.
	mustBeConnected := isRestored(c) || (hasData && !lossAccepted)
	if mustBeConnected && !isConnected {
		return fmt.Errorf("another member may be running or have newer data. Member %s has not reported to the "+
			"witnesses. Start the agent of %[1]s. If you cannot start it, power its host off with `witnessctl fence "+
			"off %[2]s`. If you have verified that the host is already off, run `witnessctl fence confirm-off %[2]s`",
			otherSpec.Name, otherSpec.Host)
	}

	// Rule 2: The other member does not report that it is the primary.
	if isConnected && other.Report.Primary {
		return errors.New(otherSpec.Name + " is running as the primary")
	}

	// An operator who accepts data loss overrides the remaining rules.
	if lossAccepted {
		return nil
	}

	// Rule 3: The other member's agent has verified that its service accepts no writes.
	if isConnected && other.Report.MayBePrimary {
		return fmt.Errorf("%s may be running as the primary (%s). "+
			"If this persists, check the agent and the database on that host, or run `witnessctl fence off %s`",
			otherSpec.Name, textutil.OrDefault(other.Report.Reason, "its agent has not checked "+
				"the service yet"), otherSpec.Host)
	}

	// Rule 4: If the service has data, the other member has reported its position.
	if hasData && len(other.Report.Position) == 0 {
		detail := ""
		if other.Report.Reason != "" {
			detail = ". Its agent reports: " + other.Report.Reason
		}
		return errors.New(otherSpec.Name + " has not reported its replication position, " +
			"and may have newer data" + detail)
	}

	// Rule 5: The member has all data of the other member. A member that is already running as the
	// primary keeps writing, so its replica may have reported later and appear to be ahead. Such a
	// member only needs to have the replica's histories.
	mayBeReplicaOfMember := own.Primary && hasAllHistories(own.Position, other.Report.MinimalPosition())
	if !own.hasAllDataOf(&other.Report) && !mayBeReplicaOfMember {
		return fmt.Errorf("it is missing data. Its replication position is %s, but %s is at %s",
			own.Position, otherSpec.Name, other.Report.Position)
	}
	return nil
}

// isRestored reports whether the witnesses were restored from a backup, and no member of the
// cluster has been promoted since.
func isRestored(c *cluster.Cluster) bool { return c.SettleUntil != 0 }

// hasAllHistories reports whether the primary has data in every replication history in which the
// replica has data. It does not compare the amounts.
func hasAllHistories(primary, replica api.Position) bool {
	for _, history := range textutil.SortedKeys(replica) {
		if replica[history] > 0 && primary[history] == 0 {
			return false
		}
	}
	return true
}

// checkColocation returns an error if promoting the member would split its colocation group.
//
// Invariant: a new primary is on the same host as the other primaries of its group. The first
// primary of a group must be on a host that can take over all of the group's clusters. Otherwise
// the remaining clusters could not follow, and would stay without a primary.
func checkColocation(s *cluster.Registry, c *cluster.Cluster, member string) error {
	host := c.Spec.Member(member).Host
	for _, grouped := range s.ColocationGroup(c) {
		if grouped.Primary != "" && grouped.PrimaryHost != host {
			return fmt.Errorf("the primary of cluster %s is on %s. "+
				"All primaries of the colocation group must run on that host",
				grouped.Name, grouped.PrimaryHost)
		}
	}
	if groupHasPrimary(s, c) {
		return nil
	}
	// After a restore, only the members' reports show which host has the newest data.
	for _, grouped := range s.ColocationGroup(c) {
		if !isRestored(grouped) {
			continue
		}
		if err := checkAllMembersReported(s, grouped, grouped.Spec.MemberOn(host).Name); err != nil {
			return fmt.Errorf("the colocated cluster %s would also need its primary on host %s. "+
				"Its member there is not eligible, because %w",
				grouped.Name, host, err)
		}
	}
	return checkEligibleForGroup(s, c, host)
}

// groupHasPrimary reports whether c or another cluster in its colocation group has a primary.
func groupHasPrimary(s *cluster.Registry, c *cluster.Cluster) bool {
	return slices.ContainsFunc(s.ColocationGroup(c), func(grouped *cluster.Cluster) bool {
		return grouped.Primary != ""
	})
}

// checkEligibleForGroup returns an error unless the members on a host are eligible to take over c
// and every other cluster in its colocation group.
func checkEligibleForGroup(s *cluster.Registry, c *cluster.Cluster, host string) error {
	for _, grouped := range s.ColocationGroup(c) {
		err := checkEligible(s, grouped, grouped.Spec.MemberOn(host).Name)
		if err == nil {
			continue
		}
		if grouped == c {
			return err
		}
		return errors.New(
			"the colocated cluster " + grouped.Name + " would also have to fail over to host " + host +
				". Its member there is not eligible: " + err.Error(),
		)
	}
	return nil
}

// switchoverTarget returns the host to which a switchover of c, or of another cluster in its
// colocation group, was requested, and when that switchover began. The host is "" if there is no
// switchover, or while its target is not ready.
func switchoverTarget(s *cluster.Registry, c *cluster.Cluster) (host string, since entry.Time) {
	for _, grouped := range s.ColocationGroup(c) {
		switchover := activeSwitchover(grouped)
		if switchover != nil && checkReady(s, grouped, switchover.To) == nil {
			return grouped.Spec.Member(switchover.To).Host, switchover.Since
		}
	}
	return "", 0
}

// checkHeadStart returns an error if the member has to let a preferred member acquire the lease
// first. The head start lasts for one TTL after the lease became free, so an absent preferred
// member delays a promotion but never blocks it. This rule affects placement, and not safety.
func checkHeadStart(s *cluster.Registry, c *cluster.Cluster, member string, now entry.Time) error {
	state := StateOf(c)
	targetHost, _ := switchoverTarget(s, c)
	isSwitchover := targetHost != ""
	targetHost = cmp.Or(targetHost, restoredPrimaryHost(c))
	switch {
	case isPreferredHost(s, c, c.Spec.Member(member).Host, targetHost):
		return nil
	case !isSwitchover && groupHasPrimary(s, c): // The group has already chosen its host.
		return nil
	case state.Replica(member).Report.Primary: // The member is already running as the primary.
		return nil
	case vacantFor(s, c, now) >= TTL(c.Spec): // The head start is over.
		return nil
	}
	for _, other := range c.Spec.Members {
		if !isPreferredHost(s, c, other.Host, targetHost) {
			continue
		}
		// The members of a new cluster all connect at about the same time, so a preferred member is
		// expected even if it has not connected yet.
		isExpected := state.Latest.Member == "" && !s.Host(other.Host).Fenced
		isReadyTarget := isSwitchover && checkReady(s, c, other.Name) == nil
		if isExpected || isReadyTarget || checkEligibleForGroup(s, c, other.Host) == nil {
			return fmt.Errorf("%s is preferred as the primary, so the other members wait up to %s for it to take over",
				other.Name, TTL(c.Spec))
		}
	}
	return nil
}

// restoredPrimaryHost returns the host of the member that was the primary in the backup, until the
// first promotion after a restore. The restore ends that member's session, so it has to step down
// and acquire the lease again. The result is "" if the member is disconnected or lacks data, which
// suggests that the primary has changed since the backup.
func restoredPrimaryHost(c *cluster.Cluster) string {
	spec := c.Spec.Member(c.LastPrimary)
	if !isRestored(c) || spec == nil {
		return ""
	}
	state := StateOf(c)
	former := state.Replica(spec.Name)
	isAhead := func(other Replica) bool { return !former.Report.hasAllDataOf(&other.Report) }
	if former.Session == 0 || slices.ContainsFunc(state.Replicas, isAhead) {
		return ""
	}
	return spec.Host
}

// isPreferredHost reports whether a host gets a head start. If targetHost is set, only that host
// does. Otherwise every host at the cluster's preferred site does.
func isPreferredHost(s *cluster.Registry, c *cluster.Cluster, host, targetHost string) bool {
	if targetHost != "" {
		return host == targetHost
	}
	return c.Spec.PreferredSite != "" && s.HostSpec(host).Site == c.Spec.PreferredSite
}
