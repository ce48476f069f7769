package apiconv

import (
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/message"
	"github.com/quorate/quorate/witness/recovery"
	"github.com/quorate/quorate/witness/recovery/drill"
)

// Execution converts a stored value to [api.Execution].
func Execution(in *recovery.Execution) *api.Execution {
	if in == nil {
		return nil
	}
	clock := Clock{in.Wall, in.Began}
	verdict, reason := "", message.None
	if in.Drill != "" && !in.Open() {
		verdict, reason = drill.Judge(in)
	}
	return &api.Execution{
		ID:             in.ID,
		Plan:           in.Plan,
		Hash:           in.Hash,
		Mode:           in.Mode,
		Drill:          in.Drill,
		FailbackOf:     in.BackOf,
		To:             in.To,
		IdempotencyKey: in.Key,
		Who:            Attribution(in.Who),
		OnBehalfOf:     in.For,
		Override:       in.Override,
		ConfigVersion:  in.Config,
		Targets:        Slice(in.Aims, ClusterTarget),
		Preconditions:  Slice(in.Gates, Finding),
		Steps:          eachAt(in.Steps, clock, ExecutionStep),
		State:          in.State,
		FinalState:     in.Ending,
		Reason:         in.Why.String(),
		NextStep:       in.WayOut.String(),
		Verdict:        verdict,
		VerdictReason:  reason.String(),
		Finalizing:     in.Aftercare(),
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
func ClusterTarget(in recovery.Aim) api.ClusterTarget {
	return api.ClusterTarget{
		Cluster:     in.Cluster,
		Tier:        in.Tier,
		RTO:         api.Duration(in.RTO),
		RPO:         (*api.Duration)(in.RPO),
		Destination: in.Goal,
		From:        in.From,
		To:          in.To,
		Epoch:       in.Epoch,
	}
}

// ExecutionStep converts a stored value to [api.ExecutionStep].
func ExecutionStep(in *recovery.Step, clock Clock) *api.ExecutionStep {
	if in == nil {
		return nil
	}
	return &api.ExecutionStep{
		ID:                in.ID,
		Kind:              in.Kind,
		Description:       in.Describe().String(),
		Disruptive:        in.Disrupts(),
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
		Duration:          api.Duration(in.For),
		Until:             in.Until,
		Message:           in.Text,
		Approvers:         in.Approvers,
		RequiredApprovals: in.Count,
		EscalateAfter:     api.Duration(in.NextAfter),
		Undoes:            in.Undoes,
		State:             in.State,
		Dispatched:        in.Begun,
		Started:           clock.Time(in.Began),
		Ended:             clock.Time(in.Ended),
		Epoch:             in.Epoch,
		From:              in.From,
		Target:            in.Target,
		Agent:             in.Agent,
		FencedHost:        in.Off,
		Request:           in.Request,
		Preconditions:     Slice(in.Gates, Finding),
		Approvals:         eachAt(in.Approvals, clock, StepApproval),
		ApproversNotified: in.Asked,
		Outcome:           StepOutcome(in.Outcome),
	}
}

// StepApproval converts a stored value to [api.StepApproval].
func StepApproval(in recovery.Approval, clock Clock) api.StepApproval {
	return api.StepApproval{
		Who:        Attribution(in.Who),
		OnBehalfOf: in.For,
		Deny:       in.Deny,
		Hash:       in.Hash,
		Time:       clock.Time(in.At),
	}
}

// Pause converts a stored value to [api.Pause].
func Pause(in *recovery.Pause, clock Clock) *api.Pause {
	if in == nil {
		return nil
	}
	return &api.Pause{
		By:        in.By,
		Reason:    in.Reason,
		Index:     in.Index,
		ResumedBy: in.ResumedBy,
		Started:   clock.Time(in.Began),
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
		TargetLag:   StandbyLag(in.Expected),
		Tables:      Slice(in.Tables, TableSummary),
		Measurement: Measurement(in.Measured),
		EffectDelay: api.Duration(in.TookEffect),
		Unconfirmed: in.Unconfirmed,
	}
}
