package report

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/recovery"
	"github.com/quorate/quorate/witness/recovery/drill"
)

// execution has the fields that DORA, ISO 22301 and SOC 2 ask for; docs/reports.md says which is whose.
func (p *page) execution(r *Report) {
	e, res := r.Execution, r.Result
	summary := fmt.Sprintf("The machine took %s, people %s.", took(res.Machine), took(res.People))
	if res.Measured {
		summary = fmt.Sprintf("Recovery time %s; %s. %s", took(res.RecoveryTime), lost(res), summary)
	}
	p.raw("<p class=\"verdict %s\"><b>%s.</b> %s%s</p>\n", textutil.Either(res.Verdict == drill.Passed, "passed", ""), strings.ToUpper(strings.ReplaceAll(res.Verdict, "-", " ")), textutil.Either(res.Why == "", "", res.Why+". "), summary)
	nature := map[string]string{recovery.ModeDrill: "a drill on the real systems", recovery.ModePlanned: "real, and planned", recovery.ModeFailover: "real: a failover that a person ordered"}[e.Mode]
	gap := "no"
	judged := slices.DeleteFunc(slices.Clone(r.Earlier), func(o *drill.Result) bool { return o.Verdict != drill.Passed && o.Verdict != drill.Failed })
	if n := len(judged); n > 0 && res.Verdict == drill.Failed && judged[n-1].Verdict == drill.Failed {
		gap = fmt.Sprintf("number %d has failed too: %s", judged[n-1].ID, judged[n-1].Why)
	}
	p.facts(
		"Kind", strings.TrimSpace(res.Kind+textutil.Either(res.Subject == "", "", " ("+res.Subject+")")),
		"Real or simulated", textutil.Either(res.Kind == drill.DryRun, "simulated: nothing was changed", cmp.Or(nature, "real: it follows a move that no plan has made")),
		"Planned", textutil.Either(res.Planned == 0, "not on the calendar", when(res.Planned))+textutil.Either(e.Deadline == 0, "", ", to end within "+took(e.Deadline-e.Began)),
		"Held", when(e.Wall)+" to "+when(e.Wall+(e.Ended-e.Began).Milliseconds()),
		"Reason", e.Who.Reason+textutil.Either(e.Who.Ticket == "", "", " ["+e.Who.Ticket+"]"),
		"Scenario", notes(r, drill.NoteScenario), "Assumptions", notes(r, drill.NoteAssumption), "Third parties", notes(r, drill.NoteThirdParty),
		"Repeats an earlier gap", gap,
	)
	p.aims(r)
	p.measured(e)
	p.heading("Timeline")
	p.timeline(e)
	p.steps(e)
	p.people(e, r.Format)
	p.findings(e)
	p.heading("The last ones before it")
	if r.Trend != nil && r.Trend.Count > 0 {
		p.raw("<p>%s %s</p>\n", r.Trend.Line, figure(r.Trend))
	}
	p.results(r.Earlier, "None is kept.")
	p.followUp(r)
}

func notes(r *Report, kind string) string {
	var out []string
	for _, n := range r.Notes {
		if n.Kind == kind {
			out = append(out, n.Text+textutil.Either(n.Fixed, "", fmt.Sprintf(" (added by %s, %s)", n.Who, when(n.Wall))))
		}
	}
	return textutil.OrName(strings.Join(out, "; "), "none recorded")
}

func objective(d *time.Duration) string {
	if d == nil {
		return "none"
	}
	return took(*d)
}

func rtoOf(aim *recovery.Aim) *time.Duration {
	if aim.RTO == 0 {
		return nil
	}
	return &aim.RTO
}

func (p *page) aims(r *Report) {
	p.heading("Aims, fixed before the start")
	p.facts("It passes if", r.Aim, "Further aims, for people to judge", notes(r, drill.NoteAim), "Policy", fmt.Sprint("configuration version ", r.Execution.Config))
	var rows [][]string
	for _, a := range r.Execution.Aims {
		rows = append(rows, []string{a.Cluster, a.Tier, objective(rtoOf(&a)), objective(a.RPO), a.From + textutil.Either(a.To == "", "", " to "+a.To), strings.Join(r.Sites[a.Cluster], ", ")})
	}
	p.table("Cluster|Tier|RTO|RPO|Holder|Sites", rows, "")
}

// against describes a measured value and how it compares with an objective.
func against(measured, objective time.Duration, isMissed, isMet bool) string {
	switch {
	case isMissed:
		return took(measured) + ", MISSES " + took(objective)
	case isMet:
		return took(measured) + ", within " + took(objective)
	}
	return took(measured) + ", NOT PROVEN within " + took(objective)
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
	p.heading("Measured")
	var rows, how [][]string
	for _, s := range e.Steps {
		m, aim := s.Outcome.Measured, e.Aim(s.Cluster)
		if m == nil || aim == nil {
			continue
		}
		loss, phases := "not measured", []string{}
		if l := m.Loss; l != nil {
			loss = took(l.Time)
			if aim.RPO != nil {
				loss = against(l.Time, *aim.RPO, l.Exceeds(*aim.RPO), l.Within(*aim.RPO))
			}
			if l.AtLeast {
				loss = "at least " + loss + textutil.Either(l.AtMost > 0, ", at most "+took(l.AtMost), "")
			}
			loss = fmt.Sprintf("%s; %s lost, %d in doubt", loss, textutil.Count(int(l.Transactions), "transaction"), l.InDoubt)
		}
		for _, phase := range m.Phases {
			phases = append(phases, phase.Name+" "+took(phase.At))
		}
		rows = append(rows, []string{s.ID, describeRecoveryTime(m, aim.RTO), loss, strings.Join(phases, ", ")})
		if line := []string{m.Witness, took(m.Resolution), m.Method}; !slices.ContainsFunc(how, func(o []string) bool { return slices.Equal(o, line) }) {
			how = append(how, line)
		}
	}
	p.table("Step|Recovery time|Recovery point|Phases", rows, "No client has measured a move: recovery time and recovery point are not known from this execution.")
	p.table("From witness|Resolution|Method", how, "")
}

// timeline draws a bar for each step that began, in pictures that fit a page.
func (p *page) timeline(e *recovery.Execution) {
	const left, width, row = 170.0, 410.0, 14
	whole := max(e.Ended-e.Began, time.Millisecond)
	x := func(at time.Duration) float64 { return left + width*float64(at-e.Began)/float64(whole) }
	for part := range slices.Chunk(slices.DeleteFunc(slices.Clone(e.Steps), func(s *recovery.Step) bool { return !s.Begun }), 30) {
		p.raw("<svg viewBox=\"0 0 660 %d\" role=\"img\" aria-label=\"The steps over time; the table below has the same\">\n", row*len(part)+20)
		for i := range 5 {
			at := whole * time.Duration(i) / 4
			p.raw(`<path d="M%.1f 14v%d" stroke="#d0d7de"/><text x="%.1f" y="10" text-anchor="middle" fill="#57606a">%s</text>`+"\n", x(e.Began+at), row*len(part)+4, x(e.Began+at), took(at))
		}
		for i, s := range part {
			colour := textutil.Either(s.State == recovery.Failed, "#b42318", textutil.Either(s.Kind == recovery.StepApprove, "#d4a017", "#2f6db5"))
			y, long := 18+row*i, max(x(s.Ended)-x(s.Began), 1.5)
			p.raw(`<text y="%d">%s</text><rect x="%.1f" y="%d" width="%.1f" height="10" fill="%s"/><text x="%.1f" y="%d">%s</text>`+"\n",
				y+9, fmt.Sprintf("%.28s", s.ID), x(s.Began), y, long, colour, x(s.Began)+long+4, y+9, took(s.Ended-s.Began)+textutil.Either(s.State == recovery.Failed, " failed", ""))
		}
		p.raw("</svg>\n")
	}
	p.raw("<small>Blue is the machine's time, yellow that of people, red a step that failed.</small>\n")
}

func (p *page) steps(e *recovery.Execution) {
	var rows [][]string
	for _, s := range e.Steps {
		at := textutil.Either(!s.Begun, "", took(s.Began-e.Began))
		rows = append(rows, []string{at, s.ID, s.Kind + textutil.Either(s.Undoes == "", "", ", undoes "+s.Undoes), s.State, s.Outcome.Text})
	}
	p.table("After|Step|Kind|State|Outcome", rows, "")
}

func (p *page) people(e *recovery.Execution, format int) {
	p.heading("People")
	who := func(name, person string) string { return name + textutil.Either(person == "", "", " for "+person) }
	rows := [][]string{{who(e.Who.String(), e.For), "asked for it", "", e.Who.Reason}}
	for _, s := range e.Steps {
		line := textutil.Either(len(s.Approvers) == 0, "", "; asked were "+strings.Join(s.Approvers[:max(0, min(s.Asked, len(s.Approvers)))], ", then "))
		for _, a := range s.Approvals {
			rows = append(rows, []string{who(a.Who.String(), a.For), textutil.Either(a.Deny, "denied at ", "agreed at ") + s.ID + line, took(a.At - s.Began), a.Who.Reason + textutil.Either(a.Who.Ticket == "", "", " ["+a.Who.Ticket+"]")})
		}
		if s.Kind == recovery.StepApprove && s.Begun && len(s.Approvals) == 0 {
			rows = append(rows, []string{"nobody", "answered at " + s.ID + line, took(s.Ended - s.Began), ""})
		}
	}
	for i := 0; format >= 2 && i < len(e.Pauses); i++ {
		pause := &e.Pauses[i]
		role := "paused it for " + took(pause.Ended-pause.Began) + textutil.Either(pause.ResumedBy == "", ", to its end", "; "+pause.ResumedBy+" resumed it")
		rows = append(rows, []string{pause.By, role, took(pause.Began - e.Began), pause.Reason})
	}
	p.table("Who|Role|After|Comment", rows, "")
}

func (p *page) findings(e *recovery.Execution) {
	var data, deviations [][]string
	deviate := func(where string, all []health.Finding) {
		for _, f := range all {
			if f.Verdict == health.Overridden || f.Verdict == health.No {
				deviations = append(deviations, []string{where, textutil.Either(f.Verdict == health.No, "refused by ", "overrides ") + f.Rule, f.Text})
			}
		}
	}
	deviate("the start", e.Gates)
	for _, s := range e.Steps {
		deviate(s.ID, s.Gates)
		if s.State == recovery.Failed {
			deviations = append(deviations, []string{s.ID, "failed", s.Outcome.Text})
		}
		for _, f := range s.Outcome.Findings {
			data = append(data, []string{s.ID, f.Rule, f.Verdict, f.Text})
		}
		for _, t := range s.Outcome.Tables {
			data = append(data, []string{s.ID, "table " + t.Name, "", textutil.Count(int(t.Rows), "row") + textutil.Either(t.Checksum == "", "", ", checksum "+t.Checksum)})
		}
	}
	if e.State != recovery.Completed {
		deviations = append(deviations, []string{"the end", e.State, e.Why + textutil.Either(e.WayOut == "", "", "; "+e.WayOut)})
	}
	p.heading("Checks of the data")
	p.table("Step|Check|Holds|Finding", data, "None was made.")
	p.heading("Deviations, overrides and what failed")
	p.table("At|What|Why", deviations, "None.")
}
