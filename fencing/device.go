package fencing

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"
)

// PowerState is the state that a device reports for its power path, reduced to the values on which
// decisions may be based.
type PowerState string

// A driver returns PowerOff only for the device's exact value for off. Intermediate values
// (PoweringOff, PoweringOn, Paused, an outlet's pending state) are PowerTransition. Null, absent,
// unparsable and unrecognized values are PowerUnknown.
const (
	PowerOn         PowerState = "on"
	PowerOff        PowerState = "off"
	PowerTransition PowerState = "transition"
	PowerUnknown    PowerState = "unknown"
)

// EvidenceKind describes how it is known that a host is fenced.
type EvidenceKind string

// These are the kinds of evidence, strongest first. This package produces EvidenceObservedOff,
// EvidenceFeedsOff, EvidenceStorage and EvidenceUnknown. The other two come from a watchdog's timeout
// and from an operator, and are defined here so that all evidence is recorded in one format.
const (
	// EvidenceObservedOff means that the machine's own power state was read as Off.
	EvidenceObservedOff EvidenceKind = "observed-off"
	// EvidenceFeedsOff means that every power feed of the machine was read as Off.
	EvidenceFeedsOff EvidenceKind = "feeds-off"
	// EvidenceStorage means that a storage system rejects all I/O of the machine, which keeps
	// running. Such a device reads Off while it rejects the machine, and On otherwise.
	EvidenceStorage EvidenceKind = "storage"
	// EvidenceSelfFenced means that so much time has passed that the machine's watchdog must have
	// fired.
	EvidenceSelfFenced EvidenceKind = "self-fenced"
	// EvidenceConfirmedByOperator means that a named operator has confirmed that the machine is
	// off.
	EvidenceConfirmedByOperator EvidenceKind = "confirmed-by-operator"
	// EvidenceUnknown means that the machine is not confirmed off.
	EvidenceUnknown EvidenceKind = "unknown"
)

// Reading is one response of a device to a query of its power state.
type Reading struct {
	State PowerState `json:"state"`
	// Raw is the state as the device itself named it. It is kept for the evidence.
	Raw string `json:"raw,omitempty"`
	// At is the reader's wall-clock time. It is for display and is never compared.
	At time.Time `json:"at"`
	// Device names the device. Device, Identity and OffEvidence are the same for every reading of a
	// device, so [DeviceEvidence] stores them only once.
	Device string `json:"device,omitempty"`
	// Identity identifies the machine for which the device answered, such as a system name, a UUID
	// or a serial number.
	Identity string `json:"identity,omitempty"`
	// OffEvidence is the kind of evidence that an Off reading of this device gives.
	OffEvidence EvidenceKind `json:"proves,omitempty"`
	// Parts has the state of each outlet of a device that switches several at once, and is empty
	// for other devices. Such a device is off only if every part is. If State disagrees with the
	// parts, the parts count.
	Parts []PartReading `json:"parts,omitempty"`
	// LacksEntry is set by a storage fence device if an address of the host has no lasting blocklist
	// entry. It separates a fence that was partly removed from one that cannot be confirmed now.
	LacksEntry bool `json:"-"`
	// BootTime is when the device itself last started, by its own clock. It is zero if unknown.
	// A driver that knows it sets it in Check, and in an Off reading that follows no On reading.
	BootTime time.Time `json:"boot_time,omitzero"`
}

// PartReading is the state of one outlet of a device that switches several.
type PartReading struct {
	Name  string     `json:"name"` // Name is a label such as "outlet 3".
	State PowerState `json:"state"`
	Raw   string     `json:"raw,omitempty"`
}

// A meter value above these limits means that the machine has power. The limits are above the
// leakage of an open contact and the noise of a meter, and below the least that a machine draws.
const (
	MeterNoiseWatts   = 5
	MeterNoiseAmperes = 0.05
)

// CheckAgainstMeter returns p, but changes Off to PowerUnknown if the outlet's own meter shows a
// load, because the contacts may be stuck. The sign of the values is ignored, because a meter that
// is installed the wrong way around counts backward. A value of zero confirms nothing: one meter
// was seen to stay at zero for 45 s while the load was running.
func (p PartReading) CheckAgainstMeter(watts, amperes float64) PartReading {
	if p.State != PowerOff {
		return p
	}
	switch {
	case math.Abs(watts) > MeterNoiseWatts:
		p.State = PowerUnknown
		p.Raw = fmt.Sprintf("%s, but drawing %g W", p.Raw, watts)
	case math.Abs(amperes) > MeterNoiseAmperes:
		p.State = PowerUnknown
		p.Raw = fmt.Sprintf("%s, but drawing %g A", p.Raw, amperes)
	}
	return p
}

// CombinedState returns the state of a device from the readings of all its parts. The device is on
// or off only if every part is. It is unknown if any part is unknown or there are no parts, and in
// transition for any other mix.
func CombinedState(parts []PartReading) PowerState {
	if len(parts) == 0 {
		return PowerUnknown
	}
	state := normalizeState(parts[0].State)
	for _, p := range parts[1:] {
		switch next := normalizeState(p.State); {
		case next == state:
		case next == PowerUnknown || state == PowerUnknown:
			state = PowerUnknown
		default:
			state = PowerTransition
		}
	}
	return state
}

// reconciledWithParts returns the reading with the State that its parts support. This keeps a
// driver from reporting Off while one of its outlets is on. A reading without parts is unchanged.
func (r Reading) reconciledWithParts() Reading {
	if len(r.Parts) > 0 {
		r.State = CombinedState(r.Parts)
	}
	return r
}

// ErrPermanent marks a failure that no retry can fix, such as wrong credentials, a missing
// privilege, the wrong machine, or a device that cannot power off. The sequence continues with the
// next level at once, and does not keep calling a BMC that might lock the account. A call of Off or
// On that returns it has certainly not been executed.
var ErrPermanent = errors.New("permanent error")

// errorText returns the text of err for an operator, on one line. It omits the marker of
// [ErrPermanent], which is meant for code.
func errorText(err error) string {
	return joinLines(strings.ReplaceAll(err.Error(), ErrPermanent.Error()+": ", ""))
}

// lineJoiner replaces the line breaks in a message. A driver puts a raw error on its own line after
// a period or a colon. Any other line break separates the errors of a list.
var lineJoiner = strings.NewReplacer(".\n", ". Cause: ", ":\n", ": ", "\n", "; ")

// joinLines returns a driver's message on one line, which is how the witnesses store and show it.
func joinLines(message string) string { return lineJoiner.Replace(strings.TrimSpace(message)) }

// ErrAlreadyInState marks the response of a device that refused a command because it believes that
// it is already in the requested state. A BMC responds like this after a power-off, but also while
// it is starting and does not yet know that the machine is running. An Off reading therefore counts
// only if it lasts for Timing.Linger. A device with several outlets returns this error only if no
// outlet has another error.
var ErrAlreadyInState = errors.New("the device reports that it is already in the requested state")

// ErrNoResponse marks a command that was sent and got no response, as opposed to a refusal. Some
// PDUs execute the command and respond only after every timeout. If the device read On before, an
// Off reading counts once it has lasted for Timing.Linger.
var ErrNoResponse = errors.New("the device did not respond")

// ErrNotSent marks a command that a driver could not send yet, because the device did not provide
// the information needed to send it. The command has certainly not been executed, and is tried
// again.
var ErrNotSent = errors.New("no command was sent")

// WrapNotSent wraps an error that occurred before a command was sent in [ErrNotSent]. It returns
// nil for nil, and leaves [ErrPermanent], [ErrAlreadyInState] and ErrNotSent unchanged. Drivers use
// it so that a failed preparation, such as a login, does not count as a command that may have been
// executed.
func WrapNotSent(err error) error {
	if err == nil {
		return nil
	}
	if errors.Is(err, ErrPermanent) || errors.Is(err, ErrAlreadyInState) || errors.Is(err, ErrNotSent) {
		return err
	}
	return fmt.Errorf("%w: %w", ErrNotSent, err)
}

// Device is one power path of one host, such as a BMC or a PDU outlet. A device is opened without
// any I/O and connects at its first call. It belongs to one operation at a time, so it need not be
// safe for concurrent use. Every method must return soon after its context ends.
type Device interface {
	// Name identifies the device in evidence; it never contains a secret.
	Name() string
	// Read queries the power state. A response that contains no state (an empty body, an unknown
	// value, a server error) gives a reading with PowerUnknown and no error. An error means that
	// the device did not respond, or is an [ErrPermanent].
	Read(ctx context.Context) (Reading, error)
	// Off commands an immediate, forced power-off, and returns once the device has responded. It
	// must be idempotent, because it is also sent to a device that reads Off.
	//
	// Nil means that the device accepted the command. [ErrAlreadyInState] means that the device
	// refused it because it believes that it is off. [ErrPermanent] and [ErrNotSent] mean that the
	// command was not executed. After any other error the result is unknown, and the command is
	// sent again.
	//
	// Only Read confirms a power-off, never the result of Off. As a rule, a reading counts only
	// after a command was accepted or answered with ErrAlreadyInState.
	Off(ctx context.Context) error
	// On commands a power-on. The rules of Off apply.
	On(ctx context.Context) error
	// Check does everything that Off would do, except for sending the command. It changes nothing
	// on the device.
	Check(ctx context.Context) (Readiness, error)
	// Close logs out and drops connections. The device connects again if it is used afterwards.
	Close(ctx context.Context) error
}

// Readiness describes whether a device could fence now. It lets operators find problems before the
// device is needed.
type Readiness struct {
	Reading Reading `json:"reading"`
	// Errors lists the problems that make Off impossible, each with its fix.
	Errors []string `json:"errors,omitempty"`
	// Warnings lists the problems that deserve attention. Off is still tried.
	Warnings []string `json:"warnings,omitempty"`
	// Unverified lists the requirements that only a real power-off can test. No check can clear them,
	// so they are shown only when a configuration is validated.
	Unverified []string `json:"unverified,omitempty"`
	// HostName is the name that the machine has reported to its BMC, if the settings do not
	// identify the machine.
	HostName string `json:"hostname,omitempty"`
	// Placement is where the platform runs the VM. It is zero for a physical machine.
	Placement Placement `json:"placement,omitzero"`
	// UnreachableHypervisor names a hypervisor that does not respond, if the rest of the platform
	// has just confirmed that the VM can run nowhere else. The VM counts as off if that hypervisor
	// is off, so the name must never come from a cache. It is the name that Placement uses.
	UnreachableHypervisor string `json:"unreachable_hypervisor,omitempty"`
}

// NewReadiness returns a Readiness for the results of Device.Read. It records a non-nil err in
// Errors, and also returns err.
func NewReadiness(reading Reading, err error) (Readiness, error) {
	r := Readiness{Reading: reading}
	r.AddError(err)
	return r, err
}

// AddError appends the text of err to Errors, unless err is nil.
func (r *Readiness) AddError(err error) {
	if err != nil {
		r.Errors = append(r.Errors, errorText(err))
	}
}

// AddWarning appends a formatted message to Warnings, on one line.
func (r *Readiness) AddWarning(format string, args ...any) {
	r.Warnings = append(r.Warnings, joinLines(fmt.Sprintf(format, args...)))
}

// Ready reports whether Off would be expected to work.
func (r Readiness) Ready() bool { return len(r.Errors) == 0 }

// Level is the set of devices that must all be off for the host to be off: one BMC, or every outlet
// that feeds it.
type Level []Device

// Host is a machine to fence. Its levels are tried in order, and the first level that confirms the
// power-off ends the operation.
type Host struct {
	Name   string  // Name identifies the host in the evidence and in messages.
	Levels []Level // Levels is limited by [MaxLevels] and [MaxDevices].
	// BeforeCommand is called for each device after its first response and before its first
	// command. If it returns an error, the command is not sent. It may be nil.
	BeforeCommand func() error
	// Histories has one entry for each device, in the order of Levels. It may be nil.
	Histories []History
	// CheckLevel decides whether a fencing level, counted from 1, applies to the host. It may be
	// nil. [Off] skips a level for which it returns an error. Off calls it again with isOff set
	// when the devices of the level are confirmed off, and an error then voids that confirmation.
	CheckLevel func(ctx context.Context, level int, isOff bool) error
}

// These limits on a [Host] bound the work and the size of the evidence.
const (
	MaxLevels  = 9
	MaxDevices = 16 // MaxDevices counts all levels together.
	MaxParts   = 8  // MaxParts applies to each device.
)

// PassiveDevice is a [Device] that switches nothing and confirms nothing by itself, such as an
// operator or a watchdog in the machine. It belongs in the last level, and its error tells the
// operator what has to happen instead. [On] skips it.
type PassiveDevice interface {
	Device
	// Passive only marks the type, and does nothing.
	Passive()
}

// StorageDevice is a [Device] that blocks the host's access to its storage instead of switching its
// power. The interface only selects the wording of failures. The evidence comes from the readings.
type StorageDevice interface {
	Device
	// FencesStorage only marks the type, and does nothing.
	FencesStorage()
}

// activeDevices returns a copy of the level without its passive devices.
func (l Level) activeDevices() Level {
	return slices.DeleteFunc(slices.Clone(l), func(d Device) bool {
		_, passive := d.(PassiveDevice)
		return passive
	})
}
