package archive

import (
	"bufio"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"os"
	"time"

	"github.com/quorate/quorate/witness/entry"
)

// TimeRange selects the events between two wall-clock times, inclusive. A zero time means no limit.
// [Archive.Export] also includes all events that lie between the selected ones in the log.
type TimeRange struct{ Since, Until time.Time }

// containsTime reports whether wall, in Unix milliseconds, lies in the range.
func (r TimeRange) containsTime(wall int64) bool {
	isAfterStart := r.Since.IsZero() || wall >= r.Since.UnixMilli()
	isBeforeEnd := r.Until.IsZero() || wall <= r.Until.UnixMilli()
	return isAfterStart && isBeforeEnd
}

// segmentReader reads the files of the archive as they were when it was opened. It keeps them open
// and remembers their sizes, so later pruning and writing do not affect it.
type segmentReader struct {
	files []*os.File
	sizes []int64
}

func (r *segmentReader) close() {
	for _, f := range r.files {
		_ = f.Close() // The file was only read, so the error does not matter.
	}
}

// openReader opens the files that contain the events from seq on. The caller must close the reader.
func (a *Archive) openReader(seq uint64) (*segmentReader, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	r := &segmentReader{}
	for i := range a.files {
		if i+1 < len(a.files) && a.files[i+1].firstSeq <= seq {
			continue
		}
		f, err := os.Open(a.segmentPath(a.files[i].firstSeq))
		if err != nil {
			r.close()
			return nil, fmt.Errorf("cannot read the audit archive: %w", err)
		}
		r.files = append(r.files, f)
		r.sizes = append(r.sizes, a.files[i].size)
	}
	return r, nil
}

// forEachLine checks each line against the hash chain, and passes it to visit with its event, which
// may be nil. The files appear as one file, so visit sees only the first header. An error from
// visit ends the iteration and is returned, except that errStop results in nil.
func (r *segmentReader) forEachLine(visit func(raw []byte, l *Line, ev *entry.Event, c *chain) error) error {
	var c chain
	for i := range r.files {
		in := bufio.NewReaderSize(io.NewSectionReader(r.files[i], 0, r.sizes[i]), 64<<10)
		sawHeader := false
		for {
			raw, err := readLine(in)
			if errors.Is(err, io.EOF) && len(raw) == 0 {
				break
			}
			var l Line
			if err == nil {
				l, err = parseLine(raw)
			}
			if err != nil {
				return fmt.Errorf("the audit archive is damaged after event %d: %w", c.seq, err)
			}
			if l.Header != nil && !sawHeader && c.header != nil {
				sawHeader = true
				if l.Header.FirstSeq != c.seq+1 || l.Header.PrevHash != c.head {
					return fmt.Errorf("the audit archive is damaged. The file %s does not continue where the "+
						"previous file ends (event %d)",
						r.files[i].Name(), c.seq)
				}
				continue // The header of a later file is checked, but not passed on.
			}
			ev, err := c.advance(&l)
			if err != nil {
				return fmt.Errorf("the audit archive is damaged: %w", err)
			}
			if err := visit(raw, &l, ev, &c); errors.Is(err, errStop) {
				return nil
			} else if err != nil {
				return err
			}
		}
	}
	return nil
}

// errStop ends forEachLine early without an error.
var errStop = errors.New("enough")

// ForEach calls f for each archived event from seq on, oldest first. It stops at the first error,
// and returns that error.
func (a *Archive) ForEach(seq uint64, f func(*entry.Event) error) error {
	r, err := a.openReader(seq)
	if err != nil {
		return err
	}
	defer r.close()
	return r.forEachLine(func(_ []byte, _ *Line, ev *entry.Event, _ *chain) error {
		if ev == nil || ev.Seq < seq {
			return nil
		}
		return f(ev)
	})
}

// findSeqRange returns the sequence numbers of the first and the last event in the time range, or
// zeros if there is none.
func (a *Archive) findSeqRange(want TimeRange) (from, to uint64, err error) {
	if want.Since.IsZero() && want.Until.IsZero() {
		seq, _, _ := a.Position()
		return a.FirstSeq(), seq, nil
	}
	err = a.ForEach(0, func(ev *entry.Event) error {
		if want.containsTime(ev.Wall) {
			if from == 0 {
				from = ev.Seq
			}
			to = ev.Seq
		}
		return nil
	})
	return from, to, err
}

// SignFunc fills in the witness, the key ID and the signature of an export's trailer.
type SignFunc func(*Trailer) error

// Export writes the events of a time range to w, with the public keys and checkpoints that are
// needed to verify them, followed by a signed trailer. It returns an error with entry.CodeNotFound
// if the range has no events.
func (a *Archive) Export(w io.Writer, want TimeRange, keys []Key, sign SignFunc) error {
	from, to, err := a.findSeqRange(want)
	if err != nil {
		return err
	}
	if from == 0 || to < from {
		return &entry.Error{Code: entry.CodeNotFound, Msg: "the audit archive has no events in that time range"}
	}
	r, err := a.openReader(from)
	if err != nil {
		return err
	}
	defer r.close()
	export := &exporter{
		out:     bufio.NewWriterSize(w, 64<<10),
		sum:     sha256.New(),
		from:    from,
		to:      to,
		keys:    keys,
		witness: a.opts.Witness,
	}
	if err := r.forEachLine(export.copyLine); err != nil {
		return err
	}
	if export.header == nil || export.seq != to {
		return fmt.Errorf("this witness's audit archive ends at event %d, but the export needs the events up to %d. "+
			"Export from another witness",
			export.seq, to)
	}
	trailer := Trailer{
		ClusterID: export.header.ClusterID,
		FirstSeq:  export.header.FirstSeq,
		LastSeq:   export.seq,
		HeadHash:  export.head,
		Index:     export.index,
		Wall:      time.Now().UnixMilli(),
		Checksum:  hex.EncodeToString(export.sum.Sum(nil)),
	}
	if err := sign(&trailer); err != nil {
		return err
	}
	if _, err := export.out.Write(encodeLine(Line{Trailer: &trailer})); err != nil {
		return err
	}
	return export.out.Flush()
}

// exporter copies the archive lines for a range of events, and computes their checksum.
type exporter struct {
	out *bufio.Writer
	sum hash.Hash
	// from and to are the first and the last event of the range.
	from, to uint64
	keys     []Key
	witness  string

	// header is nil until the export has started. The fields after it describe the last exported
	// event.
	header *Header
	seq    uint64
	head   string
	index  uint64
}

// copyLine writes one archive line to the export, unless the line is outside the range. It writes
// the export's header before the first line. The argument source is the archive's chain after this
// line.
func (x *exporter) copyLine(raw []byte, line *Line, ev *entry.Event, source *chain) error {
	switch {
	case line.Header != nil:
		if line.Header.FirstSeq != x.from {
			return nil
		}
		return x.writeHeader(line.Header)
	case line.Checkpoint != nil:
		if x.header == nil || line.Checkpoint.Seq > x.to {
			return nil // The checkpoint does not sign an exported event.
		}
	case line.Gap != nil:
		// Skip a gap that lies before the range, or in which the range starts.
		if line.Gap.To < x.from || x.header == nil {
			return nil
		}
		x.seq = line.Gap.To
		x.head = line.Gap.PrevHash
	case ev == nil || ev.Seq < x.from:
		return nil
	case ev.Seq > x.to:
		// Read on for a while, because a checkpoint (a witness's signature of an event's hash) for
		// the last exported events may come later. The verifier compares a checkpoint only within
		// maxCheckpointDistance events.
		if ev.Seq > x.to+maxCheckpointDistance/2 {
			return errStop
		}
		return nil
	}
	if x.header == nil {
		header := &Header{ClusterID: source.header.ClusterID, FirstSeq: ev.Seq, PrevHash: source.prevHash}
		if err := x.writeHeader(header); err != nil {
			return err
		}
	}
	if ev != nil {
		x.seq = ev.Seq
		x.head = ev.Hash
		x.index = ev.Index
	}
	return x.writeLine(raw)
}

// writeHeader starts the export with a header at the chain position of source, followed by the
// public keys.
func (x *exporter) writeHeader(source *Header) error {
	x.header = &Header{
		ClusterID: source.ClusterID,
		Witness:   x.witness,
		FirstSeq:  source.FirstSeq,
		PrevHash:  source.PrevHash,
	}
	if err := x.writeLine(encodeLine(Line{Header: x.header})); err != nil {
		return err
	}
	return x.writeLine(encodeLine(Line{Keys: x.keys}))
}

// writeLine writes a line, and adds it to the checksum that the trailer signs.
func (x *exporter) writeLine(line []byte) error {
	_, _ = x.sum.Write(line)
	_, err := x.out.Write(line)
	return err
}
