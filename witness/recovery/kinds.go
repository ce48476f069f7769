package recovery

import (
	"cmp"
	"slices"
	"time"

	"github.com/quorate/quorate/witness/entry"
)

// kind is what all steps of one kind share.
type kind struct {
	name     string
	timeout  time.Duration // the default
	settings []string      // that it takes
	drivers  []string      // of the endpoints that it can speak to
	actions  []string
}

var kinds = []kind{
	{StepCheck, 30 * time.Second, []string{"cluster", "to", "endpoint", "checks"}, withClientDrivers(DriverHAProxy, DriverPgBouncer), nil},
	{StepApprove, 15 * time.Minute, []string{"approvers", "required_approvals", "escalate_after", "message"}, nil, nil},
	{StepDrain, 10 * time.Second, []string{"cluster", "endpoint", "action"}, []string{DriverHAProxy, DriverPgBouncer}, []string{DrainBegin, DrainEnd}},
	{StepSwitchover, 2 * time.Minute, []string{"cluster", "to"}, nil, nil},
	{StepFailover, 5 * time.Minute, []string{"cluster", "to"}, nil, nil},
	{StepFence, 5 * time.Minute, []string{"host", "action"}, nil, []string{FenceOff, FenceOn}},
	{StepHook, 5 * time.Minute, []string{"cluster", "host", "endpoint", "command", "message"}, []string{DriverWebhook}, nil},
	{StepDNS, time.Minute, []string{"cluster", "action"}, nil, []string{DNSLowerTTL, DNSRestoreTTL}},
	{StepWait, 2 * time.Minute, []string{"cluster", "duration", "until"}, nil, nil},
	{StepVerify, 5 * time.Minute, []string{"cluster", "endpoint", "checks"}, clientDrivers, nil},
	{StepNotify, 30 * time.Second, []string{"cluster", "endpoint", "message"}, []string{DriverWebhook}, nil},
}

func kindOf(name string) (kind, bool) {
	if i := slices.IndexFunc(kinds, func(k kind) bool { return k.name == name }); i >= 0 {
		return kinds[i], true
	}
	return kind{}, false
}

// EffectiveTimeout returns the time limit of a step: its own, or that of its kind on top of what it is to wait.
func (s *StepSpec) EffectiveTimeout() time.Duration {
	k, _ := kindOf(s.Kind)
	return cmp.Or(time.Duration(s.Timeout), time.Duration(s.Duration)+k.timeout)
}

// ChangesPrimary says whether the step gives a cluster another holder.
func (s *StepSpec) ChangesPrimary() bool { return s.Kind == StepSwitchover || s.Kind == StepFailover }

// IsDisruptive says whether the step takes something from a cluster. Gates are for these, and once begun they are waited for.
func (s *StepSpec) IsDisruptive() bool { return s.ChangesPrimary() || s.is(StepFence, FenceOff) }

// aftercare says whether a step only makes a cluster whole again, which may take hours.
func (s *StepSpec) aftercare() bool {
	return s.OnFailure == OnFailureContinue && (s.Until == UntilRejoined || s.Command == CommandBackup || slices.Equal(s.Checks, []string{CheckRejoin}))
}

func (s *StepSpec) needsCluster() bool {
	return s.Command != "" || s.Until != "" || !slices.Contains([]string{StepApprove, StepFence, StepNotify, StepWait, StepHook, StepDrill}, s.Kind)
}

// asksAgent says whether the step is a check that the agent of the target does.
func (s *StepSpec) asksAgent() bool {
	return s.Kind == StepCheck && slices.Contains(s.Checks, CheckAgent)
}

func (s *StepSpec) is(kind, action string) bool { return s.Kind == kind && s.Action == action }

// RunsInMode says whether the step is one of a mode.
func (s *StepSpec) RunsInMode(mode string) bool {
	return len(s.When) == 0 || slices.Contains(s.When, mode) || slices.Contains(s.When, map[string]string{ModeDrill: ModePlanned, ModeAfterFailover: ModeFailover}[mode])
}

// written returns the steps of one mode with all defaults written out. Whoever needs a step that is left out needs what that needed.
func written(steps []StepSpec, mode string) (out []StepSpec) {
	instead := map[string][]string{NeedsStart: nil}
	for i, s := range steps {
		if len(s.Needs) == 0 && i > 0 {
			s.Needs = []string{steps[i-1].ID}
		}
		var needs []string
		for _, id := range s.Needs {
			needs = append(needs, instead[id]...)
		}
		slices.Sort(needs)
		if s.Needs = slices.Compact(needs); !s.RunsInMode(mode) {
			instead[s.ID] = s.Needs
			continue
		}
		instead[s.ID] = []string{s.ID}
		s.When, s.Timeout, s.OnFailure = nil, entry.Duration(s.EffectiveTimeout()), cmp.Or(s.OnFailure, OnFailureStop)
		out = append(out, s)
	}
	return out
}
