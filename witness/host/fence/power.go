package fence

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/host"
)

// Driver opens a device from its declared settings. It does no I/O, and
// reports every fault in the settings at once.
type Driver func(settings map[string]string) (fencing.Device, error)

// Fencer executes power actions on the declared devices.
type Fencer struct {
	Drivers map[string]Driver
	Timing  fencing.Timing
	// DecryptSettings returns the settings of a device with its secrets in clear; nil
	// takes them as they are.
	DecryptSettings func(device string, settings map[string]string) (map[string]string, error)
	// AllowLocal lets devices be at addresses of this machine, and at loopback,
	// link-local and metadata addresses.
	AllowLocal bool
	// Liveness looks for signs of life of hosts; nil sees none.
	Liveness LivenessChecker
	// ShortageSince says what this witness has lacked since a moment to look for them, or ""; nil = nothing.
	ShortageSince func(since time.Time) string

	readings readings
}

// reach limits the addresses at which devices are reached.
func (f *Fencer) reach(ctx context.Context) context.Context {
	if f.AllowLocal {
		return ctx
	}
	return fencing.WithRemoteOnly(ctx)
}

// Execute powers the host of an action off or on, as the state declares it. begin is [fencing.Host.BeforeCommand].
func (f *Fencer) Execute(ctx context.Context, s *witness.State, a *cluster.Action, begin func() error) cluster.ActionResult {
	spec := s.Config.Host(a.Host)
	if spec == nil {
		return cluster.ActionResult{
			Outcome: cluster.OutcomeRefused, EvidenceKind: host.EvidenceUnknown,
			Reason: "host " + a.Host + " is no longer configured",
		}
	}
	ctx = f.reach(ctx)
	var life *alive
	if a.Kind == cluster.ActionFenceOff {
		spec = believed(s, spec)
		life = f.watch(ctx, s, spec)
	}
	h := f.host(s.Config, spec)
	h.BeforeCommand = begin
	deferral := f.deferralFor(ctx, a, begin)
	if deferral != nil {
		h.BeforeCommand = deferral.check
	}
	f.spareOthers(ctx, s, spec, h)
	var res fencing.Result
	switch a.Kind {
	case cluster.ActionFenceOff:
		h.Histories = f.histories(ctx, s, spec)
		res = fencing.Off(ctx, h, f.Timing)
	case cluster.ActionFenceOn:
		res = fencing.On(ctx, h, f.Timing)
	default:
		return cluster.ActionResult{
			Outcome: cluster.OutcomeRefused, EvidenceKind: host.EvidenceUnknown,
			Reason: "this witness does not support the action " + a.Kind,
		}
	}
	if deferral != nil && deferral.reason != "" {
		return cluster.ActionResult{Outcome: cluster.OutcomeRefused, EvidenceKind: host.EvidenceUnknown, Reason: deferral.reason, Deferred: true}
	}
	evidence, err := json.Marshal(res.Evidence)
	if err != nil {
		return cluster.ActionResult{
			Outcome: cluster.OutcomeUnknown, EvidenceKind: host.EvidenceUnknown,
			Reason: fmt.Sprintf("cannot encode the fencing evidence: %v", err),
		}
	}
	out := cluster.ActionResult{Outcome: cluster.Outcome(res.Outcome), Reason: res.Reason, Evidence: evidence}
	if grade := host.Evidence(res.Evidence.Kind); slices.Contains(byDevices, grade) {
		out.EvidenceKind = grade
	}
	if a.Kind == cluster.ActionFenceOff && !errors.Is(ctx.Err(), context.Canceled) {
		out.Paths = showed(spec, &h, res.Evidence.Devices)
	}
	if a.Kind == cluster.ActionFenceOff && res.Outcome == fencing.Confirmed {
		life.judge(ctx, s, spec, &res, &out)
	}
	return out
}

// showed says which devices of a host did their part in a power-off, and which did
// not. One that fails at or after the command fails at what no check tries.
func showed(spec *host.Host, h *fencing.Host, devices []fencing.DeviceEvidence) []host.Observation {
	var out []host.Observation
	steps, i := stepsOf(spec), 0
	for _, level := range h.Levels {
		for _, dev := range level {
			if i == len(devices) {
				return out // the levels after the one that proved it were not needed
			}
			d, step := &devices[i], steps[i]
			i++
			if _, passive := dev.(fencing.PassiveDevice); passive || d.Canceled {
				continue
			}
			ordered := slices.ContainsFunc(d.Steps, func(s fencing.Step) bool { return s.Action == fencing.StepOff })
			out = append(out, host.Observation{
				Host: spec.Name, Kind: host.SignalFence, Device: step.Device, Down: d.Error != "", FromAttempt: ordered || d.Error == "", Detail: d.Error,
			})
		}
	}
	return out
}

// byDevices are the grades that a device can earn. Outcomes and grades are the same words in package
// fencing and in the log; any other grade, such as a person's word, proves nothing here.
var byDevices = []host.Evidence{host.EvidenceObservedOff, host.EvidenceFeedsOff, host.EvidenceSelfFenced, host.EvidenceUnknown}

// believed leaves out the levels of a host with a device whose off proves nothing, if
// another level is left. Whatever such a device switches, it is not this host.
func believed(s *witness.State, spec *host.Host) *host.Host {
	out := *spec
	out.Fence = slices.DeleteFunc(slices.Clone(spec.Fence), func(f host.FenceStep) bool { return s.LevelHasWrongDevice(spec.Name, f.Level) })
	if len(out.Fence) == 0 {
		return spec // its off counts only if it follows the host this time
	}
	return &out
}

// alive watches a host while it is powered off.
type alive struct {
	life   LivenessChecker
	short  func(since time.Time) string
	before chan response // from when the command was on its way; nil if all devices are tested
}

// response tells whether a host gave a sign of life, and how long that took.
type response struct {
	isAlive bool
	delay   time.Duration
}

// delayMargin is how many times as long as for its last sign of life a host must then be silent.
const delayMargin = 3

// watch looks, beside the power-off, whether the host is alive when it begins: a device
// whose off then comes with silence is surely the right one.
func (f *Fencer) watch(ctx context.Context, s *witness.State, spec *host.Host) *alive {
	a := &alive{life: f.Liveness, short: f.ShortageSince}
	if f.Liveness == nil || !slices.ContainsFunc(spec.Fence, func(f host.FenceStep) bool { return !s.DeviceTrust(spec.Name, f.Device).FollowsHost }) {
		return a
	}
	a.before = make(chan response, 1)
	began := time.Now()
	panics.Go(func() {
		sign := ""
		_ = panics.Catch(func() { sign = f.Liveness.SignOfLifeSince(ctx, spec.Name, began, lookAtLeisure) })
		a.before <- response{isAlive: sign != "", delay: time.Since(began)}
	})
	return a
}

// judge compares a proof with the host's own signs. One that comes after it voids it.
func (a *alive) judge(ctx context.Context, s *witness.State, spec *host.Host, res *fencing.Result, out *cluster.ActionResult) {
	if a.life == nil {
		return
	}
	proved, on := provedBy(spec, res)
	look := lookAtLeisure
	if len(on) == len(proved) || skippedLinger(res) {
		look = lookAfterProof
	}
	var before response
	if a.before != nil && len(on) > 0 {
		before = <-a.before
	}
	if before.isAlive {
		// Otherwise a distant host would seem silent, and the wrong device would pass its test.
		look = max(look, delayMargin*before.delay)
	}
	ctx = context.WithoutCancel(ctx) // the proof stands even if the time for the whole action has run out meanwhile
	began := time.Now()
	sign := outlasts(ctx, a.life, spec.Name, a.life.SignOfLifeSince(ctx, spec.Name, saidOff(res), look), res.Evidence.ConfirmedSince)
	// A tested device does not wait for the next renewal, or fast failover would gain nothing.
	isUntested := slices.ContainsFunc(proved, func(device string) bool { return !s.DeviceTrust(spec.Name, device).FollowsHost })
	if sign == "" && isUntested {
		sign = renewsAfterOff(ctx, a.life, spec.Name, res.Evidence.ConfirmedSince)
	}
	if sign == "" && a.short != nil && a.short(began) != "" {
		out.Outcome, out.EvidenceKind = cluster.OutcomeUnknown, host.EvidenceUnknown
		out.Reason = fmt.Sprintf("%s may still be running, although its fence device reports Off. "+
			"This witness could not verify that the host has stopped responding (%s). Treat the host as running",
			spec.Name, a.short(began))
		return
	}
	follows := sign == "" && before.isAlive
	if sign != "" {
		out.Outcome, out.EvidenceKind = cluster.OutcomeUnknown, host.EvidenceUnknown
		out.Reason = fmt.Sprintf("%s. %s. Treat %s as running", sign, wrong(s.Config, proved), spec.Name)
	}
	if sign == "" && !follows {
		return
	}
	if follows {
		proved = on
	}
	for _, device := range proved {
		out.Paths = append(out.Paths, host.Observation{
			Host: spec.Name, Kind: host.SignalPower, Device: device, Down: sign != "", FollowsHost: follows, Detail: sign,
		})
	}
}

// saidOff is from when on signs of life speak against a proof.
func saidOff(res *fencing.Result) time.Time {
	if at := res.Evidence.ConfirmedSince.Add(slowReading); at.Before(res.Evidence.Finished) {
		return at
	}
	return res.Evidence.Finished
}

// provedBy returns the devices of the level that proved a host off, and those of them
// that said on before.
func provedBy(spec *host.Host, res *fencing.Result) (devices, on []string) {
	for i, step := range stepsOf(spec) {
		if i >= len(res.Evidence.Devices) {
			break
		}
		if d := &res.Evidence.Devices[i]; d.Level == res.Evidence.Level {
			devices = append(devices, step.Device)
			if slices.ContainsFunc(d.Readings, func(r fencing.Reading) bool { return r.State == fencing.PowerOn }) {
				on = append(on, step.Device)
			}
		}
	}
	return devices, on
}
