package audit

import (
	"slices"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/kv"
	"github.com/quorate/quorate/witness/message"
)

// Trail is the replicated state of the audit log. It records up to which event each witness has
// archived and signed the log, and up to which event each syslog collector has received it.
type Trail struct {
	*entry.Log

	signers           kv.Map[string, *Signer]          // The key is the witness name.
	collectorProgress kv.Map[string, *ForwardProgress] // The key is the collector name.
}

// Tx applies one Raft log entry to the [Trail].
type Tx struct {
	*entry.Tx
	State *Trail
}

// Commands lists the handlers of the Raft commands that change the [Trail].
var Commands = []entry.Handler[Tx]{
	entry.NewHandler(Tx.applySetSigningKey),
	entry.NewHandler(Tx.applyCheckpoint),
	entry.NewHandler(Tx.applyNote),
	entry.NewHandler(Tx.applyForwardProgress),
}

// applyNote validates a witness's note about the audit log, and emits it as an event.
func (tx Tx) applyNote(note Note) {
	severity, isKnownKind := noteSeverities[note.Kind]
	hasValidText := note.Text != "" && len(note.Text) <= textutil.MaxNoteBytes
	if !isKnownKind || !hasValidText || len(note.Witness) > textutil.MaxNameBytes {
		tx.Err = entry.Errorf(entry.CodeInvalid,
			"internal error: an audit event was not recorded, because its type or length is invalid. "+
				"Report this as a bug")
		return
	}
	tx.Emit(entry.Event{Kind: note.Kind, Severity: severity, Message: message.New("audit.note", "text", note.Text)})
}

// Restore retires the signing keys of the lost witnesses when the witness cluster is restored. If
// lost is nil, it retires the keys of all witnesses.
func (tx Tx) Restore(lost []string) {
	for name, signer := range tx.State.signers.All() {
		isLost := lost == nil || slices.Contains(lost, name)
		if signer.ActiveKey() == nil || !isLost {
			continue
		}
		next := *signer
		next.Keys = slices.Clone(signer.Keys)
		next.Keys[len(next.Keys)-1].UntilIndex = tx.Entry.Index
		tx.State.signers = tx.State.signers.Set(name, &next)
	}
}

// Load fills the trail with the signers and the collector progress from a snapshot. It loads both
// lists even if one is invalid, and returns the first error.
func (s *Trail) Load(signers []*Signer, forwards []*ForwardProgress) error {
	signersErr := entry.LoadMap(&s.signers, "signer", signers, func(signer *Signer) string { return signer.Witness })
	collectorName := func(progress *ForwardProgress) string { return progress.Collector }
	collectorsErr := entry.LoadMap(&s.collectorProgress, "collector", forwards, collectorName)
	if signersErr != nil {
		return signersErr
	}
	return collectorsErr
}

// WarnLaggingArchives emits an alert for each signing witness whose archive is at least half of
// entry.MaxUnarchivedEvents behind. At the full limit, the state drops events that the witness has
// not archived. The alert is not repeated until the witness has signed another checkpoint.
func (tx Tx) WarnLaggingArchives() {
	if tx.State.LastEventSeq() < entry.MaxUnarchivedEvents/2 {
		return
	}
	for name, signer := range tx.State.signers.All() {
		lag := tx.State.LastEventSeq() - signer.archivedSeq()
		if signer.LagNotified || signer.ActiveKey() == nil || lag < entry.MaxUnarchivedEvents/2 {
			continue
		}
		next := *signer
		next.LagNotified = true
		tx.State.signers = tx.State.signers.Set(name, &next)
		tx.Emit(entry.Event{
			Kind: NoteGap, Severity: entry.SeverityAlert,
			Message: message.New("audit.archive-behind",
				"witness", name, "behind", lag, "kept", entry.MaxUnarchivedEvents),
		})
	}
}
