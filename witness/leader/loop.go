package leader

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
)

// Executor does one action on real devices and says how it ended. It returns
// within the deadline of ctx; what it could not prove is witness.Unknown. Unless begin
// is nil, it gives no command to a device before that has returned nil; it may call it more than once, and at the same time.
type Executor interface {
	Execute(ctx context.Context, s *witness.State, a *cluster.Action, begin func() error) cluster.ActionResult
}

// Job is something that a leader sees to beside failovers. Each row has a goroutine of its own, so
// one that is slow, or waits for the network, delays neither a failover nor another row.
type Job struct {
	Name           string        // for the journal
	Interval       time.Duration // from the end of one look to the next
	RunOnChange    bool          // look after each change of the state as well
	RunOnFollowers bool          // look on all witnesses: it has to remember what it will need as a leader
	// Reconcile is never run twice at a time. propose returns when the fate of the command is known; one that
	// was not taken is for a later look to make again.
	Reconcile func(ctx context.Context, v witness.View, propose func(entry.Command))
	// Wait returns when what Look has left running has ended; may be nil.
	Wait func()
}

// Loop decides and executes. The fields are set before Run.
type Loop struct {
	Node     witness.Node
	Executor Executor
	Jobs     []Job // beside those of witness.Jobs, which are always there
	Log      *slog.Logger

	core Core
	done chan string // actions that have ended
	wg   panics.Jobs
}

const (
	idleTick   = 250 * time.Millisecond // between two looks of a leader that waits for nothing
	proposeMax = 5 * time.Second
	retryPause = 300 * time.Millisecond
)

// Run loops until ctx ends, and returns after every row and every action it started ended.
func (l *Loop) Run(ctx context.Context) error {
	l.core = Core{Name: l.Node.Name(), SinceRenewal: l.Node.SinceRenewal, LastRenewal: l.Node.LastRenewal}
	l.core.Isolate = func(part func()) { _ = panics.Catch(part) }
	l.done = make(chan string, maxActions+maxOrdered)
	defer l.wg.Wait()
	for _, row := range append(duties(), l.Jobs...) {
		l.wg.Go(func() {
			if row.Wait != nil {
				defer row.Wait()
			}
			panics.Loop(ctx, func() { l.keep(ctx, row) })
		})
	}
	return panics.Restart(ctx, func() error {
		for ctx.Err() == nil {
			changed := l.Node.Changed()
			wait := 10 * time.Second
			if l.Node.IsLeader() {
				wait = idleTick
				if l.Node.State().HasPendingWork() {
					wait = tick
				}
				l.decide(ctx)
			}
			l.start(ctx)
			select {
			case <-ctx.Done():
			case <-changed:
			case <-time.After(wait):
			case id := <-l.done:
				l.core.ReleaseAction(id)
			}
			for len(l.done) > 0 {
				l.core.ReleaseAction(<-l.done)
			}
		}
		return nil
	})
}

// decide proposes until there is nothing more to decide.
func (l *Loop) decide(ctx context.Context) {
	for r := l.core.NextRound(l.Node.View(), Round{}); len(r.Commands) > 0; r = l.core.NextRound(l.Node.View(), r) {
		var all panics.Group
		var taken atomic.Bool
		for _, cmd := range r.Commands {
			all.Go(func() {
				if l.propose(ctx, "clusters", cmd) {
					taken.Store(true)
				}
			})
		}
		all.Wait()
		r.Accepted = taken.Load()
		l.start(ctx)
	}
}

// propose commits a command if this witness leads, and says whether the log has taken it.
func (l *Loop) propose(ctx context.Context, about string, cmd entry.Command) bool {
	pctx, cancel := context.WithTimeout(ctx, proposeMax)
	defer cancel()
	_, err := l.Node.ProposeLocal(pctx, cmd)
	if err != nil && ctx.Err() == nil && entry.ErrorCode(err) != entry.CodeConflict && !errors.Is(err, entry.ErrNoQuorum) {
		if plan, ok := cmd.(cluster.DecisionCmd); ok {
			about = plan.Decision.Cluster + " " + plan.Decision.Rule
		}
		l.Log.Warn("cannot commit a command to the Raft log; will retry if it is still needed", "about", about,
			"command", witness.CommandName(cmd), "err", err)
	}
	return err == nil
}

// duties returns a row for each of [witness.Jobs].
func duties() (rows []Job) {
	for _, d := range witness.Jobs() {
		rows = append(rows, Job{Name: d.Name, Interval: d.Interval, RunOnChange: d.RunOnChange, Reconcile: func(_ context.Context, v witness.View, propose func(entry.Command)) {
			for _, cmd := range d.DueCommands(v) {
				propose(cmd)
			}
		}})
	}
	return rows
}

// keep gives a row its turns until ctx ends.
func (l *Loop) keep(ctx context.Context, row Job) {
	for ctx.Err() == nil {
		var changed <-chan struct{}
		if row.RunOnChange {
			changed = l.Node.Changed()
		}
		wait := max(row.Interval, time.Second)
		if row.RunOnFollowers || l.Node.IsLeader() {
			wait = row.Interval
			row.Reconcile(ctx, l.Node.View(), func(cmd entry.Command) { l.propose(ctx, row.Name, cmd) })
		}
		select {
		case <-ctx.Done():
		case <-changed:
		case <-time.After(wait):
		}
	}
}

// start executes the pending actions that are this witness's own.
func (l *Loop) start(ctx context.Context) {
	for _, a := range l.core.ClaimActions(l.Node.State(), l.Node.IsLeader()) {
		l.wg.Go(func() {
			executed := false
			_ = panics.Catch(func() { executed = l.execute(ctx, a) })
			if !executed {
				retry.Sleep(ctx, retryPause) // or a leader without a quorum would ask without end
			}
			l.done <- a.ID
		})
	}
}

// execute does an action if this witness may, and says whether it could.
func (l *Loop) execute(ctx context.Context, a *cluster.Action) bool {
	limit := actionMax
	// An order with a deadline is ended by that, or gets its proof: to stop in between would leave its author in doubt, and a rebooted host off.
	if r := l.Node.State().Request(a.Request); a.Timeout > 0 && (r == nil || r.Deadline == 0) {
		limit = min(limit, a.Timeout)
	}
	actx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	err := l.entitled(actx, a)
	if err == nil && a.Kind == cluster.ActionFenceOn {
		began := time.Now()
		var left time.Duration
		if left, err = l.left(actx, a); err == nil && left <= 0 {
			return false // it is somebody else's by now, or will be
		}
		actx, cancel = context.WithDeadline(actx, began.Add(left))
		defer cancel()
	}
	if err != nil {
		l.Log.Warn("cannot start the power action", "action", a.ID, "kind", a.Kind, "host", a.Host, "err", err)
		return false
	}
	s := l.Node.State()
	if execute, instead := l.core.AdmitAction(s, a); !execute {
		if instead != nil {
			if r := s.Request(a.Request); r != nil && r.Started { // whoever told the device may be back too, and knows more
				retry.Sleep(ctx, proposeMax)
			}
			l.report(ctx, *instead)
		}
		return true
	}
	l.Log.Info("starting a power action", "action", a.ID, "kind", a.Kind, "host", a.Host, "cluster", a.Cluster)
	l.wg.Go(func() { l.stopWhenOver(actx, a.ID, cancel) })
	var begin func() error
	revocable := s.Action(a.ID).Cancelable
	if revocable || a.Request == 0 {
		begin = sync.OnceValue(func() error {
			if revocable {
				err = l.begin(actx, a)
			} else if execute, _ := l.core.AdmitAction(l.Node.State(), a); !execute {
				// A device can take seconds to answer, and the host may have stepped down since.
				err = errors.New("the action is no longer needed")
			}
			if err != nil {
				cancel()
			}
			return err
		})
	}
	var f cluster.ActionResult
	if failure := panics.Catch(func() { f = l.Executor.Execute(actx, s, a, begin) }); failure != nil {
		// The device may or may not have received the command.
		f = cluster.ActionResult{Outcome: cluster.OutcomeUnknown, Reason: failure.Error()}
	}
	if err != nil { // no outcome: it was taken back, or is begun anew when there is a majority
		l.Log.Info("the power action stopped before any command was sent to a device", "action", a.ID, "kind", a.Kind,
			"host", a.Host, "err", err)
		return false
	}
	f.Action, f.Executor = a.ID, l.Node.Name()
	l.report(ctx, f)
	return true
}

// stopWhenOver takes this witness off the devices when an action has its outcome from somebody else, such as the leader before.
// A power-on may follow at once, and a power-off that went on would undo it.
func (l *Loop) stopWhenOver(ctx context.Context, id string, stop func()) {
	defer stop()
	for changed := l.Node.Changed(); IsPending(l.Node.State(), id); changed = l.Node.Changed() {
		select {
		case <-ctx.Done():
			return
		case <-changed:
		}
	}
}

// begin commits that a device is told now.
func (l *Loop) begin(ctx context.Context, a *cluster.Action) error {
	asked := time.Now()
	ctx, cancel := context.WithTimeout(ctx, proposeMax)
	defer cancel()
	_, err := l.Node.Propose(ctx, cluster.StartAction{Action: a.ID})
	if err == nil && time.Since(asked) > proposeMax { // this process was stopped: the answer says nothing about now
		return context.DeadlineExceeded
	}
	return err
}

// left returns how much of the time for a power-on is left. It is not begun, and
// does not last, beyond that: another executor may have done it by then, and
// somebody may have powered the host off again. How old the action is only
// cluster time can tell, of an entry that is made now: this witness may have
// been restarted, or cut off.
func (l *Loop) left(ctx context.Context, a *cluster.Action) (time.Duration, error) {
	left := func() time.Duration { return actionMax - l.Node.State().Now.Sub(a.PlannedAt) }
	if left() <= 0 {
		return 0, nil
	}
	pctx, cancel := context.WithTimeout(ctx, proposeMax)
	defer cancel()
	if _, err := l.Node.Propose(pctx, entry.Noop{}); err != nil {
		return 0, err
	}
	err := l.entitled(ctx, a)
	return left(), err
}

// entitled confirms that this witness may touch a device now.
func (l *Loop) entitled(ctx context.Context, a *cluster.Action) error {
	if a.Executor == "" {
		return l.Node.VerifyLeader(ctx)
	}
	return l.Node.Barrier(ctx)
}

// report commits an outcome. It asks again while the action is pending: the
// entry is idempotent, since only a pending action takes an outcome.
func (l *Loop) report(ctx context.Context, f cluster.ActionResult) {
	for ctx.Err() == nil {
		pctx, cancel := context.WithTimeout(ctx, proposeMax)
		_, err := l.Node.Propose(pctx, f)
		cancel()
		if err == nil || entry.ErrorCode(err) == entry.CodeConflict {
			return
		}
		l.Log.Warn("cannot record the result of a power action; retrying", "action", f.Action, "outcome", f.Outcome, "err", err)
		retry.Sleep(ctx, tick)
		if !IsPending(l.Node.State(), f.Action) {
			return
		}
	}
}
