package fencing

import (
	"cmp"
	"time"
)

// Timing holds every deadline and interval of an operation. A field that is zero takes its default.
type Timing struct {
	OperationTimeout  time.Duration // whole operation, all levels; default 60 s
	OffAttemptTimeout time.Duration // one device, from first contact to proof of off; default 20 s
	OnAttemptTimeout  time.Duration // one device, from first contact to On; default 60 s, as a BMC may have to boot first
	ContactTimeout    time.Duration // longest time without any answer before a device is given up, also at first; default 4.9 s: the next level starts within 5 s
	CallTimeout       time.Duration // one call to a device; default 5 s
	CloseTimeout      time.Duration // logging out; default 1 s

	FastPollInterval time.Duration // interval of readings in the first FastPollDuration after the command; default 50 ms
	FastPollDuration time.Duration // default 5 s
	SlowPollInterval time.Duration // interval afterwards; default 1 s
	// ConfirmDelay is the time between the first Off reading and the one that confirms it; default 50 ms. A device that refreshes
	// what it tells needs more than one refresh: two readings of one refresh are one. Those in between count as signs of life.
	ConfirmDelay time.Duration
	// Linger is how long Off has to last, after the command, where it was read before: it may be the off phase of somebody's
	// reboot, or what a BMC says while it starts; default 20 s. An attempt that needs it may take so much longer.
	Linger time.Duration

	ResendInterval time.Duration // command again if it was accepted and has had no effect; default 5 s
	RetryInterval  time.Duration // command or connect again after an error; default 500 ms
}

func (t Timing) withDefaults() Timing {
	return Timing{
		OperationTimeout:  cmp.Or(t.OperationTimeout, 60*time.Second),
		OffAttemptTimeout: cmp.Or(t.OffAttemptTimeout, 20*time.Second),
		OnAttemptTimeout:  cmp.Or(t.OnAttemptTimeout, 60*time.Second),
		ContactTimeout:    cmp.Or(t.ContactTimeout, 4900*time.Millisecond),
		CallTimeout:       cmp.Or(t.CallTimeout, 5*time.Second),
		CloseTimeout:      cmp.Or(t.CloseTimeout, time.Second),
		FastPollInterval:  cmp.Or(t.FastPollInterval, 50*time.Millisecond),
		FastPollDuration:  cmp.Or(t.FastPollDuration, 5*time.Second),
		SlowPollInterval:  cmp.Or(t.SlowPollInterval, time.Second),
		ConfirmDelay:      cmp.Or(t.ConfirmDelay, 50*time.Millisecond),
		Linger:            cmp.Or(t.Linger, 20*time.Second),
		ResendInterval:    cmp.Or(t.ResendInterval, 5*time.Second),
		RetryInterval:     cmp.Or(t.RetryInterval, 500*time.Millisecond),
	}
}

// TimingOverrider is a Device that needs other times than those of the operation: a program that takes a second to start, a cloud
// that takes a minute to stop a machine, a device that refreshes its states every few seconds. Its fields that are not zero
// hold for this device alone; the operation as a whole keeps its limit. Patience is asked again after the first answer: a
// device that has shown then that its off phases can be told from off may have a shorter Linger.
type TimingOverrider interface {
	Device
	TimingOverrides() Timing
}

// timingFor is t with the device's own times in it.
func timingFor(dev Device, t Timing) Timing {
	p, ok := dev.(TimingOverrider)
	if !ok {
		return t
	}
	own := p.TimingOverrides()
	return Timing{
		OperationTimeout:  t.OperationTimeout,
		OffAttemptTimeout: cmp.Or(own.OffAttemptTimeout, t.OffAttemptTimeout),
		OnAttemptTimeout:  cmp.Or(own.OnAttemptTimeout, t.OnAttemptTimeout),
		ContactTimeout:    cmp.Or(own.ContactTimeout, t.ContactTimeout),
		CallTimeout:       cmp.Or(own.CallTimeout, t.CallTimeout),
		CloseTimeout:      cmp.Or(own.CloseTimeout, t.CloseTimeout),
		FastPollInterval:  cmp.Or(own.FastPollInterval, t.FastPollInterval),
		FastPollDuration:  cmp.Or(own.FastPollDuration, t.FastPollDuration),
		SlowPollInterval:  cmp.Or(own.SlowPollInterval, t.SlowPollInterval),
		ConfirmDelay:      cmp.Or(own.ConfirmDelay, t.ConfirmDelay),
		Linger:            cmp.Or(own.Linger, t.Linger),
		ResendInterval:    cmp.Or(own.ResendInterval, t.ResendInterval),
		RetryInterval:     cmp.Or(own.RetryInterval, t.RetryInterval),
	}
}
