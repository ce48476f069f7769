// Command simulate runs many schedules of the simulator, and reports the seeds that break an
// invariant. It exits with status 1 if there are any.
package main

import (
	"flag"
	"fmt"
	"io"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/sim"
)

// scenario is one kind of installation, with its share of the steps of a campaign.
type scenario struct {
	name    string
	percent int
	options sim.Options
}

var scenarios = []scenario{
	{"leases", 40, sim.Options{Leases: true}},
	{"failsafe", 15, sim.Options{Failsafe: true}},
	{"patroni", 20, sim.Options{}},
	{"sites", 10, sim.Options{Sites: true}},
	{"slips", 5, sim.Options{MisconfigureDevice: true}},
	{"corosync", 10, sim.Options{Corosync: true}},
}

var (
	only    = flag.String("scenario", "", "leases, failsafe, patroni, sites, slips or corosync (default all of them)")
	total   = flag.Float64("steps", 1e6, "run schedules until they have this many steps in all")
	seed    = flag.Uint64("seed", 1, "first seed")
	workers = flag.Int("workers", runtime.GOMAXPROCS(0), "schedules that run at the same time")
	trace   = flag.Bool("trace", false, "run only the first seed of -scenario, and print every event")
	digests = flag.Bool("digests", false,
		"print the digest and the state hash of each schedule, to compare two builds")
	stopWhen = flag.String("stop", "", "stop at the first violation that contains this text")
)

func main() {
	flag.Parse()
	chosen := slices.DeleteFunc(scenarios, func(s scenario) bool { return *only != "" && s.name != *only })
	if len(chosen) == 0 || *trace && len(chosen) > 1 {
		fmt.Fprintln(os.Stderr,
			"Nothing was simulated. Set -scenario to leases, failsafe, patroni, sites, slips or corosync.")
		os.Exit(2)
	}
	if *trace {
		report := runSchedule(chosen[0], *seed, os.Stdout)
		fmt.Printf("%+v\n", report)
		os.Exit(min(len(report.Violations), 1))
	}
	debug.SetGCPercent(2000) // The live heap is a few megabytes, so the default collects far too often.

	began := time.Now()
	steps := 0
	failed := 0
	for _, s := range chosen {
		if len(chosen) == 1 {
			s.percent = 100
		}
		sum := runCampaign(s, int(*total)*s.percent/100)
		fmt.Printf("%s: %s\n", s.name, sum)
		if len(sum.FailedSeeds) > 0 {
			fmt.Printf("replay: make sim SCENARIO=%s SEED=%d\n", s.name, slices.Min(sum.FailedSeeds))
		}
		steps += sum.Steps
		failed += len(sum.FailedSeeds)
	}
	fmt.Printf("total: %d steps in %s, %d schedules with violations\n",
		steps, time.Since(began).Round(time.Second), failed)
	os.Exit(min(failed, 1))
}

// runSchedule simulates the schedule of one seed. For every eighth seed, each witness applies the
// log itself. A panic of the state machine is reported as a violation, so that its seed is known.
func runSchedule(s scenario, seed uint64, trace io.Writer) (report sim.Report) {
	defer func() {
		if cause := recover(); cause != nil {
			report = sim.Report{
				Seed:       seed,
				Steps:      1,
				Violations: []string{fmt.Sprintf("panic: %v\n%s", cause, debug.Stack())},
			}
		}
	}()
	last := witness.New()
	s.options.Verify = seed%8 == 0
	s.options.Trace = trace
	s.options.OnApply = func(_, next *witness.State) { last = next }
	report = sim.Run(seed, s.options)
	if *digests {
		fmt.Printf("%s %d %016x %s\n", s.name, seed, last.Digest(), last.Hash())
	}
	return report
}

// runCampaign runs consecutive seeds of a scenario on several workers, and prints each violation.
// It ends when the runs have at least the given number of steps in total, or a violation matches
// the -stop flag.
func runCampaign(s scenario, steps int) (sum sim.Summary) {
	var mu sync.Mutex
	var wg sync.WaitGroup
	next := *seed
	stopped := false
	for range max(*workers, 1) {
		wg.Go(func() {
			mu.Lock()
			defer mu.Unlock()
			for sum.Steps < steps && !stopped {
				ownSeed := next
				next++
				mu.Unlock()
				report := runSchedule(s, ownSeed, nil)
				mu.Lock()
				sum.Add(report)
				for _, v := range report.Violations {
					fmt.Printf("%s, seed %d: %s\n", s.name, ownSeed, v)
					stopped = stopped || *stopWhen != "" && strings.Contains(v, *stopWhen)
				}
			}
		})
	}
	wg.Wait()
	return sum
}
