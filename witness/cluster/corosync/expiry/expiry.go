// Package expiry is the leader's watch over the sessions of the quorum device: it says which have to end
// because their witness has been silent for too long, and when the ACK of one that has ended counts no more.
//
// It reads no clock and proposes nothing: qnetd's keeper does both, and so does the simulator. The limits
// themselves are rules of the state machine. Start at [Watch.Advance].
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
	TickInterval = 200 * time.Millisecond // between two looks
	pause        = time.Second            // a gap between two looks that is a pause
	maxItems     = 512                    // of one entry
	alertEvery   = time.Second            // how often a missing vote is looked for
	alertAfter   = 30 * time.Second       // how long it is missing before that is an alert
)

// Tracker counts by the monotonic clock of one process. Heard may be called at any time; all else is for one goroutine.
type Tracker struct {
	ContactTimeout time.Duration // for how long an owner that has not said so answers echoes after a report

	mu     sync.Mutex
	owners map[owner]report

	term   uint64 // of the last turn
	last   time.Time
	since  map[corosync.SessionRef]time.Time // when a session, or the end of one, was seen first
	silent map[string]time.Time              // cluster → since when its device gives no full vote
	looked time.Time                         // for a missing vote

	index     uint64    // of the last entry of the Raft log that Alert has seen
	indexSeen time.Time // when it saw that entry first
}

// owner is one run of a witness's process.
type owner struct {
	name string
	boot uint64
}

type report struct {
	at      time.Time
	contact time.Duration
}

// RecordAlive notes that an owner lived when its report came, and for how long it answers echoes after it.
func (w *Tracker) RecordAlive(from string, boot uint64, contact time.Duration, at time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.owners == nil {
		w.owners = map[owner]report{}
	}
	maps.DeleteFunc(w.owners, func(o owner, r report) bool { // a former run of it reports no more
		return o.name == from && o.boot != boot && at.Sub(r.at) > 10*time.Minute
	})
	w.owners[owner{from, boot}] = report{at, max(contact, 0)}
}

func (w *Tracker) lastReport(s *corosync.QuorumSession) report {
	w.mu.Lock()
	defer w.mu.Unlock()
	if r, ok := w.owners[owner{s.Owner, s.Boot}]; ok {
		return r
	}
	return report{contact: w.ContactTimeout}
}

// Advance is called at each Tick, before Waits, with the term in which this witness leads, or 0. A new
// leader, or one that was paused, has heard nothing for a while, so it gives everybody the full time.
func (w *Tracker) Advance(term uint64, now time.Time) {
	if term != w.term || now.Sub(w.last) > pause {
		w.since, w.silent = nil, nil
	}
	w.term, w.last = term, now
}

// Timer is a session, or the ACK of one that has ended. It expires when its age is beyond its limit.
type Timer struct {
	Ref          corosync.SessionRef
	Owner        string // of the session; "" if that has ended
	Age, Timeout time.Duration
}

// Timers returns all that can expire.
func (w *Tracker) Timers(s *witness.State, now time.Time) (out []Timer) {
	kept := map[corosync.SessionRef]time.Time{}
	for name, c := range s.Clusters() {
		q := corosync.QuorumOf(c)
		if q == nil {
			continue
		}
		for i := range q.Nodes {
			n := &q.Nodes[i]
			wait := Timer{Ref: corosync.SessionRef{Cluster: name, Node: n.ID}}
			var heard report
			switch {
			case n.Session != nil:
				heard = w.lastReport(n.Session)
				wait.Ref.Index, wait.Owner = n.Session.Index, n.Session.Owner
				wait.Timeout = corosync.SessionTimeout(n.Session.Heartbeat, heard.contact)
			case n.SessionEnd != nil && !n.SessionEnd.NoExpiry:
				wait.Ref.Index, wait.Timeout = n.SessionEnd.Index, n.SessionEnd.ACKLifetime()
				if n.SessionEnd.IsStale() {
					wait.Timeout += w.ContactTimeout
				}
			default:
				continue
			}
			since, ok := w.since[wait.Ref]
			if !ok {
				since = now
			}
			kept[wait.Ref] = since
			wait.Age = min(now.Sub(since), now.Sub(heard.at)) // a report of before it was there says nothing of it
			out = append(out, wait)
		}
	}
	w.since = kept
	return out
}

// ExpireCommand returns the entry that ends what has expired, or nil. Only the leader of this term may commit it.
func ExpireCommand(waits []Timer, term uint64) entry.Command {
	cmd := corosync.QnetdExpire{Term: term}
	for _, wait := range waits {
		if wait.Age > wait.Timeout && len(cmd.Items) < maxItems {
			cmd.Items = append(cmd.Items, wait.Ref)
		}
	}
	if len(cmd.Items) == 0 {
		return nil
	}
	return cmd
}

// AlertCommand returns the entry, or nil, that makes it an alert when a declared cluster has no full vote of its
// quorum device for a while: nobody else would notice.
func (w *Tracker) AlertCommand(s *witness.State, now time.Time) entry.Command {
	if now.Sub(w.looked) < alertEvery {
		return nil
	}
	w.looked = now
	var items []corosync.VotingStatus
	silent := map[string]time.Time{}
	for name, c := range s.Clusters() {
		q := corosync.QuorumOf(c)
		if q == nil {
			continue
		}
		why := corosync.DescribeNoVote(&s.Registry, c)
		if why == "" {
			if q.NoVoteReason != "" {
				items = append(items, corosync.VotingStatus{Cluster: name})
			}
			continue
		}
		since, ok := w.silent[name]
		if !ok {
			since = now
		}
		silent[name] = since
		if q.NoVoteReason != why && now.Sub(since) > alertAfter {
			items = append(items, corosync.VotingStatus{Cluster: name, Reason: why})
		}
	}
	w.silent = silent
	if len(items) == 0 {
		return w.expireReports(s, now)
	}
	return corosync.QnetdAlert{Items: items[:min(len(items), maxItems)]}
}

// expireReports returns an entry that advances the cluster clock when an SBD report has expired, or
// nil. Without it, idle witnesses would keep showing a cluster as protected by SBD.
func (w *Tracker) expireReports(s *witness.State, now time.Time) entry.Command {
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
