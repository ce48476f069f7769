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

// worker forwards audit events to one syslog collector.
type worker struct {
	*Forwarder
	spec audit.Collector
	// failingSince is the time of the first failure after a success. It is zero while delivery
	// works.
	failingSince time.Time
}

// run connects to the collector and sends events until ctx is canceled. After a failure, it
// reconnects with exponential backoff. It logs only the first of consecutive failures.
func (w *worker) run(ctx context.Context) {
	pause := w.timing.retry
	for ctx.Err() == nil {
		progressed, err := w.runSession(ctx)
		if ctx.Err() != nil {
			return
		}
		if progressed || w.failingSince.IsZero() {
			w.failingSince = time.Now()
			pause = w.timing.retry
			w.Log.Warn(
				"cannot send events to an audit collector",
				"collector", w.spec.Name, "err", err,
			)
		}
		w.reportStall(ctx, err)
		retry.Sleep(ctx, pause)
		pause = retry.Backoff(pause, maxRetryDelay)
	}
}

// reportStall records in the Raft log that delivery is stalled, or that undelivered events will
// soon be deleted from the archive. It does so once for each stage, and only if events are waiting
// and the failure has lasted for timing.stall.
func (w *worker) reportStall(ctx context.Context, err error) {
	progress := w.Node.State().CollectorProgress(w.spec.Name)
	if progress == nil || time.Since(w.failingSince) < w.timing.stall || w.Node.State().LastEventSeq() == progress.Seq {
		return
	}
	stage := audit.ForwardStalled
	if w.Archive.IsNearPruning(progress.Seq) {
		stage = audit.ForwardAtRisk
	}
	if stage > progress.Stage {
		w.recordProgress(ctx, audit.RecordForwardProgress{
			Collector: w.spec.Name,
			Seq:       progress.Seq,
			Stage:     stage,
			Reason:    err.Error(),
		})
	}
}

// recordProgress commits the collector's progress to the Raft log, and reports whether that
// succeeded.
func (w *worker) recordProgress(ctx context.Context, progress audit.RecordForwardProgress) bool {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	_, err := w.Node.Propose(ctx, progress)
	if err != nil && ctx.Err() == nil {
		w.Log.Info("cannot record which events an audit collector has received. The collector may receive some "+
			"events twice",
			"collector", w.spec.Name, "err", err)
	}
	return err == nil
}

// dial opens a TLS connection to the collector. It verifies the collector with the configured CA or
// the system's CAs, and presents a client certificate on request.
func (w *worker) dial(ctx context.Context) (*syslog.Conn, error) {
	cfg := &tls.Config{MinVersion: tls.VersionTLS12, ServerName: w.spec.ServerName}
	if cfg.ServerName == "" {
		// The address was validated with the configuration.
		cfg.ServerName, _, _ = net.SplitHostPort(w.spec.Address)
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
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	return syslog.Dial(ctx, "tcp", w.spec.Address, cfg)
}

// runSession opens one connection and sends events until it fails or ctx is canceled. It records
// the progress in the Raft log after each delivered batch, and reports whether it has recorded any.
func (w *worker) runSession(ctx context.Context) (progressed bool, err error) {
	conn, err := w.dial(ctx)
	if err != nil {
		return false, err
	}
	defer conn.Close()
	for {
		changed := w.Node.Changed()
		progress := w.Node.State().CollectorProgress(w.spec.Name)
		if progress == nil {
			return progressed, errors.New("the audit collector was just removed from the configuration")
		}
		upTo, lost, err := w.sendBatch(conn, progress.Seq)
		if err != nil {
			return progressed, err
		}
		if upTo > progress.Seq || progress.Stage != audit.ForwardOK {
			if err := w.awaitDelivery(ctx, conn); err != nil {
				return progressed, err
			}
			next := audit.RecordForwardProgress{Collector: w.spec.Name, Seq: upTo}
			if lost != "" {
				next.Stage = audit.ForwardLost
				next.Reason = lost
			}
			if !w.recordProgress(ctx, next) {
				return progressed, errors.New(
					"the witnesses could not record which events the collector has received. Quorate retries " +
						"automatically. Check that the witnesses have quorum",
				)
			}
			progressed = true
			w.failingSince = time.Time{}
			continue
		}
		select {
		case <-ctx.Done():
			return progressed, ctx.Err()
		case <-conn.Done():
			return progressed, conn.Err()
		case <-changed: // Limit the rate: the state changes often, but rarely has a new event.
			retry.Sleep(ctx, w.timing.settle/10)
		}
	}
}

// errBatchFull ends the iteration over events when a batch is complete.
var errBatchFull = errors.New("enough")

// sendBatch writes up to batchSize events that follow event after, and returns the sequence number
// of the last one. If the next events were already deleted from the archive, it first sends an
// alert about them to the collector, and returns the alert's text in lost.
func (w *worker) sendBatch(conn *syslog.Conn, after uint64) (upTo uint64, lost string, err error) {
	if err := conn.SetDeadline(time.Now().Add(writeTimeout)); err != nil {
		return after, "", err
	}
	source, count := w.Source(), 0
	sendEvent := func(ev *entry.Event) error {
		if ev.Seq > after+1 && count == 0 {
			lost = fmt.Sprintf("events %d to %d were deleted from the audit archive before the collector received them",
				after+1, ev.Seq-1)
			gap := entry.Event{
				Kind:     audit.NoteGap,
				Severity: entry.SeverityAlert,
				Wall:     ev.Wall,
				Message:  message.Text(lost),
			}
			if err := conn.Write(source.FormatSyslog(&gap, w.spec.Format)); err != nil {
				return err
			}
		}
		count++
		if count > batchSize {
			return errBatchFull
		}
		upTo = ev.Seq
		return conn.Write(source.FormatSyslog(ev, w.spec.Format))
	}
	upTo = after
	if err := w.forEachEvent(after+1, sendEvent); err != nil && !errors.Is(err, errBatchFull) {
		return after, "", err
	}
	return upTo, lost, conn.Flush()
}

// forEachEvent calls f for each event from seq on. It reads the archive only if the state no longer
// has event seq, because reading the archive for each new event would be slow.
func (w *worker) forEachEvent(seq uint64, f func(*entry.Event) error) error {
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

// awaitDelivery waits until the collector's host has acknowledged all sent bytes over TCP, and then
// for timing.settle. Syslog has no acknowledgments of its own. A collector that crashes loses the
// data that it has not read, and the additional wait detects this by the closed connection.
func (w *worker) awaitDelivery(ctx context.Context, conn *syslog.Conn) error {
	acknowledgedAt := time.Time{}
	for deadline := time.Now().Add(writeTimeout); ; {
		switch unacknowledged, err := unacknowledgedBytes(conn.Socket().(*net.TCPConn)); {
		case conn.Err() != nil:
			return conn.Err()
		case err != nil:
			return err
		case unacknowledged > 0 && time.Now().After(deadline):
			return fmt.Errorf("the audit collector has stopped reading from the connection. "+
				"The collector has not acknowledged the last %d bytes within %s",
				unacknowledged, writeTimeout)
		case unacknowledged > 0:
			acknowledgedAt = time.Time{}
		case acknowledgedAt.IsZero():
			acknowledgedAt = time.Now()
		case time.Since(acknowledgedAt) >= w.timing.settle:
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
