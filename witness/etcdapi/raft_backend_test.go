package etcdapi

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
)

// slowLog is a Raft log that calls a function before it commits each entry.
type slowLog struct {
	Node
	log     *memlog.Node
	entries int
	before  func(entry int)
}

func (l *slowLog) State() *witness.State    { return l.log.State() }
func (l *slowLog) Changed() <-chan struct{} { return l.log.Changed() }

func (l *slowLog) Propose(_ context.Context, cmd entry.Command) (witness.Result, error) {
	l.entries++
	l.before(l.entries)
	return l.log.Apply(cmd)
}

func TestReleaseOfLeaderKey(t *testing.T) {
	for name, c := range map[string]struct {
		slowEntry, closedAtEntry int
		waited                   bool
		deleted, renewable       bool
	}{
		"prompt":                          {deleted: true, renewable: true},
		"the announcement commits late":   {slowEntry: 1},
		"the client has given up":         {closedAtEntry: 1},
		"the witness had no leader":       {waited: true},
		"the delete commits late":         {slowEntry: 2, deleted: true},
		"the client misses only the last": {closedAtEntry: 2, deleted: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, closeConnection := context.WithCancel(t.Context())
				defer closeConnection()
				if c.waited {
					ctx = context.WithValue(ctx, maybeDelayedKey{}, true)
				}
				log := &slowLog{log: memlog.New(), before: func(entry int) {
					switch entry {
					case c.slowEntry:
						time.Sleep(2 * cluster.ReleaseTimeout)
					case c.closedAtEntry:
						closeConnection()
					}
				}}
				log.log.SetUpPatroni(t, "")
				_, err := (&RaftBackend{Node: log}).Txn(ctx, memlog.ReleaseLeaderKeyTxn("pg1"))
				if c.deleted != (err == nil) || err != nil && !errors.Is(err, ErrNoLeader) {
					t.Errorf("unexpected result: %v", err)
				}
				if deleted := log.log.DemoCluster().Primary == ""; deleted != c.deleted {
					t.Errorf("the key is deleted: %t, want %t", deleted, c.deleted)
				}
				if renewable := !log.State().IsReleasing(1); renewable != c.renewable {
					t.Errorf("the lease is renewable: %t, want %t", renewable, c.renewable)
				}
			})
		})
	}
}

type leaderBackend struct {
	Backend
	hasLeader atomic.Bool
}

func (b *leaderBackend) Status() Status { return Status{HasLeader: b.hasLeader.Load()} }

// A JSON request waits for a leader before it reaches the handler that checks its age. Requests
// must therefore count as possibly delayed for some time after an election or a pause.
func TestRequestsAfterAnElectionOrAPauseMayBeOld(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backend := new(leaderBackend)
		watch := newLeaderMonitor(backend)
		must.Run(t, watch.run)
		time.Sleep(time.Second)
		backend.hasLeader.Store(true)
		time.Sleep(2 * leaderPoll)
		must.Equal(t, watch.mayHaveDelayedRequests(time.Now()), true, "just after an election")

		time.Sleep(2 * cluster.ReleaseTimeout)
		must.Equal(t, watch.mayHaveDelayedRequests(time.Now()), false, "with a stable leader")

		resumed := time.Now().Add(2 * pauseGap)
		must.Equal(t, watch.mayHaveDelayedRequests(resumed), true, "before the first poll after a pause")
		watch.recordPoll(resumed, true)
		must.Equal(t, watch.mayHaveDelayedRequests(resumed), true, "after the first poll after a pause")
	})
}
