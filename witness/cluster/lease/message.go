package lease

import (
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/entry"
)

// maxHistory limits the length of the name of a history in a position, in bytes.
const maxHistory = 128

// ValidateReport returns an error with [entry.CodeInvalid] if a warning, a member name or a history
// name in the report is too long, or if the current history is not in the position. The struct tags
// of the API cannot express these rules.
func ValidateReport(r *MemberReport) *entry.Error {
	for _, warning := range r.Warnings {
		if len(warning) > api.MaxReportText {
			return entry.Errorf(entry.CodeInvalid,
				"the agent's status report was rejected. A warning in the report is too long (%d bytes, limit %d). "+
					"Shorten the entry in `warnings`",
				len(warning), api.MaxReportText)
		}
	}
	for _, member := range r.Unreachable {
		if len(member) > api.MaxReportText {
			return entry.Errorf(entry.CodeInvalid,
				"the agent's status report was rejected. "+
					"A member name in its `unreachable` list is too long (%d bytes, limit %d)",
				len(member), api.MaxReportText)
		}
	}
	if _, isListed := r.Position[r.CurrentHistory]; r.CurrentHistory != "" && !isListed {
		return entry.Errorf(entry.CodeInvalid,
			"the agent's status report was rejected, because its `current_history` is invalid. That field must name "+
				"one of the entries in the report's `position` map, which has no entry %q. Fix the driver or client "+
				"that produces the report",
			r.CurrentHistory)
	}
	for history := range r.Position {
		if len(history) > maxHistory {
			return entry.Errorf(entry.CodeInvalid,
				"the agent's status report was rejected. The name of a replication stream is too long (%d bytes, "+
					"limit %d). Shorten the name in the `position` that your script or API client reports",
				len(history), maxHistory)
		}
	}
	return nil
}
