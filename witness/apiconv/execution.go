package apiconv

import (
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/message"
	"github.com/quorate/quorate/witness/recovery"
	"github.com/quorate/quorate/witness/recovery/drill"
)

// Execution converts a stored recovery plan execution to [api.Execution]. For a drill that has
// ended, it also computes the verdict.
func Execution(in *recovery.Execution) *api.Execution {
	if in == nil {
		return nil
	}
	clock := Clock{in.Wall, in.Started}
	verdict, reason := "", message.None
	if in.Drill != "" && !in.IsOpen() {
		verdict, reason = drill.Evaluate(in)
	}
	return &api.Execution{
		ID:             in.ID,
		Plan:           in.Plan,
		Hash:           in.Hash,
		Mode:           in.Mode,
		Drill:          in.Drill,
		FailbackOf:     in.FailbackOf,
		To:             in.To,
		IdempotencyKey: in.IdempotencyKey,
		Who:            Attribution(in.Who),
		OnBehalfOf:     in.OnBehalfOf,
		Override:       in.Override,
		ConfigVersion:  in.ConfigVersion,
		Targets:        Slice(in.Targets, ClusterTarget),
		Preconditions:  Slice(in.Preconditions, Finding),
		Steps:          convertSliceWithClock(in.Steps, clock, ExecutionStep),
		State:          in.State,
		FinalState:     in.FinalState,
		Reason:         in.Reason.String(),
		NextStep:       in.Remediation.String(),
		Verdict:        verdict,
		VerdictReason:  reason.String(),
		Finalizing:     in.IsFinalizing(),
		Paused:         Pause(in.Paused, clock),
		Pauses:         Slice(in.Pauses, func(p recovery.Pause) api.Pause { return *Pause(&p, clock) }),
		Started:        Time(in.Wall),
		Ended:          clock.Time(in.Ended),
		Deadline:       clock.Time(in.Deadline),
		FirstEvent:     in.FirstEvent,
		LastEvent:      in.LastEvent,
	}
}

// ClusterTarget converts a stored value to [api.ClusterTarget].
func ClusterTarget(in recovery.ClusterTarget) api.ClusterTarget {
	return api.ClusterTarget{
		Cluster:     in.Cluster,
		Tier:        in.Tier,
		RTO:         api.Duration(in.RTO),
		RPO:         (*api.Duration)(in.RPO),
		Destination: in.Destination,
		From:        in.From,
		To:          in.To,
		Epoch:       in.Epoch,
	}
}

// ExecutionStep converts a stored step to [api.ExecutionStep]. The clock converts its log times to
// wall-clock times.
func ExecutionStep(in *recovery.Step, clock Clock) *api.ExecutionStep {
	if in == nil {
		return nil
	}
	return &api.ExecutionStep{
		ID:                in.ID,
		Kind:              in.Kind,
		Description:       in.Describe().String(),
		Disruptive:        in.IsDisruptive(),
		Needs:             in.Needs,
		When:              in.When,
		Timeout:           api.Duration(in.Timeout),
		OnFailure:         in.OnFailure,
		Cluster:           in.Cluster,
		To:                in.To,
		Host:              in.Host,
		Endpoint:          in.Endpoint,
		Action:            in.Action,
		Command:           in.Command,
		Checks:            in.Checks,
		Duration:          api.Duration(in.Duration),
		Until:             in.Until,
		Message:           in.Message,
		Approvers:         in.Approvers,
		RequiredApprovals: in.RequiredApprovals,
		EscalateAfter:     api.Duration(in.EscalateAfter),
		Undoes:            in.Undoes,
		State:             in.State,
		Dispatched:        in.Dispatched,
		Started:           clock.Time(in.Started),
		Ended:             clock.Time(in.Ended),
		Epoch:             in.Epoch,
		From:              in.From,
		Target:            in.Target,
		Agent:             in.Agent,
		FencedHost:        in.FencedHost,
		Request:           in.Request,
		Preconditions:     Slice(in.Preconditions, Finding),
		Approvals:         convertSliceWithClock(in.Approvals, clock, StepApproval),
		ApproversNotified: in.ApproversNotified,
		Outcome:           StepOutcome(in.Outcome),
	}
}

// StepApproval converts a stored approval to [api.StepApproval]. The clock converts its log time to
// wall-clock time.
func StepApproval(in recovery.Approval, clock Clock) api.StepApproval {
	return api.StepApproval{
		Who:        Attribution(in.Who),
		OnBehalfOf: in.OnBehalfOf,
		Deny:       in.Deny,
		Hash:       in.Hash,
		Time:       clock.Time(in.At),
	}
}

// Pause converts a stored pause to [api.Pause]. The clock converts its log times to wall-clock
// times.
func Pause(in *recovery.Pause, clock Clock) *api.Pause {
	if in == nil {
		return nil
	}
	return &api.Pause{
		By:        in.By,
		Reason:    in.Reason,
		Index:     in.Index,
		ResumedBy: in.ResumedBy,
		Started:   clock.Time(in.Started),
		Until:     clock.Time(in.Until),
		Ended:     clock.Time(in.Ended),
	}
}

// StepOutcome converts a stored value to [api.StepOutcome].
func StepOutcome(in recovery.Outcome) api.StepOutcome {
	return api.StepOutcome{
		OK:          in.OK,
		Text:        in.Summary().String(),
		Rule:        in.Rule,
		Findings:    Slice(in.Findings, Finding),
		From:        in.From,
		TargetLag:   StandbyLag(in.TargetLag),
		Tables:      Slice(in.Tables, TableSummary),
		Measurement: Measurement(in.Measurement),
		EffectDelay: api.Duration(in.EffectDelay),
		Unconfirmed: in.Unconfirmed,
	}
}
