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

// errElse says that the archive is of another history than the state.
var errElse = errors.New("the audit archive does not match the history of the witness cluster")

// maxBatch bounds the events that are written at once.
const maxBatch = 1000

// Append writes what a state has and the archive has not, and waits until it is on
// the disk. It returns the gap before it, if events were no longer kept. After an
// error the archive is as before.
func (a *Archive) Append(s *witness.State) (*Gap, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if s.HeadHash() == "" || s.LastEventSeq() == 0 {
		return nil, nil
	}
	if err := a.agrees(s); err != nil {
		return nil, err
	}
	for {
		gap, more, err := a.batch(s)
		if err != nil || gap != nil || !more {
			return gap, err
		}
	}
}

// agrees compares the newest archived event with the state, if it has it.
func (a *Archive) agrees(s *witness.State) error {
	if a.chain.start == nil {
		return nil
	}
	if a.chain.start.ClusterID != fmt.Sprintf("%016x", s.ClusterID) {
		return errElse
	}
	if head, ok := s.HashBefore(a.chain.seq + 1); ok && a.chain.seq <= s.LastEventSeq() && head != a.chain.head {
		return errElse
	}
	return nil
}

func (a *Archive) batch(s *witness.State) (gap *Gap, more bool, err error) {
	next := a.chain // a copy: it counts when the lines are on the disk
	var lines []byte
	n := 0
	for seq, ev := range s.Events(a.chain.seq + 1) {
		if n++; n > maxBatch {
			more = true
			break
		}
		if next.start == nil {
			before, ok := s.HashBefore(seq)
			if !ok {
				return nil, false, errors.New("cannot start the audit archive, because the hash of the event before its first event is unknown")
			}
			next.start = &Header{ClusterID: fmt.Sprintf("%016x", s.ClusterID), Witness: a.opts.Witness, FirstSeq: seq, PrevHash: before}
			next.seq, next.head = seq-1, before
		} else if seq != next.seq+1 {
			before, _ := s.HashBefore(seq)
			gap = &Gap{From: next.seq + 1, To: seq - 1, PrevHash: before, Reason: "the witness cluster discarded these old events before this witness could archive them"}
			lines = append(lines, encode(Line{Gap: gap})...)
			next.seq, next.head = gap.To, gap.PrevHash
		}
		record := ev.HashInput()
		if entry.ChainHash(next.head, record) != ev.Hash {
			return nil, false, fmt.Errorf("%w: the hash of event %d does not match", errElse, seq)
		}
		lines = append(lines, eventLine(record, ev.Hash)...)
		next.seq, next.head, next.index, next.wall = seq, ev.Hash, ev.Index, ev.Wall
	}
	marks := map[string]uint64{}
	if !more {
		for _, g := range s.Signers() {
			if g.LastCheckpoint != nil && g.LastCheckpoint.Seq > a.last[g.Node] && next.start != nil {
				lines = append(lines, encode(Line{Checkpoint: g.LastCheckpoint})...)
				marks[g.Node] = g.LastCheckpoint.Seq
			}
		}
	}
	if len(lines) == 0 {
		return nil, false, nil
	}
	if err := a.write(lines, &next); err != nil {
		return nil, false, err
	}
	a.chain = next
	maps.Copy(a.last, marks)
	return gap, more, nil
}

// write adds whole lines to the newest file, or to a new one.
func (a *Archive) write(lines []byte, next *chain) error {
	if a.out == nil || a.files[len(a.files)-1].size >= a.opts.MaxBytes/segments {
		if err := a.roll(next.start); err != nil {
			return err
		}
	}
	at := &a.files[len(a.files)-1]
	_, err := a.out.Write(lines)
	if err == nil {
		err = a.out.Sync()
	}
	if err != nil { // half a line must not stay before the next one
		_, serr := a.out.Seek(at.size, io.SeekStart)
		return errors.Join(fmt.Errorf("a disk write failed: %w", err), a.out.Truncate(at.size), serr)
	}
	at.size += int64(len(lines))
	at.wall = next.wall
	return nil
}

// roll begins a new file after the last event on the disk, with what the chain
// had come to, signed, so that it can be proved when the older files are gone.
func (a *Archive) roll(first *Header) error {
	start := *first
	if a.chain.start != nil {
		start.FirstSeq, start.PrevHash = a.chain.seq+1, a.chain.head
	}
	lines := encode(Line{Header: &start})
	if a.chain.start != nil {
		cut := audit.Checkpoint{Witness: a.opts.Witness, ClusterID: start.ClusterID, Seq: a.chain.seq, HeadHash: a.chain.head, Index: a.chain.index, Wall: time.Now().UnixMilli()}
		if err := a.opts.Sign(&cut); err != nil {
			return err
		}
		lines = append(lines, encode(Line{Checkpoint: &cut})...)
	}
	path := a.path(start.FirstSeq)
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
	a.files = append(a.files, segment{first: start.FirstSeq, size: int64(len(lines)), wall: time.Now().UnixMilli()})
	return err
}

// Prune removes the oldest files when there are too many, or when all that is in
// them is too old. It returns up to which event the history is gone, or 0.
func (a *Archive) Prune(now time.Time) (upTo uint64, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	total := a.size()
	for len(a.files) > 1 {
		old := &a.files[0]
		aged := a.opts.MaxAge > 0 && now.Sub(time.UnixMilli(old.wall)) > a.opts.MaxAge
		if total <= a.opts.MaxBytes && !aged {
			break
		}
		if err := os.Remove(a.path(old.first)); err != nil && !errors.Is(err, os.ErrNotExist) {
			return upTo, fmt.Errorf("cannot delete an old file of the audit archive: %w", err)
		}
		total -= old.size
		a.files = a.files[1:]
		upTo = a.files[0].first - 1
	}
	return upTo, nil
}

// IsNearPruning says whether the event after seq is among the first to be cut off,
// and that is near.
func (a *Archive) IsNearPruning(seq uint64) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	total := a.size()
	quarter := len(a.files) / 4
	if len(a.files) < 2 || seq+1 >= a.files[max(quarter, 1)].first {
		return false
	}
	aged := a.opts.MaxAge > 0 && time.Since(time.UnixMilli(a.files[0].wall)) > a.opts.MaxAge/4*3
	return aged || total > a.opts.MaxBytes/4*3
}

// MoveAside moves an archive of another history away, and begins anew.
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
		path := a.path(a.files[i].first)
		err = errors.Join(err, atomicfile.Rename(path, filepath.Join(to, filepath.Base(path))))
	}
	a.files, a.out, a.chain, a.last = nil, nil, chain{}, map[string]uint64{}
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

func newLines(r io.Reader) *bufio.Reader { return bufio.NewReaderSize(r, 64<<10) }

// size is that of all files together.
func (a *Archive) size() (total int64) {
	for _, f := range a.files {
		total += f.size
	}
	return total
}
