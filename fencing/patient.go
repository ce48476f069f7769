package fencing

import "cmp"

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
