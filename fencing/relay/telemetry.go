package relay

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/quorate/quorate/fencing"
)

// telemetry is what a device reports about an output in addition to its state. It can reveal that
// an output which reads off still has power, or will switch on again. The zero value contradicts
// nothing.
type telemetry struct {
	watts, amperes float64  // These are the meter values of this output alone.
	errors         []string // errors are the device's own error names.
	// pendingSwitch explains why the output will switch automatically. It is empty if the device
	// reports no such reason.
	pendingSwitch string
}

// crossCheck returns part, with a less certain state if the telemetry contradicts it. A pending
// automatic switch turns on or off into PowerTransition. A measured load or a device error turns
// off into PowerUnknown. crossCheck never changes a state to off, so telemetry can prevent a
// confirmation of fencing, but cannot cause one.
func (e telemetry) crossCheck(part fencing.PartReading) fencing.PartReading {
	off := part.State == fencing.PowerOff
	described := part
	described.Raw = describeState(part)
	metered := described.CheckAgainstMeter(e.watts, e.amperes)
	switch {
	case e.pendingSwitch != "" && (off || part.State == fencing.PowerOn):
		part.State, part.Raw = fencing.PowerTransition, described.Raw+", but "+e.pendingSwitch
	case !off:
	case metered.State != fencing.PowerOff:
		metered.Raw += ", so the relay may be stuck"
		return metered
	case len(e.errors) > 0:
		part.State, part.Raw = fencing.PowerUnknown, fmt.Sprintf("%s, but it reports %s",
			described.Raw, strings.Join(e.errors, ", "))
	}
	return part
}

// describeState returns "on" or "off" in place of the vendor's value, such as "false". For any other
// state, it returns the raw text.
func describeState(part fencing.PartReading) string {
	switch part.State {
	case fencing.PowerOff:
		return "off"
	case fencing.PowerOn:
		return "on"
	default:
		return part.Raw
	}
}

const timerRunning = "the relay's timer will switch it back"

// decodeLeniently decodes as much of data into out as fits. Fields that are missing or have another
// type are left unchanged.
func decodeLeniently(data []byte, out any) { _ = json.Unmarshal(data, out) }

// parseShellyGen1Telemetry parses the response to /status. It uses the meters only if each relay
// has its own. A Shelly 2 has one meter for two relays, which may show the load of the other relay.
func parseShellyGen1Telemetry(response, _ []byte, output int) (result telemetry) {
	var status struct {
		Relays []struct {
			Timer     bool `json:"has_timer"`
			Overpower bool `json:"overpower"`
		} `json:"relays"`
		Meters []struct {
			Power float64 `json:"power"`
		} `json:"meters"`
		Hot bool `json:"overtemperature"`
	}
	decodeLeniently(response, &status)
	if output < len(status.Relays) {
		if status.Relays[output].Timer {
			result.pendingSwitch = timerRunning
		}
		if status.Relays[output].Overpower {
			result.errors = append(result.errors, "overpower")
		}
	}
	if status.Hot {
		result.errors = append(result.errors, "overtemperature")
	}
	if output < len(status.Meters) && len(status.Meters) == len(status.Relays) {
		result.watts = status.Meters[output].Power
	}
	return result
}

// parseShellyGen2Telemetry parses the response to Switch.GetStatus. A voltage error on an output
// that is off counts as a pending switch, because the output can switch on automatically after an
// overvoltage or undervoltage (autorecover_voltage_errors).
func parseShellyGen2Telemetry(response, _ []byte, _ int) (result telemetry) {
	var status struct {
		Result struct {
			Output  bool     `json:"output"`
			Timer   float64  `json:"timer_duration"`
			Power   float64  `json:"apower"`
			Current float64  `json:"current"`
			Errors  []string `json:"errors"`
		} `json:"result"`
	}
	decodeLeniently(response, &status)
	result.watts = status.Result.Power
	result.amperes = status.Result.Current
	result.errors = status.Result.Errors
	if status.Result.Timer > 0 {
		result.pendingSwitch = timerRunning
	}
	for _, err := range result.errors {
		if strings.HasSuffix(err, "voltage") && !status.Result.Output {
			result.pendingSwitch = "it may turn on when the mains " + err + " ends"
		}
	}
	return result
}

// parseTasmotaTelemetry parses the merged responses to the commands Status 8 and PulseTime, which
// are in extra. A meter value is a number if the device has one meter, and a list if it has one for
// each relay. A device with a single relay is recognized by the member POWER, without a number, in
// the status response.
//
// A running pulse timer counts as a pending switch. With PowerOnState 5, the timer runs while the
// relay is off, and switches the relay on when it expires.
func parseTasmotaTelemetry(response, extra []byte, output int) (result telemetry) {
	var sensors struct {
		Status struct {
			Energy struct {
				Power   json.RawMessage `json:"Power"`
				Current json.RawMessage `json:"Current"`
			} `json:"ENERGY"`
		} `json:"StatusSNS"`
	}
	decodeLeniently(extra, &sensors)
	single := objectField(response, "POWER") != nil
	result.watts = channelValue(sensors.Status.Energy.Power, output-1, single)
	result.amperes = channelValue(sensors.Status.Energy.Current, output-1, single)
	var pulse struct {
		Remaining float64 `json:"Remaining"`
	}
	decodeLeniently(objectField(extra, fmt.Sprintf("PulseTime%d", output)), &pulse)
	if pulse.Remaining > 0 {
		result.pendingSwitch = timerRunning
	}
	return result
}

// checkTasmotaMeter returns an error if the device has a power meter and SetOption21 is off. In
// that default configuration, Tasmota measures nothing while all relays are off, so the meter
// cannot reveal stuck contacts.
func checkTasmotaMeter(responses []byte, _ int) error {
	hasMeter := findJSONPath(responses, []string{"StatusSNS", "ENERGY"}, 0, 0) != nil
	stopsWhileOff := string(objectField(responses, "SetOption21")) == `"OFF"`
	if !hasMeter || !stopsWhileOff {
		return nil
	}
	return errors.New("the power meter stops while the relay is off, so Quorate cannot detect stuck contacts. A " +
		"power-off could then fail unnoticed. Send the Tasmota command `SetOption21 1` to keep the meter running")
}

// channelValue returns the Tasmota meter value of one relay: the element at index if data is a
// list, or data itself if the device has a single relay. Otherwise it returns 0, because a shared
// meter may show the load of another relay.
func channelValue(data json.RawMessage, index int, single bool) (value float64) {
	var list []float64
	if json.Unmarshal(data, &list) == nil && index < len(list) {
		return list[index]
	}
	if single {
		decodeLeniently(data, &value)
	}
	return value
}

// parseNetioTelemetry parses netio.json, in which Load is in watts and Current is in milliamperes.
func parseNetioTelemetry(response, _ []byte, output int) (result telemetry) {
	var meter struct{ Load, Current float64 }
	decodeLeniently(findJSONPath(response, []string{"Outputs", "#ID"}, output, 1), &meter)
	return telemetry{watts: meter.Load, amperes: meter.Current / 1000}
}

// checkNetioDelay returns an error if the output's "short off" (power cycle) lasts longer than
// maxPowerCycle. A NETIO device does not report that a short off is in progress. The short off must
// therefore end before an output that was already off counts as fenced.
func checkNetioDelay(responses []byte, output int) error {
	var settings struct{ Delay float64 } // Delay is in milliseconds.
	decodeLeniently(findJSONPath(responses, []string{"Outputs", "#ID"}, output, 1), &settings)
	if delay := time.Duration(settings.Delay) * time.Millisecond; delay > maxPowerCycle {
		return fmt.Errorf("a \"short off\" (power cycle) of output %d lasts %v. Quorate could mistake such a long "+
			"cycle for a permanent power-off. On the NETIO device, set the delay of the output to at most "+
			"%v", output, delay, maxPowerCycle)
	}
	return nil
}

// maxPowerCycle leaves a margin below [fencing.Timing.Linger], the time for which an output that
// was already off must stay off before that counts as fenced.
const maxPowerCycle = 15 * time.Second

// gudeOutletMeterType is GUDE's sensor type for the meters of individual outlets.
const gudeOutletMeterType = 8

// parseGudeTelemetry parses the outputs and sensors in status.json. An output's batch array
// describes the timer of a reset or another two-step switch: element 0 is the total time, and
// element 1 is the remaining time. The sensor descriptions give the unit of each sensor value. The
// result has the largest values in watts and amperes of the output's own meter.
func parseGudeTelemetry(response, _ []byte, output int) (result telemetry) {
	var status struct {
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
	decodeLeniently(response, &status)
	if output <= len(status.Outputs) {
		if batch := status.Outputs[output-1].Batch; len(batch) > 1 && batch[1] > 0 {
			result.pendingSwitch = timerRunning
		}
	}
	for _, values := range status.Values {
		if values.Type != gudeOutletMeterType || len(values.Rows) != len(status.Outputs) || output > len(values.Rows) {
			continue
		}
		for _, sensor := range status.Sensors {
			for i, f := range sensor.Fields {
				if sensor.Type != gudeOutletMeterType || i >= len(values.Rows[output-1]) {
					continue
				}
				switch v := math.Abs(values.Rows[output-1][i].Value); f.Unit {
				case "W":
					result.watts = max(result.watts, v)
				case "A":
					result.amperes = max(result.amperes, v)
				}
			}
		}
	}
	return result
}
