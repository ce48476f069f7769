package recovery

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
)

// Pauses are limited, because a paused execution blocks other executions on its clusters, and
// because its checks and approvals become outdated.
const (
	MaxPauseTime = time.Hour // MaxPauseTime limits the total duration of an execution's pauses.
	// maxPauses limits their number.
	maxPauses = 20
)

// Pause is a period in which an operator prevents the steps of an execution from starting. Its
// times use the same clock as those of the execution.
type Pause struct {
	By     string `json:"by"`
	Reason string `json:"reason"`
	Wall   int64  `json:"wall"`  // Wall is the start time in Unix milliseconds.
	Index  uint64 `json:"index"` // Index is the index of the Raft log entry that started the pause.

	Started entry.Time `json:"started"`
	Until   entry.Time `json:"until"` // Until is when the execution is aborted unless it is resumed.
	Ended   entry.Time `json:"ended,omitempty"`
	// ResumedBy is "" if the pause ended with the execution.
	ResumedBy string `json:"resumed_by,omitempty"`
}

// PauseCommand pauses an execution, or resumes it if Resume is set.
type PauseCommand struct {
	Execution uint64            `json:"execution"`
	Resume    bool              `json:"resume,omitempty"`
	Who       entry.Attribution `json:"who"`
}

// CommandName implements entry.Command.
func (PauseCommand) CommandName() string { return "execution-pause" }

// Requester returns the author of the command and a description of the request.
func (c PauseCommand) Requester() (by string, what message.Message) {
	return c.Who.By, message.New("command.pause-execution", "resume", c.Resume, "execution", c.Execution)
}

// pauseOrResume validates and applies a PauseCommand. If it rejects the command, it sets tx.Err.
func (tx Tx) pauseOrResume(c PauseCommand) {
	e := tx.State.Execution(c.Execution)
	switch {
	case e == nil:
		tx.Err = entry.Errorf(entry.CodeNotFound, "execution %d does not exist or is no longer stored", c.Execution)
	case strings.TrimSpace(c.Who.By) == "" || strings.TrimSpace(c.Who.Reason) == "":
		tx.Err = entry.Errorf(entry.CodeInvalid, "the requester's name (--by) and a reason (--reason) are required")
	case e.State != Running:
		tx.Err = entry.Errorf(entry.CodeConflict, "cannot pause or resume execution %d, because it %s",
			e.ID, e.describeState())
	case c.Resume:
		tx.resumeExecution(e.clone(), c.Who.Truncated())
	default:
		tx.pauseExecution(e.clone(), c.Who.Truncated())
	}
}

// pauseExecution pauses a clone of a running execution and stores it. It sets tx.Err instead if the
// execution is already paused, has no step that may be delayed, or has used up its pauses.
func (tx Tx) pauseExecution(execution *Execution, who entry.Attribution) {
	left := MaxPauseTime
	for _, pause := range execution.Pauses {
		left -= pause.Ended.Sub(pause.Started)
	}
	if execution.Deadline != 0 { // A drill has to end within its time window.
		left = min(left, execution.Deadline.Sub(tx.now()))
	}
	before := execution.Paused
	execution.Paused = &Pause{
		By:      who.String(),
		Reason:  who.Reason,
		Wall:    tx.State.clusters.Wall,
		Index:   tx.Entry.Index,
		Started: tx.now(),
		Until:   tx.now().Add(left),
	}
	advice := fmt.Sprintf("Let the execution continue, or run `witnessctl execution abort %d --reason TEXT`",
		execution.ID)
	switch {
	case before != nil:
		tx.Err = entry.Errorf(entry.CodeConflict, "execution %d has already been paused by %s, who gave the reason %q",
			execution.ID, before.By, before.Reason)
	case execution.Mode == ModeAfterFailover:
		tx.Err = entry.Refusedf("pause.needed",
			"cannot pause execution %d, because the primary has already changed. The remaining steps are urgent, "+
				"as they redirect clients and protect the data. %s",
			execution.ID, advice)
	case len(execution.blockedByPause()) == 0:
		tx.Err = entry.Refusedf("pause.needed",
			"cannot pause execution %d, because none of its remaining steps can be delayed. They are already "+
				"running, are time-sensitive, or must clean up or redirect clients. %s",
			execution.ID, advice)
	case left <= 0:
		tx.Err = entry.Refusedf("pause.limit", "cannot pause execution %d again. "+
			"It has reached the limit on the total duration of pauses. %s",
			execution.ID, advice)
	case len(execution.Pauses) >= maxPauses:
		tx.Err = entry.Refusedf("pause.limit",
			"cannot pause execution %d again. It has reached the limit of %d pauses. %s",
			execution.ID, maxPauses, advice)
	default:
		tx.emitEvent(execution, nil, "execution-paused", entry.SeverityWarn, "", message.New("execution.paused",
			"by", who.String(), "reason", who.Reason, "left_seconds", left, "execution", execution.ID))
		tx.storeExecution(execution)
		tx.ID = execution.ID
	}
}

// resumeExecution ends the pause of a clone of an execution and stores it. It sets tx.Err instead
// if resuming is no longer safe, or if the operator or the author of the execution has lost access.
func (tx Tx) resumeExecution(execution *Execution, who entry.Attribution) {
	if execution.Paused == nil {
		tx.Err = entry.Errorf(entry.CodeConflict, "execution %d is not paused", execution.ID)
		return
	}
	if err := tx.State.checkResumable(execution, tx.now()); err != nil {
		tx.Err = entry.Refusedf("pause.expired", "cannot resume execution %d. It is about to be aborted, because %s",
			execution.ID, err.Error())
		return
	}
	for _, principal := range []string{who.Principal, execution.Who.Principal} {
		if tx.Err = tx.State.clusters.AccessChecker.CheckPrincipalExists(principal); tx.Err != nil {
			return
		}
	}
	tx.emitEvent(execution, nil, "execution-resumed", entry.SeverityInfo, "", message.New("execution.resumed",
		"by", who.String(), "paused_seconds", tx.now().Sub(execution.Paused.Started), "reason", who.Reason))
	execution.endPause(tx.now(), who.String())
	tx.storeExecution(execution)
	tx.ID = execution.ID
}

// endPause moves the current pause to the list of ended pauses. by names the operator who resumed
// the execution, or is "".
func (e *Execution) endPause(now entry.Time, by string) {
	p := *e.Paused
	p.Ended = now
	p.ResumedBy = by
	e.Paused = nil
	e.Pauses = append(slices.Clip(e.Pauses), p)
}

// checkResumable returns an error if a paused execution must be aborted, because its pause has
// expired or a cluster has changed. It returns nil for an execution that is not paused.
//
// Invariant: an execution does not continue after a failover or switchover that began during the
// pause and was not its own. Otherwise, it could replace the primary that has just ended an outage.
func (b *State) checkResumable(execution *Execution, now entry.Time) error {
	pause := execution.Paused
	if pause == nil {
		return nil
	}
	for _, target := range execution.Targets {
		c := b.clusters.Cluster(target.Cluster)
		if c == nil || !c.Traits().SinglePrimary || len(c.Transitions) == 0 {
			continue
		}
		last := c.Transitions[len(c.Transitions)-1]
		causedLast := func(step *Step) bool {
			hasTakenEffect := step.Dispatched && step.State != Failed
			isSameEpoch := step.Cluster == c.Name && step.Epoch == last.Epoch
			return step.ChangesPrimary() && hasTakenEffect && isSameEpoch
		}
		// The ID of a transition is a Raft log index, so it can be compared with that of the pause.
		if last.ID > pause.Index && !slices.ContainsFunc(execution.Steps, causedLast) {
			event := "a " + last.Kind + " of"
			switch last.Kind {
			case cluster.TransitionHandover:
				event = "a change of primary in"
			case cluster.TransitionInterruption:
				event = "an interruption of writes to"
			}
			return fmt.Errorf("%s %s occurred during the pause, so the remaining steps may no longer be safe",
				event, c.Name)
		}
	}
	if now > pause.Until {
		return fmt.Errorf("the execution was not resumed within %s", textutil.FormatAge(pause.Until.Sub(pause.Started)))
	}
	return nil
}

// blockedByPause returns the IDs of the pending steps that the current pause prevents from
// starting.
//
// Invariant: a pause never leaves clients drained or directed to an old primary. It therefore does
// not block the steps that finish such work, or any step that they need. Cleanup steps and
// time-sensitive steps are not blocked either.
func (e *Execution) blockedByPause() map[string]bool {
	if e.Paused == nil {
		return nil
	}
	mustRun, ok := e.reversingSteps()
	if !ok { // Only the end of the execution reverses the effect, so all steps must run.
		return nil
	}
	for _, id := range e.clientRoutingSteps() {
		mustRun[id] = true
	}
	blocked := map[string]bool{}
	// A step needs only earlier steps, so one backward pass finds all indirect dependencies.
	for _, step := range slices.Backward(e.Steps) {
		if step.State != Pending {
			continue
		}
		if mustRun[step.ID] {
			for _, id := range step.Needs {
				mustRun[id] = true
			}
			continue
		}
		isCleanup := step.hasAction(StepDrain, DrainEnd) || step.hasAction(StepDNS, DNSRestoreTTL) ||
			step.hasAction(StepNetwork, api.FaultEnd)
		if !isCleanup && !step.isTimeSensitive() {
			blocked[step.ID] = true
		}
	}
	return blocked
}

// reversingSteps returns the IDs of the steps that will end the active drains and, in a drill,
// power the fenced hosts on again. ok is false if one of these effects has no such step.
func (e *Execution) reversingSteps() (ids map[string]bool, ok bool) {
	active := e.StepsToUndo(StepDrain, DrainBegin)
	if e.Drill != "" { // An ordinary plan may keep a host off, because an operator may be working on it.
		active = append(active, e.StepsToUndo(StepFence, FenceOff)...)
	}
	ids = map[string]bool{}
	for _, step := range active {
		later := e.Steps[slices.Index(e.Steps, step):]
		i := slices.IndexFunc(later, func(other *Step) bool {
			isOpposite := other.Kind == step.Kind && other.Action != step.Action
			hasSameSubject := other.Endpoint == step.Endpoint && other.Host == step.Host
			return !other.HasEnded() && isOpposite && hasSameSubject
		})
		if i < 0 {
			return nil, false
		}
		ids[later[i].ID] = true
	}
	return ids, true
}

// clientRoutingSteps returns the IDs of the steps that direct clients to a new primary. These are
// the steps that end a drain and depend on a change of primary that has already started. The
// dependency may be indirect, but not through an approval, another drain step or another cluster.
func (e *Execution) clientRoutingSteps() (ids []string) {
	// unrouted maps a step ID to the cluster whose primary has changed by the end of that step, and
	// whose clients have not been redirected yet.
	unrouted := map[string]string{}
	for _, step := range e.Steps {
		i := slices.IndexFunc(step.Needs, func(id string) bool {
			name := unrouted[id]
			return name != "" && (step.Cluster == "" || step.Cluster == name)
		})
		switch {
		case step.ChangesPrimary() && step.Dispatched:
			unrouted[step.ID] = step.Cluster
		case i >= 0 && step.hasAction(StepDrain, DrainEnd):
			ids = append(ids, step.ID)
		case i >= 0 && step.Kind != StepApprove && step.Kind != StepDrain:
			unrouted[step.ID] = unrouted[step.Needs[i]]
		}
	}
	return ids
}

// isTimeSensitive reports whether a step measures the effect of earlier steps, or is performed by a
// drill. A pause must not delay such a step, or the results would include the pause.
func (s *StepSpec) isTimeSensitive() bool {
	measuresLoss := s.Kind == StepVerify && slices.Contains(s.Checks, CheckLoss)
	return s.Kind == StepDrill || s.Until == UntilWritable || measuresLoss
}

// idleSince returns the time from which an ended pause counts as manual time. Until then, steps
// were still running.
func (e *Execution) idleSince(p *Pause) entry.Time {
	from := p.Started
	for _, s := range e.Steps {
		if s.Dispatched && s.Kind != StepApprove && s.Started < p.Ended {
			from = max(from, s.Ended)
		}
	}
	return min(from, p.Ended)
}
