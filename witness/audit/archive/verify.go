package archive

import (
	"bufio"
	"bytes"
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"slices"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/audit"
	"github.com/quorate/quorate/witness/entry"
)

// maxLine bounds a line; an event has at most some kilobytes.
const maxLine = 1 << 20

// Report is what a file proves.
type Report struct {
	ClusterID string `json:"cluster"`
	Witness   string `json:"witness"` // whose archive it is
	FirstSeq  uint64 `json:"from"`
	LastSeq   uint64 `json:"to"`   // last event that was read
	HeadHash  string `json:"head"` // its hash

	FirstError      *VerifyError        `json:"error,omitempty"`  // the first thing that is wrong
	Gaps            []Gap               `json:"gaps,omitempty"`   // events that the archive never had
	Signatures      []VerifiedSignature `json:"signatures"`       // by witness: the newest signature that holds
	VerifiedThrough uint64              `json:"verified_through"` // up to this event by a signature of a trusted key
	Sealed          bool                `json:"sealed"`           // the file is complete, signed by a trusted key
	Trusted         bool                `json:"trusted"`          // the keys were given; else they are from the file itself

	UnknownKeys []string `json:"unknown_keys,omitempty"` // ids of keys that signed and are not trusted
}

// VerifyError is the first line that is not as the witnesses wrote it.
type VerifyError struct {
	Line   int    `json:"line"`
	Seq    uint64 `json:"seq"` // event, or the last one before
	Reason string `json:"reason"`
}

// VerifiedSignature is up to where a witness answers for the chain.
type VerifiedSignature struct {
	Witness string `json:"witness"`
	KeyID   string `json:"key"`
	Seq     uint64 `json:"seq"`
	Wall    int64  `json:"wall"`
}

// IsComplete says whether nothing is wrong, missing or unproven.
func (r *Report) IsComplete() bool {
	return r.FirstError == nil && len(r.Gaps) == 0 && r.Sealed && r.VerifiedThrough == r.LastSeq
}

type verifier struct {
	report Report
	chain  chain
	keys   map[string]*Key
	sum    hash.Hash
	line   int
	end    *Trailer
	early  []audit.Checkpoint // of events that have not come yet
	recent map[uint64]string  // hashes of the last events
}

// Verify reads an export to its first fault. keys are
// those that are trusted; nil takes the ones in the file, which shows that the
// file is consistent, not who made it. The error is one of reading.
func Verify(r io.Reader, keys []Key) (*Report, error) {
	v := &verifier{keys: map[string]*Key{}, recent: map[uint64]string{}, sum: sha256.New(), report: Report{Trusted: keys != nil, Signatures: []VerifiedSignature{}}}
	v.trust(keys)
	in := bufio.NewReaderSize(r, 64<<10)
	for {
		raw, err := readLine(in)
		if errors.Is(err, io.EOF) && len(raw) == 0 {
			break
		}
		v.line++
		if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, errLong) {
			return nil, err
		}
		if err != nil {
			v.bad("the line is %s", textutil.Either(errors.Is(err, errLong), "too long", "truncated"))
		} else {
			v.take(raw)
		}
		if v.report.FirstError != nil {
			break
		}
	}
	return v.finish(), nil
}

var errLong = errors.New("the line is too long")

// readLine returns a line with its end; io.EOF with what there is without one.
func readLine(in *bufio.Reader) ([]byte, error) {
	var out []byte
	for {
		part, err := in.ReadSlice('\n')
		out = append(out, part...)
		if len(out) > maxLine {
			return nil, errLong
		}
		if !errors.Is(err, bufio.ErrBufferFull) {
			return out, err
		}
	}
}

func (v *verifier) bad(format string, args ...any) {
	if v.report.FirstError == nil {
		v.report.FirstError = &VerifyError{Line: v.line, Seq: v.chain.seq, Reason: fmt.Sprintf(format, args...)}
	}
}

func (v *verifier) trust(keys []Key) {
	for i := range keys {
		v.keys[keys[i].Witness+"\n"+keys[i].ID] = &keys[i]
	}
}

// key returns the public key of a witness that a signature names, if it was in
// use at that log index; nil if it is not trusted.
func (v *verifier) key(name, id string, index uint64) ed25519.PublicKey {
	k := v.keys[name+"\n"+id]
	if k == nil {
		if !slices.Contains(v.report.UnknownKeys, id) {
			v.report.UnknownKeys = append(v.report.UnknownKeys, id)
		}
		return nil
	}
	public, err := audit.ParsePublicKey(k.PublicKey)
	if err != nil || audit.KeyID(public) != id || k.UntilIndex != 0 && index > k.UntilIndex {
		return nil
	}
	return public
}

func (v *verifier) take(raw []byte) {
	l, err := parseLine(raw)
	switch {
	case err != nil:
		v.bad("%v", err)
		return
	case v.end != nil:
		v.bad("the file has data after the end record")
		return
	case l.Trailer != nil:
		if !bytes.Equal(raw, encode(l)) {
			v.bad("the end record of the export was modified")
		}
		v.close(l.Trailer)
		return
	}
	_, _ = v.sum.Write(raw)
	if l.Keys != nil && !v.report.Trusted {
		v.trust(l.Keys)
	}
	ev, err := v.chain.take(&l)
	if err != nil {
		v.bad("%v", err)
		return
	}
	if l.Header != nil && l.Header.FirstSeq == 1 && l.Header.PrevHash != startOf(l.Header.ClusterID) {
		v.bad("the hash chain does not start with the initial hash of witness cluster %s", l.Header.ClusterID)
	}
	if l.Checkpoint != nil {
		v.checkpoint(l.Checkpoint)
	}
	if ev != nil || l.Header != nil || l.Gap != nil {
		v.due()
	}
}

func startOf(cluster string) string {
	var id uint64
	if _, err := fmt.Sscanf(cluster, "%016x", &id); err != nil {
		return ""
	}
	return entry.ChainStart(id)
}

// checkpoint takes a signature for an event that was read just now, or is still
// to come: a witness may sign before another one has archived the event.
func (v *verifier) checkpoint(c *audit.Checkpoint) {
	if c.ClusterID != v.chain.start.ClusterID {
		v.bad("a signature in the file belongs to a different witness cluster (%s)", c.ClusterID)
		return
	}
	if public := v.key(c.Witness, c.KeyID, c.Index); public == nil {
		return
	} else if !c.IsSignedBy(public) {
		v.bad("the signature of witness %s at event %d is invalid", c.Witness, c.Seq)
		return
	}
	v.early = append(v.early, *c)
	v.due()
}

// maxRecent is how many events may lie between one and a checkpoint for it.
const maxRecent = 20000

// due compares the checkpoints of the events that were read.
func (v *verifier) due() {
	v.recent[v.chain.seq] = v.chain.head
	delete(v.recent, v.chain.seq-maxRecent)
	v.early = slices.DeleteFunc(v.early, func(c audit.Checkpoint) bool {
		if c.Seq > v.chain.seq {
			return false
		}
		switch head, known := v.recent[c.Seq]; {
		case !known: // of an event before the first, or long ago
		case c.HeadHash != head:
			v.bad("witness %s signed a different hash for event %d. Events after number %d were changed, and their hashes recomputed", c.Witness, c.Seq, v.report.VerifiedThrough)
		default:
			v.prove(VerifiedSignature{Witness: c.Witness, KeyID: c.KeyID, Seq: c.Seq, Wall: c.Wall})
		}
		return true
	})
}

func (v *verifier) prove(p VerifiedSignature) {
	v.report.VerifiedThrough = max(v.report.VerifiedThrough, p.Seq)
	v.report.Signatures = slices.DeleteFunc(v.report.Signatures, func(old VerifiedSignature) bool { return old.Witness == p.Witness })
	v.report.Signatures = append(v.report.Signatures, p)
}

func (v *verifier) close(e *Trailer) {
	v.end = e
	c := &v.chain
	public := v.key(e.Witness, e.KeyID, e.Index)
	switch {
	case c.start == nil:
		v.bad("the start record is missing")
	case public == nil:
	case !e.signedBy(public):
		v.bad("the end record of the export has no valid signature of witness %s", e.Witness)
	case e.ClusterID != c.start.ClusterID || e.FirstSeq != c.start.FirstSeq || e.LastSeq != c.seq || e.HeadHash != c.head:
		v.bad("events were removed or changed after the export. "+
			"Witness %s signed events %d to %d, and the file has events %d to %d",
			e.Witness, e.FirstSeq, e.LastSeq, c.start.FirstSeq, c.seq)
	case e.Checksum != hex.EncodeToString(v.sum.Sum(nil)):
		v.bad("the file does not match the signature of witness %s. "+
			"The events are intact, but another line was changed, removed or added", e.Witness)
	default:
		v.report.Sealed = true
		if c.seq >= c.start.FirstSeq {
			v.prove(VerifiedSignature{Witness: e.Witness, KeyID: e.KeyID, Seq: e.LastSeq, Wall: e.Wall})
		}
	}
}

func (v *verifier) finish() *Report {
	r := &v.report
	if v.line == 0 {
		v.bad("the file is empty")
	}
	if c := &v.chain; c.start != nil {
		r.ClusterID, r.Witness, r.FirstSeq, r.LastSeq, r.HeadHash, r.Gaps = c.start.ClusterID, c.start.Witness, c.start.FirstSeq, c.seq, c.head, c.gaps
	}
	if v.end == nil && v.line > 0 {
		v.bad("the end record is missing, so the file is truncated or the export did not finish")
	}
	return r
}
