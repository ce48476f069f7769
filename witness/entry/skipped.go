package entry

import (
	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/message"
)

// Skipped takes the place of an entry that crashed every witness. It is never proposed: the
// witnesses substitute it when they read the log, after an operator has asked all of them to.
type Skipped struct {
	Kind   string `json:"kind"`   // The name of the original command.
	SHA256 string `json:"sha256"` // The hash of the original entry.
}

// CommandName implements [Command].
func (Skipped) CommandName() string { return "skipped" }

// applySkipped only records an alert, so that the skipped entry leaves a trace in the audit log.
func (tx *Tx) applySkipped(c Skipped) {
	tx.Emit(Event{
		Kind: "entry-skipped", Severity: SeverityAlert,
		Message: message.New("log.entry-skipped",
			"index", tx.Entry.Index, "command", textutil.TruncateName(c.Kind),
			"sha256", textutil.Truncate(c.SHA256, 64)),
	})
}
