package fencing

import (
	"cmp"
	"time"
)

// Timing holds every deadline and interval of an operation. A field that is zero takes its default.
type Timing struct {
	Operation time.Duration // whole operation, all levels; default 60 s
	Attempt   time.Duration // one device, from first contact to proof of off; default 20 s
	AttemptOn time.Duration // one device, from first contact to On; default 60 s, as a BMC may have to boot first
	Contact   time.Duration // longest time without any answer before a device is given up, also at first; default 4.9 s: the next level starts within 5 s
	Call      time.Duration // one call to a device; default 5 s
	Close     time.Duration // logging out; default 1 s

	Poll     time.Duration // interval of readings in the first PollFast after the command; default 50 ms
	PollFast time.Duration // default 5 s
	PollSlow time.Duration // interval afterwards; default 1 s
	// Confirm is the time between the first Off reading and the one that confirms it; default 50 ms. A device that refreshes
	// what it tells needs more than one refresh: two readings of one refresh are one. Those in between count as signs of life.
	Confirm time.Duration
	// Linger is how long Off has to last, after the command, where it was read before: it may be the off phase of somebody's
	// reboot, or what a BMC says while it starts; default 20 s. An attempt that needs it may take so much longer.
	Linger time.Duration

	Resend time.Duration // command again if it was accepted and has had no effect; default 5 s
	Retry  time.Duration // command or connect again after an error; default 500 ms
}

func (t Timing) withDefaults() Timing {
	return Timing{
		Operation: cmp.Or(t.Operation, 60*time.Second),
		Attempt:   cmp.Or(t.Attempt, 20*time.Second),
		AttemptOn: cmp.Or(t.AttemptOn, 60*time.Second),
		Contact:   cmp.Or(t.Contact, 4900*time.Millisecond),
		Call:      cmp.Or(t.Call, 5*time.Second),
		Close:     cmp.Or(t.Close, time.Second),
		Poll:      cmp.Or(t.Poll, 50*time.Millisecond),
		PollFast:  cmp.Or(t.PollFast, 5*time.Second),
		PollSlow:  cmp.Or(t.PollSlow, time.Second),
		Confirm:   cmp.Or(t.Confirm, 50*time.Millisecond),
		Linger:    cmp.Or(t.Linger, 20*time.Second),
		Resend:    cmp.Or(t.Resend, 5*time.Second),
		Retry:     cmp.Or(t.Retry, 500*time.Millisecond),
	}
}

// Patient is a Device that needs other times than those of the operation: a program that takes a second to start, a cloud
// that takes a minute to stop a machine, a device that refreshes its states every few seconds. Its fields that are not zero
// hold for this device alone; the operation as a whole keeps its limit. Patience is asked again after the first answer: a
// device that has shown then that its off phases can be told from off may have a shorter Linger.
type Patient interface {
	Device
	Patience() Timing
}

// timingFor is t with the device's own times in it.
func timingFor(dev Device, t Timing) Timing {
	p, ok := dev.(Patient)
	if !ok {
		return t
	}
	own := p.Patience()
	return Timing{
		Operation: t.Operation,
		Attempt:   cmp.Or(own.Attempt, t.Attempt),
		AttemptOn: cmp.Or(own.AttemptOn, t.AttemptOn),
		Contact:   cmp.Or(own.Contact, t.Contact),
		Call:      cmp.Or(own.Call, t.Call),
		Close:     cmp.Or(own.Close, t.Close),
		Poll:      cmp.Or(own.Poll, t.Poll),
		PollFast:  cmp.Or(own.PollFast, t.PollFast),
		PollSlow:  cmp.Or(own.PollSlow, t.PollSlow),
		Confirm:   cmp.Or(own.Confirm, t.Confirm),
		Linger:    cmp.Or(own.Linger, t.Linger),
		Resend:    cmp.Or(own.Resend, t.Resend),
		Retry:     cmp.Or(own.Retry, t.Retry),
	}
}
