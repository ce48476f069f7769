package entry

import (
	"encoding/json"
	"fmt"
	"time"
)

// Time is cluster time: how long the witness cluster has been led, summed over
// all leaders. The leader stamps it on every entry: the clock of the state at
// its election plus its own monotonic time since then. It stands still while
// there is no leader and never follows a wall clock, so a stepped clock can
// neither expire a lease nor fence a machine.
//
// A Time is an instant, counted in nanoseconds and encoded in JSON as a number.
// Compare instants with the usual operators, and use Add and Sub for arithmetic.
type Time int64

// Add returns the instant t+d.
func (t Time) Add(d time.Duration) Time { return Time(int64(t) + int64(d)) }

// Sub returns the duration t-u.
func (t Time) Sub(u Time) time.Duration { return time.Duration(int64(t) - int64(u)) }

// String formats t as the duration since the start of cluster time, such as "1m30s".
func (t Time) String() string { return time.Duration(t).String() }

// Duration is a time span that is written as text, such as "60s".
type Duration time.Duration

// MarshalText writes the duration as time.Duration does.
func (d Duration) MarshalText() ([]byte, error) { return []byte(time.Duration(d).String()), nil }

// UnmarshalText reads "60s", "2m" and the like.
func (d *Duration) UnmarshalText(text []byte) error {
	v, err := time.ParseDuration(string(text))
	if err != nil {
		return fmt.Errorf("%q is not a duration. Use a number with a unit, such as 60s or 2m", text)
	}
	*d = Duration(v)
	return nil
}

// Entry is one committed log entry as every witness applies it.
type Entry struct {
	Index uint64 // position in the Raft log
	Term  uint64 // Raft term in which it was proposed
	Stamp Stamp
	Cmd   Command
}

// Stamp is what the leader adds to a command when it proposes it.
type Stamp struct {
	Time Time  `json:"t"` // cluster time
	Wall int64 `json:"w"` // Unix milliseconds; for people, never compared
}

// Command is what an entry asks for. The set is closed: each has a [Row] in its room.
type Command interface {
	// CommandName returns the name under which it stands in the log, for ever.
	CommandName() string
}

// Forever stands for "for ever" where times are added: it cannot overflow.
const Forever = 10 * 365 * 24 * time.Hour

// Never is an instant that cluster time does not reach. It marks a deadline that is not known yet.
const Never = Time(Forever)

// Handler is all that is known of one kind of command. T is the transaction of its room.
type Handler[T any] struct {
	Name   string // in the log
	Decode func(raw []byte) (Command, error)
	Apply  func(tx T, c Command) // c is what Decode returns
}

// NewHandler makes the row of the command that a function applies.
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
