package syslog

import (
	"cmp"
	"context"
	"crypto/tls"
	"log/slog"
	"time"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/audit"
	"github.com/quorate/quorate/witness/audit/archive"
	"github.com/quorate/quorate/witness/entry"
)

// Archive has the events that the state does not have any more.
type Archive interface {
	// ForEach gives the events from seq on to f, oldest first, until it returns an error.
	ForEach(seq uint64, f func(*entry.Event) error) error
	// IsNearPruning says whether the event after seq is about to be cut off.
	IsNearPruning(seq uint64) bool
}

// Forwarder sends while its witness leads.
type Forwarder struct {
	Node    witness.Node
	Archive Archive
	Source  func() archive.Source
	// ClientCertificate is shown to collectors that ask for a certificate; may be nil.
	ClientCertificate func() *tls.Certificate
	Log               *slog.Logger

	timing timing
}

// timing is shorter in tests.
type timing struct {
	settle time.Duration // how long a connection has to live after its data was acknowledged
	stall  time.Duration // after it a collector that takes nothing is an alert
	retry  time.Duration // first pause between two connections
}

var usual = timing{settle: time.Second, stall: time.Minute, retry: time.Second}

const (
	look      = time.Second // for a change of leader, which the state does not tell
	maxRetry  = 30 * time.Second
	dialTime  = 10 * time.Second
	writeTime = 30 * time.Second
	batchSize = 1000
)

// running is the worker of one collector as it was declared.
type running struct {
	spec audit.Collector
	stop func()
}

// Run sends to every declared collector while this witness leads, until ctx ends.
func (f *Forwarder) Run(ctx context.Context) error {
	f.timing = cmp.Or(f.timing, usual)
	workers := map[string]*running{}
	defer func() {
		for _, w := range workers {
			w.stop()
		}
	}()
	ticker := time.NewTicker(look)
	defer ticker.Stop()
	for {
		f.adjust(ctx, workers)
		select {
		case <-ctx.Done():
			return nil
		case <-ticker.C:
		}
	}
}

// adjust starts and stops workers as the configuration and the leadership say.
func (f *Forwarder) adjust(ctx context.Context, workers map[string]*running) {
	leads, cfg := f.Node.IsLeader(), f.Node.State().Config
	for name, w := range workers {
		if spec := cfg.Collector(name); !leads || spec == nil || *spec != w.spec {
			w.stop()
			delete(workers, name)
		}
	}
	for _, spec := range cfg.Collectors {
		if !leads || workers[spec.Name] != nil {
			continue
		}
		wctx, cancel := context.WithCancel(ctx)
		var done panics.Jobs
		done.Loop(wctx, func() { (&worker{Forwarder: f, spec: spec}).run(wctx) })
		workers[spec.Name] = &running{spec, func() { cancel(); done.Wait() }}
	}
}
