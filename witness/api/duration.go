package api

import (
	"encoding/json"
	"fmt"
	"math"
	"time"
)

// Duration is a time.Duration that is encoded in JSON as a number of seconds.
type Duration time.Duration

// Std returns d as a time.Duration.
func (d Duration) Std() time.Duration { return time.Duration(d) }

// Seconds returns d as a number of seconds.
func (d Duration) Seconds() float64 { return d.Std().Seconds() }

// String formats d as time.Duration does.
func (d Duration) String() string { return d.Std().String() }

// MarshalJSON encodes d as a number of seconds, which may have a fraction.
func (d Duration) MarshalJSON() ([]byte, error) { return json.Marshal(d.Seconds()) }

// UnmarshalJSON decodes a number of seconds. It returns an error for a string such as "5s", and for
// a number that a time.Duration cannot hold.
func (d *Duration) UnmarshalJSON(raw []byte) error {
	var seconds float64
	if err := json.Unmarshal(raw, &seconds); err != nil {
		return err
	}
	nanoseconds := math.Round(seconds * float64(time.Second))
	if math.Abs(nanoseconds) >= math.MaxInt64 {
		return fmt.Errorf("a duration of %g seconds is out of range", seconds)
	}
	*d = Duration(nanoseconds)
	return nil
}
