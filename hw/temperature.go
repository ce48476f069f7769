package hw

import "strings"

// Temperature is the reading of one temperature sensor.
type Temperature struct {
	Sensor   string  `json:"sensor"`
	Celsius  float64 `json:"celsius"`
	Critical float64 `json:"critical,omitempty" doc:"temperature in °C at which the kernel powers off the machine, or 0 if not reported"`
	Hot      bool    `json:"hot,omitempty" doc:"true if the CPU is throttled because of heat, or soon will be"`
}

// piThrottleCelsius is the temperature at which the firmware of a Raspberry Pi starts to throttle
// the CPU. The device tree specifies only the critical temperature.
const piThrottleCelsius = 80

// criticalMarginCelsius is the distance from the critical temperature within which a sensor counts
// as hot.
const criticalMarginCelsius = 10

// Temperatures returns the reading of each active thermal zone; see
// Documentation/driver-api/thermal/sysfs-api.rst.
func (r Root) Temperatures() []Temperature {
	var out []Temperature
	isPi := strings.HasPrefix(r.Board().Model, "Raspberry Pi")
	for _, zone := range r.listPaths("sys/class/thermal/thermal_zone*") {
		milli, ok := r.readInt(zone, "temp")
		if !ok || milli <= -273_000 { // The sensor is turned off.
			continue
		}
		temperature := Temperature{Sensor: r.readText(zone, "type"), Celsius: float64(milli) / 1000}
		for _, trip := range r.listPaths(zone + "/trip_point_*_type") {
			if r.readText(trip) != "critical" {
				continue
			}
			if at, ok := r.readInt(strings.TrimSuffix(trip, "type") + "temp"); ok && at > 0 {
				temperature.Critical = float64(at) / 1000
			}
		}
		isNearCritical := temperature.Critical > 0 && temperature.Celsius >= temperature.Critical-criticalMarginCelsius
		isPiThrottling := isPi && temperature.Celsius >= piThrottleCelsius
		temperature.Hot = isNearCritical || isPiThrottling
		out = append(out, temperature)
	}
	return out
}
