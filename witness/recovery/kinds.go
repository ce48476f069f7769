package recovery

import (
	"cmp"
	"slices"
	"time"

	"github.com/quorate/quorate/witness/entry"
)

// stepKind describes the defaults and the allowed settings of one kind of step.
type stepKind struct {
	name     string
	timeout  time.Duration // timeout is the default timeout.
	settings []string      // settings lists the YAML keys that the kind accepts.
	drivers  []string      // drivers lists the endpoint drivers that the kind can use.
	// actions lists the allowed values of `action`, if the kind requires one.
	actions []string
}

var stepKinds = []stepKind{
	{
		StepCheck,
		30 * time.Second,
		[]string{"cluster", "to", "endpoint", "checks"},
		withClientDrivers(DriverHAProxy, DriverPgBouncer),
		nil,
	},
	{StepApprove, 15 * time.Minute, []string{"approvers", "required_approvals", "escalate_after", "message"}, nil, nil},
	{
		StepDrain,
		10 * time.Second,
		[]string{"cluster", "endpoint", "action"},
		[]string{DriverHAProxy, DriverPgBouncer},
		[]string{DrainBegin, DrainEnd},
	},
	{StepSwitchover, 2 * time.Minute, []string{"cluster", "to"}, nil, nil},
	{StepFailover, 5 * time.Minute, []string{"cluster", "to"}, nil, nil},
	{StepFence, 5 * time.Minute, []string{"host", "action"}, nil, []string{FenceOff, FenceOn}},
	{
		StepHook,
		5 * time.Minute,
		[]string{"cluster", "host", "endpoint", "command", "message", "action"},
		[]string{DriverWebhook},
		nil,
	},
	{StepDNS, time.Minute, []string{"cluster", "action"}, nil, []string{DNSLowerTTL, DNSRestoreTTL}},
	{StepWait, 2 * time.Minute, []string{"cluster", "duration", "until"}, nil, nil},
	{StepVerify, 5 * time.Minute, []string{"cluster", "endpoint", "checks"}, clientDrivers, nil},
	{StepNotify, 30 * time.Second, []string{"cluster", "endpoint", "message"}, []string{DriverWebhook}, nil},
}

// lookupStepKind returns the description of a kind of step, or false if plans cannot use that kind.
func lookupStepKind(name string) (stepKind, bool) {
	if i := slices.IndexFunc(stepKinds, func(k stepKind) bool { return k.name == name }); i >= 0 {
		return stepKinds[i], true
	}
	return stepKind{}, false
}

// EffectiveTimeout returns the timeout of a step. The default is the timeout of its kind plus the
// duration that the step waits.
func (s *StepSpec) EffectiveTimeout() time.Duration {
	k, _ := lookupStepKind(s.Kind)
	if s.Kind == StepNetwork {
		k.timeout = NetworkStepTimeout
	}
	return cmp.Or(time.Duration(s.Timeout), time.Duration(s.Duration)+k.timeout)
}

// ChangesPrimary reports whether the step is a switchover or a failover.
func (s *StepSpec) ChangesPrimary() bool { return s.Kind == StepSwitchover || s.Kind == StepFailover }

// IsDisruptive reports whether the step changes a primary or powers a host off. Freezes and rules
// apply to these steps. Once such a step has started, even an aborted execution waits for its end.
func (s *StepSpec) IsDisruptive() bool { return s.ChangesPrimary() || s.hasAction(StepFence, FenceOff) }

// MayPowerOff reports whether the step is a failover or a power-off.
func (s *StepSpec) MayPowerOff() bool {
	return s.Kind == StepFailover || s.hasAction(StepFence, FenceOff)
}

// isFinalization reports whether an optional step only restores the redundancy of a cluster, by
// waiting for a standby to rejoin or by taking a backup. Such a step may take hours.
func (s *StepSpec) isFinalization() bool {
	awaitsRejoin := s.Until == UntilRejoined || slices.Equal(s.Checks, []string{CheckRejoin})
	return s.OnFailure == OnFailureContinue && (awaitsRejoin || s.Command == CommandBackup)
}

// needsCluster reports whether the step is invalid unless it names a cluster.
func (s *StepSpec) needsCluster() bool {
	kindsWithoutCluster := []string{StepApprove, StepFence, StepNotify, StepWait, StepHook, StepDrill}
	return s.Command != "" || s.Until != "" || !slices.Contains(kindsWithoutCluster, s.Kind)
}

// isAgentCheck reports whether the step is a check that the agent on the target's host performs.
func (s *StepSpec) isAgentCheck() bool {
	return s.Kind == StepCheck && slices.Contains(s.Checks, CheckAgent)
}

// hasAction reports whether the step has the given kind and action.
func (s *StepSpec) hasAction(kind, action string) bool { return s.Kind == kind && s.Action == action }

// RunsInMode reports whether the step is part of an execution in a mode. A drill also runs the
// planned steps, and a follow-up execution also runs the failover steps.
func (s *StepSpec) RunsInMode(mode string) bool {
	impliedMode := map[string]string{ModeDrill: ModePlanned, ModeAfterFailover: ModeFailover}[mode]
	return len(s.When) == 0 || slices.Contains(s.When, mode) || slices.Contains(s.When, impliedMode)
}

// expandSteps returns the steps that run in a mode, with all defaults filled in. A step that needs
// an omitted step inherits the dependencies of that step.
func expandSteps(steps []StepSpec, mode string) (out []StepSpec) {
	// A dependency on one of these IDs is replaced by dependencies on the listed steps.
	resolved := map[string][]string{NeedsStart: nil}
	for i, step := range steps {
		if len(step.Needs) == 0 && i > 0 {
			step.Needs = []string{steps[i-1].ID}
		}
		var needs []string
		for _, id := range step.Needs {
			needs = append(needs, resolved[id]...)
		}
		slices.Sort(needs)
		step.Needs = slices.Compact(needs)
		if !step.RunsInMode(mode) {
			resolved[step.ID] = step.Needs
			continue
		}
		resolved[step.ID] = []string{step.ID}
		step.When = nil
		step.Timeout = entry.Duration(step.EffectiveTimeout())
		step.OnFailure = cmp.Or(step.OnFailure, OnFailureStop)
		out = append(out, step)
	}
	return out
}
