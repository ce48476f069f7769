package pairs

import (
	"context"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/api"
)

// RunLateRelease cuts a synchronous primary off from its replica and the witnesses, and ends the
// partition when they begin to fence it. The primary's release of the lease thus arrives during the
// power-off. The replica has every acknowledged write, so it must be promoted.
func RunLateRelease(t testing.TB, o Options) {
	// The primary needs time to notice that its replica is unreachable, before it steps down.
	o.TTL = 15 * time.Second
	o.ClusterYAML = "fast_failover: off"
	p := Open(t, o)
	primary := p.Heal(t)
	replica := primary.Peer
	p.waitUntilEligible(t, replica)
	// The delay must be shorter than the interval at which the witnesses repeat the command.
	primary.BMC.SetPowerDelay(t, 4*time.Second)
	epoch := must.Get(p.View(t.Context()))(t).Epoch

	failedAt := time.Now()
	// The client still reaches the primary, so its writes wait for the replica.
	cutWitnesses(t, p, primary, nil)
	cutPeer(t, p, primary, nil)
	p.waitForEvent(t, "planned-fence-off", failedAt)
	p.Lab.Heal(t, primary.Host)
	p.waitForEvent(t, "primary-failed", failedAt) // Only the primary's own release causes this event.
	primary.BMC.WaitOff(t, lab.DefaultTimeout, failedAt)
	p.waitForWrite(t, replica, failedAt)
	must.Equal(t, must.Get(p.View(t.Context()))(t).Epoch, epoch+1, "the epoch after one failover")
	primary.BMC.SetPowerDelay(t, 0)
	p.Heal(t)
	must.Equal(t, len(p.CheckInvariants(t).Acked), 0, "lost writes")
}

// waitForEvent waits until the witnesses have recorded an event of the given kind after since.
func (p *Pair) waitForEvent(t testing.TB, kind string, since time.Time) {
	t.Helper()
	lab.Wait(t, lab.DefaultTimeout, "the event "+kind, func(ctx context.Context) error {
		var body struct{ Events []*api.Event }
		if err := p.Witnesses.Get(ctx, "/v1/events?consistent=true&kind="+kind, &body); err != nil {
			return err
		}
		count := len(body.Events)
		return lab.ErrorUnless(count > 0 && body.Events[count-1].Time.After(since), body.Events)
	})
}
