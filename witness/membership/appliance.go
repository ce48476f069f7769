package membership

import (
	"cmp"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
)

// ApplianceSettingsChange records what became of a change of settings on a witness that is an
// appliance. Like a [ApplianceUpdate] it may be in the log twice.
type ApplianceSettingsChange struct {
	Node   string `json:"node"`
	Step   string `json:"step"`   // one of the table settingsSteps
	Change string `json:"change"` // what is different, in words
	By     string `json:"by,omitempty"`
	Reason string `json:"reason,omitempty"` // why it was undone
	// RiskDuration is for how long a change that is tried can cut the witness off. Only one at a time may.
	RiskDuration time.Duration `json:"risk,omitempty"`
}

// RiskyChange is settings on trial with which a witness may be away, until a time of the cluster clock.
type RiskyChange struct {
	Node   string     `json:"node"`
	Change string     `json:"change"`
	Until  entry.Time `json:"until"`
}

func (ApplianceSettingsChange) CommandName() string { return "machine-settings" }

var _ entry.Attributable = ApplianceSettingsChange{}

func (c ApplianceSettingsChange) Requester() (by string, what message.Message) {
	return c.By, message.New("command.settings", "witness", c.Node)
}

var settingsSteps = map[string]struct {
	level string
	text  message.Message
}{
	"tried":    {entry.SeverityInfo, message.New("witness.settings-tried")},
	"kept":     {entry.SeverityInfo, message.New("witness.settings-kept")},
	"returned": {entry.SeverityWarn, message.New("witness.settings-reverted")},
	"found":    {entry.SeverityWarn, message.New("witness.settings-found")},
}

func (tx Tx) machineSettings(c ApplianceSettingsChange) {
	step, ok := settingsSteps[c.Step]
	if !ok || c.Node == "" {
		tx.Err = entry.Errorf(entry.CodeInvalid, "an appliance sent an invalid report about a settings change (no witness name, or an unknown step)")
		return
	}
	cut := func(s string) string { return textutil.Truncate(s, textutil.MaxNoteBytes) }
	switch r := tx.State.RiskyChange; {
	case c.RiskDuration > 0 && r != nil && r.Node != c.Node && tx.State.Now < r.Until:
		tx.Err = entry.Refusedf("settings.spare", "witness %s is already testing a risky settings change (%s). "+
			"Such a change can disconnect a witness, so only one witness at a time may do this. "+
			"Wait until that change is confirmed or reverted", r.Node, r.Change)
		return
	case c.RiskDuration > 0:
		tx.State.RiskyChange = &RiskyChange{textutil.TruncateName(c.Node), cut(c.Change), tx.State.Now.Add(min(c.RiskDuration, time.Hour))}
	case r != nil && r.Node == c.Node && r.Change == cut(c.Change):
		tx.State.RiskyChange = nil
	}
	text := message.New("witness.settings",
		"witness", textutil.TruncateName(c.Node), "step", step.text, "change", cut(c.Change),
		"reason", cut(c.Reason))
	tx.Emit(entry.Event{Kind: "settings", Severity: step.level, Message: text})
}

// ApplianceUpdate records what became of a version on a witness that is a whole machine.
// The witness proposes it until it is in the log, so that a break may leave it there
// twice.
type ApplianceUpdate struct {
	Node            string `json:"node"`
	Step            string `json:"step"` // one of the table versionSteps
	Version         string `json:"version,omitempty"`
	PreviousVersion string `json:"before,omitempty"` // that ran when it came
	By              string `json:"by,omitempty"`     // who brought it
	KeyID           string `json:"key,omitempty"`    // id of the key that signed it
	Reason          string `json:"reason,omitempty"` // why it was refused
}

func (ApplianceUpdate) CommandName() string { return "machine-version" }

// What becomes of a version.
const (
	VersionInstalled  = "installed" // it starts now, on trial
	VersionConfirmed  = "kept"      // the witness is well with it
	VersionRolledBack = "returned"  // it was not, and the machine has gone back
	VersionLost       = "lost"      // the power was cut before it was on the disk
	VersionRejected   = "refused"
	VersionFound      = "found" // it came in no way that we know
)

var versionSteps = map[string]struct {
	level string
	text  func(c *ApplianceUpdate) message.Message
}{
	VersionInstalled: {entry.SeverityInfo, func(c *ApplianceUpdate) message.Message {
		return message.New("witness.version-installed",
			"version", c.Version, "witness", c.Node, "key", c.KeyID, "previous", c.PreviousVersion)
	}},
	VersionConfirmed: {entry.SeverityInfo, func(c *ApplianceUpdate) message.Message {
		return message.New("witness.version-kept",
			"witness", c.Node, "version", c.Version, "previous", c.PreviousVersion)
	}},
	VersionRolledBack: {entry.SeverityWarn, func(c *ApplianceUpdate) message.Message {
		return message.New("witness.version-reverted",
			"witness", c.Node, "previous", c.PreviousVersion, "version", c.Version)
	}},
	VersionLost: {entry.SeverityWarn, func(c *ApplianceUpdate) message.Message {
		return message.New("witness.version-lost",
			"version", c.Version, "witness", c.Node, "previous", c.PreviousVersion)
	}},
	VersionRejected: {entry.SeverityWarn, func(c *ApplianceUpdate) message.Message {
		return message.New("witness.version-refused", "witness", c.Node, "reason", c.Reason)
	}},
	VersionFound: {entry.SeverityWarn, func(c *ApplianceUpdate) message.Message {
		return message.New("witness.version-found",
			"witness", c.Node, "version", c.Version, "previous", c.PreviousVersion)
	}},
}

var _ entry.Attributable = ApplianceUpdate{}

func (c ApplianceUpdate) Requester() (by string, what message.Message) {
	return c.By, message.New("command.upgrade", "version", c.Version, "witness", c.Node)
}

func (tx Tx) machineVersion(c ApplianceUpdate) {
	step, ok := versionSteps[c.Step]
	if !ok || c.Node == "" {
		tx.Err = entry.Errorf(entry.CodeInvalid, "an appliance sent an invalid report about an upgrade (no witness name, or an unknown step)")
		return
	}
	for _, s := range []*string{&c.Node, &c.Version, &c.PreviousVersion, &c.KeyID} {
		*s = cmp.Or(textutil.TruncateName(*s), "?")
	}
	c.Reason = textutil.Truncate(c.Reason, textutil.MaxNoteBytes)
	tx.Emit(entry.Event{Kind: "version", Severity: step.level, Message: step.text(&c)})
}
