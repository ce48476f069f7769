package runner

import (
	"context"
	"log/slog"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/recovery"
)

type driverFunc func(context.Context, recovery.StepInput)

func (f driverFunc) RunStep(ctx context.Context, w recovery.StepInput) recovery.Outcome {
	f(ctx, w)
	return recovery.Outcome{OK: true}
}

// A leader is paused while it begins a drain, and another leader advances the plan by 0 to 3
// commands. The first leader must end the drain if the plan has already started to end it.
func TestALateDrainIsEnded(t *testing.T) {
	for steps, want := range []string{"begin pg1", "begin pg1", "begin pg1, end ", "begin pg1, end "} {
		l := memlog.NewBootstrapped(t)
		l.SetUpPatroni(t, "off")
		cfg := l.Config()
		cfg.Endpoints = []recovery.EndpointSpec{{Name: "pool", Driver: recovery.DriverPgBouncer, Cluster: "demo"}}
		cfg.Plans = []recovery.PlanSpec{{Name: "p", Clusters: []string{"demo"}, Steps: []recovery.StepSpec{
			{ID: "hold", Kind: recovery.StepDrain, Cluster: "demo", Endpoint: "pool", Action: recovery.DrainBegin},
			{ID: "free", Kind: recovery.StepDrain, Cluster: "demo", Endpoint: "pool", Action: recovery.DrainEnd},
		}}}
		l.MustApply(witness.Configure{Config: cfg})
		r := &Runner{Env: Env{Node: l.Node, Log: slog.New(slog.DiscardHandler)}}
		e, refusal := r.View(l.View()).BuildExecution(recovery.StartRequest{
			Plan: "p",
			Who:  entry.Attribution{By: "anna", Reason: "test"},
		})
		if refusal != nil {
			t.Fatal(refusal)
		}
		l.MustApply(recovery.StartCommand{Execution: *e})
		id, done := l.State().Index, recovery.Outcome{OK: true}
		l.MustApply(r.View(l.View()).DueCommands()...)

		var calls []string
		r.endpoints = map[string]*endpoint{
			"pool": {
				drainLock: make(chan struct{}, 1),
				driver: driverFunc(func(_ context.Context, w recovery.StepInput) {
					calls = append(calls, w.Step.Action+" "+w.Primary.Member)
					if len(calls) == 1 {
						for _, cmd := range []entry.Command{
							recovery.EndStep{Execution: id, Step: "hold", Outcome: done},
							recovery.StartStep{Execution: id, Step: "free", Epoch: w.Epoch},
							recovery.EndStep{Execution: id, Step: "free", Outcome: done},
						}[:steps] {
							must.Get(l.Apply(cmd))(t)
						}
						r.runningSteps[stepKey{id, "hold"}]() // Cancel the step, as the next Reconcile would.
					}
				}),
			},
		}
		r.syncRunningSteps(t.Context(), r.View(l.View()), true)
		r.Wait()
		must.Equal(t, strings.Join(calls, ", "), want)
	}
}
