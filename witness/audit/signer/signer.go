package signer

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/audit"
	"github.com/quorate/quorate/witness/entry"
)

// Options configures a [Signer]. Dir and Node are required, and [Signer.Run] also needs
// ArchivePosition.
type Options struct {
	Dir  string // Dir is the data directory of the witness.
	Node witness.Node
	Log  *slog.Logger
	// ArchivePosition returns the sequence number, the hash and the Raft log index of the newest
	// event in this witness's archive.
	ArchivePosition func() (seq uint64, head string, index uint64)
	// CheckpointEvents is the number of events between two checkpoints. The default is 256.
	CheckpointEvents uint64
}

const (
	defaultCheckpointEvents = 256
	maxCheckpointInterval   = 24 * time.Hour
	proposeTimeout          = 5 * time.Second
	pollInterval            = 30 * time.Second
	retireKeyAfter          = 2 * time.Minute // The key of a removed witness is retired after this time.
)

// Signer signs on behalf of one witness. In particular, it signs checkpoints, which state that the
// witness has archived the hash chain of audit events up to a certain event.
type Signer struct {
	opts Options

	mu          sync.Mutex
	pair        *keyPair
	comparedSeq map[string]uint64 // comparedSeq has each witness's newest checkpoint that was compared.
	// mismatches describes each witness's checkpoint that contradicts the local chain.
	mismatches map[string]string

	// removedSince records when each signing witness was first seen outside the witness cluster.
	// Only Run uses it, so it needs no lock.
	removedSince map[string]time.Time
}

// Open returns a signer with the witness's key, which it generates on the first start.
func Open(o Options) (*Signer, error) {
	p, err := loadKeyPair(o.Dir)
	if err != nil {
		return nil, err
	}
	if o.CheckpointEvents == 0 {
		o.CheckpointEvents = defaultCheckpointEvents
	}
	if o.Log == nil {
		o.Log = slog.New(slog.DiscardHandler)
	}
	return &Signer{
		opts:         o,
		pair:         p,
		comparedSeq:  map[string]uint64{},
		mismatches:   map[string]string{},
		removedSince: map[string]time.Time{},
	}, nil
}

func (n *Signer) currentKey() *keyPair {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.pair
}

// Sign signs the bytes that text returns. It passes the key ID to text, so that the signed bytes
// can include it. It returns the key ID and the signature in base64.
func (n *Signer) Sign(text func(key string) []byte) (key, sig string) {
	p := n.currentKey()
	return p.id, p.signBase64(text(p.id))
}

// SignCheckpoint fills in the witness, the key ID and the signature of c. It always returns nil.
func (n *Signer) SignCheckpoint(c *audit.Checkpoint) error {
	c.Witness = n.opts.Node.Name()
	c.KeyID, c.Signature = n.Sign(func(string) []byte { return c.SignedBytes() })
	return nil
}

// Run publishes the public key, signs checkpoints for archived events, and reports checkpoints that
// contradict this witness's hash chain. It returns when ctx is canceled.
func (n *Signer) Run(ctx context.Context) error {
	var pendingNote entry.Command // pendingNote is a mismatch that is not in the Raft log yet.
	for {
		changed := n.opts.Node.Changed()
		state := n.opts.Node.State()
		cmd, err := n.nextCommand(state, time.Now())
		if err == nil && cmd == nil {
			if pendingNote == nil {
				pendingNote = n.findMismatch(state)
			}
			cmd = pendingNote
		}
		if cmd != nil {
			pctx, cancel := context.WithTimeout(ctx, proposeTimeout)
			_, err = n.opts.Node.Propose(pctx, cmd)
			cancel()
			if cmd == pendingNote && err == nil {
				pendingNote = nil
			}
		}
		wait := pollInterval
		if err != nil { // Retry on a timer, because a change of the Raft leader does not change the state.
			if ctx.Err() == nil && entry.ErrorCode(err) != entry.CodeConflict && !errors.Is(err, entry.ErrNoQuorum) {
				n.opts.Log.Warn("cannot sign the latest events in the audit log", "err", err)
			}
			changed = nil
			wait = time.Second
		}
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
			// Limit the rate: the state changes often, but rarely needs a signature.
			retry.Sleep(ctx, 200*time.Millisecond)
		case <-time.After(wait):
		}
	}
}

// nextCommand returns the next command to propose, or nil. In order of priority, it publishes this
// witness's key, signs a checkpoint, or, on the Raft leader, retires the key of a removed witness.
func (n *Signer) nextCommand(state *witness.State, now time.Time) (entry.Command, error) {
	if state.ClusterID == 0 {
		return nil, nil
	}
	own, key := state.Signer(n.opts.Node.Name()), n.currentKey()
	if activeKey := own.ActiveKey(); activeKey == nil || activeKey.ID != key.id {
		if own != nil && slices.ContainsFunc(own.Keys, func(k audit.SignerKey) bool { return k.ID == key.id }) {
			// The key is retired, for example because the data directory is an old copy. The state
			// never accepts a retired key again, so replace it.
			newKey, err := generateKeyPair(n.opts.Dir)
			if err != nil {
				return nil, err
			}
			n.mu.Lock()
			n.pair = newKey
			key = newKey
			n.mu.Unlock()
		}
		return audit.SetSigningKey{Witness: n.opts.Node.Name(), PublicKey: key.publicKeyBase64()}, nil
	}
	if c := n.signDueCheckpoint(state, own, now); c != nil {
		return *c, nil
	}
	if n.opts.Node.IsLeader() {
		return n.nextKeyRetirement(state, now), nil
	}
	return nil, nil
}

// signDueCheckpoint returns a signed checkpoint for the newest archived event, or nil if none is
// due. The first checkpoint is due at once. A later one is due after CheckpointEvents new events,
// or after a day if there is any new event.
func (n *Signer) signDueCheckpoint(state *witness.State, own *audit.Signer, now time.Time) *audit.Checkpoint {
	seq, head, index := n.opts.ArchivePosition()
	if seq == 0 || seq > state.LastEventSeq() {
		return nil // The archive is empty, or the state is still being replayed from the Raft log.
	}
	if last := own.LastCheckpoint; last != nil {
		if seq <= last.Seq {
			return nil
		}
		hasFewEvents := seq-last.Seq < n.opts.CheckpointEvents
		isRecent := now.Sub(time.UnixMilli(last.Wall)).Abs() < maxCheckpointInterval
		if hasFewEvents && isRecent {
			return nil
		}
	}
	c := &audit.Checkpoint{
		ClusterID: fmt.Sprintf("%016x", state.ClusterID),
		Seq:       seq,
		HeadHash:  head,
		Index:     index,
		Wall:      now.UnixMilli(),
	}
	_ = n.SignCheckpoint(c) // SignCheckpoint never fails.
	return c
}

// nextKeyRetirement returns a command that retires the key of a witness that has been outside the
// Raft configuration for retireKeyAfter, or nil. Until its key is retired, the state keeps events
// for that witness's archive.
func (n *Signer) nextKeyRetirement(state *witness.State, now time.Time) entry.Command {
	view := n.opts.Node.View()
	witnesses := slices.Concat(view.Voters, view.NonVoters)
	if !slices.Contains(witnesses, n.opts.Node.Name()) {
		return nil
	}
	for _, signer := range state.Signers() {
		if signer.ActiveKey() == nil || slices.Contains(witnesses, signer.Witness) {
			delete(n.removedSince, signer.Witness)
			continue
		}
		since, seen := n.removedSince[signer.Witness]
		switch {
		case !seen:
			n.removedSince[signer.Witness] = now
		case now.Sub(since) >= retireKeyAfter:
			delete(n.removedSince, signer.Witness)
			return audit.SetSigningKey{
				Witness: signer.Witness,
				Retire:  true,
				Reason:  "the witness no longer belongs to this witness cluster",
			}
		}
	}
	return nil
}

// findMismatch compares the checkpoints that are new since the last call with the hash chain in
// this witness's state. The comparison is independent, because each witness computes all hashes
// itself. It returns a note for the first new mismatch, or nil.
func (n *Signer) findMismatch(state *witness.State) entry.Command {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, signer := range state.Signers() {
		checkpoint := signer.LastCheckpoint
		if checkpoint == nil || checkpoint.Seq <= n.comparedSeq[signer.Witness] {
			continue
		}
		n.comparedSeq[signer.Witness] = checkpoint.Seq
		// This is the hash that this witness has computed for the signed event. It is unknown if
		// the state no longer has that event.
		ownHash, known := state.HashBefore(checkpoint.Seq + 1)
		if !known {
			continue
		}
		if ownHash == checkpoint.HeadHash {
			delete(n.mismatches, signer.Witness)
			continue
		}
		if n.mismatches[signer.Witness] != "" {
			continue // The mismatch has already been reported.
		}
		text := fmt.Sprintf("the audit logs of two witnesses differ. Witness %s signed the hash %.16s… for event %d, "+
			"but on witness %s that event has the hash %.16s…. "+
			"Compare the output of `witnessctl audit export` from both witnesses",
			signer.Witness, checkpoint.HeadHash, checkpoint.Seq, n.opts.Node.Name(), ownHash)
		n.mismatches[signer.Witness] = text
		n.opts.Log.Error(text)
		return audit.Note{Witness: n.opts.Node.Name(), Kind: audit.NoteMismatch, Text: text}
	}
	return nil
}

// Mismatches returns a sorted warning for each witness whose newest compared checkpoint contradicts
// this witness's hash chain.
func (n *Signer) Mismatches() []string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Sorted(maps.Values(n.mismatches))
}
