package hw

import (
	"fmt"
	"strings"
)

// Settings are those of an appliance, by the names of docs/appliance.md.
type Settings struct {
	Named map[string]string `json:"settings" doc:"what its owner has named; lists have commas"`
	Found map[string]string `json:"found" doc:"what it has from the network for the others"`
	Trial *Trial            `json:"trial,omitempty" doc:"the last change since the machine started"`
}

// Trial is a change of settings, which is undone unless it is confirmed in time.
type Trial struct {
	ID      string  `json:"id" doc:"with which it is confirmed"`
	State   string  `json:"state" enum:"planned,tried,kept,returned"`
	Change  string  `json:"change" doc:"in words"`
	By      string  `json:"by"`
	Risky   bool    `json:"risky" doc:"it can cut the witness off"`
	Address string  `json:"address,omitempty" doc:"the new one of the witness, if it moves"`
	Limit   float64 `json:"limit" doc:"seconds from its beginning until it is undone"`
	Reason  string  `json:"reason,omitempty" doc:"why it is not, or was not, kept"`
}

// The states of a Trial.
const (
	TrialPlanned  = "planned" // a dry run
	TrialTried    = "tried"
	TrialKept     = "kept"
	TrialReturned = "returned"
)

// Change asks an appliance to try settings.
type Change struct {
	Named  map[string]string // "" brings a default back
	By     string
	Limit  float64 // seconds
	DryRun bool
}

// TroublesFile has what the first process of an appliance knows to be wrong now: see [Trouble.Line].
const TroublesFile = "run/quorate-troubles"

// Line is a trouble in TroublesFile.
func (t Trouble) Line() string { return fmt.Sprintf("%t %q %q\n", t.Grave, t.Text, t.Do) }

// Troubles reads TroublesFile; other machines have none.
func (r Root) Troubles() (out []Trouble) {
	for line := range strings.Lines(r.text(TroublesFile)) {
		var t Trouble
		if _, err := fmt.Sscanf(line, "%t %q %q", &t.Grave, &t.Text, &t.Do); err == nil {
			out = append(out, t)
		}
	}
	return out
}
