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

// These limits bound the size of the state and the leader's scheduling work.
const (
	maxDrills  = 200
	maxWindows = 100 // The limit applies separately to a drill's windows and its blackout windows.
	maxTexts   = 10  // The limit applies separately to objectives, assumptions and third parties.

	// minOfflineTime is the time that the other witnesses need to show that they work without the
	// witness that is offline.
	minOfflineTime = 10 * time.Second
)

// Validate adds all errors in the configuration of the drills to v. tracksPrimary reports whether
// the witnesses know which member of a cluster is the primary.
func Validate(v *host.Validator, cfg Config, all []Spec, tracksPrimary func(cluster string) bool) {
	if len(all) > maxDrills {
		v.Add("drills", "%d drills are configured, but the limit is %d", len(all), maxDrills)
	}
	for i := range all {
		spec, path := &all[i], fmt.Sprintf("drills[%d]", i)
		v.CheckName(v.DefinedNames("drill"), path+".name", spec.Name, "drill")
		spec.validateTimes(v, path)
		if k := KindOf(spec.Kind); k.Name == "" {
			v.Add(path+".kind", "unknown drill kind %q. Use %s, %s, %s, %s, %s, %s, %s or %s", spec.Kind, KindDryRun,
				KindSwitchover, KindFenceTest, KindWitnessLoss, KindRestore, KindAlert, KindPartition, KindDelay)
		} else {
			spec.validateSettings(v, path, k, cfg)
		}
		if spec.Kind == KindFenceTest && cfg.Cluster(spec.Cluster) != nil && !tracksPrimary(spec.Cluster) {
			v.Add(path+".cluster",
				"cannot run a fence test on cluster %q, because the test might power off the active node. The "+
					"witnesses do not know which node is active. Remove the drill, or choose another cluster",
				spec.Cluster)
		}
		texts := slices.Concat([]string{spec.Scenario}, spec.Objectives, spec.Assumptions, spec.ThirdParties)
		hasTooManyTexts := max(len(spec.Objectives), len(spec.Assumptions), len(spec.ThirdParties)) > maxTexts
		hasLongText := slices.ContainsFunc(texts, func(t string) bool { return len(t) > textutil.MaxNoteBytes })
		if hasTooManyTexts || hasLongText {
			v.Add(path, "drill %q exceeds a limit. "+
				"`objectives`, `assumptions` and `third_parties` can each have at most %d entries, "+
				"and each text can have at most %d characters", spec.Name, maxTexts, textutil.MaxNoteBytes)
		}
	}
}

// validateTimes adds the errors in the drill's interval, announcement time, timeout and windows to
// v. path is the location of the drill in the configuration.
func (s *Spec) validateTimes(v *host.Validator, path string) {
	switch interval := s.IntervalDuration(); {
	case s.Interval == "" && (len(s.Windows) > 0 || s.AnnounceBefore != 0):
		v.Add(path+".interval",
			"drill %q sets `windows` or `announce_before`, which have no effect without `interval`. "+
				"Set `interval`, for example to 30d",
			s.Name)
	case s.Interval != "" && (interval < time.Second || interval > year):
		v.Add(path+".interval", "%q is not a valid interval. Use a duration from 1s to 366d, such as 30d or 12h",
			s.Interval)
	case s.AnnounceBefore < 0:
		v.Add(path+".announce_before", "`announce_before` must not be negative")
	case interval > 0 && time.Duration(s.AnnounceBefore) >= interval:
		v.Add(path+".announce_before", "`announce_before` must be shorter than `interval`")
	}
	hasNegativeTime := s.Timeout < 0 || s.Duration < 0
	timeout := s.EffectiveTimeout()
	if hasNegativeTime || timeout > day || timeout <= s.effectiveDuration() {
		v.Add(path+".timeout",
			"the drill's `timeout` must be longer than its `duration`, and at most 24h. Neither value can be negative")
	}
	if max(len(s.Windows), len(s.BlackoutWindows)) > maxWindows {
		v.Add(path, "drill %q has more than %d windows or blackout windows", s.Name, maxWindows)
	}
	s.forEachWindow(path, func(path, text string) {
		if err := calendar.Validate(text); err != nil {
			v.Add(path, "%v", err)
		}
	})
}

// forEachWindow calls visit with the configuration path and the text of each window and blackout
// window of the drill.
func (s *Spec) forEachWindow(path string, visit func(path, text string)) {
	for i, text := range s.Windows {
		visit(fmt.Sprintf("%s.windows[%d]", path, i), text)
	}
	for i, text := range s.BlackoutWindows {
		visit(fmt.Sprintf("%s.blackout_windows[%d]", path, i), text)
	}
}

// validateSettings adds an error to v for each setting that the drill's kind does not accept, that
// is required but missing, or that refers to something that is not configured.
func (s *Spec) validateSettings(v *host.Validator, path string, drillKind Kind, cfg Config) {
	isSet := map[string]bool{
		"cluster":  s.Cluster != "",
		"plan":     s.Plan != "",
		"to":       s.To != "",
		"host":     s.Host != "",
		"witness":  s.Witness != "",
		"site":     s.Site != "",
		"duration": s.Duration != 0,
		"delay":    s.Delay != 0,
	}
	for _, key := range textutil.SortedKeys(isSet) {
		if isSet[key] && !slices.Contains(drillKind.allowedSettings, key) {
			v.Add(path+"."+key, "the setting `%s` cannot be used in a drill of kind %s", key, s.Kind)
		}
	}
	addUndefined := func(kind, name string) {
		v.AddMissing(kind, name, path+"."+kind, "%s %q is not configured", kind, name)
	}
	specs := cfg.RecoveryConfig()
	if s.Cluster != "" && cfg.Cluster(s.Cluster) == nil {
		addUndefined("cluster", s.Cluster)
	}
	if s.Plan != "" && specs.Plan(s.Plan) == nil {
		addUndefined("plan", s.Plan)
	}
	if s.Host != "" && cfg.Host(s.Host) == nil {
		addUndefined("host", s.Host)
	}
	needsClusterOrPlan := s.Kind != KindWitnessLoss && s.Kind != KindAlert && !isNetworkKind(s.Kind)
	if needsClusterOrPlan && isSet["cluster"] == isSet["plan"] {
		requirement := "a cluster"
		if slices.Contains(drillKind.allowedSettings, "plan") {
			requirement = "either a cluster or a plan"
		}
		s.addUnmetRequirement(v, path, requirement)
	}
	for _, name := range s.Clusters(specs) {
		if c := cfg.Cluster(name); c != nil && s.To != "" && len(recovery.MembersAt(cfg, c, s.To)) == 0 {
			v.Add(path+".to", "target %q is not valid. It must be a member of cluster %q, "+
				"or a site where that cluster has a member", s.To, name)
		}
	}
	s.validateKindRequirements(v, path, cfg)
}

// validateKindRequirements adds an error to v for each requirement of the drill's kind that the
// configuration does not meet.
func (s *Spec) validateKindRequirements(v *host.Validator, path string, cfg Config) {
	switch s.Kind {
	case KindSwitchover:
		failsOverInDrill := func(step recovery.StepSpec) bool {
			return step.Kind == recovery.StepFailover && step.RunsInMode(recovery.ModeDrill)
		}
		plan := cfg.RecoveryConfig().Plan(s.Plan)
		if plan != nil && slices.ContainsFunc(plan.Steps, failsOverInDrill) {
			v.Add(path,
				"the plan of drill %q has a failover step, which would power off a primary. Add `when: [failover]` "+
					"to that step, so that drills skip it", s.Name)
		}
	case KindFenceTest:
		clusterSpec := cfg.Cluster(s.Cluster)
		if clusterSpec == nil {
			return // validateSettings reports the missing cluster.
		}
		if len(clusterSpec.Members) < 2 {
			s.addUnmetRequirement(v, path, "a cluster with at least two members")
		} else if s.Host != "" && clusterSpec.MemberOn(s.Host) == nil {
			s.addUnmetRequirement(v, path, "a `host` that runs a member of cluster "+s.Cluster)
		}
	case KindWitnessLoss:
		if duration := s.effectiveDuration(); duration < minOfflineTime || duration > time.Hour {
			s.addUnmetRequirement(v, path, fmt.Sprintf("a `duration` between %s and 1h", minOfflineTime))
		}
		if s.Witness != "" && !textutil.IsValidName(s.Witness) {
			s.addUnmetRequirement(v, path, fmt.Sprintf("a valid witness name in `witness`, not %q", s.Witness))
		}
	case KindRestore:
		if s.Host == "" {
			s.addUnmetRequirement(v, path, "the setting `host`. Set it to the host whose agent should restore the "+
				"backup into a scratch directory")
		}
	case KindPartition, KindDelay:
		s.validateNetworkDrill(v, path, cfg)
	case KindAlert:
		if !cfg.HasReceivers() {
			s.addUnmetRequirement(v, path, "at least one alert receiver. See docs/guides/alerts.md")
		}
	}
}

// addUnmetRequirement adds a validation error that names something that the drill requires.
func (s *Spec) addUnmetRequirement(v *host.Validator, path, requirement string) {
	v.Add(path, "drill %q requires %s", s.Name, requirement)
}
