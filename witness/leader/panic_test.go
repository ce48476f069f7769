package leader

import (
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
)

func TestPanickingJobIsRestartedAndFailoverContinues(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, n *memlog.Node) {
		var calls atomic.Int32
		broken := Job{
			Name:     "broken",
			Interval: time.Second,
			Reconcile: func(context.Context, witness.View, func(entry.Command)) {
				calls.Add(1)
				panic("bug")
			},
		}
		loop := &Loop{
			Node:     n,
			Executor: &fakeExecutor{result: confirmedOff},
			Jobs:     []Job{broken},
			Log:      slog.New(slog.DiscardHandler),
		}
		memlog.Go(t, loop.Run)
		n.ExpireLease(t, 1)
		time.Sleep(10 * time.Second)
		if calls.Load() < 2 || n.DemoCluster().Primary != "" {
			t.Errorf("the job ran %d times, and the primary is %q", calls.Load(), n.DemoCluster().Primary)
		}
	})
}

// panickingExecutor panics until it is repaired.
type panickingExecutor struct{ repaired atomic.Bool }

func (e *panickingExecutor) Execute(
	context.Context, *witness.State, *cluster.Action, func() error,
) cluster.ActionResult {
	if !e.repaired.Load() {
		panic("bug")
	}
	return confirmedOff
}

func TestPanicDuringFencingConfirmsNothing(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, n *memlog.Node) {
		executor := new(panickingExecutor)
		startLoop(t, n, executor)
		n.ExpireLease(t, 1)
		time.Sleep(10 * time.Second)
		if n.DemoCluster().Primary != "pg1" {
			t.Fatal("the primary was released although fencing had crashed")
		}
		executor.repaired.Store(true)
		time.Sleep(2 * time.Minute)
		if n.DemoCluster().Primary != "" {
			t.Error("fencing was not retried")
		}
	})
}

// brokenPolicy panics when the freezes and rules of a request are looked up.
type brokenPolicy struct{ cluster.Policy }

func (brokenPolicy) Refusals(host.Presence, *cluster.Request) []health.Finding { panic("bug") }

func TestPanicInOneDecisionDoesNotStopTheOthers(t *testing.T) {
	n := memlog.New()
	n.SetUpPatroni(t, "")
	request := cluster.Request{Kind: cluster.RequestSwitchover, Cluster: "demo", By: "anna", Reason: "test"}
	n.ExpireLease(t, 1)
	n.Must(t, cluster.RequestCmd{Request: request})
	view := n.View()
	view.State.Registry.Policy = brokenPolicy{view.State.Registry.Policy}

	recovered := 0
	plans := witness.DecideBatch(view, maxDecisionsPerRound, func(part func()) {
		if panics.Catch(part) != nil {
			recovered++
		}
	})
	if recovered != 1 || len(plans) != 1 || plans[0].Actions[0].Kind != cluster.ActionFenceOff {
		t.Errorf("%d panics, and the plans %+v; want one panic and the power-off of the primary", recovered, plans)
	}
}
