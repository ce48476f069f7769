package audit

import (
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"slices"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
)

type (
	// SignKey publishes the key with which a witness signs from now on, or
	// retires the one that it has. Old keys stay, so that what they signed can
	// be checked for ever.
	SignKey struct {
		Node   string `json:"node"`
		Public string `json:"public,omitempty"` // Ed25519, in base64
		Retire bool   `json:"retire,omitempty"`
		Reason string `json:"reason,omitempty"` // why it is retired
	}
	// Checkpoint is the word of a witness, signed, that the chain of events was
	// so when it had archived them up to Seq.
	Checkpoint struct {
		Node    string `json:"witness"`
		Key     string `json:"key"`     // id of the key
		Cluster string `json:"cluster"` // id of the witness cluster, 16 hexadecimal digits
		Seq     uint64 `json:"seq"`     // number of the event
		Head    string `json:"head"`    // its hash
		Index   uint64 `json:"index"`   // log index of the event
		Wall    int64  `json:"wall"`    // Unix milliseconds of the signature, for people
		Sig     string `json:"sig"`     // Ed25519 of [Checkpoint.Text], in base64
	}
	// AuditNote records what a witness found about the archives. Its kind is one
	// of the table auditNotes.
	AuditNote struct {
		Node string `json:"node"`
		Kind string `json:"kind"`
		Text string `json:"text"`
	}
	// Signer is what the witnesses know of the signatures of one of them. As long
	// as it has a key in use, events stay in the state until it has archived them,
	// up to a limit.
	Signer struct {
		Node string      `json:"node"`
		From uint64      `json:"from,omitempty"` // newest event when it began to sign
		Keys []SignerKey `json:"keys"`           // oldest first; only the newest may be in use
		Last *Checkpoint `json:"last,omitempty"`
		Told bool        `json:"told,omitempty"` // that its archive is behind
	}
	// SignerKey is one public key of a witness and the log indices between which
	// it was in use.
	SignerKey struct {
		ID     string `json:"id"`
		Public string `json:"public"`
		Since  uint64 `json:"since"`
		Until  uint64 `json:"until,omitempty"` // 0 = in use
	}
)

func (SignKey) CommandName() string    { return "sign-key" }
func (Checkpoint) CommandName() string { return "audit-checkpoint" }
func (AuditNote) CommandName() string  { return "audit-note" }

// The kinds of note on the archives.
const (
	NoteMismatch = "audit-mismatch" // a signed checkpoint contradicts an archive
	NoteGap      = "audit-gap"      // events are missing in an archive
	NoteDisk     = "audit-disk"     // an archive cannot be written
	NoteForward  = "audit-forward"  // a collector does not take events
	NoteResumed  = "audit-resumed"  // what was wrong is over
	NoteRollback = "rolled-back"    // a witness was put back to an earlier state
)

var auditNotes = map[string]string{NoteMismatch: entry.SeverityAlert, NoteGap: entry.SeverityAlert, NoteDisk: entry.SeverityAlert, NoteForward: entry.SeverityAlert, NoteResumed: entry.SeverityInfo, NoteRollback: entry.SeverityAlert}

const (
	maxSigners    = 1000 // as many as removed witnesses are remembered
	maxSignerKeys = 50
)

// KeyID returns the id of a public key: the first 16 hexadecimal digits of its
// SHA-256.
func KeyID(public ed25519.PublicKey) string {
	sum := sha256.Sum256(public)
	return hex.EncodeToString(sum[:8])
}

// ParsePublic reads an Ed25519 public key in base64.
func ParsePublic(text string) (ed25519.PublicKey, error) {
	raw, err := base64.StdEncoding.DecodeString(text)
	if err != nil || len(raw) != ed25519.PublicKeySize {
		return nil, fmt.Errorf("%.60q is not an Ed25519 public key in base64", text)
	}
	return raw, nil
}

// Text returns what the signature covers.
func (c *Checkpoint) Text() []byte {
	return fmt.Appendf(nil, "quorate checkpoint\ncluster %s\nwitness %q\nseq %d\nhead %s\nindex %d\nwall %d\n", c.Cluster, c.Node, c.Seq, c.Head, c.Index, c.Wall)
}

// SignedBy says whether the checkpoint is signed with the private half of a key.
func (c *Checkpoint) SignedBy(public ed25519.PublicKey) bool {
	sig, err := base64.StdEncoding.DecodeString(c.Sig)
	return err == nil && len(public) == ed25519.PublicKeySize && ed25519.Verify(public, c.Text(), sig)
}

// Signers returns the witnesses that have published a key to sign with.
func (s *Trail) Signers() []*Signer { return textutil.Values(s.signers.All()) }

// Signer returns what is known of the signatures of a witness, or nil.
func (s *Trail) Signer(node string) *Signer { g, _ := s.signers.Get(node); return g }

// InUse returns the key that the witness signs with now, or nil.
func (g *Signer) InUse() *SignerKey {
	if g == nil || len(g.Keys) == 0 || g.Keys[len(g.Keys)-1].Until != 0 {
		return nil
	}
	return &g.Keys[len(g.Keys)-1]
}

// seq returns up to where the witness has archived the events.
func (g *Signer) seq() uint64 {
	if g.Last == nil {
		return g.From
	}
	return max(g.From, g.Last.Seq)
}

// Archived returns up to where every witness that signs has archived the events.
func (s *Trail) Archived() uint64 {
	least := s.LastEventSeq()
	for _, g := range s.signers.All() {
		if g.InUse() != nil {
			least = min(least, g.seq())
		}
	}
	return least
}

func (tx Tx) signKey(c SignKey) {
	old := tx.State.Signer(c.Node)
	next := Signer{Node: c.Node}
	if old != nil {
		next = *old
		next.Keys = slices.Clone(old.Keys)
	}
	used := next.InUse()
	if c.Retire {
		if used == nil {
			tx.Err = entry.Errorf(entry.CodeNotFound, "witness %s has no active key for signing the audit log", textutil.Short(c.Node))
			return
		}
		used.Until = tx.Entry.Index
		tx.State.signers = tx.State.signers.Set(c.Node, &next)
		tx.Emit(entry.Event{
			Kind: "sign-key", Severity: entry.SeverityWarn,
			Message: message.New("audit.key-retired",
				"witness", c.Node, "key", used.ID, "reason", textutil.Short(c.Reason)),
		})
		tx.TrimEvents()
		return
	}
	public, err := ParsePublic(c.Public)
	switch {
	case err != nil:
		tx.Err = entry.Errorf(entry.CodeInvalid, "cannot publish the audit signing key: %v", err)
		return
	case old == nil && tx.State.signers.Len() >= maxSigners:
		tx.Err = entry.Errorf(entry.CodeInvalid,
			"cannot publish the audit signing key, because the limit of %d signing witnesses is reached", maxSigners)
		return
	case c.Node == "" || len(c.Node) > textutil.MaxNamed:
		tx.Err = entry.Errorf(entry.CodeInvalid, "cannot publish the audit signing key, because the witness name is invalid")
		return
	case used != nil && used.Public == c.Public:
		return
	case slices.ContainsFunc(next.Keys, func(k SignerKey) bool { return k.Public == c.Public }):
		tx.Err = entry.Errorf(entry.CodeConflict, "audit signing key %s of witness %s is retired and cannot be used again. Create a new key", KeyID(public), c.Node)
		return
	}
	if used != nil {
		used.Until = tx.Entry.Index
	} else {
		next.From = tx.State.LastEventSeq() // what was before, others have archived
	}
	next.Keys = append(next.Keys, SignerKey{ID: KeyID(public), Public: c.Public, Since: tx.Entry.Index})
	next.Keys = next.Keys[max(0, len(next.Keys)-maxSignerKeys):]
	tx.State.signers = tx.State.signers.Set(c.Node, &next)
	tx.Emit(entry.Event{
		Kind: "sign-key",
		Message: message.New("audit.key-added",
			"witness", c.Node, "key", KeyID(public), "public_key", c.Public),
	})
}

// auditCheckpoint takes the signed word of a witness. Whether it is right, each
// witness sees in its own archive.
func (tx Tx) auditCheckpoint(c Checkpoint) {
	old := tx.State.Signer(c.Node)
	used := old.InUse()
	if used == nil || used.ID != c.Key || c.Cluster != fmt.Sprintf("%016x", tx.State.ClusterID) || len(c.Head) != 2*sha256.Size {
		tx.Err = entry.Errorf(entry.CodeInvalid, "the signature of the audit log was rejected. "+
			"It must come from a witness of this witness cluster, with that witness's published key")
		return
	}
	public, err := ParsePublic(used.Public)
	if err != nil || !c.SignedBy(public) {
		tx.Err = entry.Errorf(entry.CodeInvalid, "the signature of the audit log was rejected, because it does not match key %s", used.ID)
		return
	}
	if c.Seq > tx.State.LastEventSeq() {
		tx.Err = entry.Errorf(entry.CodeConflict,
			"the signature of audit event %d was rejected, because the event does not exist yet", c.Seq)
		return
	}
	if old.Last != nil && c.Seq <= old.Last.Seq {
		tx.Err = entry.Errorf(entry.CodeConflict, "the signature of audit event %d was rejected. "+
			"Witness %s has already signed this event or a later one", c.Seq, c.Node)
		return
	}
	next := *old
	next.Last, next.Told = &c, false
	tx.State.signers = tx.State.signers.Set(c.Node, &next)
	tx.TrimEvents()
}
