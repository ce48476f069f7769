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

// TestBenchSwitchover measures the write outage of `witnessctl switchover`, and of `patronictl
// switchover` with etcd, in turn and with the same Patroni settings. All parts except the first
// need Patroni 4.
func TestBenchSwitchover(t *testing.T) {
	runs := lab.BenchRuns(t)
	parts := []string{"switchover", "switchover-before-stop", "switchover-quorum"}
	if !slices.ContainsFunc(parts, lab.BenchPartEnabled) {
		t.Skip("none of its parts is wanted")
	}
	version := strings.TrimSpace(string(must.Get(exec.CommandContext(t.Context(), "patroni", "--version").Output())(t)))
	note := fmt.Sprintf("%s, %s, ttl %d, loop_wait %d, retry_timeout %d",
		version, lab.PostgresBinDir(t), ttlSeconds, loopSeconds, retrySeconds)
	sides := [2]*stack{newWitnessStack(t, stackOptions{})} // Index 0 is this build, and index 1 is the peer.
	if commit := lab.BenchBaseline(); commit != "" {
		sides[1] = newWitnessStack(t, stackOptions{commit: commit})
	} else {
		sides[1] = newEtcdStack(t)
	}
	for _, part := range parts {
		if !lab.BenchPartEnabled(part) || part != "switchover" && strings.HasPrefix(version, "patroni 3") {
			continue
		}
		// If PostgreSQL has already stopped when Patroni checks it, Patroni skips a sleep of one
		// second. The before-stop part shows the cost of that sleep.
		stop := "null"
		if part == "switchover-before-stop" {
			stop = lab.PostgresBinDir(t) + "/pg_ctl stop -m fast -t 1 -D data"
		}
		for _, s := range sides {
			s.cluster.Patronictl(t, "edit-config", "--force", "-q", "-s", "postgresql.before_stop="+stop)
		}
		var seconds [2][]float64
		for round := range runs {
			phase := rand.N(loopSeconds * time.Second) // The request arrives at this point of Patroni's loop.
			for k := range sides {
				i := (k + round) % 2
				if part == "switchover-quorum" {
					sides[i].enableQuorumCommit(t)
				}
				sides[i].currentLeader(t).waitForNextLoop(t)
				lab.Sleep(t, phase)
				seconds[i] = append(seconds[i], sides[i].measureSwitchover(t))
				t.Logf("%s, side %d: %.3f s", part, i, seconds[i][round])
			}
		}
		lab.MedianResult("patroni-"+part, "s", note, seconds[0], seconds[1]).Publish(t)
	}
}

// enableQuorumCommit makes commits wait for any one replica, and returns when both replicas are
// part of the quorum.
func (s *stack) enableQuorumCommit(t *testing.T) {
	t.Helper()
	checkBothInQuorum := func(ctx context.Context) error {
		_, text, err := s.cluster.Get(ctx, s.currentLeader(t), "/cluster", nil)
		if err != nil {
			return err
		}
		return lab.ErrorUnless(strings.Count(text, `"quorum_standby"`) == 2, text)
	}
	if checkBothInQuorum(t.Context()) != nil {
		s.cluster.Patronictl(t, "edit-config", "--force", "-q", "-s", "synchronous_mode=quorum")
	}
	lab.Wait(t, waitTimeout, "two standbys in the quorum", checkBothInQuorum)
}

// measureSwitchover moves the primary, with witnessctl if the store is the witnesses and with
// patronictl otherwise. It returns the write outage in seconds.
func (s *stack) measureSwitchover(t *testing.T) float64 {
	t.Helper()
	o := s.startProbes(t)
	old := s.currentLeader(t)
	to := s.cluster.Replica(old)
	start := time.Now()
	if s.witnesses != nil {
		switchOverWithWitnessctl(t, s, old)
	} else {
		switchOverWithPatronictl(t, s, old)
	}
	o.waitWrite(t, start, "writes on "+to.Name, ackedBy(to))
	s.cluster.WaitHealthy(t)
	o.stop()
	o.assertOneWriter(t)
	o.assertNoneLost(t)
	outage := o.outageAt(start)
	return outage.Duration().Seconds()
}
