package recovery

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// Figures are what an execution cost, in nanoseconds. Of several moves they have the worst, and the sum of what was lost.
type Figures struct {
	Machine time.Duration `json:"machine,omitempty"` // all of its time but People
	People  time.Duration `json:"people,omitempty"`  // in which a gate was waiting, or it was paused and no step ran

	Measured     bool          `json:"measured,omitempty"` // a client has seen a move; else the rest says nothing
	RecoveryTime time.Duration `json:"recovery_time,omitempty"`
	Counted      bool          `json:"counted,omitempty"` // and has written at each, so that the loss is known; or some loss was seen
	LostTime     time.Duration `json:"lost_time,omitempty"`
	Lost         int64         `json:"lost,omitempty"` // transactions
}

// Figures returns those of an execution that has ended, and a sentence for each objective that it missed. Results of drills
// are made of both, so they are part of the state.
func (e *Execution) Figures() (f Figures, missed []string) {
	blind := false // at some move
	var waits [][2]time.Duration
	for _, p := range e.Pauses {
		waits = append(waits, [2]time.Duration{e.still(&p), p.Ended})
	}
	for _, s := range slices.SortedStableFunc(slices.Values(e.Steps), func(a, b *Step) int { return cmp.Compare(a.Began, b.Began) }) {
		if s.Kind == StepApprove && s.Begun {
			waits = append(waits, [2]time.Duration{s.Began, s.Ended})
		}
		m, aim := s.Outcome.Measured, e.Aim(s.Cluster)
		if m == nil || aim == nil {
			continue
		}
		f.Measured, f.RecoveryTime = true, max(f.RecoveryTime, m.RecoveryTime)
		if aim.RTO > 0 && m.RecoveryTime > aim.RTO {
			missed = append(missed, fmt.Sprintf("%s was away for %s, and its RTO is %s", s.Cluster, m.RecoveryTime.Round(time.Millisecond), aim.RTO))
		}
		blind = blind || m.Loss == nil
		if l := m.Loss; l != nil {
			f.Counted, f.Lost, f.LostTime = true, f.Lost+l.Transactions, max(f.LostTime, l.Time)
			if aim.RPO > 0 && l.Time > aim.RPO {
				missed = append(missed, fmt.Sprintf("%s lost %s of writes, and its RPO is %s", s.Cluster, l.Time.Round(time.Millisecond), aim.RPO))
			}
		}
	}
	slices.SortFunc(waits, func(a, b [2]time.Duration) int { return cmp.Compare(a[0], b[0]) })
	counted := e.Began // waits side by side count once
	for _, w := range waits {
		if w[1] > counted {
			f.People, counted = f.People+w[1]-max(w[0], counted), w[1]
		}
	}
	f.Counted = f.Counted && (!blind || f.Lost > 0)
	f.Machine = e.Ended - e.Began - f.People
	return f, missed
}
