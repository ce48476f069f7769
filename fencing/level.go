package fencing

import (
	"context"
	"sync"
	"time"

	"github.com/quorate/quorate/internal/panics"
)

// deviceRun is the attempt on one device of a fencing level, together with its result.
type deviceRun struct {
	attempt
	err error
}

// levelBarrier lets the devices of a fencing level wait until all of them are confirmed off.
type levelBarrier struct {
	mu      sync.Mutex
	pending int           // pending counts the devices that are not confirmed off, or no longer are.
	allOff  chan struct{} // allOff is closed when pending first reaches zero.
	once    sync.Once
}

// addPending adds n, which may be negative, to the number of devices that are not confirmed off. It
// releases the waiting devices when that number reaches zero.
func (t *levelBarrier) addPending(n int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.pending += n
	if t.pending == 0 {
		t.once.Do(func() { close(t.allOff) })
	}
}

// runLevel brings all devices of a fencing level to the wanted state concurrently, records their
// evidence, closes them, and returns the result for each device. number counts from 1.
//
// A power-off succeeds only if all devices were off at the same moment, because a host with two
// feeds keeps running if they go off one after the other. The first device that fails to power off
// cancels the others, so that the next level starts at once.
func (op *operation) runLevel(ctx context.Context, number int, devices Level, want PowerState) []*deviceRun {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	runs, until := op.newRuns(number, devices, want)
	var wg panics.Group
	start := func(run *deviceRun, work func(context.Context) error) {
		wg.Go(func() {
			// A panic in a driver becomes an error, so that the next level is still tried.
			run.err = panics.Try(func() error { return work(ctx) })
			run.evidence.Finished = time.Now()
			if run.err != nil && want == PowerOff {
				cancel(errLevelFailed)
			}
		})
	}
	barrier := &levelBarrier{pending: len(runs), allOff: make(chan struct{})}
	for _, run := range runs {
		start(run, func(ctx context.Context) error {
			err := run.run(ctx)
			if err == nil && want == PowerOff {
				err = run.keepOffUntilLevelOff(ctx, barrier, until)
			}
			return err
		})
	}
	wg.Wait()
	if want == PowerOff {
		// Read devices again until the readings of all devices overlap in time.
		for stale := staleRuns(runs); len(stale) > 0; stale = staleRuns(runs) {
			for _, run := range stale {
				start(run, func(ctx context.Context) error { return run.reconfirm(ctx, until) })
			}
			wg.Wait()
		}
	}
	for _, run := range runs {
		op.recordRun(run)
		op.closeDevice(ctx, run.dev)
	}
	return runs
}

// newRuns prepares one attempt for each device of a fencing level. For a power-off, each attempt
// takes the next entry of op.histories, which holds the caller's earlier observations of each
// device in the order of the levels. until is the latest deadline among the attempts, including
// Timing.Linger, the extra time for which an Off state may have to last.
func (op *operation) newRuns(number int, devices Level, want PowerState) (runs []*deviceRun, until time.Time) {
	runs = make([]*deviceRun, len(devices))
	for i, dev := range devices {
		evidence := &DeviceEvidence{
			Device: clipText(dev.Name(), maxText), Level: number, Kind: EvidenceUnknown,
			Steps: []Step{}, Readings: []Reading{}, Started: time.Now(),
		}
		timing := timingFor(dev, op.timing)
		limit := timing.OffAttemptTimeout
		if want == PowerOn {
			limit = timing.OnAttemptTimeout
		}
		runs[i] = &deviceRun{
			attempt: attempt{
				dev:           dev,
				timing:        timing,
				want:          want,
				limit:         limit,
				evidence:      evidence,
				beforeCommand: op.beforeCommand,
			},
		}
		if want == PowerOff && len(op.histories) > 0 {
			runs[i].setHistory(op.histories[0])
			op.histories = op.histories[1:]
		}
		if end := runs[i].deadline().Add(timing.Linger); end.After(until) {
			until = end
		}
	}
	return runs, until
}

// keepOffUntilLevelOff keeps reading a device that is confirmed off until the other devices of its
// level are off too, and powers it off again if its state changes. A PDU that restarts may restore
// power, and a single reading at the end would not reveal that. The function gives up at the time
// until.
func (a *attempt) keepOffUntilLevelOff(ctx context.Context, barrier *levelBarrier, until time.Time) error {
	ctx, cancel := context.WithDeadlineCause(ctx, until, a.timeoutError(until.Sub(a.evidence.Started)))
	defer cancel()
	for {
		barrier.addPending(-1)
		r, changed, err := a.waitForChange(ctx, barrier.allOff)
		if err != nil || !changed {
			return err
		}
		barrier.addPending(1)
		if err := a.driveUntilConfirmed(ctx, ctx, r); err != nil {
			return err
		}
	}
}

// waitForChange reads the device once per Timing.SlowPollInterval, and returns the first reading
// that fails or is not Off, with changed set to true. It returns with changed set to false when
// allOff is closed, or when ctx ends, as it does after another device has failed.
func (a *attempt) waitForChange(ctx context.Context, allOff <-chan struct{}) (r Reading, changed bool, err error) {
	for {
		timer := time.NewTimer(a.timing.SlowPollInterval)
		select {
		case <-allOff:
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
		// The reading extends the series of consecutive Off readings.
		a.streak++
	}
}

// staleRuns returns the runs whose device was last read before the slowest device of the level was
// off. It returns nil if any run has failed.
//
// Those devices must be read again. A PDU restart or an operator may have switched an outlet back
// on in the meantime, and the host would then never have been without power.
func staleRuns(runs []*deviceRun) []*deviceRun {
	// From this time on all devices were off, unless one has changed since its last reading.
	var allOffAt time.Time
	for _, r := range runs {
		if r.err != nil {
			return nil
		}
		// streakAnsweredAt is when the device answered the first of its current series of Off
		// readings.
		if r.streakAnsweredAt.After(allOffAt) {
			allOffAt = r.streakAnsweredAt
		}
	}
	var stale []*deviceRun
	for _, r := range runs {
		if r.lastReadAt.Before(allOffAt) {
			stale = append(stale, r)
		}
	}
	return stale
}
