//go:build integration

package patroni

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

var (
	cuts = flag.Int("cuts", 2, "how often TestPrimaryIsolatedFromWitnesses cuts the primary off")
	seed = flag.Uint64("seed", 1, "what it draws its cuts from")
)

// TestPrimaryIsolatedFromWitnesses repeatedly cuts a healthy primary off from the witnesses for 20
// to 40 s, with and without a replica that may take over. The primary's host may be powered off
// only if another member accepts writes afterward.
func TestPrimaryIsolatedFromWitnesses(t *testing.T) {
	t.Parallel()
	c := newTableCluster(t, newWitnessStack(t, stackOptions{fastFailover: "on"}))
	random := rand.New(rand.NewPCG(*seed, 0))

	powerOffs := 0
	for i := range *cuts {
		duration := 20*time.Second + time.Duration(random.Int64N(int64(20*time.Second)))
		failsafe := random.IntN(2) == 0
		tags := map[string]string{"pg2": "", "pg3": ""}
		noCandidate := i%2 == 0
		for role := range tags {
			if noCandidate || random.IntN(3) == 0 {
				tags[role] = "nofailover=true"
			}
		}
		noCandidate = tags["pg2"] != "" && tags["pg3"] != ""
		name := fmt.Sprintf("%d: %s, failsafe_mode %t, pg2 %s, pg3 %s",
			i+1, duration.Round(time.Second), failsafe, tags["pg2"], tags["pg3"])
		t.Run(name, func(t *testing.T) {
			c.assignRoles(t)
			c.applyRow(t, fmt.Sprintf("failsafe_mode=%t", failsafe), tags, "-")
			old := c.roles["pg1"]
			start := time.Now()
			c.lab.Partition(t, []*lab.Host{old.Host}, c.witnesses.Hosts())
			lab.Sleep(t, duration)
			c.lab.Heal(t, old.Host)
			var writer *Member
			err := lab.Poll(t.Context(), waitTimeout, "a writer", func(ctx context.Context) (err error) {
				if writer, err = c.cluster.Leader(ctx); err != nil {
					return err
				}
				return c.cluster.execSQL(ctx, writer,
					"CREATE TABLE IF NOT EXISTS cuts (at timestamptz); INSERT INTO cuts VALUES (now())")
			})
			_, offErr := c.bmcs[old.Name].OffSince(start)
			wasPoweredOff := offErr == nil
			t.Logf("%s powered off: %t; then %v", old.Name, wasPoweredOff, err)
			must.NoError(t, err)
			t.Logf("%s accepts writes", writer.Name)
			if noCandidate && wasPoweredOff {
				t.Errorf("%s was powered off although no member can be promoted", old.Name)
			}
			c.putKey(t, "config", c.config)
			for _, m := range c.cluster.Members {
				c.cluster.SetTags(t, m, "{}")
			}
			if wasPoweredOff {
				powerOffs++
				c.restoreMember(t, old)
			} else {
				c.cluster.WaitHealthy(t)
			}
			c.waitProtected(t)
		})
		if t.Failed() {
			return // The cluster is no longer healthy enough for another round.
		}
	}
	t.Logf("%d partitions from seed %d: %d hosts were powered off, and each time another member accepted writes",
		*cuts, *seed, powerOffs)
}

// TestEtcdPortBlockedForAllMembers applies a wrong firewall rule to one host after the other. The
// hosts still answer probes, but no replica could acquire the leader key. Fencing the primary would
// therefore only cause an outage.
func TestEtcdPortBlockedForAllMembers(t *testing.T) {
	t.Parallel()
	s := newWitnessStack(t, stackOptions{fastFailover: "on", failsafe: true})
	primary := s.currentLeader(t)
	rule := fmt.Sprintf("add table inet wrong; add chain inet wrong out { type filter hook output priority 0; }; "+
		"add rule inet wrong out tcp dport %d reject with tcp reset", lab.EtcdPort)

	start := time.Now()
	primary.Host.Run(t, "nft", rule)
	lab.Sleep(t, (loopSeconds-1)*time.Second) // The primary's lease should be the first to expire.
	for _, m := range s.cluster.Members {
		m.Host.Run(t, "nft", rule)
	}
	lab.Sleep(t, 1.5*ttlSeconds*time.Second)
	s.assertNotPoweredOff(t, start, nil)
	if t.Failed() {
		return
	}

	for _, m := range s.cluster.Members {
		m.Host.Run(t, "nft", "delete table inet wrong")
	}
	s.waitProtected(t)
	s.assertNotPoweredOff(t, start, nil)
}
