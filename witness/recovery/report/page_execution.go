package report

import (
	"cmp"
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

// execution has the fields that DORA, ISO 22301 and SOC 2 ask for; docs/dev/recovery.md lists them.
func (p *page) execution(r *Report) {
	e, res := r.Execution, r.Result
	summary := fmt.Sprintf("Ran for %s with no manual steps.", took(res.AutomaticTime))
	if res.ManualTime > 0 {
		summary = fmt.Sprintf("Automated steps took %s, and waiting for operators took %s.",
			took(res.AutomaticTime), took(res.ManualTime))
	}
	if res.Measured {
		summary = fmt.Sprintf("Recovery time %s, %s. %s", took(res.RecoveryTime), lost(res), summary)
	} else {
		summary += " RTO and RPO were not measured."
	}
	if res.Reason != message.None {
		summary = res.Reason.String() + ". " + summary
	}
	result := strings.ToUpper(strings.ReplaceAll(res.Outcome, "-", " "))
	p.add(block{Verdict: &verdict{Passed: res.Outcome == drill.Passed, Result: result, Detail: summary}})
	nature := map[string]string{recovery.ModeDrill: "drill on the real systems", recovery.ModePlanned: "real, planned operation", recovery.ModeFailover: "real failover, requested by an operator"}[e.Mode]
	gap := "no"
	judged := slices.DeleteFunc(slices.Clone(r.Earlier), func(o *drill.Result) bool { return o.Outcome != drill.Passed && o.Outcome != drill.Failed })
	if n := len(judged); n > 0 && res.Outcome == drill.Failed && judged[n-1].Outcome == drill.Failed {
		gap = fmt.Sprintf("yes, report %d also failed: %s", judged[n-1].ID, judged[n-1].Reason)
	}
	p.facts(
		"Kind", strings.TrimSpace(res.Kind+textutil.Either(res.Subject == "", "", " ("+res.Subject+")")),
		"Real or simulated", textutil.Either(res.Kind == drill.KindDryRun, "simulated (nothing was changed)", cmp.Or(nature, "real, follow-up steps after a failover or switchover that no plan had started")),
		"Scheduled", textutil.Either(res.ScheduledAt == 0, "not scheduled", when(res.ScheduledAt))+textutil.Either(e.Deadline == 0, "", ", with a timeout of "+took(e.Deadline.Sub(e.Started))),
		"Ran from", when(e.Wall)+" to "+when(e.Wall+e.Ended.Sub(e.Started).Milliseconds()),
		"Reason", e.Who.Reason+textutil.Either(e.Who.Ticket == "", "", " ["+e.Who.Ticket+"]"),
		"Scenario", notes(r, drill.NoteScenario), "Assumptions", notes(r, drill.NoteAssumption), "Third parties", notes(r, drill.NoteThirdParty),
		"Repeated failure", gap,
	)
	p.aims(r)
	p.measured(e)
	p.heading("Timeline")
	p.timeline(e)
	p.steps(e)
	p.people(e)
	p.findings(e)
	p.heading("Previous results")
	if r.Trend != nil && r.Trend.Count > 0 {
		p.paragraph("%s %s", r.Trend.Sparkline, figure(r.Trend))
	}
	p.results(r.Earlier, "No previous results are stored.")
	p.followUp(r)
}

func notes(r *Report, kind string) string {
	var out []string
	for _, n := range r.Notes {
		if n.Kind == kind {
			out = append(out, n.Text.String()+textutil.Either(n.Preconfigured, "", fmt.Sprintf(" (added by %s, %s)", n.Who, when(n.Wall))))
		}
	}
	return textutil.OrDefault(strings.Join(out, "; "), "none recorded")
}

func objective(d *time.Duration) string {
	if d == nil {
		return "none"
	}
	return took(*d)
}

func rtoOf(aim *recovery.ClusterTarget) *time.Duration {
	if aim.RTO == 0 {
		return nil
	}
	return &aim.RTO
}

func (p *page) aims(r *Report) {
	p.heading("Objectives (set before the start)")
	p.facts("Pass criteria", r.Objective, "Additional objectives (assessed manually)", notes(r, drill.NoteObjective), "Policy", fmt.Sprint("configuration version ", r.Execution.ConfigVersion))
	var rows [][]string
	for _, a := range r.Execution.Targets {
		rows = append(rows, []string{a.Cluster, a.Tier, objective(rtoOf(&a)), objective(a.RPO), a.From + textutil.Either(a.To == "", "", " to "+a.To), strings.Join(r.Sites[a.Cluster], ", ")})
	}
	p.table("Cluster|Tier|RTO|RPO|Primary|Sites", rows, "")
}

// against describes a measured value and how it compares with an objective.
func against(measured, objective time.Duration, isMissed, isMet bool) string {
	switch {
	case isMissed:
		return took(measured) + ", EXCEEDS the objective of " + took(objective)
	case isMet:
		return took(measured) + ", within the objective of " + took(objective)
	}
	return took(measured) + ", NOT CONFIRMED to be within the objective of " + took(objective)
}

func describeRecoveryTime(m *recovery.Measurement, rto time.Duration) string {
	text := took(m.RecoveryTime)
	if rto > 0 {
		text = against(m.RecoveryTime, rto, m.RecoveryTime > rto, m.Caveat == "")
	}
	if m.Caveat != "" {
		return "at least " + text + ", because " + m.Caveat
	}
	return text
}

func (p *page) measured(e *recovery.Execution) {
	p.heading("Measured recovery time and data loss")
	var rows, how [][]string
	for _, s := range e.Steps {
		m, aim := s.Outcome.Measurement, e.Target(s.Cluster)
		if m == nil || aim == nil {
			continue
		}
		loss, phases := "not measured", []string{}
		if l := m.Loss; l != nil {
			loss = took(l.Time)
			if aim.RPO != nil {
				loss = against(l.Time, *aim.RPO, l.Exceeds(*aim.RPO), l.Within(*aim.RPO))
			}
			if l.IsLowerBound {
				loss = "at least " + loss + textutil.Either(l.UpperBound > 0, ", at most "+took(l.UpperBound), "")
			}
			loss = fmt.Sprintf("%s; %s lost, %d with unknown outcome", loss, textutil.FormatCount(int(l.Transactions), "transaction"), l.InDoubt)
		}
		for _, phase := range m.Phases {
			phases = append(phases, phase.Name+" "+took(phase.At.Abs())+textutil.Either(phase.At < 0, " before the last write", ""))
		}
		rows = append(rows, []string{s.ID, describeRecoveryTime(m, aim.RTO), loss, strings.Join(phases, ", ")})
		if line := []string{m.Witness, took(m.Resolution), m.Method}; !slices.ContainsFunc(how, func(o []string) bool { return slices.Equal(o, line) }) {
			how = append(how, line)
		}
	}
	p.table("Step|Recovery time (RTO)|Data loss (RPO)|Phases, measured from the last write", rows,
		"RTO and RPO were not measured, because no synthetic client observed a switchover or failover in this execution.")
	p.table("Measured from witness|Resolution|Method", how, "")
}

// chart is a timeline with one bar for each step. All coordinates are in SVG units.
type chart struct {
	Height int
	Ticks  []tick
	Bars   []bar
}

type tick struct {
	X     int
	Label string
}

type bar struct {
	X, Y, Width, LabelX int
	Step, Label, Colour string
}

// timeline adds the steps that started, in charts that each fit on a printed page.
func (p *page) timeline(e *recovery.Execution) {
	const left, width, rowHeight, rowsPerChart = 170, 410, 14, 30
	total := max(e.Ended.Sub(e.Started), time.Millisecond)
	// Integer arithmetic gives the same HTML, and therefore the same hash, on every CPU architecture.
	x := func(at entry.Time) int {
		return left + int(width*at.Sub(e.Started).Milliseconds()/total.Milliseconds())
	}
	started := slices.DeleteFunc(slices.Clone(e.Steps), func(s *recovery.Step) bool { return !s.Dispatched })
	for steps := range slices.Chunk(started, rowsPerChart) {
		c := &chart{Height: rowHeight*len(steps) + 20}
		for i := range 5 {
			at := total * time.Duration(i) / 4
			c.Ticks = append(c.Ticks, tick{X: x(e.Started.Add(at)), Label: took(at)})
		}
		for i, s := range steps {
			b := bar{
				X:      x(s.Started),
				Y:      18 + rowHeight*i,
				Width:  max(x(s.Ended)-x(s.Started), 2),
				Step:   textutil.Truncate(s.ID, 30),
				Label:  took(s.Ended.Sub(s.Started)),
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
		p.add(block{Timeline: c})
	}
	p.note("Blue bars are automated steps, yellow bars are approval steps, and red bars are failed steps.")
}

func (p *page) steps(e *recovery.Execution) {
	var rows [][]string
	for _, s := range e.Steps {
		at := textutil.Either(!s.Dispatched, "", took(s.Started.Sub(e.Started)))
		rows = append(rows, []string{at, s.ID, s.Kind + textutil.Either(s.Undoes == "", "", ", undoes "+s.Undoes), s.State, s.Outcome.Summary().String()})
	}
	p.table("Started after|Step|Kind|State|Outcome", rows, "")
}

func (p *page) people(e *recovery.Execution) {
	p.heading("Operator actions")
	who := func(name, person string) string {
		return name + textutil.Either(person == "", "", " on behalf of "+person)
	}
	rows := [][]string{{who(e.Who.String(), e.OnBehalfOf), "requested the execution", "", e.Who.Reason}}
	for _, s := range e.Steps {
		line := textutil.Either(len(s.Approvers) == 0, "", "; approvers notified: "+strings.Join(s.Approvers[:max(0, min(s.ApproversNotified, len(s.Approvers)))], ", then "))
		for _, a := range s.Approvals {
			rows = append(rows, []string{who(a.Who.String(), a.OnBehalfOf), textutil.Either(a.Deny, "denied step ", "approved step ") + s.ID + line, took(a.At.Sub(s.Started)), a.Who.Reason + textutil.Either(a.Who.Ticket == "", "", " ["+a.Who.Ticket+"]")})
		}
		if s.Kind == recovery.StepApprove && s.Dispatched && len(s.Approvals) == 0 {
			rows = append(rows, []string{"no approver", "responded to step " + s.ID + line, took(s.Ended.Sub(s.Started)), ""})
		}
	}
	for _, pause := range e.Pauses {
		role := "paused the execution for " + took(pause.Ended.Sub(pause.Started)) + textutil.Either(pause.ResumedBy == "", ", until it ended", "; "+pause.ResumedBy+" resumed it")
		rows = append(rows, []string{pause.By, role, took(pause.Started.Sub(e.Started)), pause.Reason})
	}
	p.table("User|Action|Elapsed|Comment", rows, "")
}

func (p *page) findings(e *recovery.Execution) {
	var data, deviations [][]string
	deviate := func(where string, all []health.Finding) {
		for _, f := range all {
			if f.Verdict == health.Overridden || f.Verdict == health.No {
				deviations = append(deviations, []string{where, textutil.Either(f.Verdict == health.No, "blocked by rule ", "overrode rule ") + f.Rule, f.Text})
			}
		}
	}
	deviate("start of execution", e.Preconditions)
	for _, s := range e.Steps {
		deviate(s.ID, s.Preconditions)
		if s.State == recovery.Failed {
			deviations = append(deviations, []string{s.ID, "failed", s.Outcome.Summary().String()})
		}
		for _, f := range s.Outcome.Findings {
			data = append(data, []string{s.ID, f.Rule, f.Verdict, f.Text})
		}
		for _, t := range s.Outcome.Tables {
			data = append(data, []string{s.ID, "table " + t.Name, "", textutil.FormatCount(int(t.Rows), "row") + textutil.Either(t.Checksum == "", "", ", checksum "+t.Checksum)})
		}
	}
	if e.State != recovery.Completed {
		deviations = append(deviations, []string{"end of execution", e.State, strings.TrimSuffix(fmt.Sprintf("%s; %s", e.Reason, e.NextStep), "; ")})
	}
	p.heading("Data checks")
	p.table("Step|Check|Passed|Finding", data, "No data checks were run.")
	p.heading("Deviations, overrides and failures")
	p.table("Step|Deviation|Details", deviations, "None.")
}
