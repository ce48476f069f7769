package consensus

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
)

// peerInfo is what this node remembers of another one, also across restarts.
//
// The exported fields are members.json. Its loss costs no safety of Raft itself, only the
// chance to notice a wiped or restored peer.
type peerInfo struct {
	DiskID string            `json:"disk"` // as first met; see identity
	Meta   map[string]string `json:"meta,omitempty"`
	Peer   string            `json:"peer,omitempty"` // in the membership; for KnownPeers
	Seen   lastSeen          `json:"seen,omitzero"`  // what the peer is told of itself, to notice a rollback

	heard time.Time                // last hello; zero since the start of this process
	level int                      // feature level that its version knows, as of then
	rtt   map[string]time.Duration // that it measured, as of then
	alive bool                     // gossip says so: a hint
	gap   *entry.QuorumGap         // its last long time without a majority, as of then

	impaired *health.Impairment // what it said of itself, as of then
	addr     string             // where it says that the others reach it
	from     string             // host that its connections come from
	err      error              // why this node did not reach it at the last try; nil: it did
	stored   time.Time          // when it last had all that was decided a moment before
	target   uint64             // what it has to have applied for the next time

	elsewhere relocation // of its last process that connected from another address
	found     string     // where it has found this witness, if not at the address in the membership

	answered time.Time // when it last answered an AppendEntries of this node, heartbeats included

	comparison peerComparison // of its state with that of this witness
	trustIndex uint64         // of its trust list, as of the last hello

	present bool // this witness was in touch with a majority at the last hello
}

// peerTable remembers the other witnesses: their addresses for clients, and the
// disk with which each was first seen.
type peerTable struct {
	path string // empty: in memory only

	mu    sync.Mutex
	known map[string]*peerInfo
}

func openPeerTable(dir string) (*peerTable, error) {
	b := &peerTable{known: map[string]*peerInfo{}}
	if dir == "" {
		return b, nil
	}
	b.path = filepath.Join(dir, peersFile)
	raw, err := os.ReadFile(b.path)
	if errors.Is(err, fs.ErrNotExist) {
		return b, nil
	}
	if err != nil {
		return nil, fmt.Errorf("cannot read the saved information about the other witnesses: %w", err)
	}
	if err := json.Unmarshal(raw, &b.known); err != nil {
		return nil, fmt.Errorf("%s is damaged. Delete it, and the witness rebuilds it automatically. Cause: %w", b.path, err)
	}
	return b, nil
}

// KnownPeers returns host:port of the other members by name, as the witness with this data
// directory has last heard them. It may run meanwhile.
func KnownPeers(dir string) (map[string]string, error) {
	b, err := openPeerTable(dir)
	if err != nil {
		return nil, err
	}
	out := map[string]string{}
	for name, p := range b.known {
		if p != nil {
			out[name] = p.Peer // "" if it was never heard
		}
	}
	return out, nil
}

// entry returns what is known of a witness, and makes room for one that is new: forget
// drops it again if it is no member. The lock is held.
func (b *peerTable) entry(name string) *peerInfo {
	if b.known[name] == nil {
		b.known[name] = &peerInfo{}
	}
	return b.known[name]
}

// update changes what is known of a witness, in memory only.
func (b *peerTable) update(name string, change func(*peerInfo)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	change(b.entry(name))
}

// amend is update for a witness that is known already; others stay unknown.
func (b *peerTable) amend(name string, change func(*peerInfo)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if p := b.known[name]; p != nil {
		change(p)
	}
}

// meet checks the disk of a peer against the one it had before, and notes its start.
func (b *peerTable) meet(g *handshake) error {
	name, disk := g.From, g.DiskID
	b.mu.Lock()
	defer b.mu.Unlock()
	p := b.entry(name)
	if p.DiskID == disk {
		// The count never sinks by a peer's mere word: the higher one is the evidence of
		// its rollback. Only one that has dealt with that (Sure) begins anew.
		if g.ProcessID == p.Seen.ProcessID || g.StartCount <= p.Seen.StartCount && !g.RollbackResolved {
			return nil
		}
		if p.Seen.StartCount, p.Seen.ProcessID = g.StartCount, g.ProcessID; g.RollbackResolved {
			p.Seen.Index = 0
		}
		return b.save()
	}
	if p.DiskID != "" {
		return fmt.Errorf("witness %q %w. Its disk ID is now %s instead of %s. "+
			"It has lost the record of its votes, so it could vote twice in one Raft election. "+
			"Remove it from the witness cluster and join it under a new name", name, errWithoutLog, disk, p.DiskID)
	}
	p.DiskID, p.Seen = disk, lastSeen{StartCount: g.StartCount, ProcessID: g.ProcessID, Binding: g.Binding}
	return b.save()
}

// heard records a hello of the member at peer. own is the entry that this node has applied.
func (b *peerTable) heard(name, peer string, h helloMessage, own uint64) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	p := b.entry(name)
	p.heard, p.level, p.rtt, p.gap = time.Now(), h.FeatureLevel, h.RTT, h.QuorumGap
	p.trustIndex = h.TrustIndex
	p.impaired, p.addr, p.found = h.Impaired, h.AdvertiseAddr, h.ObservedAddr
	p.noteProgress(h.Index, own, p.heard)
	// An idle cluster writes nothing: hellos come every two seconds, for years.
	if maps.Equal(p.Meta, h.Meta) && p.Peer == peer {
		return nil
	}
	p.Meta, p.Peer = maps.Clone(h.Meta), peer
	return b.save()
}

// seen returns what a peer is told of itself.
func (b *peerTable) seen(name string) *lastSeen {
	p := b.get(name)
	p.Seen.DiskID = p.DiskID
	return &p.Seen
}

// noteIndex notes which entry a peer has, and whether this witness was in touch then. It is
// kept on the disk with the next change, and at the end.
func (b *peerTable) noteIndex(name string, index uint64, present bool) {
	b.amend(name, func(p *peerInfo) { p.Seen.Index, p.present = max(p.Seen.Index, index), present })
}

// missed notes why a witness did not answer; nil: it did.
func (b *peerTable) missed(name string, err error) {
	if note := func(p *peerInfo) { p.err = err }; err != nil {
		b.update(name, note)
	} else {
		b.amend(name, note)
	}
}

// flush writes down what is known.
func (b *peerTable) flush() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.save()
}

// hint records what gossip says.
func (b *peerTable) hint(name string, alive bool) {
	b.update(name, func(p *peerInfo) { p.alive = alive })
}

// forget drops everybody that keep does not name, so that a removed witness
// may return with a new disk.
func (b *peerTable) forget(keep func(name string) bool) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	before := len(b.known)
	maps.DeleteFunc(b.known, func(name string, _ *peerInfo) bool { return !keep(name) })
	if len(b.known) == before {
		return nil
	}
	return b.save()
}

// get returns a copy; of a witness that is not known, the zero value.
func (b *peerTable) get(name string) peerInfo {
	b.mu.Lock()
	defer b.mu.Unlock()
	if p := b.known[name]; p != nil {
		c := *p
		c.Meta = maps.Clone(p.Meta)
		return c
	}
	return peerInfo{}
}

// save is called with the lock held; it writes only when something changed,
// which is rare.
func (b *peerTable) save() error {
	if b.path == "" {
		return nil
	}
	if err := writeJSON(b.path, b.known); err != nil {
		return fmt.Errorf("cannot save the information about the other witnesses: %w", err)
	}
	return nil
}

// noteProgress notes how far a witness has applied the log, by its hello: it is up to date when it
// has all that this one had at an earlier hello. While nothing is decided it always is.
func (p *peerInfo) noteProgress(index, own uint64, now time.Time) {
	if p.stored.IsZero() || index >= p.target {
		p.stored, p.target = now, own
	}
}
