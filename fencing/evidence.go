package fencing

import (
	"strings"
	"time"
	"unicode/utf8"
)

// Outcome is the overall result of an operation. Only Confirmed may allow a failover to proceed.
type Outcome string

// These are the values of [Result.Outcome].
const (
	// Confirmed means that every device of one level was read in the wanted state.
	Confirmed Outcome = "confirmed"
	// Refused means that no device received a command that it may have executed. The host is
	// unchanged.
	Refused Outcome = "refused"
	// Unknown means that commands may have been executed, but the state is not confirmed. The host
	// must be treated as running.
	Unknown Outcome = "unknown"
)

// Result is the result of a power operation on a host.
type Result struct {
	Outcome Outcome `json:"outcome"`
	// Reason tells the operator what happened, what it means and what to do.
	Reason   string   `json:"reason"`
	Evidence Evidence `json:"evidence"`
	// SlowOffTimeout is set if a power-off is unconfirmed because a device needs more time than one
	// operation has. It is the Timing.OffAttemptTimeout of that device. The device has received the
	// command, so a later operation may confirm the power-off.
	SlowOffTimeout time.Duration `json:"-"`
}

// These constants limit the size of the evidence, which is stored in a replicated log.
// MaxEvidenceBytes bounds the JSON of a Result in the worst case, in which MaxDevices devices all
// return garbage. A typical Result has about 1 kB.
const (
	MaxEvidenceBytes = 144 << 10
	maxSteps         = 12 // maxSteps applies to each device.
	maxReadings      = 12 // maxReadings applies to each device.
	maxText          = 240
	maxRaw           = 64
	maxPartReadings  = 3  // maxPartReadings keeps the first and the two latest readings of a part.
	maxPartText      = 24 // maxPartText applies to the name and to the raw value of a part.
	maxReason        = 2400
	// maxError limits the final error of a device. It is longer than maxText, because the next step
	// for the operator is at the end of an error.
	maxError = 800
)

// Evidence records the readings and commands of an operation, device by device.
type Evidence struct {
	Host string `json:"host"`
	// Kind is the weakest kind of evidence among the devices that confirmed the outcome.
	Kind EvidenceKind `json:"grade"`
	// Level is the level that confirmed the outcome, counted from 1, or 0 if none did.
	Level int `json:"level,omitempty"`
	// Devices is in the order tried, and omits the levels that were not needed.
	Devices  []DeviceEvidence `json:"devices"`
	Started  time.Time        `json:"started"`
	Finished time.Time        `json:"finished"`
	// ConfirmedSince is when the first of the confirming readings was requested from the device
	// that was the last to be off. The host counts as off from this time on, so any later sign of
	// life invalidates the confirmation. It is zero if nothing is confirmed. In the process that
	// produced it, it has a monotonic clock reading.
	ConfirmedSince time.Time `json:"since,omitzero"`
	// DeviceTimeSeconds is the device time of the slowest device in the level that confirmed the
	// outcome.
	DeviceTimeSeconds float64 `json:"device_time_seconds"`
	// OverheadSeconds is the rest of the operation: failed levels, connecting and confirming.
	OverheadSeconds float64 `json:"overhead_seconds"`
}

// DeviceEvidence records the commands to one device and its responses.
type DeviceEvidence struct {
	Device   string       `json:"device"`
	Level    int          `json:"level"`              // Level is the fencing level, counted from 1.
	Identity string       `json:"identity,omitempty"` // Identity is the same as in [Reading].
	Kind     EvidenceKind `json:"grade"`
	Steps    []Step       `json:"steps"`
	Readings []Reading    `json:"readings"` // Readings has the first and the latest readings.
	// Parts has an entry for each outlet, if the device switches several at once.
	Parts []PartEvidence `json:"parts,omitempty"`
	// DroppedSteps counts the steps that were omitted to limit the size.
	DroppedSteps int `json:"dropped_steps,omitempty"`
	// DroppedReadings counts the readings that were omitted to limit the size.
	DroppedReadings int       `json:"dropped_readings,omitempty"`
	Started         time.Time `json:"started"`
	Finished        time.Time `json:"finished"`
	// Error explains why the device did not confirm the state.
	Error string `json:"error,omitempty"`
	// Canceled is true if the attempt was stopped because another device of the level failed, or if
	// Host.CheckLevel ruled the level out.
	Canceled bool `json:"stopped,omitempty"`

	// DeviceTimeSeconds is the time from the response to the command until the first Off reading.
	DeviceTimeSeconds float64 `json:"device_time_seconds"`

	// SkippedLinger is set if the host was already off and Timing.Linger was not needed. See
	// History.
	SkippedLinger bool `json:"skipped_linger,omitempty"`

	// UnfinishedStop is the History.UnfinishedStop for the next power-off. The caller stores it.
	UnfinishedStop string `json:"-"`

	confirmedSince time.Time // confirmedSince is Evidence.ConfirmedSince for this device alone.

	deviceTime time.Duration // deviceTime is the exact value of DeviceTimeSeconds, for calculations.
}

// toSeconds converts d with a single rounding step, so that its JSON has at most nine decimal
// places. [time.Duration.Seconds] rounds twice.
func toSeconds(d time.Duration) float64 { return float64(d) / float64(time.Second) }

// PartEvidence records the readings of one outlet: the first, and the two latest. If the power-off
// is confirmed, those two confirmed it.
type PartEvidence struct {
	Part     string    `json:"part"`
	Readings []Reading `json:"readings"`
}

// StepOff is the Action of the [Step] that commands a device to power off.
const StepOff = "command " + string(PowerOff)

// Step is one action on a device, such as the first contact or a command, with its error if it
// failed.
type Step struct {
	Action string    `json:"what"`
	At     time.Time `json:"at"`
	Error  string    `json:"error,omitempty"`
}

// recordStep appends a step with the current time and the text of err, which may be nil. At most
// maxSteps steps are kept.
func (e *DeviceEvidence) recordStep(what string, err error) {
	s := Step{Action: what, At: time.Now()}
	if err != nil {
		s.Error = clipText(joinLines(err.Error()), maxText)
	}
	e.Steps, e.DroppedSteps = appendBounded(e.Steps, s, maxSteps, e.DroppedSteps)
}

// recordReading appends a reading, of which at most maxReadings are kept. To save space, it removes
// the fields that are the same in every reading, and stores the parts separately.
func (e *DeviceEvidence) recordReading(r Reading) {
	if r.Identity != "" {
		e.Identity = clipText(r.Identity, maxText)
	}
	e.recordParts(r)
	r.Device = ""
	r.Identity = ""
	r.OffEvidence = ""
	r.Parts = nil
	r.Raw = clipText(r.Raw, maxRaw)
	if len(e.Readings) > 0 {
		r.BootTime = time.Time{} // The evidence keeps it once.
	}
	e.Readings, e.DroppedReadings = appendBounded(e.Readings, r, maxReadings, e.DroppedReadings)
}

// recordParts appends the state of each outlet in a reading to that outlet's evidence, for at most
// MaxParts outlets.
func (e *DeviceEvidence) recordParts(r Reading) {
	for i, p := range r.Parts[:min(len(r.Parts), MaxParts)] {
		if i == len(e.Parts) {
			e.Parts = append(e.Parts, PartEvidence{Part: clipText(p.Name, maxPartText)})
		}
		one := Reading{State: normalizeState(p.State), Raw: clipText(p.Raw, maxPartText), At: r.At}
		e.Parts[i].Readings, _ = appendBounded(e.Parts[i].Readings, one, maxPartReadings, 0)
	}
}

// normalizeState returns PowerUnknown for any value that is not a defined state, so that a bug in a
// driver cannot put arbitrary text into the evidence.
func normalizeState(s PowerState) PowerState {
	switch s {
	case PowerOn, PowerOff, PowerTransition:
		return s
	default:
		return PowerUnknown
	}
}

// appendBounded appends v to a list of at most limit elements. If the list is full, it drops the
// oldest element after the first third, because the beginning and the end both matter. It returns
// the list and the updated count of dropped elements.
func appendBounded[T any](list []T, v T, limit, dropped int) ([]T, int) {
	if len(list) < limit {
		return append(list, v), dropped
	}
	head := limit / 3
	copy(list[head:], list[head+1:])
	list[limit-1] = v
	return list, dropped + 1
}

// clipText makes text from a device safe to store. It returns valid UTF-8 on one line, shortened
// with an ellipsis so that its JSON encoding, without the quotes, has at most limit bytes.
func clipText(s string, limit int) string {
	isControl := func(r rune) bool { return r < ' ' || r == 0x7f }
	s = strings.ToValidUTF8(s, "?")
	s = strings.Join(strings.FieldsFunc(s, isControl), " ")
	size := 0 // size is the number of bytes in JSON so far.
	end := 0  // end is the length of the longest prefix that leaves space for the ellipsis.
	for i, r := range s {
		if size <= limit-len("…") {
			end = i
		}
		switch r {
		case '<', '>', '&', '\u2028', '\u2029': // JSON encoding escapes these, for example as \u003c.
			size += 6
		case '"', '\\':
			size += 2
		default:
			size += utf8.RuneLen(r)
		}
		if size > limit {
			return s[:end] + "…"
		}
	}
	return s
}
