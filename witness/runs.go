package witness

import (
	"cmp"
	"fmt"
	"slices"
)

// startRun begins the story of a failover or switchover on a copied cluster.
func (a *applier) startRun(c *Cluster, run Run) {
	if cur := c.Current(); cur != nil {
		if run.Kind == RunFailover && cur.Kind == RunSwitchover {
			a.endRun(c, RunFailed, "") // the holder died in the middle of it
		} else {
			return
		}
	}
	run.ID, run.Epoch, run.State = a.e.Index, c.Epoch, RunRunning
	run.From = a.quoted(run.From)
	runs := append([]*Run(nil), c.Runs...)
	if len(runs) >= keepRuns {
		runs = runs[len(runs)-keepRuns+1:]
	}
	c.Runs = append(runs, &run)
	a.lastWrite(c, run.Epoch)
}

// phase adds a step to the current run, if there is one.
func (a *applier) phase(c *Cluster, name, text string) {
	a.editRun(c, func(r *Run) {
		r.Phases = append(append([]Phase(nil), r.Phases...), Phase{Name: name, At: a.s.Elapsed(), Wall: a.s.Wall, Index: a.e.Index, Text: a.quoted(text)})
		if len(r.Phases) > 100 { // a run that is held for days: keep its beginning and its end
			r.Phases = append(append([]Phase(nil), r.Phases[:20]...), r.Phases[len(r.Phases)-60:]...)
		}
		r.Blackout = r.Blackout || a.s.Blackout.spans(r.Phases[0].At, a.s.Elapsed())
	})
}

// suspected puts the first sign of trouble at the beginning of a run, with the
// time at which it was recorded.
func (a *applier) suspected(c *Cluster) {
	if a.s.Level >= durationLevel {
		a.firstSign(c)
		return
	}
	var first *Signal
	signals := a.s.Host(c.HolderHost).Signals
	for i := range signals {
		if sig := &signals[i]; sig.Down && (first == nil || sig.Since < first.Since) {
			first = sig
		}
	}
	if c.Overdue != nil && (first == nil || c.Overdue.Since < first.Since) {
		first = c.Overdue
	}
	if run := c.Current(); first == nil || run == nil || len(run.Phases) > 0 {
		return
	}
	ago := (a.s.Now - first.Since).Milliseconds()
	a.editRun(c, func(r *Run) {
		r.Phases = append(r.Phases, Phase{
			Name: "suspected", At: first.Since, Wall: a.s.Wall - ago, Index: first.Index,
			Text: fmt.Sprintf("first sign that %s is gone, seen by %s: %s (%s)", c.HolderHost, first.Witness, first.Kind, first.Detail),
		})
	})
}

// firstSign is suspected from feature level 2 on. A signal is a sign only if no
// other witness contradicts it and it came while this holder held: a program that
// spoke to one witness for a moment leaves a lost session behind, and a broken link
// between one witness and a host an unreachable host, perhaps for days.
func (a *applier) firstSign(c *Cluster) {
	run := c.Current()
	if run == nil || slices.ContainsFunc(run.Phases, func(p Phase) bool { return p.Name != PhaseLastWrite }) {
		return
	}
	var first *Signal
	for _, sig := range []*Signal{a.agreed(c, SignalSession), a.agreed(c, SignalReach), c.Overdue} {
		if sig != nil && sig.Since >= c.HolderSince && (first == nil || sig.Seen < first.Seen) {
			first = sig
		}
	}
	if first == nil {
		return
	}
	a.mark(c, len(c.Runs)-1, Phase{
		Name: "suspected", Index: first.Index,
		Text: fmt.Sprintf("first sign that %s is gone, seen by %s: %s (%s)", c.HolderHost, first.Witness, first.Kind, first.Detail),
	}, first.Seen, first.Seen)
}

// agreed returns the signal with which the witnesses began to agree that the host of
// the holder is gone: the last connection that it lost, or the second witness that
// could not reach it. It returns nil if they do not agree.
func (a *applier) agreed(c *Cluster, kind string) *Signal {
	var down []*Signal
	up := 0
	signals := a.s.Host(c.HolderHost).Signals
	for i := range signals {
		switch sig := &signals[i]; {
		case sig.Kind != kind:
		case sig.Down:
			down = append(down, sig)
		default:
			up++
		}
	}
	slices.SortStableFunc(down, func(x, y *Signal) int { return cmp.Compare(x.Seen, y.Seen) })
	switch {
	case kind == SignalSession && up == 0 && len(down) > 0:
		return down[len(down)-1]
	case kind == SignalReach && len(down) > 1:
		return down[1]
	}
	return nil
}

// endRun closes the current run and the request that started it.
func (a *applier) endRun(c *Cluster, state, to string) {
	a.editRun(c, func(r *Run) {
		if to != "" && r.To != "" && to != r.To && r.Kind == RunSwitchover {
			state = RunFailed
		}
		r.State, r.NewEpoch = state, c.Epoch
		if to != "" {
			r.To = a.quoted(to)
		}
		if r.Request == 0 {
			return
		}
		if state == RunCompleted {
			a.endRequest(r.Request, StatusDone, "", fmt.Sprintf("%s holds %s with epoch %d", to, c.Name, c.Epoch))
		} else {
			a.endRequest(r.Request, StatusFailed, "", fmt.Sprintf("the switchover ended without the wanted holder; `witnessctl cluster history %s` has the phases", c.Name))
		}
	})
}

func (a *applier) editRun(c *Cluster, edit func(*Run)) {
	cur := c.Current()
	if cur == nil {
		return
	}
	run := *cur
	edit(&run)
	runs := append([]*Run(nil), c.Runs...)
	runs[len(runs)-1] = &run
	c.Runs = runs
}
