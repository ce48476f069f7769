package fence

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/quorate/quorate/witness/cluster"
)

// deferral stops a retried power-off between the first answer of a device and the first command.
// After a site failure the device and its host become reachable together, and the host must get
// the chance to step down or reclaim its lease.
type deferral struct {
	// check is the fencing.Host.BeforeCommand of the power-off.
	check func() error
	// reason is set by check if the power-off was deferred.
	reason string
}

// deferralFor returns the deferral of an action, or nil if the action has no DeferIf condition.
// If the power-off is not deferred, begin decides; it may be nil.
func (f *Fencer) deferralFor(ctx context.Context, a *cluster.Action, begin func() error) *deferral {
	if a.DeferIf == "" {
		return nil
	}
	d := &deferral{}
	d.check = sync.OnceValue(func() error {
		switch {
		case a.DeferIf == cluster.DeferIfDeviceAnswers:
			d.reason = "the power-off was postponed. The fence device is reachable again, so " + a.Host + " is given time to rejoin"
		case f.Liveness != nil && f.Liveness.SignOfLifeSince(ctx, a.Host, time.Now(), lookAtLeisure) != "":
			d.reason = "the power-off was postponed. Host " + a.Host + " is reachable, so its primary is given time to step down or reclaim its lease"
		case begin != nil:
			return begin()
		default:
			return nil
		}
		return errors.New(d.reason)
	})
	return d
}
