package entry

import (
	"fmt"

	"github.com/quorate/quorate/internal/textutil"
)

// Skipped takes the place of an entry that crashed every witness. It is never proposed: the
// witnesses substitute it when they read the log, after an operator has asked all of them to.
type Skipped struct {
	Kind   string `json:"kind"`   // of the original command
	SHA256 string `json:"sha256"` // of the original entry
}

func (Skipped) CommandName() string { return "skipped" }

func (tx *Tx) skipped(c Skipped) {
	tx.Event(Event{Kind: "entry-skipped", Level: LevelAlert, Text: fmt.Sprintf(
		"log entry %d (%s, SHA-256 %.64s) had no effect: it crashed the witnesses, and an operator has skipped it",
		tx.Entry.Index, textutil.Short(c.Kind), c.SHA256)})
}
