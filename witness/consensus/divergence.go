package consensus

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/internal/tick"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/health"
)

// Witnesses that have applied the same entries must have the same state. They exchange two kinds of
// fingerprint in their hellos (periodic status messages). The rolling digest is free, but covers
// only the effects of entries. The hash covers the whole state, including damage in a snapshot or
// in memory.
//
// A witness that differs from a majority of the voters halts permanently. A witness that differs
// from a voter, and is not confirmed by a majority, is suspended until a majority agrees with one
// side.

const (
	digestHistory = 8192 // entries
	keptHashes    = 4

	// checkpointPeriod is the cluster time between two states that all busy witnesses hash.
	checkpointPeriod = 10 * time.Second
	// hashCostFactor limits hashing to about one hundredth of a CPU core.
	hashCostFactor = 100
	// tieGrace lets the other voters report before a single mismatch suspends a healthy witness.
	tieGrace = 2 * helloInterval
	// hashGrace replaces tieGrace while a majority matches by digest and its next hash is awaited.
	hashGrace = 3 * checkpointPeriod

	// MetaVersion is the key of the program's version in [Options.Meta].
	MetaVersion = "version"
)

// fingerprint describes the state after one entry.
type fingerprint struct {
	Index uint64 `json:"index"`
	Term  uint64 `json:"term"`
	Value uint64 `json:"value"`
}

// fingerprints holds the recent fingerprints of this witness.
type fingerprints struct {
	mu sync.Mutex
	// digests is a ring buffer, addressed by the log index modulo its length.
	digests [digestHistory]fingerprint
	// hashes is ordered from oldest to newest. The slice is replaced, never modified.
	hashes     []fingerprint
	checkpoint *witness.State // checkpoint is the latest checkpoint state that has not been hashed yet.
}

// recordDigest stores the digest of the state after an entry. If the entry is the first of a
// checkpointPeriod, that state becomes the next checkpoint to hash. All witnesses pick the same
// entry, so their hashes can be compared.
func (f *fingerprints) recordDigest(before, after *witness.State) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.digests[after.Index%digestHistory] = fingerprint{after.Index, after.Term, after.Digest()}
	if before.Now.Sub(0)/checkpointPeriod != after.Now.Sub(0)/checkpointPeriod {
		f.checkpoint = after
	}
}

// reset forgets the fingerprints of a state that a snapshot has replaced.
func (f *fingerprints) reset(s *witness.State) {
	f.mu.Lock()
	clear(f.digests[:])
	f.hashes = nil
	f.checkpoint = nil
	f.mu.Unlock()
	f.recordDigest(s, s)
}

// digestAt returns the ring buffer slot for index. The slot may hold the digest of another index,
// so the caller must compare the Index field.
func (f *fingerprints) digestAt(index uint64) fingerprint {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.digests[index%digestHistory]
}

func (f *fingerprints) recentHashes() []fingerprint {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.hashes
}

// takeCheckpoint returns and clears the state that is waiting to be hashed, or returns nil.
func (f *fingerprints) takeCheckpoint() *witness.State {
	f.mu.Lock()
	defer f.mu.Unlock()
	s := f.checkpoint
	f.checkpoint = nil
	return s
}

// hashIfNewer hashes s if it is newer than all hashed states, and reports whether it did. Only the
// latest keptHashes hashes are kept.
func (f *fingerprints) hashIfNewer(s *witness.State) bool {
	if hashes := f.recentHashes(); s.Index == 0 || len(hashes) > 0 && hashes[len(hashes)-1].Index >= s.Index {
		return false
	}
	value, _ := strconv.ParseUint(s.Hash()[:16], 16, 64) // Hash returns hexadecimal digits.
	f.mu.Lock()
	defer f.mu.Unlock()
	kept := f.hashes[max(0, len(f.hashes)+1-keptHashes):]
	f.hashes = append(slices.Clone(kept), fingerprint{s.Index, s.Term, value})
	return true
}

// comparison is the latest result of comparing one kind of fingerprint with one peer.
type comparison struct {
	index uint64 // index is the log index of the latest comparison, or 0 if there was none.
	// mismatchAt is the index of the first mismatch since the last match, or 0 if the states match.
	mismatchAt uint64
}

// update compares two fingerprints of the same entry, and ignores any other pair. Different terms
// at one index mean different entries, which Raft resolves.
func (c *comparison) update(own, other fingerprint) {
	sameEntry := own.Index == other.Index && own.Term == other.Term
	if !sameEntry || own.Index == 0 || own.Index < c.index {
		return
	}
	c.index = own.Index
	if own.Value == other.Value {
		c.mismatchAt = 0
	} else if c.mismatchAt == 0 {
		c.mismatchAt = own.Index
	}
}

// peerComparison compares the state of this witness with that of one peer.
type peerComparison struct {
	digest, hash comparison

	ahead  fingerprint   // ahead is a digest of the peer at an index that this witness had not reached yet.
	hashes []fingerprint // hashes are the hashes in the latest hello of the peer.
}

func (c *peerComparison) differs() bool { return c.digest.mismatchAt > 0 || c.hash.mismatchAt > 0 }

// comparePending compares the fingerprints that this witness did not have when the peer sent them.
func (c *peerComparison) comparePending(own *fingerprints, applied uint64) {
	if c.ahead.Index <= applied {
		c.digest.update(own.digestAt(c.ahead.Index), c.ahead)
		c.ahead = fingerprint{}
	}
	for _, hash := range own.recentHashes() {
		for _, other := range c.hashes {
			c.hash.update(hash, other)
		}
	}
}

// compareFingerprints compares the digest and the hashes in a peer's hello with those of this
// witness, and stores the result with the peer. A digest of an entry that this witness has not
// applied yet is kept for a later comparison.
func (n *Node) compareFingerprints(name string, hello *helloMessage) {
	own, applied := &n.fsm.fingerprints, n.State().Index
	if hello.Disputed {
		n.peerDisputed.Store(true)
	}
	digest := fingerprint{hello.Index, hello.Term, hello.Digest}
	n.peers.updateIfKnown(name, func(p *peerInfo) {
		comparison := &p.comparison
		comparison.hashes = nil
		if hello.Meta[MetaVersion] == n.opts.Meta[MetaVersion] { // Versions may encode a state differently.
			comparison.hashes = hello.Hashes[:min(len(hello.Hashes), keptHashes)]
		}
		comparison.comparePending(own, applied)
		comparison.digest.update(own.digestAt(digest.Index), digest)
		if comparison.ahead.Index == 0 && digest.Index > applied {
			comparison.ahead = digest
		}
	})
}

// stateVerdict is the result of comparing this witness with all voters.
type stateVerdict struct {
	differing []string // differing lists the voters whose state differs from the state of this witness.
	outvoted  bool     // outvoted is set if the differing voters are a majority.
	// confirmed is set if no voter differs, or if a majority has matched this witness at or after
	// every mismatch.
	confirmed bool
	// awaitsHash is set if the only mismatches are in hashes, and a majority has matched by digest
	// since. The next hash of that majority decides.
	awaitsHash bool
}

// evaluateState decides from the comparisons with the other voters whether a majority confirms or
// contradicts the state of this witness. isVoter says whether this witness counts as well.
func evaluateState(isVoter bool, others map[string]peerComparison) (verdict stateVerdict) {
	var digestMismatch, hashMismatch uint64
	for name, peer := range others {
		if peer.differs() {
			verdict.differing = append(verdict.differing, name)
			digestMismatch = max(digestMismatch, peer.digest.mismatchAt)
			hashMismatch = max(hashMismatch, peer.hash.mismatchAt)
		}
	}
	slices.Sort(verdict.differing)
	if digestMismatch > 0 {
		// The digest alone shows which state is correct, and hashes are exchanged less often.
		hashMismatch = 0
	}
	voters := len(others)
	matching := 0
	matchingDigest := 0
	if isVoter {
		voters++
		matching++
		matchingDigest++
	}
	for _, peer := range others {
		// A match at an index before the mismatch does not show which state is correct.
		if !peer.differs() && peer.digest.index >= digestMismatch && peer.hash.index >= hashMismatch {
			matching++
		}
		if !peer.differs() && peer.digest.index >= hashMismatch {
			matchingDigest++
		}
	}
	verdict.awaitsHash = hashMismatch > 0 && matchingDigest > voters/2
	verdict.outvoted = len(verdict.differing) > voters/2
	verdict.confirmed = len(verdict.differing) == 0 || matching > voters/2
	return verdict
}

// currentVerdict updates the comparisons with all other voters, and evaluates them.
func (n *Node) currentVerdict(raftNode *raft.Raft) stateVerdict {
	others, applied := map[string]peerComparison{}, n.State().Index
	for _, name := range votersOf(raftNode) {
		if name == n.opts.Name {
			continue
		}
		n.peers.updateIfKnown(name, func(p *peerInfo) {
			p.comparison.comparePending(&n.fsm.fingerprints, applied)
			// A witness that a majority has outvoted is no evidence against this one.
			if halted, ok := errors.AsType[haltedError](p.err); ok && halted.reason.Cause == health.ImpairedDiverged {
				p.comparison = peerComparison{}
			}
		})
		others[name] = n.peers.get(name).comparison
	}
	return evaluateState(n.isVoter(n.opts.Name), others)
}

// hashStates hashes the checkpoints, and any state that stays unchanged for a while, until ctx
// ends. If hashing is expensive, it skips checkpoints to stay within hashCostFactor.
func (n *Node) hashStates(ctx context.Context) {
	own := &n.fsm.fingerprints
	var cost time.Duration
	var hashedAt time.Time
	for previous := n.State(); tick.Sleep(ctx, helloInterval); previous = n.State() {
		if n.disputed.Load() || n.peerDisputed.Swap(false) {
			cost = 0 // A witness is waiting for the next hash, so its cost does not matter.
		}
		// The stride is a power of two, so slow and fast witnesses still share checkpoints.
		stride := time.Duration(1)
		for stride*checkpointPeriod < hashCostFactor*cost {
			stride *= 2
		}
		var due []*witness.State
		if state := own.takeCheckpoint(); state != nil && state.Now.Sub(0)/checkpointPeriod%stride == 0 {
			due = append(due, state)
		}
		if n.State() == previous && time.Since(hashedAt) >= hashCostFactor*cost {
			due = append(due, previous)
		}
		for _, state := range due {
			if started := time.Now(); own.hashIfNewer(state) {
				hashedAt = time.Now()
				cost = hashedAt.Sub(started)
			}
		}
	}
}

// watchDivergence suspends, resumes or halts this witness according to the comparisons.
func (n *Node) watchDivergence(ctx context.Context, raftNode *raft.Raft) {
	confirmedAt := time.Now()
	for tick.Sleep(ctx, helloInterval/2) && n.haltReason() == nil {
		verdict := n.currentVerdict(raftNode)
		names := strings.Join(verdict.differing, " and ")
		n.disputed.Store(!verdict.confirmed)
		grace := tieGrace
		if verdict.awaitsHash {
			grace = hashGrace
		}
		switch {
		case verdict.outvoted:
			n.haltDiverged("has stopped serving and voting, because its data differs from the data of " + names)
		case verdict.confirmed:
			confirmedAt = time.Now()
			n.resume()
		case time.Since(confirmedAt) >= grace && n.InService():
			n.suspend(health.ImpairedDisputed, fmt.Sprintf(
				"has stopped serving, because its data differs from the data of %s. No majority of the witnesses has "+
					"confirmed either version", names))
			n.handOver(raftNode) // Another witness may have the majority that this one cannot see.
		}
	}
}

// haltDiverged halts this witness and keeps it halted across restarts.
func (n *Node) haltDiverged(reason string) {
	n.halt(health.ImpairedDiverged, reason)
	n.guard.mu.Lock()
	defer n.guard.mu.Unlock()
	n.guard.record.DivergenceReason = reason
	if err := n.guard.record.save(); err != nil {
		n.opts.Log.Error("this witness has stopped serving, because its data differs from that of the other "+
			"witnesses. Do not restart it. It could not record the mismatch on disk, so it might serve the wrong "+
			"data after a restart. Remove it with `witnessctl witness remove`",
			"err", err)
	}
}

// isDiverged reports whether the state of this witness is recorded as differing from the majority.
func (r *rollbackGuard) isDiverged() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.record.DivergenceReason != ""
}

// InstallSnapshot implements raft.Transport. A disputed state is not sent to other witnesses,
// because its copy would count as an independent confirmation.
func (h *commitNotifier) InstallSnapshot(id raft.ServerID, addr raft.ServerAddress,
	req *raft.InstallSnapshotRequest, res *raft.InstallSnapshotResponse, data io.Reader,
) error {
	if h.node.disputed.Load() {
		return errors.New(
			"the snapshot was not sent, because the witnesses disagree about their data. This witness sends " +
				"snapshots again after a majority has confirmed its data",
		)
	}
	return h.NetworkTransport.InstallSnapshot(id, addr, req, res, data)
}
