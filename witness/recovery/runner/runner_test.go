package runner

import (
	"context"
	"log/slog"
	"math"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/recovery"
	"github.com/quorate/quorate/witness/service/availability"
)

// startBlockedPlan starts a plan that drains clients and then calls a hook, which hangs on w1. It
// returns the execution's ID, the runners of w1 and w2, and a function that waits and then lists
// which witness has run which step.
func startBlockedPlan(t *testing.T, n *memlog.Node) (id uint64, runners map[string]*Runner, calls func() string) {
	cfg := *n.State().Config
	cfg.Endpoints = []recovery.EndpointSpec{
		{Name: "pool", Driver: recovery.DriverPgBouncer, Cluster: "demo"},
		{Name: "web", Driver: recovery.DriverWebhook},
	}
	cfg.Plans = []recovery.PlanSpec{{Name: "p", Clusters: []string{"demo"}, Steps: []recovery.StepSpec{
		{ID: "hold", Kind: recovery.StepDrain, Cluster: "demo", Endpoint: "pool", Action: recovery.DrainBegin},
		{ID: "call", Kind: recovery.StepHook, Endpoint: "web"},
		{ID: "free", Kind: recovery.StepDrain, Cluster: "demo", Endpoint: "pool", Action: recovery.DrainEnd},
	}}}
	n.Must(t, witness.Configure{Config: cfg})
	var mu sync.Mutex
	var lines []string
	runners = map[string]*Runner{}
	for _, name := range []string{"w1", "w2"} {
		node := n.Witness(name)
		open := func(Env, *recovery.EndpointSpec, map[string]string) (recovery.Driver, error) {
			return driverFunc(func(ctx context.Context, w recovery.StepInput) {
				mu.Lock()
				lines = append(lines, strings.TrimSpace(name+" "+w.Step.ID+" "+w.Step.Action))
				mu.Unlock()
				if name == "w1" && w.Step.ID == "call" {
					<-ctx.Done()
				}
			}), nil
		}
		r := &Runner{
			Env:     Env{Node: node, Log: slog.New(slog.DiscardHandler)},
			Drivers: map[string]Opener{recovery.DriverPgBouncer: open, recovery.DriverWebhook: open},
			DecryptSettings: func(_ string, settings map[string]string) (map[string]string, error) {
				return settings, nil
			},
		}
		runners[name] = r
		memlog.Go(t, func(ctx context.Context) error {
			for ; ctx.Err() == nil; time.Sleep(ReconcileInterval) {
				v := node.View()
				if leader, _ := node.Leader(); leader == "" {
					v.NoQuorumFor = 1
				}
				r.Reconcile(ctx, v, func(cmd entry.Command) { _, _ = node.ProposeLocal(ctx, cmd) })
			}
			r.Wait()
			return nil
		})
	}
	e, _ := runners["w1"].View(n.View()).BuildExecution(recovery.StartRequest{
		Plan: "p",
		Who:  entry.Attribution{By: "anna", Reason: "test"},
	})
	id = must.Get(n.Apply(recovery.StartCommand{Execution: *e}))(t).ID
	return id, runners, func() string {
		time.Sleep(3 * time.Second)
		synctest.Wait()
		mu.Lock()
		defer mu.Unlock()
		return strings.Join(lines, ", ")
	}
}

func TestANewLeaderResumesTheExecution(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, n *memlog.Node) {
		id, _, calls := startBlockedPlan(t, n)
		calls()
		n.SetLeader("w2")
		must.Equal(t, calls(), "w1 hold begin, w1 call, w2 call, w2 free end")
		must.Equal(t, n.State().Execution(id).State, recovery.Completed)
	})
}

func TestAnAbortWithoutALeader(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, n *memlog.Node) {
		id, runners, calls := startBlockedPlan(t, n)
		calls()
		n.SetLeader("")
		must.Equal(t, calls(), "w1 hold begin, w1 call")
		runners["w2"].QueueAbort(recovery.Abort{Execution: id, By: "bob", Reason: "test"}, entry.Attribution{})
		must.Equal(t, calls(), "w1 hold begin, w1 call, w2 hold end")
		n.SetLeader("w2")
		must.Contain(t, calls(), "w2 hold end, w2 undo")
		must.Equal(t, n.State().Execution(id).State, recovery.Aborted)
	})
}

// A witness that replays its log has had no quorum for a long time, and passes through old states
// in which a drain was open.
func TestDrainInOutdatedStateIsNotEndedAtOnce(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, n *memlog.Node) {
		_, runners, calls := startBlockedPlan(t, n)
		before := calls()
		restarted := &Runner{
			Env:             Env{Node: n.Witness("w3"), Log: slog.New(slog.DiscardHandler)},
			Drivers:         runners["w2"].Drivers,
			DecryptSettings: runners["w2"].DecryptSettings,
		}
		ctx, cancel := context.WithCancel(t.Context())
		defer restarted.Wait()
		defer cancel()
		outdated := n.View()
		outdated.NoQuorumFor = math.MaxInt64
		restarted.Reconcile(ctx, outdated, nil)
		must.Equal(t, calls(), before)

		// If the witness gets no newer state, clients may really be blocked.
		time.Sleep(leaderWaitTimeout)
		for range 2 {
			restarted.Reconcile(ctx, outdated, nil)
		}
		must.Equal(t, calls(), before+", w2 hold end")
	})
}

// backgroundDriver is a driver that runs in the background, like that of PgBouncer.
type backgroundDriver struct {
	driverFunc
	isStarted atomic.Bool
}

func (d *backgroundDriver) Run(context.Context) { d.isStarted.Store(true) }

// syntheticDriver is a driver with a synthetic client.
type syntheticDriver struct{ backgroundDriver }

func (*syntheticDriver) Timeline() (none availability.Timeline) { return none }

// Until a witness has caught up after its start, its state can name a former primary.
func TestSyntheticClientsStartOnlyAfterTheFirstQuorum(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, n *memlog.Node) {
		cfg := *n.State().Config
		cfg.Endpoints = []recovery.EndpointSpec{
			{Name: "client", Driver: recovery.DriverWebhook}, {Name: "pooler", Driver: recovery.DriverWebhook},
		}
		n.Must(t, witness.Configure{Config: cfg})
		client, pooler := &syntheticDriver{}, &backgroundDriver{}
		open := func(_ Env, spec *recovery.EndpointSpec, _ map[string]string) (recovery.Driver, error) {
			return map[string]recovery.Driver{"client": client, "pooler": pooler}[spec.Name], nil
		}
		r := &Runner{
			Env:             Env{Node: n.Witness("w2"), Log: slog.New(slog.DiscardHandler)},
			Drivers:         map[string]Opener{recovery.DriverWebhook: open},
			DecryptSettings: func(string, map[string]string) (map[string]string, error) { return nil, nil },
		}
		ctx, cancel := context.WithCancel(t.Context())
		defer r.Wait()
		defer cancel()
		view := n.View()
		for _, view.NoQuorumFor = range []time.Duration{math.MaxInt64, 0} {
			r.Reconcile(ctx, view, nil)
			synctest.Wait()
			must.Equal(t, client.isStarted.Load(), view.NoQuorumFor == 0)
			must.Equal(t, pooler.isStarted.Load(), true)
		}
	})
}
