package archive

import (
	"bytes"
	"crypto/ed25519"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/audit"
)

// Line is one JSON line of an archive or an export. Exactly one field is set, except that Hash
// accompanies Event.
type Line struct {
	Header *Header `json:"start,omitempty"`
	Keys   []Key   `json:"keys,omitempty"`
	// Event is the JSON that entry.Event.HashInput returns.
	Event      json.RawMessage   `json:"event,omitempty"`
	Hash       string            `json:"hash,omitempty"`
	Checkpoint *audit.Checkpoint `json:"checkpoint,omitempty"`
	Gap        *Gap              `json:"gap,omitempty"`
	Trailer    *Trailer          `json:"end,omitempty"`
}

// Header is the first line of a file. It gives the position in the hash chain at which the file
// starts.
type Header struct {
	ClusterID string `json:"cluster"` // ClusterID identifies the witness cluster, in 16 hexadecimal digits.
	Witness   string `json:"witness"` // Witness is the owner of the archive.
	FirstSeq  uint64 `json:"from"`    // FirstSeq is the sequence number of the first event.
	PrevHash  string `json:"before"`  // PrevHash is the hash of the event before FirstSeq.
}

// Key is a public key with which a witness signs or has signed.
type Key struct {
	Witness    string `json:"witness"`
	ID         string `json:"id"`
	PublicKey  string `json:"public"` // PublicKey is the Ed25519 public key, in base64.
	SinceIndex uint64 `json:"since"`  // SinceIndex is the Raft log index at which the key was published.
	// UntilIndex is the Raft log index at which the key was retired, or 0.
	UntilIndex uint64 `json:"until,omitempty"`
}

// Gap marks a range of events that is missing from an archive.
type Gap struct {
	From uint64 `json:"from"` // From is the first missing event.
	To   uint64 `json:"to"`   // To is the last missing event.
	// PrevHash is the hash of event To, from which the chain continues.
	PrevHash string `json:"before"`
	Reason   string `json:"reason"`
}

// Trailer is the last line of an export. Its signature covers every earlier byte through Checksum.
type Trailer struct {
	Witness   string `json:"witness"`
	KeyID     string `json:"key"`
	ClusterID string `json:"cluster"`
	FirstSeq  uint64 `json:"from"`
	LastSeq   uint64 `json:"to"`    // LastSeq is the sequence number of the last event.
	HeadHash  string `json:"head"`  // HeadHash is the hash of the last event.
	Index     uint64 `json:"index"` // Index is the Raft log index of the last event.
	Wall      int64  `json:"wall"`  // Wall is the time of the export in Unix milliseconds, for display.
	Checksum  string `json:"sum"`   // Checksum is the SHA-256 hash of all earlier lines.
	Signature string `json:"sig"`   // Signature is the Ed25519 signature of [Trailer.SignedBytes], in base64.
}

// SignedBytes returns the bytes that the trailer's signature covers.
func (e *Trailer) SignedBytes() []byte {
	return fmt.Appendf(nil,
		"quorate export\ncluster %s\nwitness %q\nfrom %d\nto %d\nhead %s\nindex %d\nwall %d\nsum %s\n",
		e.ClusterID, e.Witness, e.FirstSeq, e.LastSeq, e.HeadHash, e.Index, e.Wall, e.Checksum)
}

func (e *Trailer) isSignedBy(public ed25519.PublicKey) bool {
	sig, err := base64.StdEncoding.DecodeString(e.Signature)
	return err == nil && len(public) == ed25519.PublicKeySize && ed25519.Verify(public, e.SignedBytes(), sig)
}

// SigningKeys returns the active and retired public keys of all witnesses. The result is never nil.
// An export includes these keys, so that its signatures can be checked without access to a witness.
func SigningKeys(s *witness.State) []Key {
	out := []Key{}
	for _, signer := range s.Signers() {
		for _, k := range signer.Keys {
			out = append(out, Key{
				Witness:    signer.Witness,
				ID:         k.ID,
				PublicKey:  k.PublicKey,
				SinceIndex: k.SinceIndex,
				UntilIndex: k.UntilIndex,
			})
		}
	}
	return out
}

// encodeEventLine returns the line for an event. It copies record unchanged, because encoding the
// JSON again could change the bytes that the hash covers.
func encodeEventLine(record []byte, hash string) []byte {
	return slices.Concat([]byte(`{"event":`), record, []byte(`,"hash":"`+hash+"\"}\n"))
}

// encodeLine returns l as JSON, followed by a newline.
func encodeLine(l Line) []byte {
	raw, err := json.Marshal(l)
	if err != nil {
		panic(fmt.Sprintf("audit: cannot encode a line: %v", err)) // A line holds only numbers and strings.
	}
	return append(raw, '\n')
}

// parseLine decodes one line. It returns an error unless raw is exactly one JSON object with
// exactly one known type of record. It never panics.
func parseLine(raw []byte) (Line, error) {
	var l Line
	dec := json.NewDecoder(bytes.NewReader(raw))
	dec.DisallowUnknownFields()
	if err := dec.Decode(&l); err != nil {
		return l, fmt.Errorf("the line is not a valid audit record: %w", err)
	}
	if _, err := dec.Token(); !errors.Is(err, io.EOF) {
		return l, errors.New("the line contains more than one JSON value")
	}
	kinds := 0
	for _, set := range []bool{
		l.Header != nil, l.Keys != nil, l.Event != nil, l.Checkpoint != nil, l.Gap != nil, l.Trailer != nil,
	} {
		if set {
			kinds++
		}
	}
	if kinds != 1 || (l.Event != nil) != (l.Hash != "") {
		return l, errors.New("the line is valid JSON, but not a valid audit record. The file was edited or is damaged")
	}
	return l, nil
}
