package cli

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/doctor"
)

// picture is what watch shows.
type picture struct {
	adminapi.Overview
	Events adminapi.EventsBody `json:"events"`
}

// parts are what has to be on a screen.
func (v *picture) parts() []func(io.Writer) {
	return []func(io.Writer){v.writeHead, v.writeWitnesses, v.writeGates, v.writeUnderWay, v.writeAttention, v.writeServices}
}

func (v *picture) write(w io.Writer) {
	for _, part := range v.parts() {
		part(w)
	}
	v.writeEvents(w)
}

func (v *picture) writeEvents(w io.Writer) { writeEvents(w, v.Events.Events) }

func (v *picture) writeHead(w io.Writer) {
	readOnlyNote(w, &v.Meta)
	writeHealth(w, &v.Health)
}

func (v *picture) writeWitnesses(w io.Writer) {
	names := each(v.Witnesses, func(m adminapi.WitnessInfo) string {
		switch {
		case m.Impaired != nil:
			return m.Name + " " + strings.ToUpper(m.Impaired.Cause)
		case !m.Alive:
			return m.Name + " UNREACHABLE"
		}
		return m.Name + textutil.Either(m.Name == v.Leader, " (leader)", "")
	})
	trips := each(v.RoundTrips, func(t api.RoundTrip) string { return fmt.Sprintf("%s-%s %.4g ms", t.From, t.To, 1000*t.RTT) })
	fmt.Fprintf(w, "witnesses: %s%s%s\n", strings.Join(names, ", "), textutil.Either(len(trips) > 0, "; round-trip times: ", ""), strings.Join(trips, ", "))
	fmt.Fprintf(w, "clusters: %s\n", wordCounts(v.StatusCounts))
}

func (v *picture) writeGates(w io.Writer) {
	for _, g := range v.PendingApprovals {
		approve := textutil.Either(g.Request != 0, fmt.Sprint("fence approve ", g.Request), fmt.Sprint("execution approve ", g.Execution, " --step ", g.Step))
		fmt.Fprintf(w, "? %s (requested by %s, %s left)\n", g.Text, g.By, textutil.FormatAge(time.Duration(g.SecondsLeft)*time.Second))
		doctor.WriteRemedies(w, []api.Remedy{{Text: "a second user must approve or deny this. To approve:", Command: "witnessctl " + approve + " --reason 'reviewed and approved'"}})
	}
}

func (v *picture) writeUnderWay(w io.Writer) {
	for _, r := range v.Running {
		fmt.Fprintln(w, "…", r.Text)
	}
	writeMore(w, v.RunningTotal-len(v.Running), "witnessctl cluster list")
	for _, al := range v.Alerts {
		seen := textutil.Either(al.AcknowledgedBy == "", "not acknowledged", "acknowledged by "+al.AcknowledgedBy)
		fmt.Fprintf(w, "alert %d (%s, %s): %s\n", al.ID, al.Severity, seen, al.Text)
	}
	writeMore(w, v.AlertsTotal-len(v.Alerts), "witnessctl alert list")
}

func (v *picture) writeAttention(w io.Writer) {
	for i := range v.Conditions {
		if at := &v.Conditions[i]; !headline(&v.Health, at) && at.Kind != alert.ApprovalPending { // that is a gate
			writeAttention(w, at)
		}
	}
	writeMore(w, v.ConditionsTotal-len(v.Conditions), "witnessctl doctor")
}

func (v *picture) writeServices(w io.Writer) {
	t := &table{head: []string{"Cluster", "Primary", "Health", "Objectives", "Last drill"}}
	for _, s := range v.Services {
		drill := "-"
		if d := s.LastDrill; d != nil {
			drill = d.Time.Local().Format(time.DateOnly) + " " + d.Result + textutil.ReasonSuffix(recoveryFigures(d.RTO, d.RPO))
		}
		aims := recoveryFigures(textutil.Either(s.RTO > 0, &s.RTO, nil), s.RPO)
		t.add(s.Name, dash(s.Primary), string(s.Status), dash(aims), drill)
	}
	t.write(w)
	writeMore(w, v.Total-len(v.Services), "--limit, --name or --status")
}

// recoveryFigures words those of two numbers of seconds that there are.
func recoveryFigures(rto, rpo *float64) string {
	var out []string
	if rto != nil {
		out = append(out, "RTO "+since(*rto))
	}
	if rpo != nil {
		out = append(out, "RPO "+since(*rpo))
	}
	return strings.Join(out, ", ")
}

func writeMore(w io.Writer, n int, where string) {
	if n > 0 {
		fmt.Fprintf(w, "… and %d more (use %s)\n", n, where)
	}
}

// same is what has to differ for a change. Ages always move on, also in what is said of a cluster, or without a quorum.
func (v picture) same() string {
	v.Meta, v.RoundTrips, v.Health.Reason = api.Meta{ReadOnly: v.ReadOnly}, nil, ""
	v.Conditions, v.PendingApprovals = slices.Clone(v.Conditions), slices.Clone(v.PendingApprovals)
	for i := range v.Conditions {
		at := &v.Conditions[i]
		at.Since, at.Text = time.Time{}, textutil.Either(at.Cluster != "" || v.ReadOnly, at.Kind, at.Text)
	}
	for i := range v.PendingApprovals {
		v.PendingApprovals[i].SecondsLeft = 0
	}
	var b strings.Builder
	v.write(&b)
	return b.String()
}
