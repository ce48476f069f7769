package syslog

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/internal/syslog"
	"github.com/quorate/quorate/witness/audit"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
)

// worker sends to one collector.
type worker struct {
	*Forwarder
	spec  audit.Collector
	since time.Time // of the first failure after a success; zero = it works
}

func (w *worker) run(ctx context.Context) {
	pause := w.timing.retry
	for ctx.Err() == nil {
		moved, err := w.session(ctx)
		if ctx.Err() != nil {
			return
		}
		if moved || w.since.IsZero() {
			w.since, pause = time.Now(), w.timing.retry
			w.Log.Warn("cannot send events to an audit collector, and will retry", "collector", w.spec.Name, "err", err)
		}
		w.complain(ctx, err)
		retry.Sleep(ctx, pause)
		pause = retry.Backoff(pause, maxRetry)
	}
}

// complain gets a failure that lasts into the log, once for each stage.
func (w *worker) complain(ctx context.Context, err error) {
	at := w.Node.State().CollectorProgress(w.spec.Name)
	if at == nil || time.Since(w.since) < w.timing.stall || w.Node.State().LastEventSeq() == at.Seq {
		return
	}
	stage := audit.ForwardStalled
	if w.Archive.IsNearPruning(at.Seq) {
		stage = audit.ForwardAtRisk
	}
	if stage > at.Stage {
		w.record(ctx, audit.RecordForwardProgress{Collector: w.spec.Name, Seq: at.Seq, Stage: stage, Reason: err.Error()})
	}
}

func (w *worker) record(ctx context.Context, f audit.RecordForwardProgress) bool {
	ctx, cancel := context.WithTimeout(ctx, dialTime)
	defer cancel()
	_, err := w.Node.Propose(ctx, f)
	if err != nil && ctx.Err() == nil {
		w.Log.Info("cannot record the progress of an audit collector, so it may receive some events twice", "collector", w.spec.Name, "err", err)
	}
	return err == nil
}

func (w *worker) dial(ctx context.Context) (*syslog.Conn, error) {
	cfg := &tls.Config{MinVersion: tls.VersionTLS12, ServerName: w.spec.ServerName}
	if cfg.ServerName == "" {
		cfg.ServerName, _, _ = net.SplitHostPort(w.spec.Address) // it was checked
	}
	if w.spec.CA != "" {
		cfg.RootCAs = x509.NewCertPool()
		if !cfg.RootCAs.AppendCertsFromPEM([]byte(w.spec.CA)) {
			return nil, errors.New("the `ca` setting of the audit collector contains no readable certificate")
		}
	}
	cfg.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		if w.ClientCertificate != nil {
			if c := w.ClientCertificate(); c != nil {
				return c, nil
			}
		}
		return &tls.Certificate{}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, dialTime)
	defer cancel()
	return syslog.Dial(ctx, "tcp", w.spec.Address, cfg)
}

// session sends over one connection until that fails. moved says whether the
// collector has taken anything.
func (w *worker) session(ctx context.Context) (moved bool, err error) {
	conn, err := w.dial(ctx)
	if err != nil {
		return false, err
	}
	defer conn.Close()
	for {
		changed := w.Node.Changed()
		at := w.Node.State().CollectorProgress(w.spec.Name)
		if at == nil {
			return moved, errors.New("the audit collector is no longer configured")
		}
		upTo, lost, err := w.send(conn, at.Seq)
		if err != nil {
			return moved, err
		}
		if upTo > at.Seq || at.Stage != audit.ForwardOK {
			if err := w.taken(ctx, conn); err != nil {
				return moved, err
			}
			next := audit.RecordForwardProgress{Collector: w.spec.Name, Seq: upTo}
			if lost != "" {
				next.Stage, next.Reason = audit.ForwardLost, lost
			}
			if !w.record(ctx, next) {
				return moved, errors.New("cannot record in the Raft log which events the audit collector has received")
			}
			moved, w.since = true, time.Time{}
			continue
		}
		select {
		case <-ctx.Done():
			return moved, ctx.Err()
		case <-conn.Done():
			return moved, conn.Err()
		case <-changed: // which may be often, and seldom with an event
			retry.Sleep(ctx, w.timing.settle/10)
		}
	}
}

var errEnough = errors.New("enough")

// send writes the next events, and returns the number of the last one. lost names
// those that are nowhere any more.
func (w *worker) send(conn *syslog.Conn, after uint64) (upTo uint64, lost string, err error) {
	if err := conn.SetDeadline(time.Now().Add(writeTime)); err != nil {
		return after, "", err
	}
	source, n := w.Source(), 0
	one := func(ev *entry.Event) error {
		if ev.Seq > after+1 && n == 0 {
			lost = fmt.Sprintf("events %d to %d were deleted from the audit archive before the collector received them", after+1, ev.Seq-1)
			gap := entry.Event{Kind: audit.NoteGap, Severity: entry.SeverityAlert, Wall: ev.Wall, Message: message.Text(lost)}
			if err := conn.Write(source.FormatSyslog(&gap, w.spec.Format)); err != nil {
				return err
			}
		}
		if n++; n > batchSize {
			return errEnough
		}
		upTo = ev.Seq
		return conn.Write(source.FormatSyslog(ev, w.spec.Format))
	}
	upTo = after
	if err := w.each(after+1, one); err != nil && !errors.Is(err, errEnough) {
		return after, "", err
	}
	return upTo, lost, conn.Flush()
}

// each takes the events from the state as long as it has them: reading the
// archive for each new one would be slow.
func (w *worker) each(seq uint64, f func(*entry.Event) error) error {
	s := w.Node.State()
	if _, kept := s.HashBefore(seq); !kept && seq <= s.LastEventSeq() {
		return w.Archive.ForEach(seq, f)
	}
	for _, ev := range s.Events(seq) {
		if err := f(ev); err != nil {
			return err
		}
	}
	return nil
}

// taken waits until the machine of the collector has acknowledged all that was
// sent, and then a moment longer: a collector that dies takes what it had not
// read with it, and its connection ends.
func (w *worker) taken(ctx context.Context, conn *syslog.Conn) error {
	settled := time.Time{}
	for end := time.Now().Add(writeTime); ; {
		switch n, err := unsent(conn.Socket().(*net.TCPConn)); {
		case conn.Err() != nil:
			return conn.Err()
		case err != nil:
			return err
		case n > 0 && time.Now().After(end):
			return fmt.Errorf("the audit collector has stopped reading. %d bytes are still unacknowledged after %s", n, writeTime)
		case n > 0:
			settled = time.Time{}
		case settled.IsZero():
			settled = time.Now()
		case time.Since(settled) >= w.timing.settle:
			return nil
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-conn.Done():
			return conn.Err()
		case <-time.After(w.timing.settle / 10):
		}
	}
}
