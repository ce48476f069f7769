package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/usererror"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/timeline"
	"github.com/quorate/quorate/witness/doctor"
)

// writeExplanation prints the current decision of the witnesses about a cluster, the rules that led
// to it, and the next actions.
func writeExplanation(w io.Writer, ex *api.Explanation) {
	writeMessage(w, "", ex.Summary)
	for _, text := range ex.Ineligible {
		writeMessage(w, "? ", text)
	}
	doctor.WriteRemedies(w, ex.NextSteps)
	writeFindings(w, ex.Findings, ex.DecisiveRule)
	fmt.Fprintf(w, "deciding rule: %s\n", ex.DecisiveRule)
	if ex.Decision != nil {
		for _, item := range ex.Decision.Actions {
			fmt.Fprintf(w, "next action: %s %s%s\n", item.Kind, item.Host, item.To)
		}
	}
}

// writeFindings prints a table with the result of each rule. An asterisk marks the decisive rule.
func writeFindings(w io.Writer, findings []api.Finding, decisive string) {
	t := &table{head: []string{"Rule", "Result", "Inputs", "Details"}, defaultCols: 120}
	for _, f := range findings {
		rule := f.Rule
		if rule == decisive {
			rule += " *"
			t.head[0] = "Rule (* deciding)"
		}
		t.add(rule, f.Verdict, orDash(f.Inputs), f.Text)
	}
	t.write(w)
}

// showHistory defines the flags of `cluster history` and returns its action, which lists the
// transitions (failovers and switchovers) of one or all clusters. With --id, it shows one
// transition in detail.
func (a *app) showHistory(c *cobra.Command) action {
	var selector string
	c.Flags().StringVar(&selector, "id", "", "ID of the failover or switchover to show, or \"last\"")
	return func(ctx context.Context, args []string) error {
		switch {
		case len(args) == 0 && selector != "":
			return errors.New("--id requires a cluster name. Usage: witnessctl cluster history CLUSTER --id " +
				selector)
		case len(args) == 0:
			return sendAndPrint(ctx, a, getCall("/v1/runs", nil), writeTransitions)
		}
		var history api.ClusterHistory
		if err := a.get(ctx, apiPath("clusters", args[0], "history"), nil, &history); err != nil {
			return err
		}
		if selector == "" {
			return a.print(history, func(w io.Writer) { writeHistory(w, &history) })
		}
		run, err := findTransition(&history, selector)
		if err != nil {
			return err
		}
		body, err := fetchJSON[adminapi.TransitionBody](ctx, a,
			apiPath("clusters", args[0], "runs", fmt.Sprint(run.ID)))
		if err != nil {
			return err
		}
		return a.print(body.Transition, func(w io.Writer) {
			writeTransitionDetail(w, history.Cluster, &body.Transition)
		})
	}
}

// timelineBarColumn is the column at which the bars of a timeline start. The text of a phase
// continues there if it is too long for one line.
const timelineBarColumn = 24

// writeTransitionDetail prints the timeline of one failover or switchover, the rules that changed
// in each phase, and the related events.
func writeTransitionDetail(w io.Writer, name string, transition *timeline.TransitionDetail) {
	seen := map[string]bool{}
	for i := range transition.Phases {
		transition.Phases[i].Text = withoutRepeatedError(withoutRepeatedSteps(transition.Phases[i].Text, seen), seen)
	}
	var phases strings.Builder
	_ = timeline.Write(&phases, transition.Transition, name) // A write to a builder cannot fail.
	margin := strings.Repeat(" ", timelineBarColumn)
	for line := range strings.Lines(phases.String()) {
		line = strings.TrimSuffix(line, "\n")
		if strings.HasPrefix(line, " ") { // The heading is wrapped like any other summary.
			line = strings.Join(usererror.Break(line, usererror.Width, len(margin)), "\n"+margin)
		}
		fmt.Fprintln(w, line)
	}
	shown := map[string]api.Finding{}
	for _, p := range transition.Phases {
		changed := slices.DeleteFunc(slices.Clone(p.Findings), func(f api.Finding) bool { return shown[f.Rule] == f })
		if len(changed) == 0 {
			continue
		}
		note := ""
		if len(changed) < len(p.Findings) {
			note = "Results that are unchanged from an earlier phase are omitted.\n"
		}
		fmt.Fprintf(w, "Safety rules checked in the %q phase (the outcome was determined by %s):\n%s",
			p.Name, p.Rule, note)
		writeFindings(w, changed, p.Rule)
		for _, f := range changed {
			shown[f.Rule] = f
		}
	}
	for _, ev := range transition.Events {
		ev.Text = withoutRepeatedError(withoutRepeatedSteps(ev.Text, seen), seen)
		fmt.Fprintln(w, usererror.Wrap(formatEvent(ev)))
	}
}

// withoutRepeatedSteps removes the next steps from a text if they are in seen, and otherwise adds
// them to it. A blocked failover records its next steps after every attempt.
func withoutRepeatedSteps(text string, seen map[string]bool) string {
	head, steps, found := strings.Cut(text, ". Next steps: ")
	if !found {
		return text
	}
	if seen[steps] {
		return head + " (same next steps as above)"
	}
	seen[steps] = true
	return text
}

// withoutRepeatedError removes the sentences of a fencing error that are in seen, and adds the
// others to it. Every retry of a power-off reports the same advice.
func withoutRepeatedError(text string, seen map[string]bool) string {
	for _, result := range []string{" is unconfirmed", " may still accept writes", " was not carried out"} {
		head, cause, found := strings.Cut(text, result+". Cause: ")
		if !found {
			continue
		}
		var fresh []string
		for _, sentence := range strings.Split(strings.TrimSuffix(cause, "."), ". ") {
			if !seen[sentence] {
				fresh = append(fresh, sentence)
			}
			seen[sentence] = true
		}
		if len(fresh) == 0 {
			return head + result + " (same error as above)"
		}
		return head + result + ". Cause: " + strings.Join(fresh, ". ")
	}
	return text
}

// writeTransitions prints the latest failovers and switchovers of all clusters.
func writeTransitions(w io.Writer, list *api.TransitionList) {
	writeReadOnlyNote(w, &list.Meta)
	if len(list.Transitions) == 0 {
		fmt.Fprintln(w, "no cluster has had a failover or a switchover")
		return
	}
	t := &table{head: []string{"Cluster", "ID", "Kind", "From", "To", "State", "Started", "Duration"}}
	for _, r := range list.Transitions {
		duration := fmt.Sprintf("%.1f s", r.Seconds)
		started := formatTime(r.Time)
		t.add(r.Cluster, fmt.Sprint(r.ID), r.Kind, orDash(r.From), orDash(r.To), r.Outcome, started, duration)
	}
	t.write(w)
}

// findTransition returns the failover or switchover that selector names. The selector is a numeric
// ID or "last".
func findTransition(h *api.ClusterHistory, selector string) (*api.Transition, error) {
	if len(h.Transitions) == 0 {
		return nil, fmt.Errorf("%s has had no failover and no switchover", h.Cluster)
	}
	if selector == "last" {
		return h.Transitions[len(h.Transitions)-1], nil
	}
	id, err := strconv.ParseUint(selector, 10, 64)
	if err != nil {
		return nil, fmt.Errorf("--id must be the number of a failover or switchover, or \"last\", not %q", selector)
	}
	for i := range h.Transitions {
		if r := h.Transitions[i]; r.ID == id {
			return r, nil
		}
	}
	return nil, fmt.Errorf("%s has no failover or switchover with the ID %s. "+
		"Run `witnessctl cluster history %s` to list them", h.Cluster, selector, h.Cluster)
}

// writeHistory prints a table of the failovers and switchovers of one cluster.
func writeHistory(w io.Writer, history *api.ClusterHistory) {
	writeReadOnlyNote(w, &history.Meta)
	if r := history.Removed; r != nil {
		writeLinesf(w, "cluster %s was removed from the configuration on %s (last epoch %d) by %s\n",
			history.Cluster, formatTime(r.Time), r.Epoch, orDash(r.By))
	}
	if len(history.Transitions) == 0 {
		fmt.Fprintf(w, "%s has had no failover and no switchover\n", history.Cluster)
		return
	}
	hasUnmeasuredOutage := false
	t := &table{head: []string{"ID", "Kind", "From", "To", "Epoch", "State", "Started", "Outage", "By", "Reason"}}
	for _, r := range history.Transitions {
		epoch, began := fmt.Sprint(r.Epoch), "-"
		if r.NewEpoch != 0 {
			epoch += " → " + fmt.Sprint(r.NewEpoch)
		}
		if len(r.Phases) > 0 {
			began = formatTime(r.Phases[0].Time)
		}
		outage := timeline.FormatOutage(r)
		if r.State == cluster.TransitionCompleted && outage == "-" {
			hasUnmeasuredOutage = true
		}
		reasonAndTicket := orDash(strings.TrimSpace(r.Reason + " " + r.Ticket))
		from, to := orDash(r.From), orDash(r.To)
		t.add(fmt.Sprint(r.ID), r.Kind, from, to, epoch, r.State, began, outage, orDash(r.By), reasonAndTicket)
	}
	t.write(w)
	if hasUnmeasuredOutage {
		fmt.Fprintln(w, "A dash under Outage means that the write outage was not measured.")
	}
}
