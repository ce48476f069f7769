package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/report"
	"github.com/quorate/quorate/witness/doctor"
)

func writeExplanation(w io.Writer, ex *api.Explanation) {
	fmt.Fprintln(w, ex.Sentence)
	for _, text := range ex.Missing {
		fmt.Fprintln(w, "?", text)
	}
	doctor.WriteSteps(w, ex.Do)
	writeFindings(w, ex.Findings, ex.Decisive)
	fmt.Fprintf(w, "decided by %s\n", ex.Decisive)
	if ex.Plan != nil {
		for _, item := range ex.Plan.Actions {
			fmt.Fprintf(w, "next: %s %s%s\n", item.Kind, item.Host, item.To)
		}
	}
}

func writeFindings(w io.Writer, findings []api.Finding, decisive string) {
	t := &table{head: []string{"Rule", "Verdict", "Inputs", "Text"}}
	for _, f := range findings {
		t.add(f.Rule+textutil.Either(f.Rule == decisive, " *", ""), f.Verdict, dash(f.Inputs), f.Text)
	}
	t.write(w)
}

func (a *app) history(c *cobra.Command) action {
	var which string
	c.Flags().StringVar(&which, "run", "", "number of a run, or last")
	return func(ctx context.Context, args []string) error {
		switch {
		case len(args) == 0 && which != "":
			return errors.New("--run needs the cluster whose run it is: witnessctl cluster history CLUSTER --run " + which)
		case len(args) == 0:
			return do(ctx, a, get("/v1/runs", nil), writeRuns)
		}
		var h api.History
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
		body, err := fetch[adminapi.RunBody](ctx, a, path("clusters", args[0], "runs", fmt.Sprint(run.ID)))
		if err != nil {
			return err
		}
		return a.print(body.Run, func(w io.Writer) { writeStory(w, h.Cluster, &body.Run) })
	}
}

func writeStory(w io.Writer, name string, run *report.Story) {
	_ = report.Timeline(w, run.Run, name) // w is a buffer
	for _, p := range run.Phases {
		if len(p.Rules) > 0 {
			fmt.Fprintf(w, "%s by %s:\n", p.Name, p.Rule)
			writeFindings(w, p.Rules, p.Rule)
		}
	}
	for _, ev := range run.Events {
		fmt.Fprintln(w, eventLine(ev))
	}
}

func writeRuns(w io.Writer, list *api.RunList) {
	readOnlyNote(w, &list.Meta)
	if len(list.Runs) == 0 {
		fmt.Fprintln(w, "no cluster has had a failover or a switchover")
		return
	}
	t := &table{head: []string{"Cluster", "Run", "Kind", "From", "To", "State", "Began", "Took"}}
	for _, r := range list.Runs {
		t.add(r.Cluster, fmt.Sprint(r.ID), r.Kind, dash(r.From), dash(r.To), r.Outcome, when(r.Time), fmt.Sprintf("%.1f s", r.Seconds))
	}
	t.write(w)
}

func findRun(h *api.History, which string) (*api.Run, error) {
	if len(h.Runs) == 0 {
		return nil, fmt.Errorf("%s has had no failover and no switchover", h.Cluster)
	}
	if which == "last" {
		return h.Runs[len(h.Runs)-1], nil
	}
	id, err := strconv.ParseUint(which, 10, 64)
	if err != nil {
		return nil, fmt.Errorf("--run %q: give the number of a run, or last", which)
	}
	for i := range h.Runs {
		if r := h.Runs[i]; r.ID == id {
			return r, nil
		}
	}
	return nil, fmt.Errorf("%s has no run %s; `witnessctl cluster history %s` lists them", h.Cluster, which, h.Cluster)
}

func writeHistory(w io.Writer, h *api.History) {
	readOnlyNote(w, &h.Meta)
	if r := h.Removed; r != nil {
		fmt.Fprintf(w, "%s is declared no more: taken away by %s on %s at epoch %d\n", h.Cluster, dash(r.By), when(r.Time), r.Epoch)
	}
	if len(h.Runs) == 0 {
		fmt.Fprintf(w, "%s has had no failover and no switchover\n", h.Cluster)
		return
	}
	unseen := false
	t := &table{head: []string{"Run", "Kind", "From", "To", "Epoch", "State", "Began", "Outage", "By", "Reason"}}
	for _, r := range h.Runs {
		epoch, began := fmt.Sprint(r.Epoch), "-"
		if r.NewEpoch != 0 {
			epoch += " → " + fmt.Sprint(r.NewEpoch)
		}
		if len(r.Phases) > 0 {
			began = when(r.Phases[0].Time)
		}
		unseen = unseen || r.State == cluster.RunCompleted && report.Outage(r) == "-"
		t.add(fmt.Sprint(r.ID), r.Kind, dash(r.From), dash(r.To), epoch, r.State, began, report.Outage(r), dash(r.By), dash(strings.TrimSpace(r.Reason+" "+r.Ticket)))
	}
	t.write(w)
	if unseen {
		fmt.Fprintln(w, "A dash under Outage means that the write outage was not measured.")
	}
}
