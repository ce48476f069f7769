package membership

import (
	"cmp"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
)

// ApplianceSettingsChange is the command that records a step of a settings change on a witness
// appliance. Like an [ApplianceUpdate], it may appear in the Raft log twice.
type ApplianceSettingsChange struct {
	Node   string `json:"node"`
	Step   string `json:"step"`   // Step is a key of settingsSteps.
	Change string `json:"change"` // Change describes what has changed.
	By     string `json:"by,omitempty"`
	Reason string `json:"reason,omitempty"` // Reason explains why the change was reverted.
	// RiskDuration is how long a change on trial can disconnect the witness. Only one witness at a
	// time may try such a change.
	RiskDuration time.Duration `json:"risk,omitempty"`
}

// RiskyChange is a settings change on trial that may disconnect a witness until the cluster time
// Until.
type RiskyChange struct {
	Node   string     `json:"node"`
	Change string     `json:"change"`
	Until  entry.Time `json:"until"`
}

// CommandName returns the name of the command in the Raft log.
func (ApplianceSettingsChange) CommandName() string { return "machine-settings" }

var _ entry.Attributable = ApplianceSettingsChange{}

// Requester returns the author and a description of the command, for the audit log.
func (c ApplianceSettingsChange) Requester() (by string, what message.Message) {
	return c.By, message.New("command.settings", "witness", c.Node)
}

// settingsSteps gives the severity and the message of the event for each step of a settings change.
// A change is first applied on trial ("tried"), and is then either confirmed ("kept") or reverted
// ("returned"). "found" reports settings that were written directly to the appliance's disk.
var settingsSteps = map[string]struct {
	level string
	text  message.Message
}{
	"tried":    {entry.SeverityInfo, message.New("witness.settings-tried")},
	"kept":     {entry.SeverityInfo, message.New("witness.settings-kept")},
	"returned": {entry.SeverityWarn, message.New("witness.settings-reverted")},
	"found":    {entry.SeverityWarn, message.New("witness.settings-found")},
}

// applySettingsChange emits the event for a step of a settings change, and tracks the risky change
// that is on trial. It refuses a risky change while another witness is trying one, because two
// disconnected witnesses could cause a loss of quorum. A trial blocks others for at most an hour,
// and ends when the same witness reports the same change without a risk.
func (tx Tx) applySettingsChange(c ApplianceSettingsChange) {
	step, ok := settingsSteps[c.Step]
	if !ok || c.Node == "" {
		tx.Err = entry.Errorf(entry.CodeInvalid,
			"internal error: the record of a settings change is invalid. Please report this bug")
		return
	}
	truncate := func(s string) string { return textutil.Truncate(s, textutil.MaxNoteBytes) }
	trial := tx.State.RiskyChange
	isOtherTrialActive := trial != nil && trial.Node != c.Node && tx.State.Now < trial.Until
	switch {
	case c.RiskDuration > 0 && isOtherTrialActive:
		tx.Err = entry.Refusedf("settings.spare", "witness %s has a settings change that is not confirmed yet. The "+
			"change is: %s. A second change could disconnect two witnesses at once and cause a loss of quorum. Wait "+
			"until the change on %[1]s is confirmed or reverted", trial.Node, trial.Change)
		return
	case c.RiskDuration > 0:
		tx.State.RiskyChange = &RiskyChange{
			Node:   textutil.TruncateName(c.Node),
			Change: truncate(c.Change),
			Until:  tx.State.Now.Add(min(c.RiskDuration, time.Hour)),
		}
	case trial != nil && trial.Node == c.Node && trial.Change == truncate(c.Change):
		tx.State.RiskyChange = nil
	}
	text := message.New("witness.settings",
		"witness", textutil.TruncateName(c.Node), "step", step.text, "change", truncate(c.Change),
		"reason", truncate(c.Reason))
	tx.Emit(entry.Event{Kind: "settings", Severity: step.level, Message: text})
}

// ApplianceUpdate is the command that records a step of a software update on a witness appliance.
// The witness proposes it until it is committed, so after an interruption it may appear in the Raft
// log twice.
type ApplianceUpdate struct {
	Node            string `json:"node"`
	Step            string `json:"step"` // Step is one of the Version constants.
	Version         string `json:"version,omitempty"`
	PreviousVersion string `json:"before,omitempty"` // PreviousVersion was running when the update arrived.
	By              string `json:"by,omitempty"`     // By is the user who supplied the update.
	KeyID           string `json:"key,omitempty"`    // KeyID identifies the key that signed the update.
	Reason          string `json:"reason,omitempty"` // Reason explains why the update was rejected.
}

// CommandName returns the name of the command in the Raft log.
func (ApplianceUpdate) CommandName() string { return "machine-version" }

// These are the values of ApplianceUpdate.Step.
const (
	VersionInstalled  = "installed" // The new version is starting on trial.
	VersionConfirmed  = "kept"      // The witness is healthy with the new version.
	VersionRolledBack = "returned"  // The trial failed, and the previous version runs again.
	VersionLost       = "lost"      // Power was lost before the new version was on the disk.
	VersionRejected   = "refused"
	VersionFound      = "found" // The version was installed without a known update.
)

// versionSteps gives the severity and the message of the event for each step of an update.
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

// Requester returns the author and a description of the command, for the audit log.
func (c ApplianceUpdate) Requester() (by string, what message.Message) {
	return c.By, message.New("command.upgrade", "version", c.Version, "witness", c.Node)
}

// applyApplianceUpdate emits the event for a step of an update, and changes nothing else. It
// truncates the reported texts, and shows missing names as "?".
func (tx Tx) applyApplianceUpdate(c ApplianceUpdate) {
	step, ok := versionSteps[c.Step]
	if !ok || c.Node == "" {
		tx.Err = entry.Errorf(entry.CodeInvalid,
			"internal error: the record of an upgrade is invalid. Please report this bug")
		return
	}
	for _, s := range []*string{&c.Node, &c.Version, &c.PreviousVersion, &c.KeyID} {
		*s = cmp.Or(textutil.TruncateName(*s), "?")
	}
	c.Reason = textutil.Truncate(c.Reason, textutil.MaxNoteBytes)
	tx.Emit(entry.Event{Kind: "version", Severity: step.level, Message: step.text(&c)})
}
