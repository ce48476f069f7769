package consensus

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/internal/retry"
)

const (
	// methodRecall is the internal call with which a witness requests a peerReport, to recover from
	// a rollback of its machine or data directory. See rollback.go.
	methodRecall = "node.recall"
	// retryInterval is the pause between two attempts. The number of attempts is not limited.
	retryInterval = 500 * time.Millisecond
)

// errRolledBack ends Run when a running witness learns that it was rolled back, as after the
// restore of a snapshot that includes memory. Its in-memory state is then as old as its disk.
var errRolledBack = errors.New("this witness is stopping, because it was rolled back to an earlier state. " +
	"A restored VM snapshot can cause this. " +
	"Restart the witness. It then compares its Raft log with the other witnesses before it votes")

// rollbackGuard protects the boot record, and holds the state of the checks that keep a rolled-back
// or copied witness from voting.
type rollbackGuard struct {
	mu         sync.Mutex
	record     *bootRecord
	fatal      chan error    // fatal holds the reason why this process must stop.
	servers    []raft.Server // servers is the Raft configuration on disk, for use until Raft has started.
	waitReason string        // waitReason says what the rollback check is waiting for, as last logged.
	// resolved is set once this process has dealt with a rollback. What peers observed of earlier
	// processes no longer counts then.
	resolved bool

	displaced bool     // displaced is set if peers prefer another process of this witness to this one.
	skipping  position // skipping is the entry that this process is ready to skip, before Raft has started.

	generation        string      // generation is the VM generation ID at the start of this process.
	generationChanged atomic.Bool // generationChanged is set once another ID has been read.
}

// signalFatal asks the node to stop with err. It never blocks, and drops err if another error is
// already pending.
func (r *rollbackGuard) signalFatal(err error) {
	select {
	case r.fatal <- err:
	default:
	}
}

// takeFatalError returns and clears the pending error from signalFatal, or returns nil.
func (r *rollbackGuard) takeFatalError() error {
	select {
	case err := <-r.fatal:
		return err
	default:
		return nil
	}
}

// saveCommitIndex saves the index up to which the log is known to be committed in the boot record.
func (r *rollbackGuard) saveCommitIndex(commitIndex uint64) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.record.CommitIndex = commitIndex
	return r.record.save()
}

// handshakeFields returns the values that this witness sends in its handshakes, so that peers can
// recognize a rollback or a copy of it: the number of its starts, the random ID of this process,
// whether this process has resolved a rollback, and the binding, which names the copy of the
// witness that may vote after a move to another machine.
func (r *rollbackGuard) handshakeFields() (starts uint64, processID string, resolved bool, bound binding) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.record.StartCount, r.record.processID, r.resolved, r.record.Binding
}

// isRollbackPending reports whether this witness has an unresolved rollback, so that it must query
// its peers before it may vote.
func (n *Node) isRollbackPending() bool {
	n.guard.mu.Lock()
	defer n.guard.mu.Unlock()
	incident := n.guard.record.Rollback
	return incident != nil && !incident.Resolved
}

// checkRollbackResolved returns nil unless a rollback keeps this witness from voting. The error
// says what the witness is waiting for. Its text is the reason of a health report, and continues a
// sentence whose subject is the witness.
func (n *Node) checkRollbackResolved() error {
	if !n.isRollbackPending() {
		return nil
	}
	n.guard.mu.Lock()
	defer n.guard.mu.Unlock()
	what := "was rolled back to an earlier state"
	if incident := n.guard.record.Rollback; incident != nil && incident.GenerationOnly {
		what = "may have been rolled back to a snapshot (its VM generation ID changed)"
	} else if incident != nil && incident.Moved {
		what = "has moved to another machine"
	}
	return errors.New(what + " and is not voting. At the moment, " +
		cmp.Or(n.guard.waitReason, "it is comparing its Raft log with the other witnesses"))
}

// recordRollback saves that this witness was rolled back, which keeps it from voting until it has
// queried its peers. expectedIndex is the entry that a peer saw it with, and foundIndex is the end
// of its log. If Raft is already running, recordRollback disconnects and stops the node.
func (n *Node) recordRollback(expectedIndex, foundIndex uint64, evidence string) {
	n.guard.mu.Lock()
	defer n.guard.mu.Unlock()
	record := n.guard.record
	// Several peers report the same rollback, so it is recorded only once. A suspicion that rests
	// only on the VM generation ID, however, is replaced by this proof.
	if incident := record.Rollback; incident != nil && !incident.Resolved && !incident.GenerationOnly {
		incident.ExpectedIndex = max(incident.ExpectedIndex, expectedIndex)
		return
	}
	n.guard.resolved = false
	record.startRollback(&rollback{ExpectedIndex: expectedIndex, FoundIndex: foundIndex, Evidence: evidence})
	n.opts.Log.Error("this witness was rolled back to an earlier state, for example by a restored VM snapshot. "+
		"It will compare its Raft log with the other witnesses before it votes", "reason", evidence)
	if err := record.save(); err != nil {
		n.opts.Log.Error("this witness detected that it was rolled back, but cannot save that finding. "+
			"Check the disk",
			"err", err)
	}
	// A running Raft has the term and the vote in memory, and cannot be made to read them again.
	if n.runningRaft() != nil {
		n.guard.signalFatal(errRolledBack)
		// The node stays disconnected until it has stopped.
		n.background.start(func() { n.transport.setIsolated(true) })
	}
}

// logEndBestEffort returns the end of the local log. After a read error, the result may be too
// early.
func (st *stores) logEndBestEffort() position {
	p, _ := st.readLogEnd()
	return p
}

// readLogEnd returns the position of the last entry in the log, or of the latest snapshot if that
// is later. It reports read errors, for callers that would draw conclusions from a short log.
func (st *stores) readLogEnd() (position, error) {
	var l raft.Log
	last, err := st.log.LastIndex()
	if err == nil && last > 0 {
		err = st.log.GetLog(last, &l)
	}
	p := position{l.Term, l.Index}
	snaps, serr := st.snaps.List()
	// The log may be empty after a snapshot was installed.
	if len(snaps) > 0 && snaps[0].Index > p.Index {
		p = position{snaps[0].Term, snaps[0].Index}
	}
	return p, errors.Join(err, serr)
}

// acceptPeer is the last check of a handshake, on both sides. It rejects a peer whose disk ID has
// changed, disconnects earlier processes of that peer, and uses the peer's observations to detect a
// rollback of this witness. While such a rollback is unresolved, it rejects Raft connections, so
// that this witness neither votes nor acknowledges entries.
func (n *Node) acceptPeer(kind byte, remote *handshake) error {
	if n.checkGeneration() != nil {
		return errRollbackPending
	}
	replaced := n.peers.get(remote.From).Seen.ProcessID
	if err := n.peers.recordHandshake(remote); err != nil {
		return err
	}
	if n.peers.get(remote.From).Seen.ProcessID != replaced {
		n.disconnectReplaced(remote.From)
	}
	// An observation of another disk says nothing about this data directory.
	if remote.Seen != nil && remote.Seen.DiskID == n.id.DiskID && n.opts.DataDir != "" {
		n.detectRollback(remote.From, remote.Seen)
	}
	// Internal calls stay allowed, because other rolled-back witnesses need the report of this one.
	// Votes and entries only travel over Raft connections.
	if kind == kindRaft && n.isRollbackPending() {
		return errRollbackPending
	}
	return nil
}

// detectRollback compares what the peer named from has observed of this witness with the local boot
// record and log, and records a rollback if they contradict each other. It also records when the
// peer knows a later process of this witness, which may be a running copy.
func (n *Node) detectRollback(from string, seen *lastSeen) {
	end, err := n.stores.readLogEnd()
	if err != nil {
		return // This can happen while Raft removes entries. The next handshake compares again.
	}
	last := end.Index
	n.guard.mu.Lock()
	contradiction := seen.checkConsistentWith(n.guard.record, last)
	otherProcess := seen.ProcessID != n.guard.record.processID
	isLater := seen.StartCount >= n.guard.record.StartCount
	// A report about an earlier process has been dealt with. A later process is a running copy.
	if n.guard.resolved && otherProcess && !isLater {
		contradiction = nil
	}
	n.guard.mu.Unlock()
	if otherProcess && isLater && n.runningRaft() != nil {
		// The time is recorded, so that two copies that keep replacing each other can be
		// recognized.
		n.noteDisplacement()
	}
	if contradiction != nil {
		n.recordRollback(seen.Index, last, contradiction.Error()+" (reported by "+from+")")
	}
}

// checkRollback asks the peers what they know about this witness, before Raft starts and can vote.
// That normally takes one round trip. If the witness was rolled back, checkRollback blocks until
// enough peers have responded for the witness to vote safely.
func (n *Node) checkRollback(ctx context.Context) error {
	n.guard.mu.Lock()
	neverTookPart := len(n.guard.servers) == 0
	n.guard.mu.Unlock()
	if neverTookPart && n.isRollbackPending() {
		// The original may have joined and voted since this copy was made.
		return errors.New("this witness cannot start, because its machine was cloned or restored from a snapshot. " +
			"Such a copy could vote twice in one Raft election. Empty the data directory on this machine, and join " +
			"the witness under a new name")
	}
	if neverTookPart {
		return nil
	}
	// The first round is made at every start. Its handshakes detect a rollback (see acceptPeer),
	// and its reports only matter if one was detected.
	inquiry := n.collectPeerReports(ctx)
	for n.isRollbackPending() {
		// If the machine was restored in the meantime, the reports are as old as the rest of the
		// memory.
		generationErr := n.checkGeneration()
		fatalErr := n.guard.takeFatalError()
		if generationErr != nil {
			return generationErr
		}
		if fatalErr != nil {
			return fatalErr
		}
		incomplete := inquiry.checkComplete()
		if incomplete == nil {
			if err := n.resolveRollback(&inquiry); err != nil {
				return err
			}
			break
		}
		reason := incomplete.Error()
		n.guard.mu.Lock()
		changed := reason != n.guard.waitReason
		n.guard.waitReason = reason
		n.guard.mu.Unlock()
		if changed {
			n.opts.Log.Error("this witness is not voting, because it may have been rolled back to an earlier state. " +
				"At the moment, " + reason)
		}
		if !retry.Sleep(ctx, retryInterval) {
			return ctx.Err()
		}
		inquiry = n.collectPeerReports(ctx)
	}
	return n.guard.takeFatalError()
}

// loadServers reads the Raft configuration from disk, for use until Raft has started.
func (n *Node) loadServers() error {
	if n.opts.DataDir == "" {
		return nil
	}
	servers, err := n.stores.readServers(&n.opts)
	if err != nil {
		return fmt.Errorf("cannot read the list of witnesses from the data directory: %w", err)
	}
	n.guard.mu.Lock()
	defer n.guard.mu.Unlock()
	n.guard.servers = servers
	return nil
}

// readServers returns the servers of the Raft configuration on disk, or nil if the stores are
// empty.
func (st *stores) readServers(o *Options) ([]raft.Server, error) {
	hasState, err := raft.HasExistingState(st.log, st.stable, st.snaps)
	if err != nil || !hasState {
		return nil, err
	}
	cfg, trans := o.offlineRaftConfig()
	// The configuration is in the snapshot's metadata, so the state need not be decoded.
	cfg.NoSnapshotRestoreOnStart = true
	configuration, err := raft.GetConfiguration(cfg, newFSM(), st.log, st.stable, st.snaps, trans)
	return configuration.Servers, err
}

// collectPeerReports requests a report from all other voters concurrently. It waits for at most one
// election timeout, and leaves out the voters that do not respond.
func (n *Node) collectPeerReports(ctx context.Context) rollbackInquiry {
	ctx, cancel := context.WithTimeout(ctx, n.opts.ElectionTimeout)
	defer cancel()
	inquiry := rollbackInquiry{self: n.opts.Name, own: n.reportFor(""), answers: map[string]peerReport{}}
	ask := func(voters map[string]string) {
		var mu sync.Mutex
		var asking panics.Group
		// The map is copied, because the goroutines write to inquiry.answers while this loop runs.
		known := maps.Clone(inquiry.answers)
		for name, addr := range voters {
			if _, ok := known[name]; ok || name == n.opts.Name {
				continue
			}
			asking.Go(func() {
				if report, err := n.fetchPeerReport(ctx, name, addr); err == nil {
					mu.Lock()
					defer mu.Unlock()
					inquiry.answers[name] = report
				}
			})
		}
		asking.Wait()
	}
	ask(inquiry.own.Voters)
	ask(inquiry.mostUpToDateReport().Voters) // The local configuration may be outdated.
	return inquiry
}

// fetchPeerReport requests the report of one voter. It opens a new connection instead of using
// rpcClient, because the voter may be missing from the local configuration, and because a new
// handshake brings fresh evidence of a rollback.
func (n *Node) fetchPeerReport(ctx context.Context, name, addr string) (peerReport, error) {
	var report peerReport
	conn, err := n.transport.dial(ctx, kindRPC, name, addr)
	if err != nil {
		return report, err
	}
	c := newCallConn(conn)
	if !n.background.start(c.readResponses) {
		return report, conn.Close()
	}
	defer func() { _ = conn.Close() }()
	raw, err := c.call(ctx, methodRecall, nil)
	if err == nil {
		err = json.Unmarshal(raw, &report)
	}
	return report, err
}

// reportFor returns this witness's log position, term and voters, and what it has observed of the
// witness named from.
//
// It also works before Raft has started, because witnesses that were rolled back together wait for
// each other's report.
func (n *Node) reportFor(from string) peerReport {
	report := peerReport{
		Last:       n.stores.logEndBestEffort(),
		RolledBack: n.isRollbackPending(),
		Voters:     map[string]string{},
	}
	if raftNode := n.runningRaft(); raftNode != nil {
		report.Term = raftNode.CurrentTerm()
	} else {
		report.Term, _ = n.stores.stable.GetUint64(stableTerm) // An error means that the store is empty.
	}
	for _, s := range n.raftServers() {
		if s.Suffrage == raft.Voter {
			report.Voters[string(s.ID)] = string(s.Address)
		}
	}
	p := n.peers.get(from)
	report.HadQuorum, report.Seen = p.hadQuorum, p.Seen
	return report
}

// handleRollbackInquiry returns this witness's report to a peer. It fails if the end of the log
// cannot be read. The peer derives its vote floor from that position, which is the log position
// that a candidate must have reached to get its vote. A position that is too early would let it
// vote for a candidate that lacks committed entries.
func (n *Node) handleRollbackInquiry(_ context.Context, from string, _ []byte) ([]byte, error) {
	report := n.reportFor(from)
	var err error
	if report.Last, err = n.stores.readLogEnd(); err != nil {
		return nil, fmt.Errorf("cannot read the end of the Raft log. Cause: %w", err)
	}
	n.guard.mu.Lock()
	if floor := n.guard.record.VoteFloor; floor.compare(report.Last) > 0 {
		// This witness was rolled back too, and has not yet regained all entries that it may have
		// acknowledged.
		report.Last = floor
	}
	n.guard.mu.Unlock()
	return json.Marshal(report)
}
