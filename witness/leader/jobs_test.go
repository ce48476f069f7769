package leader

import (
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/entry"
)

func TestJobSleepsWhileItIsNotNeeded(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, n *memlog.Node) {
		var runs atomic.Int32
		job := Job{
			Interval:    time.Second,
			RunOnChange: true,
			IsUnused:    func(s *witness.State) bool { return s.KV.Get("/used") == nil },
			Reconcile:   func(context.Context, witness.View, func(entry.Command)) { runs.Add(1) },
		}
		loop := &Loop{Node: n, Executor: &fakeExecutor{}, Jobs: []Job{job}, Log: slog.New(slog.DiscardHandler)}
		memlog.Go(t, loop.Run)
		isRunning := func() bool {
			time.Sleep(2 * time.Second)
			before := runs.Load()
			n.Must(t, entry.Noop{})
			time.Sleep(5 * time.Second)
			return runs.Load() > before
		}
		must.Equal(t, isRunning(), false, "unused")
		n.Must(t, memlog.PutTxn("/used", "yes", 0))
		must.Equal(t, isRunning(), true, "used")
		n.SetLeader("w2")
		must.Equal(t, isRunning(), false, "follower")
		n.SetLeader(n.Name())
		must.Equal(t, isRunning(), true, "leader again")
	})
}
