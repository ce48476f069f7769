package recovery

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/recovery/calendar"
)

// FreezeFindings returns a refusal for each change freeze that applies to a cluster at a time. The
// refusals block direct switchovers. They also block requested power-offs and the disruptive steps
// of executions, unless these override the freeze. The callers exempt a cluster whose primary is
// down.
func (d Specs) FreezeFindings(name string, now time.Time) (out []health.Finding) {
	for _, freeze := range d.Freezes {
		if len(freeze.Clusters) > 0 && !slices.Contains(freeze.Clusters, name) {
			continue
		}
		for _, text := range freeze.During {
			window, err := calendar.Parse(text)
			if err != nil || !window.Contains(now) {
				continue
			}
			end := window.End(now)
			until := "until " + end.UTC().Format("2006-01-02 15:04 UTC")
			if end.Sub(now) > 365*24*time.Hour {
				until = "for more than a year"
			}
			reason := ""
			if freeze.Reason != "" {
				reason = ". Reason for the freeze: " + freeze.Reason
			}
			out = append(out, newRefusal("freeze."+freeze.Name,
				"change freeze %q blocks planned changes to cluster %s. The freeze lasts %s. It is configured as "+
					"`%s`%s",
				freeze.Name, name, until, text, reason))
			break
		}
	}
	return out
}

// InactiveFreezes returns the names of the change freezes that are not in effect at a time, for any
// cluster. The state machine must not call it, because it depends on time zone data.
func (d Specs) InactiveFreezes(now time.Time) (names []string) {
	containsNow := func(text string) bool {
		window, err := calendar.Parse(text)
		return err == nil && window.Contains(now)
	}
	for _, freeze := range d.Freezes {
		if !slices.ContainsFunc(freeze.During, containsNow) {
			names = append(names, freeze.Name)
		}
	}
	return names
}

// ApplyOverride marks a refusal as overridden if the execution overrides its rule. It returns any
// other finding unchanged.
func (e *Execution) ApplyOverride(f health.Finding) health.Finding {
	if f.Verdict == health.No && slices.Contains(e.Override, f.Rule) {
		f.Verdict = health.Overridden
		f.Text = fmt.Sprintf("rule %s was overridden by %s. The rule had reported: %s. Reason for the override: %q",
			f.Rule, e.Who, f.Text, e.Who.Reason)
	}
	return f
}

// filterRefusals returns the findings that forbid an action. Overridden findings do not.
func filterRefusals(all []health.Finding) []health.Finding {
	return slices.DeleteFunc(slices.Clone(all), func(f health.Finding) bool { return f.Verdict != health.No })
}

// evaluateRule checks whether enough clusters meet the condition of a configured rule. It uses the
// projection, which is the state after all work in progress has finished. The rule is checked for
// a step, and target is the member that this step promotes, or "".
func (w *projection) evaluateRule(rule *RuleSpec, step *StepSpec, target string) health.Finding {
	if rule.isAboutStorage() {
		return w.evaluateStorageRule(rule, step)
	}
	// An at-site rule without a site refers to the site of the step's target.
	site := rule.Site
	if spec := w.State.config.Cluster(step.Cluster); site == "" && spec != nil {
		site = w.State.LocateMember(spec, target).Site
	}
	met := 0
	statuses := []string{}
	for _, name := range rule.evaluatedClusters() {
		successor := ""
		if name == step.Cluster {
			successor = target
		}
		ok, status := w.meetsCondition(rule, w.State.clusters.Cluster(name), site, successor)
		if ok {
			met++
		}
		statuses = append(statuses, name+" "+status)
	}
	required := rule.AtLeast
	if required == 0 {
		required = len(rule.evaluatedClusters())
	}
	requirement := map[string]string{
		ConditionProtected:   "be protected",
		ConditionAtSite:      "have the primary at " + site,
		ConditionHasReplica:  "have a replica",
		ConditionSynchronous: "have a synchronous standby",
		ConditionLowLag: "have a replication lag of at most " +
			formatLag(rule.MaxLagBytes, time.Duration(rule.MaxLagTime), rule.MaxLagBytes > 0, rule.MaxLagTime > 0),
	}[rule.condition()]
	when := "after"
	if rule.Precondition != "" {
		when = "before"
	}
	subject, tally := "each listed cluster", fmt.Sprintf(". %d of %d clusters would comply", met, len(statuses))
	switch {
	case len(statuses) == 1:
		subject, tally = "cluster "+rule.evaluatedClusters()[0], ""
	case required < len(statuses):
		subject = fmt.Sprintf("at least %d of %d clusters", required, len(statuses))
	}
	return health.Finding{
		Rule:    "rule." + rule.Name,
		Verdict: health.VerdictOf(met >= required),
		Inputs:  fmt.Sprintf("met=%d at_least=%d", met, required),
		Text: fmt.Sprintf("rule %q requires %s to %s %s step %q%s. Predicted state: %s",
			rule.Name, subject, requirement, when, step.ID, tally, textutil.JoinFirst(statuses, 5)),
	}
}

// condition returns the condition of a rule. A valid rule sets only one of the two fields.
func (r *RuleSpec) condition() string { return r.Invariant + r.Precondition }

// meetsCondition reports whether one cluster meets the condition of a rule. status describes the
// cluster, and follows its name in a message. successor is the member to be promoted, if known.
func (w *projection) meetsCondition(
	rule *RuleSpec, c *cluster.Cluster, site, successor string,
) (ok bool, status string) {
	if rule.condition() == ConditionAtSite {
		return w.isAtSite(c, site)
	}
	standbys := w.availableStandbys(rule, c, successor)
	if len(standbys) == 0 {
		return false, "has no available replica"
	}
	switch rule.condition() {
	case ConditionProtected:
		clusterStatus := w.clusterView().Health(c.Name).Status
		// An invariant is checked for the state after the step, so a switchover in progress does
		// not violate it.
		toleratesSwitchover := clusterStatus == health.Switchover && rule.Invariant != ""
		return clusterStatus.OK() || toleratesSwitchover, "is " + string(clusterStatus)
	case ConditionHasReplica:
		return true, "has " + textutil.FormatCount(len(standbys), "replica")
	}
	// The condition is low-lag or synchronous. One standby that meets it is enough.
	var descriptions []string
	for _, standby := range standbys {
		qualifies := standby.Sync
		if rule.condition() == ConditionLowLag {
			qualifies = rule.allowsLag(standby)
		}
		if qualifies {
			return true, "has replica " + standby.String()
		}
		descriptions = append(descriptions, standby.String())
	}
	return false, "has replica " + strings.Join(descriptions, " and replica ")
}

// availableStandbys returns the standbys of a cluster that count for a rule: the eligible members,
// other than the projected primary, whose hosts stay on.
func (w *projection) availableStandbys(rule *RuleSpec, c *cluster.Cluster, successor string) (standbys []StandbyLag) {
	// The primary is the target of a switchover that is in progress elsewhere, or else the member
	// that will be the primary after this execution's steps so far.
	primary := w.movingTo(c)
	if primary == "" {
		primary = w.projectedPrimary(c)
	}
	// A precondition about lag or synchronous replication applies to the member to be promoted.
	countsAnyStandby := rule.condition() == ConditionHasReplica || rule.condition() == ConditionProtected
	onlySuccessor := rule.Precondition != "" && successor != "" && !countsAnyStandby
	for _, member := range c.Spec.Members {
		switch lag := w.StandbyLag(c, member.Name); {
		case member.Name == primary || w.poweredOff[member.Host]:
		case member.Name == w.State.knownPrimary(w.execution, c):
			// The current primary will be a standby by then, but its lag cannot be measured yet.
			standbys = append(standbys, StandbyLag{
				Member:   member.Name,
				Measured: true,
				Sync:     w.StandbyLag(c, primary).Sync,
			})
		case lag.IneligibleReason == "" && (!onlySuccessor || member.Name == successor):
			standbys = append(standbys, lag)
		}
	}
	// The primary of a corosync cluster may be unknown, but one of the members runs the resources.
	if !c.Traits().SinglePrimary && primary == "" && len(standbys) > 0 {
		standbys = standbys[1:]
	}
	return standbys
}

// allowsLag reports whether a standby is within the lag limits of a rule. A limit of 0 is unset.
// A time limit can be met only by a measured lag.
func (r *RuleSpec) allowsLag(standby StandbyLag) bool {
	isWithinBytes := r.MaxLagBytes == 0 || standby.LagBytes <= r.MaxLagBytes
	isWithinTime := r.MaxLagTime == 0 || standby.Measured && standby.Lag <= time.Duration(r.MaxLagTime)
	return isWithinBytes && isWithinTime
}

// String returns the name of the member and a description of its lag.
func (s StandbyLag) String() string {
	if s.IneligibleReason == "" && !s.Measured { // DescribeLag would put several sentences in the parentheses.
		return fmt.Sprintf("%s (%s behind at last report; time lag and sync state need a working "+
			"postgres entry in `endpoints`)", s.Member, textutil.FormatCount(s.LagBytes, "byte"))
	}
	return s.Member + " (" + s.DescribeLag() + ")"
}

// DescribeLag describes how much data a promotion of the member would lose, or why the member
// cannot be promoted.
func (s StandbyLag) DescribeLag() string {
	switch {
	case s.IneligibleReason != "":
		return "not eligible for promotion: " + s.IneligibleReason
	case !s.Measured:
		return fmt.Sprintf("%s behind at last report. The time lag and sync state are unknown. To measure them, "+
			"Quorate needs a working endpoint with `driver: postgres`",
			textutil.FormatCount(s.LagBytes, "byte"))
	}
	mode := "asynchronous"
	if s.Sync {
		mode = "synchronous"
	}
	return fmt.Sprintf("%s, %s behind", mode, formatLag(s.LagBytes, s.Lag, true, true))
}

// formatLag formats a replication lag in bytes, as a time, or both, as in "4096 bytes and 2.5s".
func formatLag(bytes uint64, span time.Duration, withBytes, withSpan bool) string {
	var parts []string
	if withBytes {
		parts = append(parts, textutil.FormatCount(bytes, "byte"))
	}
	if withSpan {
		parts = append(parts, span.Round(time.Millisecond).String())
	}
	return strings.Join(parts, " and ")
}
