//go:build integration

package fencing

import (
	"maps"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/fencing/fencetest"
	"github.com/quorate/quorate/fencing/simulated/snmppdu"
)

// TestFaults checks that, however a PDU misbehaves, every attempt terminates, and success is
// reported only if both outlets are really off.
func TestFaults(t *testing.T) {
	const failureTimeout = 10 * time.Second // failureTimeout limits an attempt that cannot succeed.
	cases := map[string]struct {
		profile, outlets string
		first, second    string // first and second are the names of the outlets in the state file.
		settings         snmppdu.Settings
		more             map[string]string
		want             fencing.Outcome
		says             string
	}{
		// The PDU executes the request, but responds after the driver's timeout. The outlet state
		// decides the outcome.
		"slow answer to the Set": {
			profile: "apc-rpdu", outlets: "3,5", first: "3", second: "5",
			settings: snmppdu.Settings{Faults: []snmppdu.Fault{snmppdu.SlowSet}, SlowSetDelay: time.Second},
			more:     map[string]string{"timeout": "200ms"}, want: fencing.Confirmed,
		},
		"lies": {
			profile:  "apc-rpdu",
			outlets:  "3,5",
			first:    "3",
			second:   "5",
			settings: snmppdu.Settings{Faults: []snmppdu.Fault{snmppdu.IgnoreSet}},
			want:     fencing.Unknown,
			says:     "did not confirm power-off within",
		},
		"lies about one outlet": {
			profile:  "apc-rpdu2",
			outlets:  "3,5",
			first:    "3",
			second:   "5",
			settings: snmppdu.Settings{Faults: []snmppdu.Fault{snmppdu.IgnoreSetOnFaultyOutlet}, FaultyOutlet: "1.5"},
			want:     fencing.Unknown,
			says:     "3=off(1) 5=on(2)",
		},
		"pending for ever, by its state": {
			profile:  "eaton-epdu",
			outlets:  "3,5",
			first:    "0.3",
			second:   "0.5",
			settings: snmppdu.Settings{Faults: []snmppdu.Fault{snmppdu.StuckPending}},
			want:     fencing.Unknown,
			says:     "pendingOff(2)",
		},
		"pending for ever, by its column": {
			profile:  "apc-rpdu",
			outlets:  "3,5",
			first:    "3",
			second:   "5",
			settings: snmppdu.Settings{Faults: []snmppdu.Fault{snmppdu.StuckPending}},
			want:     fencing.Unknown,
			says:     "on(1)",
		},
		// The outlet is off, but a pending command may switch it on again.
		"off with a command that waits": {
			profile:  "cyberpower-epdu",
			outlets:  "3,5",
			first:    "3",
			second:   "5",
			settings: snmppdu.Settings{Faults: []snmppdu.Fault{snmppdu.ReportsPending}},
			want:     fencing.Unknown,
			says:     "off(2) pending",
		},
		"one outlet is locked and refuses": {
			profile:  "raritan-px2",
			outlets:  "3,5",
			first:    "1.3",
			second:   "1.5",
			settings: snmppdu.Settings{Faults: []snmppdu.Fault{snmppdu.OutletNotWritable}, FaultyOutlet: "1.5"},
			want:     fencing.Unknown,
			says:     "outlet 5 (NotWritable)",
		},
		"the only outlet is locked and refuses": {
			profile:  "servertech-sentry4",
			outlets:  "1.1.5",
			first:    "1.1.5",
			second:   "1.1.5",
			settings: snmppdu.Settings{Faults: []snmppdu.Fault{snmppdu.OutletNotWritable}, FaultyOutlet: "1.1.5"},
			want:     fencing.Refused,
			says:     "NotWritable",
		},
		"one outlet is locked and reports it": {
			profile:  "avocent-pm",
			outlets:  "1.3,1.5",
			first:    "1.1.3",
			second:   "1.1.5",
			settings: snmppdu.Settings{Faults: []snmppdu.Fault{snmppdu.OutletReportsLocked}, FaultyOutlet: "1.1.5"},
			want:     fencing.Unknown,
			says:     "onLocked(4)",
		},
		"refuses for now": {
			profile:  "servertech-sentry3",
			outlets:  "1.1.3,1.1.5",
			first:    "1.1.3",
			second:   "1.1.5",
			settings: snmppdu.Settings{Faults: []snmppdu.Fault{snmppdu.Busy}},
			want:     fencing.Unknown,
			says:     "did not confirm power-off within",
		},
		"an outlet disappears": {
			profile:  "apc-rpdu",
			outlets:  "3,5",
			first:    "3",
			second:   "5",
			settings: snmppdu.Settings{Faults: []snmppdu.Fault{snmppdu.OutletDisappears}, FaultyOutlet: "5"},
			want:     fencing.Unknown,
			says:     "NoSuchInstance",
		},
	}
	for name, tc := range cases {
		for _, version := range []string{"2c", "3"} {
			t.Run(name+"/"+version, func(t *testing.T) {
				t.Parallel()
				p := startPDU(t, tc.profile, 0)
				p.applySettings(tc.settings)
				extraSettings := map[string]string{}
				maps.Copy(extraSettings, tc.more)
				if version != "3" {
					extraSettings["version"] = version
				}
				limit := failureTimeout
				if tc.want == fencing.Confirmed {
					limit = testTimeout
				}
				timing := generousTiming(limit)
				timing.ResendInterval = time.Hour // The test checks the effect of the first command only.
				result := fencing.Off(t.Context(), newHost(openDevice(t, p, tc.profile, tc.outlets, extraSettings)),
					timing)
				if result.Outcome != tc.want || !strings.Contains(result.Reason, tc.says) {
					t.Errorf("%s: %s", result.Outcome, result.Reason)
				}
				if result.Outcome == fencing.Confirmed && (p.isOutletOn(tc.first) || p.isOutletOn(tc.second)) {
					t.Errorf("a false success: outlets are %s", p.describeOutlets(tc.first, tc.second))
				}
				if result.Outcome == fencing.Refused && !p.isOutletOn(tc.first) {
					t.Errorf("refused, but the outlet was switched off")
				}
				for _, o := range outletsExcept(p, tc.first, tc.second) {
					if !p.isOutletOn(o) {
						t.Errorf("outlet %s, which is not ours, is off", o)
					}
				}
			})
		}
	}
}

// TestLostSetResponse checks that a power-off is confirmed by the next reading if the PDU executes
// the Set request but its response is lost.
func TestLostSetResponse(t *testing.T) {
	p := startPDU(t, "apc-rpdu", 0)
	r := startRelay(t, p)
	r.dropSetResponses(3)
	d := openDevice(t, p, "apc-rpdu", "3,5", map[string]string{
		"version": "2c",
		"address": r.address(),
		"timeout": "200ms",
	})
	res := fencing.Off(t.Context(), newHost(d), generousTiming(testTimeout))
	if res.Outcome != fencing.Confirmed || p.isOutletOn("3") || p.isOutletOn("5") {
		t.Fatalf("%s: %s; outlets are %s", res.Outcome, res.Reason, p.describeOutlets("3", "5"))
	}
	steps := res.Evidence.Devices[0].Steps
	if len(steps) < 2 || !strings.Contains(steps[1].Error, "may have executed it") {
		t.Errorf("%+v", steps)
	}
}

// TestFrozenPDU checks that fencing gives up on an unresponsive PDU and tries the next fencing
// level.
func TestFrozenPDU(t *testing.T) {
	frozen, next := startPDU(t, "apc-rpdu", 0), startPDU(t, "eaton-epdu", 0)
	frozen.Signal(syscall.SIGSTOP)
	timing := generousTiming(testTimeout)
	timing.ContactTimeout = 2 * time.Second
	h := fencing.Host{Name: "db1", Levels: []fencing.Level{
		{openDevice(t, frozen, "apc-rpdu", "3", nil)}, {openDevice(t, next, "eaton-epdu", "3,5", nil)},
	}}
	r := fencing.Off(t.Context(), h, timing)
	confirmedAtLevel2 := r.Outcome == fencing.Confirmed && r.Evidence.Level == 2
	onlyNextIsOff := !next.isOutletOn("0.3") && !next.isOutletOn("0.5") && frozen.isOutletOn("3")
	if !confirmedAtLevel2 || !onlyNextIsOff {
		t.Errorf("%s, level %d: %s", r.Outcome, r.Evidence.Level, r.Reason)
	}
}

// TestRestartedPDU checks that SNMPv3 still works after the PDU restarts. A restart increments the
// engine's boot counter and resets its time, which the driver must detect.
func TestRestartedPDU(t *testing.T) {
	p := startPDU(t, "apc-rpdu", 0)
	d := openDevice(t, p, "apc-rpdu", "3", nil)
	if _, err := d.Read(t.Context()); err != nil {
		t.Fatal(err)
	}
	p.Kill()
	p.start()

	r := fencing.Off(t.Context(), newHost(d), generousTiming(testTimeout))
	if r.Outcome != fencing.Confirmed || p.isOutletOn("3") {
		t.Errorf("%s: %s", r.Outcome, r.Reason)
	}
}

// TestTwoPDUs power-cycles a host whose feeds are on PDUs of two vendors, one of them slow. No feed
// may be switched on before both are off.
func TestTwoPDUs(t *testing.T) {
	a, b := startPDU(t, "raritan-px2", 0), startPDU(t, "apc-rpdu2", 2*time.Second)
	h := newHost(openDevice(t, a, "raritan-px2", "4", nil), openDevice(t, b, "apc-rpdu2", "4", nil))
	if r := fencetest.PowerCycle(t, h, generousTiming(testTimeout)); !a.isOutletOn("1.4") || !b.isOutletOn("4") {
		t.Fatalf("%+v", r)
	}
	bOff := b.readState().Sets[0].At.Add(2 * time.Second) // The slow PDU's outlet went off at this time.
	for _, s := range append(a.readState().Sets, b.readState().Sets...) {
		if on := s.Value == "1"; on && s.At.Before(bOff) {
			t.Errorf("a feed received a power-on command at %v, before the other feed was off at %v", s.At, bOff)
		}
	}
}
