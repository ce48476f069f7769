package relay_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/fencing/fencetest"
	"github.com/quorate/quorate/fencing/relay"
	"github.com/quorate/quorate/internal/options"
	"github.com/quorate/quorate/test/must"
)

func TestMain(m *testing.M) { fencetest.Main(m, 64) }

// models maps each model to two of its outputs.
var models = map[string][2]int{
	"shelly-gen1": {0, 1},
	"shelly-gen2": {0, 1},
	"tasmota":     {1, 2},
	"netio":       {1, 3},
	"gude":        {2, 5},
}

func deviceConfig(s *fakeRelay, outputs ...int) relay.Config {
	return relay.Config{
		Name:        "relay",
		Model:       s.model,
		URL:         s.url,
		TLSOptions:  options.TLSOptions{Insecure: true},
		Username:    user,
		Password:    password,
		Outputs:     outputs,
		Identity:    mac,
		CallTimeout: 30 * time.Second,
	}
}

func openDevice(t testing.TB, c relay.Config) *relay.Device { return fencetest.Open(t, relay.New, c) }

func TestModels(t *testing.T) {
	t.Parallel()
	for model, outputs := range models {
		t.Run(model, func(t *testing.T) {
			t.Parallel()
			s := startRelay(t, model, outputs[0], outputs[1], 7)
			host := fencetest.NewHost(openDevice(t, deviceConfig(s, outputs[:]...)))
			if r := fencetest.PowerCycle(t, host, fencetest.LongTiming); r.Evidence.Kind != fencing.EvidenceFeedsOff {
				t.Fatalf("%+v", r)
			}
			if !s.isOn(outputs[0]) || !s.isOn(outputs[1]) || !s.isOn(7) {
				t.Error("an output is off")
			}
			fencetest.ExpectOutcome(t, fencetest.LongTiming, fencing.Confirmed, "",
				openDevice(t, deviceConfig(s, outputs[1])))
			if !s.isOn(outputs[0]) || s.isOn(outputs[1]) || !s.isOn(7) {
				t.Error("the wrong output was switched")
			}
		})
	}
}

func TestFaults(t *testing.T) {
	t.Parallel()
	cases := map[string]struct {
		fault   string
		answer  string
		config  func(*relay.Config)
		outcome fencing.Outcome
		on      bool
		reason  string
	}{
		"silent": {
			fault:   "silent",
			outcome: fencing.Refused,
			on:      true,
			reason:  "the device did not respond within",
		},
		"unauthorized": {fault: "unauthorized", outcome: fencing.Refused, on: true},
		"wrong password": {
			config:  func(c *relay.Config) { c.Password = "wrong" },
			outcome: fencing.Refused,
			on:      true,
		},
		"redirect":                   {fault: "redirect", outcome: fencing.Unknown, on: true},
		"500":                        {fault: "500", outcome: fencing.Unknown, on: true, reason: ""},
		"a login page":               {fault: "html", outcome: fencing.Unknown, on: true},
		"empty":                      {fault: "empty", outcome: fencing.Unknown, on: true},
		"lie":                        {fault: "lie", outcome: fencing.Unknown, on: true, reason: "last state: on"},
		"state null":                 {answer: "null", outcome: fencing.Unknown},
		"state is an invalid string": {answer: `"of"`, outcome: fencing.Unknown},
		"state a number":             {answer: "2", outcome: fencing.Unknown},
		"vanishes":                   {fault: "vanish", outcome: fencing.Unknown, reason: "stopped responding"},
		"wrong device": {
			config:  func(c *relay.Config) { c.Identity = "00:00:00:00:00:01" },
			outcome: fencing.Refused,
			on:      true,
			reason:  "wrong device",
		},
	}
	for model, outputs := range models {
		for name, c := range cases {
			t.Run(model+"/"+name, func(t *testing.T) {
				t.Parallel()
				s := startRelay(t, model, outputs[0], 7)
				s.fault, s.stateOverride = c.fault, c.answer
				cfg := deviceConfig(s, outputs[0])
				if c.config != nil {
					c.config(&cfg)
				}
				tm := fencetest.LongTiming
				switch {
				case name == "silent" || name == "vanishes":
					tm = fencetest.ShortContactTiming
				case c.outcome == fencing.Unknown:
					tm = fencetest.ShortAttemptTiming
				}
				r := fencetest.Fence(t, tm, openDevice(t, cfg))
				// A device that gives the same invalid response to every request either fails the
				// identity check or reads as unknown.
				if r.Outcome == fencing.Confirmed || c.outcome == fencing.Refused && r.Outcome != fencing.Refused {
					t.Fatalf("%s, want %s: %s", r.Outcome, c.outcome, r.Reason)
				}
				if !strings.Contains(r.Reason, c.reason) {
					t.Errorf("the reason lacks %q: %s", c.reason, r.Reason)
				}
				if c.on != s.isOn(outputs[0]) && r.Outcome == fencing.Refused {
					t.Errorf("refused, but the output is on: %t", s.isOn(outputs[0]))
				}
				if !s.isOn(7) {
					t.Error("another output was switched off")
				}
			})
		}
	}
}

// TestOffContradictedByTelemetry checks that fencing is not confirmed if a device reports off
// together with a load, a timer or an error.
func TestOffContradictedByTelemetry(t *testing.T) {
	t.Parallel()
	for fault, c := range map[string]struct {
		reason string
		not    []string // not lists the models that have no such field.
	}{
		"welded": {reason: "181"},
		"timer":  {reason: "the relay's timer will switch it back", not: []string{"netio"}},
		"error":  {reason: "but it reports over", not: []string{"tasmota", "netio", "gude"}},
	} {
		for model, outputs := range models {
			if slices.Contains(c.not, model) {
				continue
			}
			// Tasmota uses another response format if it has only one relay.
			for _, others := range [][]int{nil, {outputs[1]}} {
				t.Run(fmt.Sprintf("%s/%s/%d", fault, model, len(others)+1), func(t *testing.T) {
					t.Parallel()
					s := startRelay(t, model, append(others, outputs[0])...)
					s.fault = fault
					fencetest.ExpectOutcome(t, fencetest.ShortAttemptTiming, fencing.Unknown, c.reason,
						openDevice(t, deviceConfig(s, outputs[0])))
				})
			}
		}
	}
}

// TestDigest checks digest authentication with SHA-256 and MD5, and that the password never appears
// in a URL.
func TestDigest(t *testing.T) {
	t.Parallel()
	for _, algorithm := range []string{"SHA-256", "MD5"} {
		s := startRelay(t, "shelly-gen2", 0)
		s.digestAlgorithm = algorithm
		fencetest.ExpectOutcome(t, fencetest.LongTiming, fencing.Confirmed, "", openDevice(t, deviceConfig(s, 0)))
		if all := strings.Join(s.receivedRequests(), "\n"); strings.Contains(all, fencetest.PasswordPrefix) {
			t.Error(all)
		}
	}
}

// TestTasmotaAddress checks that errors do not contain the URL, because Tasmota takes the password
// there.
func TestTasmotaAddress(t *testing.T) {
	t.Parallel()
	s := startRelay(t, "tasmota", 1)
	c := deviceConfig(s, 1)
	c.Identity = ""
	c.URL = "http://127.0.0.1:1"
	_, err := openDevice(t, c).Read(t.Context())
	if err == nil || strings.Contains(err.Error(), fencetest.PasswordPrefix) || strings.Contains(err.Error(), "cmnd") {
		t.Errorf("%v", err)
	}
}

func TestCheck(t *testing.T) {
	t.Parallel()
	s := startRelay(t, "netio", 1)
	c := deviceConfig(s, 1)
	c.Identity = ""
	ready, err := openDevice(t, c).Check(t.Context())
	must.NoError(t, err)
	if !ready.Ready() || ready.Reading.State != fencing.PowerOn || !s.isOn(1) {
		t.Fatalf("want a ready device whose relay is still on: %+v", ready)
	}
	if all := strings.Join(ready.Warnings, "\n"); !strings.Contains(all, "not protected") ||
		!strings.Contains(all, "cannot verify that it controls the right relay") {
		t.Errorf("%q", all)
	}
}

// TestMissingOutput checks that the error for a nonexistent output lists the outputs that exist.
func TestMissingOutput(t *testing.T) {
	t.Parallel()
	for model, want := range map[string]string{
		"shelly-gen1": "are 0 to 1",
		"shelly-gen2": "are 0 to 1",
		"tasmota":     "are 1 to 2",
		"netio":       "are 1 to 2",
		"gude":        "are 1 to 2",
	} {
		first := 1
		if strings.HasPrefix(model, "shelly") {
			first = 0
		}
		s := startRelay(t, model, first, first+1)
		ready, err := openDevice(t, deviceConfig(s, 5)).Check(t.Context())
		if err != nil || ready.Ready() || !strings.Contains(ready.Errors[0], want) {
			t.Errorf("%s: %q, %v", model, ready.Errors, err)
		}
		if !s.isOn(first) || !s.isOn(first+1) {
			t.Errorf("%s: something was switched", model)
		}
	}
}

func TestSettings(t *testing.T) {
	t.Parallel()
	fencetest.ExpectInvalidSettings(t, relay.Open, map[string]string{
		"model":        "toaster",
		"url":          "http://u:" + fencetest.PasswordPrefix + "@x/y",
		"output":       "x",
		"cert_sha256":  "12",
		"insecure":     "perhaps",
		"call_timeout": "0s",
		"colour":       "red",
	}, "relay: ", "model", "url", "output", "cert_sha256", "insecure", "call_timeout", "colour")
	for _, bad := range []relay.Config{
		{Model: "netio", URL: "https://x", Outputs: []int{0}},
		{Model: "netio", URL: "https://x", Outputs: []int{1, 1}},
		{Model: "netio", URL: "http://x", Outputs: []int{1}},
	} {
		if _, err := relay.New(bad); err == nil {
			t.Errorf("accepted %+v", bad)
		}
	}
	d, err := relay.Open(map[string]string{"model": "netio", "url": "https://strip.example", "output": "1,2"})
	if err != nil || d.Name() != "strip.example 1,2" {
		t.Error(d, err)
	}
}

// TestRejectedLoginIsNotRetried checks that a rejected login ends the attempt at the first output.
func TestRejectedLoginIsNotRetried(t *testing.T) {
	t.Parallel()
	s := startRelay(t, "netio", 1, 2, 3)
	c := deviceConfig(s, 1, 2, 3)
	c.Password, c.Identity = "wrong", ""
	if err := openDevice(t, c).Off(t.Context()); !errors.Is(err, fencing.ErrPermanent) {
		t.Errorf("%v", err)
	}
	if n := len(s.receivedRequests()); n != 1 {
		t.Errorf("%d requests: %q", n, s.receivedRequests())
	}
	r := fencetest.Fence(t, fencetest.LongTiming, openDevice(t, c))
	if r.Outcome != fencing.Refused || len(s.receivedRequests()) != 2 {
		t.Errorf("%s after %d requests", r.Outcome, len(s.receivedRequests()))
	}
}

// TestFenceDuringExternalRestart covers an outlet in the off phase of a power cycle, which accepts
// the off command but still switches on again. Fencing must be confirmed only after the outlet
// stays off.
func TestFenceDuringExternalRestart(t *testing.T) {
	t.Parallel()
	for model, outputs := range models {
		t.Run(model, func(t *testing.T) {
			t.Parallel()
			s := startRelay(t, model, outputs[0])
			s.powerCycle(outputs[0], time.Second)
			tm := fencetest.LongTiming
			tm.Linger = 3 * time.Second
			r := fencetest.Fence(t, tm, openDevice(t, deviceConfig(s, outputs[0])))
			if r.Outcome != fencing.Confirmed || s.isOn(outputs[0]) || r.Evidence.Finished.Before(s.restartEnd()) {
				t.Errorf("%s, running %t: %s", r.Outcome, s.isOn(outputs[0]), r.Reason)
			}
		})
	}
}

// TestRefusedLoginIsForgotten checks that the driver discards a stale digest login. A Shelly with
// firmware 2.0.0 has 32 login slots. Once other clients have filled them, it responds with 429 for
// as long as the old login is used. Only a request without credentials gets a new login, after a
// delay.
func TestRefusedLoginIsForgotten(t *testing.T) {
	t.Parallel()
	s := startRelay(t, "shelly-gen2", 0)
	d := openDevice(t, deviceConfig(s, 0))
	must.Get(d.Read(t.Context()))(t)
	refused := s.fillLoginSlots()
	r := fencetest.Fence(t, fencetest.LongTiming, d)
	if r.Outcome != fencing.Confirmed || s.isOn(0) {
		t.Errorf("%s: %s", r.Outcome, r.Reason)
	}
	if n := refused(); n < 2 || n > 8 {
		t.Errorf("refused %d times: each one counts as a failed login there", n)
	}
}
