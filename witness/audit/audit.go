package audit

import (
	"cmp"
	"slices"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/kv"
	"github.com/quorate/quorate/witness/message"
)

// Trail is how far the events have come outside the state: into the archives, under a signature, to the collectors.
type Trail struct {
	*entry.Log

	signers  kv.Map[string, *Signer]          // by witness
	forwards kv.Map[string, *ForwardProgress] // by collector
}

// Tx is an entry about the trail.
type Tx struct {
	*entry.Tx
	State *Trail
}

// Commands are those about the trail.
var Commands = []entry.Handler[Tx]{
	entry.NewHandler(Tx.signKey),
	entry.NewHandler(Tx.auditCheckpoint),
	entry.NewHandler(Tx.auditNote),
	entry.NewHandler(Tx.forwarded),
}

func (tx Tx) auditNote(c Note) {
	level, ok := auditNotes[c.Kind]
	if !ok || c.Text == "" || len(c.Text) > textutil.MaxNoteBytes || len(c.Node) > textutil.MaxNameBytes {
		tx.Err = entry.Errorf(entry.CodeInvalid, "a witness sent an invalid note for the audit log (unknown kind or invalid length)")
		return
	}
	tx.Emit(entry.Event{Kind: c.Kind, Severity: level, Message: message.New("audit.note", "text", c.Text)})
}

// Restore retires the keys of the witnesses that are lost; if that is nil, of all.
func (tx Tx) Restore(lost []string) {
	for name, g := range tx.State.signers.All() {
		if g.ActiveKey() == nil || lost != nil && !slices.Contains(lost, name) {
			continue
		}
		next := *g
		next.Keys = slices.Clone(g.Keys)
		next.Keys[len(next.Keys)-1].UntilIndex = tx.Entry.Index
		tx.State.signers = tx.State.signers.Set(name, &next)
	}
}

// Load takes the signers and collectors of a snapshot.
func (s *Trail) Load(signers []*Signer, forwards []*ForwardProgress) error {
	return cmp.Or(
		entry.LoadMap(&s.signers, "signer", signers, func(g *Signer) string { return g.Node }),
		entry.LoadMap(&s.forwards, "collector", forwards, func(f *ForwardProgress) string { return f.Collector }),
	)
}

// WarnLaggingArchives tells once of each witness for whose archive half of what can be kept
// is kept.
func (tx Tx) WarnLaggingArchives() {
	if tx.State.LastEventSeq() < entry.MaxUnarchivedEvents/2 {
		return
	}
	for name, g := range tx.State.signers.All() {
		if g.LagNotified || g.ActiveKey() == nil || tx.State.LastEventSeq()-g.seq() < entry.MaxUnarchivedEvents/2 {
			continue
		}
		next := *g
		next.LagNotified = true
		tx.State.signers = tx.State.signers.Set(name, &next)
		tx.Emit(entry.Event{
			Kind: NoteGap, Severity: entry.SeverityAlert,
			Message: message.New("audit.archive-behind",
				"witness", name, "behind", tx.State.LastEventSeq()-g.seq(), "kept", entry.MaxUnarchivedEvents),
		})
	}
}
