package relay

import (
	"encoding/json"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/quorate/quorate/fencing"
)

// evidence is what a device tells of an output beside its state. The zero value says nothing.
type evidence struct {
	watts, amperes float64  // of this output alone
	errors         []string // in the device's words
	timer          string   // why the output will switch by itself; "" = it tells no such thing
}

// weigh takes back a state that the evidence speaks against. It never makes an output off.
func (e evidence) weigh(part fencing.PartReading) fencing.PartReading {
	off := part.State == fencing.PowerOff
	metered := part.CheckAgainstMeter(e.watts, e.amperes)
	switch {
	case e.timer != "" && (off || part.State == fencing.PowerOn):
		part.State, part.Raw = fencing.PowerTransition, part.Raw+", but "+e.timer
	case !off:
	case metered.State != fencing.PowerOff:
		metered.Raw += " (stuck contacts or a lagging meter)"
		return metered
	case len(e.errors) > 0:
		part.State, part.Raw = fencing.PowerUnknown, fmt.Sprintf("%s, but it reports %s", part.Raw, strings.Join(e.errors, ", "))
	}
	return part
}

const timerRuns = "a timer will switch it"

// read fills out as far as the answer fits: what is missing, or of another type, says nothing.
func read(data []byte, out any) { _ = json.Unmarshal(data, out) }

// shellyGen1 reads /status. A Shelly 2 has one meter for two relays, which may be about the other one.
func shellyGen1(answer, _ []byte, output int) (e evidence) {
	var a struct {
		Relays []struct {
			Timer     bool `json:"has_timer"`
			Overpower bool `json:"overpower"`
		} `json:"relays"`
		Meters []struct {
			Power float64 `json:"power"`
		} `json:"meters"`
		Hot bool `json:"overtemperature"`
	}
	read(answer, &a)
	if output < len(a.Relays) {
		if a.Relays[output].Timer {
			e.timer = timerRuns
		}
		if a.Relays[output].Overpower {
			e.errors = append(e.errors, "overpower")
		}
	}
	if a.Hot {
		e.errors = append(e.errors, "overtemperature")
	}
	if output < len(a.Meters) && len(a.Meters) == len(a.Relays) {
		e.watts = a.Meters[output].Power
	}
	return e
}

// shellyGen2 reads Switch.GetStatus. After too high or too low a voltage the output can come back by itself
// (autorecover_voltage_errors).
func shellyGen2(answer, _ []byte, _ int) (e evidence) {
	var a struct {
		Result struct {
			Output  bool     `json:"output"`
			Timer   float64  `json:"timer_duration"`
			Power   float64  `json:"apower"`
			Current float64  `json:"current"`
			Errors  []string `json:"errors"`
		} `json:"result"`
	}
	read(answer, &a)
	e.watts, e.amperes, e.errors = a.Result.Power, a.Result.Current, a.Result.Errors
	if a.Result.Timer > 0 {
		e.timer = timerRuns
	}
	for _, err := range e.errors {
		if strings.HasSuffix(err, "voltage") && !a.Result.Output {
			e.timer = "it may switch on again after the " + err
		}
	}
	return e
}

// tasmota reads Status 8 and PulseTime. A device with one meter for several relays has a number there, else a list; the
// state of a single relay is called POWER. With PowerOnState 5 the pulse timer runs while the relay is off, and ends that.
func tasmota(answer, more []byte, output int) (e evidence) {
	var a struct {
		Status struct {
			Energy struct {
				Power   json.RawMessage `json:"Power"`
				Current json.RawMessage `json:"Current"`
			} `json:"ENERGY"`
		} `json:"StatusSNS"`
	}
	read(more, &a)
	single := field(answer, "POWER") != nil
	e.watts = channel(a.Status.Energy.Power, output-1, single)
	e.amperes = channel(a.Status.Energy.Current, output-1, single)
	var pulse struct {
		Remaining float64 `json:"Remaining"`
	}
	read(field(more, fmt.Sprintf("PulseTime%d", output)), &pulse)
	if pulse.Remaining > 0 {
		e.timer = timerRuns
	}
	return e
}

// tasmotaMeter: by default the energy driver measures nothing while all relays are off.
func tasmotaMeter(answers []byte, _ int) string {
	if find(answers, []string{"StatusSNS", "ENERGY"}, 0, 0) == nil || string(field(answers, "SetOption21")) != `"OFF"` {
		return ""
	}
	return "stuck relay contacts cannot be detected, because the power meter stops while the relay is off. " +
		"To keep the meter running, send the Tasmota command `SetOption21 1` to the relay"
}

// channel is the value of one relay: that at its place in a list, or the only one of a device with one relay.
func channel(data json.RawMessage, place int, single bool) (value float64) {
	var list []float64
	if json.Unmarshal(data, &list) == nil && place < len(list) {
		return list[place]
	}
	if single {
		read(data, &value)
	}
	return value
}

// netio reads netio.json: Load is in watts, Current in milliamperes.
func netio(answer, _ []byte, output int) (e evidence) {
	var a struct{ Load, Current float64 }
	read(find(answer, []string{"Outputs", "#ID"}, output, 1), &a)
	return evidence{watts: a.Load, amperes: a.Current / 1000}
}

// netioDelay: nothing tells that a "short off" ends by itself, so it has to end before an outlet counts that was off already.
func netioDelay(answers []byte, output int) string {
	var a struct{ Delay float64 } // milliseconds
	read(find(answers, []string{"Outputs", "#ID"}, output, 1), &a)
	if delay := time.Duration(a.Delay) * time.Millisecond; delay > longestRestart {
		return fmt.Sprintf("a \"short off\" (power cycle) of output %d lasts %v. Quorate could mistake that for a lasting power-off. "+
			"On the NETIO device, set the delay of the output to at most %v", output, delay, longestRestart)
	}
	return ""
}

// longestRestart leaves a margin to [fencing.Timing.Linger].
const longestRestart = 15 * time.Second

// gudeOutlets is the type of the meters of single outlets.
const gudeOutlets = 8

// gude reads outputs, and the sensors as they describe themselves. batch is the timer of a reset or another switching in
// two steps: its whole time, and what is left of it.
func gude(answer, _ []byte, output int) (e evidence) {
	var a struct {
		Outputs []struct {
			Batch []float64 `json:"batch"`
		} `json:"outputs"`
		Sensors []struct {
			Type   int `json:"type"`
			Fields []struct {
				Name string `json:"name"`
				Unit string `json:"unit"`
			} `json:"fields"`
		} `json:"sensor_descr"`
		Values []struct {
			Type int `json:"type"`
			Rows [][]struct {
				Value float64 `json:"v"`
			} `json:"values"`
		} `json:"sensor_values"`
	}
	read(answer, &a)
	if output <= len(a.Outputs) && len(a.Outputs[output-1].Batch) > 1 && a.Outputs[output-1].Batch[1] > 0 {
		e.timer = timerRuns
	}
	for _, values := range a.Values {
		if values.Type != gudeOutlets || len(values.Rows) != len(a.Outputs) || output > len(values.Rows) {
			continue
		}
		for _, sensor := range a.Sensors {
			for i, f := range sensor.Fields {
				if sensor.Type != gudeOutlets || i >= len(values.Rows[output-1]) {
					continue
				}
				switch v := math.Abs(values.Rows[output-1][i].Value); f.Unit {
				case "W":
					e.watts = max(e.watts, v)
				case "A":
					e.amperes = max(e.amperes, v)
				}
			}
		}
	}
	return e
}
