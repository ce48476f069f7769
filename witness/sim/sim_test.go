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

// selectSeeds returns the seeds from 1 to n, or only that of the -seed flag. It also returns the
// destination of the trace, which is nil unless both -seed and -trace are set.
func selectSeeds(n int) (seeds []uint64, traceOut io.Writer) {
	if *seed == 0 {
		for s := range uint64(n) {
			seeds = append(seeds, s+1)
		}
		return seeds, nil
	}
	if *trace {
		traceOut = os.Stdout
	}
	return []uint64{*seed}, traceOut
}

// runCampaign runs n schedules, and fails the test on any violation. It also fails if enough
// reports that the schedules have exercised too little. Seeds that are multiples of verifyEvery run
// with Options.Verify.
func runCampaign(t *testing.T, n int, verifyEvery uint64, opt Options, enough func(Summary) bool) {
	var sum Summary
	seeds, traceOut := selectSeeds(n)
	for _, s := range seeds {
		opt.Verify = s%verifyEvery == 0
		opt.Trace = traceOut
		r := Run(s, opt)
		sum.Add(r)
		if len(r.Violations) > 0 {
			t.Errorf("%v\nreplay: go test ./witness/sim -run '%s$' -v -args -seed %d -steps %d -trace",
				r.Violations, t.Name(), s, *steps)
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
	runCampaign(t, n, 4, Options{Steps: *steps}, func(sum Summary) bool {
		hasCommonEvents := sum.Promotions >= n && sum.Fences >= n/4 && sum.Elections >= n
		hasRareEvents := min(sum.BlockedFailovers, sum.FencesByPDU, sum.PowerRequests, sum.Reboots) > 0
		return hasCommonEvents && hasRareEvents
	})
}

// TestSimulateLeases runs lease clusters on shared hosts, with plans and mistaken operators.
func TestSimulateLeases(t *testing.T) {
	n := *schedules / 20
	runCampaign(t, n, 8, Options{Steps: *steps, Leases: true}, func(sum Summary) bool {
		return min(sum.Fences, sum.Executions, sum.Forbidden, sum.ClonedHosts, sum.FoundRunning) > 0
	})
}

// TestRegressions replays schedules that once failed.
func TestRegressions(t *testing.T) {
	leases := Options{Leases: true}
	for _, c := range []struct {
		cause   string
		options Options
		seeds   []uint64
	}{
		{"a clone started the first session of a member", leases, []uint64{1000564, 2000445, 2001463}},
		{"the check mistook a failover for a planned move", leases, []uint64{3001121, 31001591}},
		{"a promotion overtook a power-off request", leases, []uint64{2001040}},
		{"a promotion overtook the start of a plan", leases, []uint64{6425, 12452}},
		{"the first entry of a simulated leader had no wall clock time", leases, []uint64{13000447}},
		{"a watchdog reset counted as the test of a device", Options{MisconfigureDevice: true}, []uint64{12000263}},
		{"a primary missed the response to its write of /failsafe", Options{Sites: true}, []uint64{53000181}},
		{"the simulator left the wrong devices of a suspected clone", Options{Failsafe: true}, []uint64{9655}},
	} {
		for _, seed := range c.seeds {
			if r := Run(seed, c.options); len(r.Violations) > 0 {
				t.Errorf("seed %d (%s): %v", seed, c.cause, r.Violations)
			}
		}
	}
}

// TestSimulateCorosync simulates the quorum device: its clients, the witnesses that own their
// sessions, and the Raft leaders that monitor those witnesses.
func TestSimulateCorosync(t *testing.T) {
	n := *schedules / 2
	runCampaign(t, n, 8, Options{Steps: *steps, Corosync: true}, func(sum Summary) bool {
		return sum.Promotions >= 3*n && sum.Elections >= n
	})
}

// TestMisconfiguredDevices runs 400 installations with one wrong fence device each. The mistake
// must be detected before any fault if a power reading can reveal it, and must never lead to two
// primaries.
func TestMisconfiguredDevices(t *testing.T) {
	kinds := map[string]int{}
	fences := 0
	// This many seeds find two primaries without the rule (see
	// TestTrustInUntestedDevicesIsDetected).
	for s := uint64(1); s <= 400; s++ {
		r := Run(s, Options{MisconfigureDevice: true})
		if len(r.Violations) > 0 {
			t.Errorf("seed %d: %v", s, r.Violations)
		}
		kinds[r.Misconfiguration]++
		fences += r.Fences
	}
	t.Logf("%v, %d confirmed power-offs", kinds, fences)
	if len(kinds) != 5 || fences < 100 {
		t.Error("too little happens in these schedules to prove anything")
	}
}

// TestPartitions runs 200 partitions of 20 to 40 s between a healthy primary and the witnesses. The
// primary must not be powered off if that would leave the cluster without a primary.
func TestPartitions(t *testing.T) {
	seeds, traceOut := selectSeeds(200)
	spared, replaced := 0, 0
	for _, s := range seeds {
		cut := RunPartition(s, Options{Trace: traceOut})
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
	t.Logf("%d partitions: the primary was spared %d times for lack of a candidate, and was replaced %d times",
		len(seeds), spared, replaced)
	if *seed == 0 && (spared < 30 || replaced < 30) {
		t.Error("too little happens in these cuts to prove anything")
	}
}

// TestReplay checks that the same seed gives the same run, event by event, with or without a trace.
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

// injectedBugCase is a test case that breaks one safety rule on purpose.
type injectedBugCase struct {
	name         string
	bugs         InjectedBugs
	first, seeds uint64 // See requireViolation.
}

// requireViolation fails the test unless one of the seeds from 1 to seeds causes a violation. The
// search starts at first, which is the seed that caused one last time.
func requireViolation(t *testing.T, first, seeds uint64, opt Options) {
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

// TestInjectedBugsAreDetected breaks one safety rule at a time. If the simulator missed such a bug,
// its passing runs would prove nothing.
func TestInjectedBugsAreDetected(t *testing.T) {
	for _, c := range []injectedBugCase{
		{"believe timeouts", InjectedBugs{TrustFenceTimeouts: true}, 118, 300},
		{"expire early", InjectedBugs{ExpireEarly: true}, 1, 300},
		{"expire without mark", InjectedBugs{ExpireWithoutEpoch: true}, 44, 3000},
		{"renew blindly", InjectedBugs{RenewWithoutQuorum: true}, 51, 1000},
		{"renew marked", InjectedBugs{RenewDespiteCheckpoint: true}, 373, 3000},
		{"inherit deadlines", InjectedBugs{InheritDeadlines: true}, 7, 300},
		{"ignore pauses", InjectedBugs{IgnorePauses: true}, 35, 3000},
		{"execute blindly", InjectedBugs{ExecuteUnverified: true}, 976, 3000},
		{"tell first", InjectedBugs{ExecuteBeforeCommit: true}, 2, 300},
		{"commit alone", InjectedBugs{CommitWithoutQuorum: true}, 19, 300},
		{"no guard", InjectedBugs{NoLeaderKeyProtection: true}, 8, 300},
		{"confirm blindly", InjectedBugs{ConfirmOffUnchecked: true}, 967, 1000},
		{"never fence", InjectedBugs{NeverFence: true}, 2, 300},
		{"believe one feed", InjectedBugs{TrustSingleFeed: true}, 1542, 3000},
	} {
		t.Run(c.name, func(t *testing.T) { requireViolation(t, c.first, c.seeds, Options{Bugs: c.bugs}) })
	}
}

// TestIgnoredLivenessIsDetected checks that a wrong fence device causes a violation if the
// witnesses ignore that the host still responds.
func TestIgnoredLivenessIsDetected(t *testing.T) {
	requireViolation(t, 35, 200, Options{MisconfigureDevice: true, Bugs: InjectedBugs{IgnoreLiveness: true}})
}

// TestTrustInUntestedDevicesIsDetected checks that a wrong fence device leads to two primaries if
// devices count as tested without ever having switched their host off.
func TestTrustInUntestedDevicesIsDetected(t *testing.T) {
	for i := range uint64(1000) {
		s := (350+i)%1000 + 1 // The search starts at the seed that showed the bug last time.
		r := Run(s, Options{MisconfigureDevice: true, Bugs: InjectedBugs{TrustUntestedDevices: true}})
		if at := slices.IndexFunc(r.Violations, func(v string) bool { return strings.Contains(v, "write") }); at >= 0 {
			t.Logf("seed %d, %s: %s", s, r.Misconfiguration, r.Violations[at])
			return
		}
	}
	t.Error("no two writers in 1000 schedules")
}

// TestCorosyncBugsAreDetected breaks one safety rule of the quorum device at a time.
func TestCorosyncBugsAreDetected(t *testing.T) {
	for _, c := range []injectedBugCase{
		{"echo blindly", InjectedBugs{EchoWithoutLeader: true}, 155, 3000},
		{"peer early", InjectedBugs{ExpireQdeviceEarly: true}, 19, 3000},
		{"owner early", InjectedBugs{ExpireSessionsEarly: true}, 2643, 3000},
		{"inherit sessions", InjectedBugs{InheritSessions: true}, 69, 3000},
		{"void early", InjectedBugs{RevokeVoteEarly: true}, 11, 3000},
	} {
		t.Run(c.name, func(t *testing.T) {
			requireViolation(t, c.first, c.seeds, Options{Corosync: true, Bugs: c.bugs})
		})
	}
}

func ExampleRun() {
	r := Run(1, Options{})
	fmt.Println(r.Violations)
	// Output: []
}
