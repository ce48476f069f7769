// Package expiry tracks the timeouts of quorum device sessions on the Raft leader. It determines
// which sessions must end because their witness has stopped reporting, and when the ACK (the
// granted vote) of an ended session no longer counts.
//
// The package reads no clock and proposes no commands. Package qnetd and the simulator do both. The
// timeouts themselves are defined in package corosync. Start with [Tracker.Advance].
package expiry

import (
	"maps"
	"sync"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster/corosync"
	"github.com/quorate/quorate/witness/entry"
)

const (
	// TickInterval is the time between two calls of [Tracker.Advance].
	TickInterval = 200 * time.Millisecond
	// pauseThreshold is the gap between two ticks above which the process counts as paused.
	pauseThreshold     = time.Second
	maxItems           = 512         // maxItems limits the number of items in one command.
	alertCheckInterval = time.Second // alertCheckInterval is the time between two checks for a missing vote.
	// alertDelay is how long a vote must be missing before an alert is raised.
	alertDelay = 30 * time.Second
)

// Tracker measures timeouts with the monotonic clock of one process. RecordAlive is safe for
// concurrent use. All other methods must be called from one goroutine.
type Tracker struct {
	// ContactTimeout is how long a witness is assumed to answer heartbeats after a report, if it
	// has not reported its own value.
	ContactTimeout time.Duration

	mu     sync.Mutex
	owners map[ownerID]aliveReport

	term     uint64 // term is the Raft term at the last tick.
	lastTick time.Time
	// firstSeen holds when each session, or the end of one, was first seen.
	firstSeen map[corosync.SessionRef]time.Time
	// noVoteSince holds, by cluster, since when the device has not voted for all nodes.
	noVoteSince    map[string]time.Time
	lastAlertCheck time.Time

	index     uint64    // index is the last Raft log index that expireSBDReports has seen.
	indexSeen time.Time // indexSeen is when that index was first seen.
}

// ownerID identifies one process of a witness that owns sessions.
type ownerID struct {
	name string
	boot uint64
}

// aliveReport is the last liveness report of a witness process.
type aliveReport struct {
	at             time.Time
	contactTimeout time.Duration
}

// RecordAlive records that the process boot of the witness from was alive at the given time, and
// that it answers heartbeats for at most contact after this report.
func (w *Tracker) RecordAlive(from string, boot uint64, contact time.Duration, at time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.owners == nil {
		w.owners = map[ownerID]aliveReport{}
	}
	// Forget earlier processes of the same witness, which no longer report.
	maps.DeleteFunc(w.owners, func(o ownerID, r aliveReport) bool {
		return o.name == from && o.boot != boot && at.Sub(r.at) > 10*time.Minute
	})
	w.owners[ownerID{from, boot}] = aliveReport{at, max(contact, 0)}
}

// lastReport returns the last report of the witness process that owns the session. Without a
// report, it returns the zero time and the default contact timeout.
func (w *Tracker) lastReport(s *corosync.QuorumSession) aliveReport {
	w.mu.Lock()
	defer w.mu.Unlock()
	if r, ok := w.owners[ownerID{s.Owner, s.Boot}]; ok {
		return r
	}
	return aliveReport{contactTimeout: w.ContactTimeout}
}

// Advance must be called at each tick, before Timers. The term is the Raft term in which this
// witness leads, or 0 if it does not lead.
//
// A new leader, or one that was paused, may have missed reports, so Advance then restarts all
// timers. Otherwise a session could expire while its client still counts the vote.
func (w *Tracker) Advance(term uint64, now time.Time) {
	if term != w.term || now.Sub(w.lastTick) > pauseThreshold {
		w.firstSeen = nil
		w.noVoteSince = nil
	}
	w.term = term
	w.lastTick = now
}

// Timer tracks a session, or the ACK of an ended session. It expires when Age exceeds Timeout.
type Timer struct {
	Ref          corosync.SessionRef
	Owner        string // Owner is the session's witness, or "" if the session has ended.
	Age, Timeout time.Duration
}

// Timers returns a timer for each session and for each ACK that can expire. A timer starts when
// this method first sees it, and each report of the session's witness restarts it.
func (w *Tracker) Timers(s *witness.State, now time.Time) (out []Timer) {
	firstSeen := map[corosync.SessionRef]time.Time{}
	for name, c := range s.QnetdClusters() {
		quorum := corosync.QuorumOf(c)
		if quorum == nil {
			continue
		}
		for i := range quorum.Nodes {
			node := &quorum.Nodes[i]
			timer := Timer{Ref: corosync.SessionRef{Cluster: name, Node: node.ID}}
			var report aliveReport
			switch {
			case node.Session != nil:
				report = w.lastReport(node.Session)
				timer.Ref.Index = node.Session.Index
				timer.Owner = node.Session.Owner
				timer.Timeout = corosync.SessionTimeout(node.Session.Heartbeat, report.contactTimeout)
			case node.SessionEnd != nil && !node.SessionEnd.NoExpiry:
				// The session has ended, but the node may still count its ACK for a limited time.
				timer.Ref.Index = node.SessionEnd.Index
				timer.Timeout = node.SessionEnd.ACKLifetime()
				// The node may still be using the session that the ended one replaced. The witness
				// of that older session can take up to its contact timeout to notice the
				// replacement.
				if node.SessionEnd.IsStale() {
					timer.Timeout += w.ContactTimeout
				}
			default:
				continue
			}
			since, ok := w.firstSeen[timer.Ref]
			if !ok {
				since = now
			}
			firstSeen[timer.Ref] = since
			// A report that is older than the timer says nothing about this session.
			timer.Age = min(now.Sub(since), now.Sub(report.at))
			out = append(out, timer)
		}
	}
	w.firstSeen = firstSeen
	return out
}

// ExpireCommand returns the command that ends the expired sessions and ACKs, or nil if no timer has
// expired. Only the leader of the given term may commit the command.
func ExpireCommand(timers []Timer, term uint64) entry.Command {
	cmd := corosync.QnetdExpire{Term: term}
	for _, timer := range timers {
		if timer.Age > timer.Timeout && len(cmd.Items) < maxItems {
			cmd.Items = append(cmd.Items, timer.Ref)
		}
	}
	if len(cmd.Items) == 0 {
		return nil
	}
	return cmd
}

// AlertCommand returns the command that raises or clears alerts for clusters in which the quorum
// device has not voted for all nodes for alertDelay. Such a problem would otherwise go unnoticed.
// If no alert changes, it returns the result of expireSBDReports, which is usually nil.
func (w *Tracker) AlertCommand(s *witness.State, now time.Time) entry.Command {
	if now.Sub(w.lastAlertCheck) < alertCheckInterval {
		return nil
	}
	w.lastAlertCheck = now
	var items []corosync.VotingStatus
	noVoteSince := map[string]time.Time{}
	for name, c := range s.QnetdClusters() {
		quorum := corosync.QuorumOf(c)
		if quorum == nil {
			continue
		}
		reason := corosync.DescribeNoVote(&s.Registry, c)
		if reason == "" {
			if quorum.NoVoteReason != "" {
				items = append(items, corosync.VotingStatus{Cluster: name})
			}
			continue
		}
		since, ok := w.noVoteSince[name]
		if !ok {
			since = now
		}
		noVoteSince[name] = since
		if quorum.NoVoteReason != reason && now.Sub(since) > alertDelay {
			items = append(items, corosync.VotingStatus{Cluster: name, Reason: reason})
		}
	}
	w.noVoteSince = noVoteSince
	if len(items) == 0 {
		return w.expireSBDReports(s, now)
	}
	return corosync.QnetdAlert{Items: items[:min(len(items), maxItems)]}
}

// expireSBDReports returns a no-op command that advances the cluster clock when a report on SBD
// (watchdog self-fencing) has expired, or nil. Without that command, idle witnesses would keep
// showing the cluster as protected by SBD.
func (w *Tracker) expireSBDReports(s *witness.State, now time.Time) entry.Command {
	if s.Index != w.index {
		w.index = s.Index
		w.indexSeen = now
	}
	for _, c := range corosync.Clusters(&s.Registry) {
		if corosync.HasExpiredSBDReport(&s.Registry, c, s.Now.Add(now.Sub(w.indexSeen))) {
			return entry.Noop{}
		}
	}
	return nil
}
