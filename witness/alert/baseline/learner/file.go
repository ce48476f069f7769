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

// The baseline file is compressed with gzip, which also provides a checksum. It starts with
// fileHeader, followed by records. Each record has one byte with the index of a metric or
// renewalDelaysRecord, one byte with the length of the name, the name, and the value in the format
// of encoding/binary.
const (
	fileHeader          = "quorate baselines 1\n"
	renewalDelaysRecord = 255
)

// resetBaselines replaces all series and renewal delays with empty maps.
func (l *Learner) resetBaselines() {
	for i := range l.series {
		l.series[i] = map[string]*baseline.Series{}
	}
	l.renewalDelays = map[string]*baseline.RenewalDelays{}
}

// loadBaselines reads the baselines from l.File. If the file is missing or damaged, it starts with
// empty baselines and does not fail, because the values can be learned again.
func (l *Learner) loadBaselines() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.resetBaselines()
	if err := l.readFile(); err != nil && !errors.Is(err, fs.ErrNotExist) {
		l.resetBaselines()
		l.Log.Warn("cannot read the saved latency baselines. Anomaly detection will learn the normal latencies again",
			"file", l.File, "err", err)
	}
}

// readFile adds the records of l.File to the baselines. The caller must hold l.mu.
func (l *Learner) readFile() error {
	f, err := os.Open(l.File)
	if err != nil {
		return err
	}
	defer f.Close()
	r, err := gzip.NewReader(f)
	if err != nil {
		return err
	}
	header := make([]byte, len(fileHeader))
	if _, err := io.ReadFull(r, header); err != nil || string(header) != fileHeader {
		return errors.New("the file has an unsupported format version")
	}
	for {
		var head [2]byte
		// The gzip reader returns io.EOF only if the checksum is correct.
		if _, err := io.ReadFull(r, head[:]); err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		name := make([]byte, head[1])
		if _, err := io.ReadFull(r, name); err != nil {
			return err
		}
		switch recordType := int(head[0]); {
		case recordType == renewalDelaysRecord:
			s := new(baseline.RenewalDelays)
			err = binary.Read(r, binary.LittleEndian, s)
			l.renewalDelays[string(name)] = s
		case recordType < len(l.series):
			s := new(baseline.Series)
			err = binary.Read(r, binary.LittleEndian, s)
			l.series[recordType][string(name)] = s
		default:
			err = errors.New("the file is corrupt")
		}
		if err != nil {
			return err
		}
	}
}

// saveBaselines replaces l.File with the current baselines. It only logs a failure.
func (l *Learner) saveBaselines() {
	var compressed bytes.Buffer
	// Encoding cannot fail: the compression level is valid, the values have fixed sizes, and the
	// output goes to memory.
	w, _ := gzip.NewWriterLevel(&compressed, gzip.BestSpeed)
	writeRecord := func(recordType int, name string, value any) {
		prefix := append([]byte{byte(recordType), byte(len(name))}, name...)
		record, _ := binary.Append(prefix, binary.LittleEndian, value)
		_, _ = w.Write(record)
	}
	_, _ = io.WriteString(w, fileHeader)
	l.mu.Lock()
	for metric, all := range l.series {
		for name, s := range all {
			writeRecord(metric, name, s)
		}
	}
	for name, s := range l.renewalDelays {
		writeRecord(renewalDelaysRecord, name, s)
	}
	l.mu.Unlock()
	if err := errors.Join(w.Close(), pki.ReplaceFile(l.File, compressed.Bytes(), 0o600)); err != nil {
		l.Log.Warn("cannot save the latency baselines for anomaly detection. "+
			"If this witness restarts, it loses its recent latency measurements",
			"err", err)
	}
}
