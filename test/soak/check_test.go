package soak

import (
	"context"
	"fmt"
	"math/rand/v2"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/pairs"
)

func atSecond(n int) time.Time { return time.Unix(int64(1000+n), 0) }

// ackedAt returns a series with one acknowledged write at each of the given seconds.
func ackedAt(member string, series int, seconds ...int) []pairs.Write {
	return lab.Map(seconds, func(n int) pairs.Write {
		start := atSecond(n)
		return pairs.Write{
			Row: int64(n), Member: member, Series: series, Acked: true, Start: start, End: start.Add(time.Millisecond),
		}
	})
}

func TestTwoWritersAreDetected(t *testing.T) {
	failover := slices.Concat(ackedAt("a", 0, 1, 2), ackedAt("b", 7, 4, 6, 8))
	stale := ackedAt("a", 1, 5)
	must.NoError(t, checkOneWriter(slices.Concat(failover, ackedAt("a", 1, 9, 10))))
	must.Contain(t, fmt.Sprint(checkOneWriter(slices.Concat(failover, ackedAt("a", 0, 9)))), "two writers")
	must.Contain(t, fmt.Sprint(checkOneWriter(slices.Concat(failover, stale))), "two writers")
	stale[0].Acked = false
	must.NoError(t, checkOneWriter(slices.Concat(failover, stale)))
}

// alwaysWritable is a service with split-brain.
type alwaysWritable struct{}

func (alwaysWritable) Write(context.Context, *pairs.Member, int64) error { return nil }

func TestClientRevealsTwoWriters(t *testing.T) {
	client := pairs.NewClient(t, alwaysWritable{}, time.Millisecond, []*pairs.Member{{Name: "a"}, {Name: "b"}})
	lab.WaitFor(t, lab.DefaultTimeout, "the violation", func() bool { return checkOneWriter(client.Writes()) != nil })
}

func TestLostWritesAreDetected(t *testing.T) {
	writes := append(ackedAt("a", 0, 1, 2, 3), pairs.Write{Row: 4})
	must.NoError(t, checkNoLoss(writes, []int64{3, 9, 1, 2}))
	must.Contain(t, fmt.Sprint(checkNoLoss(writes, []int64{1, 3, 4})), "1 acknowledged writes are lost", "Row:2")
}

func TestNeedlessShutdownsAreDetected(t *testing.T) {
	impairments := []impairment{{"db1", atSecond(10), atSecond(20)}, {host: "db2", from: atSecond(30)}}
	for _, c := range []struct {
		host        string
		second      int
		isJustified bool
	}{{"db1", 15, true}, {"db2", 99, true}, {"db1", 9, false}, {"db1", 21, false}, {"db2", 15, false}} {
		err := checkJustified(shutdown{c.host, "BMC", atSecond(c.second)}, impairments)
		must.Equal(t, err == nil, c.isJustified, c)
	}
}

func TestPanicsAreDetected(t *testing.T) {
	must.NoError(t, checkNoPanic("level=INFO msg=started\n"))
	for _, log := range []string{"started\npanic: nil map\n", fmt.Sprintf("level=ERROR stack=%q", debug.Stack())} {
		must.Contain(t, fmt.Sprint(checkNoPanic(log)), "shows a panic")
	}
}

func TestGrowthIsDetected(t *testing.T) {
	const count, never = 400, 1000
	for name, c := range map[string]struct {
		restartEvery, leaderFrom int
		use                      func(age int) int // use is in percent of the tolerance.
		trends, growing          int
	}{
		"flat":                {never, never, func(int) int { return 500 }, 1, 0},
		"leak":                {never, never, func(age int) int { return age }, 1, 1},
		"leak with a restart": {200, never, func(age int) int { return 2 * age }, 2, 2},
		"too many restarts":   {50, never, func(age int) int { return 9 * age }, 0, 0},
		"rising peaks":        {never, never, func(age int) int { return age % 2 * age }, 1, 0},
		"bounded cache":       {never, never, func(age int) int { return 9 * min(age, 150) }, 1, 0},
		"becomes the leader":  {never, 250, func(age int) int { return age / 250 * 900 }, 2, 0},
	} {
		for i, r := range resources {
			var samples []sample
			for n := range count {
				s := sample{at: atSecond(10 * n), process: fmt.Sprint(n / c.restartEvery), role: "follower"}
				if n >= c.leaderFrom {
					s.role = "leader"
				}
				s.values[i] = r.tolerance * float64(c.use(n%c.restartEvery)) / 100
				samples = append(samples, s)
			}
			trends := findTrends(samples)
			must.Equal(t, len(trends), c.trends*len(resources), name, r.name)
			growing := slices.DeleteFunc(trends, func(t trend) bool { return t.checkFlat() == nil })
			must.Equal(t, len(growing), c.growing, name, r.name)
		}
	}
}

func TestScheduleIsSeededAndComplete(t *testing.T) {
	early := strings.Fields("a b c d e f")
	play := func(seed uint64) (names []string) {
		s := schedule{random: rand.New(rand.NewPCG(seed, 0)), early: early, late: []string{"z"}}
		for n := range 13 {
			names = append(names, s.nextFault(n >= 8))
		}
		return names
	}
	must.Equal(t, slices.Equal(play(1), play(1)), true)
	must.Equal(t, slices.Equal(play(1), play(2)), false)
	must.Equal(t, play(1)[8], "z")
	must.Equal(t, strings.Join(slices.Sorted(slices.Values(play(1))), ""), "aabbccddeeffz")
}
