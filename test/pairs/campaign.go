package pairs

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/forecast"
)

// IsFullRun reports whether the tests run in full, as with `make integration RUN=pairs`, or as a
// sample.
func IsFullRun() bool { return lab.IsFullRun() }

// campaignTTL is the shortest lease TTL at which an election among the witnesses causes no
// failover.
const campaignTTL = 5 * time.Second

// fencingModes has the cluster settings of each fencing mode. The hosts have a BMC in both modes,
// so that a power-off with self-fencing would be noticed.
var fencingModes = map[string]string{
	cluster.FencingRequired: "fencing: required",
	cluster.FencingSelf:     "fencing: self, self_fencing: software",
}

// Variant is one configuration of a service.
type Variant struct {
	Name string
	// Options is called once for each pair.
	Options func() Options
}

// RunCampaign injects random faults into pairs that run in parallel. A full run has 100 faults for
// each variant and four pairs, half of them in each fencing mode. A sample has one pair and one
// fault for each variant. docs/dev/testing.md describes the checks and the environment variables.
func RunCampaign(t *testing.T, variants ...Variant) {
	variants = selectByName(variants, func(v Variant) string { return v.Name })
	modes := selectByName(slices.Sorted(maps.Keys(fencingModes)), func(s string) string { return s })
	faults, pairCount := len(variants), len(variants)
	if IsFullRun() {
		faults, pairCount = 100*len(variants), 4
	}
	if repeatsWithNewerServer := os.Getenv("QUORATE_PEERS") != ""; repeatsWithNewerServer {
		faults = min(faults, 40)
	}
	faults = cmp.Or(intFromEnv("QUORATE_ROUNDS"), faults)
	pairCount = cmp.Or(intFromEnv("QUORATE_PARALLEL"), pairCount)
	seed := cmp.Or(intFromEnv("SEED"), 1+rand.N(1_000_000))
	t.Logf("SEED=%d", seed)

	outcomes := make([][]outcome, pairCount)
	var running sync.WaitGroup
	for i := range pairCount {
		// Four pairs cover all combinations. With fewer pairs, the seed chooses among them.
		variant, mode := variants[i%len(variants)], modes[(seed+i+i/2)%len(modes)]
		// The pairs mostly wait, and t.Parallel would limit them to the number of CPU cores.
		running.Go(func() {
			t.Run(fmt.Sprint(i, "-", variant.Name, "-", mode), func(t *testing.T) {
				c := newCampaign(t, variant.Options(), mode, rand.New(rand.NewPCG(uint64(seed), uint64(i))))
				for n := i; n < faults && !t.Failed(); n += pairCount {
					outcomes[i] = append(outcomes[i], c.runRound(t))
				}
			})
		})
	}
	running.Wait()
	logSummary(t, slices.Concat(outcomes...))
}

// campaign is the part of a campaign (a series of random faults) that runs on one pair.
type campaign struct {
	*Pair
	fencing string
	rng     *rand.Rand
	faults  shuffledQueue[Fault]
	tasks   shuffledQueue[Task]
	// powerChecked is the time up to which the logs of the BMCs have been checked.
	powerChecked time.Time
}

// newCampaign starts a pair in the given fencing mode, and selects the faults and administrative
// tasks that apply to its service and mode.
func newCampaign(t testing.TB, o Options, fencing string, rng *rand.Rand) *campaign {
	service, isDatabase := o.Service.(Database)
	o.TTL = campaignTTL
	o.ClusterYAML = fencingModes[fencing]
	o.SmallDisks = isDatabase
	c := &campaign{Pair: Open(t, o), fencing: fencing, rng: rng}
	faults := slices.DeleteFunc(slices.Clone(Faults), func(f Fault) bool {
		lacksDatabase := f.NeedsDatabase && !isDatabase
		lacksPowerOff := f.NeedsPowerOff && fencing == cluster.FencingSelf
		return lacksDatabase || lacksPowerOff
	})
	c.faults.all = selectByName(faults, func(f Fault) string { return f.Name })
	if isDatabase {
		tasks := slices.Concat(service.Tasks(), restartTasks)
		c.tasks.all = selectByName(tasks, func(task Task) string { return task.Name })
	}
	t.Logf("%d kinds of fault and %d administrative tasks are selected", len(c.faults.all), len(c.tasks.all))
	return c
}

// shuffledQueue returns its items in random order, and repeats none before all have been returned.
type shuffledQueue[T any] struct{ all, remaining []T }

// next returns the next item. When all items have been used, it shuffles them again.
func (d *shuffledQueue[T]) next(rng *rand.Rand) T {
	if len(d.remaining) == 0 {
		d.remaining = slices.Clone(d.all)
		rng.Shuffle(len(d.remaining), func(i, j int) {
			d.remaining[i], d.remaining[j] = d.remaining[j], d.remaining[i]
		})
	}
	item := d.remaining[0]
	d.remaining = d.remaining[1:]
	return item
}

// intFromEnv returns the value of an environment variable as an integer, or 0 if it is unset or not
// a number.
func intFromEnv(name string) int {
	n, _ := strconv.Atoi(os.Getenv(name))
	return n
}

// selectByName returns the items that QUORATE_ONLY names, or all items if it names none of them.
func selectByName[T any](items []T, name func(T) string) []T {
	names := strings.Split(os.Getenv("QUORATE_ONLY"), ",")
	named := slices.DeleteFunc(slices.Clone(items), func(item T) bool { return !slices.Contains(names, name(item)) })
	if len(named) == 0 {
		return slices.Clone(items)
	}
	return named
}

// logSummary logs a table of the faults, failovers, forecasts and lost rows of a campaign, and how
// often each task ran.
func logSummary(t testing.TB, outcomes []outcome) {
	type totals struct{ faults, failovers, automatic, manual, losses, rows int }
	sums, tasks := map[string]totals{}, map[string]int{}
	for _, o := range outcomes {
		if o.task != "" {
			tasks[o.task]++
		}
		for _, name := range []string{o.fault.Name, "total, fencing " + o.fencing, "total"} {
			sum := sums[name]
			sum.faults++
			if o.successor != "" {
				sum.failovers++
			}
			if o.decidesForecast() && o.forecast.Outcome == forecast.Automatic {
				sum.automatic++
			} else if o.decidesForecast() {
				sum.manual++
			}
			if o.lost > 0 {
				sum.losses++
				sum.rows += o.lost
			}
			sums[name] = sum
		}
	}
	const row = "%-24s %6v %11v %19v %16v %16v %9v"
	t.Logf(row, "", "faults", "new primary", "forecast: automatic", "forecast: manual", "faults with loss", "lost rows")
	for _, name := range slices.Sorted(maps.Keys(sums)) {
		sum := sums[name]
		t.Logf(row, name, sum.faults, sum.failovers, sum.automatic, sum.manual, sum.losses, sum.rows)
	}
	t.Logf("administration: %v", tasks)
}
