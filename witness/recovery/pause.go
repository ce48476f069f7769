package recovery

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
)

// Limits of the pauses of one execution. It keeps others from its clusters meanwhile, and what was checked and approved grows old.
const (
	MaxPauseTime = time.Hour // of all together
	maxPauses    = 20
)

// Pause is a time in which a person keeps steps from beginning. Times are as those of its execution.
type Pause struct {
	By     string `json:"by"`
	Reason string `json:"reason"`
	Wall   int64  `json:"wall"`  // Unix milliseconds at Began
	Index  uint64 `json:"index"` // of its entry

	Started   entry.Time `json:"started"`
	Until     entry.Time `json:"until"` // the execution is aborted then
	Ended     entry.Time `json:"ended,omitempty"`
	ResumedBy string     `json:"resumed_by,omitempty"` // "" if it ended with the execution
}

// PauseCommand pauses an execution, or with Resume lets it go on.
type PauseCommand struct {
	Execution uint64            `json:"execution"`
	Resume    bool              `json:"resume,omitempty"`
	Who       entry.Attribution `json:"who"`
}

func (PauseCommand) CommandName() string { return "execution-pause" }

func (c PauseCommand) Requester() (by string, what message.Message) {
	return c.Who.By, message.New("command.pause-execution", "resume", c.Resume, "execution", c.Execution)
}

func (tx Tx) pause(c PauseCommand) {
	e := tx.State.Execution(c.Execution)
	switch {
	case e == nil:
		tx.Err = entry.Errorf(entry.CodeNotFound, "execution %d does not exist or is no longer stored", c.Execution)
	case strings.TrimSpace(c.Who.By) == "" || strings.TrimSpace(c.Who.Reason) == "":
		tx.Err = entry.Errorf(entry.CodeInvalid, "the requester's name (--by) and a reason (--reason) are required")
	case e.State != Running:
		tx.Err = entry.Errorf(entry.CodeConflict, "cannot pause or resume execution %d, because its state is %s", e.ID, e.State)
	case c.Resume:
		tx.resume(e.copy(), c.Who.Truncated())
	default:
		tx.hold(e.copy(), c.Who.Truncated())
	}
}

func (tx Tx) hold(e *Execution, who entry.Attribution) {
	left := MaxPauseTime
	for _, p := range e.Pauses {
		left -= p.Ended.Sub(p.Started)
	}
	if e.Deadline != 0 { // a drill has to stay within its window
		left = min(left, e.Deadline.Sub(tx.now()))
	}
	before := e.Paused
	e.Paused = &Pause{By: who.String(), Reason: who.Reason, Wall: tx.State.clusters.Wall, Index: tx.Entry.Index, Started: tx.now(), Until: tx.now().Add(left)}
	abort := fmt.Sprintf("Let the execution continue, or run `witnessctl execution abort %d --reason TEXT`", e.ID)
	switch {
	case before != nil:
		tx.Err = entry.Errorf(entry.CodeConflict, "execution %d has already been paused by %s, who gave the reason %q", e.ID, before.By, before.Reason)
	case e.Mode == ModeAfterFailover:
		tx.Err = entry.Refusedf("pause.needed", "cannot pause execution %d, because it runs the urgent steps after a change of primary. "+
			"These steps redirect clients and protect the data. %s", e.ID, abort)
	case len(e.held()) == 0:
		tx.Err = entry.Refusedf("pause.needed", "cannot pause execution %d, because none of its remaining steps can safely be delayed. %s", e.ID, abort)
	case left <= 0:
		tx.Err = entry.Refusedf("pause.limit", "cannot pause execution %d again. It has used all of its pause time. %s",
			e.ID, abort)
	case len(e.Pauses) >= maxPauses:
		tx.Err = entry.Refusedf("pause.limit", "cannot pause execution %d again. It has reached the limit of %d pauses. %s", e.ID, maxPauses, abort)
	default:
		tx.event(e, nil, "execution-paused", entry.SeverityWarn, "", message.New("execution.paused",
			"by", who.String(), "reason", who.Reason, "left_seconds", left, "execution", e.ID))
		tx.put(e)
		tx.ID = e.ID
	}
}

func (tx Tx) resume(e *Execution, who entry.Attribution) {
	people := tx.State.clusters.AccessChecker
	switch why := tx.State.lapsed(e, tx.now()); {
	case e.Paused == nil:
		tx.Err = entry.Errorf(entry.CodeConflict, "execution %d is not paused", e.ID)
	case why != "":
		tx.Err = entry.Refusedf("pause.expired", "cannot resume execution %d. It is about to be aborted, because %s", e.ID, why)
	default:
		if tx.Err = cmp.Or(people.CheckPrincipalExists(who.Principal), people.CheckPrincipalExists(e.Who.Principal)); tx.Err == nil {
			tx.event(e, nil, "execution-resumed", entry.SeverityInfo, "", message.New("execution.resumed",
				"by", who.String(), "paused_seconds", tx.now().Sub(e.Paused.Started), "reason", who.Reason))
			e.unpause(tx.now(), who.String())
			tx.put(e)
			tx.ID = e.ID
		}
	}
}

func (e *Execution) unpause(now entry.Time, by string) {
	p := *e.Paused
	p.Ended, p.ResumedBy = now, by
	e.Paused, e.Pauses = nil, append(slices.Clip(e.Pauses), p)
}

// lapsed says why a paused execution must not go on any more, or "".
func (b *State) lapsed(e *Execution, now entry.Time) string {
	p := e.Paused
	if p == nil {
		return ""
	}
	for _, a := range e.Targets { // else it might take a cluster from whoever has just saved it
		c := b.clusters.Cluster(a.Cluster)
		if c == nil || !c.Traits().SinglePrimary || len(c.Transitions) == 0 {
			continue
		}
		run := c.Transitions[len(c.Transitions)-1]
		own := func(s *Step) bool {
			return s.ChangesPrimary() && s.Cluster == c.Name && s.Dispatched && s.State != Failed && s.Epoch == run.Epoch
		}
		if run.ID > p.Index && !slices.ContainsFunc(e.Steps, own) {
			return fmt.Sprintf("a %s of %s occurred during the pause, so the remaining steps may no longer be safe", run.Kind, c.Name)
		}
	}
	return textutil.Either(now > p.Until, fmt.Sprintf("the execution was not resumed within %s", textutil.FormatAge(p.Until.Sub(p.Started))), "")
}

// held returns the ids of the steps that a pause keeps from beginning: all but those that finish what is begun, with all that
// they need, and those that tidy up.
func (e *Execution) held() map[string]bool {
	if e.Paused == nil {
		return nil
	}
	free, open := map[string]bool{}, e.StepsToUndo(StepDrain, DrainBegin)
	if e.Drill != "" { // a plan may keep a host off: somebody may be working on it
		open = append(open, e.StepsToUndo(StepFence, FenceOff)...)
	}
	for _, s := range open {
		later := e.Steps[slices.Index(e.Steps, s):]
		i := slices.IndexFunc(later, func(o *Step) bool {
			return !o.HasEnded() && o.Kind == s.Kind && o.Action != s.Action && o.Endpoint == s.Endpoint && o.Host == s.Host
		})
		if i < 0 { // only the end of the execution takes it back
			return nil
		}
		free[later[i].ID] = true
	}
	astray := map[string]string{} // by step: the cluster that has moved before it, and whose clients are not led on yet
	for _, s := range e.Steps {
		i := slices.IndexFunc(s.Needs, func(id string) bool { return astray[id] != "" && cmp.Or(s.Cluster, astray[id]) == astray[id] })
		switch {
		case s.ChangesPrimary() && s.Dispatched:
			astray[s.ID] = s.Cluster
		case i >= 0 && s.is(StepDrain, DrainEnd):
			free[s.ID] = true
		case i >= 0 && s.Kind != StepApprove && s.Kind != StepDrain:
			astray[s.ID] = astray[s.Needs[i]]
		}
	}
	held := map[string]bool{}
	for _, s := range slices.Backward(e.Steps) { // a step needs only earlier ones
		for _, id := range s.Needs {
			free[id] = free[id] || free[s.ID] && s.State == Pending
		}
		if tidies := s.is(StepDrain, DrainEnd) || s.is(StepDNS, DNSRestoreTTL); s.State == Pending && !free[s.ID] && !tidies && !s.measures() {
			held[s.ID] = true
		}
	}
	return held
}

// measures says whether a step times what others have begun, or is a drill's own: its figures must not have the pause in them.
func (s *StepSpec) measures() bool {
	return s.Kind == StepDrill || s.Until == UntilWritable || s.Kind == StepVerify && slices.Contains(s.Checks, CheckLoss)
}

// still returns from when on a pause that has ended was the time of people: before, steps ran to their end.
func (e *Execution) still(p *Pause) entry.Time {
	from := p.Started
	for _, s := range e.Steps {
		if s.Dispatched && s.Kind != StepApprove && s.Started < p.Ended {
			from = max(from, s.Ended)
		}
	}
	return min(from, p.Ended)
}
