package consensus

import (
	"testing"
	"time"

	"github.com/quorate/quorate/witness/entry"
)

func TestLeaderIsReplacedDespiteSlowDisks(t *testing.T) {
	const ms = time.Millisecond
	type setup struct {
		heartbeat time.Duration
		writes    []time.Duration // writes has the duration of one write for each follower.
	}
	forEachCase(t, map[string]setup{
		"both are slow":      {time.Second, []time.Duration{600 * ms, 600 * ms}},
		"both are very slow": {time.Second, []time.Duration{1200 * ms, 1200 * ms}},
		"the first is slow":  {time.Second, []time.Duration{900 * ms, 0}},
		"the second is slow": {time.Second, []time.Duration{0, 900 * ms}},
		"a vote times out":   {time.Second, []time.Duration{0, 2000 * ms}},
		"short timeouts":     {300 * ms, []time.Duration{0, 900 * ms}},
	}, func(t *testing.T, c setup) {
		l := newSimulatedCluster(t, func(o *Options) { o.HeartbeatTimeout = c.heartbeat }, abc...)
		l.net.SetDelay(func(string, string) time.Duration { return 15 * ms })
		old, followers := l.awaitUpgraded(), l.followers()
		for i, follower := range followers {
			l.disks[follower.name].log.latency.Store(int64(c.writes[i]))
		}
		l.putKeys("/k", 5) // A single slow follower falls behind, so it cannot become the leader.
		l.net.Isolate(old.name)
		began := time.Now()
		for {
			_, err := followers[0].Propose(t.Context(), entry.Noop{})
			if err == nil {
				break
			}
			if time.Since(began) > 5*time.Minute {
				t.Fatal("two running witnesses elected no leader:", err)
			}
		}
		t.Log("the first write succeeded after", time.Since(began))
	})
}

func TestElectionBackoffEnds(t *testing.T) {
	var backoff electionBackoff
	for _, step := range []struct {
		name        string
		second      int64
		term        uint64
		hasLeader   bool
		wantSeconds float64
	}{
		{"a leader", 0, 5, true, 1},
		{"a long partition", 100, 5, false, 1},
		{"the first attempt, after missing many terms", 101, 50, false, 1},
		{"the second attempt", 103, 51, false, 4},
		{"a new leader", 104, 51, true, 1},
		{"the first attempt", 105, 52, false, 1},
		{"the second attempt", 107, 53, false, 4},
		{"the third attempt", 109, 54, false, 8},
		{"the longest wait", 125, 54, false, 8},
		{"no further attempt", 150, 54, false, 1},
	} {
		backoff.observe(time.Unix(step.second, 0), step.term, step.hasLeader, time.Second)
		if got := backoff.timeout(time.Second); got.Seconds() != step.wantSeconds {
			t.Errorf("%s at %d s: the timeout is %s", step.name, step.second, got)
		}
	}
}
