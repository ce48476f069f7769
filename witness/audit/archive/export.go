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

// Range says which events are wanted: all between two wall times, and those
// between them in the log. Zero times have no effect.
type Range struct{ Since, Until time.Time }

func (r Range) holds(wall int64) bool {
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
			if l.Start != nil && !begun && c.start != nil {
				begun = true
				if l.Start.From != c.seq+1 || l.Start.Before != c.head {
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

// Each gives the archived events from seq on to f, oldest first, until it
// returns an error, which is returned.
func (a *Archive) Each(seq uint64, f func(*entry.Event) error) error {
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
func (a *Archive) span(want Range) (from, to uint64, err error) {
	if want.Since.IsZero() && want.Until.IsZero() {
		seq, _, _ := a.Position()
		return a.First(), seq, nil
	}
	err = a.Each(0, func(ev *entry.Event) error {
		if want.holds(ev.Wall) {
			from, to = cmp.Or(from, ev.Seq), ev.Seq
		}
		return nil
	})
	return from, to, err
}

// Signature completes and signs the end of an export.
type Signature func(*End) error

// Export writes a range of events with all that is needed to check them, closed
// by a signature. An empty range is an error.
func (a *Archive) Export(w io.Writer, want Range, keys []Key, sign Signature) error {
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
	end := End{Cluster: x.start.Cluster, From: x.start.From, To: x.seq, Head: x.head, Index: x.index, Wall: time.Now().UnixMilli(), Sum: hex.EncodeToString(x.sum.Sum(nil))}
	if err := sign(&end); err != nil {
		return err
	}
	if _, err := x.out.Write(encode(Line{End: &end})); err != nil {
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

	start *Start
	seq   uint64
	head  string
	index uint64
}

func (x *exporter) line(raw []byte, l *Line, ev *entry.Event, c *chain) error {
	switch {
	case l.Start != nil:
		if l.Start.From != x.from {
			return nil
		}
		return x.begin(l.Start)
	case l.Checkpoint != nil:
		if x.start == nil || l.Checkpoint.Seq > x.to {
			return nil // it says nothing of these events
		}
	case l.Gap != nil:
		if l.Gap.To < x.from || x.start == nil { // before the range, or that begins in what is missing
			return nil
		}
		x.seq, x.head = l.Gap.To, l.Gap.Before
	case ev == nil || ev.Seq < x.from:
		return nil
	case ev.Seq > x.to: // a checkpoint for the last events may come a little later
		if ev.Seq > x.to+maxRecent/2 {
			return errStop
		}
		return nil
	}
	if x.start == nil {
		if err := x.begin(&Start{Cluster: c.start.Cluster, From: ev.Seq, Before: c.before}); err != nil {
			return err
		}
	}
	if ev != nil {
		x.seq, x.head, x.index = ev.Seq, ev.Hash, ev.Index
	}
	return x.write(raw)
}

func (x *exporter) begin(at *Start) error {
	x.start = &Start{Cluster: at.Cluster, Witness: x.witness, From: at.From, Before: at.Before}
	if err := x.write(encode(Line{Start: x.start})); err != nil {
		return err
	}
	return x.write(encode(Line{Keys: x.keys}))
}

func (x *exporter) write(line []byte) error {
	_, _ = x.sum.Write(line)
	_, err := x.out.Write(line)
	return err
}
