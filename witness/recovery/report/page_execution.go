package report

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/message"
	"github.com/quorate/quorate/witness/recovery"
	"github.com/quorate/quorate/witness/recovery/drill"
)

// addExecutionReport adds the sections of the report of one drill or plan execution. They contain
// the fields that DORA, ISO 22301 and SOC 2 require, which docs/dev/recovery.md lists.
func (p *page) addExecutionReport(r *Report) {
	e := r.Execution
	p.addVerdict(r.Result)
	p.addOverview(r)
	p.addObjectives(r)
	p.addMeasurements(e)
	p.addHeading("Timeline")
	p.addTimeline(e)
	p.addStepsTable(e)
	p.addOperatorActions(e)
	p.addFindings(e)
	p.addHeading("Previous results")
	if r.Trend != nil && r.Trend.Count > 0 {
		p.addParagraph("%s %s", r.Trend.Sparkline, describeTrend(r.Trend))
	}
	p.addResultsTable(r.Earlier, "No previous results are stored.")
	p.addFollowUp(r)
}

// addVerdict adds the box with the outcome, its reason, and the measured times.
func (p *page) addVerdict(res *drill.Result) {
	summary := fmt.Sprintf("Ran for %s with no manual steps.", formatDuration(res.AutomaticTime))
	if res.ManualTime > 0 {
		summary = fmt.Sprintf("Automated steps took %s, and waiting for operators took %s.",
			formatDuration(res.AutomaticTime), formatDuration(res.ManualTime))
	}
	if res.Measured {
		summary = fmt.Sprintf("Recovery time %s, %s. %s",
			formatDuration(res.RecoveryTime), describeLostTransactions(res), summary)
	} else {
		summary += " RTO and RPO were not measured."
	}
	if res.Reason != message.None {
		summary = res.Reason.String() + ". " + summary
	}
	result := strings.ToUpper(strings.ReplaceAll(res.Outcome, "-", " "))
	p.addBlock(block{Verdict: &verdict{Passed: res.Outcome == drill.Passed, Result: result, Detail: summary}})
}

// addOverview adds the table that states what ran, when and why.
func (p *page) addOverview(r *Report) {
	e, res := r.Execution, r.Result
	kind := res.Kind
	if res.Subject != "" {
		kind += " (" + res.Subject + ")"
	}
	scheduled := "not scheduled"
	if res.ScheduledAt != 0 {
		scheduled = formatWallTime(res.ScheduledAt)
	}
	if e.Deadline != 0 {
		scheduled += ", with a timeout of " + formatDuration(e.Deadline.Sub(e.Started))
	}
	endedAt := e.Wall + e.Ended.Sub(e.Started).Milliseconds()
	p.addFacts(
		"Kind", strings.TrimSpace(kind),
		"Real or simulated", describeMode(e.Mode, res.Kind),
		"Scheduled", scheduled,
		"Ran from", formatWallTime(e.Wall)+" to "+formatWallTime(endedAt),
		"Reason", formatReason(e.Who),
		"Scenario", joinNotes(r, drill.NoteScenario),
		"Assumptions", joinNotes(r, drill.NoteAssumption),
		"Third parties", joinNotes(r, drill.NoteThirdParty),
		"Repeated failure", describeRepeatedFailure(r),
	)
}

// describeMode states whether an execution was a simulation, a drill or a real operation. mode is
// the execution's mode, and kind is the kind of its result.
func describeMode(mode, kind string) string {
	if kind == drill.KindDryRun {
		return "simulated (nothing was changed)"
	}
	switch mode {
	case recovery.ModeDrill:
		return "drill on the real systems"
	case recovery.ModePlanned:
		return "real, planned operation"
	case recovery.ModeFailover:
		return "real failover, requested by an operator"
	}
	return "real follow-up to an automatic failover or another change of primary"
}

// describeRepeatedFailure states whether both this run and the previous one have failed. It ignores
// earlier runs that neither passed nor failed.
func describeRepeatedFailure(r *Report) string {
	var previous *drill.Result
	for _, earlier := range r.Earlier {
		if earlier.Outcome == drill.Passed || earlier.Outcome == drill.Failed {
			previous = earlier
		}
	}
	if previous != nil && r.Result.Outcome == drill.Failed && previous.Outcome == drill.Failed {
		return fmt.Sprintf("yes, the previous run (report %d) also failed. In that run: %s", previous.ID,
			previous.Reason)
	}
	return "no"
}

// formatReason returns the reason that a user gave, followed by the ticket if there is one.
func formatReason(who entry.Attribution) string {
	if who.Ticket == "" {
		return who.Reason
	}
	return who.Reason + " [" + who.Ticket + "]"
}

// joinNotes returns the texts of all notes of one kind as one line. A note that was not configured
// before the start is marked with its author and time.
func joinNotes(r *Report, kind string) string {
	var out []string
	for _, n := range r.Notes {
		if n.Kind != kind {
			continue
		}
		text := n.Text.String()
		if !n.Preconfigured {
			text += fmt.Sprintf(" (added by %s, %s)", n.Who, formatWallTime(n.Wall))
		}
		out = append(out, text)
	}
	return textutil.OrDefault(strings.Join(out, "; "), "none recorded")
}

// formatObjective formats an RTO or RPO, which is nil if it is not set.
func formatObjective(d *time.Duration) string {
	if d == nil {
		return "none"
	}
	return formatDuration(*d)
}

// rtoOf returns the recovery time objective of a cluster, or nil if it has none.
func rtoOf(target *recovery.ClusterTarget) *time.Duration {
	if target.RTO == 0 {
		return nil
	}
	return &target.RTO
}

// addObjectives adds the pass criteria, and the RTO and RPO that applied to each cluster.
func (p *page) addObjectives(r *Report) {
	p.addHeading("Objectives (set before the start)")
	p.addFacts("Pass criteria", r.Objective, "Additional objectives (assessed manually)",
		joinNotes(r, drill.NoteObjective), "Policy", fmt.Sprint("configuration version ", r.Execution.ConfigVersion))
	var rows [][]string
	for _, a := range r.Execution.Targets {
		primary := a.From
		if a.To != "" {
			primary += " to " + a.To
		}
		sites := strings.Join(r.Sites[a.Cluster], ", ")
		rto := formatObjective(rtoOf(&a))
		rows = append(rows, []string{a.Cluster, a.Tier, rto, formatObjective(a.RPO), primary, sites})
	}
	p.addTable("Cluster|Tier|RTO|RPO|Primary|Sites", rows, "")
}

// compareWithObjective describes a measured value and how it compares with an objective.
func compareWithObjective(measured string, objective time.Duration, isMissed, isMet bool) string {
	switch {
	case isMissed:
		return measured + ", EXCEEDS the objective of " + formatDuration(objective)
	case isMet:
		return measured + ", within the objective of " + formatDuration(objective)
	}
	return measured + ", NOT CONFIRMED to be within the objective of " + formatDuration(objective)
}

// describeRecoveryTime formats a measured recovery time, and compares it with rto unless that is 0.
// A measurement with a caveat is only a lower bound, so it cannot confirm that the RTO was met.
func describeRecoveryTime(m *recovery.Measurement, rto time.Duration) string {
	text := formatDuration(m.RecoveryTime)
	if rto > 0 {
		text = compareWithObjective(text, rto, m.RecoveryTime > rto, m.Caveat == "")
	}
	if m.Caveat != "" {
		return "at least " + text + ". The outage may have been longer, because " + m.Caveat
	}
	return text
}

// describeDataLoss formats a measured data loss, and compares it with rpo. loss is nil if it was
// not measured, and rpo is nil if the cluster has no such objective.
func describeDataLoss(loss *recovery.Loss, rpo *time.Duration) string {
	if loss == nil {
		return "not measured"
	}
	text := formatDuration(loss.Time)
	if loss.IsLowerBound {
		text = "at least " + text
		if loss.UpperBound > 0 {
			text += " and at most " + formatDuration(loss.UpperBound)
		}
	}
	if rpo != nil {
		text = compareWithObjective(text, *rpo, loss.Exceeds(*rpo), loss.Within(*rpo))
	}
	text += "; " + textutil.FormatCount(int(loss.Transactions), "test transaction") + " lost"
	if loss.InDoubt > 0 {
		text += fmt.Sprintf(", not counting %d that the server never acknowledged", loss.InDoubt)
	}
	return text
}

// addMeasurements adds the recovery time and data loss that each step measured, and a table of the
// distinct methods of measurement.
func (p *page) addMeasurements(e *recovery.Execution) {
	p.addHeading("Measured recovery time and data loss")
	var rows, methods [][]string
	for _, s := range e.Steps {
		m, target := s.Outcome.Measurement, e.Target(s.Cluster)
		if m == nil || target == nil {
			continue
		}
		loss := describeDataLoss(m.Loss, target.RPO)
		var phases []string
		for _, phase := range m.Phases {
			sign := "+"
			if phase.At < 0 {
				sign = "-"
			}
			phases = append(phases, phase.Name+" at "+sign+formatDuration(phase.At.Abs()))
		}
		rows = append(rows, []string{s.ID, describeRecoveryTime(m, target.RTO), loss, strings.Join(phases, ", ")})
		method := []string{m.Witness, formatDuration(m.Resolution), m.Method}
		if !slices.ContainsFunc(methods, func(listed []string) bool { return slices.Equal(listed, method) }) {
			methods = append(methods, method)
		}
	}
	p.addTable("Step|Recovery time (RTO)|Data loss (RPO)|Timeline (0 is the last write before the outage)", rows,
		"RTO and RPO were not measured. Quorate's test client did not observe a switchover or failover in this "+
			"execution.")
	p.addTable("Measured from witness|Resolution|Method", methods, "")
}

// chart is a timeline with one bar for each step. All coordinates are in SVG units.
type chart struct {
	Height int
	Ticks  []tick
	Bars   []bar
}

// tick is a labeled mark on the time axis of a chart.
type tick struct {
	X     int
	Label string
}

// bar is one step in a chart.
type bar struct {
	X, Y, Width, LabelX int
	Step, Label, Colour string
}

// addTimeline adds the steps that started, in charts that each fit on a printed page.
func (p *page) addTimeline(e *recovery.Execution) {
	const (
		left         = 170
		width        = 410
		rowHeight    = 14
		rowsPerChart = 30
	)
	total := max(e.Ended.Sub(e.Started), time.Millisecond)
	// Integer arithmetic gives the same HTML, and therefore the same hash, on every CPU
	// architecture.
	x := func(at entry.Time) int {
		return left + int(width*at.Sub(e.Started).Milliseconds()/total.Milliseconds())
	}
	started := slices.DeleteFunc(slices.Clone(e.Steps), func(s *recovery.Step) bool { return !s.Dispatched })
	for steps := range slices.Chunk(started, rowsPerChart) {
		c := &chart{Height: rowHeight*len(steps) + 20}
		for i := range 5 {
			at := total * time.Duration(i) / 4
			c.Ticks = append(c.Ticks, tick{X: x(e.Started.Add(at)), Label: formatDuration(at)})
		}
		for i, s := range steps {
			b := bar{
				X:      x(s.Started),
				Y:      18 + rowHeight*i,
				Width:  max(x(s.Ended)-x(s.Started), 2),
				Step:   textutil.Truncate(s.ID, 30),
				Label:  formatDuration(s.Ended.Sub(s.Started)),
				Colour: "#2f6db5",
			}
			b.LabelX = b.X + b.Width + 4
			if s.State == recovery.Failed {
				b.Colour = "#b42318"
				b.Label += " failed"
			} else if s.Kind == recovery.StepApprove {
				b.Colour = "#d4a017"
			}
			c.Bars = append(c.Bars, b)
		}
		p.addBlock(block{Timeline: c})
	}
	p.addNote("Blue bars are automated steps, yellow bars are approval steps, and red bars are failed steps.")
}

// addStepsTable adds a table with the start time, state and outcome of every step.
func (p *page) addStepsTable(e *recovery.Execution) {
	var rows [][]string
	for _, s := range e.Steps {
		startedAfter := ""
		if s.Dispatched {
			startedAfter = formatDuration(s.Started.Sub(e.Started))
		}
		kind := s.Kind
		if s.Undoes != "" {
			kind += ", undoes " + s.Undoes
		}
		rows = append(rows, []string{startedAfter, s.ID, kind, s.State, s.Outcome.Summary().String()})
	}
	p.addTable("Started after|Step|Kind|State|Outcome", rows, "")
}

// addOperatorActions adds a table of who requested, approved, denied or paused the execution. It
// also lists the approval steps to which no approver responded.
func (p *page) addOperatorActions(e *recovery.Execution) {
	p.addHeading("Operator actions")
	rows := [][]string{{formatActor(e.Who.String(), e.OnBehalfOf), "requested the execution", "", e.Who.Reason}}
	for _, s := range e.Steps {
		notified := ""
		if len(s.Approvers) > 0 {
			count := max(0, min(s.ApproversNotified, len(s.Approvers)))
			notified = "; approvers notified: " + strings.Join(s.Approvers[:count], ", then ")
		}
		for _, approval := range s.Approvals {
			action := "approved step "
			if approval.Deny {
				action = "denied step "
			}
			actor := formatActor(approval.Who.String(), approval.OnBehalfOf)
			elapsed := formatDuration(approval.At.Sub(s.Started)) + " into the step"
			rows = append(rows, []string{actor, action + s.ID + notified, elapsed, formatReason(approval.Who)})
		}
		if s.Kind == recovery.StepApprove && s.Dispatched && len(s.Approvals) == 0 {
			rows = append(rows, []string{
				"no approver", "responded to step " + s.ID + notified,
				formatDuration(s.Ended.Sub(s.Started)) + " into the step", "",
			})
		}
	}
	for _, pause := range e.Pauses {
		action := "paused the execution for " + formatDuration(pause.Ended.Sub(pause.Started))
		if pause.ResumedBy == "" {
			action += ", until it ended"
		} else {
			action += "; " + pause.ResumedBy + " resumed it"
		}
		elapsed := formatDuration(pause.Started.Sub(e.Started)) + " into the execution"
		rows = append(rows, []string{pause.By, action, elapsed, pause.Reason})
	}
	p.addTable("User|Action|When|Comment", rows, "")
}

// formatActor returns the name of a user or client, and the person for whom it acted, if any.
func formatActor(name, onBehalfOf string) string {
	if onBehalfOf == "" {
		return name
	}
	return name + " on behalf of " + onBehalfOf
}

// addFindings adds two tables. The first has the data checks of all steps. The second has the
// deviations: blocking or overridden preconditions, failed steps, and an execution that did not
// complete.
func (p *page) addFindings(e *recovery.Execution) {
	var data, deviations [][]string
	addDeviations := func(where string, all []health.Finding) {
		for _, f := range all {
			switch f.Verdict {
			case health.No:
				deviations = append(deviations, []string{where, "blocked by rule " + f.Rule, f.Text})
			case health.Overridden:
				deviations = append(deviations, []string{where, "overrode rule " + f.Rule, f.Text})
			}
		}
	}
	addDeviations("start of execution", e.Preconditions)
	for _, s := range e.Steps {
		addDeviations(s.ID, s.Preconditions)
		if s.State == recovery.Failed {
			deviations = append(deviations, []string{s.ID, "failed", s.Outcome.Summary().String()})
		}
		for _, f := range s.Outcome.Findings {
			data = append(data, []string{s.ID, f.Rule, f.Verdict, f.Text})
		}
		for _, t := range s.Outcome.Tables {
			contents := textutil.FormatCount(int(t.Rows), "row")
			if t.Checksum != "" {
				contents += ", checksum " + t.Checksum
			}
			data = append(data, []string{s.ID, "table " + t.Name, "", contents})
		}
	}
	if e.State != recovery.Completed {
		deviations = append(deviations, []string{
			"end of execution",
			e.State,
			strings.TrimSuffix(fmt.Sprintf("%s; %s", e.Reason, e.Remediation), "; "),
		})
	}
	p.addHeading("Data checks")
	p.addTable("Step|Check|Passed|Finding", data, "No data checks were run.")
	p.addHeading("Deviations, overrides and failures")
	p.addTable("Step|Deviation|Details", deviations, "None.")
}
