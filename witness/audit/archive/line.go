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

// Line is one line of an archive or of an export. One of its members is set;
// Hash belongs to Event.
type Line struct {
	Header     *Header           `json:"start,omitempty"`
	Keys       []Key             `json:"keys,omitempty"`
	Event      json.RawMessage   `json:"event,omitempty"` // witness.Event as witness.Event.HashInput has it
	Hash       string            `json:"hash,omitempty"`
	Checkpoint *audit.Checkpoint `json:"checkpoint,omitempty"`
	Gap        *Gap              `json:"gap,omitempty"`
	Trailer    *Trailer          `json:"end,omitempty"`
}

// Header is the first line of a file: what the chain had come to before it.
type Header struct {
	ClusterID string `json:"cluster"` // id of the witness cluster, 16 hexadecimal digits
	Witness   string `json:"witness"` // whose archive this is
	FirstSeq  uint64 `json:"from"`    // number of the first event
	PrevHash  string `json:"before"`  // hash of the event before it
}

// Key is a public key with which a witness signs or has signed.
type Key struct {
	Witness    string `json:"witness"`
	ID         string `json:"id"`
	PublicKey  string `json:"public"`          // Ed25519, in base64
	SinceIndex uint64 `json:"since"`           // log index
	UntilIndex uint64 `json:"until,omitempty"` // log index; 0 = in use
}

// Gap says that events are missing, and where the chain goes on.
type Gap struct {
	From     uint64 `json:"from"` // first missing event
	To       uint64 `json:"to"`   // last one
	PrevHash string `json:"before"`
	Reason   string `json:"reason"`
}

// Trailer closes an export: the witness signs what is in it, to the last byte.
type Trailer struct {
	Witness   string `json:"witness"`
	KeyID     string `json:"key"`
	ClusterID string `json:"cluster"`
	FirstSeq  uint64 `json:"from"`
	LastSeq   uint64 `json:"to"`    // number of the last event
	HeadHash  string `json:"head"`  // its hash
	Index     uint64 `json:"index"` // log index of the last event
	Wall      int64  `json:"wall"`  // Unix milliseconds of the export, for people
	Checksum  string `json:"sum"`   // SHA-256 of all lines before this one
	Signature string `json:"sig"`   // Ed25519 of End.SignedBytes, in base64
}

// SignedBytes returns what the signature covers.
func (e *Trailer) SignedBytes() []byte {
	return fmt.Appendf(nil, "quorate export\ncluster %s\nwitness %q\nfrom %d\nto %d\nhead %s\nindex %d\nwall %d\nsum %s\n",
		e.ClusterID, e.Witness, e.FirstSeq, e.LastSeq, e.HeadHash, e.Index, e.Wall, e.Checksum)
}

func (e *Trailer) signedBy(public ed25519.PublicKey) bool {
	sig, err := base64.StdEncoding.DecodeString(e.Signature)
	return err == nil && len(public) == ed25519.PublicKeySize && ed25519.Verify(public, e.SignedBytes(), sig)
}

// SigningKeys returns every key that a state knows of.
func SigningKeys(s *witness.State) []Key {
	out := []Key{}
	for _, g := range s.Signers() {
		for _, k := range g.Keys {
			out = append(out, Key{Witness: g.Node, ID: k.ID, PublicKey: k.PublicKey, SinceIndex: k.SinceIndex, UntilIndex: k.UntilIndex})
		}
	}
	return out
}

// eventLine writes an event with its hash, without looking at its JSON again.
func eventLine(record []byte, hash string) []byte {
	return slices.Concat([]byte(`{"event":`), record, []byte(`,"hash":"`+hash+"\"}\n"))
}

func encode(l Line) []byte {
	raw, err := json.Marshal(l)
	if err != nil {
		panic(fmt.Sprintf("audit: cannot encode a line: %v", err)) // it holds numbers and texts
	}
	return append(raw, '\n')
}

// parseLine reads one line. It returns an error, and never panics, on any bytes
// that are not exactly one kind of line.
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
	for _, set := range []bool{l.Header != nil, l.Keys != nil, l.Event != nil, l.Checkpoint != nil, l.Gap != nil, l.Trailer != nil} {
		if set {
			kinds++
		}
	}
	if kinds != 1 || (l.Event != nil) != (l.Hash != "") {
		return l, errors.New("the line must contain exactly one known type of record")
	}
	return l, nil
}
