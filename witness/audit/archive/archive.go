package archive

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/witness/audit"
)

// Options configures an [Archive].
type Options struct {
	Dir     string // Dir is created if it does not exist.
	Witness string // Witness is the name of the witness that owns the archive.
	// MaxBytes is the size above which the oldest events are deleted. The default is 1 GiB.
	MaxBytes int64
	// MaxAge is the age after which events are deleted. With 0, only the size is limited.
	MaxAge time.Duration
	// Sign signs the checkpoint at the start of a new file. The checkpoint keeps the hash chain
	// verifiable after older files have been deleted.
	Sign func(*audit.Checkpoint) error
	Log  *slog.Logger
}

const (
	defaultMaxBytes    = 1 << 30
	minBytes           = 1 << 20
	segmentsPerArchive = 32 // A full archive consists of this many files.
	segmentSuffix      = ".jsonl"
)

// Archive is one witness's copy of the audit log on disk. It consists of segments, which are
// append-only files of JSON lines. Its methods are safe for concurrent use.
type Archive struct {
	opts Options

	mu                sync.Mutex
	files             []segment         // files is sorted by first event. New lines go to the last file.
	out               *os.File          // out is the open last file. It is nil before the first event.
	chain             chain             // chain is the end of the hash chain on disk.
	lastCheckpointSeq map[string]uint64 // lastCheckpointSeq has each witness's newest checkpoint on disk.
}

// segment describes one file of the archive.
type segment struct {
	// firstSeq is the sequence number of the first event, and gives the file its name.
	firstSeq   uint64
	size       int64 // size counts the bytes of the complete lines on disk.
	newestWall int64 // newestWall is the time of the newest event, in Unix milliseconds.
}

// Open opens or creates an archive. It truncates the newest file at the first invalid line, such as
// one that a crash left incomplete. [Archive.Append] writes the removed events again from the
// state.
func Open(o Options) (*Archive, error) {
	o.MaxBytes = cmp.Or(o.MaxBytes, defaultMaxBytes)
	if o.MaxBytes < minBytes {
		return nil, fmt.Errorf("the size limit of the audit archive (%d bytes) is too small. "+
			"The minimum is %d bytes. Raise `audit.max_mib`", o.MaxBytes, minBytes)
	}
	if err := os.MkdirAll(o.Dir, 0o700); err != nil {
		return nil, fmt.Errorf("cannot create the audit archive: %w", err)
	}
	a := &Archive{opts: o, lastCheckpointSeq: map[string]uint64{}}
	if err := a.loadSegments(); err != nil {
		return nil, fmt.Errorf("cannot read the audit archive: %w", err)
	}
	for len(a.files) > 0 {
		ok, err := a.reopenNewestSegment()
		if err != nil {
			return nil, fmt.Errorf("cannot read the audit archive: %w", err)
		}
		if ok {
			break
		}
	}
	return a, nil
}

// segmentPath returns the path of the file whose first event has the given sequence number.
func (a *Archive) segmentPath(first uint64) string {
	return filepath.Join(a.opts.Dir, fmt.Sprintf("%020d%s", first, segmentSuffix))
}

// loadSegments fills a.files from the directory. It uses the modification time of a file as the
// time of its newest event.
func (a *Archive) loadSegments() error {
	entries, err := os.ReadDir(a.opts.Dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		name, hasSuffix := strings.CutSuffix(e.Name(), segmentSuffix)
		first, err := strconv.ParseUint(name, 10, 64)
		if !hasSuffix || err != nil || e.IsDir() {
			continue
		}
		info, err := e.Info()
		if err != nil {
			return err
		}
		a.files = append(a.files, segment{firstSeq: first, size: info.Size(), newestWall: info.ModTime().UnixMilli()})
	}
	slices.SortFunc(a.files, func(x, y segment) int { return cmp.Compare(x.firstSeq, y.firstSeq) })
	return nil
}

// reopenNewestSegment truncates the newest file after its last valid line, and opens it for
// appending. If the file has no valid header, it deletes the file and returns false, so that the
// caller tries the previous file.
func (a *Archive) reopenNewestSegment() (bool, error) {
	newest := &a.files[len(a.files)-1]
	path := a.segmentPath(newest.firstSeq)
	f, err := os.OpenFile(path, os.O_RDWR, 0o600)
	if err != nil {
		return false, err
	}
	validBytes, lostLines, err := a.replaySegment(f)
	if err != nil {
		return false, errors.Join(err, f.Close())
	}
	if lostLines > 1 { // A crash damages at most one line, so keep a copy for investigation.
		a.opts.Log.Error("a file of the audit archive is damaged. The witness saves a copy and then removes the "+
			"damaged part. Look for any missing events in the archives of the other witnesses",
			"file", path, "discarded_lines", lostLines, "kept", path+".damaged")
		if err := copyFile(path, path+".damaged"); err != nil {
			return false, errors.Join(err, f.Close())
		}
	}
	if a.chain.header == nil {
		a.files = a.files[:len(a.files)-1]
		return false, errors.Join(f.Close(), os.Remove(path))
	}
	if err := f.Truncate(validBytes); err != nil {
		return false, errors.Join(err, f.Close())
	}
	if _, err := f.Seek(validBytes, 0); err != nil {
		return false, errors.Join(err, f.Close())
	}
	newest.size = validBytes
	a.out = f
	if a.chain.wall > 0 {
		newest.newestWall = a.chain.wall
	}
	return true, nil
}

// replaySegment rebuilds a.chain and the checkpoint positions from a file, up to its first invalid
// line. It returns the offset of that line, and the number of lines from there to the end.
func (a *Archive) replaySegment(f io.Reader) (validBytes int64, lostLines int, err error) {
	a.chain = chain{}
	in := newLineReader(f)
	for {
		raw, err := readLine(in)
		if len(raw) == 0 && errors.Is(err, io.EOF) {
			return validBytes, lostLines, nil
		}
		if len(raw) == 0 && err != nil && !errors.Is(err, errLineTooLong) {
			return validBytes, lostLines, err
		}
		if lostLines > 0 {
			lostLines++
			continue
		}
		var line Line
		if err == nil {
			line, err = parseLine(raw)
		}
		if err == nil {
			_, err = a.chain.advance(&line)
		}
		if err != nil {
			lostLines++
			continue
		}
		if line.Checkpoint != nil {
			a.lastCheckpointSeq[line.Checkpoint.Witness] = line.Checkpoint.Seq
		}
		validBytes += int64(len(raw))
	}
}

// Position returns the sequence number, the hash and the Raft log index of the newest event on
// disk. All are zero while the archive is empty.
func (a *Archive) Position() (seq uint64, head string, index uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.chain.seq, a.chain.head, a.chain.index
}

// FirstSeq returns the sequence number of the oldest event on disk, or 0 if the archive is empty.
// An export without a time range starts there, and the audit status shows it.
func (a *Archive) FirstSeq() uint64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.files) == 0 {
		return 0
	}
	return a.files[0].firstSeq
}

// Close closes the file that is open for writing.
func (a *Archive) Close() error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.out == nil {
		return nil
	}
	err := a.out.Close()
	a.out = nil
	return err
}
