package lease

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"maps"
	"reflect"
	"strings"
	"time"

	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/kv"
	"github.com/quorate/quorate/witness/message"
)

// MemberUpdate is the Raft command for a member's request to acquire, renew or release a lease. A
// renewal that changes nothing is not written to the log; see [MemberUpdate.Urgency].
type MemberUpdate struct {
	// Lease is the name of the cluster.
	Lease  string `json:"lease"`
	Member string `json:"member"`
	// Session identifies one run of the member's agent; see [SessionID].
	Session int64        `json:"session"`
	Report  MemberReport `json:"report"`
	Origin  Origin       `json:"origin,omitzero"`

	// SharedCredential reports that the caller's credential is valid for other members too.
	SharedCredential bool `json:"shared_credential,omitempty"`
	// LacksHostAddress reports that the caller connects without NAT, and that none of its network
	// interfaces has an address of the member's host.
	LacksHostAddress bool `json:"lacks_host_address,omitempty"`
	// Uptime is [api.LeaseRequest.Uptime]. The witness that receives the request checks it, so it
	// is not in the log.
	Uptime int64 `json:"-"`

	// Acquire asks for the lease if it is free, and allows the request to start a session.
	Acquire bool `json:"acquire,omitempty"`

	// Release states that the service has stopped accepting writes; see [api.ReleaseRequest].
	Release bool `json:"release,omitempty"`
	// Epoch is the epoch (term as primary) to release. 0 with Leave means any epoch of this
	// session.
	Epoch uint64 `json:"epoch,omitempty"`
	// Unused states that the service accepted no write in the released epoch.
	Unused bool `json:"unused,omitempty"`
	// Leave also ends the session after a release.
	Leave bool `json:"leave,omitempty"`
}

// PositionBatch is the Raft command that combines renewals, of any number of leases, in which only
// the replication position is new. No response waits for this command.
type PositionBatch struct {
	Items []MemberUpdate `json:"items"`
}

// CommandName identifies the command in the Raft log.
func (MemberUpdate) CommandName() string { return "lease-said" }

// CommandName identifies the command in the Raft log.
func (PositionBatch) CommandName() string { return "lease-positions" }

// Commands returns the commands that lease clusters add to the Raft log.
func (Kind) Commands() []entry.Handler[cluster.Tx] {
	return []entry.Handler[cluster.Tx]{
		entry.NewHandler(applyMemberUpdate), entry.NewHandler(applyPositionBatch), entry.NewHandler(setMaintenance),
	}
}

// SessionID returns the ID of the key-value lease that represents a member's session in the named
// cluster. The ID is a hash, so a client that reads it does not learn the secret session string.
func SessionID(name string, c *api.LeaseRequest) int64 {
	sum := sha256.Sum256([]byte(name + "\x00" + c.Member + "\x00" + c.Session))
	return int64(binary.BigEndian.Uint64(sum[:])>>2 | 1<<62)
}

// FindCluster returns the lease cluster that the update is for. It returns a not-found error if
// there is no such cluster, or if the member is not configured in it.
func (m *MemberUpdate) FindCluster(s *cluster.Registry) (*cluster.Cluster, *entry.Error) {
	c := s.Cluster(m.Lease)
	switch {
	case c == nil || c.Spec.Kind != Name:
		return nil, entry.Errorf(entry.CodeNotFound,
			"lease %q does not exist. Configure a cluster with that name and `kind: lease`", m.Lease)
	case c.Spec.Member(m.Member) == nil:
		return nil, entry.Errorf(entry.CodeNotFound,
			"%q is not a configured member of cluster %s. Run `witnessctl cluster show %[2]s` to list the members",
			m.Member, c.Name)
	}
	return c, nil
}

// SessionEndedError returns the refusal for a request whose session has ended.
func (m *MemberUpdate) SessionEndedError() *entry.Error {
	return entry.Refusedf(api.RuleLeaseEnded,
		"the session of %s in cluster %s has ended. "+
			"If the member uses witness-agent, the agent opens a new session automatically. "+
			"If you use your own lease API client, stop the service and release the lease with the old session ID. "+
			"Then acquire the lease again with a new session ID",
		m.Member, m.Lease)
}

// holdsLease reports whether the update comes from the session that is recorded as the lease
// holder. This remains true after the lease has expired, until it is released.
func (m *MemberUpdate) holdsLease(c *cluster.Cluster) bool {
	return c.Primary == m.Member && c.PrimaryLease == m.Session
}

// CheckSession returns a refusal if an acquire or renew request must not use its session.
//
// Invariant: a member has at most one session, and a session that has ended never starts again.
// Otherwise a delayed request or a second agent could act as the primary.
func (m *MemberUpdate) CheckSession(c *cluster.Cluster) *entry.Error {
	replica := StateOf(c).Replica(m.Member)
	isCurrentSession := replica.Session == m.Session
	hasLostLease := m.holdsLease(c) && c.PendingFence != nil
	mayStartSession := m.Acquire && m.Session != replica.EndedSession
	hasOtherSession := !isCurrentSession && replica.Session != 0
	otherSessionHoldsLease := c.Primary == m.Member && !m.holdsLease(c)
	switch {
	case hasLostLease, !isCurrentSession && !mayStartSession:
		return m.SessionEndedError()
	case hasOtherSession, otherSessionHoldsLease:
		return entry.Refusedf(api.RuleLeaseTaken,
			"member %s already has another session in cluster %s. An earlier agent for this member is still active, "+
				"or has not released the lease yet. Make sure that only one agent runs as this member, and try again",
			m.Member, c.Name)
	}
	return nil
}

// applyMemberUpdate applies a member's request to the state. After checking its origin, it handles
// a release, or else starts or continues the session, stores the report, and promotes the member if
// it asks for a free lease and passes the promotion rules. A refusal is returned in tx.Err.
func applyMemberUpdate(tx cluster.Tx, update MemberUpdate) {
	c, err := update.FindCluster(tx.State)
	if tx.Err = err; err != nil {
		return
	}
	if refusal := update.CheckOrigin(tx.State, c, tx.State.Now); refusal != nil {
		recordRefusal(tx, &update, refusal)
		tx.Err = refusal
		return
	}
	if update.Release {
		applyRelease(tx, c, &update)
		return
	}
	// An earlier release claimed that the primary's machine had rebooted, but the original boot is
	// still calling.
	if update.refutesReboot(c) {
		refuteReboot(tx, &update)
	}
	// A primary that kept running in failsafe mode gets its expired lease back, if no power-off has
	// been tried.
	if update.ReinstatesLease(tx.State, c, tx.State.Now) {
		reinstateLease(tx, c.Name)
		c = tx.State.Cluster(c.Name)
	}
	if refusal := update.CheckSession(c); refusal != nil {
		// Even a refused call shows that a host is running although it is believed to be off.
		if update.ContradictsOff(tx.State, c, tx.State.Now) {
			recordCallOfFencedHost(tx, c, &update)
		}
		tx.Err = refusal
		return
	}
	own := StateOf(c).Replica(update.Member)
	// The session exists, but is not recorded for the member, which was configured again since
	// then.
	if _, known := tx.State.KV.Lease(update.Session); known && own.Session == 0 {
		tx.Err = update.SessionEndedError()
		return
	}
	hostName := c.Spec.Member(update.Member).Host
	// A new session would invalidate the result of the power-off, for which other leases may wait.
	if own.Session == 0 && tx.State.PendingPowerOff(hostName) != nil {
		tx.Err = entry.Refusedf("lease.fencing",
			"the agent cannot register with the witnesses, because its host %s is being fenced",
			hostName)
		return
	}
	// Changes that affect DNS are rate limited. The primary has a separate limit, so that a
	// flapping standby cannot make it lose its lease.
	acquiresLease := update.Acquire && c.Primary == "" && tx.State.CheckPromotion(c, update.Member) == nil
	changesStatus := own.Report.Ready != update.Report.Ready || own.Report.Primary != update.Report.Primary
	if acquiresLease || own.Session == 0 || changesStatus {
		if err := tx.ChargeDNSChange(c.Name, acquiresLease || update.holdsLease(c)); err != nil {
			tx.Err = entry.Refusedf(err.Rule, "%s", err.Msg)
			return
		}
	}
	if own.Session == 0 {
		if tx.StartSession(c, update.Member, update.Session, int64(TTL(c.Spec)/time.Second)); tx.Err != nil {
			return
		}
		bindSession(tx, &update)
		// The session is bound to the origin of the call again if the call now comes from a
		// configured address.
	} else if update.needsRebinding(tx.State, c) {
		bindSession(tx, &update)
	}
	tx.RecordHostRunning(hostName, update.Session)
	storeReport(tx, &update)
	// The promotion rules are checked again, now with the new report.
	c = tx.State.Cluster(update.Lease)
	if update.Acquire && c.Primary == "" && tx.State.CheckPromotion(c, update.Member) == nil {
		promoteMember(tx, c, &update)
	}
}

// applyPositionBatch stores the positions in a batch. A batch may be applied late, so it skips
// every item that newer information has overtaken. It also skips clusters without a live primary.
func applyPositionBatch(tx cluster.Tx, all PositionBatch) {
	for _, m := range all.Items {
		c, err := m.FindCluster(tx.State)
		if err != nil || c.LacksLivePrimary() {
			continue
		}
		if m.CheckSession(c) != nil || m.Acquire {
			continue
		}
		stored := StateOf(c).Replica(m.Member).Report
		isAlreadyKnown := len(stored.Position) > 0 && stored.Position.Covers(m.Report.Position)
		if equalExceptProgress(stored, m.Report) && !isAlreadyKnown {
			storeReport(tx, &m)
		}
	}
}

// equalExceptProgress reports whether two reports are equal apart from the numbers in their
// positions and their conflicts. The positions must have the same replication histories.
func equalExceptProgress(a, b MemberReport) bool {
	histories := maps.EqualFunc(a.Position, b.Position, func(_, _ uint64) bool { return true })
	a.Position = nil
	b.Position = nil
	a.Conflicts = b.Conflicts
	return histories && reflect.DeepEqual(a, b)
}

// storeReport stores a member's report and updates everything that is derived from it: the data
// that the member is known to have, its lag, and what is known about the latest primary's writes. A
// report with a lower sequence number than the stored one is outdated and is ignored.
func storeReport(tx cluster.Tx, m *MemberUpdate) {
	c := tx.CopyCluster(m.Lease)
	state := editState(c)
	replica := state.ensureReplica(m.Member)
	report := m.Report
	previous := replica.Report
	holdsLease := m.holdsLease(c)
	if report.Seq < previous.Seq {
		return
	}
	replica.Report = report
	replica.ReportedAt = tx.State.Now
	// If the member is a former primary, the release of its lease ended its old session. This
	// report is therefore from after the release.
	if !report.Primary && report.Ready {
		tx.RecordFormerPrimaryStopped(c, c.Spec.Member(m.Member).Host, message.New("cluster.former-primary-demoted"))
	}
	// The member accepts no writes, so it no longer needs to be tracked as a fenced primary that
	// may still be running.
	if !report.Primary && !report.MayBePrimary {
		c.ForgetFenced(m.Member)
	}
	follows := !holdsLease && report.Follows != 0 && report.Follows == state.Latest.Epoch
	if follows && replica.LastFollowedEpoch < report.Follows {
		// The replica has switched to a newer primary, so its earlier positions no longer count.
		replica.LastFollowedEpoch = report.Follows
		replica.HighWaterMark = nil
		replica.Lag.replaceTarget(state.Replica(state.Latest.Member).HighWaterMark, tx.State.Now)
	}
	if countsForHighWaterMark(c, replica, holdsLease, follows) {
		replica.raiseHighWaterMark(report.MinimalPosition())
	}
	if holdsLease {
		trackPrimaryReport(tx, c, previous)
	} else {
		trackReplica(c, replica, follows, tx.State.Now)
		if reportsFinalPosition(c, replica) {
			state.Latest.FinalPosition = report.MinimalPosition()
			state.Latest.Graceful = state.Latest.Graceful || m.Release
		}
	}
	state.trackRemovedReplica(replica, holdsLease, tx.State.Now)
	if report.LostWrites != "" && report.LostWrites != previous.LostWrites {
		text := message.New("lease.data-lost", "member", m.Member, "cluster", c.Name, "loss", report.LostWrites)
		uncertain := strings.HasPrefix(report.LostWrites, api.PossibleLossPrefix)
		if uncertain {
			text = message.New("lease.data-possibly-lost",
				"member", m.Member, "cluster", c.Name, "loss", report.LostWrites)
		}
		replica.Loss = Loss{Text: text, Uncertain: uncertain, Epoch: c.Epoch, At: tx.State.Now}
		tx.Emit(entry.Event{
			Kind: "data-lost", Severity: entry.SeverityAlert, Cluster: c.Name, Host: c.Spec.Member(m.Member).Host,
			Epoch:   c.Epoch,
			Message: text,
		})
	}
	owner := state.Tiebreak.Owner
	trackTiebreak(tx, c, replica, previous.Component)
	publishMembers(c)
	// A change of readiness, replication mode or deciding vote invalidates pending decisions.
	modeChanged := state.Latest.Mode != StateOf(tx.State.Cluster(c.Name)).Latest.Mode
	tx.Put(c, report.Ready != previous.Ready || modeChanged || state.Tiebreak.Owner != owner)
}

// countsForHighWaterMark reports whether the position in a member's stored report may be merged
// into its high-water mark, the highest position that it is known to have reached. follows is
// whether the member replicates from the latest primary.
//
// Invariant: the mark drops a replication history only while the cluster has a live primary, or in
// favor of a history that continues it. It never drops one because the member has become empty.
// Otherwise the promotion rules would miss lost data.
func countsForHighWaterMark(c *cluster.Cluster, replica *Replica, holdsLease, follows bool) bool {
	report := &replica.Report
	position := report.MinimalPosition()
	mark := replica.HighWaterMark
	if len(position) == 0 {
		return false
	}

	// A live primary and its followers may add and drop histories, unless their data was wiped. A
	// lease holder that accepts no writes may have restarted with older data, so it may drop none.
	isInactiveHolder := holdsLease && !report.Primary
	isIntact := report.Position.Covers(mark)
	wasEmptied := !isIntact && (position.Sum() == 0 || isInactiveHolder)
	isInLiveEpoch := !c.LacksLivePrimary() && (holdsLease || follows)
	if isInLiveEpoch && !wasEmptied {
		return true
	}

	// Any other position must extend the mark. It may add a history only if it was read after the
	// epoch ended, because a delayed report may describe the data from before the member was
	// rebuilt.
	if replica.LastFollowedEpoch == 0 || !isIntact {
		return false
	}
	beginsHistory := report.CurrentHistory != "" && mark[report.CurrentHistory] == 0
	addsHistory := beginsHistory || len(position) > len(mark)
	return !addsHistory || report.After == c.Epoch
}

// reportsFinalPosition reports whether a member's stored report gives the final position of the
// latest primary. The member must be that primary, must be ready, must have read the position after
// its epoch ended, and must still have all data that it is known to have had.
func reportsFinalPosition(c *cluster.Cluster, replica *Replica) bool {
	latest := &StateOf(c).Latest
	report := &replica.Report
	isLatestPrimary := replica.Member == latest.Member && replica.LastFollowedEpoch >= latest.Epoch
	isAfterEpoch := c.Primary == "" && report.After == c.Epoch
	isIntact := report.Ready && report.Position.Covers(replica.HighWaterMark)
	return isLatestPrimary && isAfterEpoch && isIntact
}

// trackPrimaryReport updates the cluster after a report of the lease holder has been stored. It
// tracks the replication mode, the staleness of the replicas and the primary's self-fencing, and
// abandons a switchover that the primary ignores. previous is the report before this one. The
// cluster and its state must have been copied for editing.
func trackPrimaryReport(tx cluster.Tx, c *cluster.Cluster, previous MemberReport) {
	state := StateOf(c)
	primary := state.Replica(c.Primary)
	report := primary.Report
	if len(report.Position) > 0 {
		state.Latest.Epoch = c.Epoch
		primary.LastFollowedEpoch = c.Epoch
	}
	trackReplicationMode(tx, c, &report)
	state.Latest.Promoted = state.Latest.Promoted || report.Primary
	if report.Primary && report.Ready && !report.Maintenance {
		state.ResumedAt = 0 // The primary has survived the maintenance, so any later failure is a real one.
	}
	trackUnreplicated(tx, c)
	markStaleReplicas(c, tx.State.Now)
	// A failover may rely only on the weakest and slowest self-fencing reported in this epoch.
	if report.Primary && selfFencingRank(report.SelfFencing) < selfFencingRank(state.SelfFencing) {
		state.SelfFencing = report.SelfFencing
	}
	state.SelfFencingTimeout = max(state.SelfFencingTimeout, report.SelfFencingTimeout)
	if report.Primary && !previous.Primary {
		tx.RecordWritable(c)
	}
	if isSwitchoverIgnored(c, tx.State.Now) {
		tx.AddPhase(c, "abandoned", message.New("lease.switchover-abandoned", "member", c.Primary))
		tx.EndTransition(c, cluster.TransitionFailed, "")
	}
}

// trackReplicationMode stores the replication mode from the primary's report, and emits an event if
// it changes to ModeSync or ModeAlone. The cluster's state must have been copied with editState.
//
// Invariant: once the primary has reported a mode, a report without one does not make the cluster
// asynchronous. That would lift the promotion rules that protect acknowledged writes.
func trackReplicationMode(tx cluster.Tx, c *cluster.Cluster, report *MemberReport) {
	latest := &StateOf(c).Latest
	previousMode := latest.Mode
	if report.Mode != "" || (report.Primary && !latest.ModeReported) {
		latest.Mode = report.Mode
		latest.ModeReported = report.Mode != ""
	}
	if latest.Mode == previousMode || latest.Mode == "" {
		return
	}
	severity := entry.SeverityInfo
	if report.Mode == api.ModeAlone {
		severity = entry.SeverityWarn
	}
	tx.Emit(entry.Event{
		Kind:     "lease-" + string(report.Mode),
		Severity: severity, Cluster: c.Name,
		Host: c.PrimaryHost, Epoch: c.Epoch,
		Message: message.New("lease.replication-mode",
			"member", c.Primary, "synchronous", report.Mode != api.ModeAlone),
	})
}

// trackUnreplicated records whether the primary reports writes that bypassed replication, which
// block a failover. Only a healthy primary's report with a position withdraws that statement, so
// that a primary that crashes cannot make its replicas look complete. The cluster's state must have
// been copied with editState.
func trackUnreplicated(tx cluster.Tx, c *cluster.Cluster) {
	state := StateOf(c)
	primary := state.Replica(c.Primary)
	reason := primary.Report.Unreplicated
	isWithdrawn := state.Latest.Unreplicated != "" && isHealthyPrimary(&primary.Report)
	if reason == "" && !isWithdrawn {
		return
	}
	if state.Latest.Unreplicated == "" {
		tx.Emit(entry.Event{
			Kind: "replication-broken", Severity: entry.SeverityAlert, Cluster: c.Name, Host: c.PrimaryHost,
			Epoch:   c.Epoch,
			Message: message.New("lease.replication-broken", "member", c.Primary, "reason", reason),
		})
	}
	state.Latest.Unreplicated = reason
	// Positions may have restarted from zero, so the earlier high-water marks are no longer
	// comparable.
	for i := range state.Replicas {
		if replica := &state.Replicas[i]; replica != primary {
			replica.HighWaterMark = nil
		}
	}
	if len(primary.Report.Position) > 0 {
		primary.HighWaterMark = primary.Report.MinimalPosition()
	}
}

// isSwitchoverIgnored reports whether the primary still holds a live lease more than six TTLs after
// a switchover was requested.
func isSwitchoverIgnored(c *cluster.Cluster, now entry.Time) bool {
	switchover := activeSwitchover(c)
	return switchover != nil && !c.LacksLivePrimary() && now.Sub(switchover.Since) > 6*TTL(c.Spec)
}

// promoteMember gives the lease to a member that has passed the promotion rules, which starts a new
// epoch. The member counts as having the newest data from this moment, because it may accept writes
// before its next report arrives.
//
// State.Latest describes the writes of the latest primary, and State.Previous keeps its old value
// in case the new primary never accepts a write. LastSessionEpoch is the last epoch in which a
// member may have replicated, and thus may have acknowledged a write.
func promoteMember(tx cluster.Tx, c *cluster.Cluster, m *MemberUpdate) {
	lossAccepted := isLossAccepted(c, m.Member)
	tx.Promote(c, m.Member, m.Session)
	c = tx.CopyCluster(c.Name)
	state := editState(c)
	primary := state.ensureReplica(m.Member)
	if lossAccepted {
		// The writes that only other members had are given up, even if this epoch remains unused
		// and Previous becomes Latest again.
		accepted := LatestWrites{Member: m.Member, Mode: state.Latest.Mode}
		if state.Latest.Epoch > 0 {
			accepted.Epoch = c.Epoch
		}
		state.Latest = accepted
	}
	state.Previous = state.Latest
	state.Latest = LatestWrites{Member: m.Member}
	if state.Previous.Mode != "" {
		// Until the new primary reports its mode, assume that it does not wait for a replica.
		state.Latest.Mode = api.ModeAlone
	}
	isSamePrimary := state.Previous.Member == m.Member
	if isSamePrimary {
		state.Latest.Unreplicated = state.Previous.Unreplicated
		state.Latest.RemovedReplica = state.Previous.RemovedReplica
	}
	primary.Lag = Lag{}
	if state.Previous.Epoch > 0 || len(primary.Report.Position) > 0 { // The service has data.
		state.Latest.Epoch = c.Epoch
		primary.LastFollowedEpoch = c.Epoch
		primary.HighWaterMark = primary.Report.MinimalPosition()
	}
	for i := range state.Replicas {
		replica := &state.Replicas[i]
		// A server whose agent is down keeps replicating from the same primary as before.
		hadSession := replica.LastSessionEpoch > 0 && replica.LastSessionEpoch >= state.Previous.Epoch
		if replica.Session != 0 || (isSamePrimary && hadSession) {
			replica.LastSessionEpoch = c.Epoch
		}
	}
	state.PromotionPosition = primary.Report.Position
	state.SelfFencing = primary.Report.SelfFencing
	state.SelfFencingTimeout = primary.Report.SelfFencingTimeout
	state.Switchover = nil
	state.PrimaryOrigin = primary.Origin
	state.RebootClaim = ""
	c.PrimaryAddress = primary.Origin.Address
	publishMembers(c)
	tx.Put(c, true)
}

// applyRelease ends the member's epoch if its session holds the lease in that epoch, and ends the
// session if the member asks to leave. It never refuses, because the caller must be able to repeat
// a release until it knows that it no longer holds the lease.
func applyRelease(tx cluster.Tx, c *cluster.Cluster, update *MemberUpdate) {
	matchesEpoch := update.Epoch == c.Epoch || (update.Epoch == 0 && update.Leave)
	if update.holdsLease(c) && matchesEpoch {
		unused := update.acceptedNoWrite(c)
		// After states that the position was read after this epoch had ended.
		update.Report.After = c.Epoch
		update.Report.Primary = false
		if seq := StateOf(c).Replica(update.Member).Report.Seq; update.Report.Seq < seq {
			// A release is the primary's last report even if its sequence number is outdated. Only
			// its replication mode is discarded.
			update.Report.Seq = seq
			update.Report.Mode = ""
		}
		noteReleaseAfterReboot(tx, update)
		// While the member still holds the lease, this records its last replication mode.
		storeReport(tx, update)
		failed := update.Report.Failure != ""
		if failed {
			recordFailure(tx, update)
		}
		tx.StepDown(tx.State.Cluster(c.Name), cmp.Or(update.Report.Failure, update.Report.Reason), failed)
		c = tx.CopyCluster(c.Name)
		if unused {
			// The member accepted no write, so the previous primary still has the newest data.
			state := editState(c)
			state.Latest = state.Previous
			tx.Put(c, true)
		}
		storeReport(tx, update) // Now that the epoch has ended, the same report records the final position.
	}
	isCurrentSession := StateOf(c).Replica(update.Member).Session == update.Session
	if update.Leave && !update.holdsLease(tx.State.Cluster(c.Name)) && isCurrentSession {
		tx.EndSession(update.Session)
	}
}

// KeyChanged updates the state of the named cluster after one of its keys has changed. rest is the
// key without the cluster's prefix. A key under "members/" is created when a session starts, and
// deleted when it ends. The key "failover" is written by a decision that starts a switchover.
func (Kind) KeyChanged(tx cluster.Tx, name, rest string, ev *kv.Event) {
	c := tx.CopyCluster(name)
	state := editState(c)
	transition := c.CurrentTransition()
	member, isMember := strings.CutPrefix(rest, "members/")
	startsSwitchover := rest == "failover" && ev.Type == kv.Put
	switch spec := c.Spec.Member(member); {
	case startsSwitchover && transition != nil && tx.State.Request(transition.Request) != nil:
		state.Switchover = &Switchover{
			Request:    transition.Request,
			To:         transition.To,
			Since:      tx.State.Now,
			AcceptLoss: tx.State.Request(transition.Request).Overrides(cluster.RuleBehind),
		}
	case !isMember || spec == nil:
		return
	case ev.Type == kv.Put:
		if !state.hasHadSession() {
			state.FirstMemberAt = tx.State.Now
		}
		replica := state.ensureReplica(member)
		replica.Session = ev.KV.Lease
		// LostWrites is kept, so that the new session does not report the same loss as a new event.
		replica.Report = MemberReport{LostWrites: replica.Report.LostWrites}
		if !c.LacksLivePrimary() {
			replica.LastSessionEpoch = c.Epoch
		}
	default:
		replica := state.ensureReplica(member)
		replica.EndedSession = replica.Session
		replica.Session = 0
	}
	publishMembers(c)
	tx.Put(c, true)
}
