// Package outage lets a witness stop taking part for a drill. It comes back by its own timer, and before that as soon as the drill
// is aborted, at whichever witness and with or without a leader, or the others cannot do without it.
//
// Nothing of it is on a disk: a witness that is started again takes part.
package outage

import (
	"context"
	"log/slog"
	"slices"
	"strconv"
	"time"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/recovery"
	"github.com/quorate/quorate/witness/recovery/drill"
)

// RPCMethod is the one call that a witness makes while it is away: is that still wanted?
const RPCMethod = "drill.wanted"

// The answers.
const (
	wanted     = "yes"
	unwanted   = "no"
	leaderless = "leaderless"
)

const (
	every    = 300 * time.Millisecond
	callTime = time.Second
	// patience is how long the others may be without a leader, and grace is added to the drill's time: both are for an election.
	patience, grace = 6 * time.Second, 5 * time.Second
)

// OutageSimulator is that part of one witness.
type OutageSimulator struct {
	Node witness.Node
	// Isolate cuts the witness off from its peers but for the calls of one method, until back is called.
	Isolate func(but string) (back func())
	Aborts  AbortQueue
	Log     *slog.Logger
}

// AbortQueue are those that were given at this witness, and that the log does not have yet.
type AbortQueue interface {
	QueueAbort(recovery.Abort, entry.Attribution)
	HasQueuedAbort(execution uint64) bool
}

// HandleRPC answers [Method].
func (l *OutageSimulator) HandleRPC(_ context.Context, _ string, req []byte) ([]byte, error) {
	id, _ := strconv.ParseUint(string(req), 10, 64) // 0 is no execution
	v := l.Node.View()
	switch e := v.State.State.Execution(id); {
	case l.Aborts.HasQueuedAbort(id), v.State.Index >= id && (e == nil || e.State != recovery.Running):
		return []byte(unwanted), nil
	case v.NoQuorumFor > 0:
		return []byte(leaderless), nil
	}
	return []byte(wanted), nil
}

// Run leaves whenever a drill says so, until ctx ends.
func (l *OutageSimulator) Run(ctx context.Context) error {
	var done uint64
	for ctx.Err() == nil {
		changed := l.Node.Changed()
		if run, step := l.turn(); run != nil && run.Execution != done {
			current := l.current(ctx)
			switch now, is := l.turn(); {
			case !current || now != run || is != step:
			case step == drill.StepServe:
				done = run.Execution
				l.giveUp(run, "the witness was restarted")
			case l.Node.View().WitnessHealth().Status.OK(): // it too finds that it can be spared
				done = run.Execution
				l.leave(ctx, run)
			}
			retry.Sleep(ctx, every)
			continue
		}
		select {
		case <-ctx.Done():
		case <-changed:
		}
	}
	return nil
}

// turn returns the drill that wants this witness away, and its step; or nil.
func (l *OutageSimulator) turn() (*drill.Run, string) {
	s := l.Node.State()
	run := s.Drills.Running
	if run == nil || run.Kind != drill.KindWitnessLoss || run.Subject != l.Node.Name() || s.Execution(run.Execution) == nil || l.Aborts.HasQueuedAbort(run.Execution) {
		return nil, ""
	}
	for _, step := range s.Execution(run.Execution).Steps {
		if step.State == recovery.Running && (step.ID == drill.StepLeave || step.ID == drill.StepServe) {
			return run, step.ID
		}
	}
	return nil, ""
}

// current says that the state is no old one that is being read from the log.
func (l *OutageSimulator) current(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, callTime)
	defer cancel()
	return l.Node.Barrier(ctx) == nil
}

// giveUp ends the drill, as soon as there is a leader to hear of it.
func (l *OutageSimulator) giveUp(run *drill.Run, why string) {
	who := entry.Attribution{By: "witness " + l.Node.Name(), Reason: "the witness came back online early, because " + why}
	l.Aborts.QueueAbort(recovery.Abort{Execution: run.Execution, By: who.By, Reason: who.Reason}, who)
}

func (l *OutageSimulator) leave(ctx context.Context, run *drill.Run) {
	voters := l.Node.View().Voters
	others := slices.DeleteFunc(slices.Clone(voters), func(name string) bool { return name == l.Node.Name() })
	ctx, cancel := context.WithTimeout(ctx, run.Duration+grace)
	defer cancel()
	l.Log.Warn("this witness is going offline for a drill", "drill", run.Drill, "for", run.Duration)
	defer l.Isolate(RPCMethod)()
	why, led, few := "", time.Now(), 0
	for why == "" {
		retry.Sleep(ctx, every)
		answers := l.ask(ctx, others, run.Execution)
		if slices.Contains(answers, wanted) {
			led = time.Now()
		}
		if few++; len(answers) > len(voters)/2 {
			few = 0
		}
		switch {
		case ctx.Err() != nil:
			why = "the drill's duration has elapsed"
		case l.Aborts.HasQueuedAbort(run.Execution) || slices.Contains(answers, unwanted):
			why = "the drill ended early"
		case few >= 2:
			why = "too few other witnesses responded"
			l.giveUp(run, why)
		case time.Since(led) > patience:
			why = "the other witnesses had no Raft leader"
			l.giveUp(run, why)
		}
	}
	l.Log.Warn("this witness is back online, because "+why, "drill", run.Drill)
}

// ask returns the answers of those that give one.
func (l *OutageSimulator) ask(ctx context.Context, others []string, execution uint64) (answers []string) {
	ctx, cancel := context.WithTimeout(ctx, callTime)
	defer cancel()
	all := make(chan []byte)
	for _, name := range others {
		panics.Go(func() {
			var answer []byte
			defer func() { all <- answer }()
			answer, _ = l.Node.Call(ctx, name, RPCMethod, strconv.AppendUint(nil, execution, 10)) // none, if there is an error
		})
	}
	for range others {
		if answer := <-all; len(answer) > 0 {
			answers = append(answers, string(answer))
		}
	}
	return answers
}
