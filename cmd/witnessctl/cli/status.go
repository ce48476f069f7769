package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/connlimit"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/doctor"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/message"
)

func (a *app) statusCommand() command {
	return command{
		use:   "status",
		flags: a.showStatus,
		short: "Show the health of the witnesses and clusters, and any required action",
		long: `The first line shows the worst health status among the witnesses and the clusters:
` + healthStatusHelp + `

The output then lists the witnesses and any problems that need an operator. For the ten
clusters with the worst protection, the output forecasts whether a failover would be
automatic, how long the failover would take, and how much data would be lost. The forecast
covers three scenarios: the primary's host fails, that host and its BMC fail together, or
the primary's site fails.

A severe problem is marked with "!", and a problem that can wait is marked with "?".

With --watch, the command shows a live overview until you press q or Ctrl-C. The overview
lists required actions, running operations, clusters, and the latest events. If the
output is not a terminal, the overview is printed after each change. If a witness fails
or loses its quorum, the command connects to another witness and keeps watching.

With --exit-code, the exit code reports the worst health status. The code is 0 for
"protected", "partial" and "unfenced", 10 for "unprotected", 11 for "switchover", 12 for
"suspect", 13 for "failover" and 14 for "down". The flag --strict works like --exit-code,
but returns 15 for "partial" and "unfenced". Without these flags, the exit code is 0
whenever a witness responds.`,
		example: "  witnessctl status\n  witnessctl status -o json\n  witnessctl status --exit-code\n" +
			"  witnessctl status --watch\n  witnessctl status --watch --name shop --status down,failover",
	}
}

// showStatus defines the flags of `witnessctl status` and returns its action, which prints the
// health of the witnesses and clusters. With --exit-code or --strict, the exit code reflects the
// health status.
func (a *app) showStatus(c *cobra.Command) action {
	var useExitCode, strict bool
	c.Flags().BoolVar(&strict, "strict", false,
		"report the health status in the exit code. The code is 0 only if the status is 'protected'")
	c.Flags().BoolVar(&useExitCode, "exit-code", false, "report the health status in the exit code")
	isWatching := c.Flags().BoolP("watch", "w", false, "show a live overview")
	watch := a.watchStatus(c)
	c.MarkFlagsMutuallyExclusive("watch", "exit-code")
	c.MarkFlagsMutuallyExclusive("watch", "strict")
	return func(ctx context.Context, args []string) error {
		if *isWatching {
			return watch(ctx, args)
		}
		if i := slices.IndexFunc(watchFlags, c.Flags().Changed); i >= 0 {
			return fmt.Errorf("--%s requires --watch", watchFlags[i])
		}
		var s adminapi.StatusBody
		if err := a.get(ctx, "/v1/status", nil, &s); err != nil {
			return err
		}
		a.saveWitnessAddresses(s.Witnesses)
		if err := a.print(s, func(w io.Writer) { writeStatus(w, &s) }); err != nil {
			return err
		}
		switch status := s.Health.Status; {
		// OK is true for the statuses protected, partial and unfenced.
		case strict && status.OK() && status != health.Protected:
			return &exitError{code: exitNotProtected}
		case strict || useExitCode:
			return healthExitError(status)
		}
		return nil
	}
}

// healthExitError returns an error with the exit code of a health status, or nil if that code is 0.
// An unknown status from a later version is an error, because it must not be mistaken for success.
func healthExitError(status health.Status) error {
	code, known := healthExitCodes[status]
	switch {
	case !known:
		return fmt.Errorf("this version of witnessctl does not know the health status %q. Upgrade witnessctl", status)
	case code == ExitOK:
		return nil
	}
	return &exitError{code: code}
}

// healthStatusHelp explains each health status, for the help texts.
const healthStatusHelp = `  protected     failover is automatic and safe even if the primary's host fails together with its BMC or site
  partial       failover is automatic if the host fails, but manual or unverified in another failure scenario,
                or a witness is so short of CPU time that a failover may be delayed
  unfenced      fencing is disabled (fencing: none), so failover relies on lease expiry alone
  unprotected   the cluster is running, but the next failure would need an operator
  switchover    a switchover to another member is in progress
  suspect       the primary may have failed, and no failover has started yet
  failover      the primary has failed, and a failover is in progress
  down          the cluster has no working primary and needs an operator`

// writeHealth prints a health status with its impact, followed by the details and the next steps.
func writeHealth(w io.Writer, h *health.Health) {
	writeMessage(w, healthLabel(h), h.Reason)
	doctor.WriteRemedies(w, h.NextSteps)
}

// healthLabel returns the prefix of a health message: the status, and the name of the cluster
// unless the message starts with it.
func healthLabel(h *health.Health) string {
	// The verb tells the name of the cluster from an ordinary first word, such as "primary".
	startsWithName := slices.ContainsFunc([]string{" is ", " has ", " would "}, func(verb string) bool {
		return strings.HasPrefix(h.Reason, h.Cluster+verb)
	})
	if h.Cluster == "" || startsWithName {
		return string(h.Status) + ": "
	}
	return string(h.Status) + ": " + h.Cluster + ": "
}

// writeStatus prints the output of `witnessctl status`: the problems first, and then the witnesses,
// the failover forecasts and a summary of the clusters.
func writeStatus(w io.Writer, s *adminapi.StatusBody) {
	writeStatusSummary(w, s)
	t := &table{head: []string{"Witness", "Role", "Alive", "Vote", "Peer", "API"}}
	for _, m := range s.Witnesses {
		role := "follower"
		switch {
		case m.Name == s.Leader:
			role = "leader"
		case m.Name == s.Node:
			role = s.Role
		}
		t.add(m.Name, role, formatLiveness(&m), yesNo(m.Voter), orDash(m.Peer), orDash(m.API))
	}
	t.write(w)
	if len(s.Quotas) > 0 {
		u := slices.MaxFunc(s.Quotas, func(x, y connlimit.Usage) int { return cmp.Compare(x.Ratio(), y.Ratio()) })
		fmt.Fprintf(w, "highest quota usage on %s: %.0f%% of the %s service's %q quota\n",
			s.Node, 100*u.Ratio(), u.Port, u.Resource)
	}
	if s.Machine != "" {
		fmt.Fprintf(w, "hardware of %s: %s\n", s.Node, s.Machine)
	}
	writeScenarios(w, s.Forecasts)
	// Only clusters with one of these statuses have a forecast. The response includes a limited
	// number of forecasts.
	running := 0
	for _, status := range []health.Status{health.Protected, health.Partial, health.Unfenced, health.Unprotected} {
		running += s.StatusCounts[string(status)]
	}
	if running > len(s.Forecasts) {
		fmt.Fprintf(w, "The forecast omits %s. Run `witnessctl cluster list` to see all clusters\n",
			formatCount(running-len(s.Forecasts), "cluster"))
	}
	fmt.Fprintf(w, "clusters: %s\n", formatStatusCounts(s.StatusCounts))
	writeRoutingSummary(w, s.Routing)
	fmt.Fprintf(w, "reported by %s: Raft index %d, term %d, configuration version %d, state hash %s\n",
		s.Node, s.Index, s.Term, s.ConfigVersion, s.Digest)
}

// formatStatusCounts formats the number of clusters in each health status, such as "1 down, 3
// protected".
func formatStatusCounts(byStatus map[string]int) string {
	var counts []string
	for status, n := range byStatus {
		counts = append(counts, fmt.Sprintf("%d %s", n, status))
	}
	return cmp.Or(strings.Join(sortInPlace(counts), ", "), "none")
}

// formatLiveness returns "yes" or "no" for whether a witness is alive, or the cause if the witness
// is impaired.
func formatLiveness(m *adminapi.WitnessInfo) string {
	if m.Impaired != nil {
		return m.Impaired.Cause
	}
	return yesNo(m.Alive)
}

// writeStatusSummary prints the start of the status: the overall health, the conditions that need
// an operator, and the power actions in progress.
func writeStatusSummary(w io.Writer, s *adminapi.StatusBody) {
	writeHealth(w, &s.Health)
	writeReadOnlyNote(w, &s.Meta)
	for i := range s.Conditions {
		if condition := &s.Conditions[i]; !isInHeadline(&s.Health, condition) {
			writeCondition(w, condition)
		}
	}
	for _, p := range s.PendingActions {
		fmt.Fprintf(w, "… %s of %s is in progress (action ID %s)\n", message.ActionName(p.Kind), p.Host, p.ID)
	}
}

// isInHeadline reports whether the first line of the status, which shows h, already describes the
// condition. That is the case for starved witnesses, for the partial protection of the cluster
// in that line, and for a severe condition of that cluster whose text starts with the same status.
func isInHeadline(h *health.Health, condition *api.Condition) bool {
	if condition.Kind == alert.Partial {
		return condition.Cluster == h.Cluster && h.Status == health.Partial
	}
	if condition.Kind == alert.WitnessCPUStarved {
		return h.Cause == health.CauseWitnessCPUStarved
	}
	isSameCluster := condition.Cluster == h.Cluster && condition.Witness == ""
	return condition.Severe && isSameCluster && strings.HasPrefix(condition.Text, string(h.Status)+": ")
}

// writeCondition prints a condition that needs an operator, with its remedies. The mark is "!" for
// a severe condition, and "?" for one that can wait.
func writeCondition(w io.Writer, condition *api.Condition) {
	mark := "?"
	if condition.Severe {
		mark = "!"
	}
	defaultSubject := "witnesses"
	if condition.Kind == alert.CheckFailing || condition.Kind == alert.TLSExpiring {
		defaultSubject = "checks"
	} else if condition.Kind == alert.BGPRouterDown || condition.Kind == alert.BGPSessionDown {
		defaultSubject = "routers"
	}
	subject := cmp.Or(condition.Cluster, condition.Host, condition.Witness, condition.DNS, condition.Site,
		defaultSubject)
	writeMessage(w, mark+" "+subject+": ", condition.Text)
	if !condition.Since.IsZero() && condition.Severity != alert.Info {
		note := "if ignored: " + condition.IfIgnored
		if condition.SuppressedBy != "" {
			note = "notifications are suppressed. Reason: " + condition.SuppressedBy
		}
		fmt.Fprintf(w, "    (%s since %s; %s)\n", condition.Severity, formatTime(condition.Since), note)
	}
	doctor.WriteRemedies(w, condition.NextSteps)
}

// explainCommand defines `witnessctl explain`, which explains the terms in the output without
// contacting a witness.
func (a *app) explainCommand() command {
	return command{
		use:   "explain [STATUS|CAUSE|ALERT-KIND]",
		args:  cobra.MaximumNArgs(1),
		run:   a.explainTerm,
		short: "Explain a health status, the cause of a status, or a kind of alert",
		long: `Explain the health statuses that "witnessctl status" and "witnessctl cluster list" show:
` + healthStatusHelp + `

If you name a health status, the command lists its possible causes and how to resolve
them. You can also give the ID of one cause, as shown in the "cause" field of "witnessctl
status -o json". If you name a kind of alert, the command prints the runbook for that
alert. To see why a specific cluster is or is not failing over, use "witnessctl cluster
explain".`,
		example: "  witnessctl explain unprotected\n  witnessctl explain device-unreachable\n" +
			"  witnessctl explain site-down",
	}
}

// explainTerm explains the health status, the cause or the kind of alert in its argument. Without
// an argument, it lists all health statuses.
func (a *app) explainTerm(_ context.Context, args []string) error {
	if len(args) == 0 {
		return a.print(health.Causes, func(w io.Writer) { fmt.Fprintln(w, healthStatusHelp) })
	}
	var found []health.CauseInfo
	var known []string
	for _, c := range health.Causes {
		if string(c.Status) == args[0] || c.ID == args[0] {
			found = append(found, c)
		}
		known = append(known, string(c.Status))
	}
	// For an unknown kind of alert, the result has no Impact.
	kind := alert.KindOf(args[0])
	switch {
	case len(found) == 0 && kind.Impact == "":
		return fmt.Errorf("%q is not a health status, a cause or an alert kind. The statuses are %s. "+
			"Run `witnessctl alert kinds` to list the alert kinds", args[0], strings.Join(slices.Compact(known), ", "))
	case len(found) == 0:
		return a.print(kind, func(w io.Writer) {
			startDocument(w)
			fmt.Fprint(w, kind.Runbook())
		})
	}
	return a.print(found, func(w io.Writer) {
		for _, c := range found {
			fmt.Fprintf(w, "health status %q, cause %q:\n  %s\n", c.Status, c.ID, c.Description)
			if c.NextStep != "" {
				fmt.Fprintf(w, "    %s\n", c.NextStep)
			}
		}
		if kind.Impact != "" {
			startDocument(w)
			fmt.Fprint(w, "\n", kind.Runbook())
		}
	})
}
