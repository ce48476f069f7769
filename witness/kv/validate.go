package kv

import "math"

// Limits bounds the size of a transaction. A zero field means no limit.
type Limits struct {
	// MaxOps limits the length of each of the lists Compare, Success and Failure. For a nested
	// transaction, the limit is reduced by the longest list of each enclosing transaction.
	MaxOps int
	// MaxBytes limits the total size of the keys and values in the request.
	MaxBytes int
}

// DefaultLimits are etcd's: 128 operations and 1.5 MiB.
var DefaultLimits = Limits{MaxOps: 128, MaxBytes: 1536 << 10}

// maxNesting limits the depth of nested transactions, even if MaxOps is unlimited.
const maxNesting = 128

// Validate checks everything about a transaction that does not depend on the state. The possible
// errors are ErrEmptyKey, ErrValueProvided, ErrLeaseProvided, ErrInvalidSort, ErrKeyNotFound (for
// an operation without a request), ErrTooManyOps, ErrTooLarge, and ErrDuplicateKey (if one branch
// could change a key twice).
func (t TxnRequest) Validate(l Limits) error {
	if l.MaxOps == 0 {
		l.MaxOps = math.MaxInt
	}
	if err := t.checkStructure(l.MaxOps, maxNesting); err != nil {
		return err
	}
	if err := t.checkDuplicates(); err != nil {
		return err
	}
	if l.MaxBytes > 0 && t.payloadBytes() > l.MaxBytes {
		return ErrTooLarge
	}
	return nil
}

// checkStructure returns an error if a list of t is longer than maxOps, if t is nested too deeply,
// or if a compare or an operation in either branch is malformed.
func (t *TxnRequest) checkStructure(maxOps, depthLeft int) error {
	n := max(len(t.Compare), len(t.Success), len(t.Failure))
	if n > maxOps || depthLeft == 0 {
		return ErrTooManyOps
	}
	for i := range t.Compare {
		if len(t.Compare[i].Key) == 0 {
			return ErrEmptyKey
		}
	}
	for _, list := range [2][]Op{t.Success, t.Failure} {
		for i := range list {
			if err := list[i].checkStructure(maxOps-n, depthLeft-1); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkStructure returns an error unless the operation contains exactly one request, and that
// request is well-formed. The limits apply if the request is a nested transaction.
func (o *Op) checkStructure(maxOps, depthLeft int) error {
	requests := 0
	for _, isSet := range [4]bool{o.Range != nil, o.Put != nil, o.Delete != nil, o.Txn != nil} {
		if isSet {
			requests++
		}
	}
	switch {
	case requests != 1:
		return ErrKeyNotFound
	case o.Range != nil:
		return o.Range.validate()
	case o.Put != nil:
		return o.Put.validate()
	case o.Delete != nil:
		if len(o.Delete.Key) == 0 {
			return ErrEmptyKey
		}
		return nil
	}
	return o.Txn.checkStructure(maxOps, depthLeft)
}

// validate returns an error if the put has no key, or if it provides a value or a lease although it
// asks to keep the current one.
func (p *PutRequest) validate() error {
	switch {
	case len(p.Key) == 0:
		return ErrEmptyKey
	case p.IgnoreValue && len(p.Value) != 0:
		return ErrValueProvided
	case p.IgnoreLease && p.Lease != 0:
		return ErrLeaseProvided
	}
	return nil
}

// writeSet holds the keys that a branch may put, and the ranges (Key and RangeEnd) that it may
// delete.
type writeSet struct {
	puts map[string]bool
	dels [][2]string
}

// deletesKey reports whether one of the deleted ranges contains key.
func (w *writeSet) deletesKey(key string) bool {
	for _, d := range w.dels {
		if inRange(key, d[0], d[1]) {
			return true
		}
	}
	return false
}

// addPut records a put of key. It returns ErrDuplicateKey if the set already puts or deletes key.
func (w *writeSet) addPut(key string) error {
	if w.puts[key] || w.deletesKey(key) {
		return ErrDuplicateKey
	}
	w.puts[key] = true
	return nil
}

// checkDuplicates returns ErrDuplicateKey if either branch of t could change a key twice.
func (t *TxnRequest) checkDuplicates() error {
	for _, list := range [2][]Op{t.Success, t.Failure} {
		if len(list) == 0 || len(list) == 1 && list[0].Txn == nil {
			continue // This is the common case, in which there is no second operation to collide with.
		}
		if _, err := collectWrites(list); err != nil {
			return err
		}
	}
	return nil
}

// collectWrites returns what a list of operations may write, including nested transactions. It
// returns ErrDuplicateKey if a put overlaps another put or a delete. Two deletes may overlap,
// because the second one finds nothing. As in etcd, the order of the operations does not matter.
func collectWrites(list []Op) (*writeSet, error) {
	w := &writeSet{puts: map[string]bool{}}
	for i := range list {
		if d := list[i].Delete; d != nil {
			w.dels = append(w.dels, [2]string{string(d.Key), string(d.RangeEnd)})
		}
	}
	for i := range list {
		if list[i].Txn == nil {
			continue
		}
		if err := w.addNested(list[i].Txn); err != nil {
			return nil, err
		}
	}
	for i := range list {
		if p := list[i].Put; p != nil {
			if err := w.addPut(string(p.Key)); err != nil {
				return nil, err
			}
		}
	}
	return w, nil
}

// addNested adds the writes of both branches of the nested transaction t. It returns
// ErrDuplicateKey if one of their puts collides with a write that is already in w. The two branches
// may write the same key, because only one of them runs.
func (w *writeSet) addNested(t *TxnRequest) error {
	success, err := collectWrites(t.Success)
	if err != nil {
		return err
	}
	failure, err := collectWrites(t.Failure)
	if err != nil {
		return err
	}
	// The map order affects which collision is found first, but not whether there is one, so the
	// result is deterministic.
	for key := range success.puts {
		if err := w.addPut(key); err != nil {
			return err
		}
	}
	for key := range failure.puts {
		if success.puts[key] {
			continue
		}
		if err := w.addPut(key); err != nil {
			return err
		}
	}
	w.dels = append(append(w.dels, success.dels...), failure.dels...)
	return nil
}

// payloadBytes returns the total size of all keys, range ends and values in t, including both
// branches and nested transactions.
func (t *TxnRequest) payloadBytes() int {
	n := 0
	for _, c := range t.Compare {
		n += len(c.Key) + len(c.RangeEnd) + len(c.Value)
	}
	for _, list := range [2][]Op{t.Success, t.Failure} {
		for _, op := range list {
			switch {
			case op.Range != nil:
				n += len(op.Range.Key) + len(op.Range.RangeEnd)
			case op.Put != nil:
				n += len(op.Put.Key) + len(op.Put.Value)
			case op.Delete != nil:
				n += len(op.Delete.Key) + len(op.Delete.RangeEnd)
			case op.Txn != nil:
				n += op.Txn.payloadBytes()
			}
		}
	}
	return n
}
