package snmppdu

import (
	"encoding/json"
	"os"
	"time"

	"github.com/quorate/quorate/internal/atomicfile"
)

// Fault is a way in which the PDU misbehaves.
type Fault string

// The faults. Those that name an outlet concern Settings.FaultyOutlet only.
const (
	SlowSet                 Fault = "slow-set"    // carries a Set out at once and answers it after Settings.SlowSetDelay
	IgnoreSet               Fault = "lie"         // answers a Set and does nothing
	IgnoreSetOnFaultyOutlet Fault = "lie-bad"     // the same for one outlet
	StuckPending            Fault = "pending"     // takes a Set and stays on the way for ever
	OutletNotWritable       Fault = "locked-bad"  // refuses to switch one outlet: not-writable
	OutletReportsLocked     Fault = "locked-word" // takes a Set for one outlet and shows the word for locked ever after
	Busy                    Fault = "busy"        // refuses every Set for now: inconsistentValue
	ReportsPending          Fault = "waiting"     // outlets show a pending command for ever, although they switch
	UnknownStatus           Fault = "odd-word"    // after a Set the status is a number that the MIB does not have
	OutletDisappears        Fault = "vanish"      // after a Set one outlet is no longer in the table
	RelaysWelded            Fault = "welded"      // relays do not open: the PDU says off, and the outlets are on
)

// Settings are what a test changes while the PDU runs.
type Settings struct {
	SwitchDelay  time.Duration `json:"delay"` // of a switch
	SlowSetDelay time.Duration `json:"slow"`
	FaultyOutlet string        `json:"bad"` // an outlet
	Faults       []Fault       `json:"faults"`
}

// Outlet is what one outlet really does.
type Outlet struct {
	On           bool      `json:"on"`
	ReportsOff   bool      `json:"off,omitempty"` // it is said to be off, although it is on
	WantOn       bool      `json:"want"`
	SwitchAt     time.Time `json:"due"`            // when Want comes true; zero: it has
	RebootEndsAt time.Time `json:"back"`           // when somebody's reboot switches it on again, whatever is ordered meanwhile; zero: none runs
	Mark         int       `json:"mark,omitempty"` // see Profile.TwoPhaseCommands
}

// SetRequest is one write, as it arrived.
type SetRequest struct {
	OID             string    `json:"oid"`
	Outlet          string    `json:"outlet"`
	Value           string    `json:"value"`
	At              time.Time `json:"at"`
	Refused         bool      `json:"refused,omitempty"`
	ForbiddenReason string    `json:"wrong,omitempty"` // why no driver may ever send it; empty: it may
}

// State is all that the PDU knows. Behind snmpd it is in a file, so that it outlives a restart and can be read without SNMP.
type State struct {
	Outlets map[string]*Outlet `json:"outlets"`
	Sets    []SetRequest       `json:"sets"`
}

// settle lets what is due happen.
func (s *State) settle(now time.Time, welded bool) {
	for _, o := range s.Outlets {
		if !o.SwitchAt.IsZero() && !now.Before(o.SwitchAt) {
			o.SwitchAt, o.ReportsOff = time.Time{}, !o.WantOn && welded
			o.On = o.WantOn || welded
		}
		if !o.RebootEndsAt.IsZero() && !now.Before(o.RebootEndsAt) {
			o.On, o.ReportsOff, o.RebootEndsAt = true, false, time.Time{}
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

// writeJSON replaces a file as a whole: a reader sees the old or the new one.
func writeJSON(path string, from any) error {
	data, err := json.Marshal(from)
	if err != nil {
		return err
	}
	return atomicfile.Write(path, data, 0o600)
}
