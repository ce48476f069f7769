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

// PowerState is what a device says about its power path, reduced to what may be decided on.
type PowerState string

// Only a device's exact word for off becomes PowerOff. Values on the way (PoweringOff, PoweringOn, Paused, an outlet's
// pending state) are PowerTransition; null, absent, unparseable and unheard-of values are PowerUnknown.
const (
	PowerOn         PowerState = "on"
	PowerOff        PowerState = "off"
	PowerTransition PowerState = "transition"
	PowerUnknown    PowerState = "unknown"
)

// EvidenceKind says what kind of proof stands behind "off", strongest first.
type EvidenceKind string

// The grades. This package gives EvidenceObservedOff, EvidenceFeedsOff and EvidenceUnknown; the other two come from a watchdog's
// time and from a named operator, and exist here so that every proof is recorded in one shape.
const (
	EvidenceObservedOff         EvidenceKind = "observed-off"          // the machine's own power state was read Off
	EvidenceFeedsOff            EvidenceKind = "feeds-off"             // every feed of the machine was read Off
	EvidenceSelfFenced          EvidenceKind = "self-fenced"           // assumed by time: the machine's watchdog must have fired
	EvidenceConfirmedByOperator EvidenceKind = "confirmed-by-operator" // a named person says so
	EvidenceUnknown             EvidenceKind = "unknown"               // nothing is proven
)

// Reading is one answer of a device.
type Reading struct {
	State PowerState `json:"state"`
	Raw   string     `json:"raw,omitempty"` // the device's own word, for the evidence
	At    time.Time  `json:"at"`            // wall clock of the reader; for people, never compared
	// Device, Identity and Proves are the same for every reading of a device: evidence keeps them once.
	Device      string       `json:"device,omitempty"`
	Identity    string       `json:"identity,omitempty"` // what the device answered for: system, UUID, serial number
	OffEvidence EvidenceKind `json:"proves,omitempty"`   // what an Off reading of this device proves
	// Parts are what was read of each outlet, for a device that switches several at once; empty for one that is a whole.
	// The device is off only if every part is: a State that says more than its parts is not believed.
	Parts []PartReading `json:"parts,omitempty"`
	// BootTime is when the device itself last started, by its own clock. It is zero if unknown.
	// A driver that knows it sets it in Check, and in an Off reading that follows no On reading.
	BootTime time.Time `json:"boot_time,omitzero"`
}

// PartReading is one outlet among those of a device.
type PartReading struct {
	Name  string     `json:"name"` // such as "outlet 3"
	State PowerState `json:"state"`
	Raw   string     `json:"raw,omitempty"`
}

// What a machine takes at least is more than what an open contact lets through, and than the noise of a meter.
const (
	MeterNoiseWatts   = 5
	MeterNoiseAmperes = 0.05
)

// CheckAgainstMeter takes back an off that the outlet's own meter speaks against, as its contacts may be stuck. A meter that is built in the
// wrong way round counts backwards. Zero proves nothing: one was seen to stay there for 45 s while the load ran.
func (p PartReading) CheckAgainstMeter(watts, amperes float64) PartReading {
	switch {
	case p.State != PowerOff:
	case math.Abs(watts) > MeterNoiseWatts:
		p.State, p.Raw = PowerUnknown, fmt.Sprintf("%s, but drawing %g W", p.Raw, watts)
	case math.Abs(amperes) > MeterNoiseAmperes:
		p.State, p.Raw = PowerUnknown, fmt.Sprintf("%s, but drawing %g A", p.Raw, amperes)
	}
	return p
}

// CombinedState is the state of a device of which every part was read: on or off only if all of them are.
func CombinedState(parts []PartReading) PowerState {
	if len(parts) == 0 {
		return PowerUnknown
	}
	state := known(parts[0].State)
	for _, p := range parts[1:] {
		switch next := known(p.State); {
		case next == state:
		case next == PowerUnknown || state == PowerUnknown:
			state = PowerUnknown
		default:
			state = PowerTransition
		}
	}
	return state
}

// sober takes back a state that the reading's own parts do not bear out.
func (r Reading) sober() Reading {
	if together := CombinedState(r.Parts); len(r.Parts) > 0 && r.State != together {
		r.State = together
	}
	return r
}

// ErrPermanent marks a fault that no retry cures: wrong credentials, missing privilege, wrong machine, no way to switch
// off. The sequence goes to the next level at once, and does not hammer a BMC that might lock the account.
// An Off or On that returns it has certainly not been carried out.
var ErrPermanent = errors.New("permanent error")

// errorText returns the text of err for an operator. It omits the marker of [ErrPermanent], which is meant for code.
func errorText(err error) string {
	return strings.ReplaceAll(err.Error(), ErrPermanent.Error()+": ", "")
}

// ErrAlreadyInState marks the answer of a device that did not take a command because it believes to be in that state already: a BMC
// does so after a power-off, and while it is still starting and knows nothing of the machine that runs. So "off" proves
// something only when it lasts (Timing.Linger). A device of several outlets returns it only if no outlet has another error.
var ErrAlreadyInState = errors.New("the device reports that it is already in the requested state")

// ErrNoResponse marks a command that went out and met silence, not a refusal: some PDUs carry it out and answer later than
// anybody waits. If the device read "on" before, an "off" proves something when it lasts (Timing.Linger).
var ErrNoResponse = errors.New("the device did not respond")

// ErrNotSent marks a command that a driver could not give yet, because the device did not say what it takes to: it has
// certainly not been carried out, and is tried again.
var ErrNotSent = errors.New("no command was sent")

// WrapNotSent marks an error that came before the command. One that is final, or says that the device is so already, stays as it is.
func WrapNotSent(err error) error {
	if err == nil || errors.Is(err, ErrPermanent) || errors.Is(err, ErrAlreadyInState) || errors.Is(err, ErrNotSent) {
		return err
	}
	return fmt.Errorf("%w: %w", ErrNotSent, err)
}

// Device is one power path of one host. It is opened without any I/O, connects at its first call, and belongs to one
// operation at a time: it need not be safe for concurrent use. Every method returns soon after its context ends.
type Device interface {
	// Name identifies the device in evidence; it never contains a secret.
	Name() string
	// Read asks for the power state. An answer that is no state (empty body, unknown word, server error) is a
	// reading with PowerUnknown and no error. An error means no answer; ErrPermanent as above.
	Read(ctx context.Context) (Reading, error)
	// Off commands an immediate, forced power-off, and returns once the command was answered. It must be idempotent, as it
	// is sent to a device that reads Off as well. Nil: the device took the command. ErrAlreadyInState: it refused, as it believes
	// to be off. ErrPermanent and ErrNotSent as above. Any other error: nobody knows, and it is sent again.
	// No answer proves off, only Read does; but what is read proves nothing before a command was taken or answered by ErrAlreadyInState.
	Off(ctx context.Context) error
	// On commands power-on. Same rules as Off.
	On(ctx context.Context) error
	// Check does all that Off would do except for sending the command. It changes nothing on the device.
	Check(ctx context.Context) (Readiness, error)
	// Close logs out and drops connections. The device connects again if it is used afterwards.
	Close(ctx context.Context) error
}

// Readiness tells whether a device could fence now, found out before it is needed.
type Readiness struct {
	Reading  Reading  `json:"reading"`
	Errors   []string `json:"errors,omitempty"`   // each makes Off impossible; says what to do
	Warnings []string `json:"warnings,omitempty"` // each deserves attention; Off would still be tried
	HostName string   `json:"hostname,omitempty"` // as the machine has told its BMC, if the settings do not name it
}

// NewReadiness begins with what Read has returned: no answer is a fault.
func NewReadiness(reading Reading, err error) (Readiness, error) {
	r := Readiness{Reading: reading}
	r.AddError(err)
	return r, err
}

// AddError notes err, unless it is nil.
func (r *Readiness) AddError(err error) {
	if err != nil {
		r.Errors = append(r.Errors, errorText(err))
	}
}

// AddWarning notes a warning.
func (r *Readiness) AddWarning(format string, args ...any) {
	r.Warnings = append(r.Warnings, fmt.Sprintf(format, args...))
}

// Ready reports whether Off would be expected to work.
func (r Readiness) Ready() bool { return len(r.Errors) == 0 }

// Level is the set of devices that must all be off for the host to be off: one BMC, or every outlet that feeds it.
type Level []Device

// Host is what gets fenced. Its levels are tried in order, the first that proves off ends the operation.
type Host struct {
	Name   string
	Levels []Level
	// BeforeCommand is called by each device after its first answer and before its first command, which is not given if it
	// returns an error. Nil agrees.
	BeforeCommand func() error
	// Histories has one entry for each device, in the order of Levels. It may be nil.
	Histories []History
}

// Limits on a host: they bound the work and the size of the evidence.
const (
	MaxLevels  = 9
	MaxDevices = 16 // in all levels together
	MaxParts   = 8  // of one device
)

// PassiveDevice is a Device that switches nothing and proves nothing by itself: a person, or a watchdog in the machine. It says in
// an operation's reason what has to happen instead, and stands in the last level. On leaves it out.
type PassiveDevice interface {
	Device
	Passive()
}

// active is the level without its passive devices.
func (l Level) active() Level {
	return slices.DeleteFunc(slices.Clone(l), func(d Device) bool {
		_, passive := d.(PassiveDevice)
		return passive
	})
}
