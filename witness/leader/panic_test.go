package leader

import (
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"quorate/test/lab/memlog"
	"quorate/witness"
	"quorate/witness/cluster"
	"quorate/witness/entry"
)

func TestPanickingJobIsRestartedAndFailoverContinues(t *testing.T) {
	memlog.InBubble(t, func(t *testing.T, n *memlog.Node) {
		var calls atomic.Int32
		broken := Row{Name: "broken", Every: time.Second, Look: func(context.Context, witness.View, func(entry.Command)) {
			calls.Add(1)
			panic("bug")
		}}
		loop := &Loop{Node: n, Executor: &fakeExecutor{answer: proven}, Rows: []Row{broken}, Log: slog.New(slog.DiscardHandler)}
		memlog.Go(t, loop.Run)
		n.Expire(t, 1)
		time.Sleep(10 * time.Second)
		if calls.Load() < 2 || n.Demo().Holder != "" {
			t.Errorf("the job ran %d times, and the primary is %q", calls.Load(), n.Demo().Holder)
		}
	})
}

// panickingExecutor panics until it is repaired.
type panickingExecutor struct{ repaired atomic.Bool }

func (e *panickingExecutor) Execute(context.Context, *witness.State, *cluster.Action, func() error) cluster.Finished {
	if !e.repaired.Load() {
		panic("bug")
	}
	return proven
}

func TestPanicDuringFencingConfirmsNothing(t *testing.T) {
	memlog.InBubble(t, func(t *testing.T, n *memlog.Node) {
		executor := new(panickingExecutor)
		run(t, n, executor)
		n.Expire(t, 1)
		time.Sleep(10 * time.Second)
		if n.Demo().Holder != "pg1" {
			t.Fatal("the primary was released although fencing had crashed")
		}
		executor.repaired.Store(true)
		time.Sleep(2 * time.Minute)
		if n.Demo().Holder != "" {
			t.Error("fencing was not retried")
		}
	})
}
