package consensus

import (
	"errors"
	"fmt"
	"reflect"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// raftFields points to the unexported fields of a hashicorp/raft node (v1.7.3) that this package
// has to change. Each field is accessed in the same way as in the library.
type raftFields struct {
	config             *atomic.Value // config holds a raft.Config.
	lastContact        *time.Time
	lastContactLock    *sync.RWMutex
	transferInProgress *int32
}

// findRaftFields fails if another version of hashicorp/raft has different fields, and so does every
// test that starts a node.
func findRaftFields(r *raft.Raft) (*raftFields, error) {
	var f raftFields
	if err := errors.Join(
		findField(&f.config, r, "conf"),
		findField(&f.lastContact, r, "lastContact"),
		findField(&f.lastContactLock, r, "lastContactLock"),
		findField(&f.transferInProgress, r, "leaderState", "leadershipTransferInProgress"),
	); err != nil {
		return nil, fmt.Errorf("this witness was built with an unsupported version of hashicorp/raft: %w", err)
	}
	return &f, nil
}

// findField sets *pointer to the address of a nested field of r.
func findField[T any](pointer **T, r *raft.Raft, path ...string) error {
	field := reflect.ValueOf(r).Elem()
	for _, name := range path {
		if field.Kind() != reflect.Struct {
			return fmt.Errorf("the field %s is missing", name)
		}
		field = field.FieldByName(name)
	}
	if want := reflect.TypeFor[T](); !field.IsValid() || field.Type() != want {
		return fmt.Errorf("there is no field %s of type %s", path[len(path)-1], want)
	}
	*pointer = (*T)(field.Addr().UnsafePointer())
	return nil
}

// recordLeaderContact keeps a follower from starting an election for another heartbeat timeout.
func (f *raftFields) recordLeaderContact() {
	f.lastContactLock.Lock()
	defer f.lastContactLock.Unlock()
	*f.lastContact = time.Now()
}

// forgetEarlierTransfer must be called when this node has won an election. A leadership transfer
// that was interrupted in an earlier term can stay marked as in progress. Raft would then reject all
// writes until the process restarts (hashicorp/raft issue 696).
func (f *raftFields) forgetEarlierTransfer() { atomic.StoreInt32(f.transferInProgress, 0) }
