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

// peerInfo is what this node knows about another witness. Most of it comes from hellos, which are
// the periodic status messages between witnesses.
//
// The exported fields are saved in members.json and survive restarts. Losing that file does not
// affect the safety of Raft itself, but a wiped or restored peer may then go unnoticed.
type peerInfo struct {
	// DiskID is the ID of the peer's data directory at the first contact. See identity.
	DiskID string            `json:"disk"`
	Meta   map[string]string `json:"meta,omitempty"`
	// Peer is the address in the Raft configuration. It is saved for KnownPeers.
	Peer string `json:"peer,omitempty"`
	// Seen is sent to the peer in handshakes, so that it can detect its own rollback.
	Seen lastSeen `json:"seen,omitzero"`

	lastHello   time.Time                // lastHello is zero if there was no hello since this process started.
	level       int                      // level is the feature level that the peer supported at its last hello.
	rtt         map[string]time.Duration // rtt holds the round-trip times in the last hello.
	gossipAlive bool                     // gossipAlive is only a hint.
	quorumGap   *entry.QuorumGap         // quorumGap is the peer's last long period without a quorum.

	// impaired is the impairment that the peer reported about itself in its last hello.
	impaired       *health.Impairment
	advertisedAddr string // advertisedAddr is the address at which the peer claims to be reachable.
	sourceHost     string // sourceHost is the host that the peer's connections come from.
	err            error  // err is the error of the last attempt to reach the peer, or nil.
	// caughtUpAt is when the peer last reported an applied index of at least catchUpTarget.
	caughtUpAt    time.Time
	catchUpTarget uint64 // catchUpTarget is the index that this node had applied at caughtUpAt.

	// relocation describes the peer's last process that connected from a new address.
	relocation relocation
	// observedOwnAddr is where the peer has found this witness, if that is not its configured
	// address.
	observedOwnAddr string

	// lastAppendResponse is when the peer last responded to an AppendEntries request of this node,
	// including heartbeats.
	lastAppendResponse time.Time
	// lastCandidacy is the last pre-vote request from the peer.
	lastCandidacy candidacy

	comparison peerComparison // comparison compares the peer's state with the state of this witness.
	trustIndex uint64         // trustIndex is the index of the peer's trust list at its last hello.

	hellos helloCache
	stall  time.Duration // stall is the longest recent stall in the peer's last hello.
	// isStarved is set if the peer reported in its last hello that it is starved of CPU time.
	isStarved bool

	hadQuorum bool // hadQuorum is set if this witness had contact with a quorum at the peer's last hello.
}

// peerTable stores what is known about the other witnesses, such as their client addresses and the
// disk ID with which each was first seen.
type peerTable struct {
	path string // path is empty if the table is only kept in memory.

	mu    sync.Mutex
	known map[string]*peerInfo
}

// openPeerTable loads the peer table from the data directory. It returns an empty table if the file
// does not exist, and an in-memory table if dir is empty.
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
		return nil, fmt.Errorf("%s is damaged. Delete the file. The witness then rebuilds it automatically. Cause: %w",
			b.path, err)
	}
	return b, nil
}

// KnownPeers returns the host:port of the other witnesses by name, as last saved by the witness
// with this data directory. That witness may be running. `witnessd doctor` uses the result to check
// the current peers instead of the initial ones.
func KnownPeers(dir string) (map[string]string, error) {
	b, err := openPeerTable(dir)
	if err != nil {
		return nil, err
	}
	out := map[string]string{}
	for name, p := range b.known {
		if p != nil {
			out[name] = p.Peer // The address is "" if no hello was ever received.
		}
	}
	return out, nil
}

// getOrCreateLocked returns the record of a witness, and creates one if there is none. retainOnly
// deletes it again if the witness is not in the cluster. The caller must hold b.mu.
func (b *peerTable) getOrCreateLocked(name string) *peerInfo {
	if b.known[name] == nil {
		b.known[name] = &peerInfo{}
	}
	return b.known[name]
}

// update changes the record of a witness in memory, and creates the record if necessary.
func (b *peerTable) update(name string, change func(*peerInfo)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	change(b.getOrCreateLocked(name))
}

// updateIfKnown is like update, but does nothing for a witness that has no record.
func (b *peerTable) updateIfKnown(name string, change func(*peerInfo)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if p := b.known[name]; p != nil {
		change(p)
	}
}

// recordHandshake saves the disk ID of a new peer, and the start count and process ID of a
// restarted one. It returns an error if a known peer has another disk ID. That peer has lost the
// record of its votes, and could vote twice in one election.
func (b *peerTable) recordHandshake(remote *handshake) error {
	name, disk := remote.From, remote.DiskID
	b.mu.Lock()
	defer b.mu.Unlock()
	peer := b.getOrCreateLocked(name)
	if peer.DiskID == disk {
		// A peer cannot lower its recorded start count just by reporting a lower one, because the
		// higher count is the evidence of its rollback. The record is only reset once the peer has
		// resolved that rollback.
		hasUnresolvedRollback := remote.StartCount <= peer.Seen.StartCount && !remote.RollbackResolved
		if remote.ProcessID == peer.Seen.ProcessID || hasUnresolvedRollback {
			return nil
		}
		peer.Seen.StartCount = remote.StartCount
		peer.Seen.ProcessID = remote.ProcessID
		if remote.RollbackResolved {
			peer.Seen.Index = 0
		}
		return b.saveLocked()
	}
	if peer.DiskID != "" {
		return fmt.Errorf("witness %q %w. Its disk ID is now %s instead of %s. "+
			"It has lost the record of its votes, so it could vote twice in one Raft election. "+
			"Remove it from the witness cluster and join it under a new name", name, errWithoutLog, disk, peer.DiskID)
	}
	peer.DiskID, peer.Seen = disk, lastSeen{
		StartCount: remote.StartCount,
		ProcessID:  remote.ProcessID,
		// Binding names the copy of the peer that may vote. It changes with each confirmed move of
		// that peer to another machine.
		Binding: remote.Binding,
	}
	return b.saveLocked()
}

// recordHello stores the content of a hello from the named witness, whose configured address is
// addr. ownIndex is the last entry that this node has applied.
func (b *peerTable) recordHello(name, addr string, hello helloMessage, ownIndex uint64) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	p := b.getOrCreateLocked(name)
	p.lastHello = time.Now()
	p.level = hello.FeatureLevel
	p.rtt = hello.RTT
	p.stall = hello.Stall
	p.isStarved = hello.Starved
	p.quorumGap = hello.QuorumGap
	p.trustIndex = hello.TrustIndex
	p.impaired = hello.Impaired
	p.advertisedAddr = hello.AdvertiseAddr
	p.observedOwnAddr = hello.ObservedAddr
	p.noteProgress(hello.Index, ownIndex, p.lastHello)
	// The file is only written after a change. Hellos arrive every two seconds for years, and an
	// idle cluster must not write to its disk.
	if maps.Equal(p.Meta, hello.Meta) && p.Peer == addr {
		return nil
	}
	p.Meta, p.Peer = maps.Clone(hello.Meta), addr
	return b.saveLocked()
}

// lastSeenOf returns what this node has last observed of a peer. A handshake passes it to that
// peer, which uses it to detect its own rollback.
func (b *peerTable) lastSeenOf(name string) *lastSeen {
	p := b.get(name)
	p.Seen.DiskID = p.DiskID
	return &p.Seen
}

// recordAppliedIndex records the highest index that a known peer has applied, and whether this
// witness had a quorum at that time. The peer is told both later, so that it can detect its own
// rollback and judge whether entries were lost. The index is saved with the next write of the
// table, and at shutdown.
func (b *peerTable) recordAppliedIndex(name string, index uint64, hadQuorum bool) {
	b.updateIfKnown(name, func(p *peerInfo) { p.Seen.Index, p.hadQuorum = max(p.Seen.Index, index), hadQuorum })
}

// recordContactError records the result of the last attempt to reach a witness. A nil error clears
// the previous one, and creates no record for an unknown witness.
func (b *peerTable) recordContactError(name string, err error) {
	note := func(p *peerInfo) { p.err = err }
	if err != nil {
		b.update(name, note)
	} else {
		b.updateIfKnown(name, note)
	}
}

// flush saves the table to disk.
func (b *peerTable) flush() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.saveLocked()
}

// recordGossipStatus records whether gossip considers a witness alive.
func (b *peerTable) recordGossipStatus(name string, alive bool) {
	b.update(name, func(p *peerInfo) { p.gossipAlive = alive })
}

// retainOnly deletes the records of all witnesses for which keep returns false, so that a removed
// witness may return with a new disk.
func (b *peerTable) retainOnly(keep func(name string) bool) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	before := len(b.known)
	maps.DeleteFunc(b.known, func(name string, _ *peerInfo) bool { return !keep(name) })
	if len(b.known) == before {
		return nil
	}
	return b.saveLocked()
}

// get returns a copy of the record of a witness, or the zero value if there is none.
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

// saveLocked writes the table to disk, unless it is an in-memory table. Callers only save after a
// change, which is rare. The caller must hold b.mu.
func (b *peerTable) saveLocked() error {
	if b.path == "" {
		return nil
	}
	if err := writeJSON(b.path, b.known); err != nil {
		return fmt.Errorf("cannot save the information about the other witnesses: %w", err)
	}
	return nil
}

// noteProgress tracks whether a peer keeps up with the log, given the index that it has applied and
// the own index of this node. The peer is caught up when it has applied everything that this node
// had at an earlier hello. That is always true while no entries are committed.
func (p *peerInfo) noteProgress(index, own uint64, now time.Time) {
	if p.caughtUpAt.IsZero() || index >= p.catchUpTarget {
		p.caughtUpAt, p.catchUpTarget = now, own
	}
}
