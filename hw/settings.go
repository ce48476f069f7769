package hw

import (
	"fmt"
	"strings"
)

// Settings are those of an appliance, by the names of docs/reference/configuration.md.
type Settings struct {
	Configured map[string]string `json:"settings" doc:"explicitly configured settings. Lists are separated by commas"`
	Discovered map[string]string `json:"found" doc:"values obtained automatically, such as by DHCP, for settings that are not configured"`
	Trial      *Trial            `json:"trial,omitempty" doc:"most recent settings change since boot"`
}

// Trial is a change of settings, which is undone unless it is confirmed in time.
type Trial struct {
	ID      string  `json:"id" doc:"ID used to confirm the change"`
	State   string  `json:"state" enum:"planned,tried,kept,returned"`
	Change  string  `json:"change" doc:"description of the change"`
	By      string  `json:"by"`
	Risky   bool    `json:"risky" doc:"true if the change can disconnect the witness from the network"`
	Address string  `json:"address,omitempty" doc:"new address of the witness, if the address changes"`
	Timeout float64 `json:"limit" doc:"seconds after which the change is rolled back unless it is confirmed"`
	Reason  string  `json:"reason,omitempty" doc:"why the change is not confirmed yet, or why it was rolled back"`
}

// The states of a Trial.
const (
	TrialPlanned    = "planned" // a dry run
	TrialPending    = "tried"
	TrialConfirmed  = "kept"
	TrialRolledBack = "returned"
)

// SettingsChange asks an appliance to try settings.
type SettingsChange struct {
	Named  map[string]string // "" brings a default back
	By     string
	Limit  float64 // seconds
	DryRun bool
}

// ProblemsFile has what the first process of an appliance knows to be wrong now: see [Trouble.FormatLine].
const ProblemsFile = "run/quorate-troubles"

// FormatLine is a trouble in ProblemsFile.
func (t HardwareProblem) FormatLine() string {
	return fmt.Sprintf("%t %q %q\n", t.Severe, t.Text, t.NextStep)
}

// Problems reads ProblemsFile; other machines have none.
func (r Root) Problems() (out []HardwareProblem) {
	for line := range strings.Lines(r.text(ProblemsFile)) {
		var t HardwareProblem
		if _, err := fmt.Sscanf(line, "%t %q %q", &t.Severe, &t.Text, &t.NextStep); err == nil {
			out = append(out, t)
		}
	}
	return out
}
