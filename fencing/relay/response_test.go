package relay

import (
	"bytes"
	"strings"
	"testing"

	"github.com/quorate/quorate/fencing"
)

// FuzzParseState checks that no response causes a panic, and that an output is off only if the
// response contains the model's exact value for off.
func FuzzParseState(f *testing.F) {
	for _, seed := range []string{
		`{"ison":false}`,
		`{"result":{"output":false,"timer_duration":60}}`,
		`{"POWER":"OFF"}`,
		`{"POWER1":"OFF"}`,
		`{"Outputs":[{"ID":1,"State":0},{"ID":1,"State":1}]}`,
		`{"outputs":[{"state":0}]}`,
		`{"outputs":[]}`,
		`[]`,
		`null`,
		``,
		`{"ISON":false}`,
		`{"Agent":{"SerialNumber":"24:A4"}}`,
	} {
		f.Add([]byte(seed), 1)
	}
	f.Fuzz(func(t *testing.T, data []byte, output int) {
		for name, p := range protocols {
			if output < p.firstOutput || output > p.lastOutput {
				output = p.firstOutput
			}
			part := p.parseState(data, output)
			if weighed := p.parseTelemetry(data, data, output).crossCheck(part); weighed.State == fencing.PowerOff &&
				part.State != fencing.PowerOff {
				t.Errorf("%s: evidence of %q makes it off", name, data)
			}
			if part.State == fencing.PowerOff && (part.Raw != p.off || !bytes.Contains(data, []byte(p.off))) {
				t.Errorf("%s: %q is off", name, data)
			}
			_ = p.parseIdentity(data)
		}
	})
}

// TestParseState checks that responses which only resemble off do not count as off.
func TestParseState(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		model  string
		output int
		answer string
		want   fencing.PowerState
	}{
		{"shelly-gen1", 0, `{"relays":[{"ison":false,"has_timer":false}]}`, fencing.PowerOff},
		{"shelly-gen1", 1, `{"relays":[{"ison":false}]}`, fencing.PowerUnknown},
		{"shelly-gen1", 0, `{"relays":[{"ISON":false}]}`, fencing.PowerUnknown},
		{"shelly-gen1", 0, `{"relays":[{"ison":"false"}]}`, fencing.PowerUnknown},
		{"shelly-gen1", 0, `{"relays":[{"ison":0}]}`, fencing.PowerUnknown},
		{"shelly-gen2", 1, `{"result":{"id":1,"output":false}}`, fencing.PowerOff},
		{"shelly-gen2", 1, `{"params":{"output":false}}`, fencing.PowerUnknown},
		{"shelly-gen2", 1, `{"error":{"code":-105}}`, fencing.PowerUnknown},
		{"tasmota", 1, `{"POWER":"OFF"}`, fencing.PowerOff},
		// This is the first output's state, not the second's.
		{"tasmota", 2, `{"POWER":"OFF"}`, fencing.PowerUnknown},
		{"tasmota", 2, `{"POWER1":"OFF","POWER2":"ON"}`, fencing.PowerOn},
		{"tasmota", 1, `{"POWER1":"off"}`, fencing.PowerUnknown},
		{"netio", 2, `{"Outputs":[{"ID":1,"State":0},{"ID":2,"State":1}]}`, fencing.PowerOn},
		// The ID is ambiguous.
		{"netio", 2, `{"Outputs":[{"ID":2,"State":0},{"ID":2,"State":1}]}`, fencing.PowerUnknown},
		{"netio", 2, `{"Outputs":[{"ID":2,"Action":0}]}`, fencing.PowerUnknown},
		{"gude", 2, `{"outputs":[{"state":0},{"state":1}]}`, fencing.PowerOn},
		{"gude", 3, `{"outputs":[{"state":0},{"state":1}]}`, fencing.PowerUnknown},
	} {
		if got := protocols[c.model].parseState([]byte(c.answer), c.output); got.State != c.want {
			t.Errorf("%s output %d: %s is %s, want %s", c.model, c.output, c.answer, got.State, c.want)
		}
	}
}

// TestTelemetryCrossCheck checks that meters, timers and errors override an off state, but only if
// they belong to the same output.
func TestTelemetryCrossCheck(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		model        string
		output       int
		answer, more string
		want         fencing.PowerState
	}{
		{
			"shelly-gen1",
			0,
			`{"relays":[{"ison":false}],"meters":[{"power":181.3,"overpower":0.00,"is_valid":true}]}`,
			``,
			fencing.PowerUnknown,
		},
		// The value is meter noise.
		{"shelly-gen1", 0, `{"relays":[{"ison":false}],"meters":[{"power":0.8}]}`, ``, fencing.PowerOff},
		// The meter is shared, as on a Shelly 2.
		{
			"shelly-gen1",
			0,
			`{"relays":[{"ison":false},{"ison":true}],"meters":[{"power":181.3}]}`,
			``,
			fencing.PowerOff,
		},
		{"shelly-gen1", 0, `{"relays":[{"ison":false,"has_timer":true}]}`, ``, fencing.PowerTransition},
		{"shelly-gen1", 0, `{"relays":[{"ison":false}],"overtemperature":true}`, ``, fencing.PowerUnknown},
		// These meters are clamps around other cables.
		{"shelly-gen1", 0, `{"relays":[{"ison":false}],"emeters":[{"power":51.08}]}`, ``, fencing.PowerOff},
		{"shelly-gen2", 0, `{"result":{"output":false,"apower":-181.3}}`, ``, fencing.PowerUnknown},
		{"shelly-gen2", 0, `{"result":{"output":false,"apower":0.0,"current":0.81}}`, ``, fencing.PowerUnknown},
		{
			"shelly-gen2",
			0,
			`{"result":{"output":false,"apower":0.0,"voltage":230.1,"current":0.0}}`,
			``,
			fencing.PowerOff,
		},
		{"shelly-gen2", 0, `{"result":{"output":false,"timer_duration":9}}`, ``, fencing.PowerTransition},
		{"shelly-gen2", 0, `{"result":{"output":false,"errors":["overpower"]}}`, ``, fencing.PowerUnknown},
		// The output can switch on automatically.
		{"shelly-gen2", 0, `{"result":{"output":false,"errors":["undervoltage"]}}`, ``, fencing.PowerTransition},
		{"shelly-gen2", 0, `{"result":{"output":true,"errors":["undervoltage"]}}`, ``, fencing.PowerOn},
		{
			"tasmota",
			1,
			`{"POWER":"OFF"}`,
			`{"StatusSNS":{"ENERGY":{"Power":26,"Current":0.106}}}`,
			fencing.PowerUnknown,
		},
		// All relays share one meter.
		{"tasmota", 1, `{"POWER1":"OFF"}`, `{"StatusSNS":{"ENERGY":{"Power":26}}}`, fencing.PowerOff},
		{"tasmota", 2, `{"POWER2":"OFF"}`, `{"StatusSNS":{"ENERGY":{"Power":[0,26]}}}`, fencing.PowerUnknown},
		{"tasmota", 1, `{"POWER1":"OFF"}`, `{"StatusSNS":{"ENERGY":{"Power":[0,26]}}}`, fencing.PowerOff},
		{"tasmota", 2, `{"POWER2":"OFF"}`, `{"PulseTime2":{"Set":110,"Remaining":70}}`, fencing.PowerTransition},
		{"tasmota", 1, `{"POWER":"OFF"}`, `{"Command":"Unknown"}`, fencing.PowerOff},
		{
			"netio",
			2,
			`{"Outputs":[{"ID":1,"State":1,"Load":300},{"ID":2,"State":0,"Load":0,"Current":0}]}`,
			``,
			fencing.PowerOff,
		},
		{"netio", 2, `{"Outputs":[{"ID":2,"State":0,"Load":0,"Current":810}]}`, ``, fencing.PowerUnknown},
		// This is the off phase of a reset.
		{"gude", 1, `{"outputs":[{"state":0,"batch":[10,7,1,2,1,2]}]}`, ``, fencing.PowerTransition},
		{"gude", 1, `{"outputs":[{"state":0,"batch":[0,0,0,0,0,0]}]}`, ``, fencing.PowerOff},
		{
			"gude",
			2,
			`{"outputs":[{"state":1},{"state":0}],"sensor_descr":[{"type":8,"fields":[{"name":"ActivePower",` +
				`"unit":"W"}]}],` +
				`"sensor_values":[{"type":8,"values":[[{"v":0}],[{"v":181.3}]]}]}`,
			``,
			fencing.PowerUnknown,
		},
		{
			"gude",
			1,
			`{"outputs":[{"state":0},{"state":1}],"sensor_descr":[{"type":1,"fields":[{"name":"ActivePower",` +
				`"unit":"W"}]}],` +
				// The meter covers the whole power strip.
				`"sensor_values":[{"type":1,"values":[[{"v":900}]]}]}`,
			``,
			fencing.PowerOff,
		},
	} {
		p := protocols[c.model]
		part := p.parseState([]byte(c.answer), c.output)
		got := p.parseTelemetry([]byte(c.answer), []byte(c.more), c.output).crossCheck(part)
		if got.State != c.want {
			t.Errorf("%s output %d: %s %s is %s (%s), want %s",
				c.model, c.output, c.answer, c.more, got.State, got.Raw, c.want)
		}
	}
}

// TestCheckSettings checks that settings which make an off reading less reliable are reported.
func TestCheckSettings(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ model, answers, want string }{
		{"tasmota", `{"StatusSNS":{"ENERGY":{"Power":0}},"SetOption21":"OFF"}`, "SetOption21 1"},
		{"tasmota", `{"StatusSNS":{"ENERGY":{"Power":0}},"SetOption21":"ON"}`, ""},
		// The device has no meter.
		{"tasmota", `{"StatusSNS":{"Time":"2026-12-21T12:00:00"},"SetOption21":"OFF"}`, ""},
		{"netio", `{"Outputs":[{"ID":1,"Delay":60000},{"ID":2,"Delay":5000}]}`, "lasts 1m0s"},
		{"netio", `{"Outputs":[{"ID":1,"Delay":5000},{"ID":2,"Delay":60000}]}`, ""},
	} {
		got := ""
		if err := protocols[c.model].checkSettings([]byte(c.answers), 1); err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%s %s: %q, want %q", c.model, c.answers, got, c.want)
		}
	}
}

// TestProtocols checks that each protocol entry is complete, and that its values and requests for
// on and off differ.
func TestProtocols(t *testing.T) {
	t.Parallel()
	for name, p := range protocols {
		validStates := p.off != "" && p.on != "" && p.off != p.on
		validCommands := p.setOff != "" && p.setOn != "" && p.setOff != p.setOn
		canParse := len(p.statePath) > 0 && len(p.ackPath) > 0 && p.parseTelemetry != nil
		usable := validStates && validCommands && canParse
		if p.source == "" || !usable {
			t.Errorf("%s: %+v", name, p)
		}
		off, on := p.set.withValues(p.lastOutput, p.setOff), p.set.withValues(p.lastOutput, p.setOn)
		if off == on || off == p.set.withValues(p.firstOutput, p.setOff) || p.status.path == "" {
			t.Errorf("%s: off is %+v, on is %+v", name, off, on)
		}
		if (p.identityPath == nil) != (p.identify.path == "") {
			t.Errorf("%s: identity", name)
		}
	}
}
