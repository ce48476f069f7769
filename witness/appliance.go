package witness

import (
	"cmp"
	"strings"
	"time"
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
	Risk Time `json:"risk,omitempty"`
}

// RiskyChange is settings on trial with which a witness may be away, until a time of the cluster clock.
type RiskyChange struct {
	Node   string `json:"node"`
	Change string `json:"change"`
	Until  Time   `json:"until"`
}

func (MachineSettings) kind() string { return "machine-settings" }

var _ petition = MachineSettings{}

func (c MachineSettings) asked() (by, what string) { return c.By, "settings of witness " + c.Node }

var settingsSteps = map[string]struct{ level, text string }{
	"tried":    {LevelInfo, "tries other settings"},
	"kept":     {LevelInfo, "is well with its new settings, and keeps them"},
	"returned": {LevelWarn, "has its settings as before, and does not keep these"},
	"found":    {LevelWarn, "has taken settings that somebody has written to its disk"},
}

func (a *applier) machineSettings(c MachineSettings) {
	step, ok := settingsSteps[c.Step]
	if !ok || c.Node == "" {
		a.res.Err = errorf(CodeInvalid, "that is no news about the settings of a witness")
		return
	}
	cut := func(s string) string { return strings.ToValidUTF8(s[:min(len(s), maxNote)], "") }
	switch r := a.s.Risky; {
	case c.Risk > 0 && r != nil && r.Node != c.Node && a.s.Now < r.Until:
		a.res.Err = refusedf("settings.spare", "witness %s tries %s, and two cannot be spared: wait until that is kept or undone", r.Node, r.Change)
		return
	case c.Risk > 0:
		a.s.Risky = &RiskyChange{short(c.Node), cut(c.Change), a.s.Now + min(c.Risk, time.Hour)}
	case r != nil && r.Node == c.Node && r.Change == cut(c.Change):
		a.s.Risky = nil
	}
	text := "witness " + short(c.Node) + " " + step.text + ": " + cmp.Or(cut(c.Change), "?")
	if c.Reason != "" {
		text += " (" + cut(c.Reason) + ")"
	}
	a.event(Event{Kind: "settings", Level: step.level, Text: text})
}
