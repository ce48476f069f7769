//go:build integration

package patroni

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"quorate/test/lab"
)

var (
	cuts = flag.Int("cuts", 2, "how often TestCutsFromTheWitnesses cuts the primary off")
	seed = flag.Uint64("seed", 1, "what it draws its cuts from")
)

// TestCutsFromTheWitnesses takes the witnesses from a healthy primary for 20 to 40 s, again and again, while somebody
// may follow it or nobody. Its host may be powered off only if another member takes writes then.
func TestCutsFromTheWitnesses(t *testing.T) {
	c := newCast(t, witnessStack(t, t.Name(), variant{fast: "on"}))
	draw := rand.New(rand.NewPCG(*seed, 0))
	var witnesses []*lab.Host
	for _, n := range c.witnesses.Nodes {
		witnesses = append(witnesses, n.Host)
	}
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
			if err := c.lab.Split(t.Context(), []*lab.Host{old.Host}, witnesses); err != nil {
				t.Fatal(err)
			}
			select {
			case <-t.Context().Done():
			case <-time.After(long):
			}
			if err := c.lab.Heal(t.Context(), old.Host); err != nil {
				t.Fatal(err)
			}
			var writer *Member
			err := lab.Until(t.Context(), bound, "a writer", func(ctx context.Context) (err error) {
				if writer, err = c.cluster.Leader(ctx); err != nil {
					return err
				}
				return c.cluster.query(ctx, writer, "CREATE TABLE IF NOT EXISTS cuts (at timestamptz); INSERT INTO cuts VALUES (now())")
			})
			_, kept := c.bmcs[old.Name].OffSince(start)
			t.Logf("%s powered off: %t; then %v", old.Name, kept == nil, err)
			if err != nil {
				t.Fatal(err)
			}
			t.Logf("%s takes writes", writer.Name)
			if nobody && kept == nil {
				t.Errorf("%s was powered off, and nobody may follow", old.Name)
			}
			c.put(t, "config", c.config)
			for _, m := range c.cluster.Members {
				if err := m.Tag(c.cluster.settings, "{}"); err != nil {
					t.Fatal(err)
				}
			}
			if kept == nil {
				offs++
				c.revive(t, old)
			} else if err := c.cluster.WaitHealthy(t.Context()); err != nil {
				t.Fatal(err)
			}
			c.waitProtected(t)
		})
		if t.Failed() {
			return // what is left is no healthy cluster
		}
	}
	t.Logf("%d cuts from seed %d: %d hosts were powered off, each time somebody else took writes", *cuts, *seed, offs)
}
