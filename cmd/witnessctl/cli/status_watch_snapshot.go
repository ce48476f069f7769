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

// statusSnapshot is the data that `status --watch` shows: the overview and the latest events.
type statusSnapshot struct {
	adminapi.Overview
	Events adminapi.EventsBody `json:"events"`
}

// sectionWriters returns the functions that print the sections of the overview, in order. The
// events are not included, because they get only the remaining space on a screen.
func (v *statusSnapshot) sectionWriters() []func(io.Writer) {
	return []func(io.Writer){
		v.writeHeadline, v.writeWitnesses, v.writePendingApprovals, v.writeOperationsAndAlerts, v.writeConditions,
		v.writeClusters,
	}
}

func (v *statusSnapshot) write(w io.Writer) {
	for _, part := range v.sectionWriters() {
		part(w)
	}
	v.writeEvents(w)
}

func (v *statusSnapshot) writeEvents(w io.Writer) { writeEvents(w, v.Events.Events) }

func (v *statusSnapshot) writeHeadline(w io.Writer) {
	writeReadOnlyNote(w, &v.Meta)
	writeHealth(w, &v.Health)
}

// writeWitnesses prints one line with the witnesses and their round-trip times, and one line with
// the number of clusters in each health status.
func (v *statusSnapshot) writeWitnesses(w io.Writer) {
	names := mapSlice(v.Witnesses, func(m adminapi.WitnessInfo) string {
		switch {
		case m.Impaired != nil:
			return m.Name + " " + strings.ToUpper(m.Impaired.Cause)
		case !m.Alive:
			return m.Name + " UNREACHABLE"
		case m.Name == v.Leader:
			return m.Name + " (leader)"
		}
		return m.Name
	})
	trips := mapSlice(v.RoundTrips, func(t api.RoundTrip) string {
		return fmt.Sprintf("%s-%s %.4g ms", t.From, t.To, 1000*t.RTT)
	})
	tripsLabel := ""
	if len(trips) > 0 {
		tripsLabel = "; round-trip times: "
	}
	fmt.Fprintf(w, "witnesses: %s%s%s\n", strings.Join(names, ", "), tripsLabel, strings.Join(trips, ", "))
	fmt.Fprintf(w, "clusters: %s\n", formatStatusCounts(v.StatusCounts))
}

// writePendingApprovals prints each request or execution that is waiting for approval, with the
// command that approves it.
func (v *statusSnapshot) writePendingApprovals(w io.Writer) {
	for _, g := range v.PendingApprovals {
		approve := fmt.Sprint("execution approve ", g.Execution, " --step ", g.Step)
		if g.Request != 0 {
			approve = fmt.Sprint("fence approve ", g.Request)
		}
		writeLinesf(w, "? %s (requested by %s, %s left)\n",
			g.Text, g.By, textutil.FormatAge(time.Duration(g.SecondsLeft)*time.Second))
		doctor.WriteRemedies(w, []api.Remedy{
			{
				Text:    "a second user must approve or deny this request. To approve:",
				Command: "witnessctl " + approve + " --reason 'reviewed and approved'",
			},
		})
	}
}

// writeOperationsAndAlerts prints the running operations and the open alerts.
func (v *statusSnapshot) writeOperationsAndAlerts(w io.Writer) {
	for _, r := range v.Running {
		writeLine(w, "…", r.Text)
	}
	writeMore(w, v.RunningTotal-len(v.Running), "witnessctl cluster list")
	for _, al := range v.Alerts {
		ackState := "not acknowledged"
		if al.AcknowledgedBy != "" {
			ackState = "acknowledged by " + al.AcknowledgedBy
		}
		writeLinesf(w, "alert %d (%s, %s): %s\n", al.ID, al.Severity, ackState, al.Text)
	}
	writeMore(w, v.AlertsTotal-len(v.Alerts), "witnessctl alert list")
}

// writeConditions prints the conditions that need an operator. It omits those that the headline or
// the pending approvals already show.
func (v *statusSnapshot) writeConditions(w io.Writer) {
	for i := range v.Conditions {
		condition := &v.Conditions[i]
		if !isInHeadline(&v.Health, condition) && condition.Kind != alert.ApprovalPending {
			writeCondition(w, condition)
		}
	}
	writeMore(w, v.ConditionsTotal-len(v.Conditions), "witnessctl doctor")
}

// writeClusters prints a table of the clusters with their recovery objectives and their last drill.
func (v *statusSnapshot) writeClusters(w io.Writer) {
	t := &table{head: []string{"Cluster", "Primary", "Health", "Objectives", "Last drill"}}
	for _, s := range v.Services {
		drill := "-"
		if d := s.LastDrill; d != nil {
			measured := textutil.ReasonSuffix(formatRTOAndRPO(d.RTO, d.RPO))
			drill = d.Time.Local().Format(time.DateOnly) + " " + d.Result + measured
		}
		var rto *float64
		if s.RTO > 0 {
			rto = &s.RTO
		}
		objectives := formatRTOAndRPO(rto, s.RPO)
		t.add(s.Name, orDash(s.Primary), string(s.Status), orDash(objectives), drill)
	}
	t.write(w)
	writeMore(w, v.Total-len(v.Services), "--limit, --name or --status")
}

// formatRTOAndRPO formats an RTO and an RPO, both in seconds. It omits a value that is nil.
func formatRTOAndRPO(rto, rpo *float64) string {
	var out []string
	if rto != nil {
		out = append(out, "RTO "+formatSeconds(*rto))
	}
	if rpo != nil {
		out = append(out, "RPO "+formatSeconds(*rpo))
	}
	return strings.Join(out, ", ")
}

// writeMore prints that n more items are not shown, and how to see them. It prints nothing if n is
// not positive.
func writeMore(w io.Writer, n int, where string) {
	if n > 0 {
		fmt.Fprintf(w, "… and %d more (use %s)\n", n, where)
	}
}

// comparisonKey renders the snapshot without the values that change by the mere passage of time.
// Two snapshots with the same key do not need to be printed twice.
//
// Such values are ages and round-trip times. Ages also appear in the texts about a cluster, and in
// the texts of a witness without a quorum.
func (v statusSnapshot) comparisonKey() string {
	v.Meta = api.Meta{ReadOnly: v.ReadOnly}
	v.RoundTrips = nil
	v.Health.Reason = ""
	v.Conditions = slices.Clone(v.Conditions)
	v.PendingApprovals = slices.Clone(v.PendingApprovals)
	for i := range v.Conditions {
		condition := &v.Conditions[i]
		condition.Since = time.Time{}
		if condition.Cluster != "" || v.ReadOnly {
			condition.Text = condition.Kind
		}
	}
	for i := range v.PendingApprovals {
		v.PendingApprovals[i].SecondsLeft = 0
	}
	var b strings.Builder
	v.write(&b)
	return b.String()
}
