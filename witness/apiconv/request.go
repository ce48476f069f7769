package apiconv

import (
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/health"
)

// Request converts a stored value to [api.Request].
func Request(in *cluster.Request) *api.Request {
	if in == nil {
		return nil
	}
	return &api.Request{
		ID:                in.ID,
		Kind:              in.Kind,
		Host:              in.Host,
		Cluster:           in.Cluster,
		To:                in.To,
		By:                in.By,
		Principal:         in.Principal,
		OnBehalfOf:        in.OnBehalfOf,
		Requester:         in.Requester,
		Reason:            in.Reason,
		Ticket:            in.Ticket,
		IdempotencyKey:    in.IdempotencyKey,
		Override:          in.Override,
		Status:            in.Status,
		Rule:              in.Rule,
		Message:           in.Message.String(),
		Action:            in.Action,
		PowerOffAction:    in.PowerOffAction,
		Approvals:         Slice(in.Approvals, Approval),
		Execution:         in.Execution,
		Started:           in.Started,
		Timeout:           api.Duration(in.Timeout),
		Time:              Time(in.Wall),
		EndedAt:           Time(in.EndedWall),
		ApprovalExpiresAt: Clock{in.Wall, in.At}.Time(in.ApprovalExpiresAt),
	}
}

// Approval converts a stored value to [api.Approval].
func Approval(in cluster.Approval) api.Approval {
	return api.Approval{
		By:        in.By,
		Principal: in.Principal,
		Reason:    in.Reason,
		Index:     in.Index,
		Time:      Time(in.Wall),
	}
}

// Action converts a stored value to [api.Action].
func Action(in *cluster.Action) *api.Action {
	if in == nil {
		return nil
	}
	return &api.Action{
		ID:             in.ID,
		Index:          in.Index,
		Kind:           in.Kind,
		Host:           in.Host,
		Cluster:        in.Cluster,
		Epoch:          in.Epoch,
		Executor:       in.Executor,
		ExecutedBy:     in.ExecutedBy,
		Request:        in.Request,
		Rule:           in.Rule,
		DecisionReason: in.DecisionReason,
		Outcome:        string(in.Outcome),
		EvidenceKind:   api.Evidence(in.EvidenceKind),
		Reason:         in.Reason.String(),
		Evidence:       in.Evidence,
		PlannedAt:      Time(in.Wall),
		EndedAt:        Time(in.EndedWall),
		Cancelable:     in.Cancelable,
		DeferIf:        in.DeferIf,
	}
}

// Preview converts the result of evaluating the rules for a dry run to [api.Preview].
func Preview(in *cluster.Verdict) *api.Preview {
	if in == nil {
		return nil
	}
	return &api.Preview{
		Subject:      in.Subject,
		Summary:      in.Summary,
		DecisiveRule: in.DecisiveRule,
		Findings:     Slice(in.Findings, Finding),
		Decision:     Decision(in.Decision),
	}
}

// Decision converts a stored value to [api.Decision].
func Decision(in *cluster.Decision) *api.Decision {
	if in == nil {
		return nil
	}
	return &api.Decision{
		Cluster:       in.Cluster,
		Epoch:         in.Epoch,
		Rule:          in.Rule,
		Reason:        in.Reason,
		Findings:      Slice(in.Findings, Finding),
		Actions:       Slice(in.Actions, PlannedAction),
		Request:       in.Request,
		Refuse:        in.Refuse,
		AwaitApproval: in.AwaitApproval,
		JoinAction:    in.JoinAction,
	}
}

// PlannedAction converts a stored value to [api.PlannedAction].
func PlannedAction(in cluster.PlannedAction) api.PlannedAction {
	return api.PlannedAction{
		Kind:     in.Kind,
		Host:     in.Host,
		Member:   in.Member,
		To:       in.To,
		Executor: in.Executor,
		Evidence: api.Evidence(in.Evidence),
	}
}

// Finding converts a stored value to [api.Finding].
func Finding(in health.Finding) api.Finding {
	return api.Finding{
		Rule:    in.Rule,
		Inputs:  in.Inputs,
		Verdict: in.Verdict,
		Text:    in.Text,
	}
}
