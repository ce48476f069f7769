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

	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/health"
)

// Witnesses that have applied the same entries must have the same state. They exchange two kinds of
// fingerprint in their hellos. The rolling digest is free, but covers only the effects of entries.
// The hash covers the whole state, including damage in a snapshot or in memory.
//
// A witness that differs from a majority of the voters halts for good. A witness that differs from
// a voter, and is not confirmed by a majority, is suspended until a majority agrees with one side.

const (
	digestHistory = 8192 // entries
	keptHashes    = 4

	// checkpointPeriod is the cluster time between two states that all busy witnesses hash.
	checkpointPeriod = 10 * time.Second
	// hashCostFactor limits hashing to about one hundredth of a CPU core.
	hashCostFactor = 100
	// tieGrace lets the other voters report before a single mismatch suspends a healthy witness.
	tieGrace = 2 * helloEvery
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
	mu         sync.Mutex
	digests    [digestHistory]fingerprint // at the index modulo the length
	hashes     []fingerprint              // oldest first; replaced, never modified
	checkpoint *witness.State             // the latest one that is not hashed yet
}

// record is called by the state machine after each entry.
func (f *fingerprints) record(before, after *witness.State) {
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
	f.record(s, s)
}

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

func (f *fingerprints) takeCheckpoint() *witness.State {
	f.mu.Lock()
	defer f.mu.Unlock()
	s := f.checkpoint
	f.checkpoint = nil
	return s
}

// hash hashes a state that is newer than all hashed ones, and reports whether it did.
func (f *fingerprints) hash(s *witness.State) bool {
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
	index      uint64 // of the latest comparison; 0 if there was none
	mismatchAt uint64 // index of the first mismatch since the last match; 0 if the states match
}

// update compares two fingerprints. Different terms mean different entries, which Raft resolves.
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

	ahead  fingerprint   // a digest of the peer at an index that this witness had not reached
	hashes []fingerprint // from the latest hello of the peer
}

func (c *peerComparison) differs() bool { return c.digest.mismatchAt > 0 || c.hash.mismatchAt > 0 }

// refresh compares the fingerprints that this witness did not have when the peer sent them.
func (c *peerComparison) refresh(own *fingerprints, applied uint64) {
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

// compareFingerprints processes the fingerprints in a hello.
func (n *Node) compareFingerprints(name string, h *helloMessage) {
	own, applied := &n.fsm.fingerprints, n.State().Index
	if h.Disputed {
		n.peerDisputed.Store(true)
	}
	digest := fingerprint{h.Index, h.Term, h.Digest}
	n.peers.amend(name, func(p *peerInfo) {
		c := &p.comparison
		c.hashes = nil
		if h.Meta[MetaVersion] == n.opts.Meta[MetaVersion] { // Versions may encode a state differently.
			c.hashes = h.Hashes[:min(len(h.Hashes), keptHashes)]
		}
		c.refresh(own, applied)
		c.digest.update(own.digestAt(digest.Index), digest)
		if c.ahead.Index == 0 && digest.Index > applied {
			c.ahead = digest
		}
	})
}

// stateVerdict is the result of comparing this witness with all voters.
type stateVerdict struct {
	differing  []string // voters whose state differs
	outvoted   bool     // they are a majority
	confirmed  bool     // a majority has matched this witness at or after every mismatch
	awaitsHash bool     // a majority has done so by digest, but not yet by hash
}

// judgeState compares this witness with the other voters.
func judgeState(isVoter bool, others map[string]peerComparison) (v stateVerdict) {
	var digestMismatch, hashMismatch uint64
	for name, c := range others {
		if c.differs() {
			v.differing = append(v.differing, name)
			digestMismatch = max(digestMismatch, c.digest.mismatchAt)
			hashMismatch = max(hashMismatch, c.hash.mismatchAt)
		}
	}
	slices.Sort(v.differing)
	if digestMismatch > 0 {
		hashMismatch = 0 // The digest alone shows who is right, and hashes are exchanged less often.
	}
	voters, matching, matchingDigest := len(others), 0, 0
	if isVoter {
		voters++
		matching++
		matchingDigest++
	}
	for _, c := range others {
		// A match before the mismatch says nothing about who is right.
		if !c.differs() && c.digest.index >= digestMismatch && c.hash.index >= hashMismatch {
			matching++
		}
		if !c.differs() && c.digest.index >= hashMismatch {
			matchingDigest++
		}
	}
	v.awaitsHash = hashMismatch > 0 && matchingDigest > voters/2
	v.outvoted = len(v.differing) > voters/2
	v.confirmed = len(v.differing) == 0 || matching > voters/2
	return v
}

func (n *Node) currentVerdict(r *raft.Raft) stateVerdict {
	others, applied := map[string]peerComparison{}, n.State().Index
	for _, name := range votersOf(r) {
		if name == n.opts.Name {
			continue
		}
		n.peers.amend(name, func(p *peerInfo) {
			p.comparison.refresh(&n.fsm.fingerprints, applied)
			// A witness that a majority has outvoted is no evidence against this one.
			if halted, ok := errors.AsType[haltedError](p.err); ok && halted.reason.Cause == health.ImpairedDiverged {
				p.comparison = peerComparison{}
			}
		})
		others[name] = n.peers.get(name).comparison
	}
	return judgeState(n.votes(n.opts.Name), others)
}

// hashStates hashes the checkpoints, and any state that stays unchanged for a while.
func (n *Node) hashStates(ctx context.Context) {
	own := &n.fsm.fingerprints
	var cost time.Duration
	var hashedAt time.Time
	for previous := n.State(); retry.Sleep(ctx, helloEvery); previous = n.State() {
		if n.disputed.Load() || n.peerDisputed.Swap(false) {
			cost = 0 // A witness is waiting for the next hash, so its cost does not matter.
		}
		// The stride is a power of two, so slow and fast witnesses still share checkpoints.
		stride := time.Duration(1)
		for stride*checkpointPeriod < hashCostFactor*cost {
			stride *= 2
		}
		var due []*witness.State
		if s := own.takeCheckpoint(); s != nil && s.Now.Sub(0)/checkpointPeriod%stride == 0 {
			due = append(due, s)
		}
		if n.State() == previous && time.Since(hashedAt) >= hashCostFactor*cost {
			due = append(due, previous)
		}
		for _, s := range due {
			if started := time.Now(); own.hash(s) {
				hashedAt = time.Now()
				cost = hashedAt.Sub(started)
			}
		}
	}
}

// watchDivergence suspends, resumes or halts this witness according to the comparisons.
func (n *Node) watchDivergence(ctx context.Context, r *raft.Raft) {
	confirmedAt := time.Now()
	for retry.Sleep(ctx, helloEvery/2) && n.haltReason() == nil {
		v := n.currentVerdict(r)
		names := strings.Join(v.differing, " and ")
		n.disputed.Store(!v.confirmed)
		grace := tieGrace
		if v.awaitsHash {
			grace = hashGrace
		}
		switch {
		case v.outvoted:
			n.haltDiverged("has stopped serving and voting, because its state differs from the state of " + names)
		case v.confirmed:
			confirmedAt = time.Now()
			n.resume()
		case time.Since(confirmedAt) >= grace && n.InService():
			n.suspend(health.ImpairedDisputed, fmt.Sprintf(
				"has stopped serving, because its state differs from the state of %s. "+
					"It is unknown which state is correct, because no majority of the witnesses agrees on one", names))
			n.handOver(r) // Another witness may have the majority that this one cannot see.
		}
	}
}

// haltDiverged halts this witness and keeps it halted across restarts.
func (n *Node) haltDiverged(why string) {
	n.halt(health.ImpairedDiverged, why)
	n.guard.mu.Lock()
	defer n.guard.mu.Unlock()
	n.guard.record.DivergenceReason = why
	if err := n.guard.record.save(); err != nil {
		n.opts.Log.Error("do not restart this witness. Its copy of the replicated state is wrong. "+
			"The witness could not mark that copy as wrong on disk, so it might serve the wrong state after a restart", "err", err)
	}
}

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
	if h.n.disputed.Load() {
		return errors.New("this witness cannot send a Raft snapshot until a majority confirms that its state is correct")
	}
	return h.NetworkTransport.InstallSnapshot(id, addr, req, res, data)
}
