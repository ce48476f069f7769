package learner

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"errors"
	"io"
	"io/fs"
	"os"

	"github.com/quorate/quorate/internal/pki"
	"github.com/quorate/quorate/witness/alert/baseline"
)

// The file is gzip, for its checksum too. After its first line come records: a byte for the measure or for ofSilences, a byte for
// the length of the name, the name, and the value as encoding/binary writes it.
const (
	firstLine  = "quorate baselines 1\n"
	ofSilences = 255
)

func (l *Learner) clear() {
	for i := range l.series {
		l.series[i] = map[string]*baseline.Series{}
	}
	l.silences = map[string]*baseline.RenewalDelays{}
}

// load never fails: what is lost is learned again.
func (l *Learner) load() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.clear()
	if err := l.read(); err != nil && !errors.Is(err, fs.ErrNotExist) {
		l.clear()
		l.Log.Warn("cannot read the file of latency baselines; anomaly detection will learn the usual values again", "file", l.File, "err", err)
	}
}

func (l *Learner) read() error {
	f, err := os.Open(l.File)
	if err != nil {
		return err
	}
	defer f.Close()
	r, err := gzip.NewReader(f)
	if err != nil {
		return err
	}
	first := make([]byte, len(firstLine))
	if _, err := io.ReadFull(r, first); err != nil || string(first) != firstLine {
		return errors.New("the file has an unsupported format version")
	}
	for {
		var head [2]byte
		if _, err := io.ReadFull(r, head[:]); err == io.EOF { // and the checksum is right
			return nil
		} else if err != nil {
			return err
		}
		name := make([]byte, head[1])
		if _, err := io.ReadFull(r, name); err != nil {
			return err
		}
		switch of := int(head[0]); {
		case of == ofSilences:
			s := new(baseline.RenewalDelays)
			l.silences[string(name)], err = s, binary.Read(r, binary.LittleEndian, s)
		case of < len(l.series):
			s := new(baseline.Series)
			l.series[of][string(name)], err = s, binary.Read(r, binary.LittleEndian, s)
		default:
			err = errors.New("the file is corrupt")
		}
		if err != nil {
			return err
		}
	}
}

func (l *Learner) save() {
	var packed bytes.Buffer
	w, _ := gzip.NewWriterLevel(&packed, gzip.BestSpeed) // nothing here can fail: the level is one, the sizes are fixed, and it is memory
	put := func(of int, name string, value any) {
		record, _ := binary.Append(append([]byte{byte(of), byte(len(name))}, name...), binary.LittleEndian, value)
		_, _ = w.Write(record)
	}
	_, _ = io.WriteString(w, firstLine)
	l.mu.Lock()
	for measure, all := range l.series {
		for name, s := range all {
			put(measure, name, s)
		}
	}
	for name, s := range l.silences {
		put(ofSilences, name, s)
	}
	l.mu.Unlock()
	if err := errors.Join(w.Close(), pki.ReplaceFile(l.File, packed.Bytes(), 0o600)); err != nil {
		l.Log.Warn("cannot save the latency baselines for anomaly detection; a restart would lose recent measurements", "err", err)
	}
}
