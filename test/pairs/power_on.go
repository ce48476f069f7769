package pairs

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

// RunPowerOnAfterFailover crashes the host of a synchronous primary. The witnesses must fence the
// host, and power it on again after the replica's promotion. No operator takes part.
func RunPowerOnAfterFailover(t testing.TB, o Options) {
	p, former := openWithAutomaticPowerOn(t, o)
	failedAt := time.Now()
	p.CutPower(t, former)
	former.BMC.WaitOff(t, lab.DefaultTimeout, failedAt)

	p.bootAfterPowerOn(t, former)
	p.waitForWrite(t, former.Peer, failedAt)
	must.Equal(t, p.Heal(t).Name, former.Peer.Name, "the primary after the power-on")
	must.Equal(t, len(p.CheckInvariants(t).Acked), 0, "lost writes")
}

// RunPowerOnWithoutReplica crashes the host of a synchronous primary, and crashes the replica's
// host during the power-off. The witnesses must power the former primary on.
//
// If refusal is empty, the former primary must then accept writes without the replica. Otherwise,
// the witnesses must refuse its promotion with that text until the replica has returned.
func RunPowerOnWithoutReplica(t testing.TB, o Options, refusal string) {
	p, former := openWithAutomaticPowerOn(t, o)
	// The delay must be shorter than the interval at which the witnesses repeat the command.
	former.BMC.SetPowerDelay(t, 4*time.Second)
	failedAt := time.Now()
	p.CutPower(t, former)
	p.waitForEvent(t, "planned-fence-off", failedAt)
	p.CutPower(t, former.Peer)
	former.BMC.WaitOff(t, lab.DefaultTimeout, failedAt)
	poweredOffAt := time.Now()

	p.bootAfterPowerOn(t, former)
	if refusal == "" {
		p.waitForWrite(t, former, poweredOffAt)
	} else {
		lab.Wait(t, lab.DefaultTimeout, "the refusal to promote "+former.Name, func(ctx context.Context) error {
			explanation, err := p.Witnesses.TryCtl(ctx, "cluster", "explain", LeaseName)
			if err != nil {
				return err
			}
			// The command wraps long lines.
			return lab.CheckContains(strings.Join(strings.Fields(explanation), " "), refusal)
		})
	}
	must.Equal(t, p.Heal(t).Name, former.Name, "the primary after the replica has returned")
	must.Equal(t, len(p.CheckInvariants(t).Acked), 0, "lost writes")
}

// openWithAutomaticPowerOn starts a pair with `power_on: auto`, and returns it with its primary.
func openWithAutomaticPowerOn(t testing.TB, o Options) (*Pair, *Member) {
	o.PowerOn = "auto"
	o.ClusterYAML = "fast_failover: off"
	p := Open(t, o)
	primary := p.Heal(t)
	p.waitUntilEligible(t, primary.Peer)
	return p, primary
}

// bootAfterPowerOn waits until the witnesses have powered the host of m on, and then boots it.
func (p *Pair) bootAfterPowerOn(t testing.TB, m *Member) {
	t.Helper()
	lab.Wait(t, lab.DefaultTimeout, "the automatic power-on of "+m.Name, func(ctx context.Context) error {
		view, err := p.View(ctx)
		if err != nil {
			return err
		}
		isFenced := false
		for _, seen := range view.Members {
			if seen.Name == m.Name {
				isFenced = seen.Fenced
			}
		}
		return lab.ErrorUnless(!isFenced && m.BMC.Power(t) == "On", view)
	})
	p.Lab.Heal(t, m.Host)
	m.StartAgent(t)
}

// waitForWrite waits until m has acknowledged a write that started after since.
func (p *Pair) waitForWrite(t testing.TB, m *Member, since time.Time) {
	t.Helper()
	lab.Wait(t, lab.DefaultTimeout, "a write on "+m.Name, func(context.Context) error {
		return p.Client.CheckAckedSince(since, m.Name)
	})
}
