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
	// SetSigningKey publishes the key with which a witness signs from now on, or
	// retires the one that it has. Old keys stay, so that what they signed can
	// be checked for ever.
	SetSigningKey struct {
		Node      string `json:"node"`
		PublicKey string `json:"public,omitempty"` // Ed25519, in base64
		Retire    bool   `json:"retire,omitempty"`
		Reason    string `json:"reason,omitempty"` // why it is retired
	}
	// Checkpoint is the word of a witness, signed, that the chain of events was
	// so when it had archived them up to Seq.
	Checkpoint struct {
		Witness   string `json:"witness"`
		KeyID     string `json:"key"`     // id of the key
		ClusterID string `json:"cluster"` // id of the witness cluster, 16 hexadecimal digits
		Seq       uint64 `json:"seq"`     // number of the event
		HeadHash  string `json:"head"`    // its hash
		Index     uint64 `json:"index"`   // log index of the event
		Wall      int64  `json:"wall"`    // Unix milliseconds of the signature, for people
		Signature string `json:"sig"`     // Ed25519 of [Checkpoint.SignedBytes], in base64
	}
	// Note records what a witness found about the archives. Its kind is one
	// of the table auditNotes.
	Note struct {
		Node string `json:"node"`
		Kind string `json:"kind"`
		Text string `json:"text"`
	}
	// Signer is what the witnesses know of the signatures of one of them. As long
	// as it has a key in use, events stay in the state until it has archived them,
	// up to a limit.
	Signer struct {
		Node           string      `json:"node"`
		StartSeq       uint64      `json:"from,omitempty"` // newest event when it began to sign
		Keys           []SignerKey `json:"keys"`           // oldest first; only the newest may be in use
		LastCheckpoint *Checkpoint `json:"last,omitempty"`
		LagNotified    bool        `json:"told,omitempty"` // that its archive is behind
	}
	// SignerKey is one public key of a witness and the log indices between which
	// it was in use.
	SignerKey struct {
		ID         string `json:"id"`
		PublicKey  string `json:"public"`
		SinceIndex uint64 `json:"since"`
		UntilIndex uint64 `json:"until,omitempty"` // 0 = in use
	}
)

func (SetSigningKey) CommandName() string { return "sign-key" }
func (Checkpoint) CommandName() string    { return "audit-checkpoint" }
func (Note) CommandName() string          { return "audit-note" }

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

// ParsePublicKey reads an Ed25519 public key in base64.
func ParsePublicKey(text string) (ed25519.PublicKey, error) {
	raw, err := base64.StdEncoding.DecodeString(text)
	if err != nil || len(raw) != ed25519.PublicKeySize {
		return nil, fmt.Errorf("%.60q is not an Ed25519 public key in base64", text)
	}
	return raw, nil
}

// SignedBytes returns what the signature covers.
func (c *Checkpoint) SignedBytes() []byte {
	return fmt.Appendf(nil, "quorate checkpoint\ncluster %s\nwitness %q\nseq %d\nhead %s\nindex %d\nwall %d\n", c.ClusterID, c.Witness, c.Seq, c.HeadHash, c.Index, c.Wall)
}

// IsSignedBy says whether the checkpoint is signed with the private half of a key.
func (c *Checkpoint) IsSignedBy(public ed25519.PublicKey) bool {
	sig, err := base64.StdEncoding.DecodeString(c.Signature)
	return err == nil && len(public) == ed25519.PublicKeySize && ed25519.Verify(public, c.SignedBytes(), sig)
}

// Signers returns the witnesses that have published a key to sign with.
func (s *Trail) Signers() []*Signer { return textutil.CollectValues(s.signers.All()) }

// Signer returns what is known of the signatures of a witness, or nil.
func (s *Trail) Signer(node string) *Signer { g, _ := s.signers.Get(node); return g }

// ActiveKey returns the key that the witness signs with now, or nil.
func (g *Signer) ActiveKey() *SignerKey {
	if g == nil || len(g.Keys) == 0 || g.Keys[len(g.Keys)-1].UntilIndex != 0 {
		return nil
	}
	return &g.Keys[len(g.Keys)-1]
}

// seq returns up to where the witness has archived the events.
func (g *Signer) seq() uint64 {
	if g.LastCheckpoint == nil {
		return g.StartSeq
	}
	return max(g.StartSeq, g.LastCheckpoint.Seq)
}

// MinArchivedSeq returns up to where every witness that signs has archived the events.
func (s *Trail) MinArchivedSeq() uint64 {
	least := s.LastEventSeq()
	for _, g := range s.signers.All() {
		if g.ActiveKey() != nil {
			least = min(least, g.seq())
		}
	}
	return least
}

func (tx Tx) signKey(c SetSigningKey) {
	old := tx.State.Signer(c.Node)
	next := Signer{Node: c.Node}
	if old != nil {
		next = *old
		next.Keys = slices.Clone(old.Keys)
	}
	used := next.ActiveKey()
	if c.Retire {
		if used == nil {
			tx.Err = entry.Errorf(entry.CodeNotFound, "witness %s has no active key for signing the audit log", textutil.TruncateName(c.Node))
			return
		}
		used.UntilIndex = tx.Entry.Index
		tx.State.signers = tx.State.signers.Set(c.Node, &next)
		tx.Emit(entry.Event{
			Kind: "sign-key", Severity: entry.SeverityWarn,
			Message: message.New("audit.key-retired",
				"witness", c.Node, "key", used.ID, "reason", textutil.TruncateName(c.Reason)),
		})
		tx.TrimEvents()
		return
	}
	public, err := ParsePublicKey(c.PublicKey)
	switch {
	case err != nil:
		tx.Err = entry.Errorf(entry.CodeInvalid, "cannot publish the audit signing key: %v", err)
		return
	case old == nil && tx.State.signers.Len() >= maxSigners:
		tx.Err = entry.Errorf(entry.CodeInvalid,
			"cannot publish the audit signing key, because the limit of %d signing witnesses is reached", maxSigners)
		return
	case c.Node == "" || len(c.Node) > textutil.MaxNameBytes:
		tx.Err = entry.Errorf(entry.CodeInvalid, "cannot publish the audit signing key, because the witness name is invalid")
		return
	case used != nil && used.PublicKey == c.PublicKey:
		return
	case slices.ContainsFunc(next.Keys, func(k SignerKey) bool { return k.PublicKey == c.PublicKey }):
		tx.Err = entry.Errorf(entry.CodeConflict, "audit signing key %s of witness %s is retired and cannot be used again. Create a new key", KeyID(public), c.Node)
		return
	}
	if used != nil {
		used.UntilIndex = tx.Entry.Index
	} else {
		next.StartSeq = tx.State.LastEventSeq() // what was before, others have archived
	}
	next.Keys = append(next.Keys, SignerKey{ID: KeyID(public), PublicKey: c.PublicKey, SinceIndex: tx.Entry.Index})
	next.Keys = next.Keys[max(0, len(next.Keys)-maxSignerKeys):]
	tx.State.signers = tx.State.signers.Set(c.Node, &next)
	tx.Emit(entry.Event{
		Kind: "sign-key",
		Message: message.New("audit.key-added",
			"witness", c.Node, "key", KeyID(public), "public_key", c.PublicKey),
	})
}

// auditCheckpoint takes the signed word of a witness. Whether it is right, each
// witness sees in its own archive.
func (tx Tx) auditCheckpoint(c Checkpoint) {
	old := tx.State.Signer(c.Witness)
	used := old.ActiveKey()
	if used == nil || used.ID != c.KeyID || c.ClusterID != fmt.Sprintf("%016x", tx.State.ClusterID) || len(c.HeadHash) != 2*sha256.Size {
		tx.Err = entry.Errorf(entry.CodeInvalid, "the signature of the audit log was rejected. "+
			"It must come from a witness of this witness cluster, with that witness's published key")
		return
	}
	public, err := ParsePublicKey(used.PublicKey)
	if err != nil || !c.IsSignedBy(public) {
		tx.Err = entry.Errorf(entry.CodeInvalid, "the signature of the audit log was rejected, because it does not match key %s", used.ID)
		return
	}
	if c.Seq > tx.State.LastEventSeq() {
		tx.Err = entry.Errorf(entry.CodeConflict,
			"the signature of audit event %d was rejected, because the event does not exist yet", c.Seq)
		return
	}
	if old.LastCheckpoint != nil && c.Seq <= old.LastCheckpoint.Seq {
		tx.Err = entry.Errorf(entry.CodeConflict, "the signature of audit event %d was rejected. "+
			"Witness %s has already signed this event or a later one", c.Seq, c.Witness)
		return
	}
	next := *old
	next.LastCheckpoint, next.LagNotified = &c, false
	tx.State.signers = tx.State.signers.Set(c.Witness, &next)
	tx.TrimEvents()
}
