package fence

import (
	"slices"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/host"
)

// poweredOnDelay is the time between the two readings that withdraw the record that a host is off.
// One reading may come from an outdated cache, and a later Off reading does not restore the record.
const poweredOnDelay = 3 * time.Second

// observePoweredOn returns an observation if the host is recorded as off, but the readings of its
// devices show that it has power. s is the state from before those readings, which are in the order
// of sortedSteps.
//
// Invariant: once a check has found a host on, neither the status nor a promotion treats the host as
// off. The readings are ignored while a whole fencing level reads Off. A level that has failed keeps
// reading On, and would otherwise withdraw every confirmation of the next level. For the same reason,
// a device that has failed to switch is ignored while another device cannot be read.
func observePoweredOn(s *witness.State, spec *host.Host, states []fencing.DeviceState) []host.Observation {
	recorded := s.Host(spec.Name)
	if !recorded.IsOff() {
		return nil
	}
	var items []host.Observation
	isLevelOff := map[int]bool{}
	isAnyUnreadable := slices.ContainsFunc(states, func(d fencing.DeviceState) bool { return d.Error != "" })
	for i, step := range sortedSteps(spec) {
		if s.Config.Device(step.Device).FencesStorage() {
			continue
		}
		state := &states[i]
		isOtherMachine := spec.LevelHypervisor(s.Config, step.Level) != "" ||
			s.LevelHasWrongDevice(spec.Name, step.Level) || checkReportedHostName(s.Config, step.Device, state) != nil
		wasOff, isSeen := isLevelOff[step.Level]
		isOff := !isOtherMachine && state.Reading.State == fencing.PowerOff
		isLevelOff[step.Level] = isOff && (wasOff || !isSeen)
		hasFailedToSwitch := slices.ContainsFunc(recorded.FencePaths, func(p host.FencePath) bool {
			return p.Device == step.Device && p.FromAttempt
		})
		isIgnored := isOtherMachine || (hasFailedToSwitch && isAnyUnreadable)
		if !isIgnored && items == nil && contradictsEvidence(state, recorded.Evidence) {
			items = []host.Observation{{
				Host: spec.Name, Kind: host.SignalPoweredOn, Device: step.Device,
				AfterFencedIndex: recorded.FencedIndex,
			}}
		}
	}
	for _, isOff := range isLevelOff {
		if isOff {
			return nil
		}
	}
	return items
}

// contradictsEvidence reports whether the reading of one device contradicts the evidence that its
// host is off.
func contradictsEvidence(state *fencing.DeviceState, evidence host.Evidence) bool {
	isOn := state.Reading.State == fencing.PowerOn
	isPartOn := func(part fencing.PartReading) bool { return part.State == fencing.PowerOn }
	switch {
	case state.Error != "":
		return false
	case evidence == host.EvidenceSelfFenced:
		return false // A watchdog resets the host, and leaves its power on.
	case evidence == host.EvidenceOperator:
		// The confirmation is the last way to continue a failover. The operator may have stopped only
		// the service, or may be overruling a device that is stuck at On.
		return false
	case state.Reading.OffEvidence != fencing.EvidenceObservedOff:
		// An outlet stays on when the host is powered off in another way.
		return evidence == host.EvidenceFeedsOff && (isOn || slices.ContainsFunc(state.Reading.Parts, isPartOn))
	}
	return isOn
}
