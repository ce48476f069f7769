package syslog

import (
	"cmp"
	"context"
	"crypto/tls"
	"log/slog"
	"time"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/internal/tick"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/audit"
	"github.com/quorate/quorate/witness/audit/archive"
	"github.com/quorate/quorate/witness/entry"
)

// Archive provides the old events that the replicated state no longer has.
type Archive interface {
	// ForEach calls f for each event from seq on, oldest first, until f returns an error.
	ForEach(seq uint64, f func(*entry.Event) error) error
	// IsNearPruning reports whether the event after seq will soon be deleted.
	IsNearPruning(seq uint64) bool
}

// Forwarder sends audit events to the syslog collectors while its witness is the Raft leader.
type Forwarder struct {
	Node    witness.Node
	Archive Archive
	Source  func() archive.Source
	// ClientCertificate returns the certificate for collectors that request one. It may be nil.
	ClientCertificate func() *tls.Certificate
	Log               *slog.Logger

	timing timing
}

// timing holds the delays that tests shorten.
type timing struct {
	// settle is how long a connection must stay open after TCP has acknowledged its data.
	settle time.Duration
	stall  time.Duration // stall is how long delivery must fail before an alert is raised.
	retry  time.Duration // retry is the initial delay between two connection attempts.
}

var defaultTiming = timing{settle: time.Second, stall: time.Minute, retry: time.Second}

const (
	// Polling is needed because a change of the Raft leader does not change the state.
	pollInterval  = time.Second
	maxRetryDelay = 30 * time.Second
	dialTimeout   = 10 * time.Second
	writeTimeout  = 30 * time.Second
	batchSize     = 1000
)

// workerHandle controls the worker of one collector. It has the configuration with which the worker
// was started, and a function that stops the worker and waits for it.
type workerHandle struct {
	spec audit.Collector
	stop func()
}

// Run forwards events to all configured collectors whenever this witness is the Raft leader. It
// returns when ctx is canceled.
func (f *Forwarder) Run(ctx context.Context) error {
	f.timing = cmp.Or(f.timing, defaultTiming)
	workers := map[string]*workerHandle{}
	defer func() {
		for _, w := range workers {
			w.stop()
		}
	}()
	ticker := tick.NewTicker(pollInterval)
	defer ticker.Stop()
	for {
		f.reconcileWorkers(ctx, workers)
		select {
		case <-ctx.Done():
			return nil
		case <-ticker.C:
		}
	}
}

// reconcileWorkers keeps one worker running for each configured collector on the Raft leader, and
// none on other witnesses. It restarts a worker whose configuration has changed.
func (f *Forwarder) reconcileWorkers(ctx context.Context, workers map[string]*workerHandle) {
	isLeader, cfg := f.Node.IsLeader(), f.Node.State().Config
	for name, w := range workers {
		if spec := cfg.Collector(name); !isLeader || spec == nil || *spec != w.spec {
			w.stop()
			delete(workers, name)
		}
	}
	for _, spec := range cfg.Collectors {
		if !isLeader || workers[spec.Name] != nil {
			continue
		}
		wctx, cancel := context.WithCancel(ctx)
		var done panics.Jobs
		done.Loop(wctx, func() { (&worker{Forwarder: f, spec: spec}).run(wctx) })
		workers[spec.Name] = &workerHandle{spec, func() { cancel(); done.Wait() }}
	}
}
