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

// Options describes an archive.
type Options struct {
	Dir     string // made if it is missing
	Witness string // whose it is
	// MaxBytes is how large it may grow; then the oldest events go. Default 1 GiB.
	MaxBytes int64
	// MaxAge is how old events may get; 0 = as old as there is room for.
	MaxAge time.Duration
	// Sign signs a checkpoint, which stands where older events were cut off.
	Sign func(*audit.Checkpoint) error
	Log  *slog.Logger
}

const (
	defaultBytes = 1 << 30
	minBytes     = 1 << 20
	segments     = 32 // files that a full archive has
	suffix       = ".jsonl"
)

// Archive is the durable history of one witness. Its methods may be called from
// any goroutine.
type Archive struct {
	opts Options

	mu    sync.Mutex
	files []segment         // by first event; the last one is written
	out   *os.File          // nil before the first event
	chain chain             // as it is on the disk
	last  map[string]uint64 // newest checkpoint on the disk, by witness
}

// segment is one file: events from first on.
type segment struct {
	first uint64
	size  int64 // of whole lines that are on the disk
	wall  int64 // of its newest event, Unix milliseconds
}

// Open reads the newest file of an archive and takes off a line that a crash
// has torn; the events come again from the state.
func Open(o Options) (*Archive, error) {
	o.MaxBytes = cmp.Or(o.MaxBytes, defaultBytes)
	if o.MaxBytes < minBytes {
		return nil, fmt.Errorf("the size limit of the audit archive (%d bytes) is too small. The minimum is %d bytes. Raise `audit.max_mib`", o.MaxBytes, minBytes)
	}
	if err := os.MkdirAll(o.Dir, 0o700); err != nil {
		return nil, fmt.Errorf("cannot create the audit archive: %w", err)
	}
	a := &Archive{opts: o, last: map[string]uint64{}}
	if err := a.list(); err != nil {
		return nil, fmt.Errorf("cannot read the audit archive: %w", err)
	}
	for len(a.files) > 0 {
		ok, err := a.resume()
		if err != nil {
			return nil, fmt.Errorf("cannot read the audit archive: %w", err)
		}
		if ok {
			break
		}
	}
	return a, nil
}

func (a *Archive) path(first uint64) string {
	return filepath.Join(a.opts.Dir, fmt.Sprintf("%020d%s", first, suffix))
}

func (a *Archive) list() error {
	entries, err := os.ReadDir(a.opts.Dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		name, ours := strings.CutSuffix(e.Name(), suffix)
		first, err := strconv.ParseUint(name, 10, 64)
		if !ours || err != nil || e.IsDir() {
			continue
		}
		info, err := e.Info()
		if err != nil {
			return err
		}
		a.files = append(a.files, segment{first: first, size: info.Size(), wall: info.ModTime().UnixMilli()})
	}
	slices.SortFunc(a.files, func(x, y segment) int { return cmp.Compare(x.first, y.first) })
	return nil
}

// resume opens the newest file for writing after its last good line. It returns
// false if there was none, and the file is gone.
func (a *Archive) resume() (bool, error) {
	at := &a.files[len(a.files)-1]
	path := a.path(at.first)
	f, err := os.OpenFile(path, os.O_RDWR, 0o600)
	if err != nil {
		return false, err
	}
	good, lost, err := a.replay(f)
	if err != nil {
		return false, errors.Join(err, f.Close())
	}
	if lost > 1 { // more than a crash does: somebody will want to see it
		a.opts.Log.Error("a file of the audit archive is damaged. "+
			"The witness keeps a copy of the file, and archives the events after the damage again",
			"file", path, "lines", lost, "kept", path+".damaged")
		if err := copyFile(path, path+".damaged"); err != nil {
			return false, errors.Join(err, f.Close())
		}
	}
	if a.chain.start == nil {
		a.files = a.files[:len(a.files)-1]
		return false, errors.Join(f.Close(), os.Remove(path))
	}
	if err := f.Truncate(good); err != nil {
		return false, errors.Join(err, f.Close())
	}
	if _, err := f.Seek(good, 0); err != nil {
		return false, errors.Join(err, f.Close())
	}
	at.size, a.out = good, f
	if a.chain.wall > 0 {
		at.wall = a.chain.wall
	}
	return true, nil
}

// replay follows the chain of a file to its first bad line. It returns where
// that is and how many lines there are from there on.
func (a *Archive) replay(f io.Reader) (good int64, lost int, err error) {
	a.chain = chain{}
	sc := newLines(f)
	for {
		raw, err := readLine(sc)
		if len(raw) == 0 && errors.Is(err, io.EOF) {
			return good, lost, nil
		}
		if len(raw) == 0 && err != nil && !errors.Is(err, errLong) {
			return good, lost, err
		}
		if lost > 0 {
			lost++
			continue
		}
		var l Line
		if err == nil {
			l, err = parseLine(raw)
		}
		if err == nil {
			_, err = a.chain.take(&l)
		}
		if err != nil {
			lost++
			continue
		}
		if l.Checkpoint != nil {
			a.last[l.Checkpoint.Witness] = l.Checkpoint.Seq
		}
		good += int64(len(raw))
	}
}

// Position returns the newest event that is on the disk, its hash and its log
// index; zeros while there is none.
func (a *Archive) Position() (seq uint64, head string, index uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.chain.seq, a.chain.head, a.chain.index
}

// FirstSeq returns the oldest event that is on the disk, or 0.
func (a *Archive) FirstSeq() uint64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.files) == 0 {
		return 0
	}
	return a.files[0].first
}

// Close ends the writing.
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
