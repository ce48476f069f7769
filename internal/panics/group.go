package panics

import (
	"context"
	"sync"
	"sync/atomic"
)

// Group runs the parts of one piece of work in parallel. If a part panics, [Group.Wait] panics in
// the caller, so that a missing result is never mistaken for a success.
type Group struct {
	running sync.WaitGroup
	failure atomic.Pointer[error]
}

// Go runs f in a new goroutine.
func (g *Group) Go(f func()) {
	g.running.Go(func() {
		if err := Catch(f); err != nil {
			g.failure.CompareAndSwap(nil, &err)
		}
	})
}

// Wait waits for all parts, and panics if one of them has panicked.
func (g *Group) Wait() {
	g.running.Wait()
	if err := g.failure.Swap(nil); err != nil {
		panic(*err)
	}
}

// Jobs runs independent goroutines. A panic in one of them does not affect the others or the
// caller.
type Jobs struct{ running sync.WaitGroup }

// Go runs f once in a new goroutine.
func (j *Jobs) Go(f func()) {
	j.running.Go(func() { _ = Catch(f) })
}

// Loop runs f in a new goroutine, and restarts it after a panic as [Restart] does.
func (j *Jobs) Loop(ctx context.Context, f func()) {
	j.running.Go(func() { Loop(ctx, f) })
}

// Wait waits until all goroutines have ended.
func (j *Jobs) Wait() { j.running.Wait() }

// Supervisor runs the long-lived jobs of a server. It restarts a job that panics, and stops all
// jobs when one of them returns an error.
type Supervisor struct {
	ctx     context.Context
	cancel  context.CancelCauseFunc
	running sync.WaitGroup
	failure atomic.Pointer[error]
}

// NewSupervisor returns a supervisor and the context that its jobs must use.
func NewSupervisor(parent context.Context) (*Supervisor, context.Context) {
	ctx, cancel := context.WithCancelCause(parent)
	return &Supervisor{ctx: ctx, cancel: cancel}, ctx
}

// Go runs job in a new goroutine.
func (s *Supervisor) Go(job func() error) {
	s.running.Go(func() {
		if err := Restart(s.ctx, job); err != nil {
			s.failure.CompareAndSwap(nil, &err)
			s.cancel(err)
		}
	})
}

// Wait waits for all jobs and returns the first error.
func (s *Supervisor) Wait() error {
	s.running.Wait()
	s.cancel(nil)
	if err := s.failure.Load(); err != nil {
		return *err
	}
	return nil
}
