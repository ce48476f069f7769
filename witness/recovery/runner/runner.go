package runner

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/recovery"
)

// Runner is that of one witness. The public fields are set before the first look.
type Runner struct {
	Env
	Drivers map[string]Opener
	// DecryptSettings returns settings with their secrets in clear.
	DecryptSettings func(place string, settings map[string]string) (map[string]string, error)
	// Secondaries are the DNS servers that this witness notifies of changes, as IP:PORT.
	Secondaries []string

	config  *witness.Config // that the endpoints are of
	seen    *witness.State  // up to which all moves are followed
	working map[step]context.CancelFunc
	leadsTo map[step]string // of each of these, when it was started
	rescued map[step]bool
	wg      panics.Jobs

	mu        sync.Mutex
	endpoints map[string]*endpoint
	aborts    map[uint64]abort // that were given here and are not in the log yet
}

type step struct {
	execution uint64
	id        string
}

// ReconcileInterval is the time between two looks when nothing changes.
const ReconcileInterval = 250 * time.Millisecond

const (
	margin     = 500 * time.Millisecond // by which a driver ends before its step, so that its own words are the outcome
	proposeMax = 5 * time.Second
)

// View returns what executions are composed from, now.
func (r *Runner) View(v witness.View) recovery.View {
	view := v.Recovery(time.Now())
	view.StandbyLags = r.StandbyLags
	view.IsReadOnly = r.isReadOnly
	view.HasSecondaries = len(r.Secondaries) > 0
	return view
}

// Reconcile is a row of the leader's loop, for followers too.
func (r *Runner) Reconcile(ctx context.Context, v witness.View, propose func(entry.Command)) {
	r.open(ctx, v.State)
	leads, view := r.Node.IsLeader(), r.View(v)
	aborting := r.carryAborts(ctx, v.State)
	r.work(ctx, view, leads && !aborting)
	if !leads {
		r.seen = nil
		r.rescue(ctx, v)
		return
	}
	if aborting { // nothing is begun before that is in the log
		return
	}
	var all panics.Group
	for _, cmd := range append(view.DueCommands(), r.aftermaths(view, v.State)...) {
		all.Go(func() { propose(cmd) })
	}
	all.Wait()
}

// RunChecks has endpoints do the checks of a dry run, side by side.
func (r *Runner) RunChecks(ctx context.Context, checks []recovery.StepInput) []recovery.Outcome {
	var all panics.Group
	out := make([]recovery.Outcome, len(checks))
	for i, w := range checks {
		all.Go(func() { out[i] = r.do(ctx, w) })
	}
	all.Wait()
	return out
}

// Wait returns when all that Look has left running has ended.
func (r *Runner) Wait() { r.wg.Wait() }

// aftermaths looks at the clusters that have changed since a look that found nothing.
func (r *Runner) aftermaths(view recovery.View, s *witness.State) (out []entry.Command) {
	if len(s.Config.Endpoints) == 0 {
		return nil
	}
	if r.seen == nil {
		r.seen = witness.New()
	}
	names := slices.Collect(s.ChangedClusters(r.seen))
	for id, e := range s.Executions() { // one that is cut short leaves its move to be followed
		if e != r.seen.Execution(id) {
			names = append(names, e.Clusters()...)
		}
	}
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		if cmd, ok := view.PostFailoverCommand(name); ok {
			out = append(out, cmd)
		}
	}
	if len(out) == 0 {
		r.seen = s
	}
	return out
}

// work stops what is over or another leader's, and starts the running steps that speak to an endpoint.
func (r *Runner) work(ctx context.Context, view recovery.View, leads bool) {
	for at, stop := range r.working {
		if !leads || !running(view.State, at) || r.leadsTo[at] != leadsTo(view, at) {
			stop()
			delete(r.working, at)
			delete(r.leadsTo, at)
		}
	}
	for _, e := range view.State.OpenExecutions() {
		for _, s := range e.Steps {
			at := step{e.ID, s.ID}
			needsDriver := s.State == recovery.Running && (s.Endpoint != "" || view.ChecksSecondaries(s))
			if !leads || !needsDriver || r.working[at] != nil {
				continue
			}
			if r.working == nil {
				r.working, r.leadsTo = map[step]context.CancelFunc{}, map[step]string{}
			}
			wctx, stop := context.WithCancel(ctx)
			r.working[at], r.leadsTo[at] = stop, leadsTo(view, at)
			r.wg.Loop(wctx, func() { r.takeBack(ctx, r.execute(wctx, at)) })
		}
	}
}

// leadsTo returns the holder to which a running end of a drain leads clients; "" for other steps. With another one it is begun anew,
// or it would go on closing the sessions of the new primary.
func leadsTo(view recovery.View, at step) string {
	e := view.State.Execution(at.execution)
	if s := e.Step(at.id); s.Kind == recovery.StepDrain && s.Action == recovery.DrainEnd {
		return view.State.StepInput(e, s, 0).Primary.Member
	}
	return ""
}

func running(b *recovery.State, at step) bool {
	e := b.Execution(at.execution)
	return e != nil && e.Step(at.id) != nil && e.Step(at.id).State == recovery.Running
}

// execute does one step as a leader that has proven to be one, and commits its outcome. It returns what the driver was given, if anything.
func (r *Runner) execute(ctx context.Context, at step) (w recovery.StepInput) {
	if !retry(ctx, r.Node.VerifyLeader) {
		return w
	}
	view := r.View(r.Node.View())
	if !running(view.State, at) {
		return w
	}
	e := view.State.Execution(at.execution)
	w = view.State.StepInput(e, e.Step(at.id), view.Elapsed)
	dctx, cancel := context.WithTimeout(ctx, w.Remaining-min(margin, w.Remaining/10))
	defer cancel()
	end := recovery.EndStep{Execution: at.execution, Step: at.id, Outcome: r.do(dctx, w)}
	retry(ctx, func(ctx context.Context) error { // only the first one counts; once it is there, ctx ends
		_, err := r.Node.ProposeLocal(ctx, end)
		return err
	})
	return w
}

// retry says whether f has succeeded before ctx ended.
func retry(ctx context.Context, f func(context.Context) error) bool {
	for ctx.Err() == nil {
		fctx, cancel := context.WithTimeout(ctx, proposeMax)
		err := f(fctx)
		if cancel(); err == nil {
			return true
		}
		select {
		case <-ctx.Done():
		case <-time.After(ReconcileInterval):
		}
	}
	return false
}
