package fencing

import (
	"context"
	"errors"
	"time"

	"github.com/quorate/quorate/internal/retry"
)

const (
	// MaxReadingGap is the longest time between two Off readings that still count as consecutive.
	// It is far shorter than a restart of a BMC or a boot of a host.
	MaxReadingGap = 5 * time.Second

	// bootTimeTolerance covers BMCs that compute their boot time from their clock and their uptime.
	bootTimeTolerance = 2 * time.Second
)

// History is what the caller observed of one device before a power-off. It shortens the wait
// (Timing.Linger) for a host that is already off. The zero value shortens nothing.
//
// The wait guards against two things. A BMC that has just restarted may report Off while its host
// runs. And a host may be in the off phase of a power cycle that continues despite the command.
type History struct {
	// OffSince and OffUntil bound a series of consecutive Off readings, as [Watch] reports them.
	// If the operation continues the series, Linger counts from OffSince instead of the command.
	OffSince time.Time
	OffUntil time.Time

	// BootTime is the Reading.BootTime of a recent On reading. Linger is skipped if the device
	// reports the same boot time now, reports Off before and after a command that it accepts, and
	// HostUnreachable returns true. Set BootTime only if the device is known to control this host,
	// and if it is harmless when the host boots again.
	BootTime time.Time

	// HostUnreachable reports whether the host has shown no sign of life since the operation
	// started. It may block briefly.
	HostUnreachable func(context.Context) bool

	// UnfinishedStop is the DeviceEvidence.UnfinishedStop of the previous power-off, which may have
	// run in another process. The caller must pass it on, or a retry could confirm a host that can
	// still write. See [StopTracker].
	UnfinishedStop string
}

// StopTracker is a [Device] that can give up on a power-off and then report Off, although the host can
// still write. Only an attempt that has seen the slow power-off knows that Off may be false, so each
// attempt passes that knowledge to the next one.
type StopTracker interface {
	Device
	// UnfinishedStop names the places, such as hypervisors, at which a power-off was not seen to
	// finish. It returns "" if there are none.
	UnfinishedStop() string
	// RecallUnfinishedStop gives the device an earlier result of UnfinishedStop, before the device
	// connects. The device must not report Off until it knows that those power-offs have finished.
	RecallUnfinishedStop(places string)
}

// setHistory gives the attempt and its device the caller's earlier observations.
func (a *attempt) setHistory(history History) {
	a.history = history
	a.evidence.UnfinishedStop = history.UnfinishedStop
	if tracker, ok := a.dev.(StopTracker); ok {
		tracker.RecallUnfinishedStop(history.UnfinishedStop)
	}
}

// adoptHistory drops the caller's series of Off readings unless the attempt's first reading
// continues it, which requires an Off reading within MaxReadingGap.
func (a *attempt) adoptHistory(first Reading) {
	if first.State != PowerOff || time.Since(a.history.OffUntil) > MaxReadingGap {
		a.history.OffSince = time.Time{}
	}
}

// discardHistory forgets the caller's observations, so that the full Timing.Linger applies. It is
// called after every reading that is not Off, and after every reading that failed.
func (a *attempt) discardHistory() {
	a.history = History{}
	a.evidence.SkippedLinger = false
}

// trySkipLinger waives the wait for Timing.Linger if the host was already off, the device has not
// restarted since it last read On, and the host is unreachable too (see History.BootTime). The wait
// applies only while a.effect is effectMustLast, and setting a.evidence.SkippedLinger waives it.
//
// It is called only after a command that the device accepted. A refusal (ErrAlreadyInState) is not
// enough, because only an accepted command cuts the power of a host about which the BMC is wrong.
func (a *attempt) trySkipLinger(ctx context.Context) {
	history := a.history
	if a.effect != effectMustLast || history.BootTime.IsZero() || history.HostUnreachable == nil {
		return
	}
	sameBoot := a.lastReading.BootTime.Sub(history.BootTime).Abs() <= bootTimeTolerance
	if a.lastReading.State == PowerOff && sameBoot && history.HostUnreachable(ctx) {
		a.evidence.SkippedLinger = true
		a.evidence.recordStep("skipped the usual wait to see that the host stays off. The device reports off, and "+
			"the host is unreachable. The device also passed an earlier test", nil)
	}
}

// Watch reads a device once every Timing.SlowPollInterval and sends no command. After each reading
// it reports the current series of consecutive Off readings, or zero times if there is none. Watch
// closes the device and returns when ctx ends or the device fails with ErrPermanent.
func Watch(ctx context.Context, dev Device, t Timing, report func(offSince, offUntil time.Time)) {
	t = timingFor(dev, t.withDefaults())
	op := &operation{timing: t}
	defer op.closing.Wait()
	defer op.closeDevice(ctx, dev)
	var since, until time.Time
	for {
		asked := time.Now()
		call, cancel := context.WithTimeout(ctx, t.CallTimeout)
		r, err := dev.Read(call)
		cancel()
		if ctx.Err() != nil {
			return // An interrupted reading says nothing about the device.
		}
		switch {
		case err != nil || r.reconciledWithParts().State != PowerOff:
			since, until = time.Time{}, time.Time{}
		case time.Since(until) > MaxReadingGap:
			since, until = time.Now(), asked
		default:
			until = asked
		}
		report(since, until)
		if errors.Is(err, ErrPermanent) || !retry.Sleep(ctx, t.SlowPollInterval) {
			return
		}
	}
}
