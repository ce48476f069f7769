package member

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/entry"
)

// MachineSettings records what became of a change of settings on a witness that is an
// appliance. Like a [MachineVersion] it may be in the log twice.
type MachineSettings struct {
	Node   string `json:"node"`
	Step   string `json:"step"`   // one of the table settingsSteps
	Change string `json:"change"` // what is different, in words
	By     string `json:"by,omitempty"`
	Reason string `json:"reason,omitempty"` // why it was undone
	// Risk is for how long a change that is tried can cut the witness off. Only one at a time may.
	Risk entry.Time `json:"risk,omitempty"`
}

// RiskyChange is settings on trial with which a witness may be away, until a time of the cluster clock.
type RiskyChange struct {
	Node   string     `json:"node"`
	Change string     `json:"change"`
	Until  entry.Time `json:"until"`
}

func (MachineSettings) CommandName() string { return "machine-settings" }

var _ entry.Attributable = MachineSettings{}

func (c MachineSettings) Requester() (by, what string) { return c.By, "settings of witness " + c.Node }

var settingsSteps = map[string]struct{ level, text string }{
	"tried":    {entry.LevelInfo, "tries other settings"},
	"kept":     {entry.LevelInfo, "is well with its new settings, and keeps them"},
	"returned": {entry.LevelWarn, "has its settings as before, and does not keep these"},
	"found":    {entry.LevelWarn, "has taken settings that somebody has written to its disk"},
}

func (tx Tx) machineSettings(c MachineSettings) {
	step, ok := settingsSteps[c.Step]
	if !ok || c.Node == "" {
		tx.Err = entry.Errorf(entry.CodeInvalid, "that is no news about the settings of a witness")
		return
	}
	cut := func(s string) string { return strings.ToValidUTF8(s[:min(len(s), textutil.MaxNote)], "") }
	switch r := tx.State.Risky; {
	case c.Risk > 0 && r != nil && r.Node != c.Node && tx.State.Now < r.Until:
		tx.Err = entry.Refusedf("settings.spare", "witness %s tries %s, and two cannot be spared: wait until that is kept or undone", r.Node, r.Change)
		return
	case c.Risk > 0:
		tx.State.Risky = &RiskyChange{textutil.Short(c.Node), cut(c.Change), tx.State.Now + min(c.Risk, time.Hour)}
	case r != nil && r.Node == c.Node && r.Change == cut(c.Change):
		tx.State.Risky = nil
	}
	text := "witness " + textutil.Short(c.Node) + " " + step.text + ": " + cmp.Or(cut(c.Change), "?")
	if c.Reason != "" {
		text += " (" + cut(c.Reason) + ")"
	}
	tx.Event(entry.Event{Kind: "settings", Level: step.level, Text: text})
}

// MachineVersion records what became of a version on a witness that is a whole machine.
// The witness proposes it until it is in the log, so that a break may leave it there
// twice.
type MachineVersion struct {
	Node    string `json:"node"`
	Step    string `json:"step"` // one of the table versionSteps
	Version string `json:"version,omitempty"`
	Before  string `json:"before,omitempty"` // that ran when it came
	By      string `json:"by,omitempty"`     // who brought it
	Key     string `json:"key,omitempty"`    // id of the key that signed it
	Reason  string `json:"reason,omitempty"` // why it was refused
}

func (MachineVersion) CommandName() string { return "machine-version" }

// What becomes of a version.
const (
	VersionInstalled = "installed" // it starts now, on trial
	VersionKept      = "kept"      // the witness is well with it
	VersionReturned  = "returned"  // it was not, and the machine has gone back
	VersionLost      = "lost"      // the power was cut before it was on the disk
	VersionRefused   = "refused"
	VersionFound     = "found" // it came in no way that we know
)

var versionSteps = map[string]struct {
	level string
	text  func(c *MachineVersion) string
}{
	VersionInstalled: {entry.LevelInfo, func(c *MachineVersion) string {
		return fmt.Sprintf("version %s is installed on witness %s, which starts it now; it is signed with key %s, and %s ran before", c.Version, c.Node, c.Key, c.Before)
	}},
	VersionKept: {entry.LevelInfo, func(c *MachineVersion) string {
		return fmt.Sprintf("witness %s is well with version %s, and keeps it; %s ran before", c.Node, c.Version, c.Before)
	}},
	VersionReturned: {entry.LevelWarn, func(c *MachineVersion) string {
		return fmt.Sprintf("witness %s has gone back to version %s by itself: it was not well with %s, whenever that was tried", c.Node, c.Before, c.Version)
	}},
	VersionLost: {entry.LevelWarn, func(c *MachineVersion) string {
		return fmt.Sprintf("version %s did not get onto the disk of witness %s before it was switched off, so %s runs on: install it again", c.Version, c.Node, c.Before)
	}},
	VersionRefused: {entry.LevelWarn, func(c *MachineVersion) string {
		return fmt.Sprintf("witness %s refuses a version that it was offered: %s", c.Node, c.Reason)
	}},
	VersionFound: {entry.LevelWarn, func(c *MachineVersion) string {
		return fmt.Sprintf("witness %s runs version %s, and ran %s before: nobody has installed that over the network, so somebody has written to its disk", c.Node, c.Version, c.Before)
	}},
}

var _ entry.Attributable = MachineVersion{}

func (c MachineVersion) Requester() (by, what string) {
	return c.By, "version " + c.Version + " on witness " + c.Node
}

func (tx Tx) machineVersion(c MachineVersion) {
	step, ok := versionSteps[c.Step]
	if !ok || c.Node == "" {
		tx.Err = entry.Errorf(entry.CodeInvalid, "that is no news about a version of a witness")
		return
	}
	for _, s := range []*string{&c.Node, &c.Version, &c.Before, &c.Key} {
		*s = cmp.Or(textutil.Short(*s), "?")
	}
	c.Reason = c.Reason[:min(len(c.Reason), textutil.MaxNote)]
	tx.Event(entry.Event{Kind: "version", Level: step.level, Text: step.text(&c)})
}
