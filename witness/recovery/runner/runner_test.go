package runner

import (
	"context"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/recovery"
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
