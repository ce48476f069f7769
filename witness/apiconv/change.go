package apiconv

import (
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/change"
)

// Change converts a stored change of the configuration. The result omits the content, which may
// contain secrets.
func Change(in *change.Change) api.ConfigChange {
	out := api.ConfigChange{
		ID:           in.ID,
		Status:       in.Status,
		Emergency:    in.IsEmergency(),
		By:           in.By,
		Principal:    in.Author.Principal,
		Reason:       in.Author.Reason,
		Ticket:       in.Author.Ticket,
		Submitted:    Time(in.SubmittedAt),
		BaseVersion:  in.BaseVersion,
		Version:      in.Version,
		Differences:  len(in.Summary.Lines) + in.Summary.Omitted,
		RestoredFrom: in.RestoredFrom,
	}
	if in.Status == change.StatusPending {
		out.Expires = Time(in.SubmittedAt + in.Timeout.Milliseconds())
	}
	if d := in.Decision; d != nil {
		out.Decision = &api.ChangeDecision{By: d.By, Reason: d.Reason, At: Time(d.At)}
	}
	return out
}

// ChangeRequirements converts the requirements of a change. It returns nil for nil.
func ChangeRequirements(in *change.Requirements) *api.ChangeRequirements {
	if in == nil {
		return nil
	}
	return &api.ChangeRequirements{
		Ticket:   in.Policy.RequiresTicket(),
		Approval: in.Policy.RequiresApproval(),
		Freezes:  append([]string{}, in.Freezes...),
	}
}
