//go:build linux

package pid1

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/beevik/ntp"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/hw"
	"github.com/quorate/quorate/internal/pki"
	"github.com/quorate/quorate/internal/retry"
)

const (
	// stepThreshold is the smallest offset for which the clock is stepped. Smaller offsets are
	// corrected gradually, as in ntpd(8).
	stepThreshold = 128 * time.Millisecond
	// maxServerSpread is the largest difference between time servers that still agree.
	maxServerSpread = 500 * time.Millisecond
	// bootSyncTimeout is how long the boot waits for the correct time.
	bootSyncTimeout = 10 * time.Second
	// queryTimeout is how long a server may take to respond.
	queryTimeout = 3 * time.Second
	syncInterval = 17 * time.Minute

	// maxVersionAgeYears is how long after its build a version may be in use. Later timestamps are
	// considered wrong.
	maxVersionAgeYears = 10
)

// defaultTimeServers are used if neither the operator nor DHCP names a time server.
var defaultTimeServers = []string{"0.pool.ntp.org", "1.pool.ntp.org", "2.pool.ntp.org", "3.pool.ntp.org"}

// clockSyncer keeps the system clock correct. Votes do not depend on the time, but the validation
// of certificates does.
type clockSyncer struct {
	*machineSettings
	synchronized    bool // The clock has been synchronized at least once.
	serverResponded bool // The time servers have provided the time at least once.
}

// startClockSync sets the clock if it is clearly wrong, and then keeps correcting it in the
// background until ctx is canceled. Only the first call for these settings has an effect.
func (s *machineSettings) startClockSync(ctx context.Context) {
	s.clockOnce.Do(func() {
		c := &clockSyncer{machineSettings: s}
		c.setInitialTime(ctx)
		// This runs in the background, because DNS lookups can take longer than the boot can wait.
		go c.run(ctx)
	})
}

// buildTime returns the time at which this program was built. A correct clock never shows an
// earlier time.
func buildTime() time.Time {
	s, _ := strconv.ParseInt(built, 10, 64) // The value is 0 in tests.
	return time.Unix(s, 0)
}

// newestModTime returns the latest modification time below dir that is before end.
//
// It is used on the directory of the Raft log, so that a machine without a battery-backed clock
// continues from its last write. Certificates that are newer than the program are then valid even
// while no time server responds. A file from after end was written with a wrong clock, and is
// ignored so that the wrong time does not return.
func newestModTime(dir string, end time.Time) (last time.Time) {
	_ = filepath.WalkDir(dir, func(_ string, e fs.DirEntry, err error) error {
		if err != nil {
			return nil // Unreadable entries are skipped.
		}
		if info, err := e.Info(); err == nil && info.ModTime().After(last) && info.ModTime().Before(end) {
			last = info.ModTime()
		}
		return nil
	})
	return last
}

// earliestPossibleTime returns a lower bound for the current time: the latest of the build time,
// the last write to the Raft log, and the issue time of the join token. It ignores a token that is
// invalid or implausibly far in the future.
func earliestPossibleTime(built, written time.Time, token string) time.Time {
	times := []time.Time{built, written}
	if t, err := pki.ParseJoinToken(token); err == nil && t.Issued.Before(built.AddDate(maxVersionAgeYears, 0, 0)) {
		times = append(times, t.Issued)
	}
	return slices.MaxFunc(times, time.Time.Compare)
}

// scanLogOnce ensures that the modification time of the Raft log is used only once per boot. Later,
// a time server may have shown that the log was written with a time in the future.
var scanLogOnce sync.Once

// setInitialTime corrects a clock that is clearly in the past, before the witness needs it. It
// advances the clock to the last known time, and then waits up to bootSyncTimeout for a time
// server. A machine without a battery-backed clock boots in 1970, or at the last time that its
// kernel knows.
func (c *clockSyncer) setInitialTime(ctx context.Context) {
	var written time.Time
	scanLogOnce.Do(func() { written = newestModTime(witnessDataDir, buildTime().AddDate(maxVersionAgeYears, 0, 0)) })
	floor := earliestPossibleTime(buildTime(), written, c.Join)
	now := time.Now()
	// Allow one minute, because a battery-backed clock counts whole seconds and is inaccurate.
	if !now.Before(floor.Add(-time.Minute)) {
		return // The time is good enough for certificates, and run corrects it shortly.
	}
	shownDate := now.UTC().Format(time.DateOnly)
	lastKnown := floor.UTC().Format(time.DateTime)
	logf("the clock is behind (it shows %s). Using the last known time, %s, until the correct time is "+
		"available", shownDate, lastKnown)
	// A restore or a recovery needs the correct time, and checks this flag so that it does not
	// trust the estimate.
	clockIsEstimated.Store(true)
	logIfError("the clock is still wrong", setClock(floor))
	wait, cancel := context.WithTimeout(ctx, bootSyncTimeout)
	defer cancel()
	for !c.syncOnce(ctx) && retry.Sleep(wait, time.Second) {
	}
}

// run synchronizes the clock periodically until ctx is canceled. At first it retries quickly after
// a failure, because the switch port may still be blocked.
func (c *clockSyncer) run(ctx context.Context) {
	for next, began := time.Duration(0), time.Now(); retry.Sleep(ctx, next); {
		switch {
		case c.syncOnce(ctx):
			next = syncInterval
		case time.Since(began) < switchPortDelay:
			next = queryTimeout
		default:
			next = time.Minute
		}
	}
}

// errNoTimeServer means that none of the time servers responded.
var errNoTimeServer = errors.New("no time server responds")

// syncOnce queries the time servers, corrects the clock, and reports whether it succeeded. A
// failure is reported to the operator as a problem of the appliance.
func (c *clockSyncer) syncOnce(ctx context.Context) bool {
	servers := c.timeServers()
	offset, err := measureClockOffset(servers)
	c.serverResponded = c.serverResponded || err == nil
	// The hypervisor's clock is only a fallback. It is not used once time servers have responded,
	// so that the two sources do not alternate. It also never replaces servers that the operator or
	// the network has named.
	if !c.serverResponded && slices.Equal(servers, defaultTimeServers) {
		floor := earliestPossibleTime(buildTime(), time.Time{}, c.Join)
		if hypervisorOffset, hypervisorErr := hypervisorClockOffset(floor); hypervisorErr == nil {
			offset = hypervisorOffset
			err = nil
		}
	}
	if ctx.Err() != nil {
		return false // These settings have been replaced in the meantime.
	}
	withCommand := " with `witnessctl appliance set " + cmp.Or(c.Name, "NAME") + " ntp=SERVER`"
	nextStep := "configure time servers that report the correct time" + withCommand
	if errors.Is(err, errNoTimeServer) {
		nextStep = "configure a time server that is reachable on UDP port 123" + withCommand
	}
	if err == nil {
		nextStep = "reboot this machine if the error persists. The fault is on this machine, not on the time servers"
		err = c.applyOffset(offset)
	}
	if err != nil {
		reportProblem("time", hw.HardwareProblem{
			Text: fmt.Sprintf("cannot synchronize the clock. Time servers: %s. Cause: %v",
				strings.Join(servers, ", "), err),
			NextStep: nextStep,
		})
		return false
	}
	resolveProblem("time")
	return true
}

// measureClockOffset queries all servers concurrently, and returns the offset to add to the system
// clock. It returns an error if no majority of the responses agrees, or if the result is before the
// build time.
func measureClockOffset(servers []string) (time.Duration, error) {
	var offsets []time.Duration
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, server := range servers {
		wg.Go(func() {
			r, err := ntp.QueryWithOptions(server, ntp.QueryOptions{Timeout: queryTimeout})
			if err == nil && r.Validate() == nil {
				mu.Lock()
				offsets = append(offsets, r.ClockOffset)
				mu.Unlock()
			}
		})
	}
	wg.Wait()
	offset, err := majorityOffset(offsets)
	if err == nil && time.Now().Add(offset).Before(buildTime()) {
		err = errors.New("the time servers are wrong. They report a date before this Quorate version was built")
	}
	return offset, err
}

// majorityOffset returns the median of the largest group of offsets that are within maxServerSpread
// of each other. It returns an error unless that group is a strict majority. It sorts offsets in
// place.
func majorityOffset(offsets []time.Duration) (time.Duration, error) {
	if len(offsets) == 0 {
		return 0, errNoTimeServer
	}
	slices.Sort(offsets)
	var best []time.Duration
	for i := range offsets {
		j := i
		for j < len(offsets) && offsets[j]-offsets[i] <= maxServerSpread {
			j++
		}
		if j-i > len(best) {
			best = offsets[i:j]
		}
	}
	if 2*len(best) <= len(offsets) {
		return 0, fmt.Errorf("the time servers disagree by %s",
			(offsets[len(offsets)-1] - offsets[0]).Round(time.Second))
	}
	return best[len(best)/2], nil
}

// applyOffset steps the clock if the offset is large, and adjusts it gradually otherwise.
func (c *clockSyncer) applyOffset(offset time.Duration) error {
	if offset.Abs() >= stepThreshold {
		logf("adjusting the clock by %s", offset.Round(time.Millisecond))
		if err := setClock(time.Now().Add(offset)); err != nil {
			return err
		}
	} else {
		slew := &unix.Timex{Modes: unix.ADJ_OFFSET_SINGLESHOT, Offset: offset.Microseconds()}
		if _, err := unix.Adjtimex(slew); err != nil {
			return fmt.Errorf("the kernel refused to adjust the clock: %w", err)
		}
	}
	// Mark the clock as synchronized, so that the kernel copies it to the battery-backed clock.
	_, err := unix.Adjtimex(&unix.Timex{
		Modes:    unix.ADJ_STATUS | unix.ADJ_MAXERROR | unix.ADJ_ESTERROR,
		Maxerror: 100_000,
		Esterror: 10_000,
	})
	if err == nil && !c.synchronized {
		c.synchronized = true
		logf("the clock is synchronized")
	}
	return err
}

func setClock(t time.Time) error {
	tv := unix.NsecToTimeval(t.UnixNano())
	if err := unix.Settimeofday(&tv); err != nil {
		return fmt.Errorf("the kernel refused to set the clock: %w", err)
	}
	return nil
}
