package lab

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
)

// DefaultTimeout is long enough for any expected event, even on a loaded machine.
const DefaultTimeout = 2 * time.Minute

// pollInterval is the pause between two checks of Poll. It is short compared with every timeout in
// the tests.
const pollInterval = 50 * time.Millisecond

// Poll calls check until it returns nil. After the timeout, Poll returns the last error of check,
// together with the description in what.
func Poll(ctx context.Context, timeout time.Duration, what string, check func(context.Context) error) error {
	return PollEvery(ctx, timeout, pollInterval, what, check)
}

// PollEvery is like [Poll], but pauses for the given interval between two calls.
func PollEvery(
	ctx context.Context, timeout, interval time.Duration, what string, check func(context.Context) error,
) error {
	return pollWithBackoff(ctx, timeout, interval, interval, what, check)
}

// pollWithBackoff calls check until it returns nil or the timeout expires. After each call, it
// pauses five times as long as the call took, but between minPause and maxPause. Otherwise a check
// that starts a program would take CPU time from the processes that it waits for.
func pollWithBackoff(
	ctx context.Context, timeout, minPause, maxPause time.Duration, what string, check func(context.Context) error,
) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	start := time.Now()
	var last error
	for {
		began := time.Now()
		err := check(ctx)
		if err == nil {
			return nil
		}
		// Prefer an earlier error to one that the timeout itself may have caused.
		if ctx.Err() == nil || last == nil {
			last = err
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("waited %s for %s: %w", time.Since(start).Round(time.Millisecond), what, last)
		case <-time.After(min(max(5*time.Since(began), minPause), maxPause)):
		}
	}
}

// Wait calls check until it returns nil, and ends the test if that does not happen within the
// timeout.
func Wait(t testing.TB, timeout time.Duration, what string, check func(context.Context) error) {
	t.Helper()
	must.NoError(t, pollWithBackoff(t.Context(), timeout, pollInterval, 8*pollInterval, what, check))
}

// WaitValue is like [Wait], but returns the value from the first successful call of get.
func WaitValue[T any](
	t testing.TB, timeout time.Duration, what string, get func(context.Context) (T, error),
) (value T) {
	t.Helper()
	Wait(t, timeout, what, func(ctx context.Context) (err error) {
		value, err = get(ctx)
		return err
	})
	return value
}

// WaitFor is like [Wait], for a condition that has no error details to report.
func WaitFor(t testing.TB, timeout time.Duration, what string, condition func() bool) {
	t.Helper()
	Wait(t, timeout, what, func(context.Context) error { return ErrorUnless(condition(), "not yet") })
}

// WaitText waits until getText succeeds with a text that contains every string in want, and returns
// that text.
func WaitText(
	t testing.TB, timeout time.Duration, getText func(context.Context) (string, error), want ...string,
) string {
	t.Helper()
	return WaitValue(t, timeout, fmt.Sprintf("the text %q", want), func(ctx context.Context) (string, error) {
		text, err := getText(ctx)
		return text, errors.Join(err, CheckContains(text, want...))
	})
}

// ErrorUnless returns nil if ok is true. Otherwise it returns an error that shows the value seen.
func ErrorUnless(ok bool, seen any) error {
	if ok {
		return nil
	}
	return fmt.Errorf("%+v", seen)
}

// CheckContains returns an error unless text contains every string in want.
func CheckContains(text string, want ...string) error {
	for _, part := range want {
		if !strings.Contains(text, part) {
			return fmt.Errorf("nothing about %q in:\n%s", part, text)
		}
	}
	return nil
}

// Sleep waits for the duration d, or until the test ends. Use it only if the duration is part of
// the scenario. To wait for an expected event, use [Wait].
func Sleep(t testing.TB, d time.Duration) {
	select {
	case <-t.Context().Done():
	case <-time.After(d):
	}
}
