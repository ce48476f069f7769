//go:build linux

package pid1

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/quorate/quorate/hw"
	"github.com/quorate/quorate/internal/retry"
)

// rebootCountFile holds the number of consecutive reboots that were caused by an unhealthy witness.
// It is written just before such a reboot, and for no other reboot. If the disk hangs, the write
// fails, so the reboot is not counted and the timeout does not grow.
const rebootCountFile = dataDir + "/restarts"

// maxUnhealthyTimeout limits the growth of the time between automatic reboots. A problem that many
// reboots have not fixed needs an operator or a new version. Until then, a machine that is left
// running at least responds.
const maxUnhealthyTimeout = 4 * time.Hour

// backOffTimeout doubles timeout once for each reboot that has not helped, up to
// maxUnhealthyTimeout. A timeout that is already longer stays unchanged.
func backOffTimeout(timeout time.Duration, reboots int) time.Duration {
	for ; reboots > 0 && timeout < maxUnhealthyTimeout; reboots-- {
		timeout = retry.Backoff(timeout, maxUnhealthyTimeout)
	}
	return timeout
}

// currentUnhealthyTimeout returns how long the witness may be unhealthy before the next automatic
// reboot.
func (sup *supervisor) currentUnhealthyTimeout() time.Duration {
	configured := time.Duration(sup.unhealthyTimeout.Load()) * time.Second
	return backOffTimeout(cmp.Or(configured, defaultUnhealthyTimeout), int(sup.rebootCount.Load()))
}

// loadRebootCount reads the number of earlier automatic reboots from file, and copies it to
// publishedFile for the witness. The count lengthens the time for which the witness may be
// unhealthy before the next automatic reboot.
func (sup *supervisor) loadRebootCount(file, publishedFile string) {
	raw, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return
	}
	n, nerr := strconv.Atoi(strings.TrimSpace(string(raw)))
	if err = errors.Join(err, nerr); err != nil || n < 1 {
		logf("cannot read the count of automatic reboots: %v", err)
		return
	}
	sup.rebootCount.Store(int64(n))
	// The witness reports the count to the other witnesses.
	logIfError("the status of this witness will not show its automatic reboots",
		os.WriteFile(publishedFile, raw, 0o644))
}

// logRebootCount logs the number of automatic reboots and the current timeout, so that an operator
// at the console knows why the next reboot takes so long.
func (sup *supervisor) logRebootCount() {
	if n := sup.rebootCount.Load(); n > 0 {
		logf("this machine rebooted because the witness was unhealthy (reboots in a row: %d). "+
			"It reboots again if the witness stays unhealthy for %s", n, sup.currentUnhealthyTimeout())
	}
}

// countReboot records in file that the watchdog is about to reboot the machine. The count in memory
// stays unchanged until the next boot. The flag rebootCounted tells trackHealthyPeriod that there
// is a file to remove if the witness recovers before the reboot.
func (sup *supervisor) countReboot(file string) {
	sup.rebootCounted.Store(true)
	count := sup.rebootCount.Load() + 1
	logIfError("cannot update the count of automatic reboots", writeIfChanged(file, fmt.Appendln(nil, count)))
}

// trackHealthyPeriod records that the witness is healthy now. It resets the reboot count, and
// removes its files, once the witness has been continuously healthy for the current unhealthy
// timeout. With an earlier reset, a problem that returns soon after each boot would keep the
// machine rebooting most of the time.
func (sup *supervisor) trackHealthyPeriod(file, publishedFile string) {
	now := sup.uptimeSeconds()
	lastHealthy := sup.lastHealthyAt.Swap(now)
	// The witness reports its health at least once per heartbeatTimeout, so a longer gap ends the
	// healthy period.
	wasInterrupted := now-lastHealthy > int64(heartbeatTimeout/time.Second)
	if sup.healthySince == 0 || wasInterrupted {
		sup.healthySince = now
	}
	if sup.rebootCount.Load() == 0 && !sup.rebootCounted.Load() {
		return // There is no count to reset.
	}
	if now-sup.healthySince < int64(sup.currentUnhealthyTimeout()/time.Second) {
		return
	}
	for _, name := range []string{file, publishedFile} {
		if err := os.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
			logf("cannot reset the count of automatic reboots: %v", err)
		}
	}
	sup.rebootCount.Store(0)
	sup.rebootCounted.Store(false)
	logf("the witness is stable again. This machine will reboot itself if the witness becomes unhealthy for %s",
		sup.currentUnhealthyTimeout())
}

// publishedRebootCountFile is the file from which the witness reads the reboot count.
const publishedRebootCountFile = "/" + hw.RestartsFile
