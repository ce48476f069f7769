// Package panics keeps a bug in one background job from stopping the process.
//
// All witnesses run the same jobs on the same state, so an unrecovered panic would stop all voters
// at the same moment. Every goroutine of a witness therefore starts through this package. A
// recovered panic is logged with its stack and listed by [Recent], which feeds an alert.
//
// Only the state machine may stop the process. It runs on a goroutine of the Raft library.
package panics

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/internal/retry"
)

const (
	firstBackoff = 100 * time.Millisecond
	maxBackoff   = 30 * time.Second
	// logInterval limits how often the stack of one function is logged.
	logInterval = time.Minute
)

// Error is a recovered panic that has already been reported.
type Error struct {
	Function string // Function is the innermost function of Quorate on the stack.
}

// Error omits the panic's value, which may contain data that the receiver must not see.
func (e *Error) Error() string {
	return "internal error (panic in " + e.Function + "). The log of the witness has the stack trace"
}

// Record summarizes the panics of one function.
type Record struct {
	Function string
	Last     time.Time

	logged time.Time
}

var registry = struct {
	sync.Mutex
	log     *slog.Logger
	records map[string]Record // The key is the function, so the size of the program bounds the map.
}{records: map[string]Record{}}

// SetLogger sets the logger for all panics of this process. The default is [slog.Default].
func SetLogger(log *slog.Logger) {
	registry.Lock()
	defer registry.Unlock()
	registry.log = log
}

// Recent returns the functions that have panicked after a time, sorted by name. The witness reports
// them in its local status, so that a recovered panic raises an alert.
func Recent(after time.Time) []Record {
	registry.Lock()
	defer registry.Unlock()
	var recent []Record
	for _, function := range slices.Sorted(maps.Keys(registry.records)) {
		if record := registry.records[function]; record.Last.After(after) {
			recent = append(recent, record)
		}
	}
	return recent
}

// Report records a value that the caller has recovered. It must be called from the deferred
// function, while the stack still shows the origin of the panic.
func Report(value any) *Error {
	if reported, ok := value.(*Error); ok {
		return reported
	}
	function, now := findPanicOrigin(), time.Now()
	registry.Lock()
	record := registry.records[function]
	shouldLog := record.logged.IsZero() || now.Sub(record.logged).Abs() >= logInterval
	if shouldLog {
		record.logged = now
	}
	record.Function = function
	record.Last = now
	registry.records[function] = record
	log := registry.log
	if log == nil {
		log = slog.Default()
	}
	registry.Unlock()
	if shouldLog {
		log.Error("a background job panicked, but the witness keeps running. Report this as a bug",
			"function", function, "panic", fmt.Sprint(value), "stack", string(debug.Stack()))
	}
	return &Error{Function: function}
}

// findPanicOrigin returns the name of the innermost function of this module that was running when
// the panic started. It takes the module path from its own name, and skips the frames of the
// deferred calls above runtime.gopanic.
func findPanicOrigin() string {
	callers := make([]uintptr, 100)
	frames := runtime.CallersFrames(callers[:runtime.Callers(1, callers)])
	own, more := frames.Next()
	module, _, _ := strings.Cut(own.Function, "internal/panics")
	for belowPanic := false; more; {
		var frame runtime.Frame
		frame, more = frames.Next()
		if name, ours := strings.CutPrefix(frame.Function, module); ours && belowPanic {
			return name
		}
		belowPanic = belowPanic || frame.Function == "runtime.gopanic"
	}
	return "an unknown function"
}

// Try calls f and returns its error, or an [*Error] if f panics.
func Try(f func() error) (err error) {
	defer func() {
		if value := recover(); value != nil {
			err = Report(value)
		}
	}()
	return f()
}

// Catch calls f and returns an [*Error] if f panics.
func Catch(f func()) error {
	return Try(func() error {
		f()
		return nil
	})
}

// Go runs f in a new goroutine and does not wait for it. A panic ends only that goroutine.
func Go(f func()) {
	go func() { _ = Catch(f) }()
}

// AfterFunc is like [time.AfterFunc]. A panic ends only the call of f.
func AfterFunc(delay time.Duration, f func()) *time.Timer {
	return time.AfterFunc(delay, func() { _ = Catch(f) })
}

// Restart calls job, and calls it again with an exponential backoff whenever it panics. It returns
// the error of the first call that does not panic, or nil if ctx ends first.
//
// A job must not wait in a deferred call for goroutines that run until ctx ends, because the panic
// would never arrive here. Such a job calls Restart itself, around its loop.
func Restart(ctx context.Context, job func() error) error {
	for backoff := firstBackoff; ; backoff = retry.Backoff(backoff, maxBackoff) {
		var err error
		started := time.Now()
		if Catch(func() { err = job() }) == nil {
			return err
		}
		if time.Since(started) > maxBackoff {
			backoff = firstBackoff
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(backoff):
		}
	}
}

// Loop is like [Restart] for a job that returns no error.
func Loop(ctx context.Context, job func()) {
	_ = Restart(ctx, func() error {
		job()
		return nil
	})
}
