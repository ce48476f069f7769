package synthetic

import (
	"fmt"
	"slices"
	"time"

	"quorate/witness/health"
	"quorate/witness/recovery"
	"quorate/witness/words"
)

// The rules of the findings about a measurement.
const (
	RuleClient = "client.writes"
	RuleRTO    = "objective.rto"
	RuleRPO    = "objective.rpo"
)

// Seconds writes a time as people read it in a measurement.
func Seconds(d time.Duration) string { return fmt.Sprintf("%.2f s", d.Seconds()) }

// Sentence says what a move cost.
func (o *Outage) Sentence() string {
	text := fmt.Sprintf("recovery time %s (resolution %s)", Seconds(o.RecoveryTime), Seconds(o.Resolution))
	switch l := o.Loss; {
	case l == nil:
		return text
	case l.Transactions == 0:
		text += fmt.Sprintf("; nothing confirmed is lost: transaction %d of %s survived", l.Survived, o.Witness)
	default:
		text += fmt.Sprintf("; lost: %s of %s (%d was confirmed, %d survived), the writes of %s; of all clients at least %d bytes of WAL and %d transaction ids",
			words.Count(int(l.Transactions), "transaction"), o.Witness, l.Confirmed, l.Survived, Seconds(l.Time), l.Bytes, l.XIDs)
	}
	if o.Unsaved > 0 {
		text += fmt.Sprintf("; %d of the lost had come with the warning that no standby has them", o.Unsaved)
	}
	if o.Loss.InDoubt > 0 {
		text += fmt.Sprintf("; %d in doubt, without an answer", o.Loss.InDoubt)
	}
	return text
}

// Against holds it against what was promised. A promise that was missed is a result, and no reason to stop a plan.
func (o *Outage) Against(aim recovery.Objectives) (out []health.Finding) {
	judge := func(rule, what string, is, want time.Duration) {
		if want > 0 {
			out = append(out, health.Finding{Rule: rule, Verdict: health.YesOrNo(is <= want), Text: fmt.Sprintf("%s %s, the objective is %s", what, Seconds(is), want)})
		}
	}
	judge(RuleRTO, "recovery time", o.RecoveryTime, aim.RTO)
	if o.Loss != nil {
		judge(RuleRPO, "recovery point", o.Loss.Time, aim.RPO)
	}
	return out
}

// Judge makes the outcome of a step: it fails by the first finding that says no and whose rule the execution does not override.
func Judge(e *recovery.Execution, text string, findings []health.Finding) recovery.Outcome {
	out := recovery.Outcome{OK: true, Text: text, Findings: findings}
	for i := range findings {
		switch f := &findings[i]; {
		case f.Verdict != health.No:
		case slices.Contains(e.Override, f.Rule):
			f.Verdict = health.Overridden
		case out.OK:
			out.OK, out.Rule, out.Text = false, f.Rule, f.Text
		}
	}
	return out
}
