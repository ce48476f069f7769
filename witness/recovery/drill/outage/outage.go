// Package outage takes a witness offline for a witness-loss drill. The witness returns when its own
// timer expires. It returns earlier if the other witnesses cannot work without it, or if the drill
// is aborted at any witness, with or without a Raft leader.
//
// The outage is not stored on disk, so a witness that restarts is online.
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

// RPCMethod is the only call that a witness makes while it is offline. It asks a peer whether the
// outage should continue.
const RPCMethod = "drill.wanted"

// These are the responses to RPCMethod.
const (
	responseWanted     = "yes"
	responseUnwanted   = "no"
	responseLeaderless = "leaderless"
)

const (
	pollInterval = 300 * time.Millisecond
	callTimeout  = time.Second
	// maxLeaderlessTime is how long the other witnesses may be without a leader before this witness
	// returns. It allows for an election.
	maxLeaderlessTime = 6 * time.Second
	// electionGrace is added to the time limit of the outage, and also allows for an election.
	electionGrace = 5 * time.Second
)

// OutageSimulator takes the local witness offline when a drill selects it, and answers the calls of
// a peer that is offline.
type OutageSimulator struct {
	Node witness.Node
	// Isolate disconnects the witness from its peers, except for calls of the given RPC method. The
	// returned function reconnects it.
	Isolate func(but string) (back func())
	Aborts  AbortQueue
	Log     *slog.Logger
}

// AbortQueue holds the aborts that were requested at this witness and are not yet in the Raft log.
type AbortQueue interface {
	QueueAbort(recovery.Abort, entry.Attribution)
	HasQueuedAbort(execution uint64) bool
}

// HandleRPC answers [RPCMethod]. req is the decimal ID of the drill's execution. The response is
// "no" if the execution has been aborted or no longer needs the outage, "leaderless" if this witness
// has no quorum, and otherwise "yes". The witness that a drill has taken offline uses the response
// to decide when to return.
func (l *OutageSimulator) HandleRPC(_ context.Context, _ string, req []byte) ([]byte, error) {
	id, _ := strconv.ParseUint(string(req), 10, 64) // An invalid ID becomes 0, which names no execution.
	v := l.Node.View()
	execution := v.State.State.Execution(id)
	// The ID is a Raft index. A witness that has not applied that entry cannot know the execution.
	hasEnded := v.State.Index >= id && !needsOutage(execution)
	switch {
	case l.Aborts.HasQueuedAbort(id) || hasEnded:
		return []byte(responseUnwanted), nil
	case v.NoQuorumFor > 0:
		return []byte(responseLeaderless), nil
	}
	return []byte(responseWanted), nil
}

// needsOutage reports whether an execution, which may be nil, is running and has not yet completed
// its checks without the witness.
func needsOutage(e *recovery.Execution) bool {
	if e == nil || e.State != recovery.Running {
		return false
	}
	serve := e.Step(drill.StepServe)
	return serve != nil && serve.State != recovery.Done
}

// Run watches the state, and takes this witness offline whenever a drill selects it, at most once
// for each execution. It returns nil when ctx ends.
func (l *OutageSimulator) Run(ctx context.Context) error {
	var handledExecution uint64
	for ctx.Err() == nil {
		changed := l.Node.Changed()
		if run, step := l.requestedOutage(); run != nil && run.Execution != handledExecution {
			isCurrent := l.isStateCurrent(ctx)
			switch latestRun, latestStep := l.requestedOutage(); {
			case !isCurrent || latestRun != run || latestStep != step:
				// The request may be outdated, so the next iteration checks it again.
			case step == drill.StepServe:
				// The drill takes this witness to be offline already, but this process never left.
				handledExecution = run.Execution
				l.abortDrill(run, "that witness was restarted")
			case l.Node.View().WitnessHealth().Status.OK():
				// This witness also finds that the others can work without it.
				handledExecution = run.Execution
				l.simulateOutage(ctx, run)
			}
			retry.Sleep(ctx, pollInterval)
			continue
		}
		select {
		case <-ctx.Done():
		case <-changed:
		}
	}
	return nil
}

// requestedOutage returns the running drill and the ID of its current step if that drill requires
// this witness to be offline now. Otherwise it returns nil and "".
func (l *OutageSimulator) requestedOutage() (*drill.Run, string) {
	s := l.Node.State()
	run := s.Drills.Running
	if run == nil || run.Kind != drill.KindWitnessLoss || run.Subject != l.Node.Name() {
		return nil, ""
	}
	if s.Execution(run.Execution) == nil || l.Aborts.HasQueuedAbort(run.Execution) {
		return nil, ""
	}
	for _, step := range s.Execution(run.Execution).Steps {
		if step.State == recovery.Running && (step.ID == drill.StepLeave || step.ID == drill.StepServe) {
			return run, step.ID
		}
	}
	return nil, ""
}

// isStateCurrent waits for a Raft barrier, and reports whether it succeeded. A witness that is
// still replaying its log must not go offline for a drill that has already ended.
func (l *OutageSimulator) isStateCurrent(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return l.Node.Barrier(ctx) == nil
}

// abortDrill queues an abort of the drill, which is submitted as soon as there is a Raft leader.
func (l *OutageSimulator) abortDrill(run *drill.Run, reason string) {
	who := entry.Attribution{
		By:     "witness " + l.Node.Name(),
		Reason: "the simulated outage of " + l.Node.Name() + " had to end early, because " + reason,
	}
	l.Aborts.QueueAbort(recovery.Abort{Execution: run.Execution, By: who.By, Reason: who.Reason}, who)
}

// simulateOutage disconnects this witness from its peers, and blocks until the drill no longer
// needs the outage, but at most until its time limit. Meanwhile it polls the other witnesses. If they
// have no leader, or too few of them respond to form a majority, it aborts the drill and reconnects
// at once, so that the drill does not cause a lasting loss of quorum.
func (l *OutageSimulator) simulateOutage(ctx context.Context, run *drill.Run) {
	voters := l.Node.View().Voters
	others := slices.DeleteFunc(slices.Clone(voters), func(name string) bool { return name == l.Node.Name() })
	ctx, cancel := context.WithTimeout(ctx, run.MaxOutage()+electionGrace)
	defer cancel()
	l.Log.Warn("this witness is going offline for a drill", "drill", run.Drill, "for", run.Duration)
	reconnect := l.Isolate(RPCMethod)
	defer reconnect()
	leaderSeenAt := time.Now()
	pollsWithoutMajority := 0
	reason := "" // Setting the reason ends the outage.
	for reason == "" {
		retry.Sleep(ctx, pollInterval)
		responses := l.pollPeers(ctx, others, run.Execution)
		if slices.Contains(responses, responseWanted) {
			leaderSeenAt = time.Now()
		}
		pollsWithoutMajority++
		if len(responses) > len(voters)/2 {
			pollsWithoutMajority = 0
		}
		switch {
		case ctx.Err() != nil:
			reason = "the outage has reached its time limit"
		case l.Aborts.HasQueuedAbort(run.Execution) || slices.Contains(responses, responseUnwanted):
			reason = "the drill no longer needs the outage"
		case pollsWithoutMajority >= 2:
			reason = "too few other witnesses responded"
			l.abortDrill(run, reason)
		case time.Since(leaderSeenAt) > maxLeaderlessTime:
			reason = "the other witnesses had no Raft leader"
			l.abortDrill(run, reason)
		}
	}
	l.Log.Warn("this witness is back online, because "+reason, "drill", run.Drill)
}

// pollPeers asks the other witnesses in parallel whether the outage should continue, and returns
// the responses that arrive within callTimeout.
func (l *OutageSimulator) pollPeers(ctx context.Context, others []string, execution uint64) (responses []string) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	results := make(chan []byte)
	for _, name := range others {
		panics.Go(func() {
			var response []byte
			defer func() { results <- response }()
			// A failed call counts as no response.
			response, _ = l.Node.Call(ctx, name, RPCMethod, strconv.AppendUint(nil, execution, 10))
		})
	}
	for range others {
		if response := <-results; len(response) > 0 {
			responses = append(responses, string(response))
		}
	}
	return responses
}
