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
	stepFrom  = 128 * time.Millisecond // less is corrected slowly, as ntpd(8) does
	agree     = 500 * time.Millisecond // servers that tell the same time
	firstWait = 10 * time.Second       // how long the start waits for the time
	askTime   = 3 * time.Second        // for a server to answer
	askEvery  = 17 * time.Minute

	longestUse = 10 // years that a version may run
)

// pool is asked when neither the owner nor DHCP names a server.
var pool = []string{"0.pool.ntp.org", "1.pool.ntp.org", "2.pool.ntp.org", "3.pool.ntp.org"}

// clock keeps the time of the machine right. No vote depends on it; certificates do.
type clock struct {
	*machineSettings
	set    bool // it was right once
	served bool // by a time server
}

// keepTime sets the clock, and corrects it until ctx ends.
func (s *machineSettings) keepTime(ctx context.Context) {
	s.clock.Do(func() {
		c := &clock{machineSettings: s}
		c.first(ctx)
		go c.run(ctx) // which may wait for names longer than anybody can
	})
}

// earliest is when this program was built: no clock that is right shows less.
func earliest() time.Time {
	s, _ := strconv.ParseInt(built, 10, 64) // 0 in tests
	return time.Unix(s, 0)
}

// lastWrite is when the newest file of a folder was written. The witness writes its log
// there, so a machine without a battery clock goes on from that time, and certificates
// that are younger than its version are valid even while no server tells the time. What
// was written after end had a clock that was wrong then, and would be again.
func lastWrite(dir string, end time.Time) (last time.Time) {
	_ = filepath.WalkDir(dir, func(_ string, e fs.DirEntry, err error) error {
		if err != nil {
			return nil // what cannot be read is no newer
		}
		if info, err := e.Info(); err == nil && info.ModTime().After(last) && info.ModTime().Before(end) {
			last = info.ModTime()
		}
		return nil
	})
	return last
}

// floor is the time that has surely come: by this version, the log, and a token.
func floor(built, written time.Time, token string) time.Time {
	times := []time.Time{built, written}
	if t, err := pki.ParseJoinToken(token); err == nil && t.Issued.Before(built.AddDate(longestUse, 0, 0)) {
		times = append(times, t.Issued)
	}
	return slices.MaxFunc(times, time.Time.Compare)
}

// atStart is the one look at the log: later, a time server may have said that it was written in the future.
var atStart sync.Once

// first sets the clock before the witness needs it. A machine without a battery
// clock begins at 1970, or at the last time that its kernel knows.
func (c *clock) first(ctx context.Context) {
	var written time.Time
	atStart.Do(func() { written = lastWrite(logDir, earliest().AddDate(longestUse, 0, 0)) })
	floor, now := floor(earliest(), written, c.Join), time.Now()
	if !now.Before(floor.Add(-time.Minute)) { // a battery clock has whole seconds, and errors
		return // good enough for certificates; run corrects it in a moment
	}
	say("the clock shows %s, which is in the past. "+
		"Advancing the clock to the last known time, %s, until the correct time is available", now.UTC().Format(time.DateOnly), floor.UTC().Format(time.DateTime))
	guessed.Store(true)
	sayFault("the clock is still wrong", setClock(floor))
	wait, cancel := context.WithTimeout(ctx, firstWait)
	defer cancel()
	for !c.ask(ctx) && retry.Sleep(wait, time.Second) {
	}
}

// run corrects the clock until ctx ends.
func (c *clock) run(ctx context.Context) {
	for next, began := time.Duration(0), time.Now(); retry.Sleep(ctx, next); {
		switch {
		case c.ask(ctx):
			next = askEvery
		case time.Since(began) < blockedTime:
			next = askTime
		default:
			next = time.Minute
		}
	}
}

// ask sets the clock if the servers tell the time, and the owner if they do not.
func (c *clock) ask(ctx context.Context) bool {
	servers := c.timeServers()
	offset, err := measure(servers)
	c.served = c.served || err == nil
	// Not in turns with servers, and not in place of those that somebody has named.
	if !c.served && slices.Equal(servers, pool) {
		if host, herr := hostOffset(floor(earliest(), time.Time{}, c.Join)); herr == nil {
			offset, err = host, nil
		}
	}
	if ctx.Err() != nil {
		return false // there are other settings by now
	}
	if err == nil {
		err = c.correct(offset)
	}
	if err != nil {
		report("time", hw.HardwareProblem{
			Text:     fmt.Sprintf("cannot synchronize the clock with the time servers (%s): %v", strings.Join(servers, ", "), err),
			NextStep: "configure a time server that is reachable on UDP port 123 with `witnessctl appliance set " + cmp.Or(c.Name, "NAME") + " ntp=SERVER`",
		})
		return false
	}
	resolve("time")
	return true
}

// measure asks all servers at once how wrong the clock is.
func measure(servers []string) (time.Duration, error) {
	var offsets []time.Duration
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, server := range servers {
		wg.Go(func() {
			r, err := ntp.QueryWithOptions(server, ntp.QueryOptions{Timeout: askTime})
			if err == nil && r.Validate() == nil {
				mu.Lock()
				offsets = append(offsets, r.ClockOffset)
				mu.Unlock()
			}
		})
	}
	wg.Wait()
	offset, err := choose(offsets)
	if err == nil && time.Now().Add(offset).Before(earliest()) {
		err = errors.New("the time servers report a time before the build date of this Quorate version")
	}
	return offset, err
}

// choose returns the median of the offsets that agree, if they are most of them.
func choose(offsets []time.Duration) (time.Duration, error) {
	if len(offsets) == 0 {
		return 0, errors.New("no time server responds")
	}
	slices.Sort(offsets)
	var best []time.Duration
	for i := range offsets {
		j := i
		for j < len(offsets) && offsets[j]-offsets[i] <= agree {
			j++
		}
		if j-i > len(best) {
			best = offsets[i:j]
		}
	}
	if 2*len(best) <= len(offsets) {
		return 0, fmt.Errorf("the time servers disagree by %s", (offsets[len(offsets)-1] - offsets[0]).Round(time.Second))
	}
	return best[len(best)/2], nil
}

// correct steps the clock if it is far off, and turns it slowly if not.
func (c *clock) correct(offset time.Duration) error {
	if offset.Abs() >= stepFrom {
		say("adjusting the clock by %s", offset.Round(time.Millisecond))
		if err := setClock(time.Now().Add(offset)); err != nil {
			return err
		}
	} else if _, err := unix.Adjtimex(&unix.Timex{Modes: unix.ADJ_OFFSET_SINGLESHOT, Offset: offset.Microseconds()}); err != nil {
		return fmt.Errorf("cannot adjust the clock: %w", err)
	}
	// The kernel now counts it as right, and copies it to the battery clock.
	_, err := unix.Adjtimex(&unix.Timex{Modes: unix.ADJ_STATUS | unix.ADJ_MAXERROR | unix.ADJ_ESTERROR, Maxerror: 100_000, Esterror: 10_000})
	if err == nil && !c.set {
		c.set = true
		say("the clock is synchronized")
	}
	return err
}

func setClock(t time.Time) error {
	tv := unix.NsecToTimeval(t.UnixNano())
	if err := unix.Settimeofday(&tv); err != nil {
		return fmt.Errorf("cannot set the clock: %w", err)
	}
	return nil
}
