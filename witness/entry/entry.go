package entry

import (
	"encoding/json"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
)

// Time is cluster time: how long the witness cluster has had a Raft leader, summed over all
// leaders. The leader stamps it on every entry, as the time in the state at its election plus its
// own monotonic time since then. Cluster time stands still while there is no leader, and never
// follows a wall clock. A stepped clock can therefore neither expire a lease nor fence a machine.
//
// A Time is an instant, counted in nanoseconds and encoded in JSON as a number. Compare instants
// with the usual operators, and use Add and Sub for arithmetic.
type Time int64

// Add returns the instant t+d.
func (t Time) Add(d time.Duration) Time { return Time(int64(t) + int64(d)) }

// Sub returns the duration t-u.
func (t Time) Sub(u Time) time.Duration { return time.Duration(int64(t) - int64(u)) }

// String formats t as the duration since the start of cluster time, such as "1m30s".
func (t Time) String() string { return time.Duration(t).String() }

// Duration is a time span that is written as text, such as "60s".
type Duration time.Duration

const day = 24 * time.Hour

// MarshalText formats a whole number of days like "90d", and any other duration like
// [time.Duration.String].
func (d Duration) MarshalText() ([]byte, error) {
	v := time.Duration(d)
	if days := int64(v / day); v%day == 0 && days > 0 && days <= math.MaxUint16 {
		return fmt.Appendf(nil, "%dd", days), nil
	}
	return []byte(v.String()), nil
}

// UnmarshalText parses a duration with [ParseDuration].
func (d *Duration) UnmarshalText(text []byte) error {
	v, err := ParseDuration(string(text))
	if err != nil {
		return fmt.Errorf("%q is not a duration. Use a number with a unit, such as 60s or 2m", text)
	}
	*d = Duration(v)
	return nil
}

// ParseDuration is like [time.ParseDuration], but also accepts a whole number of days, such as
// "90d". A day has 24 hours.
func ParseDuration(text string) (time.Duration, error) {
	if number, isInDays := strings.CutSuffix(text, "d"); isInDays {
		// A 16-bit number of days cannot overflow a Duration.
		if days, err := strconv.ParseUint(number, 10, 16); err == nil {
			return time.Duration(days) * day, nil
		}
	}
	return time.ParseDuration(text)
}

// Entry is one committed log entry as every witness applies it.
type Entry struct {
	Index uint64 // The position in the Raft log.
	Term  uint64 // The Raft term in which the entry was proposed.
	Stamp Stamp
	Cmd   Command
}

// Stamp holds the times that the leader adds to a command when it proposes the command.
type Stamp struct {
	Time Time  `json:"t"` // The cluster time.
	Wall int64 `json:"w"` // Unix milliseconds. They are for display, and are never compared.
}

// Command is the change that an entry requests. The set of commands is closed: each has a [Handler]
// in its package.
type Command interface {
	// CommandName returns the name under which the command is stored in the Raft log. The name must
	// never change.
	CommandName() string
}

// Forever stands for an unlimited duration. Unlike the maximum duration, it can be added to a time
// without overflow.
const Forever = 10 * 365 * 24 * time.Hour

// Never is an instant that cluster time does not reach. It marks a deadline that is not known yet.
const Never = Time(Forever)

// Handler decodes and applies one kind of command. T is the transaction type of the command's
// package.
type Handler[T any] struct {
	Name   string // The name of the command in the Raft log.
	Decode func(raw []byte) (Command, error)
	Apply  func(tx T, c Command) // The command has the type that Decode returns.
}

// NewHandler returns the handler that decodes commands of type C from JSON and passes them to
// apply.
func NewHandler[T any, C Command](apply func(T, C)) Handler[T] {
	var zero C
	return Handler[T]{
		Name: zero.CommandName(),
		Decode: func(raw []byte) (Command, error) {
			var c C
			err := json.Unmarshal(raw, &c)
			return c, err
		},
		Apply: func(tx T, c Command) { apply(tx, c.(C)) },
	}
}
