package pairs

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

// RunReplicaRemoval removes the synchronous replica from the configuration, and adds it again while
// the client keeps writing. The witnesses must then block a failover for one TTL. Afterwards, the
// positions that the real driver reports must end that block, and a failover must lose no write.
func RunReplicaRemoval(t testing.TB, o Options) {
	o.TTL = 10 * time.Second // The replica would catch up much sooner without the block.
	p := Open(t, o)
	primary := p.Heal(t)
	replica := primary.Peer
	p.waitUntilEligible(t, replica)

	removedAt := time.Now()
	renamed := strings.Replace(p.manifest, "{name: "+replica.Name+",", "{name: other,", 1)
	for _, manifest := range []string{renamed, p.manifest} {
		p.Witnesses.Ctl(t, "apply", "-f", lab.WriteFile(t, t.TempDir(), "quorate.yaml", manifest),
			"--yes="+LeaseName, "--by", "anna", "--reason", "replace the replica")
	}
	p.waitUntilEligible(t, replica)
	if elapsed := time.Since(removedAt); elapsed < p.TTL {
		t.Errorf("the replica could be promoted %s after its removal, which is less than the TTL", elapsed)
	}

	failedAt := time.Now()
	p.CutPower(t, primary)
	lab.WaitValue(t, lab.DefaultTimeout, "a write on the replica", func(context.Context) (bool, error) {
		return true, p.Client.CheckAckedSince(failedAt, replica.Name)
	})
	p.Heal(t)
	must.Equal(t, len(p.CheckInvariants(t).Acked), 0, "lost writes")
}

// waitUntilEligible waits until a member is ready and could be promoted.
func (p *Pair) waitUntilEligible(t testing.TB, m *Member) {
	t.Helper()
	lab.WaitValue(t, lab.DefaultTimeout, m.Name+" to be eligible", func(ctx context.Context) (View, error) {
		view, err := p.View(ctx)
		if err != nil {
			return view, err
		}
		isEligible := false
		for _, seen := range view.Members {
			if seen.Name == m.Name {
				isEligible = seen.Ready && seen.IneligibleReason == ""
			}
		}
		return view, lab.ErrorUnless(isEligible, view)
	})
}
