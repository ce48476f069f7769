package witness

import (
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"slices"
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

func (SignKey) kind() string    { return "sign-key" }
func (Checkpoint) kind() string { return "audit-checkpoint" }
func (AuditNote) kind() string  { return "audit-note" }

// The kinds of note on the archives.
const (
	NoteMismatch = "audit-mismatch" // a signed checkpoint contradicts an archive
	NoteGap      = "audit-gap"      // events are missing in an archive
	NoteDisk     = "audit-disk"     // an archive cannot be written
	NoteForward  = "audit-forward"  // a collector does not take events
	NoteResumed  = "audit-resumed"  // what was wrong is over
	NoteRollback = "rolled-back"    // a witness was put back to an earlier state
)

var auditNotes = map[string]string{NoteMismatch: LevelAlert, NoteGap: LevelAlert, NoteDisk: LevelAlert, NoteForward: LevelAlert, NoteResumed: LevelInfo, NoteRollback: LevelAlert}

const (
	maxSigners    = maxRemoved // each witness that ever was
	maxSignerKeys = 50
	maxNote       = 500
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
		return nil, fmt.Errorf("%.60q is no Ed25519 public key in base64", text)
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
func (s *State) Signers() []*Signer { return values(s.signers.All()) }

// Signer returns what is known of the signatures of a witness, or nil.
func (s *State) Signer(node string) *Signer { g, _ := s.signers.Get(node); return g }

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

// archived returns up to where every witness that signs has archived the events.
func (s *State) archived() uint64 {
	least := s.eventSeq
	for _, g := range s.signers.All() {
		if g.InUse() != nil {
			least = min(least, g.seq())
		}
	}
	return least
}

func (a *applier) signing(cmd Command) {
	switch c := cmd.(type) {
	case SignKey:
		a.signKey(c)
	case Checkpoint:
		a.auditCheckpoint(c)
	case AuditNote:
		level, ok := auditNotes[c.Kind]
		if !ok || c.Text == "" || len(c.Text) > maxNote || len(c.Node) > maxNamed {
			a.res.Err = errorf(CodeInvalid, "that is no note on an archive")
			return
		}
		a.event(Event{Kind: c.Kind, Level: level, Text: c.Text})
	}
}

func (a *applier) signKey(c SignKey) {
	old := a.s.Signer(c.Node)
	next := Signer{Node: c.Node}
	if old != nil {
		next = *old
		next.Keys = slices.Clone(old.Keys)
	}
	used := next.InUse()
	if c.Retire {
		if used == nil {
			a.res.Err = errorf(CodeNotFound, "witness %s has no key in use", short(c.Node))
			return
		}
		used.Until = a.e.Index
		a.s.signers = a.s.signers.Set(c.Node, &next)
		a.event(Event{Kind: "sign-key", Level: LevelWarn, Text: fmt.Sprintf("witness %s signs no more with key %s: %s", c.Node, used.ID, short(c.Reason))})
		a.forget()
		return
	}
	public, err := ParsePublic(c.Public)
	switch {
	case err != nil || c.Node == "" || len(c.Node) > maxNamed || old == nil && a.s.signers.Len() >= maxSigners:
		a.res.Err = errorf(CodeInvalid, "that is no key for a witness to sign with")
		return
	case used != nil && used.Public == c.Public:
		return
	case slices.ContainsFunc(next.Keys, func(k SignerKey) bool { return k.Public == c.Public }):
		a.res.Err = errorf(CodeConflict, "key %s of witness %s is retired: make a new one", KeyID(public), c.Node)
		return
	}
	if used != nil {
		used.Until = a.e.Index
	} else {
		next.From = a.s.eventSeq // what was before, others have archived
	}
	next.Keys = append(next.Keys, SignerKey{ID: KeyID(public), Public: c.Public, Since: a.e.Index})
	next.Keys = next.Keys[max(0, len(next.Keys)-maxSignerKeys):]
	a.s.signers = a.s.signers.Set(c.Node, &next)
	a.event(Event{Kind: "sign-key", Text: fmt.Sprintf("witness %s signs with key %s from here on: Ed25519 %s", c.Node, KeyID(public), c.Public)})
}

// auditCheckpoint takes the signed word of a witness. Whether it is right, each
// witness sees in its own archive.
func (a *applier) auditCheckpoint(c Checkpoint) {
	old := a.s.Signer(c.Node)
	used := old.InUse()
	if used == nil || used.ID != c.Key || c.Cluster != fmt.Sprintf("%016x", a.s.ClusterID) || len(c.Head) != 2*sha256.Size {
		a.res.Err = errorf(CodeInvalid, "a checkpoint is signed by a witness of this cluster, with the key that it has published")
		return
	}
	public, err := ParsePublic(used.Public)
	if err != nil || !c.SignedBy(public) {
		a.res.Err = errorf(CodeInvalid, "the checkpoint is not signed with key %s", used.ID)
		return
	}
	if c.Seq > a.s.eventSeq || old.Last != nil && c.Seq <= old.Last.Seq {
		a.res.Err = errorf(CodeConflict, "event %d is not there yet, or witness %s has signed it before", c.Seq, c.Node)
		return
	}
	next := *old
	next.Last, next.Told = &c, false
	a.s.signers = a.s.signers.Set(c.Node, &next)
	a.forget()
}

// behind tells once of each witness for whose archive half of what can be kept
// is kept.
func (a *applier) behind() {
	if a.s.Level < chainLevel || a.s.eventSeq < keepBehind/2 {
		return
	}
	for name, g := range a.s.signers.All() {
		if g.Told || g.InUse() == nil || a.s.eventSeq-g.seq() < keepBehind/2 {
			continue
		}
		next := *g
		next.Told = true
		a.s.signers = a.s.signers.Set(name, &next)
		a.event(Event{Kind: NoteGap, Level: LevelAlert, Text: fmt.Sprintf(
			"the archive of witness %s has %d events to take in: %d are kept for it, then it will miss the oldest; start that witness, or free its disk", name, a.s.eventSeq-g.seq(), keepBehind)})
	}
}
