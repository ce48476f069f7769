package recovery

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/recovery/calendar"
)

// FreezeFindings returns a refusal for each freeze that holds a cluster at a time.
func (d Specs) FreezeFindings(name string, now time.Time) (out []health.Finding) {
	for _, f := range d.Freezes {
		for _, text := range f.During {
			if w, err := calendar.Parse(text); err == nil && w.Contains(now) && (len(f.Clusters) == 0 || slices.Contains(f.Clusters, name)) {
				until := textutil.Either(w.End(now).Sub(now) > 365*24*time.Hour, "for more than a year", "until "+w.End(now).UTC().Format("2006-01-02 15:04 UTC"))
				reason := textutil.Either(f.Reason == "", "", ". Reason for the freeze: "+f.Reason)
				out = append(out, no("freeze."+f.Name, "change freeze %s blocks planned changes to %s %s. Its time window is %s%s",
					f.Name, name, until, text, reason))
				break
			}
		}
	}
	return out
}

// judged lets a no not count if the execution overrides its rule.
func (e *Execution) judged(f health.Finding) health.Finding {
	if f.Verdict == health.No && slices.Contains(e.Override, f.Rule) {
		f.Verdict, f.Text = health.Overridden, fmt.Sprintf("%s (overridden by %s, who gave the reason %q)", f.Text, e.Who, e.Who.Reason)
	}
	return f
}

func refusals(all []health.Finding) []health.Finding {
	return slices.DeleteFunc(slices.Clone(all), func(f health.Finding) bool { return f.Verdict != health.No })
}

func (w *world) rule(r *RuleSpec, s *StepSpec, target string) health.Finding {
	site, met, figures := r.Site, 0, []string{}
	if spec := w.State.config.Cluster(s.Cluster); site == "" && spec != nil {
		site = w.State.LocateMember(spec, target).Site
	}
	for _, name := range r.about() {
		ok, figure := w.meets(r, w.State.clusters.Cluster(name), site, textutil.Either(name == s.Cluster, target, ""))
		met, figures = met+textutil.Either(ok, 1, 0), append(figures, name+" "+figure)
	}
	want := cmp.Or(r.AtLeast, len(r.about()))
	what := map[string]string{
		ConditionProtected: "be protected", ConditionAtSite: "have the primary at " + site, ConditionHasReplica: "have a replica",
		ConditionSynchronous: "have a synchronous standby",
		ConditionLowLag:      "have a replication lag of at most " + lagText(r.MaxLagBytes, time.Duration(r.MaxLagTime), r.MaxLagBytes > 0, r.MaxLagTime > 0),
	}[r.Invariant+r.Precondition]
	return health.Finding{
		Rule: "rule." + r.Name, Verdict: health.VerdictOf(met >= want), Inputs: fmt.Sprintf("met=%d at_least=%d", met, want),
		Text: fmt.Sprintf("rule %s requires %d of %s to %s %s step %s. Clusters that meet this requirement: %d. Currently, %s", r.Name, want, textutil.FormatCount(len(figures), "cluster"), what,
			textutil.Either(r.Precondition != "", "before", "after"), s.ID, met, textutil.JoinFirst(figures, 5)),
	}
}

// meets says whether one cluster meets a condition, and the figure. successor is who is to take over, if that is known.
func (w *world) meets(r *RuleSpec, c *cluster.Cluster, site, successor string) (bool, string) {
	is, holder := r.Invariant+r.Precondition, w.holder(c)
	if is != ConditionAtSite {
		holder = cmp.Or(w.movingTo(c), holder)
	}
	if is == ConditionAtSite {
		return w.isAtSite(c, site)
	}
	var standbys []StandbyLag
	for _, m := range c.Spec.Members {
		switch s := w.StandbyLag(c, m.Name); {
		case m.Name == holder || w.off[m.Host]:
		case m.Name == w.State.holder(w.e, c): // it will have handed over, and cannot be measured yet
			standbys = append(standbys, StandbyLag{Member: m.Name, Measured: true, Sync: w.StandbyLag(c, holder).Sync})
		case s.IneligibleReason == "" && (r.Precondition == "" || successor == "" || m.Name == successor || is == ConditionHasReplica || is == ConditionProtected):
			standbys = append(standbys, s)
		}
	}
	if !c.Traits().SinglePrimary && holder == "" && len(standbys) > 0 { // one of them runs the resources
		standbys = standbys[1:]
	}
	if len(standbys) == 0 {
		return false, "has no available replica"
	}
	switch is {
	case ConditionProtected:
		h := w.clusters().Health(c.Name)
		return h.Status.OK() || h.Status == health.Switchover && r.Invariant != "", "is " + string(h.Status)
	case ConditionHasReplica:
		return true, "has " + textutil.FormatCount(len(standbys), "replica")
	}
	var figures []string
	for _, s := range standbys {
		ok := s.Sync
		if is == ConditionLowLag {
			ok = (r.MaxLagBytes == 0 || s.LagBytes <= r.MaxLagBytes) && (r.MaxLagTime == 0 || s.Measured && s.Lag <= time.Duration(r.MaxLagTime))
		}
		if figures = append(figures, s.String()); ok {
			return true, "has " + s.String()
		}
	}
	return false, "has " + strings.Join(figures, " and ")
}

// String names the member, and says how far behind it is.
func (s StandbyLag) String() string { return s.Member + " (" + s.DescribeLag() + ")" }

// DescribeLag says what a promotion of the member would lose.
func (s StandbyLag) DescribeLag() string {
	switch {
	case s.IneligibleReason != "":
		return "not eligible for promotion: " + s.IneligibleReason
	case !s.Measured:
		return fmt.Sprintf("%s behind at its last report; the time lag and sync state are unknown without a working postgres endpoint", textutil.FormatCount(s.LagBytes, "byte"))
	}
	return fmt.Sprintf("%s, %s behind", textutil.Either(s.Sync, "synchronous", "asynchronous"), lagText(s.LagBytes, s.Lag, true, true))
}

func lagText(bytes uint64, span time.Duration, withBytes, withSpan bool) string {
	parts := []string{textutil.Either(withBytes, fmt.Sprintf("%d bytes", bytes), ""), textutil.Either(withSpan, span.Round(time.Millisecond).String(), "")}
	return strings.Join(slices.DeleteFunc(parts, func(p string) bool { return p == "" }), " and ")
}
