package archive

import (
	"bufio"
	"cmp"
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

// TimeRange says which events are wanted: all between two wall times, and those
// between them in the log. Zero times have no effect.
type TimeRange struct{ Since, Until time.Time }

func (r TimeRange) holds(wall int64) bool {
	return (r.Since.IsZero() || wall >= r.Since.UnixMilli()) && (r.Until.IsZero() || wall <= r.Until.UnixMilli())
}

// reader reads what was on the disk when it was opened, whatever is pruned or
// written meanwhile.
type reader struct {
	files []*os.File
	sizes []int64
}

func (r *reader) close() {
	for _, f := range r.files {
		_ = f.Close() // only read
	}
}

// open opens the files that have events from seq on.
func (a *Archive) open(seq uint64) (*reader, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	r := &reader{}
	for i := range a.files {
		if i+1 < len(a.files) && a.files[i+1].first <= seq {
			continue
		}
		f, err := os.Open(a.path(a.files[i].first))
		if err != nil {
			r.close()
			return nil, fmt.Errorf("cannot read the audit archive: %w", err)
		}
		r.files, r.sizes = append(r.files, f), append(r.sizes, a.files[i].size)
	}
	return r, nil
}

// each gives every line to f, checked against its chain, until f returns an
// error; errStop ends it without one.
func (r *reader) each(f func(raw []byte, l *Line, ev *entry.Event, c *chain) error) error {
	var c chain
	for i := range r.files {
		in := bufio.NewReaderSize(io.NewSectionReader(r.files[i], 0, r.sizes[i]), 64<<10)
		begun := false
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
			if l.Header != nil && !begun && c.start != nil {
				begun = true
				if l.Header.FirstSeq != c.seq+1 || l.Header.PrevHash != c.head {
					return fmt.Errorf("the audit archive is damaged: %s does not continue from event %d", r.files[i].Name(), c.seq)
				}
				continue // one file, as the reader sees it
			}
			ev, err := c.take(&l)
			if err != nil {
				return fmt.Errorf("the audit archive is damaged: %w", err)
			}
			if err := f(raw, &l, ev, &c); errors.Is(err, errStop) {
				return nil
			} else if err != nil {
				return err
			}
		}
	}
	return nil
}

var errStop = errors.New("enough")

// ForEach gives the archived events from seq on to f, oldest first, until it
// returns an error, which is returned.
func (a *Archive) ForEach(seq uint64, f func(*entry.Event) error) error {
	r, err := a.open(seq)
	if err != nil {
		return err
	}
	defer r.close()
	return r.each(func(_ []byte, _ *Line, ev *entry.Event, _ *chain) error {
		if ev == nil || ev.Seq < seq {
			return nil
		}
		return f(ev)
	})
}

// span returns the first and the last event of a range; zeros if it is empty.
func (a *Archive) span(want TimeRange) (from, to uint64, err error) {
	if want.Since.IsZero() && want.Until.IsZero() {
		seq, _, _ := a.Position()
		return a.FirstSeq(), seq, nil
	}
	err = a.ForEach(0, func(ev *entry.Event) error {
		if want.holds(ev.Wall) {
			from, to = cmp.Or(from, ev.Seq), ev.Seq
		}
		return nil
	})
	return from, to, err
}

// SignFunc completes and signs the end of an export.
type SignFunc func(*Trailer) error

// Export writes a range of events with all that is needed to check them, closed
// by a signature. An empty range is an error.
func (a *Archive) Export(w io.Writer, want TimeRange, keys []Key, sign SignFunc) error {
	from, to, err := a.span(want)
	if err != nil {
		return err
	}
	if from == 0 || to < from {
		return &entry.Error{Code: entry.CodeNotFound, Msg: "the audit archive has no events in that time range"}
	}
	r, err := a.open(from)
	if err != nil {
		return err
	}
	defer r.close()
	x := &exporter{out: bufio.NewWriterSize(w, 64<<10), sum: sha256.New(), from: from, to: to, keys: keys, witness: a.opts.Witness}
	if err := r.each(x.line); err != nil {
		return err
	}
	if x.start == nil || x.seq != to {
		return fmt.Errorf("the audit archive ends at event %d instead of event %d", x.seq, to)
	}
	end := Trailer{ClusterID: x.start.ClusterID, FirstSeq: x.start.FirstSeq, LastSeq: x.seq, HeadHash: x.head, Index: x.index, Wall: time.Now().UnixMilli(), Checksum: hex.EncodeToString(x.sum.Sum(nil))}
	if err := sign(&end); err != nil {
		return err
	}
	if _, err := x.out.Write(encode(Line{Trailer: &end})); err != nil {
		return err
	}
	return x.out.Flush()
}

// exporter copies the lines of a range.
type exporter struct {
	out      *bufio.Writer
	sum      hash.Hash
	from, to uint64
	keys     []Key
	witness  string

	start *Header
	seq   uint64
	head  string
	index uint64
}

func (x *exporter) line(raw []byte, l *Line, ev *entry.Event, c *chain) error {
	switch {
	case l.Header != nil:
		if l.Header.FirstSeq != x.from {
			return nil
		}
		return x.begin(l.Header)
	case l.Checkpoint != nil:
		if x.start == nil || l.Checkpoint.Seq > x.to {
			return nil // it says nothing of these events
		}
	case l.Gap != nil:
		if l.Gap.To < x.from || x.start == nil { // before the range, or that begins in what is missing
			return nil
		}
		x.seq, x.head = l.Gap.To, l.Gap.PrevHash
	case ev == nil || ev.Seq < x.from:
		return nil
	case ev.Seq > x.to: // a checkpoint for the last events may come a little later
		if ev.Seq > x.to+maxRecent/2 {
			return errStop
		}
		return nil
	}
	if x.start == nil {
		if err := x.begin(&Header{ClusterID: c.start.ClusterID, FirstSeq: ev.Seq, PrevHash: c.before}); err != nil {
			return err
		}
	}
	if ev != nil {
		x.seq, x.head, x.index = ev.Seq, ev.Hash, ev.Index
	}
	return x.write(raw)
}

func (x *exporter) begin(at *Header) error {
	x.start = &Header{ClusterID: at.ClusterID, Witness: x.witness, FirstSeq: at.FirstSeq, PrevHash: at.PrevHash}
	if err := x.write(encode(Line{Header: x.start})); err != nil {
		return err
	}
	return x.write(encode(Line{Keys: x.keys}))
}

func (x *exporter) write(line []byte) error {
	_, _ = x.sum.Write(line)
	_, err := x.out.Write(line)
	return err
}
