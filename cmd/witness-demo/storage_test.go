package main

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
)

func TestReadReplicaConfirmsNoCommit(t *testing.T) {
	primary := storage{rows: []int64{1, 2}}
	primary.promote("orders2")
	next := must.Get(primary.nextBatch(t.Context(), position{Length: 1, Last: 1, IsReadReplica: true}))(t)
	must.Equal(t, len(next.Rows), 1, "rows sent to the read replica")
	must.Equal(t, primary.confirmed, 0, "confirmed rows")
}

func TestCommitWaitsForTheSynchronousStandby(t *testing.T) {
	var primary, standby storage
	standby.applyBatch(batch{Rows: []int64{99}}) // It has diverged, and must not confirm row 1 by its length.
	primary.promote("pg2")
	replicate := func(ctx context.Context) error {
		end, _, _ := standby.state()
		next, err := primary.nextBatch(ctx, end)
		if err == nil {
			standby.applyBatch(next)
		}
		return err
	}

	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	done := make(chan error, 1)
	go func() { done <- primary.commit(ctx, 1) }()
	must.NoError(t, replicate(t.Context()))
	if err := <-done; !errors.Is(err, context.DeadlineExceeded) {
		t.Fatalf("a commit that the standby has not confirmed returned %v", err)
	}

	go func() {
		for replicate(t.Context()) == nil {
		}
	}()
	must.NoError(t, primary.commit(t.Context(), 2))
	must.Equal(t, standby.countMissing([]int64{1, 2}), 0, "rows that the standby lacks")
	must.Equal(t, standby.countMissing([]int64{99}), 1, "diverged rows that the standby has dropped")
	must.Equal(t, standby.commit(t.Context(), 3), errReadOnly, "a commit on the standby")
}
