package relay

import (
	"bytes"
	"strings"
	"testing"

	"github.com/quorate/quorate/fencing"
)

// FuzzJudge: no answer makes a panic, and none is off that does not hold the model's exact value for off.
func FuzzJudge(f *testing.F) {
	for _, seed := range []string{
		`{"ison":false}`, `{"result":{"output":false,"timer_duration":60}}`, `{"POWER":"OFF"}`, `{"POWER1":"OFF"}`,
		`{"Outputs":[{"ID":1,"State":0},{"ID":1,"State":1}]}`, `{"outputs":[{"state":0}]}`, `{"outputs":[]}`, `[]`, `null`, ``, `{"ISON":false}`,
		`{"Agent":{"SerialNumber":"24:A4"}}`,
	} {
		f.Add([]byte(seed), 1)
	}
	f.Fuzz(func(t *testing.T, data []byte, output int) {
		for name, p := range protocols {
			if output < p.first || output > p.last {
				output = p.first
			}
			part := p.judge(data, output)
			if weighed := p.evidence(data, data, output).weigh(part); weighed.State == fencing.PowerOff && part.State != fencing.PowerOff {
				t.Errorf("%s: evidence of %q makes it off", name, data)
			}
			if part.State == fencing.PowerOff && (part.Raw != p.off || !bytes.Contains(data, []byte(p.off))) {
				t.Errorf("%s: %q is off", name, data)
			}
			_ = p.identityIn(data)
		}
	})
}

// TestJudge: what is nearly off is not off.
func TestJudge(t *testing.T) {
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
		{"tasmota", 2, `{"POWER":"OFF"}`, fencing.PowerUnknown}, // the first one's state, asked for the second
		{"tasmota", 2, `{"POWER1":"OFF","POWER2":"ON"}`, fencing.PowerOn},
		{"tasmota", 1, `{"POWER1":"off"}`, fencing.PowerUnknown},
		{"netio", 2, `{"Outputs":[{"ID":1,"State":0},{"ID":2,"State":1}]}`, fencing.PowerOn},
		{"netio", 2, `{"Outputs":[{"ID":2,"State":0},{"ID":2,"State":1}]}`, fencing.PowerUnknown}, // which of them?
		{"netio", 2, `{"Outputs":[{"ID":2,"Action":0}]}`, fencing.PowerUnknown},
		{"gude", 2, `{"outputs":[{"state":0},{"state":1}]}`, fencing.PowerOn},
		{"gude", 3, `{"outputs":[{"state":0},{"state":1}]}`, fencing.PowerUnknown},
	} {
		if got := protocols[c.model].judge([]byte(c.answer), c.output); got.State != c.want {
			t.Errorf("%s output %d: %s is %s, want %s", c.model, c.output, c.answer, got.State, c.want)
		}
	}
}

// TestEvidence: what stands beside "off" counts, if it is about this output.
func TestEvidence(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		model        string
		output       int
		answer, more string
		want         fencing.PowerState
	}{
		{"shelly-gen1", 0, `{"relays":[{"ison":false}],"meters":[{"power":181.3,"overpower":0.00,"is_valid":true}]}`, ``, fencing.PowerUnknown},
		{"shelly-gen1", 0, `{"relays":[{"ison":false}],"meters":[{"power":0.8}]}`, ``, fencing.PowerOff},                 // noise
		{"shelly-gen1", 0, `{"relays":[{"ison":false},{"ison":true}],"meters":[{"power":181.3}]}`, ``, fencing.PowerOff}, // the other one's, as on a Shelly 2
		{"shelly-gen1", 0, `{"relays":[{"ison":false,"has_timer":true}]}`, ``, fencing.PowerTransition},
		{"shelly-gen1", 0, `{"relays":[{"ison":false}],"overtemperature":true}`, ``, fencing.PowerUnknown},
		{"shelly-gen1", 0, `{"relays":[{"ison":false}],"emeters":[{"power":51.08}]}`, ``, fencing.PowerOff}, // of clamps around other cables
		{"shelly-gen2", 0, `{"result":{"output":false,"apower":-181.3}}`, ``, fencing.PowerUnknown},
		{"shelly-gen2", 0, `{"result":{"output":false,"apower":0.0,"current":0.81}}`, ``, fencing.PowerUnknown},
		{"shelly-gen2", 0, `{"result":{"output":false,"apower":0.0,"voltage":230.1,"current":0.0}}`, ``, fencing.PowerOff},
		{"shelly-gen2", 0, `{"result":{"output":false,"timer_duration":9}}`, ``, fencing.PowerTransition},
		{"shelly-gen2", 0, `{"result":{"output":false,"errors":["overpower"]}}`, ``, fencing.PowerUnknown},
		{"shelly-gen2", 0, `{"result":{"output":false,"errors":["undervoltage"]}}`, ``, fencing.PowerTransition}, // comes back by itself
		{"shelly-gen2", 0, `{"result":{"output":true,"errors":["undervoltage"]}}`, ``, fencing.PowerOn},
		{"tasmota", 1, `{"POWER":"OFF"}`, `{"StatusSNS":{"ENERGY":{"Power":26,"Current":0.106}}}`, fencing.PowerUnknown},
		{"tasmota", 1, `{"POWER1":"OFF"}`, `{"StatusSNS":{"ENERGY":{"Power":26}}}`, fencing.PowerOff}, // one meter for all relays
		{"tasmota", 2, `{"POWER2":"OFF"}`, `{"StatusSNS":{"ENERGY":{"Power":[0,26]}}}`, fencing.PowerUnknown},
		{"tasmota", 1, `{"POWER1":"OFF"}`, `{"StatusSNS":{"ENERGY":{"Power":[0,26]}}}`, fencing.PowerOff},
		{"tasmota", 2, `{"POWER2":"OFF"}`, `{"PulseTime2":{"Set":110,"Remaining":70}}`, fencing.PowerTransition},
		{"tasmota", 1, `{"POWER":"OFF"}`, `{"Command":"Unknown"}`, fencing.PowerOff},
		{"netio", 2, `{"Outputs":[{"ID":1,"State":1,"Load":300},{"ID":2,"State":0,"Load":0,"Current":0}]}`, ``, fencing.PowerOff},
		{"netio", 2, `{"Outputs":[{"ID":2,"State":0,"Load":0,"Current":810}]}`, ``, fencing.PowerUnknown},
		{"gude", 1, `{"outputs":[{"state":0,"batch":[10,7,1,2,1,2]}]}`, ``, fencing.PowerTransition}, // the off phase of a reset
		{"gude", 1, `{"outputs":[{"state":0,"batch":[0,0,0,0,0,0]}]}`, ``, fencing.PowerOff},
		{"gude", 2, `{"outputs":[{"state":1},{"state":0}],"sensor_descr":[{"type":8,"fields":[{"name":"ActivePower","unit":"W"}]}],` +
			`"sensor_values":[{"type":8,"values":[[{"v":0}],[{"v":181.3}]]}]}`, ``, fencing.PowerUnknown},
		{"gude", 1, `{"outputs":[{"state":0},{"state":1}],"sensor_descr":[{"type":1,"fields":[{"name":"ActivePower","unit":"W"}]}],` +
			`"sensor_values":[{"type":1,"values":[[{"v":900}]]}]}`, ``, fencing.PowerOff}, // of the whole strip
	} {
		p := protocols[c.model]
		if got := p.evidence([]byte(c.answer), []byte(c.more), c.output).weigh(p.judge([]byte(c.answer), c.output)); got.State != c.want {
			t.Errorf("%s output %d: %s %s is %s (%s), want %s", c.model, c.output, c.answer, c.more, got.State, got.Raw, c.want)
		}
	}
}

// TestAdvice: settings that weaken an "off" are told.
func TestAdvice(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ model, answers, want string }{
		{"tasmota", `{"StatusSNS":{"ENERGY":{"Power":0}},"SetOption21":"OFF"}`, "SetOption21 1"},
		{"tasmota", `{"StatusSNS":{"ENERGY":{"Power":0}},"SetOption21":"ON"}`, ""},
		{"tasmota", `{"StatusSNS":{"Time":"2026-12-21T12:00:00"},"SetOption21":"OFF"}`, ""}, // no meter
		{"netio", `{"Outputs":[{"ID":1,"Delay":60000},{"ID":2,"Delay":5000}]}`, "lasts 1m0s"},
		{"netio", `{"Outputs":[{"ID":1,"Delay":5000},{"ID":2,"Delay":60000}]}`, ""},
	} {
		if got := protocols[c.model].advise([]byte(c.answers), 1); !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%s %s: %q, want %q", c.model, c.answers, got, c.want)
		}
	}
}

// TestProtocols: each row is complete, and on and off differ in every place.
func TestProtocols(t *testing.T) {
	t.Parallel()
	for name, p := range protocols {
		if p.source == "" || p.off == p.on || p.setOff == p.setOn || p.off == "" || p.on == "" || p.setOff == "" || p.setOn == "" || len(p.state) == 0 || len(p.taken) == 0 || p.evidence == nil {
			t.Errorf("%s: %+v", name, p)
		}
		off, on := p.set.filled(p.last, p.setOff), p.set.filled(p.last, p.setOn)
		if off == on || off == p.set.filled(p.first, p.setOff) || p.status.path == "" {
			t.Errorf("%s: off is %+v, on is %+v", name, off, on)
		}
		if (p.identity == nil) != (p.identify.path == "") {
			t.Errorf("%s: identity", name)
		}
	}
}
