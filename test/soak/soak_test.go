//go:build integration

package soak

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"os/signal"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

var (
	durationFlag = flag.Duration("duration", 0, "how long TestSoak injects faults; 0 skips the test")
	seedFlag     = flag.Uint64("seed", 0, "the seed of the schedule; 0 selects a random seed")
	faultsFlag   = flag.String("faults", "", "a regular expression that selects faults by name")
)

const (
	// recoveryTimeout only ends a run that does not recover.
	recoveryTimeout = 6 * time.Minute
	// restTime follows each fault. It lets the witnesses notice the fault, and lets drills start.
	restTime = 8 * time.Second
	// longRun is the duration from which a run must yield a resource trend and a passed drill.
	longRun = 40 * time.Minute
)

// run is the state of one soak test. Only the goroutine of the test uses it.
type run struct {
	*deployment
	progress, events io.Writer
	title            string
	started          time.Time
	injected         map[string]int
	impairments      []impairment
	violations       []string
	lastEvent        uint64
}

func TestSoak(t *testing.T) {
	if *durationFlag == 0 {
		t.Skip("make soak runs this test")
	}
	seed := *seedFlag
	if seed == 0 {
		seed = 1 + rand.Uint64N(1e9)
	}
	order := newSchedule(t, seed)
	commit, _ := exec.Command("git", "describe", "--always", "--dirty", "--exclude=*").Output() // It is optional.
	r := &run{title: fmt.Sprintf("Commit %s, seed %d", bytes.TrimSpace(commit), seed), injected: map[string]int{}}
	fmt.Printf("%s. Building and deploying takes a few minutes.\n", r.title)
	r.deployment = deployEverything(t, buildPrograms(t, slices.Contains(order.late, "upgrade")))
	r.progress = io.MultiWriter(os.Stdout, r.createLog(t, "progress.log"))
	r.events = r.createLog(t, "events.log")
	r.started = time.Now()
	defer r.writeSummary(t, r.startSampling(t))
	r.logProgress("Testing the fence devices. The logs are in %s.", r.lab.LogDir())
	r.testFenceDevices(t)
	r.enableFeatures(t)
	r.recoverAndVerify(t, r.started)

	interrupted, stop := signal.NotifyContext(t.Context(), os.Interrupt)
	defer stop()
	r.started = time.Now()
	hasMoreFaults := func() bool { return time.Since(r.started) < *durationFlag || len(order.late) > 0 }
	for number := 1; hasMoreFaults() && interrupted.Err() == nil; number++ {
		s := &step{run: r, number: number, random: rand.New(rand.NewPCG(seed, uint64(number)))}
		s.isLate = time.Since(r.started) > *durationFlag*3/4
		name, began := order.nextFault(s.isLate), time.Now()
		r.logProgress("Fault %d after %s: %s", number, time.Since(r.started).Round(time.Second), name)
		r.injected[name]++
		if number%10 == 0 || slices.Contains(lateFaults, name) {
			r.saveProfiles(t, fmt.Sprint(number))
		}
		faults[name](s, t)
		r.recoverAndVerify(t, began)
	}
}

func newSchedule(t *testing.T, seed uint64) *schedule {
	s := &schedule{random: rand.New(rand.NewPCG(seed, 0))}
	selection, names := must.Get(regexp.Compile(*faultsFlag))(t), slices.Sorted(maps.Keys(faults))
	for _, name := range names {
		switch {
		case !selection.MatchString(name):
		case slices.Contains(lateFaults, name):
			s.late = append(s.late, name)
		default:
			s.early = append(s.early, name)
		}
	}
	if len(s.early)+len(s.late) == 0 {
		t.Fatalf("%q matches none of the faults %v", *faultsFlag, names)
	}
	return s
}

func (r *run) logProgress(format string, args ...any) {
	fmt.Fprintln(r.progress, time.Now().Format(time.TimeOnly), fmt.Sprintf(format, args...))
}

// recordViolation fails the test if err is not nil, but lets the run continue.
func (r *run) recordViolation(t *testing.T, err error) {
	if err != nil && !slices.Contains(r.violations, err.Error()) {
		r.violations = append(r.violations, err.Error())
		r.logProgress("VIOLATION: %v", err)
		t.Fail()
	}
}

// keepRunning waits, and meanwhile starts the services of each host that has booted. It also restarts
// a Patroni that has exited with an error, as its systemd unit does.
func (r *run) keepRunning(t *testing.T, duration time.Duration) {
	for end := time.Now().Add(duration); time.Now().Before(end); lab.Sleep(t, writeInterval) {
		for _, s := range r.listServers() {
			if s.hasBooted.Swap(false) && !s.Host.IsDown() {
				r.logProgress("  %s has booted", s.Host.Name())
				r.startServices(t, s)
			}
		}
		r.patroni.RestartFailed(t)
	}
}

func (r *run) startServices(t *testing.T, s *server) {
	countShutdowns := func() int {
		isOfOtherHost := func(off shutdown) bool { return off.host != s.Host.Name() }
		return len(slices.DeleteFunc(r.listShutdowns(), isOfOtherHost))
	}
	before := countShutdowns()
	must.NoError(t, startUnlessFenced(t, s.start, func() bool { return countShutdowns() > before }))
}

// waitUntil ends the run unless check succeeds within recoveryTimeout.
func (r *run) waitUntil(t *testing.T, what string, check func(context.Context) error) {
	for began, reported := time.Now(), time.Now(); ; r.keepRunning(t, 2*time.Second) {
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		err := check(ctx)
		cancel()
		switch {
		case err == nil:
			return
		case time.Since(began) > recoveryTimeout:
			r.recordViolation(t, fmt.Errorf("waited %s for %s: %w", recoveryTimeout, what, err))
			t.FailNow()
		case time.Since(reported) > 30*time.Second:
			reported = time.Now()
			r.logProgress("  waiting for %s: %v", what, err)
			r.saveEvents(t)
		}
	}
}

func (r *run) waitRecovered(t *testing.T) {
	since := time.Now()
	r.keepRunning(t, restTime)
	r.waitUntil(t, "the recovery", func(ctx context.Context) error { return r.checkRecovered(ctx, since) })
}

// markImpaired allows a power-off or a reset of the servers until the next recovery.
func (r *run) markImpaired(servers ...*server) {
	for _, s := range servers {
		r.impairments = append(r.impairments, impairment{host: s.Host.Name(), from: time.Now()})
	}
}

// testFenceDevices power-cycles the database hosts, so that the witnesses trust their BMCs.
func (r *run) testFenceDevices(t *testing.T) {
	r.waitRecovered(t)
	results, count := make(chan error, len(r.clusters)), 0
	for _, c := range r.clusters {
		if c.name == pacemakerName { // The command does not support Pacemaker.
			continue
		}
		count++
		r.markImpaired(c.servers...)
		go func() {
			_, err := r.witnesses.TryCtl(t.Context(), "cluster", "test-fencing", c.name, "--yes", "--switch-back=false")
			results <- err
		}()
	}
	r.waitUntil(t, "the fence tests", func(context.Context) error {
		return lab.ErrorUnless(len(results) == count, "they still run")
	})
	for range count {
		r.recordViolation(t, <-results)
	}
}

// recoverAndVerify waits for the recovery from a fault that began at the given time, and runs the
// safety checks.
func (r *run) recoverAndVerify(t *testing.T, began time.Time) {
	r.waitRecovered(t)
	for i := range r.impairments {
		if r.impairments[i].to.IsZero() {
			r.impairments[i].to = time.Now()
		}
	}
	var outages []string
	for _, c := range r.clusters {
		outages = append(outages, fmt.Sprintf("%s %.1f s", c.name, c.client.LongestOutage(began).Seconds()))
		if db, ok := c.service.(database); ok {
			r.waitUntil(t, "the rows of "+c.name, func(ctx context.Context) error {
				writes := c.client.Writes()
				rows, err := db.Rows(ctx, c.findLastWriter().Member)
				if err == nil {
					r.recordViolation(t, prefixError(c.name, checkNoLoss(writes, rows)))
				}
				return err
			})
		}
	}
	r.waitUntil(t, "recent backups", r.checkBackups)
	r.verifyHistory(t)
	r.saveEvents(t)
	load := strings.Fields(lab.ReadFile(t, "/proc/loadavg"))[0]
	r.logProgress("  recovered at load %s; longest gaps between writes: %s", load, strings.Join(outages, ", "))
}

// verifyHistory runs the checks that need no working cluster.
func (r *run) verifyHistory(t *testing.T) {
	for _, c := range r.clusters {
		r.recordViolation(t, prefixError(c.name, checkOneWriter(c.client.Writes())))
	}
	for _, s := range r.listShutdowns() {
		r.recordViolation(t, checkJustified(s, r.impairments))
	}
}

func (d *deployment) listShutdowns() (all []shutdown) {
	for _, s := range d.listServers() {
		for _, e := range s.BMC.Events() {
			if e.Event == "off" {
				all = append(all, shutdown{s.Host.Name(), "BMC", e.Started})
			}
		}
		for _, at := range s.watchdog.Resets() {
			all = append(all, shutdown{s.Host.Name(), "watchdog", at})
		}
	}
	return all
}
