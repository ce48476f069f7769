package fencing

import (
	"context"
	"sync"
	"time"

	"github.com/quorate/quorate/internal/panics"
)

// run is one device's part in a level.
type run struct {
	attempt
	err error
}

// together lets the devices of a level wait for each other.
type together struct {
	mu   sync.Mutex
	open int           // devices that have not proven their state, or not any more
	all  chan struct{} // closed once there was none
	once sync.Once
}

func (t *together) add(n int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.open += n; t.open == 0 {
		t.once.Do(func() { close(t.all) })
	}
}

// level drives all devices of a level at the same time. The first that fails to switch off stops the others, so that
// the next level starts at once.
func (op *operation) level(ctx context.Context, n int, devices Level, want PowerState) []*run {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	runs := make([]*run, len(devices))
	var until time.Time // the end of the last attempt
	for i, dev := range devices {
		log := &DeviceEvidence{
			Device: clip(dev.Name(), maxText), Level: n, Kind: EvidenceUnknown,
			Steps: []Step{}, Readings: []Reading{}, Started: time.Now(),
		}
		t := timingFor(dev, op.t)
		limit := t.OffAttemptTimeout
		if want == PowerOn {
			limit = t.OnAttemptTimeout
		}
		runs[i] = &run{attempt: attempt{dev: dev, t: t, want: want, limit: limit, log: log, begin: op.begin}}
		if want == PowerOff && len(op.histories) > 0 {
			runs[i].history, op.histories = op.histories[0], op.histories[1:]
		}
		if end := runs[i].end().Add(t.Linger); end.After(until) {
			until = end
		}
	}
	var wg panics.Group
	start := func(r *run, work func(context.Context) error) {
		wg.Go(func() {
			r.err = panics.Try(func() error { return work(ctx) }) // The next level is still tried.
			r.log.Finished = time.Now()
			if r.err != nil && want == PowerOff {
				cancel(errLevelFailed)
			}
		})
	}
	others := &together{open: len(runs), all: make(chan struct{})}
	for _, r := range runs {
		start(r, func(ctx context.Context) error {
			err := r.run(ctx)
			if err == nil && want == PowerOff {
				err = r.watch(ctx, others, until)
			}
			return err
		})
	}
	wg.Wait()
	for late := apart(runs); want == PowerOff && len(late) > 0; late = apart(runs) {
		for _, r := range late {
			start(r, func(ctx context.Context) error { return r.again(ctx, until) })
		}
		wg.Wait()
	}
	for _, r := range runs {
		op.record(r)
		op.close(ctx, r.dev)
	}
	return runs
}

// watch looks at a device that is off until the others are off as well, and switches it off again if it has changed: a PDU that
// restarts may give power again, and a single look afterwards would not tell.
func (a *attempt) watch(ctx context.Context, others *together, until time.Time) error {
	ctx, cancel := context.WithDeadlineCause(ctx, until, a.tooLong(until.Sub(a.log.Started)))
	defer cancel()
	for {
		others.add(-1)
		r, changed, err := a.changed(ctx, others.all)
		if err != nil || !changed {
			return err
		}
		others.add(1)
		if err := a.prove(ctx, ctx, r); err != nil {
			return err
		}
	}
}

// changed looks until the others are off as well, or one of them has failed, and returns the first reading that does not say off.
func (a *attempt) changed(ctx context.Context, all <-chan struct{}) (r Reading, changed bool, err error) {
	for {
		timer := time.NewTimer(a.t.SlowPollInterval)
		select {
		case <-all:
			timer.Stop()
			return r, false, nil
		case <-ctx.Done():
			timer.Stop()
			return r, false, nil
		case <-timer.C:
		}
		r, err = a.read(ctx)
		switch {
		case ctx.Err() != nil:
			return r, false, nil
		case err != nil || r.State != a.want:
			return r, true, err
		}
		a.row++
	}
}

// apart returns the runs of a proven level that were last looked at before the slowest of them was off. A PDU that has
// restarted meanwhile, or a person, may have switched its outlet on again: the host would never have been without power.
func apart(runs []*run) []*run {
	var all time.Time // from here on all of them were off, unless one has changed since it was read
	for _, r := range runs {
		if r.err != nil {
			return nil
		}
		if r.since.After(all) {
			all = r.since
		}
	}
	var late []*run
	for _, r := range runs {
		if r.asked.Before(all) {
			late = append(late, r)
		}
	}
	return late
}
