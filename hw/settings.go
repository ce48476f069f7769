package hw

import (
	"fmt"
	"strings"
)

// Settings holds the settings of an appliance, under the names in docs/reference/configuration.md.
type Settings struct {
	Configured map[string]string `json:"settings" doc:"settings that an operator configured, as a map from setting name to value. If a setting has several values, they are separated by commas"`
	Discovered map[string]string `json:"found" doc:"values obtained automatically, such as by DHCP, for settings that are not configured"`
	Trial      *Trial            `json:"trial,omitempty" doc:"most recent settings change since boot, and its status. A change is on trial until it is confirmed or rolled back"`
}

// Trial is a settings change that is rolled back unless it is confirmed in time.
type Trial struct {
	ID      string  `json:"id" doc:"ID of the settings change. A client sends this ID to confirm the change, which prevents the automatic rollback"`
	State   string  `json:"state" enum:"planned,tried,kept,returned"`
	Change  string  `json:"change" doc:"changed appliance settings with their new and old values, as text"`
	By      string  `json:"by"`
	Risky   bool    `json:"risky" doc:"true if the change can disconnect the witness from the network"`
	Address string  `json:"address,omitempty" doc:"new address of the witness, if this settings change includes one"`
	Timeout float64 `json:"limit" doc:"seconds after which the change is rolled back unless it is confirmed"`
	Reason  string  `json:"reason,omitempty" doc:"why the change is not confirmed yet, or why it was rolled back"`
}

// These are the states of a Trial.
const (
	TrialPlanned    = "planned" // The change is a dry run.
	TrialPending    = "tried"
	TrialConfirmed  = "kept"
	TrialRolledBack = "returned"
)

// SettingsChange is a request to an appliance to start a [Trial] with new settings.
type SettingsChange struct {
	// Settings holds the new values by name. An empty value restores the default.
	Settings map[string]string
	By       string
	// ConfirmTimeout is the time allowed for the confirmation, in seconds.
	ConfirmTimeout float64
	DryRun         bool
}

// ProblemsFile is the file, relative to the [Root], in which the init process of an appliance lists
// its current problems. See [HardwareProblem.FormatLine] for the format.
const ProblemsFile = "run/quorate-troubles"

// FormatLine formats the problem as a line of [ProblemsFile]. The line does not include Command.
func (t HardwareProblem) FormatLine() string {
	return fmt.Sprintf("%t %q %q\n", t.Severe, t.Text, t.NextStep)
}

// Problems returns the problems in [ProblemsFile], and skips invalid lines. Only appliances have
// that file.
func (r Root) Problems() (out []HardwareProblem) {
	for line := range strings.Lines(r.readText(ProblemsFile)) {
		var t HardwareProblem
		if _, err := fmt.Sscanf(line, "%t %q %q", &t.Severe, &t.Text, &t.NextStep); err == nil {
			out = append(out, t)
		}
	}
	return out
}
