package cli

import (
	"context"
	"fmt"
	"io"
	"net/url"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/change"
)

func (a *app) changeCommand() command {
	oneArg := cobra.ExactArgs(1)
	idsWithStatus := func(status string) func(context.Context) ([]string, error) {
		return func(ctx context.Context) (ids []string, err error) {
			body, err := fetchJSON[api.ChangesBody](ctx, a, "/v1/changes")
			for _, c := range body.Changes {
				if status == "" || c.Status == status {
					ids = append(ids, fmt.Sprint(c.ID))
				}
			}
			return ids, err
		}
	}
	return command{
		use:   "change",
		short: "List, approve and review configuration changes",
		long: `The change_review section of the configuration can require a ticket and the approval of a
second user for each change. "witnessctl apply" then submits the change for approval instead
of applying it. A change that was applied with --emergency must be reviewed afterwards.`,
		example: "  witnessctl change list\n  witnessctl change approve 4711 --reason 'matches the ticket'",
		sub: []command{
			{
				use:     "list",
				run:     showPath(a, "/v1/changes", writeChanges),
				short:   "List pending, unreviewed and recent changes",
				example: "  witnessctl change list\n  witnessctl change list -o json",
			},
			{
				use:      "show ID",
				args:     oneArg,
				complete: idsWithStatus(""),
				run:      showPath(a, "/v1/changes/%s", writeChange),
				short:    "Show a configuration change and what it modifies, with secrets masked",
				example:  "  witnessctl change show 4711",
			},
			{
				use:      "approve ID",
				args:     oneArg,
				complete: idsWithStatus(change.StatusPending),
				changes:  reasonRequired,
				run:      a.decideChange("approve"),
				short:    "Approve another user's change, and apply it",
				long: `Apply exactly the change that "witnessctl change show ID" prints. You cannot approve your
own change. Approval is also refused if you issued the author's credentials, or if the
author issued yours. This prevents self-approval through a second account. You cannot
approve a change during a change freeze.`,
				example: "  witnessctl change approve 4711 --reason 'matches the ticket'",
			},
			{
				use:      "reject ID",
				args:     oneArg,
				complete: idsWithStatus(change.StatusPending),
				changes:  reasonRequired,
				run:      a.decideChange("reject"),
				short:    "Reject a pending change, or withdraw your own",
				example:  "  witnessctl change reject 4711 --reason 'wrong host'",
			},
			{
				use:      "review ID",
				args:     oneArg,
				complete: idsWithStatus(change.StatusUnreviewed),
				changes:  reasonRequired,
				run:      a.decideChange("review"),
				short:    "Record your review of another user's emergency change",
				long: `Record that you have reviewed a change that was applied with --emergency. Your review
resolves the alert about that change, but does not modify the configuration. To undo the
change, apply another change.`,
				example: "  witnessctl change review 4711 --ticket INC-88 --reason 'the change was necessary'",
			},
		},
	}
}

// decideChange returns the action of `change approve`, `change reject` or `change review`.
func (a *app) decideChange(verb string) action {
	return func(ctx context.Context, args []string) error {
		call := postCall(apiPath("changes", args[0], verb), api.ReasonRequest{By: a.by, Reason: a.reason})
		return sendAndPrint(ctx, a, call, func(w io.Writer, body *adminapi.ChangeBody) {
			switch c := &body.Change; c.Status {
			case change.StatusApplied:
				fmt.Fprintf(w, "Change %d was approved and applied. The configuration is now at version %d.\n",
					c.ID, c.Version)
			default:
				fmt.Fprintf(w, "Change %d was %s.\n", c.ID, c.Status)
			}
		})
	}
}

// writeChanges prints a table of changes.
func writeChanges(w io.Writer, body *api.ChangesBody) {
	writeReadOnlyNote(w, &body.Meta)
	t := &table{head: []string{"ID", "Submitted", "Status", "Author", "Ticket", "Decided by", "Reason"}}
	for _, c := range body.Changes {
		decidedBy := ""
		if c.Decision != nil {
			decidedBy = c.Decision.By
		}
		t.add(fmt.Sprint(c.ID), formatTime(c.Submitted), c.Status, orDash(c.By), orDash(c.Ticket), orDash(decidedBy),
			orDash(c.Reason))
	}
	if len(body.Changes) > 0 {
		t.write(w)
	}
	switch {
	case !body.Enabled:
		fmt.Fprintln(w, "Change review is off. To turn it on, see docs/guides/change-review.md.")
	case len(body.Changes) == 0:
		fmt.Fprintln(w, "No change has been submitted for review yet.")
	}
}

// writeChange prints a change, its differences, and the command that an open change waits for.
func writeChange(w io.Writer, body *adminapi.ChangeBody) {
	writeReadOnlyNote(w, &body.Meta)
	c := &body.Change
	field := func(label, value string) {
		if value != "" {
			fmt.Fprintf(w, "%-10s %s\n", label, value)
		}
	}
	field("change", fmt.Sprint(c.ID))
	field("status", c.Status)
	field("author", c.By)
	field("submitted", formatTime(c.Submitted))
	field("ticket", c.Ticket)
	field("reason", c.Reason)
	if !c.Expires.IsZero() {
		field("expires", formatTime(c.Expires))
	}
	if d := c.Decision; d != nil {
		field("decided", fmt.Sprintf("by %s at %s: %s", d.By, formatTime(d.At), d.Reason))
	}
	if c.Version != 0 {
		field("version", fmt.Sprint(c.Version))
	}
	fmt.Fprintln(w)
	writeChangeContent(w, body)
	switch c.Status {
	case change.StatusPending:
		writeFreezes(w, body.Requirements)
		fmt.Fprintf(w, "\nTo apply this change, a second user runs:\n"+
			"  witnessctl change approve %d --reason TEXT\n", c.ID)
	case change.StatusUnreviewed:
		fmt.Fprintf(w, "\nThis change was applied without review. A second user must check it, and then run:\n"+
			"  witnessctl change review %d --reason TEXT\n", c.ID)
	}
}

// writeChangeContent prints the differences that a change makes or has made.
func writeChangeContent(w io.Writer, body *adminapi.ChangeBody) {
	switch c := &body.Change; {
	case c.RestoredFrom != "":
		writeLinesf(w, "The witnesses were restored from %s. "+
			"Configuration changes that are newer than the restored data are lost, and Quorate cannot list them.\n"+
			"To find them, compare the output of `witnessctl config show` with your "+
			"configuration files.\n", c.RestoredFrom)
	case c.Status == change.StatusPending:
		writeConfigChanges(w, &adminapi.ConfigApplyResponse{Changes: body.Changes, Losses: body.Losses})
	default:
		for _, line := range body.Summary {
			fmt.Fprintln(w, line)
		}
		if omitted := c.Differences - len(body.Summary); omitted > 0 {
			fmt.Fprintf(w, "This list omits %s, because the full list was too long to store.\n",
				formatCount(omitted, "difference"))
		}
	}
}

// writeRequirements prints what change review demands of a change. needs may be nil.
func writeRequirements(w io.Writer, needs *api.ChangeRequirements) {
	if needs == nil {
		return
	}
	if needs.Ticket {
		fmt.Fprintln(w, "change review: this change requires a ticket (--ticket)")
	}
	if needs.Approval {
		fmt.Fprintln(w, "change review: a second user must approve this change")
	}
	writeFreezes(w, needs)
}

// writeFreezes prints the change freezes that block a change. needs may be nil.
func writeFreezes(w io.Writer, needs *api.ChangeRequirements) {
	if needs != nil && len(needs.Freezes) > 0 {
		fmt.Fprintf(w, "change review: this change cannot take effect during the current change freeze (%s)\n",
			strings.Join(needs.Freezes, ", "))
	}
}

// addEmergencyFlag defines --emergency for a command that changes the configuration.
func (a *app) addEmergencyFlag(c *cobra.Command) {
	c.Flags().BoolVar(&a.emergency, "emergency", false,
		"apply now without a ticket or approval, even in a change freeze. "+
			"A second user must review the change afterwards")
}

// markEmergency adds the parameter for --emergency to the query of a configuration change.
func (a *app) markEmergency(q url.Values) {
	if a.emergency {
		q.Set("emergency", "1")
	}
}

// pendingChangeError returns an error with the exit code [ExitApprovalPending] if the witnesses have
// stored a change for approval instead of applying it. Otherwise it returns nil.
func pendingChangeError(result *adminapi.ConfigApplyResponse) error {
	if result.Pending == 0 {
		return nil
	}
	return &exitError{ExitApprovalPending, fmt.Errorf(
		"nothing was applied yet, because change %d needs approval from a second user. Ask that user to read the "+
			"change with `witnessctl change show %[1]d`, and then to run `witnessctl change approve %[1]d --reason "+
			"TEXT`", result.Pending)}
}
