package kv

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/quorate/quorate/internal/jsonstream"
)

// snapshotFormat is raised when the JSON form changes in a way that older code
// would misread.
const snapshotFormat = 1

// snapshot is the JSON form of a Store. It has the keys as of the compacted revision and all later
// events, which are replayed to get the current state.
type snapshot struct {
	snapshotHeader
	Keys     []*KeyValue   `json:"keys"`
	Boundary []loggedEvent `json:"boundary"` // Boundary holds the events of the compacted revision.
	// Log has one element for each revision after the compacted revision.
	Log    [][]loggedEvent `json:"log"`
	Leases []savedLease    `json:"leases"`
}

// snapshotHeader holds the fields of a snapshot that have a fixed size.
type snapshotHeader struct {
	Format           int    `json:"format"`
	Revision         int64  `json:"revision"`
	Compacted        int64  `json:"compacted"`
	RestoredRevision int64  `json:"reborn,omitempty"`
	Epoch            uint64 `json:"epoch"`
	Digest           uint64 `json:"digest"`
}

// loggedEvent is an Event in a snapshot. It omits Prev, which the replay reconstructs.
type loggedEvent struct {
	Type EventType `json:"t,omitempty"`
	KV   *KeyValue `json:"kv"`
}

// savedLease is a Lease in a snapshot. It omits the keys, because each key names its lease.
type savedLease struct {
	ID    int64  `json:"id"`
	TTL   int64  `json:"ttl"`
	Epoch uint64 `json:"epoch"`
	Dead  bool   `json:"dead,omitempty"`
	Owner string `json:"owner,omitempty"`
}

// MarshalJSON returns the output of [Store.WriteJSON].
func (s *Store) MarshalJSON() ([]byte, error) {
	var out bytes.Buffer
	err := s.WriteJSON(&out)
	return out.Bytes(), err
}

// WriteJSON writes the whole Store with its history. Equal Stores give equal bytes. It encodes one
// key, revision or lease at a time, so the encoded Store is never held in memory.
func (s *Store) WriteJSON(w io.Writer) error {
	out := jsonstream.NewObject(w)
	out.Fields(snapshotHeader{
		Format:           snapshotFormat,
		Revision:         s.rev,
		Compacted:        s.compacted,
		RestoredRevision: s.restoredRev,
		Epoch:            s.epoch,
		Digest:           s.digest,
	})
	jsonstream.Array(out, "keys", slices.Values(s.keysAtRevision(s.compacted, fromKey, fromKey)))
	jsonstream.Array(out, "boundary", slices.Values(s.boundaryEvents()))
	jsonstream.Array(out, "log", s.revisionsAfterBoundary)
	jsonstream.Array(out, "leases", s.savedLeases)
	return out.Close()
}

// boundaryEvents returns the events of the compacted revision, if the history still has them.
func (s *Store) boundaryEvents() []loggedEvent {
	var boundary []loggedEvent
	for rev, events := range s.log.revisionsFrom(s.compacted) {
		if rev != s.compacted {
			break
		}
		boundary = toLoggedEvents(events)
	}
	return boundary
}

// revisionsAfterBoundary yields the events of each revision after the compacted revision.
func (s *Store) revisionsAfterBoundary(yield func([]loggedEvent) bool) {
	for rev, events := range s.log.revisionsFrom(s.compacted) {
		if rev != s.compacted && !yield(toLoggedEvents(events)) {
			return
		}
	}
}

// savedLeases yields the leases in the form in which a snapshot stores them.
func (s *Store) savedLeases(yield func(savedLease) bool) {
	for l := range s.Leases() {
		if !yield(savedLease{l.ID, l.TTL, l.Epoch, l.Dead, l.Owner}) {
			return
		}
	}
}

func toLoggedEvents(events []Event) []loggedEvent {
	logged := make([]loggedEvent, len(events))
	for i, event := range events {
		logged[i] = loggedEvent{event.Type, event.KV}
	}
	return logged
}

// UnmarshalJSON replaces *s, which must not be shared, with the Store that MarshalJSON wrote. It
// checks everything that could make the result inconsistent. For damaged or malicious input, it
// returns an error and leaves *s unchanged.
func (s *Store) UnmarshalJSON(data []byte) error {
	var snap snapshot
	dec := json.NewDecoder(bytes.NewReader(data))
	dec.DisallowUnknownFields()
	if err := dec.Decode(&snap); err != nil {
		return fmt.Errorf("unexpected content in the etcd data (%w)", err)
	}
	if snap.Format != snapshotFormat {
		return fmt.Errorf("the saved etcd keys have format %d, but this Quorate version reads only format %d. "+
			"Run the Quorate version that wrote the data",
			snap.Format, snapshotFormat)
	}
	next, err := snap.buildStore()
	if err != nil {
		return fmt.Errorf("the data in Quorate's etcd-compatible store is damaged. Details: %w", err)
	}
	*s = *next
	return nil
}

// buildStore validates the snapshot and returns the Store that it describes. It loads the state at
// the compacted revision, and then replays all later revisions.
func (snap *snapshot) buildStore() (*Store, error) {
	first := max(snap.Compacted, 1) // Revision 1 is the empty store, and has no events.
	if snap.Compacted < 0 || snap.Revision < first || snap.Revision-first != int64(len(snap.Log)) {
		return nil, fmt.Errorf("the history should cover revisions %d to %d, but it contains %d revisions",
			snap.Compacted, snap.Revision, len(snap.Log))
	}
	s := &Store{rev: first, compacted: snap.Compacted, restoredRev: snap.RestoredRevision}
	if err := snap.restoreLeases(s); err != nil {
		return nil, err
	}
	if err := snap.restoreKeys(s); err != nil {
		return nil, err
	}
	if err := snap.restoreBoundary(s); err != nil {
		return nil, err
	}
	for _, logged := range snap.Log {
		if err := s.replayRevision(logged); err != nil {
			return nil, fmt.Errorf("revision %d: %w", s.rev+1, err)
		}
	}
	for key, kv := range s.keys.All() {
		if _, ok := s.leases.Get(kv.Lease); kv.Lease != 0 && !ok {
			return nil, fmt.Errorf("key %q is attached to lease %x, which does not exist", key, kv.Lease)
		}
	}
	s.digest = snap.Digest
	return s, nil
}

// restoreLeases adds the leases of the snapshot to s, without their keys. It returns an error if a
// lease is invalid, or if the IDs are not in strictly ascending order.
func (snap *snapshot) restoreLeases(s *Store) error {
	s.epoch = snap.Epoch
	previousID := int64(0)
	for i, lease := range snap.Leases {
		isValidID := lease.ID != 0 && (i == 0 || lease.ID > previousID)
		isValidTTL := lease.TTL >= 1 && lease.TTL <= MaxLeaseTTL
		isValidEpoch := lease.Epoch >= 1 && lease.Epoch <= snap.Epoch
		if !isValidID || !isValidTTL || !isValidEpoch {
			return fmt.Errorf("lease %x has an invalid ID, TTL or epoch; its TTL is %d and its epoch is %d",
				lease.ID, lease.TTL, lease.Epoch)
		}
		previousID = lease.ID
		s.leases = s.leases.Set(lease.ID, &Lease{
			ID:    lease.ID,
			TTL:   lease.TTL,
			Epoch: lease.Epoch,
			Dead:  lease.Dead,
			Owner: lease.Owner,
		})
		s.adjustLeaseCount(lease.Owner, 1)
	}
	return nil
}

// restoreKeys validates the keys as of the compacted revision, adds them to s, and attaches them to
// their leases. The leases must already be in s.
func (snap *snapshot) restoreKeys(s *Store) error {
	for i, kv := range snap.Keys {
		switch {
		case kv == nil || len(kv.Key) == 0:
			return errors.New("a key has no name")
		case i > 0 && bytes.Compare(snap.Keys[i-1].Key, kv.Key) >= 0:
			return fmt.Errorf("key %q is out of order in the sorted list of keys", kv.Key)
		case !hasValidRevisions(kv, s.compacted) || kv.Version < 1:
			return fmt.Errorf("key %q has invalid metadata: create revision %d, mod revision %d, version %d",
				kv.Key, kv.CreateRevision, kv.ModRevision, kv.Version)
		}
		normalizeValue(kv)
		key := string(kv.Key)
		s.keys = s.keys.Set(key, kv)
		s.attachKey(kv.Lease, key)
		s.size += EntrySize(kv)
	}
	return nil
}

// hasValidRevisions reports whether kv was created and last modified, in that order, no later than
// revision latest. The first write to a Store has revision 2.
func hasValidRevisions(kv *KeyValue, latest int64) bool {
	return kv.CreateRevision >= 2 && kv.CreateRevision <= kv.ModRevision && kv.ModRevision <= latest
}

// restoreBoundary adds the events of the compacted revision to the history of s, so that a watch
// can start at that revision. The keys already reflect these events, so it checks the events
// against the keys instead of applying them. The events may be absent only for an initial revision:
// that of a new Store, or that of a Store restored from a backup.
func (snap *snapshot) restoreBoundary(s *Store) error {
	if len(snap.Boundary) == 0 {
		if snap.Compacted > 1 && snap.Compacted != snap.RestoredRevision {
			return fmt.Errorf("revision %d, the oldest in the history, is missing", snap.Compacted)
		}
		return nil
	}
	if snap.Compacted <= 1 {
		return fmt.Errorf("revision %d has events, but should have none", snap.Compacted)
	}
	events := make([]Event, 0, len(snap.Boundary))
	seen := map[string]bool{}
	for _, le := range snap.Boundary {
		if err := le.checkAndNormalize(s.compacted, seen); err != nil {
			return err
		}
		stored := s.Get(string(le.KV.Key))
		if le.Type == Put {
			if stored == nil || !equalKeyValues(stored, le.KV) {
				return fmt.Errorf("the stored key %q differs from its last write in the history", le.KV.Key)
			}
			le.KV = stored
		} else if stored != nil {
			return fmt.Errorf("key %q exists after its deletion", le.KV.Key)
		}
		events = append(events, Event{Type: le.Type, KV: le.KV})
		s.size += EntrySize(le.KV)
		s.historySize += EntrySize(le.KV)
	}
	s.log = s.log.appendRevision(s.compacted, events)
	return nil
}

// replayRevision applies the events of the next revision to s, in place. It returns an error if an
// event is inconsistent with the previous version of its key.
func (s *Store) replayRevision(logged []loggedEvent) error {
	if len(logged) == 0 {
		return errors.New("the revision has no events")
	}
	tx := &txn{base: s, next: s, rev: s.rev + 1}
	seen := map[string]bool{}
	for _, le := range logged {
		if err := le.checkAndNormalize(tx.rev, seen); err != nil {
			return err
		}
		key := string(le.KV.Key)
		prev := s.Get(key)
		created := tx.rev
		version := int64(1)
		if prev != nil {
			created = prev.CreateRevision
			version = prev.Version + 1
		}
		switch {
		case le.Type == Delete && prev == nil:
			return fmt.Errorf("the history records a deletion of key %q, which did not exist at that time", key)
		case le.Type == Put && (le.KV.CreateRevision != created || le.KV.Version != version):
			return fmt.Errorf("key %q has create revision %d and version %d. "+
				"However, its history requires create revision %d and version %d",
				key, le.KV.CreateRevision, le.KV.Version, created, version)
		}
		tx.applyEvent(key, Event{Type: le.Type, KV: le.KV, Prev: prev})
	}
	tx.commit()
	return nil
}

// checkAndNormalize returns an error if le is not a well-formed event of revision rev. seen holds
// the keys that this revision has already changed. On success, the method adds the key to seen and
// normalizes the value.
func (le *loggedEvent) checkAndNormalize(rev int64, seen map[string]bool) error {
	kv := le.KV
	switch {
	case kv == nil || len(kv.Key) == 0:
		return errors.New("an event has no key")
	case kv.ModRevision != rev:
		return fmt.Errorf("key %q has the wrong mod revision %d", kv.Key, kv.ModRevision)
	case seen[string(kv.Key)]:
		return fmt.Errorf("key %q is changed twice in one revision", kv.Key)
	case le.Type != Put && le.Type != Delete:
		return fmt.Errorf("key %q has an event of unknown type %d", kv.Key, le.Type)
	case le.Type == Delete && !isTombstone(kv):
		return fmt.Errorf("the delete event of key %q has a value", kv.Key)
	}
	seen[string(kv.Key)] = true
	normalizeValue(kv)
	return nil
}

// isTombstone reports whether kv has nothing but a key and a mod revision, as in a delete event.
func isTombstone(kv *KeyValue) bool {
	hasMetadata := kv.CreateRevision != 0 || kv.Version != 0 || kv.Lease != 0
	return len(kv.Value) == 0 && !hasMetadata
}

// normalizeValue replaces an empty value with nil, which is the form that a put stores.
func normalizeValue(kv *KeyValue) {
	if len(kv.Value) == 0 {
		kv.Value = nil
	}
}

// equalKeyValues reports whether a and b are equal in all fields.
func equalKeyValues(a, b *KeyValue) bool {
	if !bytes.Equal(a.Key, b.Key) || !bytes.Equal(a.Value, b.Value) {
		return false
	}
	sameRevisions := a.CreateRevision == b.CreateRevision && a.ModRevision == b.ModRevision
	return sameRevisions && a.Version == b.Version && a.Lease == b.Lease
}
