package signer

import (
	"cmp"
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

// Options is what a signer is made with. Only Dir and Node are required.
type Options struct {
	Dir  string // data directory of the witness
	Node witness.Node
	Log  *slog.Logger
	// ArchivePosition returns the newest event that this witness has on its disk.
	ArchivePosition  func() (seq uint64, head string, index uint64)
	CheckpointEvents uint64 // events between two checkpoints; default 256
}

const (
	defaultEvery = 256
	daily        = 24 * time.Hour
	proposeTime  = 5 * time.Second
	lookEvery    = 30 * time.Second
	goneFor      = 2 * time.Minute // after it a witness that is no member signs no more
)

// Signer signs for one witness.
type Signer struct {
	opts Options

	mu       sync.Mutex
	pair     *pair
	compared map[string]uint64 // checkpoints of others that were looked at
	wrong    map[string]string // witness → what its checkpoint contradicts

	gone map[string]time.Time // of Run alone: since when a signer is no member
}

// Open reads or makes the key of the witness.
func Open(o Options) (*Signer, error) {
	p, err := loadPair(o.Dir)
	if err != nil {
		return nil, err
	}
	o.CheckpointEvents, o.Log = cmp.Or(o.CheckpointEvents, defaultEvery), cmp.Or(o.Log, slog.New(slog.DiscardHandler))
	return &Signer{opts: o, pair: p, compared: map[string]uint64{}, wrong: map[string]string{}, gone: map[string]time.Time{}}, nil
}

func (n *Signer) key() *pair {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.pair
}

// Sign signs a text, which may name the key, and returns the id of the key with
// the signature in base64.
func (n *Signer) Sign(text func(key string) []byte) (key, sig string) {
	p := n.key()
	return p.id, p.sign(text(p.id))
}

// SignCheckpoint signs a checkpoint in the name of this witness.
func (n *Signer) SignCheckpoint(c *audit.Checkpoint) error {
	c.Witness = n.opts.Node.Name()
	c.KeyID, c.Signature = n.Sign(func(string) []byte { return c.SignedBytes() })
	return nil
}

// Run publishes the key, signs what was archived, and compares what others have
// signed, until ctx ends.
func (n *Signer) Run(ctx context.Context) error {
	var unsaid entry.Command // a contradiction that is not in the log yet
	for {
		changed := n.opts.Node.Changed()
		s := n.opts.Node.State()
		cmd, err := n.next(s, time.Now())
		if err == nil && cmd == nil {
			if unsaid == nil {
				unsaid = n.compare(s)
			}
			cmd = unsaid
		}
		if cmd != nil {
			pctx, cancel := context.WithTimeout(ctx, proposeTime)
			_, err = n.opts.Node.Propose(pctx, cmd)
			cancel()
			if cmd == unsaid && err == nil {
				unsaid = nil
			}
		}
		wait := lookEvery
		if err != nil { // perhaps the leader changes: the state tells nothing of that
			if ctx.Err() == nil && entry.ErrorCode(err) != entry.CodeConflict && !errors.Is(err, entry.ErrNoQuorum) {
				n.opts.Log.Warn("cannot sign the latest events in the audit log. This will be retried", "err", err)
			}
			changed, wait = nil, time.Second
		}
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
			retry.Sleep(ctx, 200*time.Millisecond) // the state changes often, and there is seldom something to sign
		case <-time.After(wait):
		}
	}
}

// next returns what is to be done now, or nil.
func (n *Signer) next(s *witness.State, now time.Time) (entry.Command, error) {
	if s.ClusterID == 0 {
		return nil, nil
	}
	own, p := s.Signer(n.opts.Node.Name()), n.key()
	if used := own.ActiveKey(); used == nil || used.ID != p.id {
		if own != nil && slices.ContainsFunc(own.Keys, func(k audit.SignerKey) bool { return k.ID == p.id }) {
			next, err := makePair(n.opts.Dir) // a retired key, as from an old copy of the directory
			if err != nil {
				return nil, err
			}
			n.mu.Lock()
			n.pair, p = next, next
			n.mu.Unlock()
		}
		return audit.SetSigningKey{Node: n.opts.Node.Name(), PublicKey: p.public()}, nil
	}
	if c := n.due(s, own, now); c != nil {
		return *c, nil
	}
	if n.opts.Node.IsLeader() {
		return n.retire(s, now), nil
	}
	return nil, nil
}

// due returns a checkpoint when enough was archived since the last one, or
// anything at all for a day. Without new events there is none.
func (n *Signer) due(s *witness.State, own *audit.Signer, now time.Time) *audit.Checkpoint {
	seq, head, index := n.opts.ArchivePosition()
	if seq == 0 || seq > s.LastEventSeq() {
		return nil // the state is still read from the log
	}
	if last := own.LastCheckpoint; last != nil && (seq <= last.Seq || seq-last.Seq < n.opts.CheckpointEvents && now.Sub(time.UnixMilli(last.Wall)) < daily) {
		return nil
	}
	c := &audit.Checkpoint{ClusterID: fmt.Sprintf("%016x", s.ClusterID), Seq: seq, HeadHash: head, Index: index, Wall: now.UnixMilli()}
	_ = n.SignCheckpoint(c) // never fails
	return c
}

// retire returns the end of the key of a witness that was taken out.
func (n *Signer) retire(s *witness.State, now time.Time) entry.Command {
	v := n.opts.Node.View()
	members := slices.Concat(v.Voters, v.NonVoters)
	if !slices.Contains(members, n.opts.Node.Name()) {
		return nil
	}
	for _, g := range s.Signers() {
		if g.ActiveKey() == nil || slices.Contains(members, g.Node) {
			delete(n.gone, g.Node)
			continue
		}
		since, seen := n.gone[g.Node]
		switch {
		case !seen:
			n.gone[g.Node] = now
		case now.Sub(since) >= goneFor:
			delete(n.gone, g.Node)
			return audit.SetSigningKey{Node: g.Node, Retire: true, Reason: "the witness no longer belongs to this witness cluster"}
		}
	}
	return nil
}

// compare looks at what others have signed since the last look. The chain in the
// state is this witness's own: it made every hash itself.
func (n *Signer) compare(s *witness.State) entry.Command {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, g := range s.Signers() {
		c := g.LastCheckpoint
		if c == nil || c.Seq <= n.compared[g.Node] {
			continue
		}
		n.compared[g.Node] = c.Seq
		own, known := s.HashBefore(c.Seq + 1)
		if !known {
			continue
		}
		if own == c.HeadHash {
			delete(n.wrong, g.Node)
			continue
		}
		if n.wrong[g.Node] != "" {
			continue // it was said
		}
		text := fmt.Sprintf("the audit logs of two witnesses differ. Witness %s signed the hash %.16s… for event %d, "+
			"but witness %s has %.16s… for it. Compare the output of `witnessctl audit export` from both witnesses",
			g.Node, c.HeadHash, c.Seq, n.opts.Node.Name(), own)
		n.wrong[g.Node] = text
		n.opts.Log.Error(text)
		return audit.Note{Node: n.opts.Node.Name(), Kind: audit.NoteMismatch, Text: text}
	}
	return nil
}

// Mismatches returns what the newest checkpoints of others contradict, for people.
func (n *Signer) Mismatches() []string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Sorted(maps.Values(n.wrong))
}
