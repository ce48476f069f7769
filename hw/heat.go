package hw

import "strings"

// Temperature is one temperature sensor.
type Temperature struct {
	Sensor   string  `json:"sensor"`
	Celsius  float64 `json:"celsius"`
	Critical float64 `json:"critical,omitempty" doc:"temperature in °C at which the kernel powers off the machine, or 0 if not reported"`
	Hot      bool    `json:"hot,omitempty" doc:"true if the CPU is throttled because of heat, or soon will be"`
}

// firmwareLimit is where the firmware of a Raspberry Pi begins to slow the
// processor down. Its device tree names the critical temperature only.
const firmwareLimit = 80

// nearCritical is how close to the critical temperature a machine is hot.
const nearCritical = 10

// Temperatures reads the thermal zones, Documentation/driver-api/thermal/sysfs-api.rst.
func (r Root) Temperatures() []Temperature {
	var out []Temperature
	pi := strings.HasPrefix(r.Board().Model, "Raspberry Pi")
	for _, zone := range r.list("sys/class/thermal/thermal_zone*") {
		milli, ok := r.number(zone, "temp")
		if !ok || milli <= -273_000 { // a sensor that is switched off
			continue
		}
		h := Temperature{Sensor: r.text(zone, "type"), Celsius: float64(milli) / 1000}
		for _, trip := range r.list(zone + "/trip_point_*_type") {
			if r.text(trip) != "critical" {
				continue
			}
			if at, ok := r.number(strings.TrimSuffix(trip, "type") + "temp"); ok && at > 0 {
				h.Critical = float64(at) / 1000
			}
		}
		h.Hot = h.Critical > 0 && h.Celsius >= h.Critical-nearCritical || pi && h.Celsius >= firmwareLimit
		out = append(out, h)
	}
	return out
}
