package raft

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

	"quorate/witness"
)

// peerInfo is what this node remembers of another one, also across restarts.
type peerInfo struct {
	Disk string            `json:"disk"`
	Meta map[string]string `json:"meta,omitempty"`
	Peer string            `json:"peer,omitempty"` // in the membership; for KnownPeers
	Seen sighting          `json:"seen,omitzero"`

	heard time.Time                // last hello; zero since the start of this process
	level int                      // feature level that its version knows, as of then
	rtt   map[string]time.Duration // that it measured, as of then
	alive bool                     // gossip says so: a hint
	gap   *witness.Gap             // its last long time without a majority, as of then

	impaired *witness.Impairment // what it said of itself, as of then
	addr     string              // where it says that the others reach it
	from     string              // host that its connections come from
	err      error               // why this node did not reach it at the last try; nil: it did
	stored   time.Time           // when it last had all that was decided a moment before
	target   uint64              // what it has to have applied for the next time

	elsewhere whereabouts // of its last process that greeted from another address
	found     string      // where it has found this witness, if not at the address in the membership

	present bool // this witness was in touch with a majority at the last hello
}

// peerBook remembers the other witnesses: their addresses for clients, and the
// disk with which each was first seen.
type peerBook struct {
	path string // empty: in memory only

	mu    sync.Mutex
	known map[string]*peerInfo
}

func openPeerBook(dir string) (*peerBook, error) {
	b := &peerBook{known: map[string]*peerInfo{}}
	if dir == "" {
		return b, nil
	}
	b.path = filepath.Join(dir, peersFile)
	raw, err := os.ReadFile(b.path)
	if errors.Is(err, fs.ErrNotExist) {
		return b, nil
	}
	if err != nil {
		return nil, fmt.Errorf("cannot read what is known of the other witnesses: %w", err)
	}
	if err := json.Unmarshal(raw, &b.known); err != nil {
		return nil, fmt.Errorf("%s is damaged: delete it, it is rebuilt as the other witnesses report: %w", b.path, err)
	}
	return b, nil
}

// KnownPeers returns host:port of the other members by name, as the witness with this data
// directory has last heard them. It may run meanwhile.
func KnownPeers(dir string) (map[string]string, error) {
	b, err := openPeerBook(dir)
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

// meet checks the disk of a peer against the one it had before, and notes its start.
func (b *peerBook) meet(g *greeting) error {
	name, disk := g.From, g.Disk
	b.mu.Lock()
	defer b.mu.Unlock()
	p := b.known[name]
	if p == nil {
		p = &peerInfo{}
		b.known[name] = p
	}
	if p.Disk == disk {
		if g.Run == p.Seen.Run || g.Starts <= p.Seen.Starts && !g.Sure {
			return nil
		}
		if p.Seen.Starts, p.Seen.Run = g.Starts, g.Run; g.Sure {
			p.Seen.Index = 0
		}
		return b.save()
	}
	if p.Disk != "" {
		return fmt.Errorf("witness %q %w (disk %s, it had %s) and may have voted before: remove it from the cluster and let it join under a new name", name, errWithoutLog, disk, p.Disk)
	}
	p.Disk, p.Seen = disk, sighting{Starts: g.Starts, Run: g.Run}
	return b.save()
}

// heard records a hello of the member at peer. own is the entry that this node has applied.
func (b *peerBook) heard(name, peer string, h helloMessage, own uint64) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	p := b.known[name]
	if p == nil {
		p = &peerInfo{}
		b.known[name] = p
	}
	p.heard, p.level, p.rtt, p.gap = time.Now(), h.Level, h.RTT, h.Gap
	p.impaired, p.addr, p.found = h.Impaired, h.Peer, h.Found
	p.stores(h.Index, own, p.heard)
	if maps.Equal(p.Meta, h.Meta) && p.Peer == peer {
		return nil
	}
	p.Meta, p.Peer = maps.Clone(h.Meta), peer
	return b.save()
}

// seen returns what a peer is told of itself.
func (b *peerBook) seen(name string) *sighting {
	p := b.get(name)
	p.Seen.Disk = p.Disk
	return &p.Seen
}

// sees notes which entry a peer has, and whether this witness was in touch then. It is
// kept on the disk with the next change, and at the end.
func (b *peerBook) sees(name string, index uint64, present bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if p := b.known[name]; p != nil {
		p.Seen.Index, p.present = max(p.Seen.Index, index), present
	}
}

// keep writes down what is known.
func (b *peerBook) keep() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.save()
}

// hint records what gossip says.
func (b *peerBook) hint(name string, alive bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	p := b.known[name]
	if p == nil {
		p = &peerInfo{} // forget drops it again if it is no member
		b.known[name] = p
	}
	p.alive = alive
}

// forget drops everybody that keep does not name, so that a removed witness
// may return with a new disk.
func (b *peerBook) forget(keep func(name string) bool) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	before := len(b.known)
	maps.DeleteFunc(b.known, func(name string, _ *peerInfo) bool { return !keep(name) })
	if len(b.known) == before {
		return nil
	}
	return b.save()
}

func (b *peerBook) get(name string) peerInfo {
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
func (b *peerBook) save() error {
	if b.path == "" {
		return nil
	}
	if err := writeJSON(b.path, b.known); err != nil {
		return fmt.Errorf("cannot record what is known of the other witnesses: %w", err)
	}
	return nil
}
