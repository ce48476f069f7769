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

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/timeline"
	"github.com/quorate/quorate/witness/doctor"
)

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

func writeFindings(w io.Writer, findings []api.Finding, decisive string) {
	t := &table{head: []string{"Rule", "Result", "Inputs", "Details"}}
	for _, f := range findings {
		t.add(f.Rule+textutil.Either(f.Rule == decisive, " *", ""), f.Verdict, dash(f.Inputs), f.Text)
	}
	t.write(w)
}

func (a *app) history(c *cobra.Command) action {
	var which string
	c.Flags().StringVar(&which, "id", "", "ID of the failover or switchover to show, or \"last\"")
	return func(ctx context.Context, args []string) error {
		switch {
		case len(args) == 0 && which != "":
			return errors.New("--id requires a cluster name. Usage: witnessctl cluster history CLUSTER --id " + which)
		case len(args) == 0:
			return do(ctx, a, get("/v1/runs", nil), writeRuns)
		}
		var h api.ClusterHistory
		if err := a.get(ctx, path("clusters", args[0], "history"), nil, &h); err != nil {
			return err
		}
		if which == "" {
			return a.print(h, func(w io.Writer) { writeHistory(w, &h) })
		}
		run, err := findRun(&h, which)
		if err != nil {
			return err
		}
		body, err := fetch[adminapi.TransitionBody](ctx, a, path("clusters", args[0], "runs", fmt.Sprint(run.ID)))
		if err != nil {
			return err
		}
		return a.print(body.Transition, func(w io.Writer) { writeStory(w, h.Cluster, &body.Transition) })
	}
}

func writeStory(w io.Writer, name string, run *timeline.TransitionDetail) {
	seen := map[string]bool{}
	for i := range run.Phases {
		run.Phases[i].Text = withoutRepeatedError(run.Phases[i].Text, seen)
	}
	_ = timeline.Write(w, run.Transition, name) // w is a buffer
	shown := map[string]api.Finding{}
	for _, p := range run.Phases {
		changed := slices.DeleteFunc(slices.Clone(p.Findings), func(f api.Finding) bool { return shown[f.Rule] == f })
		if len(changed) == 0 {
			continue
		}
		fmt.Fprintf(w, "safety rules checked in the phase %s (deciding rule: %s)%s:\n", p.Name, p.Rule,
			textutil.Either(len(changed) < len(p.Findings), ", without the unchanged rules", ""))
		writeFindings(w, changed, p.Rule)
		for _, f := range changed {
			shown[f.Rule] = f
		}
	}
	for _, ev := range run.Events {
		ev.Text = withoutRepeatedError(ev.Text, seen)
		fmt.Fprintln(w, eventLine(ev))
	}
}

// withoutRepeatedError removes the sentences of a fencing error that are in seen, and adds the others to it.
// Every retry of a power-off reports the same advice.
func withoutRepeatedError(text string, seen map[string]bool) string {
	for _, result := range []string{" is unconfirmed", " was refused"} {
		head, cause, found := strings.Cut(text, result+": ")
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
		return head + result + ": " + strings.Join(fresh, ". ")
	}
	return text
}

func writeRuns(w io.Writer, list *api.TransitionList) {
	readOnlyNote(w, &list.Meta)
	if len(list.Transitions) == 0 {
		fmt.Fprintln(w, "no cluster has had a failover or a switchover")
		return
	}
	t := &table{head: []string{"Cluster", "ID", "Kind", "From", "To", "State", "Started", "Duration"}}
	for _, r := range list.Transitions {
		t.add(r.Cluster, fmt.Sprint(r.ID), r.Kind, dash(r.From), dash(r.To), r.Outcome, when(r.Time), fmt.Sprintf("%.1f s", r.Seconds))
	}
	t.write(w)
}

func findRun(h *api.ClusterHistory, which string) (*api.Transition, error) {
	if len(h.Transitions) == 0 {
		return nil, fmt.Errorf("%s has had no failover and no switchover", h.Cluster)
	}
	if which == "last" {
		return h.Transitions[len(h.Transitions)-1], nil
	}
	id, err := strconv.ParseUint(which, 10, 64)
	if err != nil {
		return nil, fmt.Errorf("--id must be the number of a failover or switchover, or \"last\", not %q", which)
	}
	for i := range h.Transitions {
		if r := h.Transitions[i]; r.ID == id {
			return r, nil
		}
	}
	return nil, fmt.Errorf("%s has no failover or switchover with the ID %s. Run `witnessctl cluster history %s` to list them", h.Cluster, which, h.Cluster)
}

func writeHistory(w io.Writer, h *api.ClusterHistory) {
	readOnlyNote(w, &h.Meta)
	if r := h.Removed; r != nil {
		fmt.Fprintf(w, "%s was removed from the configuration on %s, in epoch %d, by %s\n", h.Cluster, when(r.Time), r.Epoch, dash(r.By))
	}
	if len(h.Transitions) == 0 {
		fmt.Fprintf(w, "%s has had no failover and no switchover\n", h.Cluster)
		return
	}
	unseen := false
	t := &table{head: []string{"ID", "Kind", "From", "To", "Epoch", "State", "Started", "Outage", "By", "Reason"}}
	for _, r := range h.Transitions {
		epoch, began := fmt.Sprint(r.Epoch), "-"
		if r.NewEpoch != 0 {
			epoch += " → " + fmt.Sprint(r.NewEpoch)
		}
		if len(r.Phases) > 0 {
			began = when(r.Phases[0].Time)
		}
		unseen = unseen || r.State == cluster.TransitionCompleted && timeline.FormatOutage(r) == "-"
		t.add(fmt.Sprint(r.ID), r.Kind, dash(r.From), dash(r.To), epoch, r.State, began, timeline.FormatOutage(r), dash(r.By), dash(strings.TrimSpace(r.Reason+" "+r.Ticket)))
	}
	t.write(w)
	if unseen {
		fmt.Fprintln(w, "A dash under Outage means that the write outage was not measured.")
	}
}
