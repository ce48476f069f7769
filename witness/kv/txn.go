package kv

import (
	"bytes"
	"cmp"
)

// Txn runs a transaction. It returns the new Store (s itself if nothing changed), the result, and
// the events in the order in which they happened. All events have the new revision as their
// ModRevision.
//
// If Txn returns an error, the transaction has had no effect. The possible errors are:
//
//   - ErrLeaseNotFound, for a put with a missing or dead lease.
//   - ErrKeyNotFound, for ignore_value or ignore_lease on a missing key.
//   - ErrCompacted and ErrFutureRevision, for a read in the chosen branch.
//   - The errors of [TxnRequest.Validate] that are not about limits.
func (s *Store) Txn(req TxnRequest) (*Store, TxnResult, []Event, error) {
	if err := req.Validate(Limits{}); err != nil {
		return s, TxnResult{}, nil, err
	}
	// All branches, including nested ones, are chosen and checked against the state before the
	// first write. As in etcd, the writes are checked before the reads.
	chosen := s.chooseBranch(&req)
	if err := chosen.checkOps(s.checkPut); err != nil {
		return s, TxnResult{}, nil, err
	}
	if err := chosen.checkOps(s.checkRead); err != nil {
		return s, TxnResult{}, nil, err
	}
	next := *s
	tx := &txn{base: s, next: &next, rev: s.rev + 1}
	res := tx.runBranch(chosen)
	if len(tx.events) == 0 {
		res.Revision = s.rev
		return s, res, nil, nil
	}
	tx.commit()
	res.Revision = tx.rev
	return tx.next, res, tx.events, nil
}

// branch is the list of operations that the compares of a transaction have selected: Success or
// Failure.
type branch struct {
	succeeded bool
	ops       []Op
	nested    []*branch // nested has one branch for each operation that is a transaction.
}

// chooseBranch evaluates the compares of t against s. It returns the Success branch if all of them
// hold, and otherwise the Failure branch. It does the same for nested transactions.
func (s *Store) chooseBranch(t *TxnRequest) *branch {
	b := &branch{succeeded: true, ops: t.Success}
	for i := range t.Compare {
		if !s.evaluateCompare(&t.Compare[i]) {
			b.succeeded = false
			b.ops = t.Failure
			break
		}
	}
	for i := range b.ops {
		if n := b.ops[i].Txn; n != nil {
			b.nested = append(b.nested, s.chooseBranch(n))
		}
	}
	return b
}

// checkOps calls check for each operation that will run, including nested ones, in order. It
// returns the first error.
func (b *branch) checkOps(check func(*Op) error) error {
	nested := b.nested
	for i := range b.ops {
		err := check(&b.ops[i])
		if b.ops[i].Txn != nil {
			err = nested[0].checkOps(check)
			nested = nested[1:]
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// checkRead returns an error if op reads a compacted or a future revision.
func (s *Store) checkRead(op *Op) error {
	if op.Range == nil {
		return nil
	}
	return s.checkRevision(op.Range.Revision)
}

// checkPut returns an error if op is a put that keeps the value or the lease of a missing key, or
// that uses a missing or dead lease.
func (s *Store) checkPut(op *Op) error {
	p := op.Put
	if p == nil {
		return nil
	}
	if (p.IgnoreValue || p.IgnoreLease) && s.Get(string(p.Key)) == nil {
		return ErrKeyNotFound
	}
	if p.Lease != 0 {
		if l, ok := s.leases.Get(p.Lease); !ok || l.Dead {
			return ErrLeaseNotFound
		}
	}
	return nil
}

// evaluateCompare reports whether c holds for every key in its range. If the range has no keys, a
// comparison of the value is false, and the numeric fields compare as 0, as in etcd.
func (s *Store) evaluateCompare(c *Compare) bool {
	absent := true
	for _, kv := range s.liveKeys(string(c.Key), string(c.RangeEnd)) {
		absent = false
		if !c.matchesKey(kv) {
			return false
		}
	}
	if !absent {
		return true
	}
	return c.Target != CompareValue && c.matchesKey(&KeyValue{})
}

// matchesKey reports whether the target field of kv has the required relation to the operand of c.
func (c *Compare) matchesKey(kv *KeyValue) bool {
	var order int
	switch c.Target {
	case CompareVersion:
		order = cmp.Compare(kv.Version, c.Number)
	case CompareCreate:
		order = cmp.Compare(kv.CreateRevision, c.Number)
	case CompareMod:
		order = cmp.Compare(kv.ModRevision, c.Number)
	case CompareValue:
		order = bytes.Compare(kv.Value, c.Value)
	case CompareLease:
		order = cmp.Compare(kv.Lease, c.Number)
	}
	switch c.Result {
	case Greater:
		return order > 0
	case Less:
		return order < 0
	case NotEqual:
		return order != 0
	}
	return order == 0
}

// txn is a transaction in progress. It modifies next, a copy of the Store that is not shared yet.
type txn struct {
	base   *Store // base is the state before the transaction.
	next   *Store
	rev    int64 // rev is the revision that the transaction creates if it changes anything.
	events []Event
}

// visibleRevision returns the revision that a reader inside the transaction sees. This is the new
// revision after the first change, and the old revision until then.
func (x *txn) visibleRevision() int64 {
	if len(x.events) > 0 {
		return x.rev
	}
	return x.rev - 1
}

// runBranch executes the operations of b in order, and returns their results. The operations cannot
// fail, because Store.Txn has checked them.
func (x *txn) runBranch(b *branch) TxnResult {
	res := TxnResult{Succeeded: b.succeeded}
	if len(b.ops) > 0 {
		res.Responses = make([]OpResult, 0, len(b.ops))
	}
	nested := b.nested
	for i := range b.ops {
		op := &b.ops[i]
		var r OpResult
		switch {
		case op.Range != nil:
			r.Range = x.runRange(*op.Range)
		case op.Put != nil:
			r.Put = x.runPut(op.Put)
		case op.Delete != nil:
			r.Delete = x.runDelete(op.Delete)
		case op.Txn != nil:
			t := x.runBranch(nested[0])
			r.Txn = &t
			nested = nested[1:]
		}
		res.Responses = append(res.Responses, r)
	}
	return res
}

// runRange executes a read inside the transaction. A read with an explicit revision uses the state
// before the transaction. Any other read sees what the transaction has written so far.
func (x *txn) runRange(r RangeRequest) *RangeResult {
	from := x.next
	if r.Revision > 0 {
		from = x.base
	}
	res, err := from.Range(r)
	if err != nil {
		panic("kv: a validated range request failed inside its transaction: " + err.Error())
	}
	res.Revision = x.visibleRevision()
	return &res
}

// runPut creates a key or writes a new version of it. An existing key keeps its create revision,
// and also its value or its lease if the request asks for that.
func (x *txn) runPut(req *PutRequest) *PutResult {
	key := string(req.Key)
	old := x.next.Get(key)
	kv := &KeyValue{
		Key:            req.Key,
		Value:          req.Value,
		CreateRevision: x.rev,
		ModRevision:    x.rev,
		Version:        1,
		Lease:          req.Lease,
	}
	if old != nil {
		kv.Key = old.Key
		kv.CreateRevision = old.CreateRevision
		kv.Version = old.Version + 1
		if req.IgnoreValue {
			kv.Value = old.Value
		}
		if req.IgnoreLease {
			kv.Lease = old.Lease
		}
	}
	if len(kv.Value) == 0 {
		// An empty value is always stored as nil, so that a snapshot restores exactly the same
		// KeyValue.
		kv.Value = nil
	}
	x.applyEvent(key, Event{Type: Put, KV: kv, Prev: old})
	res := &PutResult{Revision: x.rev}
	if req.PrevKV {
		res.Prev = old
	}
	return res
}

// runDelete deletes all keys in the range of the request, with one event for each key.
func (x *txn) runDelete(req *DeleteRequest) *DeleteResult {
	res := &DeleteResult{}
	for key, old := range x.next.liveKeys(string(req.Key), string(req.RangeEnd)) {
		x.applyEvent(key, Event{Type: Delete, KV: &KeyValue{Key: old.Key, ModRevision: x.rev}, Prev: old})
		res.Deleted++
		if req.PrevKV {
			res.Prev = append(res.Prev, old)
		}
	}
	res.Revision = x.visibleRevision()
	return res
}

// applyEvent applies one event to the keys, the lease attachments and the size counters of the next
// Store, and records the event for commit. The replay of a snapshot also uses it.
func (x *txn) applyEvent(key string, ev Event) {
	s := x.next
	var oldLease, newLease int64
	if ev.Prev != nil {
		oldLease = ev.Prev.Lease
		s.size -= EntrySize(ev.Prev)
	}
	if ev.Type == Put {
		newLease = ev.KV.Lease
		s.size += EntrySize(ev.KV)
		s.keys = s.keys.Set(key, ev.KV)
	} else {
		s.keys = s.keys.Delete(key)
	}
	if oldLease != newLease {
		s.detachKey(oldLease, key)
		s.attachKey(newLease, key)
	}
	// The event counts toward the size in addition to the live key, because the history keeps it.
	s.size += EntrySize(ev.KV)
	s.historySize += EntrySize(ev.KV)
	x.events = append(x.events, ev)
}

// commit advances the next Store to the new revision, and adds the events to its history and its
// digest. The transaction must have at least one event.
func (x *txn) commit() {
	s := x.next
	s.rev = x.rev
	s.log = s.log.appendRevision(x.rev, x.events)
	for _, ev := range x.events {
		s.digest = digestEvent(s.digest, ev)
	}
}
