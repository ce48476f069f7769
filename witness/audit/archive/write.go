package archive

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"time"

	"github.com/quorate/quorate/internal/atomicfile"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/audit"
	"github.com/quorate/quorate/witness/entry"
)

// errHistoryMismatch means that the archive and the replicated state have different hash chains, as
// after a restore.
var errHistoryMismatch = errors.New("the audit archive does not match the witnesses' current audit log, as happens " +
	"after a restore")

// maxBatchEvents limits the number of events in one write.
const maxBatchEvents = 1000

// Append writes the events and checkpoints of s that the archive lacks, and syncs them to disk.
//
// If the state has already dropped events that the archive lacks, Append records the gap and
// returns it. The caller should then call Append again for any remaining events. A batch that fails
// to be written leaves the archive unchanged.
func (a *Archive) Append(s *witness.State) (*Gap, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if s.HeadHash() == "" || s.LastEventSeq() == 0 {
		return nil, nil
	}
	if err := a.checkSameHistory(s); err != nil {
		return nil, err
	}
	for {
		gap, more, err := a.appendBatch(s)
		if err != nil || gap != nil || !more {
			return gap, err
		}
	}
}

// checkSameHistory returns errHistoryMismatch if the archive belongs to another witness cluster, or
// if its newest event has a different hash in s. It cannot compare an event that s does not have.
func (a *Archive) checkSameHistory(s *witness.State) error {
	if a.chain.header == nil {
		return nil
	}
	if a.chain.header.ClusterID != fmt.Sprintf("%016x", s.ClusterID) {
		return errHistoryMismatch
	}
	// HashBefore(n+1) is the hash of event n.
	head, isKnown := s.HashBefore(a.chain.seq + 1)
	if isKnown && a.chain.seq <= s.LastEventSeq() && head != a.chain.head {
		return errHistoryMismatch
	}
	return nil
}

// appendBatch writes up to maxBatchEvents new events, and reports whether more remain. The last
// batch also includes new checkpoints. The result gap describes any events that the state dropped
// before they were archived. The caller must hold a.mu.
func (a *Archive) appendBatch(state *witness.State) (gap *Gap, more bool, err error) {
	next := a.chain // This copy replaces a.chain only after the lines are on disk.
	var lines []byte
	count := 0
	for seq, ev := range state.Events(a.chain.seq + 1) {
		count++
		if count > maxBatchEvents {
			more = true
			break
		}
		if next.header == nil {
			before, ok := state.HashBefore(seq)
			if !ok {
				return nil, false, errors.New(
					"cannot start a new audit archive. It must link to the hash of the previous audit event, but " +
						"this witness no longer has that hash",
				)
			}
			next.header = &Header{
				ClusterID: fmt.Sprintf("%016x", state.ClusterID),
				Witness:   a.opts.Witness,
				FirstSeq:  seq,
				PrevHash:  before,
			}
			next.seq = seq - 1
			next.head = before
		} else if seq != next.seq+1 {
			before, _ := state.HashBefore(seq)
			gap = &Gap{
				From:     next.seq + 1,
				To:       seq - 1,
				PrevHash: before,
				Reason:   "the witness cluster discarded these old events before this witness could archive them",
			}
			lines = append(lines, encodeLine(Line{Gap: gap})...)
			next.seq = gap.To
			next.head = gap.PrevHash
		}
		record := ev.HashInput()
		if entry.ChainHash(next.head, record) != ev.Hash {
			return nil, false, fmt.Errorf("%w. The archive and the log have different "+
				"hashes for event %d", errHistoryMismatch, seq)
		}
		lines = append(lines, encodeEventLine(record, ev.Hash)...)
		next.seq = seq
		next.head = ev.Hash
		next.index = ev.Index
		next.wall = ev.Wall
	}
	checkpointSeqs := map[string]uint64{}
	if !more {
		for _, signer := range state.Signers() {
			isNew := signer.LastCheckpoint != nil && signer.LastCheckpoint.Seq > a.lastCheckpointSeq[signer.Witness]
			if isNew && next.header != nil {
				lines = append(lines, encodeLine(Line{Checkpoint: signer.LastCheckpoint})...)
				checkpointSeqs[signer.Witness] = signer.LastCheckpoint.Seq
			}
		}
	}
	if len(lines) == 0 {
		return nil, false, nil
	}
	if err := a.writeLines(lines, &next); err != nil {
		return nil, false, err
	}
	a.chain = next
	maps.Copy(a.lastCheckpointSeq, checkpointSeqs)
	return gap, more, nil
}

// writeLines appends complete lines to the newest file and syncs it. It first starts a new file if
// none is open or the newest is full. The argument next is the hash chain after these lines.
func (a *Archive) writeLines(lines []byte, next *chain) error {
	if a.out == nil || a.files[len(a.files)-1].size >= a.opts.MaxBytes/segmentsPerArchive {
		if err := a.startSegment(next.header); err != nil {
			return err
		}
	}
	newest := &a.files[len(a.files)-1]
	_, err := a.out.Write(lines)
	if err == nil {
		err = a.out.Sync()
	}
	if err != nil { // Remove any partial line, which would corrupt the next write.
		_, seekErr := a.out.Seek(newest.size, io.SeekStart)
		return errors.Join(fmt.Errorf("a disk write failed: %w", err), a.out.Truncate(newest.size), seekErr)
	}
	newest.size += int64(len(lines))
	newest.newestWall = next.wall
	return nil
}

// startSegment creates a new file that continues after the last event on disk. The file starts with
// a header and, unless it is the first file, a signed checkpoint of the chain so far. The
// checkpoint keeps the file verifiable after the older files have been deleted.
func (a *Archive) startSegment(template *Header) error {
	header := *template
	if a.chain.header != nil {
		header.FirstSeq = a.chain.seq + 1
		header.PrevHash = a.chain.head
	}
	lines := encodeLine(Line{Header: &header})
	if a.chain.header != nil {
		checkpoint := audit.Checkpoint{
			Witness:   a.opts.Witness,
			ClusterID: header.ClusterID,
			Seq:       a.chain.seq,
			HeadHash:  a.chain.head,
			Index:     a.chain.index,
			Wall:      time.Now().UnixMilli(),
		}
		if err := a.opts.Sign(&checkpoint); err != nil {
			return err
		}
		lines = append(lines, encodeLine(Line{Checkpoint: &checkpoint})...)
	}
	path := a.segmentPath(header.FirstSeq)
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return fmt.Errorf("a disk write failed: %w", err)
	}
	if _, err = f.Write(lines); err == nil {
		err = errors.Join(f.Sync(), atomicfile.SyncDir(a.opts.Dir))
	}
	if err != nil {
		return errors.Join(fmt.Errorf("a disk write failed: %w", err), f.Close(), os.Remove(path))
	}
	if a.out != nil {
		err = a.out.Close()
	}
	a.out = f
	created := segment{firstSeq: header.FirstSeq, size: int64(len(lines)), newestWall: time.Now().UnixMilli()}
	a.files = append(a.files, created)
	return err
}

// Prune deletes the oldest files while the archive exceeds MaxBytes, or while all events of the
// oldest file are older than MaxAge. It never deletes the newest file. It returns the sequence
// number of the last deleted event, or 0.
func (a *Archive) Prune(now time.Time) (upTo uint64, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	total := a.totalSize()
	for len(a.files) > 1 {
		old := &a.files[0]
		aged := a.opts.MaxAge > 0 && now.Sub(time.UnixMilli(old.newestWall)) > a.opts.MaxAge
		if total <= a.opts.MaxBytes && !aged {
			break
		}
		if err := os.Remove(a.segmentPath(old.firstSeq)); err != nil && !errors.Is(err, os.ErrNotExist) {
			return upTo, fmt.Errorf("cannot delete an old file to keep the archive within its size and age "+
				"limits: %w", err)
		}
		total -= old.size
		a.files = a.files[1:]
		upTo = a.files[0].firstSeq - 1
	}
	return upTo, nil
}

// IsNearPruning reports whether the event after seq will soon be deleted. This is the case if the
// event is in the oldest quarter of the files, and the archive has exceeded three quarters of its
// size limit or age limit. A stalled syslog collector is then reported as at risk of losing events.
func (a *Archive) IsNearPruning(seq uint64) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	total := a.totalSize()
	quarter := len(a.files) / 4
	if len(a.files) < 2 || seq+1 >= a.files[max(quarter, 1)].firstSeq {
		return false
	}
	aged := a.opts.MaxAge > 0 && time.Since(time.UnixMilli(a.files[0].newestWall)) > a.opts.MaxAge/4*3
	return aged || total > a.opts.MaxBytes/4*3
}

// MoveAside moves all files to a new subdirectory, whose path it returns, and leaves the archive
// empty. It preserves an archive that does not match the history of the witness cluster.
func (a *Archive) MoveAside(now time.Time) (to string, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	to = filepath.Join(a.opts.Dir, "other-"+now.UTC().Format("20060102T150405.000"))
	if err := os.Mkdir(to, 0o700); err != nil {
		return "", err
	}
	if a.out != nil {
		err = a.out.Close()
	}
	for i := range a.files {
		path := a.segmentPath(a.files[i].firstSeq)
		err = errors.Join(err, atomicfile.Rename(path, filepath.Join(to, filepath.Base(path))))
	}
	a.files = nil
	a.out = nil
	a.chain = chain{}
	a.lastCheckpointSeq = map[string]uint64{}
	return to, err
}

func copyFile(from, to string) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(out, in)
	return errors.Join(err, out.Sync(), out.Close())
}

func newLineReader(r io.Reader) *bufio.Reader { return bufio.NewReaderSize(r, 64<<10) }

// totalSize returns the size of all files in bytes. The caller must hold a.mu.
func (a *Archive) totalSize() (total int64) {
	for _, f := range a.files {
		total += f.size
	}
	return total
}
