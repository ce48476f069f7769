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

// models with two of their outputs.
var models = map[string][2]int{"shelly-gen1": {0, 1}, "shelly-gen2": {0, 1}, "tasmota": {1, 2}, "netio": {1, 3}, "gude": {2, 5}}

func config(s *sim, outputs ...int) relay.Config {
	return relay.Config{
		Name: "relay", Model: s.model, URL: s.url, TLSOptions: options.TLSOptions{Insecure: true}, Username: user, Password: password, Outputs: outputs, Identity: mac,
		CallTimeout: 30 * time.Second,
	}
}

func open(t testing.TB, c relay.Config) *relay.Device { return fencetest.Open(t, relay.New, c) }

func TestModels(t *testing.T) {
	t.Parallel()
	for model, outputs := range models {
		t.Run(model, func(t *testing.T) {
			t.Parallel()
			s := start(t, model, outputs[0], outputs[1], 7)
			if r := fencetest.PowerCycle(t, fencetest.NewHost(open(t, config(s, outputs[:]...))), fencetest.LongTiming); r.Evidence.Kind != fencing.EvidenceFeedsOff {
				t.Fatalf("%+v", r)
			}
			if !s.running(outputs[0]) || !s.running(outputs[1]) || !s.running(7) {
				t.Error("an output is off")
			}
			fencetest.ExpectOutcome(t, fencetest.LongTiming, fencing.Confirmed, "", open(t, config(s, outputs[1])))
			if !s.running(outputs[0]) || s.running(outputs[1]) || !s.running(7) {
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
		"silent":         {fault: "silent", outcome: fencing.Refused, on: true, reason: "first contact"},
		"unauthorized":   {fault: "unauthorized", outcome: fencing.Refused, on: true},
		"wrong password": {config: func(c *relay.Config) { c.Password = "wrong" }, outcome: fencing.Refused, on: true},
		"redirect":       {fault: "redirect", outcome: fencing.Unknown, on: true},
		"500":            {fault: "500", outcome: fencing.Unknown, on: true, reason: ""},
		"a login page":   {fault: "html", outcome: fencing.Unknown, on: true},
		"empty":          {fault: "empty", outcome: fencing.Unknown, on: true},
		"lie":            {fault: "lie", outcome: fencing.Unknown, on: true, reason: "last state on"},
		"state null":     {answer: "null", outcome: fencing.Unknown},
		"state a word":   {answer: `"of"`, outcome: fencing.Unknown},
		"state a number": {answer: "2", outcome: fencing.Unknown},
		"vanishes":       {fault: "vanish", outcome: fencing.Unknown, reason: "stopped responding"},
		"wrong device":   {config: func(c *relay.Config) { c.Identity = "00:00:00:00:00:01" }, outcome: fencing.Refused, on: true, reason: "wrong device"},
	}
	for model, outputs := range models {
		for name, c := range cases {
			t.Run(model+"/"+name, func(t *testing.T) {
				t.Parallel()
				s := start(t, model, outputs[0], 7)
				s.fault, s.answer = c.fault, c.answer
				cfg := config(s, outputs[0])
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
				r := fencetest.Fence(t, tm, open(t, cfg))
				// A device that answers everything with the same nonsense is not recognised, or reads as unknown.
				if r.Outcome == fencing.Confirmed || c.outcome == fencing.Refused && r.Outcome != fencing.Refused {
					t.Fatalf("%s, want %s: %s", r.Outcome, c.outcome, r.Reason)
				}
				if !strings.Contains(r.Reason, c.reason) {
					t.Errorf("the reason lacks %q: %s", c.reason, r.Reason)
				}
				if c.on != s.running(outputs[0]) && r.Outcome == fencing.Refused {
					t.Errorf("refused, but the output is on: %t", s.running(outputs[0]))
				}
				if !s.running(7) {
					t.Error("another output was switched off")
				}
			})
		}
	}
}

// TestOffThatIsNone: each device says "off", and beside it what speaks against that.
func TestOffThatIsNone(t *testing.T) {
	t.Parallel()
	for fault, c := range map[string]struct {
		reason string
		not    []string // models that have no such field
	}{
		"welded": {reason: "181"},
		"timer":  {reason: "a timer will switch it", not: []string{"netio"}},
		"error":  {reason: "but it reports over", not: []string{"tasmota", "netio", "gude"}},
	} {
		for model, outputs := range models {
			if slices.Contains(c.not, model) {
				continue
			}
			for _, others := range [][]int{nil, {outputs[1]}} { // Tasmota words it in another way if it has one relay
				t.Run(fmt.Sprintf("%s/%s/%d", fault, model, len(others)+1), func(t *testing.T) {
					t.Parallel()
					s := start(t, model, append(others, outputs[0])...)
					s.fault = fault
					fencetest.ExpectOutcome(t, fencetest.ShortAttemptTiming, fencing.Unknown, c.reason, open(t, config(s, outputs[0])))
				})
			}
		}
	}
}

// TestDigest: SHA-256 and MD5; the password never travels in any other form than the digest, and not in an address.
func TestDigest(t *testing.T) {
	t.Parallel()
	for _, algorithm := range []string{"SHA-256", "MD5"} {
		s := start(t, "shelly-gen2", 0)
		s.algo = algorithm
		fencetest.ExpectOutcome(t, fencetest.LongTiming, fencing.Confirmed, "", open(t, config(s, 0)))
		if all := strings.Join(s.seen(), "\n"); strings.Contains(all, fencetest.PasswordPrefix) {
			t.Error(all)
		}
	}
}

// TestTasmotaAddress: Tasmota takes the password in the address, so no error may show an address.
func TestTasmotaAddress(t *testing.T) {
	t.Parallel()
	s := start(t, "tasmota", 1)
	c := config(s, 1)
	c.Identity = ""
	c.URL = "http://127.0.0.1:1"
	_, err := open(t, c).Read(t.Context())
	if err == nil || strings.Contains(err.Error(), fencetest.PasswordPrefix) || strings.Contains(err.Error(), "cmnd") {
		t.Errorf("%v", err)
	}
}

func TestCheck(t *testing.T) {
	t.Parallel()
	s := start(t, "netio", 1)
	c := config(s, 1)
	c.Identity = ""
	ready, err := open(t, c).Check(t.Context())
	if err != nil || !ready.Ready() || ready.Reading.State != fencing.PowerOn || !s.running(1) {
		t.Fatalf("%+v, %v", ready, err)
	}
	if all := strings.Join(ready.Warnings, "\n"); !strings.Contains(all, "not protected") || !strings.Contains(all, "not pinned") {
		t.Errorf("%q", all)
	}
}

// TestMissingOutput: whoever declares one that is not there is told which ones are.
func TestMissingOutput(t *testing.T) {
	t.Parallel()
	for model, want := range map[string]string{
		"shelly-gen1": "are 0 to 1", "shelly-gen2": "are 0 to 1", "tasmota": "are 1 to 2", "netio": "are 1 to 2", "gude": "are 1 to 2",
	} {
		first := 1
		if strings.HasPrefix(model, "shelly") {
			first = 0
		}
		s := start(t, model, first, first+1)
		ready, err := open(t, config(s, 5)).Check(t.Context())
		if err != nil || ready.Ready() || !strings.Contains(ready.Errors[0], want) {
			t.Errorf("%s: %q, %v", model, ready.Errors, err)
		}
		if !s.running(first) || !s.running(first+1) {
			t.Errorf("%s: something was switched", model)
		}
	}
}

func TestSettings(t *testing.T) {
	t.Parallel()
	fencetest.ExpectInvalidSettings(t, relay.Open, map[string]string{
		"model": "toaster", "url": "http://u:" + fencetest.PasswordPrefix + "@x/y", "output": "x", "cert_sha256": "12", "insecure": "perhaps", "call_timeout": "0s", "colour": "red",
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
	if d, err := relay.Open(map[string]string{"model": "netio", "url": "https://strip.example", "output": "1,2"}); err != nil || d.Name() != "strip.example 1,2" {
		t.Error(d, err)
	}
}

// TestLoginIsNotHammered: a rejected login ends the attempt at the first output.
func TestLoginIsNotHammered(t *testing.T) {
	t.Parallel()
	s := start(t, "netio", 1, 2, 3)
	c := config(s, 1, 2, 3)
	c.Password, c.Identity = "wrong", ""
	if err := open(t, c).Off(t.Context()); !errors.Is(err, fencing.ErrPermanent) {
		t.Errorf("%v", err)
	}
	if n := len(s.seen()); n != 1 {
		t.Errorf("%d requests: %q", n, s.seen())
	}
	r := fencetest.Fence(t, fencetest.LongTiming, open(t, c))
	if r.Outcome != fencing.Refused || len(s.seen()) != 2 {
		t.Errorf("%s after %d requests", r.Outcome, len(s.seen()))
	}
}

// TestRestartBySomebody: an outlet in the off phase of a restart takes the order and comes on all the same. It is off when
// that has lasted.
func TestRestartBySomebody(t *testing.T) {
	t.Parallel()
	for model, outputs := range models {
		t.Run(model, func(t *testing.T) {
			t.Parallel()
			s := start(t, model, outputs[0])
			s.restart(outputs[0], time.Second)
			tm := fencetest.LongTiming
			tm.Linger = 3 * time.Second
			r := fencetest.Fence(t, tm, open(t, config(s, outputs[0])))
			if r.Outcome != fencing.Confirmed || s.running(outputs[0]) || r.Evidence.Finished.Before(s.back()) {
				t.Errorf("%s, running %t: %s", r.Outcome, s.running(outputs[0]), r.Reason)
			}
		})
	}
}

// TestRefusedLoginIsForgotten: a Shelly with firmware 2.0.0 has places for 32 logins. Others have filled them since ours,
// and it answers 429 to the old one, for as long as it is used; only who asks without any gets a new one, after a time.
func TestRefusedLoginIsForgotten(t *testing.T) {
	t.Parallel()
	s := start(t, "shelly-gen2", 0)
	d := open(t, config(s, 0))
	must.Get(d.Read(t.Context()))(t)
	refused := s.crowd()
	r := fencetest.Fence(t, fencetest.LongTiming, d)
	if r.Outcome != fencing.Confirmed || s.running(0) {
		t.Errorf("%s: %s", r.Outcome, r.Reason)
	}
	if n := refused(); n < 2 || n > 8 {
		t.Errorf("refused %d times: each one counts as a failed login there", n)
	}
}
