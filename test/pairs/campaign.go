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

// IsFullRun reports whether the tests run in full, as with `make integration RUN=pairs`, or as a sample.
func IsFullRun() bool { return lab.IsFullRun() }

// campaignTTL is the shortest ttl at which an election among the witnesses causes no failover.
const campaignTTL = 5 * time.Second

// fencingModes has the cluster settings of each fencing mode. The hosts have a BMC in both modes, so
// that a power-off with self-fencing would be noticed.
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

// RunCampaign injects random faults into pairs that run in parallel. A full run has 100 faults for each
// variant and four pairs, half of them in each fencing mode. A sample has one pair and one fault for
// each variant. docs/dev/testing.md describes the checks and the environment variables.
func RunCampaign(t *testing.T, variants ...Variant) {
	variants = selectByName(variants, func(v Variant) string { return v.Name })
	modes := selectByName(slices.Sorted(maps.Keys(fencingModes)), func(s string) string { return s })
	faults, count := len(variants), len(variants)
	if IsFullRun() {
		faults, count = 100*len(variants), 4
	}
	if repeatsWithNewerServer := os.Getenv("QUORATE_PEERS") != ""; repeatsWithNewerServer {
		faults = min(faults, 40)
	}
	faults = cmp.Or(number("QUORATE_ROUNDS"), faults)
	count = cmp.Or(number("QUORATE_PARALLEL"), count)
	seed := cmp.Or(number("SEED"), 1+rand.N(1_000_000))
	t.Logf("SEED=%d", seed)

	outcomes := make([][]outcome, count)
	var running sync.WaitGroup
	for i := range count {
		// Four pairs cover all combinations. With fewer pairs, the seed chooses among them.
		variant, mode := variants[i%len(variants)], modes[(seed+i+i/2)%len(modes)]
		// The pairs mostly wait, and t.Parallel would limit them to the number of CPU cores.
		running.Go(func() {
			t.Run(fmt.Sprint(i, "-", variant.Name, "-", mode), func(t *testing.T) {
				c := newCampaign(t, variant.Options(), mode, rand.New(rand.NewPCG(uint64(seed), uint64(i))))
				for n := i; n < faults && !t.Failed(); n += count {
					outcomes[i] = append(outcomes[i], c.round(t))
				}
			})
		})
	}
	running.Wait()
	summarize(t, slices.Concat(outcomes...))
}

// campaign is the part of a campaign that runs on one pair.
type campaign struct {
	*Pair
	fencing string
	dice    *rand.Rand
	faults  deck[Fault]
	tasks   deck[Task]
	// powerChecked is the time up to which the logs of the BMCs have been checked.
	powerChecked time.Time
}

func newCampaign(t testing.TB, o Options, fencing string, dice *rand.Rand) *campaign {
	service, isDatabase := o.Service.(Database)
	o.TTL = campaignTTL
	o.ClusterYAML = fencingModes[fencing]
	o.SmallDisks = isDatabase
	c := &campaign{Pair: Open(t, o), fencing: fencing, dice: dice}
	faults := slices.DeleteFunc(slices.Clone(Faults), func(f Fault) bool {
		lacksDatabase := f.NeedsDatabase && !isDatabase
		lacksPowerOff := f.NeedsPowerOff && fencing == cluster.FencingSelf
		return lacksDatabase || lacksPowerOff
	})
	c.faults.all = selectByName(faults, func(f Fault) string { return f.Name })
	if isDatabase {
		tasks := slices.Concat(service.Tasks(), restarts)
		c.tasks.all = selectByName(tasks, func(task Task) string { return task.Name })
	}
	t.Logf("%d kinds of fault and %d administrative tasks are selected", len(c.faults.all), len(c.tasks.all))
	return c
}

// deck returns its items in random order, and repeats none before all have been drawn.
type deck[T any] struct{ all, left []T }

func (d *deck[T]) draw(dice *rand.Rand) T {
	if len(d.left) == 0 {
		d.left = slices.Clone(d.all)
		dice.Shuffle(len(d.left), func(i, j int) { d.left[i], d.left[j] = d.left[j], d.left[i] })
	}
	item := d.left[0]
	d.left = d.left[1:]
	return item
}

// number returns the value of an environment variable, or 0.
func number(name string) int {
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

// summarize logs what the campaign has covered.
func summarize(t testing.TB, outcomes []outcome) {
	type totals struct{ faults, failovers, automatic, manual, losses, rows int }
	sums, tasks := map[string]totals{}, map[string]int{}
	for _, o := range outcomes {
		if o.task != "" {
			tasks[o.task]++
		}
		for _, name := range []string{o.fault.Name, "total, fencing " + o.fencing, "total"} {
			s := sums[name]
			s.faults++
			if o.successor != "" {
				s.failovers++
			}
			if o.decidesForecast() && o.forecast.Outcome == forecast.Automatic {
				s.automatic++
			} else if o.decidesForecast() {
				s.manual++
			}
			if o.lost > 0 {
				s.losses++
				s.rows += o.lost
			}
			sums[name] = s
		}
	}
	const row = "%-24s %6v %11v %19v %16v %16v %9v"
	t.Logf(row, "", "faults", "new primary", "forecast: automatic", "forecast: manual", "faults with loss", "lost rows")
	for _, name := range slices.Sorted(maps.Keys(sums)) {
		s := sums[name]
		t.Logf(row, name, s.faults, s.failovers, s.automatic, s.manual, s.losses, s.rows)
	}
	t.Logf("administration: %v", tasks)
}
