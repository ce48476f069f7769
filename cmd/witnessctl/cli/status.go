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
	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/doctor"
	"github.com/quorate/quorate/witness/health"
)

func (a *app) statusCommand() command {
	return command{
		use: "status", flags: a.status, short: "Show the health of the witnesses and clusters, and any required action",
		long: `The first line shows the worst health status among the witnesses and the clusters:
` + wordsHelp + `

The output then lists the problems that need an operator, and the witnesses. For each of
the ten least protected clusters, it forecasts whether failover would be automatic, how
long it would take, and how much data would be lost. The forecast covers three scenarios:
the primary's host fails, that host and its BMC fail together, or the primary's site fails.

With --watch, the command shows a live overview until you press q or Ctrl-C. The overview
lists required actions, running operations, clusters, and the latest events. If the
output is not a terminal, the overview is printed after each change. If a witness fails
or loses its quorum, the command continues with another witness.

With --exit-code, the exit code reports the worst health status. It is 0 for protected,
partial and unfenced, 10 for unprotected, 11 for switchover, 12 for suspect, 13 for
failover and 14 for down. The flag --strict works like --exit-code, but returns 15 for
partial and unfenced. Without these flags, the exit code is 0 whenever a witness responds.`,
		example: "  witnessctl status\n  witnessctl status -o json\n  witnessctl status --exit-code\n" +
			"  witnessctl status --watch\n  witnessctl status --watch --name shop --status down,failover",
	}
}

func (a *app) status(c *cobra.Command) action {
	var byWord, strict bool
	c.Flags().BoolVar(&strict, "strict", false, "like --exit-code, but also exit with code 15 for the health statuses 'partial' and 'unfenced'")
	c.Flags().BoolVar(&byWord, "exit-code", false, "report the health status in the exit code")
	isWatching := c.Flags().BoolP("watch", "w", false, "show a live overview")
	watch := a.watch(c)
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
		a.learn(s.Witnesses)
		if err := a.print(s, func(w io.Writer) { writeStatus(w, &s) }); err != nil {
			return err
		}
		switch word := s.Health.Status; {
		case strict && word.OK() && word != health.Protected:
			return &exitError{code: exitNotProtected}
		case strict || byWord:
			return exitByWord(word)
		}
		return nil
	}
}

// exitByWord ends the program with the code of a word; one of a later version, which
// this one does not know, is no good news.
func exitByWord(word health.Status) error {
	code, known := wordCodes[word]
	switch {
	case !known:
		return fmt.Errorf("this version of witnessctl does not know the health status %q. Upgrade witnessctl", word)
	case code == ExitOK:
		return nil
	}
	return &exitError{code: code}
}

// wordsHelp says what the words of a health mean.
const wordsHelp = `  protected     failover is automatic and safe if the primary's host, its BMC or its site fails
  partial       failover is automatic if the host fails, but manual or unverified in another failure scenario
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

func healthLabel(h *health.Health) string {
	if h.Cluster == "" || strings.HasPrefix(h.Reason, h.Cluster+" is ") {
		return string(h.Status) + ": "
	}
	return string(h.Status) + ": " + h.Cluster + ": "
}

func writeStatus(w io.Writer, s *adminapi.StatusBody) {
	writeNeeds(w, s)
	t := &table{head: []string{"Witness", "Role", "Alive", "Vote", "Peer", "API"}}
	for _, m := range s.Witnesses {
		role := "follower"
		switch {
		case m.Name == s.Leader:
			role = "leader"
		case m.Name == s.Node:
			role = s.Role
		}
		t.add(m.Name, role, aliveWord(&m), yesNo(m.Voter), dash(m.Peer), dash(m.API))
	}
	t.write(w)
	if len(s.Quotas) > 0 {
		u := slices.MaxFunc(s.Quotas, func(x, y connlimit.Usage) int { return cmp.Compare(x.Ratio(), y.Ratio()) })
		fmt.Fprintf(w, "highest quota usage on %s: %s on the %s port (%.0f%%)\n", s.Node, u.Resource, u.Port, 100*u.Ratio())
	}
	if s.Machine != "" {
		fmt.Fprintf(w, "hardware of %s: %s\n", s.Node, s.Machine)
	}
	writeScenarios(w, s.Forecasts)
	if running := s.StatusCounts[string(health.Protected)] + s.StatusCounts[string(health.Partial)] + s.StatusCounts[string(health.Unfenced)] +
		s.StatusCounts[string(health.Unprotected)]; running > len(s.Forecasts) {
		fmt.Fprintf(w, "%d more clusters are not shown. Run `witnessctl cluster list` to see all of them\n", running-len(s.Forecasts))
	}
	fmt.Fprintf(w, "clusters: %s\n", wordCounts(s.StatusCounts))
	fmt.Fprintf(w, "reported by %s: Raft index %d, term %d, configuration version %d, state hash %s\n", s.Node, s.Index, s.Term, s.ConfigVersion, s.Digest)
}

// wordCounts says how many clusters have which word.
func wordCounts(of map[string]int) string {
	var counts []string
	for word, n := range of {
		counts = append(counts, fmt.Sprintf("%d %s", n, word))
	}
	return cmp.Or(strings.Join(sorted(counts), ", "), "none")
}

// aliveWord says whether a witness does its part, or what keeps it from that.
func aliveWord(m *adminapi.WitnessInfo) string {
	if m.Impaired != nil {
		return m.Impaired.Cause
	}
	return yesNo(m.Alive)
}

// writeNeeds begins with what needs a person, and how that ends.
func writeNeeds(w io.Writer, s *adminapi.StatusBody) {
	writeHealth(w, &s.Health)
	readOnlyNote(w, &s.Meta)
	for i := range s.Conditions {
		if at := &s.Conditions[i]; !headline(&s.Health, at) {
			writeAttention(w, at)
		}
	}
	for _, p := range s.PendingActions {
		fmt.Fprintf(w, "… %s of %s is in progress (action %s)\n", p.Kind, p.Host, p.ID)
	}
}

// headline says whether the headline has told of something already.
func headline(h *health.Health, at *api.Condition) bool {
	if at.Kind == alert.Partial {
		return at.Cluster == h.Cluster && h.Status == health.Partial
	}
	return at.Severe && at.Cluster == h.Cluster && at.Witness == "" && strings.HasPrefix(at.Text, string(h.Status)+": ")
}

// writeAttention prints what needs a person: "!" if it is grave, "?" if it can wait.
func writeAttention(w io.Writer, at *api.Condition) {
	mark := "?"
	if at.Severe {
		mark = "!"
	}
	ofCheck := at.Kind == alert.CheckFailing || at.Kind == alert.TLSExpiring
	subject := cmp.Or(at.Cluster, at.Host, at.Witness, at.DNS, at.Site, textutil.Either(ofCheck, "checks", "witnesses"))
	writeMessage(w, mark+" "+subject+": ", at.Text)
	if !at.Since.IsZero() && at.Severity != alert.Info {
		fmt.Fprintf(w, "    (%s since %s; %s)\n", at.Severity, when(at.Since),
			textutil.Either(at.SuppressedBy == "", "if ignored: "+at.IfIgnored, "notifications are suppressed: "+at.SuppressedBy))
	}
	doctor.WriteRemedies(w, at.NextSteps)
}

// wordsCommand explains what status and the lists say, without asking anybody.
func (a *app) wordsCommand() command {
	return command{
		use: "explain [STATUS|CAUSE|ALERT-KIND]", args: cobra.MaximumNArgs(1), run: a.explainWord, short: "Explain a health status, the cause of a status, or a kind of alert",
		long: `Explain the health statuses that "witnessctl status" and "witnessctl cluster list" show:
` + wordsHelp + `

If you name a health status, the command lists its possible causes and how to resolve
them. You can also give the ID of one cause, as shown in the "cause" field of "witnessctl
status -o json". If you name a kind of alert, the command prints the runbook for that
alert. To see why a specific cluster is or is not failing over, use "witnessctl cluster
explain".`,
		example: "  witnessctl explain unprotected\n  witnessctl explain device-unreachable\n  witnessctl explain site-down",
	}
}

func (a *app) explainWord(_ context.Context, args []string) error {
	if len(args) == 0 {
		return a.print(health.Causes, func(w io.Writer) { fmt.Fprintln(w, wordsHelp) })
	}
	var found []health.CauseInfo
	var known []string
	for _, c := range health.Causes {
		if string(c.Status) == args[0] || c.ID == args[0] {
			found = append(found, c)
		}
		known = append(known, string(c.Status))
	}
	kind := alert.KindOf(args[0])
	switch {
	case len(found) == 0 && kind.Impact == "":
		return fmt.Errorf("%q is not a health status, a cause or an alert kind. The statuses are %s. "+
			"Run `witnessctl alert kinds` to list the alert kinds", args[0], strings.Join(slices.Compact(known), ", "))
	case len(found) == 0:
		return a.print(kind, func(w io.Writer) { fmt.Fprint(w, kind.Runbook()) })
	}
	return a.print(found, func(w io.Writer) {
		for _, c := range found {
			fmt.Fprintf(w, "%s (%s): %s\n", c.Status, c.ID, c.Description)
			if c.NextStep != "" {
				fmt.Fprintf(w, "    %s\n", c.NextStep)
			}
		}
		if kind.Impact != "" {
			fmt.Fprint(w, "\n", kind.Runbook())
		}
	})
}
