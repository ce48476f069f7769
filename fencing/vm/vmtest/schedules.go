// Package vmtest runs a VM fence driver against a fake platform, under random schedules of
// migrations, restarts, stale readings and errors. Start reading at [RunSchedules].
package vmtest

import (
	"context"
	"flag"
	"math/rand/v2"
	"os"
	"runtime"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/fencing"
)

const (
	shortRunSchedules = 200
	fullRunSchedules  = 100_000
	// progressInterval is the number of schedules between two progress messages.
	progressInterval = 5000
	// settleTime is longer than any delayed action of a platform, such as a restart by its HA manager.
	settleTime = 15 * time.Minute
)

var (
	scheduleCount = flag.Int("schedules", 0, "number of random schedules (default 200, or 100000 with QUORATE_FULL=1)")
	onlySeed      = flag.Int("seed", -1, "run only the schedule with this seed")
)

// Platform is a fake platform with one VM, whose events and faults were drawn at random.
type Platform interface {
	// NewDevice returns the driver under test, connected to the platform.
	NewDevice() fencing.Device
	// StopOperators cancels the commands that people would send to the platform from now on. All
	// work that the platform has begun or queued continues, as do its own restarts.
	StopOperators()
	// CouldWriteSince reports whether the VM could write to its disk at any time since the given
	// time. It ignores a run of the VM that a person started after the last Off reading was
	// requested, because no driver can detect that.
	CouldWriteSince(time.Time) bool
	// Trace returns the events and calls so far, for the report of a failure.
	Trace() string
	// Close ends all goroutines and connections of the platform.
	Close()
}

// RunSchedules fences the VM of many random platforms in virtual time. The test fails if a power-off
// is confirmed although the VM can write then or later. It also fails if so few or so many
// power-offs are confirmed that the schedules cannot have tested the driver.
//
// The schedules run on all CPU cores, so platforms must not share any state. The flag -seed runs
// one schedule alone.
func RunSchedules(t *testing.T, newPlatform func(*rand.Rand) Platform) {
	tuneRuntime(t)
	run := &scheduleRun{newPlatform: newPlatform, count: countSchedules()}
	if *onlySeed >= 0 {
		run.firstSeed, run.count = *onlySeed, 1
	}
	// This subtest returns only after all of its parallel subtests have ended.
	t.Run("workers", func(workers *testing.T) {
		for i := range min(runtime.GOMAXPROCS(0), run.count) {
			workers.Run(strconv.Itoa(i), func(worker *testing.T) {
				worker.Parallel()
				run.runWorker(worker, workers.Failed)
			})
		}
	})
	if t.Failed() {
		return
	}
	count, confirmed := int(run.finished.Load()), int(run.confirmed.Load())
	if count != run.count {
		t.Fatalf("only %d of %d schedules were run. The flag -run must not exclude subtests", count, run.count)
	}
	t.Logf("%d schedules, %d confirmed power-offs, no false confirmation", count, confirmed)
	if count >= 100 && (confirmed < count/4 || confirmed > count*19/20) {
		t.Errorf("%d of %d power-offs were confirmed, but the schedules must produce both outcomes", confirmed, count)
	}
}

// scheduleRun distributes consecutive seeds among workers, and counts the results.
type scheduleRun struct {
	newPlatform      func(*rand.Rand) Platform
	firstSeed, count int

	started, finished, confirmed atomic.Int64
}

// runWorker runs schedules until no seed is left, or until any worker has failed.
func (r *scheduleRun) runWorker(t *testing.T, hasAnyFailed func() bool) {
	for !hasAnyFailed() {
		index := int(r.started.Add(1)) - 1
		if index >= r.count {
			return
		}
		seed := r.firstSeed + index
		result, violation := runSchedule(t, seed, r.newPlatform)
		if violation != "" {
			t.Fatalf("seed %d: the VM could write after its power-off was confirmed (%s)\n%s",
				seed, result.Reason, violation)
		}
		if result.Outcome == fencing.Confirmed {
			r.confirmed.Add(1)
		}
		if finished := int(r.finished.Add(1)); finished%progressInterval == 0 && finished < r.count {
			t.Logf("%d of %d schedules have passed", finished, r.count)
		}
	}
}

// ExpectViolation fails the test unless a schedule finds a false confirmation. Tests call it with a
// driver that lacks one of its safety rules, to show that the schedules cover that rule.
func ExpectViolation(t *testing.T, newPlatform func(*rand.Rand) Platform) {
	tuneRuntime(t)
	for seed := range fullRunSchedules / 10 {
		if _, violation := runSchedule(t, seed, newPlatform); violation != "" {
			return
		}
	}
	t.Error("no schedule detects the missing safety rule")
}

func countSchedules() int {
	switch {
	case *scheduleCount > 0:
		return *scheduleCount
	case os.Getenv("QUORATE_FULL") == "1":
		return fullRunSchedules
	}
	return shortRunSchedules
}

// runSchedule runs one schedule. violation holds the platform's trace if a confirmation was false.
func runSchedule(
	t *testing.T, seed int, newPlatform func(*rand.Rand) Platform,
) (result fencing.Result, violation string) {
	synctest.Test(t, func(*testing.T) {
		random := rand.New(rand.NewPCG(uint64(seed), 0))
		platform := newPlatform(random)
		defer platform.Close()
		// A retry has a new device, because it may run on another witness. It knows only what the
		// witnesses replicate.
		histories := make([]fencing.History, 1)
		for range 1 + random.IntN(2) {
			host := fencing.Host{Name: "db1", Levels: []fencing.Level{{platform.NewDevice()}}, Histories: histories}
			if result = fencing.Off(context.Background(), host, fencing.Timing{}); result.Outcome == fencing.Confirmed {
				break
			}
			histories[0].UnfinishedStop = result.Evidence.Devices[0].UnfinishedStop
		}
		if result.Outcome != fencing.Confirmed {
			return
		}
		confirmedAt := time.Now()
		platform.StopOperators()
		time.Sleep(settleTime)
		if platform.CouldWriteSince(confirmedAt) {
			violation = "Trace:\n" + platform.Trace()
		}
	})
	return result, violation
}
