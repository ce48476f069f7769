package cli

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/internal/usererror"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/doctor"
)

func (a *app) alertCommand() command {
	oneArg := cobra.ExactArgs(1)
	openAlertIDs := func(ctx context.Context) ([]string, error) {
		body, err := fetchJSON[api.AlertsBody](ctx, a, "/v1/alerts")
		return mapSlice(body.Alerts, func(al *api.Alert) string { return fmt.Sprint(al.ID) }), err
	}
	return command{
		use:     "alert",
		short:   "List, acknowledge and test alerts",
		example: "  witnessctl alert list\n  witnessctl alert ack 4711",
		sub: []command{
			{
				use:     "list",
				flags:   a.listAlerts,
				short:   "List open alerts",
				example: "  witnessctl alert list\n  witnessctl alert list --all",
			},
			a.alertKindsCommand(),
			{
				use:      "show ID",
				args:     oneArg,
				complete: openAlertIDs,
				run:      showPath(a, "/v1/alerts/%s", writeAlert),
				short:    "Show an alert with its cause, next steps and notification history",
				example:  "  witnessctl alert show 4711",
			},
			{
				use:      "ack ID",
				args:     oneArg,
				complete: openAlertIDs,
				changes:  reasonOptional,
				run:      a.acknowledgeAlert,
				short:    "Acknowledge an alert and stop its escalation",
				example:  "  witnessctl alert ack 4711 --reason 'on my way to the rack'",
			},
			{
				use:      "test [RECEIVER]",
				args:     cobra.MaximumNArgs(1),
				complete: a.receiverNames,
				run:      a.testReceivers,
				short:    "Send a test notification from each witness to one or all alert receivers",
				long: `Each witness sends a real notification that is marked TEST, at the lowest severity
that the receiver accepts. This can page the on-call operator. The test is not
recorded as an alert. If a witness cannot deliver the notification, the command prints
the error and exits with 1.`,
				example: "  witnessctl alert test pager\n  witnessctl alert test",
			},
			{
				use:     "review [MONTH]",
				args:    cobra.MaximumNArgs(1),
				run:     a.reviewAlerts,
				short:   "List the unacknowledged alerts of a month (default: last month)",
				example: "  witnessctl alert review\n  witnessctl alert review 2027-03",
			},
		},
	}
}

// listAlerts defines the flags of `alert list` and returns its action.
func (a *app) listAlerts(c *cobra.Command) action {
	all := c.Flags().Bool("all", false, "include resolved alerts")
	limit := c.Flags().Int("limit", alert.MaxOpen, "maximum number of recent alerts to list")
	return func(ctx context.Context, _ []string) error {
		request := getCall("/v1/alerts", buildQuery("all", fmt.Sprint(*all), "limit", fmt.Sprint(*limit)))
		return sendAndPrint(ctx, a, request, func(w io.Writer, body *api.AlertsBody) { writeAlerts(w, body, *all) })
	}
}

// writeAlerts prints a table of alerts, and a warning if no receiver is configured.
func writeAlerts(w io.Writer, body *api.AlertsBody, includesResolved bool) {
	writeReadOnlyNote(w, &body.Meta)
	t := &table{head: []string{"ID", "Since", "Severity", "State", "Notified", "Summary"}, endsWithMessage: true}
	for _, al := range body.Alerts {
		receiverLabels := mapSlice(al.Deliveries, func(d api.AlertDelivery) string {
			// The notifications of an alert are numbered. The receiver has not accepted the latest
			// one yet.
			if d.LastDelivered < d.LastDue {
				return d.Receiver + " (pending)"
			}
			return d.Receiver
		})
		notified := textutil.OrDefault(textutil.JoinFirst(receiverLabels, 3), "none")
		summary := al.WorstCondition().Describe()
		t.add(fmt.Sprint(al.ID), formatTime(al.Since), al.Severity, formatAlertState(al), notified, summary)
	}
	if len(body.Alerts) > 0 {
		t.write(w)
	}
	switch {
	case body.Receivers == 0:
		writeLine(w, "Alerting is off, because no alert receiver is configured. "+
			"Check for problems with `witnessctl status`. To add a receiver, see docs/guides/alerts.md.")
	case len(body.Alerts) == 0 && includesResolved:
		fmt.Fprintln(w, "No alerts have been raised.")
	case len(body.Alerts) == 0:
		fmt.Fprintln(w, "No alerts are open.")
	}
}

func formatAlertState(al *api.Alert) string {
	switch {
	case !al.IsOpen():
		return "resolved"
	case al.IsAcknowledged():
		return "acknowledged"
	case al.Flapping:
		return "flapping"
	}
	return "open"
}

// writeAlert prints one alert with its conditions, next steps, history and undelivered
// notifications.
func writeAlert(w io.Writer, body *api.AlertBody) {
	writeReadOnlyNote(w, &body.Meta)
	al := body.Alert
	title := alert.KindOf(al.WorstCondition().Kind).Title
	fmt.Fprintf(w, "Alert %d (%s, %s): %s\n", al.ID, al.Severity, formatAlertState(al), title)
	if len(al.Clusters) > 0 {
		fmt.Fprintf(w, "Affected clusters: %s\n", textutil.JoinFirst(al.Clusters, 20))
	}
	for _, c := range al.Conditions {
		if slices.Contains(body.Cleared, c.Subject) {
			writeLinesf(w, "[cleared] %s (alert kind: %s)\n", c.Describe(), c.Kind)
			fmt.Fprintln(w, "    This condition is no longer detected. "+
				"The alert is resolved when all of its conditions have stayed cleared for `alerts.resolve_after` "+
				"(default 1m). A flapping alert takes longer.")
			continue
		}
		writeLinesf(w, "%s (alert kind: %s)\n", c.Describe(), c.Kind)
		if al.IsOpen() {
			fmt.Fprintf(w, "    If no action is taken: %s\n", c.IfIgnored)
			doctor.WriteRemedies(w, c.NextSteps)
		}
	}
	writeAlertHistory(w, al)
	for _, d := range al.Deliveries {
		if d.LastDelivered < d.LastDue {
			writeLinesf(w, "The latest notification has not been delivered to receiver %s yet. "+
				"Test the receiver with `witnessctl alert test %[1]s`.\n", d.Receiver)
		}
	}
	if len(al.Deliveries) == 0 {
		writeLine(w,
			"No receiver matches this alert, so no notification was sent. Check these settings of each receiver: "+
				"`min_severity`, `tiers`, `clusters`, `during` and `escalation_delay`.")
	}
}

// writeAlertHistory prints when an alert was detected, raised, delivered, acknowledged and
// resolved, in chronological order.
func writeAlertHistory(w io.Writer, al *api.Alert) {
	type line struct {
		wall time.Time
		text string
	}
	lines := []line{{al.Since, "problem first detected"}}
	for i, s := range al.Stages {
		verb := "raised again"
		if i == 0 {
			verb = "raised"
		}
		lines = append(lines, line{s.Time, fmt.Sprintf("%s as %s, with severity %s", verb, s.Kind, s.Severity)})
	}
	for _, d := range al.Deliveries {
		// LastDelivered is the number of the latest notification that the receiver has accepted, or
		// 0 if there is none.
		if d.LastDelivered > 0 {
			lines = append(lines, line{d.FirstDeliveredAt, d.Receiver + " was notified"})
		}
		if d.LastDeliveredAt.After(d.FirstDeliveredAt) {
			lines = append(lines, line{
				d.LastDeliveredAt,
				fmt.Sprintf("%s was notified again (notification %d for this alert, sent by witness %s)",
					d.Receiver, d.LastDelivered, d.Via),
			})
		}
	}
	if al.Ack != nil {
		user := textutil.OrUnnamedUser(al.Ack.Who.String())
		lines = append(lines, line{al.Ack.Time, "acknowledged by " + user + formatReasonSuffix(al.Ack.Who.Reason)})
	}
	if !al.IsOpen() {
		lines = append(lines, line{al.ResolvedAt, "resolved"})
	}
	slices.SortStableFunc(lines, func(a, b line) int { return a.wall.Compare(b.wall) })
	for _, l := range lines {
		fmt.Fprintln(w, usererror.Wrap("  "+formatTime(l.wall)+"  "+l.text))
	}
}

// acknowledgeAlert runs `alert ack`, which stops the escalation of an alert.
func (a *app) acknowledgeAlert(ctx context.Context, args []string) error {
	request := postCall(apiPath("alerts", args[0], "acknowledge"), api.AcknowledgeRequest{By: a.by, Reason: a.reason})
	return sendAndPrint(ctx, a, request.asRepeatable(), func(w io.Writer, body *api.AlertBody) {
		if ack := body.Alert.Ack; ack != nil {
			user := textutil.OrUnnamedUser(ack.Who.String())
			fmt.Fprintf(w, "Alert %d was acknowledged by %s at %s.\n", body.Alert.ID, user, formatTime(ack.Time))
		}
	})
}

// reviewAlerts runs `alert review`, which summarizes the unacknowledged alerts of one month.
func (a *app) reviewAlerts(ctx context.Context, args []string) error {
	request := getCall("/v1/alert-review", buildQuery("month", optionalArg(args, 0)))
	return sendAndPrint(ctx, a, request, func(w io.Writer, body *adminapi.AlertReviewBody) {
		writeReadOnlyNote(w, &body.Meta)
		t := &table{head: []string{"Count", "Kind", "Subject", "Severity", "Longest duration", "Last alert"}}
		total := 0
		for _, u := range body.Unacknowledged {
			total += u.Count
			bar := fmt.Sprintf("%3d %s", u.Count, strings.Repeat("▇", min(u.Count, 20)))
			longest := textutil.FormatAge(u.Longest.Std().Round(time.Second))
			t.add(bar, u.Kind, u.RootCause, u.Severity, longest, fmt.Sprint(u.LastAlertID))
		}
		fmt.Fprintf(w, "%s: %s sent, %d not acknowledged\n",
			body.Month, textutil.FormatCount(body.Alerts, "alert"), total)
		if total > 0 {
			t.write(w)
		}
	})
}
