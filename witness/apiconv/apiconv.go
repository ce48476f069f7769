// Package apiconv converts the types of the replicated state to those of the HTTP API. It renders
// messages, converts times, and leaves out internal fields. A function that accepts a pointer
// returns nil for nil. The results may share slices with the state, so callers must not modify
// them.
package apiconv

import (
	"time"

	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/entry"
)

// Time converts Unix milliseconds to a time in UTC. It returns the zero time for 0.
func Time(unixMilli int64) time.Time {
	if unixMilli == 0 {
		return time.Time{}
	}
	return time.UnixMilli(unixMilli).UTC()
}

// UnixMilli is the inverse of [Time].
func UnixMilli(t time.Time) int64 {
	if t.IsZero() {
		return 0
	}
	return t.UnixMilli()
}

// Clock converts the monotonic time of the Raft log to wall-clock time. Both fields describe the
// same moment. Prefer a moment from the record itself, so that its times are the same in every
// response.
type Clock struct {
	UnixMilli int64
	LogTime   entry.Time
}

// Time converts the log time t to a time in UTC. It returns the zero time for 0, which the state
// uses for "not set".
func (c Clock) Time(t entry.Time) time.Time {
	if t == 0 {
		return time.Time{}
	}
	return time.UnixMilli(c.UnixMilli).Add(t.Sub(c.LogTime)).UTC()
}

// Slice converts every item. The result is never nil, so it is encoded as a JSON array.
func Slice[From, To any](items []From, convert func(From) To) []To {
	out := make([]To, len(items))
	for i, item := range items {
		out[i] = convert(item)
	}
	return out
}

// Durations converts a list of durations.
func Durations(in []time.Duration) []api.Duration {
	return Slice(in, func(d time.Duration) api.Duration { return api.Duration(d) })
}

// convertSliceWithClock is like [Slice] for conversions that need a [Clock].
func convertSliceWithClock[From, To any](items []From, clock Clock, convert func(From, Clock) To) []To {
	return Slice(items, func(item From) To { return convert(item, clock) })
}

// convertOptional converts the value that in points to, and returns nil if in is nil.
func convertOptional[From, To any](in *From, convert func(From) To) *To {
	if in == nil {
		return nil
	}
	return new(convert(*in))
}
