package snmppdu

import (
	"encoding/json"
	"os"
	"time"

	"github.com/quorate/quorate/internal/atomicfile"
)

// Fault is a way in which the PDU misbehaves.
type Fault string

// These are the faults of a PDU. Those that affect a single outlet apply to Settings.FaultyOutlet.
const (
	// SlowSet executes a Set at once, but responds only after Settings.SlowSetDelay.
	SlowSet   Fault = "slow-set"
	IgnoreSet Fault = "lie" // IgnoreSet acknowledges a Set, but does not execute it.
	// IgnoreSetOnFaultyOutlet is like IgnoreSet, but for a single outlet.
	IgnoreSetOnFaultyOutlet Fault = "lie-bad"
	StuckPending            Fault = "pending" // StuckPending accepts a Set, but leaves the switch pending.
	// OutletNotWritable refuses to switch a single outlet, with the error not-writable.
	OutletNotWritable Fault = "locked-bad"
	// OutletReportsLocked accepts a Set for a single outlet, and from then on reports the outlet as
	// locked.
	OutletReportsLocked Fault = "locked-word"
	// Busy refuses every Set with the temporary error inconsistentValue.
	Busy Fault = "busy"
	// ReportsPending makes the outlets always show a pending command, although they switch.
	ReportsPending Fault = "waiting"
	// UnknownStatus reports a status value that the MIB does not define, after any Set.
	UnknownStatus Fault = "odd-word"
	// OutletDisappears removes a single outlet from the table after any Set.
	OutletDisappears Fault = "vanish"
	// RelaysWelded keeps the relays from opening. The PDU reports off, but the outlets stay on.
	RelaysWelded Fault = "welded"
)

// Settings holds the delays and faults that a test can change while the PDU runs.
type Settings struct {
	SwitchDelay  time.Duration `json:"delay"` // SwitchDelay is the time between a command and its effect.
	SlowSetDelay time.Duration `json:"slow"`
	FaultyOutlet string        `json:"bad"` // FaultyOutlet names the outlet that single-outlet faults affect.
	Faults       []Fault       `json:"faults"`
}

// Outlet is the real state of one outlet.
type Outlet struct {
	On bool `json:"on"`
	// ReportsOff means that the PDU reports the outlet as off, although it is on.
	ReportsOff bool `json:"off,omitempty"`
	WantOn     bool `json:"want"`
	// SwitchAt is when the outlet switches to WantOn. It is zero if no switch is pending.
	SwitchAt time.Time `json:"due"`
	// RebootEndsAt is when a power cycle switches the outlet on again, regardless of the commands
	// in between. It is zero if no power cycle is in progress.
	RebootEndsAt time.Time `json:"back"`
	// Mark is the marked command. See Profile.TwoPhaseCommands.
	Mark int `json:"mark,omitempty"`
}

// SetRequest records one write that the PDU has received.
type SetRequest struct {
	OID     string    `json:"oid"`
	Outlet  string    `json:"outlet"`
	Value   string    `json:"value"`
	At      time.Time `json:"at"`
	Refused bool      `json:"refused,omitempty"`
	// ForbiddenReason explains why no driver may ever send this write. It is empty for a legitimate
	// write.
	ForbiddenReason string `json:"wrong,omitempty"`
}

// State is the complete state of a PDU. Behind snmpd, it is stored in a file, so that it survives a
// restart and can be read without SNMP.
type State struct {
	Outlets map[string]*Outlet `json:"outlets"`
	Sets    []SetRequest       `json:"sets"`
}

// applyDueChanges completes the pending switches and power cycles that are due at now. If welded is
// true, an outlet that should switch off stays on, and is only reported as off.
func (s *State) applyDueChanges(now time.Time, welded bool) {
	for _, o := range s.Outlets {
		if !o.SwitchAt.IsZero() && !now.Before(o.SwitchAt) {
			o.SwitchAt = time.Time{}
			o.ReportsOff = !o.WantOn && welded
			o.On = o.WantOn || welded
		}
		if !o.RebootEndsAt.IsZero() && !now.Before(o.RebootEndsAt) {
			o.On = true
			o.ReportsOff = false
			o.RebootEndsAt = time.Time{}
		}
	}
}

func readJSON(path string, into any) error {
	data, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	return json.Unmarshal(data, into)
}

// writeJSON atomically replaces a file, so that a reader sees either the old or the new content.
func writeJSON(path string, from any) error {
	data, err := json.Marshal(from)
	if err != nil {
		return err
	}
	return atomicfile.Write(path, data, 0o600)
}
