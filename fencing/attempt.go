package fencing

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/quorate/quorate/internal/retry"
)

// Limits of one attempt.
const (
	contactTries = 3  // a BMC that refuses connections may be restarting; one that stays away must not hold up the next level
	maxCommands  = 10 // spread by Retry and Resend; a BMC that just switched off may refuse to switch on for seconds
	maxHushed    = 2  // commands that made the device silent instead of being answered; off after the last one only has to last
)

// attempt brings one device to one state and proves it.
type attempt struct {
	dev   Device
	t     Timing
	want  PowerState
	limit time.Duration // for the whole attempt, without Linger
	log   *DeviceEvidence
	begin func() error // Host.BeforeCommand; nil once it has agreed

	history History // valid as long as every reading is Off

	proves   EvidenceKind // of the reading that completed the proof
	last     Reading      // the latest one
	wasOn    bool         // one of them said On: what is off now has gone off since
	silent   bool         // the latest reading was not answered
	sent     bool         // a command went out that may have been carried out
	commands int          // commands given
	unsent   int          // commands that could not be given
	hushed   int          // commands after which the device did not answer a reading
	hush     int          // the latest of them
	answered time.Time    // when the first command was answered, however it was
	next     time.Time    // not before this is the command repeated
	ordered  time.Time    // when the latest command was answered, however it was
	taken    bool         // the device took one of them, or was so already, and has not forgotten it since
	effect   effect       // of the commands so far
	counts   time.Time    // when the command was answered after which the state has to last
	contact  time.Time    // the latest answer of any kind
	asked    time.Time    // when the latest reading was asked for
	row      int          // consecutive readings of want, the latest one included
	first    time.Time    // when the first of them was asked for
	since    time.Time    // when the first of them was answered: it was so from here until asked
}

// run returns nil once the state is proven. Its error says why it is not.
func (a *attempt) run(ctx context.Context) error {
	long, stop := context.WithDeadlineCause(ctx, a.end().Add(a.t.Linger), a.tooLong(a.limit+a.t.Linger))
	defer stop()
	ctx, cancel := context.WithDeadlineCause(long, a.end(), a.tooLong(a.limit))
	defer cancel()
	r, err := a.firstContact(ctx)
	if err != nil {
		return err
	}
	a.adoptHistory(r)
	if p, ok := a.dev.(TimingOverrider); ok { // it may have shown that it needs less
		a.t.Linger = min(a.t.Linger, cmp.Or(p.TimingOverrides().Linger, a.t.Linger))
	}
	return a.prove(ctx, long, r)
}

// again looks at a state that was proven before once more, and brings it about anew if it has changed.
func (a *attempt) again(ctx context.Context, until time.Time) error {
	ctx, cancel := context.WithDeadlineCause(ctx, until, a.tooLong(until.Sub(a.log.Started)))
	defer cancel()
	r, err := a.read(ctx)
	if err != nil {
		return err
	}
	return a.prove(ctx, ctx, r)
}

// end is when the attempt is over, unless a state has to last.
func (a *attempt) end() time.Time { return a.log.Started.Add(a.limit) }

func (a *attempt) tooLong(limit time.Duration) error {
	return fmt.Errorf("the device did not confirm power-%s within %v", a.want, limit)
}

// prove takes reading after reading, from r on, until the state is proven. Once it has to last, the long context holds.
func (a *attempt) prove(ctx, long context.Context, r Reading) error {
	for {
		a.count(r)
		if a.proven() {
			a.proves = r.OffEvidence
			return nil
		}
		wait := a.t.ConfirmDelay
		var err error
		if r.State != a.want || !a.taken && !a.unheard() {
			if wait, err = a.command(ctx); err != nil {
				return err
			}
		}
		if a.effect == lasting && a.row > 0 {
			ctx = long
		}
		if a.effect != none && a.row > 0 { // in between it is only seen whether the device answers
			wait = min(a.t.SlowPollInterval, a.remains(time.Now()))
		}
		if !retry.Sleep(ctx, a.pause(wait)) {
			return a.gaveUp(context.Cause(ctx))
		}
		if r, err = a.read(ctx); err != nil {
			return err
		}
	}
}

// noContact is why a device that says nothing is given up.
func noContact(t Timing) error {
	return fmt.Errorf("the device did not respond within %v of the first contact attempt", t.ContactTimeout)
}

// firstContact has one budget for connecting, logging in and the first reading together.
func (a *attempt) firstContact(ctx context.Context) (Reading, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, a.t.ContactTimeout, noContact(a.t))
	defer cancel()
	for try := 1; ; try++ {
		a.asked = time.Now()
		r, err := a.dev.Read(ctx)
		a.contact = time.Now()
		a.silent = err != nil
		if err == nil {
			r = r.sober()
			a.last = r
			a.log.step("first contact", nil)
			a.log.reading(r)
			return r, nil
		}
		a.log.step("first contact", err)
		a.discardHistory()
		if errors.Is(err, ErrPermanent) || try == contactTries || ctx.Err() != nil {
			return r, withCause(ctx, err)
		}
		if !retry.Sleep(ctx, a.t.RetryInterval) {
			return r, context.Cause(ctx)
		}
	}
}

// read takes one reading. No answer is an unknown reading, until the device has been silent for too long.
func (a *attempt) read(ctx context.Context) (Reading, error) {
	budget := min(a.t.CallTimeout, a.t.ContactTimeout-time.Since(a.contact))
	call, cancel := context.WithTimeout(ctx, max(budget, a.t.FastPollInterval))
	defer cancel()
	a.asked = time.Now()
	r, err := a.dev.Read(call)
	if err == nil {
		r = r.sober()
		a.contact, a.last, a.silent = time.Now(), r, false
		a.log.reading(r)
		return r, nil
	}
	a.log.step("read", err)
	a.silent = true
	if errors.Is(err, ErrPermanent) {
		return r, err
	}
	if ctx.Err() != nil {
		return r, a.gaveUp(context.Cause(ctx))
	}
	if silence := time.Since(a.contact); silence >= a.t.ContactTimeout {
		return r, fmt.Errorf("the device stopped responding for at least %v: %w", a.t.ContactTimeout, err)
	}
	return Reading{State: PowerUnknown}, nil
}

// pause is what is left of an interval between readings, which counts from one question to the next: what the answer took
// is part of it. Half of it is left to the device in any case, and all of it before a reading that confirms another one.
func (a *attempt) pause(interval time.Duration) time.Duration {
	if a.row > 0 {
		return interval
	}
	return max(interval/2, interval-time.Since(a.asked))
}

// command sends the command if it is due, and says how long to wait before the next reading. A device that does not answer
// is read until it does: the command before may have been carried out, and one more keeps a slow device from answering.
func (a *attempt) command(ctx context.Context) (time.Duration, error) {
	if begin := a.begin; begin != nil {
		asked := time.Now()
		if err := begin(); err != nil {
			return 0, err
		}
		a.begin, a.contact = nil, time.Now()
		if time.Since(asked) > a.t.FastPollInterval { // a proof rests on the reading just before the command
			return 0, nil
		}
	}
	if a.commands < maxCommands && !a.silent && !time.Now().Before(a.next) {
		return 0, a.send(ctx)
	}
	if !a.answered.IsZero() && time.Since(a.answered) > a.t.FastPollDuration {
		return a.t.SlowPollInterval, nil
	}
	return a.t.FastPollInterval, nil
}

// send gives the command. Whatever the answer is, the state that is read afterwards decides: BMCs answer with an error
// when the machine is off already, and with success when they do nothing.
func (a *attempt) send(ctx context.Context) error {
	if overdue(ctx) {
		return a.gaveUp(errPaused)
	}
	call, cancel := context.WithTimeout(ctx, a.t.CallTimeout)
	defer cancel()
	order := a.dev.Off
	if a.want == PowerOn {
		order = a.dev.On
	}
	err := order(call)
	if errors.Is(err, ErrNotSent) {
		a.unsent++
		a.log.step("prepare the command", err)
		a.next = time.Now().Add(a.t.RetryInterval * time.Duration(a.unsent))
		return nil
	}
	a.commands++
	a.log.step("command "+string(a.want), err)
	if errors.Is(err, ErrPermanent) {
		return err
	}
	a.took(err)
	if err == nil {
		a.trySkipLinger(ctx)
	}
	now := a.ordered
	a.contact = now
	a.sent = a.sent || !errors.Is(err, ErrAlreadyInState) // it may have gone through: allow a full silence from here
	if a.answered.IsZero() {
		a.answered = now
	}
	a.next = now.Add(a.t.ResendInterval)
	if err != nil {
		a.next = now.Add(a.t.RetryInterval * time.Duration(a.commands))
	}
	return nil
}

func (a *attempt) firstSeen() {
	a.log.deviceTime = 0
	if !a.answered.IsZero() {
		a.log.deviceTime = time.Since(a.answered)
	}
	a.log.DeviceTimeSeconds = seconds(a.log.deviceTime)
}

func (a *attempt) gaveUp(cause error) error {
	if a.want == PowerOff && a.last.State == PowerOff && a.effect == none {
		cause = fmt.Errorf("%w. The device reports off, but the host may not stay off, because the device accepted no power-off command", cause)
	}
	return fmt.Errorf("%w (last state %s, which the device reported as %q, after %d command(s))", cause, a.last.State, clip(a.last.Raw, maxRaw), a.commands)
}

// withCause puts the reason why ctx ended, where it has, before the error that this produced, unless that says it already.
func withCause(ctx context.Context, err error) error {
	if cause := context.Cause(ctx); cause != nil && !errors.Is(err, cause) {
		return fmt.Errorf("%w (%w)", cause, err)
	}
	return err
}

// errPaused is the end of an operation that was stopped longer than it had time.
var errPaused = errors.New("no command was sent, because the operation timed out while the witness was suspended")

// overdue says whether the time of an operation is over, although nothing has ended it yet. A process that was stopped
// wakes up with all of its timers due at once; a command that it sent then could come after a later one of its successor.
func overdue(ctx context.Context) bool {
	deadline, ok := ctx.Deadline()
	return ok && !time.Now().Before(deadline)
}
