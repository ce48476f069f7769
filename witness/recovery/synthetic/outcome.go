package synthetic

import (
	"fmt"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/recovery"
)

// These are the rules of the findings about a measurement.
const (
	RuleClient = "client.writes"
	RuleRTO    = "objective.rto"
	RuleRPO    = "objective.rpo"

	RuleSynchronous = "loss.synchronous"
	RulePlanned     = "loss.planned"
)

// FormatSeconds formats a duration in seconds with two decimals, such as "1.25 s".
func FormatSeconds(d time.Duration) string { return fmt.Sprintf("%.2f s", d.Seconds()) }

// Describe returns a text for the operator with the recovery time and the data loss of the outage.
func (o *Outage) Describe() string {
	text := fmt.Sprintf("%s (measured with a resolution of %s)", o.describeRecoveryTime(), FormatSeconds(o.Resolution))
	if o.Caveat != "" {
		text += ". The real outage may have been longer, because " + o.Caveat
	}
	switch l := o.Loss; {
	case l == nil:
		return text
	case l.Transactions == 0 && l.IsLowerBound:
		text += fmt.Sprintf(". No acknowledged test transaction from witness %s was lost",
			o.Witness)
	case l.Transactions == 0:
		text += fmt.Sprintf(". No acknowledged write was lost (the new primary has test transaction %d, which "+
			"witness %s wrote)",
			l.Survived, o.Witness)
	default:
		text += fmt.Sprintf(". The new primary lacks %s, which witness %s wrote over a period of %s. Assume that "+
			"application writes from that period were lost too",
			textutil.FormatCount(int(l.Transactions), "test transaction"), o.Witness, FormatSeconds(l.Time))
		if l.Bytes > 0 || l.XIDs > 0 { // Only PostgreSQL reports these.
			text += fmt.Sprintf(". Across all clients, the loss is at least %d bytes of WAL and "+
				"%d transactions or subtransactions",
				l.Bytes, l.XIDs)
		}
	}
	if o.LostUnreplicated > 0 {
		text += fmt.Sprintf(". The old primary had committed %d of the lost test transactions "+
			"with a warning that replication was unconfirmed", o.LostUnreplicated)
	}
	if o.Loss.InDoubt > 0 {
		text += fmt.Sprintf(". Transactions with an unknown outcome: %d (never acknowledged, so not counted as lost)",
			o.Loss.InDoubt)
	}
	if o.Loss.IsLowerBound {
		text += ". The old primary may have accepted application writes after the last test transaction. The data " +
			"loss is therefore " + o.describeLoss()
		if o.Loss.UpperBound > 0 {
			text += ". The maximum assumes that the old primary accepted writes until it was considered stopped"
		}
	}
	if o.Loss.Transactions > 0 {
		text += fmt.Sprintf(". The last test transaction was number %d on the old primary and %d on the new one",
			o.Loss.Confirmed, o.Loss.Survived)
	}
	return text
}

// describeLoss formats the span of lost writes, with its bounds if it is not exact. o.Loss must not
// be nil.
func (o *Outage) describeLoss() string {
	text := FormatSeconds(o.Loss.Time)
	if o.Loss.IsLowerBound {
		text = "at least " + text
	}
	if o.Loss.UpperBound > 0 {
		text += ", at most " + FormatSeconds(o.Loss.UpperBound)
	}
	return text
}

// CheckObjectives compares the outage with the recovery time objective (RTO) and the recovery point
// objective (RPO). A missed objective is a result, and stops no plan. An objective that lies
// between the bounds of the measurement gets the verdict "wait". A recovery time with a caveat is
// only a lower bound.
func (o *Outage) CheckObjectives(objectives recovery.Objectives) (out []health.Finding) {
	add := func(rule, measured string, objective time.Duration, isMissed, isMet bool) {
		f := health.Finding{
			Rule:    rule,
			Verdict: health.Wait,
			Text:    fmt.Sprintf("%s (the objective is %s)", measured, objective),
		}
		if isMissed || isMet {
			f.Verdict = health.VerdictOf(!isMissed)
		}
		out = append(out, f)
	}
	if objectives.RTO > 0 {
		add(RuleRTO, o.describeRecoveryTime(), objectives.RTO, o.RecoveryTime > objectives.RTO, o.Caveat == "")
	}
	if l := o.Loss; l != nil && objectives.RPO != nil {
		rpo := *objectives.RPO
		add(RuleRPO, "data loss "+o.describeLoss(), rpo, l.Exceeds(rpo), l.Within(rpo))
	}
	return out
}

// describeRecoveryTime formats the recovery time, as a lower bound if the measurement has a caveat.
func (o *Outage) describeRecoveryTime() string {
	if o.Caveat != "" {
		return "recovery time at least " + FormatSeconds(o.RecoveryTime)
	}
	return "recovery time " + FormatSeconds(o.RecoveryTime)
}

// Violations returns a finding if the primary change lost writes that it must not lose, whatever
// the RPO is: synchronously replicated writes, or any acknowledged write in a switchover.
func (o *Outage) Violations(change PrimaryChange) []health.Finding {
	var rule, explanation, alsoPreserve string
	switchover := change.Step != nil && change.Step.Kind == recovery.StepSwitchover
	switch {
	case o.LostSynchronous > 0:
		rule = RuleSynchronous
		alsoPreserve = " and of that standby"
		explanation = fmt.Sprintf("The wrong replica was promoted. It lacks %s that a synchronous standby had "+
			"acknowledged",
			textutil.FormatCount(int(o.LostSynchronous), "test transaction"))
	case switchover && o.Loss.Transactions > 0:
		rule = RulePlanned
		explanation = "The loss occurred in a switchover, which should never lose data"
	default:
		return nil
	}
	text := fmt.Sprintf("committed data was lost. %[2]s. Preserve the data of the old primary %[1]s%[4]s, which may "+
		"have the only copy of some lost writes. Details: %[3]s",
		change.PreviousPrimary, explanation, o.Describe(), alsoPreserve)
	return []health.Finding{{Rule: rule, Verdict: health.No, Text: text}}
}

// EvaluateFindings returns the outcome of a step. The step fails with the first negative finding
// whose rule the execution does not override, and otherwise succeeds with text. Overridden findings
// are marked as such in the slice.
func EvaluateFindings(e *recovery.Execution, text string, findings []health.Finding) recovery.Outcome {
	out := recovery.Outcome{OK: true, Text: text, Findings: findings}
	for i := range findings {
		findings[i] = e.ApplyOverride(findings[i])
		if f := findings[i]; f.Verdict == health.No && out.OK {
			out.OK = false
			out.Rule = f.Rule
			out.Text = f.Text
		}
	}
	return out
}
