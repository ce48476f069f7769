package fence

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/host"
)

// Driver opens a fence device from its configured settings. It performs no I/O, and reports all
// invalid settings at once.
type Driver func(settings map[string]string) (fencing.Device, error)

// Fencer executes power actions on the configured fence devices.
type Fencer struct {
	Drivers map[string]Driver
	Timing  fencing.Timing
	// DecryptSettings returns the settings of a device with its secrets in plaintext. If it is nil,
	// the settings are used unchanged.
	DecryptSettings func(device string, settings map[string]string) (map[string]string, error)
	// AllowLocal permits devices at the addresses of this machine, and at loopback, link-local and
	// metadata addresses.
	AllowLocal bool
	// Liveness checks hosts for signs of life. If it is nil, the readings of the devices are not
	// cross-checked.
	Liveness LivenessChecker
	// ShortageSince describes a resource shortage since the given time that could have kept this
	// witness from detecting signs of life. It returns "" if there was none. It may be nil.
	ShortageSince func(since time.Time) string
	// View returns the current state and the reachable witnesses. If it is nil, no hypervisor is
	// powered off, and VM drivers get no fencing.VMHistory.
	View func() witness.View

	readings readingStore
}

// restrictAddresses returns a context in which drivers refuse to connect to local addresses, unless
// AllowLocal is set.
func (f *Fencer) restrictAddresses(ctx context.Context) context.Context {
	if f.AllowLocal {
		return ctx
	}
	return fencing.WithRemoteOnly(ctx)
}

// Execute powers the host of an action off or on, with the devices that are configured in s, and
// returns the result for the Raft log. beforeCommand, which may be nil, is called before the first
// command to each device, and can prevent that command by returning an error. A retried power-off
// may be deferred instead, without any command, if the host or its device has become reachable
// again.
//
// A power-off that the devices confirm is then compared with the host's own signs of life. If the
// host still responds, the outcome is unknown, so that a miswired device cannot cause a
// split-brain.
func (f *Fencer) Execute(
	ctx context.Context, s *witness.State, action *cluster.Action, beforeCommand func() error,
) cluster.ActionResult {
	spec := s.Config.Host(action.Host)
	if spec == nil {
		return cluster.ActionResult{
			Outcome: cluster.OutcomeRefused, EvidenceKind: host.EvidenceUnknown,
			Reason: "host " + action.Host + " is no longer configured, so the action was canceled",
		}
	}
	if spec.HasOnlyStorageDevice(s.Config) && action.Kind == cluster.ActionFenceOff && !action.AllowStorage {
		return cluster.ActionResult{
			Outcome: cluster.OutcomeRefused, EvidenceKind: host.EvidenceUnknown,
			Reason: spec.Name + " has no device that can power it off." + describeSkippedStorage(s.Config, action),
		}
	}
	spec = withAllowedDevices(s.Config, spec, action)
	ctx = f.restrictAddresses(ctx)
	var watch *livenessWatch
	if action.Kind == cluster.ActionFenceOff {
		spec = withoutWrongLevels(s, spec)
		watch = f.startLivenessWatch(ctx, s, withoutHypervisorLevels(s.Config, spec))
		watch.wasOnEarlier = f.findSlowStarts(s.Config, spec, action)
		if request := s.Request(action.Request); request != nil && request.Requester == "" {
			watch.awaitInitialCheck()
		}
	} else {
		// A hypervisor that has failed may need a repair, so only an operator starts it.
		spec = withoutHypervisorLevels(s.Config, spec)
	}
	opened := f.openHost(s.Config, spec)
	opened.BeforeCommand = beforeCommand
	deferral := f.deferralFor(ctx, action, beforeCommand)
	if deferral != nil {
		opened.BeforeCommand = deferral.check
	}
	f.disableMisnamedDevices(ctx, s, spec, opened)
	var res fencing.Result
	switch action.Kind {
	case cluster.ActionFenceOff:
		opened.Histories = f.buildHistories(ctx, s, spec)
		res = (&hypervisorGuard{fencer: f, config: s.Config, spec: spec, action: action}).powerOff(ctx, opened)
	case cluster.ActionUnblock:
		res = f.unblockStorage(ctx, opened)
	case cluster.ActionFenceOn:
		res = fencing.On(ctx, opened, f.Timing)
		if res.Outcome != fencing.Confirmed {
			if advice := f.describeStoppedHypervisor(ctx, s, action.Host); advice != "" {
				res.Reason = advice + " The failed attempt reported: " + res.Reason
			}
		}
	default:
		return cluster.ActionResult{
			Outcome: cluster.OutcomeRefused, EvidenceKind: host.EvidenceUnknown,
			Reason: "this witness does not support the action " + action.Kind,
		}
	}
	if deferral != nil && deferral.reason != "" {
		return cluster.ActionResult{
			Outcome:      cluster.OutcomeRefused,
			EvidenceKind: host.EvidenceUnknown,
			Reason:       deferral.reason,
			Deferred:     true,
		}
	}
	evidence, err := json.Marshal(res.Evidence)
	if err != nil {
		return cluster.ActionResult{
			Outcome: cluster.OutcomeUnknown, EvidenceKind: host.EvidenceUnknown,
			Reason: fmt.Sprintf("the result is unknown because of an internal error. "+
				"Treat the host as running, and report this bug. Cause: %v", err),
		}
	}
	out := cluster.ActionResult{
		Outcome: cluster.Outcome(res.Outcome), Reason: res.Reason, Evidence: evidence,
		SlowOffTimeout: res.SlowOffTimeout,
	}
	if res.Outcome != fencing.Confirmed && action.Kind == cluster.ActionFenceOff {
		out.Reason += unfinishedStopAdvice(spec.Name, res.Evidence.Devices) + describeSkippedStorage(s.Config, action)
	}
	if res.SlowOffTimeout > 0 {
		f.recordSlowStart(s.Config, spec, action, &res, watch)
	}
	if kind := host.Evidence(res.Evidence.Kind); slices.Contains(deviceEvidenceKinds, kind) {
		out.EvidenceKind = kind
	}
	if action.Kind == cluster.ActionFenceOff && !errors.Is(ctx.Err(), context.Canceled) {
		out.Paths = pathObservations(spec, &opened, res.Evidence.Devices)
		out.Paths = append(out.Paths, unfinishedStopReports(s, spec, res.Evidence.Devices)...)
	}
	isPowerOff := action.Kind == cluster.ActionFenceOff && out.EvidenceKind != host.EvidenceStorage
	if isPowerOff && res.Outcome == fencing.Confirmed {
		watch.verifyPowerOff(ctx, s, spec, &res, &out)
		out.TestTime = watch.testTime
	}
	if note := describeHypervisorCommands(s.Config, spec, res.Evidence.Devices); note != "" {
		out.Reason = strings.TrimSuffix(out.Reason, ".") + ". " + note
	}
	return out
}

// pathObservations returns an observation for each device that took part in a power-off, with its
// success or failure. Passive devices and canceled attempts are skipped. A success, and a failure
// at or after the Off command, are marked FromAttempt, because routine checks never send that
// command.
func pathObservations(spec *host.Host, opened *fencing.Host, devices []fencing.DeviceEvidence) []host.Observation {
	var out []host.Observation
	steps := sortedSteps(spec)
	i := 0
	for _, level := range opened.Levels {
		for _, dev := range level {
			if i == len(devices) {
				return out // The remaining levels were not needed.
			}
			evidence := &devices[i]
			step := steps[i]
			i++
			if _, passive := dev.(fencing.PassiveDevice); passive || evidence.Canceled {
				continue
			}
			commandSent := slices.ContainsFunc(evidence.Steps, func(s fencing.Step) bool {
				return s.Action == fencing.StepOff
			})
			failed := evidence.Error != ""
			out = append(out, host.Observation{
				Host:        spec.Name,
				Kind:        host.SignalFence,
				Device:      step.Device,
				Down:        failed,
				FromAttempt: commandSent || !failed,
				Detail:      evidence.Error,
			})
		}
	}
	return out
}

// deviceEvidenceKinds lists the kinds of evidence that a device may produce. Package fencing and
// the Raft log use the same strings for outcomes and evidence. Any other kind, such as an
// operator's confirmation, is not accepted from a device.
var deviceEvidenceKinds = []host.Evidence{
	host.EvidenceObservedOff, host.EvidenceFeedsOff, host.EvidenceStorage, host.EvidenceSelfFenced,
	host.EvidenceUnknown,
}

// withoutWrongLevels returns a copy of the host without the fencing levels that contain a wrong
// device, which is one that reported Off while the host was alive. Such a device controls something
// other than this host. If no level would remain, the host is returned unchanged.
func withoutWrongLevels(s *witness.State, spec *host.Host) *host.Host {
	out := *spec
	out.Fence = slices.DeleteFunc(slices.Clone(spec.Fence), func(f host.FenceStep) bool {
		return s.LevelHasWrongDevice(spec.Name, f.Level)
	})
	if len(out.Fence) == 0 {
		return spec // The power-off then counts only if the host is seen to stop responding.
	}
	return &out
}

// livenessWatch observes the signs of life of a host during its power-off.
type livenessWatch struct {
	liveness      LivenessChecker
	shortageSince func(since time.Time) string
	// initial delivers whether the host was alive when the power-off began. It is nil if all
	// devices are tested.
	initial chan livenessResult
	// wasOnEarlier lists the devices that reported On while the host was alive, in an earlier attempt
	// of the same action.
	wasOnEarlier []string
	// testTime is the time spent on waits that the next failover will not need.
	testTime time.Duration
}

// livenessResult tells whether a host gave a sign of life, and how long that took.
type livenessResult struct {
	isAlive bool
	delay   time.Duration
}

// delayMargin is a factor on the time that a host needed for its last sign of life. After the
// power-off, the host must be silent for at least the product.
const delayMargin = 3

// startLivenessWatch returns the watch for a power-off that starts now. A device is untested if it
// has never been seen to power this host off (FollowsHost). If the host has such a device, the
// function checks in the background whether the host is still alive. A host that was alive, and
// stops responding when the device switches to Off, shows that the device is the right one.
func (f *Fencer) startLivenessWatch(ctx context.Context, s *witness.State, spec *host.Host) *livenessWatch {
	watch := &livenessWatch{liveness: f.Liveness, shortageSince: f.ShortageSince}
	isUntested := func(step host.FenceStep) bool {
		return !s.DeviceTrust(spec.Name, step.Device).FollowsHost && !s.Config.Device(step.Device).FencesStorage()
	}
	if f.Liveness == nil || !slices.ContainsFunc(spec.Fence, isUntested) {
		return watch
	}
	watch.initial = make(chan livenessResult, 1)
	began := time.Now()
	panics.Go(func() {
		sign := ""
		_ = panics.Catch(func() { sign = f.Liveness.SignOfLifeSince(ctx, spec.Name, began, longLivenessWindow) })
		watch.initial <- livenessResult{isAlive: sign != "", delay: time.Since(began)}
	})
	return watch
}

// awaitInitialCheck waits until the check of startLivenessWatch has ended. A host that accepts no
// connections, such as a MariaDB replica, gives a sign of life only with its next keepalive. If the
// power-off came first, the device would fail its test. Automatic fencing and fence agents do not
// wait, because that would delay a failover.
func (w *livenessWatch) awaitInitialCheck() {
	if w.initial != nil {
		began := time.Now()
		result := <-w.initial
		w.initial <- result
		w.testTime += time.Since(began)
	}
}

// verifyPowerOff compares a power-off that the devices have confirmed with the host's own signs of
// life, and updates out. A host that still responds must never count as fenced, or a second primary
// could be promoted.
//
//   - If the host still responds, the outcome becomes unknown and the confirming devices are
//     reported as wrong.
//   - If this witness lacked the resources to check, the outcome becomes unknown.
//   - If the host responded before the power-off and no longer does, the devices that went from On
//     to Off are reported as tested.
func (w *livenessWatch) verifyPowerOff(
	ctx context.Context, s *witness.State, spec *host.Host, res *fencing.Result, out *cluster.ActionResult,
) {
	if w.liveness == nil {
		return
	}
	confirming, reportedOn := confirmingDevices(spec, res)
	// The short window applies if the power-off was confirmed quickly, because all devices went
	// from On to Off or skipped the linger time (the wait for a device that was already Off).
	// Otherwise the confirmation took seconds anyway, and a longer check costs little.
	window := longLivenessWindow
	if len(reportedOn) == len(confirming) || skippedLinger(res) {
		window = shortLivenessWindow
	}
	endIfTested := time.Now().Add(window)
	var initial livenessResult
	if w.initial != nil && len(reportedOn) > 0 {
		initial = <-w.initial
	}
	if initial.isAlive {
		// Otherwise a distant host would seem silent, and the wrong device would pass its test.
		window = max(window, delayMargin*initial.delay)
	}

	// switched lists the devices that were On while the host was alive, and are Off now.
	var switched []string
	for _, device := range confirming {
		switch {
		case initial.isAlive && slices.Contains(reportedOn, device):
			switched = append(switched, device)
		case slices.Contains(w.wasOnEarlier, device):
			switched = append(switched, device)
			window = max(window, delayMargin*longLivenessWindow) // This allows for the longest delay.
		}
	}

	// The confirmation stays valid if the action times out now, so the check must run to its end.
	ctx = context.WithoutCancel(ctx)
	began := time.Now()
	sign := w.liveness.SignOfLifeSince(ctx, spec.Name, signOfLifeCutoff(res), window)
	// A host may run on the residual power of its power supplies for a moment, so an early sign is
	// checked again.
	sign = recheckAfterHoldUp(ctx, w.liveness, spec.Name, sign, res.Evidence.ConfirmedSince)
	// Only an untested device waits for the next lease renewal, or fast failover would gain
	// nothing.
	untested := slices.DeleteFunc(slices.Clone(confirming), func(device string) bool {
		return s.DeviceTrust(spec.Name, device).FollowsHost
	})
	isUntested := len(untested) > 0
	if sign == "" && isUntested {
		sign = awaitRenewalAfterOff(ctx, w.liveness, spec.Name, res.Evidence.ConfirmedSince)
	}

	switch {
	case sign != "":
		out.Outcome = cluster.OutcomeUnknown
		out.EvidenceKind = host.EvidenceUnknown
		out.Reason = fmt.Sprintf("%s. %s. Treat %s as running",
			sign, describeWrongDevices(s.Config, confirming), spec.Name)
		for _, device := range confirming {
			out.Paths = append(out.Paths, host.Observation{
				Host: spec.Name, Kind: host.SignalPower, Device: device, Down: true, Detail: sign,
			})
		}
	case w.shortageSince != nil && w.shortageSince(began) != "":
		out.Outcome = cluster.OutcomeUnknown
		out.EvidenceKind = host.EvidenceUnknown
		out.Reason = fmt.Sprintf("%s may still be running, although its fence device reports Off. "+
			"This witness was too overloaded to verify that the host has stopped responding (%s). "+
			"Treat the host as running",
			spec.Name, w.shortageSince(began))
	default:
		for _, device := range switched {
			// A hypervisor is powered off only after the host has become silent, which tests nothing.
			if d := s.Config.Device(device); d != nil && d.Hypervisor != "" {
				continue
			}
			out.Paths = append(out.Paths, host.Observation{
				Host: spec.Name, Kind: host.SignalPower, Device: device, FollowsHost: true,
			})
			untested = slices.DeleteFunc(untested, func(name string) bool { return name == device })
		}
		// If a device remains untested, the next power-off waits just as long.
		if isUntested && len(untested) == 0 {
			w.testTime += max(time.Since(endIfTested), 0)
		}
	}
}

// signOfLifeCutoff returns the time after which a sign of life contradicts a confirmed power-off.
// That is maxReadingAge (the allowance for the age of a device's reading) after the devices began
// to report Off, or the end of the power-off if that is earlier.
func signOfLifeCutoff(res *fencing.Result) time.Time {
	if at := res.Evidence.ConfirmedSince.Add(maxReadingAge); at.Before(res.Evidence.Finished) {
		return at
	}
	return res.Evidence.Finished
}

// confirmingDevices returns the devices of the fencing level that confirmed a power-off, and the
// subset that reported On at some point during that power-off.
func confirmingDevices(spec *host.Host, res *fencing.Result) (devices, reportedOn []string) {
	for i, step := range sortedSteps(spec) {
		if i >= len(res.Evidence.Devices) {
			break
		}
		if d := &res.Evidence.Devices[i]; d.Level == res.Evidence.Level {
			devices = append(devices, step.Device)
			if hasOnReading(d) {
				reportedOn = append(reportedOn, step.Device)
			}
		}
	}
	return devices, reportedOn
}

func hasOnReading(d *fencing.DeviceEvidence) bool {
	return slices.ContainsFunc(d.Readings, func(r fencing.Reading) bool { return r.State == fencing.PowerOn })
}
