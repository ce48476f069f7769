package kv

import "iter"

// MaxLeaseTTL is etcd's bound on the TTL of a lease, in seconds.
const MaxLeaseTTL int64 = 9_000_000_000

// Lease is an immutable etcd lease. The Store only records which keys are attached to the lease.
// The caller tracks when it expires.
type Lease struct {
	ID  int64
	TTL int64 // TTL is the granted lifetime in seconds.
	// Epoch distinguishes the incarnations of a lease ID. Each Grant and ReviveLease assigns a new
	// epoch, which is never reused within one Store. A command to end a lease names the epoch that
	// it was decided for, so that a stale command has no effect.
	Epoch uint64
	// Dead means that the lease has ended, but that its keys remain until Revoke. Renewals of a
	// dead lease and puts with it must be refused.
	Dead bool
	// Owner is the client that requested the lease, or "" if no authentication was required.
	Owner string

	keys Map[string, struct{}]
}

// Keys returns the keys that are attached to the lease, sorted.
func (l *Lease) Keys() []string {
	keys := make([]string, 0, l.keys.Len())
	for k := range l.keys.All() {
		keys = append(keys, k)
	}
	return keys
}

// Lease returns the lease with the given ID, even if it is dead, and whether it exists.
func (s *Store) Lease(id int64) (*Lease, bool) { return s.leases.Get(id) }

// Leases iterates over all leases in the order of their ids, dead ones included.
func (s *Store) Leases() iter.Seq[*Lease] {
	return func(yield func(*Lease) bool) {
		for _, l := range s.leases.All() {
			if !yield(l) {
				return
			}
		}
	}
}

// LeaseCount returns how many leases an owner has, dead ones included.
func (s *Store) LeaseCount(owner string) int { n, _ := s.leaseCounts.Get(owner); return n }

// LeaseOwners iterates over all owners of leases, with the number of leases of each.
func (s *Store) LeaseOwners() iter.Seq2[string, int] { return s.leaseCounts.All() }

// adjustLeaseCount adds delta to the owner's number of leases, and updates the size of the Store
// accordingly. It modifies s in place, so s must not be shared yet.
func (s *Store) adjustLeaseCount(owner string, delta int) {
	s.size += int64(delta) * entryOverhead
	if n := s.LeaseCount(owner) + delta; n > 0 {
		s.leaseCounts = s.leaseCounts.Set(owner, n)
	} else {
		s.leaseCounts = s.leaseCounts.Delete(owner)
	}
}

// Grant returns a Store with a new lease of ttl seconds. A ttl below 1 is raised to 1. The caller
// chooses the ID, and enforces its own minimum TTL.
//
// Grant returns ErrLeaseExists if a live or dead lease has the ID, and ErrLeaseTTLTooLarge if ttl
// exceeds MaxLeaseTTL. As in etcd, it returns ErrLeaseNotFound for ID 0.
func (s *Store) Grant(id, ttl int64, owner string) (*Store, error) {
	switch {
	case id == 0:
		return s, ErrLeaseNotFound
	case ttl > MaxLeaseTTL:
		return s, ErrLeaseTTLTooLarge
	}
	if _, ok := s.leases.Get(id); ok {
		return s, ErrLeaseExists
	}
	next := *s
	next.epoch++
	next.leases = s.leases.Set(id, &Lease{ID: id, TTL: max(ttl, 1), Epoch: next.epoch, Owner: owner})
	next.adjustLeaseCount(owner, 1)
	next.digest = digestNumbers(s.digest, opGrant, id, ttl)
	return &next, nil
}

// Revoke returns a Store without the lease, whether dead or live, and the events that delete the
// lease's keys. The keys are deleted in sorted order in one revision. If the lease has no keys, the
// revision does not change. Revoke returns ErrLeaseNotFound if the lease does not exist.
func (s *Store) Revoke(id int64) (*Store, []Event, error) {
	lease, ok := s.leases.Get(id)
	if !ok {
		return s, nil, ErrLeaseNotFound
	}
	next := *s
	tx := &txn{base: s, next: &next, rev: s.rev + 1}
	for key := range lease.keys.All() {
		tx.runDelete(&DeleteRequest{Key: []byte(key)})
	}
	if len(tx.events) > 0 {
		tx.commit()
	}
	next.leases = next.leases.Delete(id)
	next.adjustLeaseCount(lease.Owner, -1)
	next.digest = digestNumbers(next.digest, opRevoke, id, 0)
	return &next, tx.events, nil
}

// MarkLeaseDead returns a Store in which the lease is dead. Its keys remain, but puts with the
// lease fail with ErrLeaseNotFound until it is revived. Marking a dead lease again changes nothing.
// MarkLeaseDead returns ErrLeaseNotFound if the lease does not exist.
func (s *Store) MarkLeaseDead(id int64) (*Store, error) { return s.setDead(id, true) }

// ReviveLease returns a Store in which a dead lease is live again. The lease gets a new epoch,
// which invalidates all decisions about its old epoch. Reviving a live lease changes nothing.
// ReviveLease returns ErrLeaseNotFound if the lease does not exist.
func (s *Store) ReviveLease(id int64) (*Store, error) { return s.setDead(id, false) }

// setDead implements MarkLeaseDead (dead is true) and ReviveLease (dead is false).
func (s *Store) setDead(id int64, dead bool) (*Store, error) {
	old, ok := s.leases.Get(id)
	if !ok {
		return s, ErrLeaseNotFound
	}
	if old.Dead == dead {
		return s, nil
	}
	next := *s
	lease := *old
	op := opMarkDead
	lease.Dead = dead
	if !dead {
		op = opRevive
		next.epoch++
		lease.Epoch = next.epoch
	}
	next.leases = s.leases.Set(id, &lease)
	next.digest = digestNumbers(s.digest, op, id, 0)
	return &next, nil
}

// attachKey adds key to the keys of a lease. It modifies s in place, so s must not be shared yet.
// It ignores lease 0 (no lease), and leases that no longer exist, which occur in replayed history.
func (s *Store) attachKey(id int64, key string) {
	if l, ok := s.leases.Get(id); ok {
		s.setLeaseKeys(l, l.keys.Set(key, struct{}{}))
	}
}

// detachKey removes key from the keys of a lease, under the same conditions as attachKey.
func (s *Store) detachKey(id int64, key string) {
	if l, ok := s.leases.Get(id); ok {
		s.setLeaseKeys(l, l.keys.Delete(key))
	}
}

// setLeaseKeys replaces l in s with a copy that has the given keys, because older Stores still
// share l. It modifies s in place.
func (s *Store) setLeaseKeys(l *Lease, keys Map[string, struct{}]) {
	changed := *l
	changed.keys = keys
	s.leases = s.leases.Set(l.ID, &changed)
}
