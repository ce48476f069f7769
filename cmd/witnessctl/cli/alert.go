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
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/doctor"
)

func (a *app) alertCommand() command {
	one, open := cobra.ExactArgs(1), func(ctx context.Context) ([]string, error) {
		body, err := fetch[api.AlertsBody](ctx, a, "/v1/alerts")
		return each(body.Alerts, func(al *api.Alert) string { return fmt.Sprint(al.ID) }), err
	}
	return command{
		use: "alert", short: "List, acknowledge and test alerts", example: "  witnessctl alert list\n  witnessctl alert ack 4711",
		sub: []command{
			{use: "list", flags: a.listAlerts, short: "List open alerts", example: "  witnessctl alert list\n  witnessctl alert list --all"},
			a.alertKindsCommand(),
			{
				use: "show ID", args: one, complete: open, run: show(a, "/v1/alerts/%s", writeAlert), short: "Show an alert with its cause, next steps and notification history",
				example: "  witnessctl alert show 4711",
			},
			{
				use: "ack ID", args: one, complete: open, changes: recorded, run: a.acknowledge, short: "Acknowledge an alert and stop its escalation",
				example: "  witnessctl alert ack 4711 --reason 'on my way to the rack'",
			},
			{
				use: "test [RECEIVER]", args: cobra.MaximumNArgs(1), complete: a.receivers, run: a.testReceivers, short: "Send a test notification from each witness to one or all receivers",
				long: `Each witness sends a real notification that is marked TEST, at the lowest severity
that the receiver accepts. This can page the on-call operator. The test is not
recorded as an alert. If a witness cannot deliver the notification, the command prints
the error and exits with 1.`,
				example: "  witnessctl alert test pager\n  witnessctl alert test",
			},
			{
				use: "review [MONTH]", args: cobra.MaximumNArgs(1), run: a.reviewAlerts, short: "List the unacknowledged alerts of a month (default: last month)",
				example: "  witnessctl alert review\n  witnessctl alert review 2027-03",
			},
		},
	}
}

func (a *app) listAlerts(c *cobra.Command) action {
	all, limit := c.Flags().Bool("all", false, "include resolved alerts"), c.Flags().Int("limit", alert.MaxOpen, "maximum number of recent alerts to list")
	return func(ctx context.Context, _ []string) error {
		return do(ctx, a, get("/v1/alerts", query("all", fmt.Sprint(*all), "limit", fmt.Sprint(*limit))), func(w io.Writer, body *api.AlertsBody) {
			readOnlyNote(w, &body.Meta)
			t := &table{head: []string{"ID", "Since", "Severity", "State", "Notified", "Summary"}}
			for _, al := range body.Alerts {
				told := each(al.Deliveries, func(d api.AlertDelivery) string {
					return d.Receiver + textutil.Either(d.LastDelivered < d.LastDue, " (pending)", "")
				})
				t.add(fmt.Sprint(al.ID), when(al.Since), al.Severity, alertState(al), textutil.OrDefault(textutil.JoinFirst(told, 3), "none"), al.WorstCondition().Describe())
			}
			if len(body.Alerts) > 0 {
				t.write(w)
			}
			switch {
			case body.Receivers == 0:
				fmt.Fprintln(w, "Alerting is off, because no alert receiver is configured. "+
					"Check for problems with `witnessctl status`. To add a receiver, see docs/guides/alerts.md.")
			case len(body.Alerts) == 0:
				fmt.Fprintln(w, textutil.Either(*all, "No alerts have been raised.", "No alerts are open."))
			}
		})
	}
}

func alertState(al *api.Alert) string {
	switch {
	case !al.IsOpen():
		return "resolved"
	case al.IsAcknowledged():
		return "acknowledged"
	}
	return textutil.Either(al.Flapping, "flapping", "open")
}

func writeAlert(w io.Writer, body *api.AlertBody) {
	readOnlyNote(w, &body.Meta)
	al := body.Alert
	fmt.Fprintf(w, "Alert %d (%s, %s): %s\n", al.ID, al.Severity, alertState(al), alert.KindOf(al.WorstCondition().Kind).Title)
	if len(al.Clusters) > 0 {
		fmt.Fprintf(w, "Affected clusters: %s\n", textutil.JoinFirst(al.Clusters, 20))
	}
	for _, c := range al.Conditions {
		fmt.Fprintf(w, "%s (%s)\n", c.Describe(), c.Kind)
		if al.IsOpen() {
			fmt.Fprintf(w, "    If no action is taken: %s\n", c.IfIgnored)
			doctor.WriteRemedies(w, c.NextSteps)
		}
	}
	type line struct {
		wall time.Time
		text string
	}
	lines := []line{{al.Since, "problem first detected"}}
	for i, s := range al.Stages {
		lines = append(lines, line{s.Time, fmt.Sprintf("%s as %s, with severity %s", textutil.Either(i == 0, "raised", "raised again"), s.Kind, s.Severity)})
	}
	for _, d := range al.Deliveries {
		if d.LastDelivered > 0 {
			lines = append(lines, line{d.FirstDeliveredAt, d.Receiver + " was notified"})
		}
		if d.LastDeliveredAt.After(d.FirstDeliveredAt) {
			lines = append(lines, line{d.LastDeliveredAt, fmt.Sprintf("%s accepted notification %d from witness %s", d.Receiver, d.LastDelivered, d.Via)})
		}
	}
	if al.Ack != nil {
		lines = append(lines, line{al.Ack.Time, "acknowledged by " + textutil.OrUnnamedUser(al.Ack.Who.String()) + givenReason(al.Ack.Who.Reason)})
	}
	if !al.IsOpen() {
		lines = append(lines, line{al.ResolvedAt, "resolved"})
	}
	slices.SortStableFunc(lines, func(a, b line) int { return a.wall.Compare(b.wall) })
	for _, l := range lines {
		fmt.Fprintf(w, "  %s  %s\n", when(l.wall), l.text)
	}
	for _, d := range al.Deliveries {
		if d.LastDelivered < d.LastDue {
			fmt.Fprintf(w, "The latest notification has not been delivered to %s yet. Test the receiver with `witnessctl alert test %[1]s`.\n", d.Receiver)
		}
	}
	if len(al.Deliveries) == 0 {
		fmt.Fprintln(w, "No receiver matches this alert, so no notification was sent. Check these settings of each receiver: "+
			"`min_severity`, `tiers`, `clusters`, `during` and `escalation_delay`.")
	}
}

func (a *app) acknowledge(ctx context.Context, args []string) error {
	return do(ctx, a, post(path("alerts", args[0], "acknowledge"), api.AcknowledgeRequest{By: a.by, Reason: a.reason}).repeatable(), func(w io.Writer, body *api.AlertBody) {
		if ack := body.Alert.Ack; ack != nil {
			fmt.Fprintf(w, "Alert %d was acknowledged by %s at %s.\n", body.Alert.ID, textutil.OrUnnamedUser(ack.Who.String()), when(ack.Time))
		}
	})
}

func (a *app) reviewAlerts(ctx context.Context, args []string) error {
	return do(ctx, a, get("/v1/alert-review", query("month", optional(args, 0))), func(w io.Writer, body *adminapi.AlertReviewBody) {
		readOnlyNote(w, &body.Meta)
		t, count := &table{head: []string{"Count", "Kind", "Subject", "Severity", "Longest duration", "Last alert"}}, 0
		for _, u := range body.Unacknowledged {
			count += u.Count
			t.add(fmt.Sprintf("%3d %s", u.Count, strings.Repeat("▇", min(u.Count, 20))), u.Kind, u.RootCause, u.Severity, textutil.FormatAge(u.Longest.Std().Round(time.Second)), fmt.Sprint(u.LastAlertID))
		}
		fmt.Fprintf(w, "%s: %s sent, %d not acknowledged\n", body.Month, textutil.FormatCount(body.Alerts, "alert"), count)
		if count > 0 {
			t.write(w)
		}
	})
}
