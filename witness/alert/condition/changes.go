package condition

import (
	"fmt"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/change"
)

// changeConditions returns a condition for each change of the configuration that waits for its
// approval or its review.
func changeConditions(s *witness.State) (out []alert.Condition) {
	for _, c := range s.Changes.All() {
		if !c.IsOpen() {
			continue
		}
		kind, verb := alert.ChangePending, "approve"
		text := "configuration change %d by %s is waiting for approval from a second user"
		if c.Status == change.StatusUnreviewed {
			kind, verb = alert.ChangeUnreviewed, "review"
			text = "emergency change %d by %s has not been reviewed by a second user"
		}
		condition := alert.NewCondition(kind, fmt.Sprint(c.ID), text, c.ID, textutil.OrUnnamedUser(c.By))
		out = append(out, withSteps(condition,
			api.Remedy{Text: "read the change:", Command: fmt.Sprint("witnessctl change show ", c.ID)},
			api.Remedy{
				Text:    "if you are not its author, " + verb + " the change:",
				Command: fmt.Sprintf("witnessctl change %s %d --reason 'checked'", verb, c.ID),
			}))
	}
	return out
}
