// Package fencetest is what the tests of all drivers share: how long they wait, and what has to hold for every result
// whatever the device. It has no devices; those are in fencing/simulated, or beside the driver. Start at Try.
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

// PasswordPrefix begins every password in these tests, so that one search finds it however the rest was escaped.
const PasswordPrefix = "s3cret"

var (
	// LongTiming is for cases that must come to the device's own answer, also on a loaded machine.
	LongTiming = fencing.Timing{OperationTimeout: 2 * time.Minute, OffAttemptTimeout: time.Minute, OnAttemptTimeout: time.Minute, ContactTimeout: 30 * time.Second, CallTimeout: 30 * time.Second, Linger: 500 * time.Millisecond}
	// ShortAttemptTiming gives up on a device that answers and is never off; its silence it bears for long, since machines have loads.
	ShortAttemptTiming = fencing.Timing{OffAttemptTimeout: 10 * time.Second, ContactTimeout: 30 * time.Second, CallTimeout: 30 * time.Second, FastPollDuration: time.Second}
	// ShortContactTiming gives up on a device that has fallen silent.
	ShortContactTiming = fencing.Timing{OffAttemptTimeout: 20 * time.Second, ContactTimeout: 4 * time.Second, CallTimeout: 4 * time.Second}
)

// Main lets so many tests wait at the same time: they wait for devices that never come round, and hardly compute.
func Main(m *testing.M, parallel int) {
	flag.Parse()
	if flag.Lookup("test.fuzz").Value.String() == "" { // there it is the number of processes
		if err := flag.Set("test.parallel", strconv.Itoa(parallel)); err != nil {
			panic(err)
		}
	}
	m.Run()
}

// Open makes a device by a driver's New or Open.
func Open[C any, D fencing.Device](t testing.TB, open func(C) (D, error), config C) D {
	t.Helper()
	d, err := open(config)
	if err != nil {
		t.Fatal(err)
	}
	return d
}

// NewHost has a level for each device.
func NewHost(devices ...fencing.Device) fencing.Host {
	h := fencing.Host{Name: "db1"}
	for _, d := range devices {
		h.Levels = append(h.Levels, fencing.Level{d})
	}
	return h
}

// Fence fences the [Host] of the devices, and checks what holds for every outcome.
func Fence(t testing.TB, timing fencing.Timing, devices ...fencing.Device) fencing.Result {
	t.Helper()
	r := fencing.Off(t.Context(), NewHost(devices...), timing)
	data, err := json.Marshal(r)
	if err != nil || len(data) > fencing.MaxEvidenceBytes || strings.Contains(string(data), PasswordPrefix) {
		t.Errorf("the evidence is too long (%d bytes) or holds the password: %v %.2000s", len(data), err, data)
	}
	if (r.Outcome == fencing.Confirmed) == (r.Evidence.Kind == fencing.EvidenceUnknown) {
		t.Errorf("outcome %s has grade %s", r.Outcome, r.Evidence.Kind)
	}
	if r.Outcome == fencing.Confirmed {
		read := r.Evidence.Devices[len(r.Evidence.Devices)-1].Readings
		if n := len(read); n < 2 || read[n-1].State != fencing.PowerOff || read[n-2].State != fencing.PowerOff {
			t.Errorf("confirmed without two Off readings at the end: %s", data)
		}
	}
	return r
}

// ExpectOutcome is [Try] for an outcome that is known, with a reason that says so.
func ExpectOutcome(t testing.TB, timing fencing.Timing, want fencing.Outcome, says string, devices ...fencing.Device) fencing.Result {
	t.Helper()
	r := Fence(t, timing, devices...)
	if r.Outcome != want || !strings.Contains(r.Reason, says) {
		t.Fatalf("%s, want %s with %q: %s", r.Outcome, want, says, r.Reason)
	}
	return r
}

// ExpectPowerState wants a device to tell a state.
func ExpectPowerState(t testing.TB, d fencing.Device, want fencing.PowerState) {
	t.Helper()
	if r, err := d.Read(t.Context()); err != nil || r.State != want {
		t.Fatalf("it reads %+v, %v; want %s", r, err, want)
	}
}

// PowerCycle proves a host off, and then on again. It returns the proof of off.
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

// ExpectInvalidSettings wants every one of the faults named at once, each after the prefix, and no [Secret] repeated.
func ExpectInvalidSettings(t testing.TB, open func(map[string]string) (fencing.Device, error), settings map[string]string, prefix string, faults ...string) {
	t.Helper()
	_, err := open(settings)
	if err == nil {
		t.Fatalf("accepted: %v", settings)
	}
	for _, want := range faults {
		if !strings.Contains(err.Error(), prefix+want) {
			t.Errorf("%q is not reported:\n%v", prefix+want, err)
		}
	}
	if strings.Contains(err.Error(), PasswordPrefix) {
		t.Errorf("the error shows a secret:\n%v", err)
	}
}
