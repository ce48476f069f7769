package fencing

import (
	"cmp"
	"time"
)

// Timing holds every deadline and interval of an operation. A field that is zero takes its default.
type Timing struct {
	// OperationTimeout limits the whole operation, with all levels. The default is 60 s, or 75 s
	// if a device has a longer OffAttemptTimeout of its own.
	OperationTimeout time.Duration
	// OffAttemptTimeout limits one device, from the first contact until Off is confirmed. The
	// default is 20 s. For a time longer than OperationTimeout, see Result.SlowOffTimeout.
	OffAttemptTimeout time.Duration
	// OnAttemptTimeout limits one device, from the first contact until it reads On. The default is
	// 60 s, because a BMC may have to boot first.
	OnAttemptTimeout time.Duration
	// ContactTimeout is the longest time without any response before a device is given up,
	// including at the first contact. The default is 4.9 s, so that the next level starts within 5
	// s.
	ContactTimeout time.Duration
	CallTimeout    time.Duration // CallTimeout limits one call to a device. The default is 5 s.
	CloseTimeout   time.Duration // CloseTimeout limits the logout from a device. The default is 1 s.

	// FastPollInterval is the time between readings just after the command. The default is 50 ms.
	FastPollInterval time.Duration
	// FastPollDuration is how long after the command FastPollInterval applies. The default is 5 s.
	FastPollDuration time.Duration
	// SlowPollInterval is the time between readings after FastPollDuration. The default is 1 s.
	SlowPollInterval time.Duration
	// ConfirmDelay is the time between the first Off reading and the one that confirms it. The
	// default is 50 ms. For a device that refreshes its reported state periodically, it must exceed
	// the refresh interval, because two readings within one refresh show the same sample. Readings
	// in between only show that the device still responds.
	ConfirmDelay time.Duration
	// Linger is how long Off must last after the command if the device already read Off before it.
	// Such an Off may be the off phase of a reboot by someone else, or what a BMC reports while it
	// starts. An attempt that needs this wait may exceed its timeout by as much. The default is 20
	// s.
	Linger time.Duration

	// ResendInterval is the time after which an accepted command without effect is repeated. The
	// default is 5 s.
	ResendInterval time.Duration
	// RetryInterval is the time after which a failed command or connection is tried again. The
	// default is 500 ms.
	RetryInterval time.Duration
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

// TimingOverrider is a [Device] that needs other times than those of the operation. Examples are a
// program that takes a second to start, a cloud that takes a minute to stop a machine, and a device
// that refreshes its states only every few seconds.
//
// The nonzero fields that TimingOverrides returns apply to this device alone. The device still has
// to fit into the OperationTimeout, and to leave time for the later fencing levels. The method is
// called again after the device's first response. A device that has shown by then that it can tell
// the off phase of a reboot from a lasting Off may return a shorter Linger.
type TimingOverrider interface {
	Device
	// TimingOverrides returns the times that differ for this device. The other fields are zero.
	TimingOverrides() Timing
}

// timingFor returns t with the nonzero overrides of a [TimingOverrider] applied, except for
// OperationTimeout. For any other device it returns t unchanged.
func timingFor(dev Device, t Timing) Timing {
	overrider, ok := dev.(TimingOverrider)
	if !ok {
		return t
	}
	own := overrider.TimingOverrides()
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
