package drill

import (
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/recovery"
	"github.com/quorate/quorate/witness/recovery/calendar"
)

// Limits, which bound the state and the leader's look.
const (
	maxDrills  = 200
	maxWindows = 100 // of one drill, and as many blocked ones
	maxTexts   = 10  // aims of one drill, and as many assumptions and third parties

	// minAway is what the other witnesses need to miss one, and then to be seen at work.
	minAway = 10 * time.Second
)

// Validate adds every fault of the drills. leased says whether the witnesses know who holds a cluster.
func Validate(v *host.Validator, cfg Config, all []Spec, leased func(cluster string) bool) {
	if len(all) > maxDrills {
		v.Add("drills", "%d drills are configured, but the limit is %d", len(all), maxDrills)
	}
	for i := range all {
		s, at := &all[i], fmt.Sprintf("drills[%d]", i)
		v.CheckName(v.DefinedNames("drill"), at+".name", s.Name, "drill")
		s.validateTimes(v, at)
		if k := KindOf(s.Kind); k.Name == "" {
			v.Add(at+".kind", "unknown drill kind %q. Use %s, %s, %s, %s, %s or %s", s.Kind, KindDryRun, KindSwitchover, KindFenceTest, KindWitnessLoss, KindRestore, KindAlert)
		} else {
			s.validateSettings(v, at, k, cfg)
		}
		if s.Kind == KindFenceTest && cfg.Cluster(s.Cluster) != nil && !leased(s.Cluster) {
			v.Add(at+".cluster", "cannot run a fence test on cluster %q. The witnesses do not know which node runs its resources, "+
				"so the test might power off the active node", s.Cluster)
		}
		texts := slices.Concat([]string{s.Scenario}, s.Objectives, s.Assumptions, s.ThirdParties)
		if max(len(s.Objectives), len(s.Assumptions), len(s.ThirdParties)) > maxTexts || slices.ContainsFunc(texts, func(t string) bool { return len(t) > textutil.MaxNoteBytes }) {
			v.Add(at, "drill %q exceeds a limit. `objectives`, `assumptions` and `third_parties` can each have at most %d entries, "+
				"and each text can have at most %d characters", s.Name, maxTexts, textutil.MaxNoteBytes)
		}
	}
}

func (s *Spec) validateTimes(v *host.Validator, at string) {
	switch p := s.IntervalDuration(); {
	case s.Interval == "" && (len(s.Windows) > 0 || s.AnnounceBefore != 0):
		v.Add(at+".interval", "drill %q sets `windows` or `announce_before`, but is never scheduled. Set `interval`, for example to 30d", s.Name)
	case s.Interval != "" && (p < time.Second || p > year):
		v.Add(at+".interval", "%q is not a valid interval. Use a duration from 1s to 366d, such as 30d or 12h", s.Interval)
	case s.AnnounceBefore < 0:
		v.Add(at+".announce_before", "`announce_before` must not be negative")
	case p > 0 && time.Duration(s.AnnounceBefore) >= p:
		v.Add(at+".announce_before", "`announce_before` must be shorter than `interval`")
	}
	if s.Timeout < 0 || s.Duration < 0 || s.EffectiveTimeout() > day || s.EffectiveTimeout() <= s.lasts() {
		v.Add(at+".timeout", "the drill's `timeout` must be longer than its `duration`, and at most 24h. Neither value can be negative")
	}
	if max(len(s.Windows), len(s.BlackoutWindows)) > maxWindows {
		v.Add(at, "drill %q has more than %d windows or blackout windows", s.Name, maxWindows)
	}
	s.eachWindow(at, func(at, text string) {
		if err := calendar.Validate(text); err != nil {
			v.Add(at, "%v", err)
		}
	})
}

func (s *Spec) eachWindow(at string, f func(at, text string)) {
	for i, text := range s.Windows {
		f(fmt.Sprintf("%s.windows[%d]", at, i), text)
	}
	for i, text := range s.BlackoutWindows {
		f(fmt.Sprintf("%s.blackout_windows[%d]", at, i), text)
	}
}

func (s *Spec) validateSettings(v *host.Validator, at string, k Kind, cfg Config) {
	set := map[string]bool{
		"cluster": s.Cluster != "", "plan": s.Plan != "", "to": s.To != "", "host": s.Host != "", "witness": s.Witness != "", "duration": s.Duration != 0,
	}
	for _, key := range textutil.SortedKeys(set) {
		if set[key] && !slices.Contains(k.settings, key) {
			v.Add(at+"."+key, "%s cannot be used in a drill of kind %s", key, s.Kind)
		}
	}
	lacks := func(missing bool, what string) {
		if missing {
			v.Add(at, "drill %q requires %s", s.Name, what)
		}
	}
	declared := func(kind, name string, is bool) {
		if name != "" && !is {
			v.AddMissing(kind, name, at+"."+kind, "%s %q is not configured", kind, name)
		}
	}
	d, spec := cfg.RecoveryConfig(), cfg.Cluster(s.Cluster)
	declared("cluster", s.Cluster, spec != nil)
	declared("plan", s.Plan, d.Plan(s.Plan) != nil)
	declared("host", s.Host, cfg.Host(s.Host) != nil)
	lacks(s.Kind != KindWitnessLoss && s.Kind != KindAlert && set["cluster"] == set["plan"], textutil.Either(slices.Contains(k.settings, "plan"), "either a cluster or a plan", "a cluster"))
	for _, name := range s.Clusters(d) {
		if c := cfg.Cluster(name); c != nil && s.To != "" && len(recovery.MembersAt(cfg, c, s.To)) == 0 {
			v.Add(at+".to", "target %q must be a member of cluster %q, or a site with such a member", s.To, name)
		}
	}
	switch s.Kind {
	case KindSwitchover:
		if p := d.Plan(s.Plan); p != nil {
			lacks(slices.ContainsFunc(p.Steps, func(step recovery.StepSpec) bool {
				return step.Kind == recovery.StepFailover && step.RunsInMode(recovery.ModeDrill)
			}), "a plan that does not power off a primary. Add `when: [failover]` to the plan's failover steps")
		}
	case KindFenceTest:
		lacks(spec != nil && (len(spec.Members) < 2 || s.Host != "" && spec.MemberOn(s.Host) == nil), "a cluster with at least two members. If `host` is set, it must be the host of one of these members")
	case KindWitnessLoss:
		lacks(s.lasts() < minAway || s.lasts() > time.Hour, fmt.Sprintf("a `duration` between %s and 1h", minAway))
		lacks(s.Witness != "" && !textutil.IsValidName(s.Witness), "a valid witness name")
	case KindRestore:
		lacks(s.Host == "", "a host whose agent restores the backup to its scratch directory")
	case KindAlert:
		lacks(!cfg.HasReceivers(), "at least one alert receiver. See docs/guides/alerts.md")
	}
}
