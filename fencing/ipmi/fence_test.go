package ipmi_test

import (
	"encoding/binary"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bougou/go-ipmi/pkg/bmc"
	"github.com/bougou/go-ipmi/pkg/types"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/fencing/fencetest"
	"github.com/quorate/quorate/fencing/ipmi"
	"github.com/quorate/quorate/test/must"
)

func TestMain(m *testing.M) { fencetest.Main(m, 64) }

// datagramType returns the payload type of an RMCP+ datagram, or 0 for any other datagram.
func datagramType(p []byte) byte {
	if len(p) < 16 || p[4] != 6 {
		return 0
	}
	return p[5]
}

// dropWhen returns a tamper function that drops the datagrams for which when returns true.
func dropWhen(when func(toConsole bool, p []byte) bool) func(bool, []byte) [][]byte {
	return func(toConsole bool, p []byte) [][]byte {
		if when(toConsole, p) {
			return nil
		}
		return [][]byte{p}
	}
}

// replaceResponses returns a tamper function that replaces each response of the given payload type
// with the result of tamper.
func replaceResponses(wantType byte, tamper func(p []byte) [][]byte) func(bool, []byte) [][]byte {
	return func(toConsole bool, p []byte) [][]byte {
		if toConsole && (wantType == anyKind || datagramType(p) == wantType) {
			return tamper(p)
		}
		return [][]byte{p}
	}
}

const anyKind, challenge, encrypted = 0xff, 0x13, 0xc0

// forgeOffResponse returns an unauthenticated IPMI 1.5 response that reports the machine as off to
// the request with sequence number seq.
func forgeOffResponse(seq byte) []byte {
	message := []byte{0x81, 0x01 << 2, 0, 0x20, seq << 2, 0x01, 0x00, 0, 0, 0, 0}
	head := []byte{6, 0, 0xff, 7, 0, 0, 0, 0, 0, 0, 0, 0, 0, byte(len(message))}
	return append(head, message...)
}

// TestFaults checks the fencing outcome and the actual power state for faults of the BMC, the
// network and the configuration.
func TestFaults(t *testing.T) {
	t.Parallel()
	inSession := func(_ bool, p []byte) bool { return datagramType(p) == encrypted }
	cases := map[string]struct {
		options bmcOptions
		config  func(*ipmi.Config)
		set     func(*fakeBMC)
		outcome fencing.Outcome
		on      bool // on is the machine's actual power state afterward.
		reason  string
	}{
		"healthy": {outcome: fencing.Confirmed},
		"slow off": {
			set:     func(m *fakeBMC) { m.delay = 700 * time.Millisecond },
			outcome: fencing.Confirmed,
		},
		"already off": {set: func(m *fakeBMC) { m.on = false }, outcome: fencing.Confirmed},
		"already off, and reports it": {
			set:     func(m *fakeBMC) { m.on, m.controlCode = false, types.CodeNotSupported },
			outcome: fencing.Confirmed,
		},
		"off, but not switched off": {
			set:     simulatePowerControlFault,
			outcome: fencing.Unknown,
			on:      true,
			reason:  "the power-off failed",
		},
		"SHA-1 only": {
			options: bmcOptions{suites: []types.CipherSuiteID{3}},
			outcome: fencing.Confirmed,
		},
		"right GUID": {
			config:  func(c *ipmi.Config) { c.GUID = "00112233-4455-6677-8899-aabbccddeeff" },
			outcome: fencing.Confirmed,
		},
		"every request is lost once": {
			set:     func(m *fakeBMC) { m.tamper = dropFirstAttempts(false) },
			outcome: fencing.Confirmed,
		},
		"every answer is lost once": {
			set:     func(m *fakeBMC) { m.tamper = dropFirstAttempts(true) },
			outcome: fencing.Confirmed,
		},
		// The challenge for the resent request is late too.
		"every challenge comes late": {
			set:     func(m *fakeBMC) { m.tamper = replaceResponses(challenge, deliverLate) },
			outcome: fencing.Confirmed,
		},
		"every answer comes twice": {
			set:     func(m *fakeBMC) { m.tamper = replaceResponses(anyKind, deliverTwice) },
			outcome: fencing.Confirmed,
		},
		"garbage before every answer": {
			set:     func(m *fakeBMC) { m.tamper = replaceResponses(anyKind, prependGarbage) },
			outcome: fencing.Confirmed,
		},

		"silent": {
			set:     func(m *fakeBMC) { m.tamper = dropWhen(func(bool, []byte) bool { return true }) },
			outcome: fencing.Refused,
			on:      true,
			reason:  "the device did not respond within",
		},
		"silent after login": {
			set:     func(m *fakeBMC) { m.tamper = dropWhen(inSession) },
			outcome: fencing.Refused,
			on:      true,
			reason:  "the device did not respond within",
		},
		"wrong password": {
			config:  func(c *ipmi.Config) { c.Password = "wrong" },
			outcome: fencing.Refused,
			on:      true,
			reason:  "password",
		},
		"unknown user": {
			config:  func(c *ipmi.Config) { c.Username = "nobody" },
			outcome: fencing.Refused,
			on:      true,
			reason:  "user name",
		},
		"low privilege": {
			options: bmcOptions{privilege: bmc.PrivilegeLevelUser},
			outcome: fencing.Refused,
			on:      true,
			reason:  "privilege",
		},
		"no suite": {
			config:  func(c *ipmi.Config) { c.CipherSuites = []int{17} },
			options: bmcOptions{suites: []types.CipherSuiteID{3}},
			outcome: fencing.Refused,
			on:      true,
			reason:  "cipher suites",
		},
		"wrong GUID": {
			config:  func(c *ipmi.Config) { c.GUID = strings.Repeat("ab", 16) },
			outcome: fencing.Refused,
			on:      true,
			reason:  "wrong machine",
		},
		"downgraded": {
			set:     func(m *fakeBMC) { m.tamper = downgradeAlgorithms },
			outcome: fencing.Refused,
			on:      true,
			reason:  "algorithms that do not match",
		},
		"busy for ever": {set: func(m *fakeBMC) {
			m.statusOverride = func() ([]byte, types.CompletionCode) { return nil, types.CodeNodeBusy }
		}, outcome: fencing.Unknown, on: false, reason: "last state: unknown"},
		"short answers": {set: func(m *fakeBMC) {
			m.statusOverride = func() ([]byte, types.CompletionCode) { return []byte{0}, types.CodeOK }
		}, outcome: fencing.Unknown, on: false, reason: "last state: unknown"},
		"lie": {
			set:     func(m *fakeBMC) { m.ignoresCommands = true },
			outcome: fencing.Unknown,
			on:      true,
			reason:  "last state: on",
		},
		"no power control": {
			set:     func(m *fakeBMC) { m.controlCode = types.CodeInvalidCommand },
			outcome: fencing.Refused,
			on:      true,
			reason:  "does not support this command",
		},
		"not now": {
			set:     func(m *fakeBMC) { m.controlCode = types.CodeNotSupported },
			outcome: fencing.Refused,
			on:      true,
			reason:  "did not confirm power-off within",
		},
		"vanishes after the command": {
			set:     dropAllOnceOff,
			outcome: fencing.Unknown,
			on:      false,
			reason:  "stopped responding",
		},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := startBMC(t, c.options)
			if c.set != nil {
				m.update(func() { c.set(m) })
			}
			cfg := newConfig(m)
			if c.config != nil {
				c.config(&cfg)
			}
			timing := fencetest.LongTiming
			switch {
			case c.reason == "the device did not respond within" || c.reason == "stopped responding":
				timing = fencetest.ShortContactTiming
			case c.outcome == fencing.Unknown || name == "not now":
				timing = fencetest.ShortAttemptTiming
			case c.outcome == fencing.Confirmed:
				cfg.CallTimeout, cfg.ResendInterval = 30*time.Second, 300*time.Millisecond
			}
			started := time.Now()
			result := fencetest.ExpectOutcome(t, timing, c.outcome, c.reason, openDevice(t, cfg))
			if took := time.Since(started); took > time.Minute {
				t.Errorf("it took %v", took)
			}
			if m.isRunning() != c.on {
				t.Errorf("the machine is on: %t", m.isRunning())
			}
			for _, control := range m.controls {
				if control != 0 {
					t.Errorf("chassis control %d was sent; only power down may be", control)
				}
			}
			if c.outcome != fencing.Confirmed {
				return
			}
			evidence := result.Evidence
			if evidence.Kind != fencing.EvidenceObservedOff ||
				!strings.Contains(evidence.Devices[0].Identity, "guid=33221100") {
				t.Errorf("evidence %+v", evidence)
			}
		})
	}
}

// simulatePowerControlFault makes the BMC report "off" with a power control fault after a command,
// while the machine keeps running. The caller must hold m.mu.
func simulatePowerControlFault(m *fakeBMC) {
	m.ignoresCommands = true
	m.statusOverride = func() ([]byte, types.CompletionCode) {
		if len(m.controls) == 0 {
			return []byte{1, 0, 0}, types.CodeOK
		}
		return []byte{1 << 4, 0, 0}, types.CodeOK
	}
}

// TestBMCThatJustRestarted checks that a machine is really powered off if its BMC at first reports
// it as off and therefore rejects the command.
func TestBMCThatJustRestarted(t *testing.T) {
	t.Parallel()
	m := startBMC(t, bmcOptions{})
	m.update(func() {
		blind := 3 // This many readings wrongly report "off".
		m.controlCode = types.CodeNotSupported
		m.statusOverride = func() ([]byte, types.CompletionCode) {
			if blind--; blind < 0 {
				m.controlCode, m.statusOverride = types.CodeOK, nil
				return []byte{1, 0, 0}, types.CodeOK
			}
			return []byte{0, 0, 0}, types.CodeOK
		}
	})
	tm := fencetest.LongTiming
	tm.Linger = 20 * time.Second
	r := fencetest.Fence(t, tm, openDevice(t, newConfig(m)))
	if r.Outcome != fencing.Confirmed || m.isRunning() || len(m.controls) < 2 {
		t.Errorf("got %s, on=%t and %d commands, want a confirmed power-off after at least 2 commands: %s",
			r.Outcome, m.isRunning(), len(m.controls), r.Reason)
	}
}

// dropFirstAttempts returns a tamper function that drops, in one direction, the first datagram of
// each type and every other datagram within the session.
func dropFirstAttempts(toConsole bool) func(bool, []byte) [][]byte {
	seen := map[byte]int{}
	return func(direction bool, p []byte) [][]byte {
		if direction != toConsole {
			return [][]byte{p}
		}
		seen[datagramType(p)]++
		if n := seen[datagramType(p)]; n == 1 || datagramType(p) == encrypted && n%2 == 1 {
			return nil
		}
		return [][]byte{p}
	}
}

// downgradeAlgorithms changes the Open Session response to select no authentication and no
// encryption.
func downgradeAlgorithms(toConsole bool, p []byte) [][]byte {
	if toConsole && datagramType(p) == 0x11 && len(p) >= 16+36 {
		for _, algorithm := range []int{16, 24, 32} {
			p[16+algorithm] = 0
		}
	}
	return [][]byte{p}
}

func deliverTwice(p []byte) [][]byte { return [][]byte{p, p} }

func deliverLate(p []byte) [][]byte {
	time.Sleep(500 * time.Millisecond)
	return [][]byte{p}
}

// prependGarbage delivers several malformed datagrams before p.
func prependGarbage(p []byte) [][]byte {
	short := slices.Clone(p)
	binary.LittleEndian.PutUint16(short[14:], 3) // The encrypted payload is shorter than an AES block.
	return [][]byte{{6}, []byte("hello"), short[:19], short, p[:len(p)-1], p}
}

// dropAllOnceOff drops all datagrams once the machine is off. The caller must hold m.mu.
func dropAllOnceOff(m *fakeBMC) {
	m.tamper = dropWhen(func(bool, []byte) bool { return !m.isRunning() })
}

// TestForgedOff checks that a running machine reads as on, whatever is sent from the BMC's address
// without the session key.
func TestForgedOff(t *testing.T) {
	t.Parallel()
	for name, tamper := range map[string]func(p []byte) [][]byte{
		"outside of the session": func(p []byte) [][]byte {
			var flood [][]byte
			for seq := range byte(32) {
				flood = append(flood, forgeOffResponse(seq))
			}
			return append(flood, p)
		},
		"not authenticated": func(p []byte) [][]byte {
			q := slices.Clone(p)
			q[5] = 0x00
			return [][]byte{q, p}
		},
		"one bit changed": func(p []byte) [][]byte {
			q := slices.Clone(p)
			q[40] ^= 1
			return [][]byte{q, p}
		},
		"code cut off": func(p []byte) [][]byte { return [][]byte{p[:len(p)-4], p} },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := startBMC(t, bmcOptions{})
			m.update(func() { m.ignoresCommands, m.tamper = true, replaceResponses(encrypted, tamper) })
			fencetest.ExpectOutcome(t, fencetest.ShortAttemptTiming, fencing.Unknown, "last state: on",
				openDevice(t, newConfig(m)))
		})
	}
}

// TestReplayedOff checks that a recorded "off" response is not accepted again after the machine has
// been powered on.
func TestReplayedOff(t *testing.T) {
	t.Parallel()
	m := startBMC(t, bmcOptions{})
	m.update(func() { m.on = false })
	d := openDevice(t, newConfig(m))
	var recorded [][]byte
	m.update(func() {
		m.tamper = replaceResponses(encrypted, func(p []byte) [][]byte {
			m.update(func() { recorded = append(recorded, p) })
			return [][]byte{p}
		})
	})
	fencetest.ExpectPowerState(t, d, fencing.PowerOff)
	m.update(func() {
		old := slices.Clip(recorded)
		m.on, m.tamper = true, replaceResponses(anyKind, func(p []byte) [][]byte { return append(old, p) })
	})
	for range 70 { // The sequence number of a request has six bits, so it wraps around in this loop.
		fencetest.ExpectPowerState(t, d, fencing.PowerOn)
	}
	must.NoError(t, d.Close(t.Context()))
}

// TestSessions checks that each operation logs out, so that a BMC with a single session can serve
// them in turn, and that nothing is confirmed while no session is free.
func TestSessions(t *testing.T) {
	t.Parallel()
	m := startBMC(t, bmcOptions{sessions: 1})
	for range 3 {
		m.update(func() { m.on = true })
		fencetest.ExpectOutcome(t, fencetest.LongTiming, fencing.Confirmed, "", openDevice(t, newConfig(m)))
	}
	m.update(func() { m.on = true })
	other := openDevice(t, newConfig(m))
	must.Get(other.Read(t.Context()))(t)
	fencetest.ExpectOutcome(t, fencetest.LongTiming, fencing.Refused, "no free session", openDevice(t, newConfig(m)))
	must.NoError(t, other.Close(t.Context()))
}

// TestSessionThatLostItsPrivilege checks that the driver logs in again if the BMC starts to reject
// a session.
func TestSessionThatLostItsPrivilege(t *testing.T) {
	t.Parallel()
	m := startBMC(t, bmcOptions{})
	var opened, readings int // readings counts from the start of the latest session.
	m.update(func() {
		m.tamper = func(toConsole bool, p []byte) [][]byte {
			if !toConsole && len(p) > 5 && p[5]&0x3f == 0x10 { // This is an RMCP+ Open Session request.
				m.update(func() { opened, readings = opened+1, 0 })
			}
			return [][]byte{p}
		}
		m.statusOverride = func() ([]byte, types.CompletionCode) { // This function runs with m.mu held.
			if readings++; opened == 1 && readings > 1 {
				return nil, types.CodeInsufficientPrivilege
			}
			return m.actualStatus()
		}
	})
	r := fencetest.Fence(t, fencetest.LongTiming, openDevice(t, newConfig(m)))
	if r.Outcome != fencing.Confirmed || m.isRunning() || opened != 2 {
		t.Errorf("%s after %d sessions: %s", r.Outcome, opened, r.Reason)
	}
}

// TestReboot checks that a power cycle sends only "power down" and "power up", never a cycle or a
// reset.
func TestReboot(t *testing.T) {
	t.Parallel()
	m := startBMC(t, bmcOptions{})
	if r := fencetest.PowerCycle(t, fencetest.NewHost(openDevice(t, newConfig(m))),
		fencetest.LongTiming); !m.isRunning() {
		t.Fatalf("%+v", r)
	}
	if string(m.controls) != "\x00\x01" {
		t.Errorf("chassis control %v, want power down and power up", m.controls)
	}
}

// TestNextLevel checks that the second fencing level confirms the power-off if the first BMC does
// not respond.
func TestNextLevel(t *testing.T) {
	t.Parallel()
	bad, good := startBMC(t, bmcOptions{}), startBMC(t, bmcOptions{})
	bad.update(func() { bad.tamper = dropWhen(func(bool, []byte) bool { return true }) })
	tm := fencetest.LongTiming
	tm.ContactTimeout = 2 * time.Second
	r := fencetest.Fence(t, tm, openDevice(t, newConfig(bad)), openDevice(t, newConfig(good)))
	isConfirmedByLevel2 := r.Outcome == fencing.Confirmed && r.Evidence.Level == 2
	if !isConfirmedByLevel2 || good.isRunning() || !bad.isRunning() {
		t.Fatalf("%s: %s", r.Outcome, r.Reason)
	}
}

// TestCheck checks that Check warns about a missing GUID and cipher suite 3, and sends no power
// command.
func TestCheck(t *testing.T) {
	t.Parallel()
	m := startBMC(t, bmcOptions{suites: []types.CipherSuiteID{3}})
	d := openDevice(t, newConfig(m))
	ready, err := d.Check(t.Context())
	if err != nil || !ready.Ready() || ready.Reading.State != fencing.PowerOn {
		t.Fatalf("%+v, %v", ready, err)
	}
	for _, want := range []string{"`guid` to \"33221100-5544-7766-8899-aabbccddeeff\"", "cipher suite 3"} {
		if !strings.Contains(strings.Join(ready.Warnings, "\n"), want) {
			t.Errorf("no warning about %s: %q", want, ready.Warnings)
		}
	}
	if len(m.controls) > 0 || !m.isRunning() {
		t.Errorf("Check changed something: %v", m.controls)
	}
	must.NoError(t, d.Close(t.Context()))
}

func TestSettings(t *testing.T) {
	t.Parallel()
	fencetest.ExpectInvalidSettings(t, ipmi.Open, map[string]string{
		"address":       "http://bmc/",
		"user":          strings.Repeat("u", 17),
		"password":      fencetest.PasswordPrefix + strings.Repeat("p", 15),
		"guid":          "12",
		"cipher_suites": "0,x",
		"privilege":     "god",
		"call_timeout":  "-1s",
		"colour":        "red",
	}, "ipmi: ", "address", "user", "password", "guid", "cipher_suites", "privilege", "call_timeout", "colour")
	d, err := ipmi.Open(map[string]string{
		"address":       "bmc.example",
		"user":          "fence",
		"password":      "p",
		"cipher_suites": "17",
	})
	if err != nil || d.Name() != "bmc.example" {
		t.Fatal(d, err)
	}
}
