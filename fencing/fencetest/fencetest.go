// Package fencetest contains the timings and assertions that the tests of all fence drivers share.
// Start reading at [Fence]. Simulated devices are in fencing/simulated or next to each driver.
package fencetest

import (
	"encoding/json"
	"flag"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/fencing"
)

// PasswordPrefix starts every password in the driver tests, so that one search finds a leaked
// password regardless of how the rest of it was escaped.
const PasswordPrefix = "s3cret"

var (
	// LongTiming is for tests that must wait for the device's response, even on a loaded machine.
	LongTiming = fencing.Timing{
		OperationTimeout:  2 * time.Minute,
		OffAttemptTimeout: time.Minute,
		OnAttemptTimeout:  time.Minute,
		ContactTimeout:    30 * time.Second,
		CallTimeout:       30 * time.Second,
		Linger:            500 * time.Millisecond,
	}
	// ShortAttemptTiming gives up early on a device that responds but never reads as off. It still
	// waits long for each response, because the test machine may be loaded.
	ShortAttemptTiming = fencing.Timing{
		OffAttemptTimeout: 10 * time.Second,
		ContactTimeout:    30 * time.Second,
		CallTimeout:       30 * time.Second,
		FastPollDuration:  time.Second,
	}
	// ShortContactTiming gives up early on a device that has stopped responding.
	ShortContactTiming = fencing.Timing{
		OffAttemptTimeout: 20 * time.Second,
		ContactTimeout:    4 * time.Second,
		CallTimeout:       4 * time.Second,
	}
)

// Main runs the tests with the given parallelism, and is meant to be called from TestMain. The
// number can exceed the number of CPUs, because driver tests mostly wait for timeouts.
func Main(m *testing.M, parallel int) {
	flag.Parse()
	// Fuzzing uses test.parallel as the number of worker processes, so the flag is left unchanged
	// then.
	if flag.Lookup("test.fuzz").Value.String() == "" {
		if err := flag.Set("test.parallel", strconv.Itoa(parallel)); err != nil {
			panic(err)
		}
	}
	m.Run()
}

// Open creates a device with a driver's New or Open function, and fails the test on an error.
func Open[C any, D fencing.Device](t testing.TB, open func(C) (D, error), config C) D {
	t.Helper()
	d, err := open(config)
	if err != nil {
		t.Fatal(err)
	}
	return d
}

// NewHost returns a host named db1 that has one fencing level for each device. The levels are tried
// in order.
func NewHost(devices ...fencing.Device) fencing.Host {
	h := fencing.Host{Name: "db1"}
	for _, d := range devices {
		h.Levels = append(h.Levels, fencing.Level{d})
	}
	return h
}

// Fence powers off a host with the given devices (see [NewHost]) and checks the invariants of every
// result:
//
//   - The evidence is within the size limit and contains no password.
//   - The evidence has a known kind if and only if the power-off is confirmed.
//   - A confirmed power-off ends with two Off readings.
func Fence(t testing.TB, timing fencing.Timing, devices ...fencing.Device) fencing.Result {
	t.Helper()
	result := fencing.Off(t.Context(), NewHost(devices...), timing)
	data, err := json.Marshal(result)
	if err != nil || len(data) > fencing.MaxEvidenceBytes || strings.Contains(string(data), PasswordPrefix) {
		t.Errorf("the evidence is too long (%d bytes) or holds the password: %v %.2000s", len(data), err, data)
	}
	if (result.Outcome == fencing.Confirmed) == (result.Evidence.Kind == fencing.EvidenceUnknown) {
		t.Errorf("outcome %s has grade %s", result.Outcome, result.Evidence.Kind)
	}
	if result.Outcome == fencing.Confirmed {
		readings := result.Evidence.Devices[len(result.Evidence.Devices)-1].Readings
		n := len(readings)
		if n < 2 || readings[n-1].State != fencing.PowerOff || readings[n-2].State != fencing.PowerOff {
			t.Errorf("confirmed without two Off readings at the end: %s", data)
		}
	}
	return result
}

// ExpectOutcome calls [Fence], and fails the test unless the result has the wanted outcome and a
// reason that contains wantReason.
func ExpectOutcome(
	t testing.TB, timing fencing.Timing, want fencing.Outcome, wantReason string, devices ...fencing.Device,
) fencing.Result {
	t.Helper()
	r := Fence(t, timing, devices...)
	if r.Outcome != want || !strings.Contains(r.Reason, wantReason) {
		t.Fatalf("%s, want %s with %q: %s", r.Outcome, want, wantReason, r.Reason)
	}
	return r
}

// ExpectPowerState reads the device, and fails the test unless it reports the wanted state.
func ExpectPowerState(t testing.TB, d fencing.Device, want fencing.PowerState) {
	t.Helper()
	if r, err := d.Read(t.Context()); err != nil || r.State != want {
		t.Fatalf("it reads %+v, %v; want %s", r, err, want)
	}
}

// PowerCycle powers a host off and on again, and fails the test unless both steps are confirmed. It
// returns the result of the power-off.
func PowerCycle(t testing.TB, host fencing.Host, timing fencing.Timing) fencing.Result {
	t.Helper()
	off := fencing.Off(t.Context(), host, timing)
	if off.Outcome != fencing.Confirmed {
		t.Fatalf("off: %s: %s", off.Outcome, off.Reason)
	}
	if on := fencing.On(t.Context(), host, timing); on.Outcome != fencing.Confirmed {
		t.Fatalf("on: %s: %s", on.Outcome, on.Reason)
	}
	return off
}

// ExpectInvalidSettings checks that open rejects the settings. The error must contain each of
// wantErrors, preceded by prefix, and must not contain [PasswordPrefix].
func ExpectInvalidSettings(
	t testing.TB,
	open func(map[string]string) (fencing.Device, error),
	settings map[string]string,
	prefix string,
	wantErrors ...string,
) {
	t.Helper()
	_, err := open(settings)
	if err == nil {
		t.Fatalf("accepted: %v", settings)
	}
	for _, want := range wantErrors {
		if !strings.Contains(err.Error(), prefix+want) {
			t.Errorf("%q is not reported:\n%v", prefix+want, err)
		}
	}
	if strings.Contains(err.Error(), PasswordPrefix) {
		t.Errorf("the error shows a secret:\n%v", err)
	}
}
