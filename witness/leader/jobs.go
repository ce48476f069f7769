package leader

import (
	"context"
	"time"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/internal/tick"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/entry"
)

// Job is periodic work of the leader other than failovers. Each job has its own goroutine, so a job
// that is slow or waits for the network delays neither a failover nor another job.
type Job struct {
	Name        string        // Name identifies the job in log messages.
	Interval    time.Duration // Interval is the time from the end of one run to the start of the next.
	RunOnChange bool          // RunOnChange also runs the job after each change of the state.
	// RunOnFollowers runs the job on all witnesses, so that it can collect the data that it will
	// need as the leader.
	RunOnFollowers bool
	// IsUnused reports whether the job has nothing to do until the state changes, for example
	// because its feature is not configured. The job then runs once more, to clean up, and sleeps.
	// IsUnused is called at each change, so it must be cheap. It may be nil.
	IsUnused func(*witness.State) bool
	// Reconcile performs one run, and is never called concurrently. propose returns when the
	// outcome of the command is known. If the command was not committed, a later run must propose
	// it again.
	Reconcile func(ctx context.Context, v witness.View, propose func(entry.Command))
	// Wait blocks until the background work that Reconcile has started has ended. It may be nil.
	Wait func()
}

// builtinJobs returns a Job for each of [witness.Jobs], which proposes the commands that are due.
func builtinJobs() (jobs []Job) {
	for _, job := range witness.Jobs() {
		jobs = append(jobs, Job{
			Name:        job.Name,
			Interval:    job.Interval,
			RunOnChange: job.RunOnChange,
			IsUnused:    job.IsUnused,
			Reconcile: func(_ context.Context, v witness.View, propose func(entry.Command)) {
				for _, cmd := range job.DueCommands(v) {
					propose(cmd)
				}
			},
		})
	}
	return jobs
}

// scheduledJob is a job with the channel on which it sleeps while it is not needed.
type scheduledJob struct {
	Job
	wake chan struct{}
}

// isNeeded reports whether the job has to run regularly on a witness.
func (j *Job) isNeeded(s *witness.State, isLeader bool) bool {
	isUsed := j.IsUnused == nil || !j.IsUnused(s)
	return isUsed && (isLeader || j.RunOnFollowers)
}

// startJobs starts a goroutine for each job, and one that wakes the jobs.
func (l *Loop) startJobs(ctx context.Context) {
	var all []*scheduledJob
	for _, job := range append(builtinJobs(), l.Jobs...) {
		scheduled := &scheduledJob{Job: job, wake: make(chan struct{}, 1)}
		all = append(all, scheduled)
		l.wg.Go(func() {
			if job.Wait != nil {
				defer job.Wait()
			}
			panics.Loop(ctx, func() { l.runJob(ctx, scheduled) })
		})
	}
	l.wg.Loop(ctx, func() { l.wakeNeededJobs(ctx, all) })
}

// wakeNeededJobs watches the state and the leadership for all sleeping jobs, until ctx is canceled.
func (l *Loop) wakeNeededJobs(ctx context.Context, jobs []*scheduledJob) {
	ticker := tick.NewTicker(time.Second) // The leadership can change without the state.
	defer ticker.Stop()
	for ctx.Err() == nil {
		changed := l.Node.Changed()
		state, isLeader := l.Node.State(), l.Node.IsLeader()
		for _, job := range jobs {
			if len(job.wake) == 0 && job.isNeeded(state, isLeader) {
				job.wake <- struct{}{} // This does not block, because there is no other sender.
			}
		}
		select {
		case <-ctx.Done():
		case <-changed:
		case <-ticker.C:
		}
	}
}

// runJob calls job.Reconcile repeatedly until ctx is canceled. On a follower, it skips the call
// unless the job has RunOnFollowers.
func (l *Loop) runJob(ctx context.Context, job *scheduledJob) {
	for ctx.Err() == nil {
		var changed <-chan struct{}
		if job.RunOnChange {
			changed = l.Node.Changed()
		}
		isLeader, view := l.Node.IsLeader(), l.Node.View()
		if job.RunOnFollowers || isLeader {
			job.Reconcile(ctx, view, func(cmd entry.Command) { l.proposeAsLeader(ctx, job.Name, cmd) })
		}
		var timer <-chan time.Time
		if job.isNeeded(view.State, isLeader) {
			timer = tick.After(job.Interval)
		} else {
			changed = job.wake
		}
		select {
		case <-ctx.Done():
		case <-changed:
		case <-timer:
		}
	}
}
