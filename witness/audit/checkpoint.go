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
	// SetSigningKey is the command that publishes a witness's new signing key, or retires its
	// active key. Retired public keys stay in the state, so that their signatures can still be
	// verified.
	SetSigningKey struct {
		// Witness is the name of the witness.
		Witness   string `json:"node"`
		PublicKey string `json:"public,omitempty"` // PublicKey is the Ed25519 public key, in base64.
		Retire    bool   `json:"retire,omitempty"`
		Reason    string `json:"reason,omitempty"` // Reason explains why the key is retired.
	}
	// Checkpoint is a witness's signed statement that it has archived the events up to Seq, and
	// that their hash chain ends in HeadHash.
	Checkpoint struct {
		Witness string `json:"witness"`
		KeyID   string `json:"key"` // KeyID identifies the signing key.
		// ClusterID identifies the witness cluster, in 16 hexadecimal digits.
		ClusterID string `json:"cluster"`
		Seq       uint64 `json:"seq"`   // Seq is the sequence number of the signed event.
		HeadHash  string `json:"head"`  // HeadHash is the hash of the signed event.
		Index     uint64 `json:"index"` // Index is the Raft log index of the signed event.
		Wall      int64  `json:"wall"`  // Wall is the signing time in Unix milliseconds, for display.
		// Signature is the Ed25519 signature of [Checkpoint.SignedBytes], in base64.
		Signature string `json:"sig"`
	}
	// Note is the command with which a witness reports a problem with the audit log, or the end of
	// a problem. Kind is one of the Note constants, such as [NoteGap].
	Note struct {
		Witness string `json:"node"`
		Kind    string `json:"kind"`
		Text    string `json:"text"`
	}
	// Signer holds the public keys and the latest checkpoint of one witness. While the witness has
	// an active key, the state keeps the events that it has not archived yet, up to
	// entry.MaxUnarchivedEvents.
	Signer struct {
		Witness string `json:"node"`
		// StartSeq was the newest event when the witness started to sign.
		StartSeq uint64 `json:"from,omitempty"`
		// Keys are ordered oldest first. Only the newest can be active.
		Keys           []SignerKey `json:"keys"`
		LastCheckpoint *Checkpoint `json:"last,omitempty"`
		// LagNotified is true once an alert has reported that the archive is behind.
		LagNotified bool `json:"told,omitempty"`
	}
	// SignerKey is one public key of a witness, with the Raft log indexes between which it was
	// active.
	SignerKey struct {
		ID         string `json:"id"`
		PublicKey  string `json:"public"`
		SinceIndex uint64 `json:"since"`
		UntilIndex uint64 `json:"until,omitempty"` // UntilIndex is 0 while the key is active.
	}
)

// CommandName returns the name of the command in the Raft log.
func (SetSigningKey) CommandName() string { return "sign-key" }

// CommandName returns the name of the command in the Raft log.
func (Checkpoint) CommandName() string { return "audit-checkpoint" }

// CommandName returns the name of the command in the Raft log.
func (Note) CommandName() string { return "audit-note" }

// These are the values of [Note.Kind].
const (
	NoteMismatch = "audit-mismatch" // A signed checkpoint contradicts the hash chain of another witness.
	NoteGap      = "audit-gap"      // Events are missing from an archive.
	NoteDisk     = "audit-disk"     // An archive cannot be written.
	NoteForward  = "audit-forward"  // A collector does not accept events.
	NoteResumed  = "audit-resumed"  // An earlier problem is resolved.
	NoteRollback = "rolled-back"    // A witness was reset to an earlier state.
)

// noteSeverities maps each valid kind of note to the severity of its event.
var noteSeverities = map[string]string{
	NoteMismatch: entry.SeverityAlert,
	NoteGap:      entry.SeverityAlert,
	NoteDisk:     entry.SeverityAlert,
	NoteForward:  entry.SeverityAlert,
	NoteResumed:  entry.SeverityInfo,
	NoteRollback: entry.SeverityAlert,
}

const (
	maxSigners = 1000 // This equals the number of removed witnesses that the state remembers.
	// Beyond this limit, the oldest keys of a witness are dropped.
	maxSignerKeys = 50
)

// KeyID returns the ID of a public key, which is the first 16 hexadecimal digits of its SHA-256
// hash.
func KeyID(public ed25519.PublicKey) string {
	sum := sha256.Sum256(public)
	return hex.EncodeToString(sum[:8])
}

// ParsePublicKey decodes an Ed25519 public key from base64.
func ParsePublicKey(text string) (ed25519.PublicKey, error) {
	raw, err := base64.StdEncoding.DecodeString(text)
	if err != nil || len(raw) != ed25519.PublicKeySize {
		return nil, fmt.Errorf("%.60q is not an Ed25519 public key in base64", text)
	}
	return raw, nil
}

// SignedBytes returns the bytes that the checkpoint's signature covers.
func (c *Checkpoint) SignedBytes() []byte {
	return fmt.Appendf(nil, "quorate checkpoint\ncluster %s\nwitness %q\nseq %d\nhead %s\nindex %d\nwall %d\n",
		c.ClusterID, c.Witness, c.Seq, c.HeadHash, c.Index, c.Wall)
}

// IsSignedBy reports whether the checkpoint has a valid signature for the given public key.
func (c *Checkpoint) IsSignedBy(public ed25519.PublicKey) bool {
	sig, err := base64.StdEncoding.DecodeString(c.Signature)
	return err == nil && len(public) == ed25519.PublicKeySize && ed25519.Verify(public, c.SignedBytes(), sig)
}

// Signers returns the witnesses that have ever published a signing key, sorted by name.
func (s *Trail) Signers() []*Signer { return textutil.CollectValues(s.signers.All()) }

// Signer returns the keys and the latest checkpoint of a witness, or nil if it has published no
// key.
func (s *Trail) Signer(node string) *Signer {
	signer, _ := s.signers.Get(node)
	return signer
}

// ActiveKey returns the key with which the witness signs now, or nil if it has none. The receiver
// may be nil.
func (g *Signer) ActiveKey() *SignerKey {
	if g == nil || len(g.Keys) == 0 || g.Keys[len(g.Keys)-1].UntilIndex != 0 {
		return nil
	}
	return &g.Keys[len(g.Keys)-1]
}

// archivedSeq returns the newest event that the state need not keep for this witness. The witness
// has either signed that event, or started to sign only after it.
func (g *Signer) archivedSeq() uint64 {
	if g.LastCheckpoint == nil {
		return g.StartSeq
	}
	return max(g.StartSeq, g.LastCheckpoint.Seq)
}

// MinArchivedSeq returns the newest event that all witnesses with an active key have archived. The
// state keeps later events for the slowest archive.
func (s *Trail) MinArchivedSeq() uint64 {
	least := s.LastEventSeq()
	for _, signer := range s.signers.All() {
		if signer.ActiveKey() != nil {
			least = min(least, signer.archivedSeq())
		}
	}
	return least
}

// applySetSigningKey publishes or retires a witness's signing key. A new key retires the previous
// one. Publishing the active key again has no effect, and a retired key is never accepted again.
func (tx Tx) applySetSigningKey(cmd SetSigningKey) {
	old := tx.State.Signer(cmd.Witness)
	next := Signer{Witness: cmd.Witness}
	if old != nil {
		next = *old
		next.Keys = slices.Clone(old.Keys)
	}
	if cmd.Retire {
		tx.retireSigningKey(cmd, &next)
		return
	}
	activeKey := next.ActiveKey()
	public, err := ParsePublicKey(cmd.PublicKey)
	switch {
	case err != nil:
		tx.Err = entry.Errorf(entry.CodeInvalid, "cannot publish the audit signing key: %v", err)
		return
	case old == nil && tx.State.signers.Len() >= maxSigners:
		tx.Err = entry.Errorf(entry.CodeInvalid,
			"this witness cannot register a signing key. The limit is %d witnesses with a key, including removed "+
				"ones. Only witnesses that already have a key can sign the audit log, so keep at least one of them "+
				"running", maxSigners)
		return
	case cmd.Witness == "" || len(cmd.Witness) > textutil.MaxNameBytes:
		tx.Err = entry.Errorf(entry.CodeInvalid,
			"cannot publish the audit signing key, because this witness's name is empty or too long")
		return
	case activeKey != nil && activeKey.PublicKey == cmd.PublicKey:
		return
	case slices.ContainsFunc(next.Keys, func(k SignerKey) bool { return k.PublicKey == cmd.PublicKey }):
		tx.Err = entry.Errorf(entry.CodeConflict,
			"audit signing key %s of witness %s is retired and cannot be used again. Create a new key",
			KeyID(public), cmd.Witness)
		return
	}
	if activeKey != nil {
		activeKey.UntilIndex = tx.Entry.Index
	} else {
		next.StartSeq = tx.State.LastEventSeq() // Other witnesses have archived the earlier events.
	}
	next.Keys = append(next.Keys, SignerKey{ID: KeyID(public), PublicKey: cmd.PublicKey, SinceIndex: tx.Entry.Index})
	next.Keys = next.Keys[max(0, len(next.Keys)-maxSignerKeys):]
	tx.State.signers = tx.State.signers.Set(cmd.Witness, &next)
	tx.Emit(entry.Event{
		Kind: "sign-key",
		Message: message.New("audit.key-added",
			"witness", cmd.Witness, "key", KeyID(public), "public_key", cmd.PublicKey),
	})
}

// retireSigningKey retires the active key of next, which is a private copy of the witness's
// record, and stores that copy. It then drops the events that were kept only for this witness.
func (tx Tx) retireSigningKey(cmd SetSigningKey, next *Signer) {
	activeKey := next.ActiveKey()
	if activeKey == nil {
		tx.Err = entry.Errorf(entry.CodeNotFound, "witness %s has no active key for signing the audit log",
			textutil.TruncateName(cmd.Witness))
		return
	}
	activeKey.UntilIndex = tx.Entry.Index
	tx.State.signers = tx.State.signers.Set(cmd.Witness, next)
	tx.Emit(entry.Event{
		Kind: "sign-key", Severity: entry.SeverityWarn,
		Message: message.New("audit.key-retired",
			"witness", cmd.Witness, "key", activeKey.ID, "reason", textutil.TruncateName(cmd.Reason)),
	})
	tx.TrimEvents()
}

// applyCheckpoint verifies the signature of a witness's checkpoint, stores the checkpoint, and
// drops the old events that no archive needs anymore. It does not check the signed hash, because
// each witness compares that with its own hash chain (see package signer).
func (tx Tx) applyCheckpoint(checkpoint Checkpoint) {
	old := tx.State.Signer(checkpoint.Witness)
	activeKey := old.ActiveKey()
	usesActiveKey := activeKey != nil && activeKey.ID == checkpoint.KeyID
	isThisCluster := checkpoint.ClusterID == fmt.Sprintf("%016x", tx.State.ClusterID)
	if !usesActiveKey || !isThisCluster || len(checkpoint.HeadHash) != 2*sha256.Size {
		tx.Err = entry.Errorf(entry.CodeInvalid, "the witness cluster rejected this witness's signature. The "+
			"signature uses an inactive key, names another witness cluster, or is malformed")
		return
	}
	public, err := ParsePublicKey(activeKey.PublicKey)
	if err != nil || !checkpoint.IsSignedBy(public) {
		tx.Err = entry.Errorf(entry.CodeInvalid,
			"a signature of the audit log was rejected. It does not match the signing key %s of witness %s",
			activeKey.ID, checkpoint.Witness)
		return
	}
	if checkpoint.Seq > tx.State.LastEventSeq() {
		tx.Err = entry.Errorf(entry.CodeConflict,
			"the signature of audit event %d was rejected, because the event does not exist yet", checkpoint.Seq)
		return
	}
	if old.LastCheckpoint != nil && checkpoint.Seq <= old.LastCheckpoint.Seq {
		tx.Err = entry.Errorf(entry.CodeConflict, "the signature of audit event %d was rejected. "+
			"Witness %s has already signed this event or a later one, so no action is needed",
			checkpoint.Seq, checkpoint.Witness)
		return
	}
	next := *old
	next.LastCheckpoint = &checkpoint
	next.LagNotified = false
	tx.State.signers = tx.State.signers.Set(checkpoint.Witness, &next)
	tx.TrimEvents()
}
