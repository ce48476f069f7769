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
	Cluster string `json:"cluster"`
	Witness string `json:"witness"` // whose archive it is
	From    uint64 `json:"from"`
	To      uint64 `json:"to"`   // last event that was read
	Head    string `json:"head"` // its hash

	Bad     *Fault  `json:"error,omitempty"`  // the first thing that is wrong
	Gaps    []Gap   `json:"gaps,omitempty"`   // events that the archive never had
	Proofs  []Proof `json:"signatures"`       // by witness: the newest signature that holds
	Proven  uint64  `json:"verified_through"` // up to this event by a signature of a trusted key
	Sealed  bool    `json:"sealed"`           // the file is complete, signed by a trusted key
	Trusted bool    `json:"trusted"`          // the keys were given; else they are from the file itself

	Unknown []string `json:"unknown_keys,omitempty"` // ids of keys that signed and are not trusted
}

// Fault is the first line that is not as the witnesses wrote it.
type Fault struct {
	Line int    `json:"line"`
	Seq  uint64 `json:"seq"` // event, or the last one before
	Why  string `json:"reason"`
}

// Proof is up to where a witness answers for the chain.
type Proof struct {
	Witness string `json:"witness"`
	Key     string `json:"key"`
	Seq     uint64 `json:"seq"`
	Wall    int64  `json:"wall"`
}

// Complete says whether nothing is wrong, missing or unproven.
func (r *Report) Complete() bool {
	return r.Bad == nil && len(r.Gaps) == 0 && r.Sealed && r.Proven == r.To
}

type verifier struct {
	report Report
	chain  chain
	keys   map[string]*Key
	sum    hash.Hash
	line   int
	end    *End
	early  []audit.Checkpoint // of events that have not come yet
	recent map[uint64]string  // hashes of the last events
}

// Verify reads an export to its first fault. keys are
// those that are trusted; nil takes the ones in the file, which shows that the
// file is consistent, not who made it. The error is one of reading.
func Verify(r io.Reader, keys []Key) (*Report, error) {
	v := &verifier{keys: map[string]*Key{}, recent: map[uint64]string{}, sum: sha256.New(), report: Report{Trusted: keys != nil, Proofs: []Proof{}}}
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
		if v.report.Bad != nil {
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
	if v.report.Bad == nil {
		v.report.Bad = &Fault{Line: v.line, Seq: v.chain.seq, Why: fmt.Sprintf(format, args...)}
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
		if !slices.Contains(v.report.Unknown, id) {
			v.report.Unknown = append(v.report.Unknown, id)
		}
		return nil
	}
	public, err := audit.ParsePublicKey(k.Public)
	if err != nil || audit.KeyID(public) != id || k.Until != 0 && index > k.Until {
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
	case l.End != nil:
		if !bytes.Equal(raw, encode(l)) {
			v.bad("the end record of the export was modified")
		}
		v.close(l.End)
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
	if l.Start != nil && l.Start.From == 1 && l.Start.Before != startOf(l.Start.Cluster) {
		v.bad("the hash chain does not start with the initial hash of witness cluster %s", l.Start.Cluster)
	}
	if l.Checkpoint != nil {
		v.checkpoint(l.Checkpoint)
	}
	if ev != nil || l.Start != nil || l.Gap != nil {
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
	if c.ClusterID != v.chain.start.Cluster {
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
			v.bad("witness %s signed a different hash for event %d. Events after number %d were changed, and their hashes recomputed", c.Witness, c.Seq, v.report.Proven)
		default:
			v.prove(Proof{Witness: c.Witness, Key: c.KeyID, Seq: c.Seq, Wall: c.Wall})
		}
		return true
	})
}

func (v *verifier) prove(p Proof) {
	v.report.Proven = max(v.report.Proven, p.Seq)
	v.report.Proofs = slices.DeleteFunc(v.report.Proofs, func(old Proof) bool { return old.Witness == p.Witness })
	v.report.Proofs = append(v.report.Proofs, p)
}

func (v *verifier) close(e *End) {
	v.end = e
	c := &v.chain
	public := v.key(e.Witness, e.Key, e.Index)
	switch {
	case c.start == nil:
		v.bad("the start record is missing")
	case public == nil:
	case !e.signedBy(public):
		v.bad("the end record of the export has no valid signature of witness %s", e.Witness)
	case e.Cluster != c.start.Cluster || e.From != c.start.From || e.To != c.seq || e.Head != c.head:
		v.bad("events were removed or changed after the export. "+
			"Witness %s signed events %d to %d, and the file has events %d to %d",
			e.Witness, e.From, e.To, c.start.From, c.seq)
	case e.Sum != hex.EncodeToString(v.sum.Sum(nil)):
		v.bad("the file does not match the signature of witness %s. "+
			"The events are intact, but another line was changed, removed or added", e.Witness)
	default:
		v.report.Sealed = true
		if c.seq >= c.start.From {
			v.prove(Proof{Witness: e.Witness, Key: e.Key, Seq: e.To, Wall: e.Wall})
		}
	}
}

func (v *verifier) finish() *Report {
	r := &v.report
	if v.line == 0 {
		v.bad("the file is empty")
	}
	if c := &v.chain; c.start != nil {
		r.Cluster, r.Witness, r.From, r.To, r.Head, r.Gaps = c.start.Cluster, c.start.Witness, c.start.From, c.seq, c.head, c.gaps
	}
	if v.end == nil && v.line > 0 {
		v.bad("the end record is missing, so the file is truncated or the export did not finish")
	}
	return r
}
