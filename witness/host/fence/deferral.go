package fence

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/quorate/quorate/witness/cluster"
)

// deferral stops a retried power-off between the first response of a device and the first command.
// After a site failure, the device and its host become reachable together, and the host must get
// the chance to step down or reclaim its lease.
type deferral struct {
	// check is the fencing.Host.BeforeCommand of the power-off.
	check func() error
	// reason is set by check if the power-off was deferred.
	reason string
}

// deferralFor returns the deferral of an action, or nil if the action has no DeferIf condition.
// With DeferIfDeviceAnswers, the power-off is deferred as soon as a device responds. With
// DeferIfHostAnswers, it is deferred only if the host then shows a sign of life. If the power-off
// is not deferred, the deferral's check returns the result of beforeCommand, which may be nil.
func (f *Fencer) deferralFor(ctx context.Context, action *cluster.Action, beforeCommand func() error) *deferral {
	if action.DeferIf == "" {
		return nil
	}
	d := &deferral{}
	d.check = sync.OnceValue(func() error {
		switch {
		case action.DeferIf == cluster.DeferIfDeviceAnswers:
			d.reason = "host " + action.Host + " may be booting after a power outage. " +
				"Its fence device has just become reachable again. " +
				"Quorate postponed the power-off to give the host time to rejoin"
		case f.Liveness != nil && f.Liveness.SignOfLifeSince(ctx, action.Host, time.Now(), longLivenessWindow) != "":
			d.reason = "host " + action.Host + " is reachable, so Quorate postponed the power-off. " +
				"Quorate is waiting for the primary to step down or reclaim its lease"
		case beforeCommand != nil:
			return beforeCommand()
		default:
			return nil
		}
		return errors.New(d.reason)
	})
	return d
}
