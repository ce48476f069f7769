package sim

import (
	"bytes"
	"flag"
	"fmt"
	"io"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
)

var (
	seed      = flag.Uint64("seed", 0, "run TestSimulate with this seed only")
	schedules = flag.Int("schedules", 600, "how many schedules TestSimulate runs")
	steps     = flag.Int("steps", 0, "events under faults in each schedule; 0 = as usual")
	trace     = flag.Bool("trace", false, "with -seed: print one line for each event")
)

// chosen returns the seeds from 1 to n, or the one of -seed, and where a trace goes.
func chosen(n int) (seeds []uint64, to io.Writer) {
	if *seed == 0 {
		for s := range uint64(n) {
			seeds = append(seeds, s+1)
		}
		return seeds, nil
	}
	if *trace {
		to = os.Stdout
	}
	return []uint64{*seed}, to
}

// campaign runs n schedules. In one of so many as verify says, each witness applies the log itself.
func campaign(t *testing.T, n int, verify uint64, opt Options, enough func(Summary) bool) {
	var sum Summary
	seeds, to := chosen(n)
	for _, s := range seeds {
		opt.Verify, opt.Trace = s%verify == 0, to
		r := Run(s, opt)
		sum.Add(r)
		if len(r.Violations) > 0 {
			t.Errorf("%v\nreplay: go test ./witness/sim -run '%s$' -v -args -seed %d -steps %d -trace", r.Violations, t.Name(), s, *steps)
		}
	}
	t.Log(sum)
	if *seed == 0 && !enough(sum) {
		t.Errorf("too little happens in these schedules to prove anything: %s", sum)
	}
}

// TestSimulate runs a small campaign; `go run ./witness/sim/simulate` runs a large one.
func TestSimulate(t *testing.T) {
	n := *schedules
	campaign(t, n, 4, Options{Steps: *steps}, func(sum Summary) bool {
		return sum.Promotions >= n && sum.Fences >= n/4 && sum.Elections >= n && min(sum.BlockedFailovers, sum.FencesByPDU, sum.PowerRequests, sum.Reboots) > 0
	})
}

// TestSimulateLeases runs lease clusters on shared hosts, with plans and mistaken operators.
func TestSimulateLeases(t *testing.T) {
	n := *schedules / 20
	campaign(t, n, 8, Options{Steps: *steps, Leases: true}, func(sum Summary) bool {
		return min(sum.Fences, sum.Executions, sum.Forbidden, sum.ClonedHosts, sum.FoundRunning) > 0
	})
}

// TestSimulateCorosync plays the quorum device: clients, witnesses that own their
// sessions, leaders that watch the owners.
func TestSimulateCorosync(t *testing.T) {
	n := *schedules / 2
	campaign(t, n, 8, Options{Steps: *steps, Corosync: true}, func(sum Summary) bool { return sum.Promotions >= 3*n && sum.Elections >= n })
}

// TestSlips: one mistake in an otherwise right declaration of 400 installations is known while all is well, if a reading can
// show it, and leads to no second writer whatever happens afterwards.
func TestSlips(t *testing.T) {
	kinds, fences := map[string]int{}, 0
	for s := uint64(1); s <= 400; s++ { // enough to find two writers without the rule: see TestTeethProven
		r := Run(s, Options{MisconfigureDevice: true})
		if len(r.Violations) > 0 {
			t.Errorf("seed %d: %v", s, r.Violations)
		}
		kinds[r.Misconfiguration]++
		fences += r.Fences
	}
	t.Logf("%v, %d power-offs proven", kinds, fences)
	if len(kinds) != 5 || fences < 100 {
		t.Error("too little happens in these schedules to prove anything")
	}
}

// TestCuts: 200 cuts of 20 to 40 s between a healthy primary and the witnesses. Wherever a power-off
// would leave the cluster without a writer there is none.
func TestCuts(t *testing.T) {
	seeds, to := chosen(200)
	spared, replaced := 0, 0
	for _, s := range seeds {
		cut := RunPartition(s, Options{Trace: to})
		for _, fault := range cut.Violations {
			t.Errorf("seed %d: %s", s, fault)
		}
		switch {
		case cut.PrimaryFenced:
			replaced++
		case cut.Candidates == 0:
			spared++
		}
	}
	t.Logf("%d cuts: %d times nobody could follow and the primary was spared, %d times it was powered off and replaced", len(seeds), spared, replaced)
	if *seed == 0 && (spared < 30 || replaced < 30) {
		t.Error("too little happens in these cuts to prove anything")
	}
}

// TestReplay: the same seed gives the same run, event by event.
func TestReplay(t *testing.T) {
	for s := uint64(1); s <= 20; s++ {
		var a, b bytes.Buffer
		opt := Options{Verify: s%2 == 0, Leases: s%7 == 0}
		opt.Trace = &a
		x := Run(s, opt)
		opt.Trace = &b
		y := Run(s, opt)
		if !reflect.DeepEqual(x, y) || !bytes.Equal(a.Bytes(), b.Bytes()) {
			t.Fatalf("seed %d: two runs differ:\n%+v\n%+v", s, x, y)
		}
		opt.Trace = nil
		if z := Run(s, opt); !reflect.DeepEqual(x, z) {
			t.Fatalf("seed %d: the run without trace differs:\n%+v\n%+v", s, x, z)
		}
	}
}

// tooth is a rule that is broken on purpose.
type tooth struct {
	name         string
	br           InjectedBugs
	first, seeds uint64 // see noticed
}

// noticed looks for a schedule that shows a broken rule among so many, beginning with the one that did when it was
// looked for last.
func noticed(t *testing.T, first, seeds uint64, opt Options) {
	t.Helper()
	for i := range seeds {
		s := (first-1+i)%seeds + 1
		if r := Run(s, opt); len(r.Violations) > 0 {
			t.Logf("seed %d, step %d: %s", s, r.Steps, r.Violations[0])
			return
		}
	}
	t.Errorf("not noticed in %d schedules", seeds)
}

// TestTeeth breaks one rule at a time. A simulator that does not notice would
// prove nothing by being content with the program.
func TestTeeth(t *testing.T) {
	for _, c := range []tooth{
		{"believe timeouts", InjectedBugs{TrustFenceTimeouts: true}, 118, 300},
		{"expire early", InjectedBugs{ExpireEarly: true}, 1, 300},
		{"expire without mark", InjectedBugs{ExpireWithoutEpoch: true}, 44, 3000},
		{"renew blindly", InjectedBugs{RenewWithoutQuorum: true}, 25, 1000},
		{"renew marked", InjectedBugs{RenewDespiteCheckpoint: true}, 373, 3000},
		{"inherit deadlines", InjectedBugs{InheritDeadlines: true}, 7, 300},
		{"ignore pauses", InjectedBugs{IgnorePauses: true}, 35, 3000},
		{"execute blindly", InjectedBugs{ExecuteUnverified: true}, 976, 3000},
		{"tell first", InjectedBugs{ExecuteBeforeCommit: true}, 2, 300},
		{"commit alone", InjectedBugs{CommitWithoutQuorum: true}, 19, 300},
		{"no guard", InjectedBugs{NoLeaderKeyProtection: true}, 8, 300},
		{"confirm blindly", InjectedBugs{ConfirmOffUnchecked: true}, 967, 1000},
		{"never fence", InjectedBugs{NeverFence: true}, 1, 300},
		{"believe one feed", InjectedBugs{TrustSingleFeed: true}, 869, 3000},
	} {
		t.Run(c.name, func(t *testing.T) { noticed(t, c.first, c.seeds, Options{Bugs: c.br}) })
	}
}

// TestTeethSlips: without signs of life a wrong device makes two writers.
func TestTeethSlips(t *testing.T) {
	noticed(t, 35, 200, Options{MisconfigureDevice: true, Bugs: InjectedBugs{IgnoreLiveness: true}})
}

// TestTeethProven: if devices that were never seen to follow their hosts counted as proven, a wrong one would make two writers.
func TestTeethProven(t *testing.T) {
	for i := range uint64(1000) {
		s := (350+i)%1000 + 1 // beginning with the one that showed it last
		r := Run(s, Options{MisconfigureDevice: true, Bugs: InjectedBugs{TrustUntestedDevices: true}})
		if at := slices.IndexFunc(r.Violations, func(v string) bool { return strings.Contains(v, "write") }); at >= 0 {
			t.Logf("seed %d, %s: %s", s, r.Misconfiguration, r.Violations[at])
			return
		}
	}
	t.Error("no two writers in 1000 schedules")
}

// TestTeethCorosync is TestTeeth for the rules of the quorum device.
func TestTeethCorosync(t *testing.T) {
	for _, c := range []tooth{
		{"echo blindly", InjectedBugs{EchoWithoutLeader: true}, 155, 3000},
		{"peer early", InjectedBugs{ExpireQdeviceEarly: true}, 19, 3000},
		{"owner early", InjectedBugs{ExpireSessionsEarly: true}, 2643, 3000},
		{"inherit sessions", InjectedBugs{InheritSessions: true}, 69, 3000},
		{"void early", InjectedBugs{RevokeVoteEarly: true}, 11, 3000},
	} {
		t.Run(c.name, func(t *testing.T) { noticed(t, c.first, c.seeds, Options{Corosync: true, Bugs: c.br}) })
	}
}

func ExampleRun() {
	r := Run(1, Options{})
	fmt.Println(r.Violations)
	// Output: []
}
