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

// Datagrams, as the wire sees them.
func kind(p []byte) byte {
	if len(p) < 16 || p[4] != 6 {
		return 0
	}
	return p[5]
}

func silent(when func(toConsole bool, p []byte) bool) func(bool, []byte) [][]byte {
	return func(toConsole bool, p []byte) [][]byte {
		if when(toConsole, p) {
			return nil
		}
		return [][]byte{p}
	}
}

// answers lets tamper decide what arrives instead of each answer of a kind.
func answers(of byte, tamper func(p []byte) [][]byte) func(bool, []byte) [][]byte {
	return func(toConsole bool, p []byte) [][]byte {
		if toConsole && (of == anyKind || kind(p) == of) {
			return tamper(p)
		}
		return [][]byte{p}
	}
}

const anyKind, challenge, encrypted = 0xff, 0x13, 0xc0

// forged is an answer outside of any session, in the format of IPMI 1.5, to the console's latest request: "the machine is
// off". go-ipmi v0.9.1 takes it, if nobody stops it.
func forged(seq byte) []byte {
	message := []byte{0x81, 0x01 << 2, 0, 0x20, seq << 2, 0x01, 0x00, 0, 0, 0, 0}
	head := []byte{6, 0, 0xff, 7, 0, 0, 0, 0, 0, 0, 0, 0, 0, byte(len(message))}
	return append(head, message...)
}

func TestFaults(t *testing.T) {
	t.Parallel()
	inSession := func(_ bool, p []byte) bool { return kind(p) == encrypted }
	cases := map[string]struct {
		options options
		config  func(*ipmi.Config)
		set     func(*machine)
		outcome fencing.Outcome
		on      bool // what the machine really does afterwards
		reason  string
	}{
		"healthy":                     {outcome: fencing.Confirmed},
		"slow off":                    {set: func(m *machine) { m.delay = 700 * time.Millisecond }, outcome: fencing.Confirmed},
		"already off":                 {set: func(m *machine) { m.on = false }, outcome: fencing.Confirmed},
		"already off, and says so":    {set: func(m *machine) { m.on, m.control = false, types.CodeNotSupported }, outcome: fencing.Confirmed},
		"off, but not switched off":   {set: failsToSwitch, outcome: fencing.Unknown, on: true, reason: "the power-off failed"},
		"SHA-1 only":                  {options: options{suites: []types.CipherSuiteID{3}}, outcome: fencing.Confirmed},
		"right GUID":                  {config: func(c *ipmi.Config) { c.GUID = "00112233-4455-6677-8899-aabbccddeeff" }, outcome: fencing.Confirmed},
		"every request is lost once":  {set: func(m *machine) { m.wire = lossy(false) }, outcome: fencing.Confirmed},
		"every answer is lost once":   {set: func(m *machine) { m.wire = lossy(true) }, outcome: fencing.Confirmed},
		"every challenge comes late":  {set: func(m *machine) { m.wire = answers(challenge, late) }, outcome: fencing.Confirmed}, // that to the repeated request as well
		"every answer comes twice":    {set: func(m *machine) { m.wire = answers(anyKind, twice) }, outcome: fencing.Confirmed},
		"garbage before every answer": {set: func(m *machine) { m.wire = answers(anyKind, garbage) }, outcome: fencing.Confirmed},

		"silent":                     {set: func(m *machine) { m.wire = silent(func(bool, []byte) bool { return true }) }, outcome: fencing.Refused, on: true, reason: "first contact"},
		"silent after login":         {set: func(m *machine) { m.wire = silent(inSession) }, outcome: fencing.Refused, on: true, reason: "first contact"},
		"wrong password":             {config: func(c *ipmi.Config) { c.Password = "wrong" }, outcome: fencing.Refused, on: true, reason: "password"},
		"unknown user":               {config: func(c *ipmi.Config) { c.Username = "nobody" }, outcome: fencing.Refused, on: true, reason: "user name"},
		"low privilege":              {options: options{privilege: bmc.PrivilegeLevelUser}, outcome: fencing.Refused, on: true, reason: "privilege"},
		"no suite":                   {config: func(c *ipmi.Config) { c.CipherSuites = []int{17} }, options: options{suites: []types.CipherSuiteID{3}}, outcome: fencing.Refused, on: true, reason: "cipher suites"},
		"wrong GUID":                 {config: func(c *ipmi.Config) { c.GUID = strings.Repeat("ab", 16) }, outcome: fencing.Refused, on: true, reason: "wrong machine"},
		"downgraded":                 {set: func(m *machine) { m.wire = downgrade }, outcome: fencing.Refused, on: true, reason: "algorithms that do not match"},
		"busy for ever":              {set: func(m *machine) { m.status = func() ([]byte, types.CompletionCode) { return nil, types.CodeNodeBusy } }, outcome: fencing.Unknown, on: false, reason: "last state unknown"},
		"short answers":              {set: func(m *machine) { m.status = func() ([]byte, types.CompletionCode) { return []byte{0}, types.CodeOK } }, outcome: fencing.Unknown, on: false, reason: "last state unknown"},
		"lie":                        {set: func(m *machine) { m.deaf = true }, outcome: fencing.Unknown, on: true, reason: "last state on"},
		"no power control":           {set: func(m *machine) { m.control = types.CodeInvalidCommand }, outcome: fencing.Refused, on: true, reason: "does not support this command"},
		"not now":                    {set: func(m *machine) { m.control = types.CodeNotSupported }, outcome: fencing.Refused, on: true, reason: "did not confirm power-off within"},
		"vanishes after the command": {set: vanish, outcome: fencing.Unknown, on: false, reason: "stopped responding"},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := startBMC(t, c.options)
			if c.set != nil {
				m.set(func() { c.set(m) })
			}
			cfg := config(m)
			if c.config != nil {
				c.config(&cfg)
			}
			tm := fencetest.LongTiming
			switch {
			case c.reason == "first contact" || c.reason == "stopped responding":
				tm = fencetest.ShortContactTiming
			case c.outcome == fencing.Unknown || name == "not now":
				tm = fencetest.ShortAttemptTiming
			case c.outcome == fencing.Confirmed:
				cfg.CallTimeout, cfg.ResendInterval = 30*time.Second, 300*time.Millisecond
			}
			started := time.Now()
			r := fencetest.ExpectOutcome(t, tm, c.outcome, c.reason, open(t, cfg))
			if took := time.Since(started); took > time.Minute {
				t.Errorf("it took %v", took)
			}
			if m.running() != c.on {
				t.Errorf("the machine is on: %t", m.running())
			}
			for _, control := range m.controls {
				if control != 0 {
					t.Errorf("chassis control %d was sent; only power down may be", control)
				}
			}
			if c.outcome == fencing.Confirmed && (r.Evidence.Kind != fencing.EvidenceObservedOff || !strings.Contains(r.Evidence.Devices[0].Identity, "guid=33221100")) {
				t.Errorf("evidence %+v", r.Evidence)
			}
		})
	}
}

// failsToSwitch says off after the command, and that its power control has failed. It runs with m.mu held.
func failsToSwitch(m *machine) {
	m.deaf = true
	m.status = func() ([]byte, types.CompletionCode) {
		if len(m.controls) == 0 {
			return []byte{1, 0, 0}, types.CodeOK
		}
		return []byte{1 << 4, 0, 0}, types.CodeOK
	}
}

// TestBMCThatJustRestarted says off of a machine that runs, and refuses to switch off what is off.
func TestBMCThatJustRestarted(t *testing.T) {
	t.Parallel()
	m := startBMC(t, options{})
	m.set(func() {
		blind := 3 // readings
		m.control = types.CodeNotSupported
		m.status = func() ([]byte, types.CompletionCode) {
			if blind--; blind < 0 {
				m.control, m.status = types.CodeOK, nil
				return []byte{1, 0, 0}, types.CodeOK
			}
			return []byte{0, 0, 0}, types.CodeOK
		}
	})
	tm := fencetest.LongTiming
	tm.Linger = 20 * time.Second
	r := fencetest.Fence(t, tm, open(t, config(m)))
	if r.Outcome != fencing.Confirmed || m.running() || len(m.controls) < 2 {
		t.Errorf("%s, the machine is on: %t, %d orders: %s", r.Outcome, m.running(), len(m.controls), r.Reason)
	}
}

// lossy drops the first datagram of each type in one direction, and inside the session every other one.
func lossy(toConsole bool) func(bool, []byte) [][]byte {
	seen := map[byte]int{}
	return func(direction bool, p []byte) [][]byte {
		if direction != toConsole {
			return [][]byte{p}
		}
		seen[kind(p)]++
		if n := seen[kind(p)]; n == 1 || kind(p) == encrypted && n%2 == 1 {
			return nil
		}
		return [][]byte{p}
	}
}

// downgrade changes the answer to Open Session: no authentication, no encryption.
func downgrade(toConsole bool, p []byte) [][]byte {
	if toConsole && kind(p) == 0x11 && len(p) >= 16+36 {
		for _, algorithm := range []int{16, 24, 32} {
			p[16+algorithm] = 0
		}
	}
	return [][]byte{p}
}

// twice, late and garbage are ways for an answer to arrive.
func twice(p []byte) [][]byte { return [][]byte{p, p} }

func late(p []byte) [][]byte {
	time.Sleep(500 * time.Millisecond)
	return [][]byte{p}
}

func garbage(p []byte) [][]byte {
	short := slices.Clone(p)
	binary.LittleEndian.PutUint16(short[14:], 3) // an encrypted payload that is no whole block
	return [][]byte{{6}, []byte("hello"), short[:19], short, p[:len(p)-1], p}
}

// vanish lets nothing through once the machine is off. It runs with m.mu held.
func vanish(m *machine) {
	m.wire = silent(func(bool, []byte) bool { return !m.running() })
}

// TestForgedOff: whatever is sent from the BMC's address without the session's key, a running machine stays "on".
func TestForgedOff(t *testing.T) {
	t.Parallel()
	for name, tamper := range map[string]func(p []byte) [][]byte{
		"outside of the session": func(p []byte) [][]byte {
			var flood [][]byte
			for seq := range byte(32) {
				flood = append(flood, forged(seq))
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
			m := startBMC(t, options{})
			m.set(func() { m.deaf, m.wire = true, answers(encrypted, tamper) })
			fencetest.ExpectOutcome(t, fencetest.ShortAttemptTiming, fencing.Unknown, "last state on", open(t, config(m)))
		})
	}
}

// TestReplayedOff: an "off" that was true once is not taken again, after somebody has switched the machine on.
func TestReplayedOff(t *testing.T) {
	t.Parallel()
	m := startBMC(t, options{})
	m.set(func() { m.on = false })
	d := open(t, config(m))
	var recorded [][]byte
	m.set(func() {
		m.wire = answers(encrypted, func(p []byte) [][]byte {
			m.set(func() { recorded = append(recorded, p) })
			return [][]byte{p}
		})
	})
	fencetest.ExpectPowerState(t, d, fencing.PowerOff)
	m.set(func() {
		old := slices.Clip(recorded)
		m.on, m.wire = true, answers(anyKind, func(p []byte) [][]byte { return append(old, p) })
	})
	for range 70 { // the sequence number of a request has six bits: it comes round
		fencetest.ExpectPowerState(t, d, fencing.PowerOn)
	}
	must.NoError(t, d.Close(t.Context()))
}

// TestSessions: a BMC with one session serves one fence after another, because each logs out; and when it has none left,
// nothing is confirmed.
func TestSessions(t *testing.T) {
	t.Parallel()
	m := startBMC(t, options{sessions: 1})
	for range 3 {
		m.set(func() { m.on = true })
		fencetest.ExpectOutcome(t, fencetest.LongTiming, fencing.Confirmed, "", open(t, config(m)))
	}
	m.set(func() { m.on = true })
	other := open(t, config(m))
	must.Get(other.Read(t.Context()))(t)
	fencetest.ExpectOutcome(t, fencetest.LongTiming, fencing.Refused, "no free session", open(t, config(m)))
	must.NoError(t, other.Close(t.Context()))
}

// TestSessionThatLostItsPrivilege: a BMC that refuses an old session takes a new one.
func TestSessionThatLostItsPrivilege(t *testing.T) {
	t.Parallel()
	m := startBMC(t, options{})
	var opened, readings int // since the latest session was opened
	m.set(func() {
		m.wire = func(toConsole bool, p []byte) [][]byte {
			if !toConsole && len(p) > 5 && p[5]&0x3f == 0x10 { // RMCP+ Open Session Request
				m.set(func() { opened, readings = opened+1, 0 })
			}
			return [][]byte{p}
		}
		m.status = func() ([]byte, types.CompletionCode) { // under the lock
			if readings++; opened == 1 && readings > 1 {
				return nil, types.CodeInsufficientPrivilege
			}
			return m.truth()
		}
	})
	r := fencetest.Fence(t, fencetest.LongTiming, open(t, config(m)))
	if r.Outcome != fencing.Confirmed || m.running() || opened != 2 {
		t.Errorf("%s after %d sessions: %s", r.Outcome, opened, r.Reason)
	}
}

// TestReboot: off is proven, then on; cycle and reset are never sent.
func TestReboot(t *testing.T) {
	t.Parallel()
	m := startBMC(t, options{})
	if r := fencetest.PowerCycle(t, fencetest.NewHost(open(t, config(m))), fencetest.LongTiming); !m.running() {
		t.Fatalf("%+v", r)
	}
	if string(m.controls) != "\x00\x01" {
		t.Errorf("chassis control %v, want power down and power up", m.controls)
	}
}

// TestNextLevel: a silent BMC is left, and the second level proves it.
func TestNextLevel(t *testing.T) {
	t.Parallel()
	bad, good := startBMC(t, options{}), startBMC(t, options{})
	bad.set(func() { bad.wire = silent(func(bool, []byte) bool { return true }) })
	tm := fencetest.LongTiming
	tm.ContactTimeout = 2 * time.Second
	r := fencetest.Fence(t, tm, open(t, config(bad)), open(t, config(good)))
	if r.Outcome != fencing.Confirmed || r.Evidence.Level != 2 || good.running() || !bad.running() {
		t.Fatalf("%s: %s", r.Outcome, r.Reason)
	}
}

func TestCheck(t *testing.T) {
	t.Parallel()
	m := startBMC(t, options{suites: []types.CipherSuiteID{3}})
	d := open(t, config(m))
	ready, err := d.Check(t.Context())
	if err != nil || !ready.Ready() || ready.Reading.State != fencing.PowerOn {
		t.Fatalf("%+v, %v", ready, err)
	}
	for _, want := range []string{"`guid` to \"33221100-5544-7766-8899-aabbccddeeff\"", "cipher suite 3"} {
		if !strings.Contains(strings.Join(ready.Warnings, "\n"), want) {
			t.Errorf("no warning about %s: %q", want, ready.Warnings)
		}
	}
	if len(m.controls) > 0 || !m.running() {
		t.Errorf("Check changed something: %v", m.controls)
	}
	must.NoError(t, d.Close(t.Context()))
}

func TestSettings(t *testing.T) {
	t.Parallel()
	fencetest.ExpectInvalidSettings(t, ipmi.Open, map[string]string{
		"address": "http://bmc/", "user": strings.Repeat("u", 17), "password": fencetest.PasswordPrefix + strings.Repeat("p", 15), "guid": "12",
		"cipher_suites": "0,x", "privilege": "god", "call_timeout": "-1s", "colour": "red",
	}, "ipmi: ", "address", "user", "password", "guid", "cipher_suites", "privilege", "call_timeout", "colour")
	d, err := ipmi.Open(map[string]string{"address": "bmc.example", "user": "fence", "password": "p", "cipher_suites": "17"})
	if err != nil || d.Name() != "bmc.example" {
		t.Fatal(d, err)
	}
}
