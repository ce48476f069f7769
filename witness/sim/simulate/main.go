// Command simulate runs many schedules of the simulator and reports seeds that
// break an invariant. It exits with 1 if there are any.
package main

import (
	"flag"
	"fmt"
	"io"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"quorate/witness"
	"quorate/witness/sim"
)

var (
	seed      = flag.Uint64("seed", 1, "first seed")
	schedules = flag.Uint64("schedules", 20000, "how many seeds")
	steps     = flag.Int("steps", 0, "events under faults in each schedule; 0 = as usual")
	workers   = flag.Int("workers", 2, "schedules at one time")
	corosync  = flag.Bool("corosync", false, "the quorum device of a corosync cluster instead of Patroni clusters")
	slips     = flag.Bool("slips", false, "one fence device is declared wrongly in each schedule")
	sites     = flag.Bool("sites", false, "site failures of a cluster with synchronous replication, a watchdog or failsafe_mode")
	digests   = flag.Bool("digests", false, "print seed, digest and state hash of each schedule, to compare two builds (sort them)")
	trace     = flag.Bool("trace", false, "print one line for each event (with -schedules 1)")
)

func main() {
	flag.Parse()
	if *trace {
		r := run(*seed, os.Stdout)
		fmt.Printf("%+v\n", r)
		os.Exit(min(len(r.Violations), 1))
	}
	begin := time.Now()
	sum := campaign()
	fmt.Printf("%s in %s\n", sum, time.Since(begin).Round(time.Millisecond))
	if len(sum.Failed) > 0 {
		fmt.Printf("replay: go run ./witness/sim/simulate -seed %d -steps %d -corosync=%t -slips=%t -sites=%t -trace\n",
			sum.Failed[0], *steps, *corosync, *slips, *sites)
		os.Exit(1)
	}
}

// run has each fourth schedule compare all witnesses entry by entry.
func run(seed uint64, trace io.Writer) sim.Report {
	last := witness.New()
	r := sim.Run(seed, sim.Options{
		Steps: *steps, Corosync: *corosync, Slips: *slips, Sites: *sites, Verify: seed%4 == 0, Trace: trace,
		Applied: func(_, next *witness.State) { last = next },
	})
	if *digests {
		fmt.Printf("%d %016x %s\n", seed, last.Digest(), last.Hash())
	}
	return r
}

func campaign() sim.Summary {
	var mu sync.Mutex
	var next atomic.Uint64
	var wg sync.WaitGroup
	var sum sim.Summary
	for range max(*workers, 1) {
		wg.Go(func() {
			for i := next.Add(1); i <= *schedules; i = next.Add(1) {
				r := run(*seed+i-1, nil)
				mu.Lock()
				sum.Add(r)
				for _, v := range r.Violations {
					fmt.Printf("seed %d, step %d: %s\n", r.Seed, r.Steps, v)
				}
				if sum.Schedules%5000 == 0 {
					fmt.Println(sum)
				}
				mu.Unlock()
			}
		})
	}
	wg.Wait()
	return sum
}
