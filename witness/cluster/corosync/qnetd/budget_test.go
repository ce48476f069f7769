package qnetd

import (
	"sync/atomic"
	"testing"
)

type refusals struct{ atomic.Int32 }

func (r *refusals) TurnedAway(_, _, _ string) { r.Add(1) }
func (*refusals) Failed(error) bool           { return false }

// Neither messages nor new sessions of a host beyond its budget get into the log, and the witness owns up to both.
func TestHostBeyondItsBudget(t *testing.T) {
	var told refusals
	s, _ := serve(t, func(s *Server) { s.Hearing, s.entries.Rate, s.entries.Burst = &told, 0.001, 1 })
	first := join(t, s, 1)
	second := dial(t, s).say(preinit())
	second.hear()
	if a, b := first.say(config(3)).hear(), second.say(initOf(2)).hear(); a != nil || b != nil || told.Load() != 2 {
		t.Errorf("answers %v and %v, %d turned away", a, b, told.Load())
	}
}
