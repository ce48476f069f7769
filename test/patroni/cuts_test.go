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
	cuts = flag.Int("cuts", 2, "how often TestCutsFromTheWitnesses cuts the primary off")
	seed = flag.Uint64("seed", 1, "what it draws its cuts from")
)

// TestCutsFromTheWitnesses takes the witnesses from a healthy primary for 20 to 40 s, again and again, while somebody
// may follow it or nobody. Its host may be powered off only if another member takes writes then.
func TestCutsFromTheWitnesses(t *testing.T) {
	t.Parallel()
	c := newCast(t, witnessStack(t, variant{fast: "on"}))
	draw := rand.New(rand.NewPCG(*seed, 0))

	offs := 0
	for i := range *cuts {
		long := 20*time.Second + time.Duration(draw.Int64N(int64(20*time.Second)))
		failsafe := draw.IntN(2) == 0
		tags := map[string]string{"pg2": "", "pg3": ""}
		nobody := i%2 == 0
		for role := range tags {
			if nobody || draw.IntN(3) == 0 {
				tags[role] = "nofailover=true"
			}
		}
		nobody = tags["pg2"] != "" && tags["pg3"] != ""
		name := fmt.Sprintf("%d: %s, failsafe_mode %t, pg2 %s, pg3 %s", i+1, long.Round(time.Second), failsafe, tags["pg2"], tags["pg3"])
		t.Run(name, func(t *testing.T) {
			c.assign(t)
			c.stage(t, fmt.Sprintf("failsafe_mode=%t", failsafe), tags, "-")
			old := c.roles["pg1"]
			start := time.Now()
			c.lab.Partition(t, []*lab.Host{old.Host}, c.witnesses.Hosts())
			lab.Sleep(t, long)
			c.lab.Heal(t, old.Host)
			var writer *Member
			err := lab.Poll(t.Context(), bound, "a writer", func(ctx context.Context) (err error) {
				if writer, err = c.cluster.Leader(ctx); err != nil {
					return err
				}
				return c.cluster.query(ctx, writer, "CREATE TABLE IF NOT EXISTS cuts (at timestamptz); INSERT INTO cuts VALUES (now())")
			})
			_, kept := c.bmcs[old.Name].OffSince(start)
			t.Logf("%s powered off: %t; then %v", old.Name, kept == nil, err)
			must.NoError(t, err)
			t.Logf("%s takes writes", writer.Name)
			if nobody && kept == nil {
				t.Errorf("%s was powered off, and nobody may follow", old.Name)
			}
			c.put(t, "config", c.config)
			for _, m := range c.cluster.Members {
				c.cluster.SetTags(t, m, "{}")
			}
			if kept == nil {
				offs++
				c.revive(t, old)
			} else {
				c.cluster.WaitHealthy(t)
			}
			c.waitProtected(t)
		})
		if t.Failed() {
			return // what is left is no healthy cluster
		}
	}
	t.Logf("%d cuts from seed %d: %d hosts were powered off, each time somebody else took writes", *cuts, *seed, offs)
}
