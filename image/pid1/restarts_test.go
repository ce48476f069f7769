//go:build linux

package pid1

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"
)

// TestRebootBackoff checks that the time between automatic reboots doubles, and is reset
// only after a long healthy period. A problem that no reboot fixes used to cause a reboot every
// five minutes forever.
func TestRebootBackoff(t *testing.T) {
	dir := t.TempDir()
	file, publishedFile := filepath.Join(dir, "restarts"), filepath.Join(dir, "news")
	start := func() *supervisor {
		sup := &supervisor{bootTime: time.Now()}
		sup.loadRebootCount(file, publishedFile)
		return sup
	}
	advance := func(sup *supervisor, d time.Duration) { sup.bootTime = sup.bootTime.Add(-d) }
	for _, want := range []time.Duration{5, 10, 20, 40, 80, 160, 240, 240} {
		sup := start()
		sup.markStarted()
		advance(sup, want*time.Minute-time.Second)
		if sup.needsReboot() {
			t.Fatalf("after %d starts it waits less than %d minutes", sup.rebootCount.Load(), want)
		}
		advance(sup, time.Minute)
		if !sup.needsReboot() {
			t.Fatalf("after %d starts it waits longer than %d minutes", sup.rebootCount.Load(), want)
		}
		sup.countReboot(file)
	}

	sup := start()
	stayHealthy := func(d time.Duration) {
		for ; d > 0; d -= heartbeatTimeout / 2 {
			sup.trackHealthyPeriod(file, publishedFile)
			advance(sup, heartbeatTimeout/2)
		}
	}
	stayHealthy(3 * time.Hour)
	advance(sup, time.Minute) // This interrupts the healthy period.
	stayHealthy(3 * time.Hour)
	if sup.currentUnhealthyTimeout() != maxUnhealthyTimeout {
		t.Errorf("it waits for %s only, although the witness was never well for long", sup.currentUnhealthyTimeout())
	}
	stayHealthy(2 * time.Hour)
	left, _ := os.ReadDir(dir)
	if sup.currentUnhealthyTimeout() != defaultUnhealthyTimeout || len(left) != 0 ||
		start().currentUnhealthyTimeout() != defaultUnhealthyTimeout {
		t.Errorf("a witness that stays well has a patience of %s, and %v is left", sup.currentUnhealthyTimeout(), left)
	}
}

// TestAvertedRebootIsNotCounted checks that a counted reboot is forgotten if the witness recovers
// just before the watchdog expires.
func TestAvertedRebootIsNotCounted(t *testing.T) {
	file := filepath.Join(t.TempDir(), "restarts")
	sup := &supervisor{bootTime: time.Now().Add(-time.Hour)}
	sup.countReboot(file)
	for range 2*defaultUnhealthyTimeout/heartbeatTimeout + 2 {
		sup.trackHealthyPeriod(file, file+".news")
		sup.bootTime = sup.bootTime.Add(-heartbeatTimeout / 2)
	}
	if fileExists(file) {
		t.Error("a start that never was is counted")
	}
}

// TestTrialRebootsAreNotCounted checks that reboots during the trial of a new version are not
// counted. They used to make the timeout eight times as long for the previous version.
func TestTrialRebootsAreNotCounted(t *testing.T) {
	for _, trying := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			file := filepath.Join(t.TempDir(), "restarts")
			sup := &supervisor{bootTime: time.Now()}
			sup.trialRunning.Store(trying)
			sup.markStarted()
			time.Sleep(defaultUnhealthyTimeout + 2*time.Second)
			if !sup.shouldStopFeeding(file) {
				t.Fatal("it waits on")
			}
			synctest.Wait()
			if _, err := os.Stat(file); (err == nil) == trying {
				t.Errorf("on trial: %t; the start is counted: %t", trying, err == nil)
			}
		})
	}
}

func TestLongUnhealthyTimeoutIsKept(t *testing.T) {
	if got := backOffTimeout(6*time.Hour, 3); got != 6*time.Hour {
		t.Errorf("a configured timeout of six hours became %s, want it unchanged", got)
	}
}
