//go:build integration

package patroni

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

// TestBenchSwitchover measures the write outage of `witnessctl switchover` and of `patronictl switchover` over etcd in turn,
// with the same settings of Patroni. All parts but the first need Patroni 4.
func TestBenchSwitchover(t *testing.T) {
	runs := lab.BenchRuns(t)
	parts := []string{"switchover", "switchover-before-stop", "switchover-quorum"}
	if !slices.ContainsFunc(parts, lab.BenchPartEnabled) {
		t.Skip("none of its parts is wanted")
	}
	version := strings.TrimSpace(string(must.Get(exec.CommandContext(t.Context(), "patroni", "--version").Output())(t)))
	note := fmt.Sprintf("%s, %s, ttl %d, loop_wait %d, retry_timeout %d", version, lab.PostgresBinDir(t), ttlSeconds, loopSeconds, retrySeconds)
	sides := [2]*stack{witnessStack(t, variant{})} // ours, peer
	if commit := lab.BenchBaseline(); commit != "" {
		sides[1] = witnessStack(t, variant{commit: commit})
	} else {
		sides[1] = etcdStack(t)
	}
	for _, part := range parts {
		if !lab.BenchPartEnabled(part) || part != "switchover" && strings.HasPrefix(version, "patroni 3") {
			continue
		}
		// A PostgreSQL that is gone before Patroni looks spares that its sleep of a second: this part shows what the sleep costs.
		stop := "null"
		if part == "switchover-before-stop" {
			stop = lab.PostgresBinDir(t) + "/pg_ctl stop -m fast -t 1 -D data"
		}
		for _, s := range sides {
			s.cluster.Patronictl(t, "edit-config", "--force", "-q", "-s", "postgresql.before_stop="+stop)
		}
		var seconds [2][]float64
		for round := range runs {
			phase := rand.N(loopSeconds * time.Second) // of Patroni's loop, at which the order comes
			for k := range sides {
				i := (k + round) % 2
				if part == "switchover-quorum" {
					sides[i].quorumCommit(t)
				}
				sides[i].leader(t).waitTurn(t)
				lab.Sleep(t, phase)
				seconds[i] = append(seconds[i], sides[i].switchover(t))
				t.Logf("%s, side %d: %.3f s", part, i, seconds[i][round])
			}
		}
		lab.MedianResult("patroni-"+part, "s", note, seconds[0], seconds[1]).Publish(t)
	}
}

// quorumCommit lets commits wait for any one of the replicas, and returns when both count.
func (s *stack) quorumCommit(t *testing.T) {
	t.Helper()
	both := func(ctx context.Context) error {
		_, text, err := s.cluster.Get(ctx, s.leader(t), "/cluster", nil)
		if err != nil {
			return err
		}
		return lab.ErrorUnless(strings.Count(text, `"quorum_standby"`) == 2, text)
	}
	if both(t.Context()) != nil {
		s.cluster.Patronictl(t, "edit-config", "--force", "-q", "-s", "synchronous_mode=quorum")
	}
	lab.Wait(t, bound, "two standbys in the quorum", both)
}

// switchover moves the primary with the store's own tool and returns the write
// outage in seconds.
func (s *stack) switchover(t *testing.T) float64 {
	t.Helper()
	o := s.observe(t)
	old := s.leader(t)
	to := s.cluster.Replica(old)
	start := time.Now()
	if s.witnesses != nil {
		moveAway(t, s, old)
	} else {
		moveByPatronictl(t, s, old)
	}
	o.waitWrite(t, start, "writes on "+to.Name, on(to))
	s.cluster.WaitHealthy(t)
	o.stop()
	o.assertOneWriter(t)
	o.assertNoneLost(t)
	outage := o.outageAt(start)
	return outage.Duration().Seconds()
}
