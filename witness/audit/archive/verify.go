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

	"github.com/quorate/quorate/witness/audit"
	"github.com/quorate/quorate/witness/entry"
)

// maxLineBytes limits the length of a line. An event has at most a few kilobytes.
const maxLineBytes = 1 << 20

// Report is the result of verifying an export.
type Report struct {
	ClusterID string `json:"cluster"`
	Witness   string `json:"witness"` // Witness is the owner of the archive.
	FirstSeq  uint64 `json:"from"`
	LastSeq   uint64 `json:"to"`   // LastSeq is the last event that was read.
	HeadHash  string `json:"head"` // HeadHash is the hash of event LastSeq.

	FirstError *VerifyError `json:"error,omitempty"` // FirstError is nil if no line is invalid.
	// Gaps lists the events that the archive never had.
	Gaps []Gap `json:"gaps,omitempty"`
	// Signatures has the newest valid signature of each witness.
	Signatures []VerifiedSignature `json:"signatures"`
	// VerifiedThrough is the newest event that a trusted key has signed.
	VerifiedThrough uint64 `json:"verified_through"`
	// Sealed is true if a trusted key has signed the complete file.
	Sealed bool `json:"sealed"`
	// Trusted is true if the caller supplied the keys, and false if they come from the file.
	Trusted bool `json:"trusted"`

	// UnknownKeys lists the IDs of signing keys that are not trusted.
	UnknownKeys []string `json:"unknown_keys,omitempty"`
}

// VerifyError describes the first line that differs from what the witnesses wrote.
type VerifyError struct {
	Line   int    `json:"line"`
	Seq    uint64 `json:"seq"` // Seq is the event of that line, or the last event before it.
	Reason string `json:"reason"`
}

// VerifiedSignature is a witness's valid signature of the hash chain up to event Seq.
type VerifiedSignature struct {
	Witness string `json:"witness"`
	KeyID   string `json:"key"`
	Seq     uint64 `json:"seq"`
	// Wall is the signing time in Unix milliseconds.
	Wall int64 `json:"wall"`
}

// IsComplete reports whether the export has no errors and no gaps, and is signed up to its last
// event.
func (r *Report) IsComplete() bool {
	isIntact := r.FirstError == nil && len(r.Gaps) == 0
	isFullySigned := r.Sealed && r.VerifiedThrough == r.LastSeq
	return isIntact && isFullySigned
}

// verifier holds the state of [Verify]. An export contains hash-chained events, checkpoints (a
// witness's signature of the hash of one event), and a trailer that signs the whole file.
type verifier struct {
	report Report
	chain  chain
	// keys has the trusted keys, by witness name and key ID.
	keys map[string]*Key
	// sum is the checksum of all lines before the trailer.
	sum hash.Hash
	// line is the number of the current line.
	line               int
	trailer            *Trailer
	pendingCheckpoints []audit.Checkpoint // pendingCheckpoints are for events that have not been read yet.
	// recentHashes has the hashes of the latest events, by sequence number.
	recentHashes map[uint64]string
}

// Verify checks the hash chain and the signatures of an export, and stops at the first invalid
// line. Verification failures are in the report. The error is non-nil only if r cannot be read.
//
// The argument keys lists the trusted public keys. If it is nil, Verify uses the keys in the file,
// which shows that the file is consistent, but not who wrote it.
func Verify(r io.Reader, keys []Key) (*Report, error) {
	v := &verifier{
		keys:         map[string]*Key{},
		recentHashes: map[uint64]string{},
		sum:          sha256.New(),
		report:       Report{Trusted: keys != nil, Signatures: []VerifiedSignature{}},
	}
	v.trustKeys(keys)
	in := bufio.NewReaderSize(r, 64<<10)
	for {
		raw, err := readLine(in)
		if errors.Is(err, io.EOF) && len(raw) == 0 {
			break
		}
		v.line++
		if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, errLineTooLong) {
			return nil, err
		}
		if err != nil {
			problem := "truncated"
			if errors.Is(err, errLineTooLong) {
				problem = "too long"
			}
			v.recordError("the line is %s", problem)
		} else {
			v.verifyLine(raw)
		}
		if v.report.FirstError != nil {
			break
		}
	}
	return v.finishReport(), nil
}

var errLineTooLong = errors.New("the line is too long")

// readLine returns the next line, including its newline. At the end of the input, it returns any
// incomplete line with io.EOF. It returns errLineTooLong if the line exceeds maxLineBytes.
func readLine(in *bufio.Reader) ([]byte, error) {
	var out []byte
	for {
		part, err := in.ReadSlice('\n')
		out = append(out, part...)
		if len(out) > maxLineBytes {
			return nil, errLineTooLong
		}
		if !errors.Is(err, bufio.ErrBufferFull) {
			return out, err
		}
	}
}

// recordError records a verification failure at the current line, unless the report already has
// one.
func (v *verifier) recordError(format string, args ...any) {
	if v.report.FirstError == nil {
		v.report.FirstError = &VerifyError{Line: v.line, Seq: v.chain.seq, Reason: fmt.Sprintf(format, args...)}
	}
}

// trustKeys adds keys to the set with which signatures are verified.
func (v *verifier) trustKeys(keys []Key) {
	for i := range keys {
		v.keys[keys[i].Witness+"\n"+keys[i].ID] = &keys[i]
	}
}

// findTrustedKey returns the public key with the given ID of the named witness. It returns nil if
// the key is unknown, is malformed, or was retired before the given Raft log index. It adds the ID
// of an unknown key to the report.
func (v *verifier) findTrustedKey(name, id string, index uint64) ed25519.PublicKey {
	key := v.keys[name+"\n"+id]
	if key == nil {
		if !slices.Contains(v.report.UnknownKeys, id) {
			v.report.UnknownKeys = append(v.report.UnknownKeys, id)
		}
		return nil
	}
	public, err := audit.ParsePublicKey(key.PublicKey)
	wasRetired := key.UntilIndex != 0 && index > key.UntilIndex
	if err != nil || audit.KeyID(public) != id || wasRetired {
		return nil
	}
	return public
}

// verifyLine checks one complete line of the export, and records any failure in the report.
func (v *verifier) verifyLine(raw []byte) {
	line, err := parseLine(raw)
	switch {
	case err != nil:
		v.recordError("%v", err)
		return
	case v.trailer != nil:
		v.recordError("the file has data after the end record, which must be the last line of an export")
		return
	case line.Trailer != nil:
		// The checksum does not cover the trailer, so its encoding must be exactly the original
		// one.
		if !bytes.Equal(raw, encodeLine(line)) {
			v.recordError("the end record (the last line of the export) was modified")
		}
		v.verifyTrailer(line.Trailer)
		return
	}
	_, _ = v.sum.Write(raw)
	if line.Keys != nil && !v.report.Trusted {
		v.trustKeys(line.Keys)
	}
	ev, err := v.chain.advance(&line)
	if err != nil {
		v.recordError("%v", err)
		return
	}
	if line.Header != nil && line.Header.FirstSeq == 1 && line.Header.PrevHash != initialHash(line.Header.ClusterID) {
		v.recordError("the file was edited or is damaged. Its starting hash does not match the audit log of witness "+
			"cluster %s",
			line.Header.ClusterID)
	}
	if line.Checkpoint != nil {
		v.verifyCheckpoint(line.Checkpoint)
	}
	if ev != nil || line.Header != nil || line.Gap != nil {
		v.checkPendingCheckpoints()
	}
}

// initialHash returns the hash with which the chain of a witness cluster starts, or "" if the
// cluster ID is not hexadecimal.
func initialHash(cluster string) string {
	var id uint64
	if _, err := fmt.Sscanf(cluster, "%016x", &id); err != nil {
		return ""
	}
	return entry.ChainStart(id)
}

// verifyCheckpoint checks the signature of a checkpoint, and queues the checkpoint for comparison
// with the hash chain. Its event may come later in the file, because one witness may sign an event
// before another has archived it. A checkpoint without a trusted key is ignored.
func (v *verifier) verifyCheckpoint(c *audit.Checkpoint) {
	if c.ClusterID != v.chain.header.ClusterID {
		v.recordError("a signature in the file belongs to a different witness cluster (%s)", c.ClusterID)
		return
	}
	public := v.findTrustedKey(c.Witness, c.KeyID, c.Index)
	if public == nil {
		return
	}
	if !c.IsSignedBy(public) {
		v.recordError("the signature that witness %s made for event %d is invalid", c.Witness, c.Seq)
		return
	}
	v.pendingCheckpoints = append(v.pendingCheckpoints, *c)
	v.checkPendingCheckpoints()
}

// maxCheckpointDistance is the maximum number of events between an event and a checkpoint for it. A
// checkpoint that comes later is not compared.
const maxCheckpointDistance = 20000

// checkPendingCheckpoints remembers the current hash of the chain. It then compares each pending
// checkpoint whose event has been read with the hash of that event, and removes it from the queue.
// A difference means that events were changed and their hashes recomputed.
func (v *verifier) checkPendingCheckpoints() {
	v.recentHashes[v.chain.seq] = v.chain.head
	delete(v.recentHashes, v.chain.seq-maxCheckpointDistance)
	v.pendingCheckpoints = slices.DeleteFunc(v.pendingCheckpoints, func(c audit.Checkpoint) bool {
		if c.Seq > v.chain.seq {
			return false
		}
		switch head, known := v.recentHashes[c.Seq]; {
		case !known: // The event precedes the file, or was read too long ago.
		case c.HeadHash != head:
			v.recordError("the file was tampered with. It does not match the signature of witness %s at event %d. "+
				"Do not trust the events after event %d",
				c.Witness, c.Seq, v.report.VerifiedThrough)
		default:
			v.recordSignature(VerifiedSignature{Witness: c.Witness, KeyID: c.KeyID, Seq: c.Seq, Wall: c.Wall})
		}
		return true
	})
}

// recordSignature adds a valid signature to the report, where it replaces the witness's previous
// signature.
func (v *verifier) recordSignature(signature VerifiedSignature) {
	v.report.VerifiedThrough = max(v.report.VerifiedThrough, signature.Seq)
	v.report.Signatures = slices.DeleteFunc(v.report.Signatures, func(old VerifiedSignature) bool {
		return old.Witness == signature.Witness
	})
	v.report.Signatures = append(v.report.Signatures, signature)
}

// verifyTrailer marks the report as sealed if the trailer has a valid signature by a trusted key,
// and matches both the events and the checksum of the file. This detects truncation, and changes
// after the last checkpoint. Without a trusted key, the file is neither sealed nor invalid.
func (v *verifier) verifyTrailer(trailer *Trailer) {
	v.trailer = trailer
	c := &v.chain
	public := v.findTrustedKey(trailer.Witness, trailer.KeyID, trailer.Index)
	switch {
	case c.header == nil:
		v.recordError("the header line is missing from the top of the file")
	case public == nil:
	case !trailer.isSignedBy(public):
		v.recordError("the end record (the last line of the export) has no valid signature of witness %s",
			trailer.Witness)
	case !trailer.matchesChain(c):
		v.recordError("events were removed or changed after the export. "+
			"Witness %s signed events %d to %d, but the file has events %d to %d",
			trailer.Witness, trailer.FirstSeq, trailer.LastSeq, c.header.FirstSeq, c.seq)
	case trailer.Checksum != hex.EncodeToString(v.sum.Sum(nil)):
		v.recordError("the file does not match the signature of witness %s. The events are intact, "+
			"but another line of the file was changed, removed or added", trailer.Witness)
	default:
		v.report.Sealed = true
		if c.seq >= c.header.FirstSeq {
			v.recordSignature(VerifiedSignature{
				Witness: trailer.Witness,
				KeyID:   trailer.KeyID,
				Seq:     trailer.LastSeq,
				Wall:    trailer.Wall,
			})
		}
	}
}

// matchesChain reports whether the trailer names the witness cluster, the event range and the final
// hash of c. The chain must have a header.
func (e *Trailer) matchesChain(c *chain) bool {
	hasSameStart := e.ClusterID == c.header.ClusterID && e.FirstSeq == c.header.FirstSeq
	hasSameEnd := e.LastSeq == c.seq && e.HeadHash == c.head
	return hasSameStart && hasSameEnd
}

// finishReport completes the report after the last line. An empty file and a missing trailer are
// failures.
func (v *verifier) finishReport() *Report {
	r := &v.report
	if v.line == 0 {
		v.recordError("the file is empty")
	}
	if c := &v.chain; c.header != nil {
		r.ClusterID = c.header.ClusterID
		r.Witness = c.header.Witness
		r.FirstSeq = c.header.FirstSeq
		r.LastSeq = c.seq
		r.HeadHash = c.head
		r.Gaps = c.gaps
	}
	if v.trailer == nil && v.line > 0 {
		v.recordError("the end record is missing, so the file is truncated or the export did not finish")
	}
	return r
}
