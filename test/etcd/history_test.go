//go:build integration

package etcd

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
)

// operationKind is the kind of an operation on one key.
type operationKind int

const (
	opRead operationKind = iota
	opPut
	opRemove
	opSwap // opSwap writes if the value equals Expect, and otherwise reads.
)

// operation is the part of one client call that concerns one key. Every put and swap writes a
// unique value, and every response contains the previous value. A write without a response
// therefore counts as effective only if another operation has seen its value.
type operation struct {
	Client int
	Kind   operationKind
	Key    string
	Expect string // Expect is the condition of a swap. "" means that the key must not exist.
	Value  string // Value is the value to write.

	// Call and Return are in nanoseconds since the start of the history. If the outcome is unknown,
	// Return is never.
	Call, Return int64
	Unknown      bool
	Before       string // Before is the value before the operation, or the value read. "" means no key.
	Swapped      bool
	Revision     int64 // Revision is the revision in the response.
	Mod          int64 // Mod is the revision at which Before was written, or 0.
}

// never is the return time of an operation that got no response.
const never = math.MaxInt64

// changedKey reports whether an operation with a known outcome changed its key.
func (op *operation) changedKey() bool {
	switch op.Kind {
	case opPut:
		return true
	case opRemove:
		return op.Before != ""
	case opSwap:
		return op.Swapped
	}
	return false
}

// history collects the operations of all clients. It is safe for concurrent use.
type history struct {
	start time.Time

	mu  sync.Mutex
	ops []operation
}

func (h *history) now() int64 { return int64(time.Since(h.start)) }

func (h *history) add(ops ...operation) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.ops = append(h.ops, ops...)
}

// applyToModel is the step function of the porcupine model for one key. The state is the key's
// value, or "" if the key does not exist. It reports whether the operation in input is legal in
// that state, and returns the next state.
func applyToModel(state, input, _ any) (bool, any) {
	value, op := state.(string), input.(operation)
	if op.Unknown {
		switch {
		case op.Kind == opRemove:
			return true, ""
		case op.Kind == opSwap && value != op.Expect:
			return true, value
		}
		return true, op.Value
	}
	if value != op.Before {
		return false, state
	}
	switch {
	case op.Kind == opPut, op.Kind == opSwap && op.Swapped:
		return op.Kind == opPut || op.Before == op.Expect, op.Value
	case op.Kind == opRemove:
		return true, ""
	case op.Kind == opSwap:
		return op.Before != op.Expect, value
	}
	return true, value
}

// resolveUnknownWrites simplifies the puts and swaps whose outcome is unknown. It drops a write
// whose value no operation has seen, which is equivalent to a write that never happened. Any other
// such write ends at the first response that shows its value. Only removals stay open, because the
// cost of the search is exponential in the number of open operations.
func resolveUnknownWrites(ops []operation) []operation {
	firstSeenAt := map[string]int64{}
	for _, op := range ops {
		if op.Unknown || op.Before == "" {
			continue
		}
		if at, ok := firstSeenAt[op.Before]; !ok || op.Return < at {
			firstSeenAt[op.Before] = op.Return
		}
	}
	var out []operation
	for _, op := range ops {
		if op.Unknown && op.Kind != opRemove {
			at, ok := firstSeenAt[op.Value]
			if !ok {
				continue
			}
			op.Return = max(at, op.Call)
		}
		out = append(out, op)
	}
	return out
}

// checkLinearizable checks with porcupine that the history of each key is linearizable. It returns
// the first result that is not Ok.
func checkLinearizable(ops []operation) porcupine.CheckResult {
	byKey := map[string][]porcupine.Operation{}
	for _, op := range resolveUnknownWrites(ops) {
		byKey[op.Key] = append(byKey[op.Key], porcupine.Operation{
			ClientId: op.Client,
			Input:    op,
			Call:     op.Call,
			Return:   op.Return,
		})
	}
	model := porcupine.Model{Init: func() any { return "" }, Step: applyToModel}
	for _, keyOps := range byKey {
		if r := porcupine.CheckOperationsTimeout(model, keyOps, 2*time.Minute); r != porcupine.Ok {
			return r
		}
	}
	return porcupine.Ok
}

// checkRevisions checks the order that the store itself claims through its revisions. Revisions
// never decrease in real time, each write has a new revision, and a key at a revision has the value
// of its last write at or below that revision. This finds violations across keys, which porcupine
// misses because it checks one key at a time.
func checkRevisions(ops []operation) error {
	byReturn, byCall := withKnownOutcome(ops), withKnownOutcome(ops)
	slices.SortFunc(byReturn, func(a, b operation) int { return cmp.Compare(a.Return, b.Return) })
	slices.SortFunc(byCall, func(a, b operation) int { return cmp.Compare(a.Call, b.Call) })
	var newest operation
	next := 0
	for _, op := range byCall {
		for ; next < len(byReturn) && byReturn[next].Return < op.Call; next++ {
			if byReturn[next].Revision > newest.Revision {
				newest = byReturn[next]
			}
		}
		if op.Revision < newest.Revision || op.Revision == newest.Revision && op.changedKey() {
			return fmt.Errorf("revision %d after revision %d had been answered:\n%+v\n%+v",
				op.Revision, newest.Revision, newest, op)
		}
	}
	return checkContents(byCall, ops)
}

// checkContents checks that each response in answers shows the last known write of its key. all is
// the whole history, including the operations whose outcome is unknown.
func checkContents(answers, all []operation) error {
	type write struct {
		rev   int64
		value string
	}
	writes := map[string][]write{}         // writes is indexed by key.
	hasUnknownRemoval := map[string]bool{} // hasUnknownRemoval is indexed by key.
	revisionOfValue := map[string]int64{}
	for _, op := range all {
		if op.Unknown {
			hasUnknownRemoval[op.Key] = hasUnknownRemoval[op.Key] || op.Kind == opRemove
			continue
		}
		if op.Mod > 0 {
			writes[op.Key] = append(writes[op.Key], write{op.Mod, op.Before})
		}
		if op.changedKey() {
			writes[op.Key] = append(writes[op.Key], write{op.Revision, op.Value})
			revisionOfValue[op.Value] = op.Revision
		}
	}
	for key := range writes {
		slices.SortFunc(writes[key], func(a, b write) int { return cmp.Compare(a.rev, b.rev) })
		for i, w := range writes[key][1:] {
			if previous := writes[key][i]; previous.rev == w.rev && previous.value != w.value {
				return fmt.Errorf("%s has two values at revision %d: %q and %q", key, w.rev, previous.value, w.value)
			}
		}
	}
	for _, op := range answers {
		at := op.Revision
		if op.changedKey() {
			at-- // Before is the value that the operation's own write replaced.
		}
		list := writes[op.Key]
		i, _ := slices.BinarySearchFunc(list, at+1, func(w write, rev int64) int { return cmp.Compare(w.rev, rev) })
		// list[i-1] is the last known write at or below the revision at.
		lastWriteLeftValue := i > 0 && list[i-1].value != ""
		switch {
		case op.Before != "" && i > 0 && list[i-1].rev != op.Mod:
			return fmt.Errorf("%+v: there was a write at %d since", op, list[i-1].rev)
		case op.Before != "" && revisionOfValue[op.Before] != 0 && revisionOfValue[op.Before] != op.Mod:
			return fmt.Errorf("%+v: that value was written at %d", op, revisionOfValue[op.Before])
		case op.Before == "" && lastWriteLeftValue && !hasUnknownRemoval[op.Key]:
			return fmt.Errorf("%+v: the key is missing, but was written at %d", op, list[i-1].rev)
		}
	}
	return nil
}

// withKnownOutcome returns a copy of ops without the operations whose outcome is unknown.
func withKnownOutcome(ops []operation) []operation {
	return slices.DeleteFunc(slices.Clone(ops), func(op operation) bool { return op.Unknown })
}

// TestChecksRejectInvalidHistories gives both checks small histories that no correct store
// produces, and requires that they reject them. Without this test, a check that accepts everything
// would look like a success.
func TestChecksRejectInvalidHistories(t *testing.T) {
	newOperation := func(
		kind operationKind, key, before string, mod int64, value string, call, ret, rev int64,
	) operation {
		return operation{
			Kind:     kind,
			Key:      key,
			Before:   before,
			Mod:      mod,
			Value:    value,
			Call:     call,
			Return:   ret,
			Revision: rev,
			Swapped:  true,
			Expect:   before,
		}
	}
	good := []operation{
		newOperation(opPut, "k", "", 0, "a", 0, 10, 2),
		newOperation(opPut, "k", "a", 2, "b", 20, 30, 3),
		newOperation(opRead, "k", "b", 3, "", 40, 50, 3),
		newOperation(opSwap, "k", "b", 3, "c", 60, 70, 4),
		newOperation(opRemove, "k", "c", 4, "", 80, 90, 5),
		newOperation(opRead, "k", "", 0, "", 100, 110, 5),
		{Kind: opPut, Key: "k", Value: "x", Call: 112, Return: never, Unknown: true},
		newOperation(opRead, "k", "x", 6, "", 120, 130, 6),
		{Kind: opPut, Key: "k", Value: "never-seen", Call: 131, Return: never, Unknown: true},
	}
	if r := checkLinearizable(good); r != porcupine.Ok {
		t.Errorf("a right history is called %s", r)
	}
	if err := checkRevisions(good); err != nil {
		t.Errorf("a right history: %v", err)
	}
	for name, change := range map[string]func([]operation) []operation{
		"stale read": func(ops []operation) []operation {
			ops[2].Before = "a"
			ops[2].Mod = 2
			ops[2].Revision = 2
			return ops
		},
		"lost write": func(ops []operation) []operation {
			ops[2].Before = "a"
			ops[2].Mod = 2
			return ops
		},
		"swap without": func(ops []operation) []operation {
			ops[3].Before = "a"
			ops[3].Expect = "a"
			ops[3].Mod = 2
			return ops
		},
		"undead": func(ops []operation) []operation {
			ops[5].Before = "c"
			ops[5].Mod = 4
			return ops
		},
		"from the future": func(ops []operation) []operation {
			ops[6].Call = 125
			ops[6].Return = never
			ops[6].Unknown = false
			ops[6].Revision = 6
			ops[7].Return = 121
			return ops
		},
	} {
		bad := change(slices.Clone(good))
		if r := checkLinearizable(bad); r != porcupine.Illegal {
			t.Errorf("%s: porcupine returned %s, want Illegal", name, r)
		}
		if err := checkRevisions(bad); err == nil {
			t.Errorf("%s: the revisions are called right", name)
		}
	}
}
