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

// DefaultTimeout is generous: what must happen has happened within it, on a loaded machine too.
const DefaultTimeout = 2 * time.Minute

// waitPoll is how often Until looks; short against every bound in the tests.
const waitPoll = 50 * time.Millisecond

// Poll calls check until it returns nil, at most for the given time, and then
// returns the last error with what was waited for.
func Poll(ctx context.Context, bound time.Duration, what string, check func(context.Context) error) error {
	return PollEvery(ctx, bound, waitPoll, what, check)
}

// PollEvery is [Until] with a pause of its own between two calls.
func PollEvery(ctx context.Context, bound, every time.Duration, what string, check func(context.Context) error) error {
	return poll(ctx, bound, every, every, what, check)
}

// poll pauses five times as long as a check took, within least and most: one that starts a program would else keep a
// processor from those whom it waits for.
func poll(ctx context.Context, bound, least, most time.Duration, what string, check func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, bound)
	defer cancel()
	start := time.Now()
	var last error
	for {
		began := time.Now()
		err := check(ctx)
		if err == nil {
			return nil
		}
		if ctx.Err() == nil || last == nil {
			last = err
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("waited %s for %s: %w", time.Since(start).Round(time.Millisecond), what, last)
		case <-time.After(min(max(5*time.Since(began), least), most)):
		}
	}
}

// Wait ends the test unless check returns nil within the bound.
func Wait(t testing.TB, bound time.Duration, what string, check func(context.Context) error) {
	t.Helper()
	must.NoError(t, poll(t.Context(), bound, waitPoll, 8*waitPoll, what, check))
}

// WaitValue is [Wait] for something that has a value once it succeeds.
func WaitValue[T any](t testing.TB, bound time.Duration, what string, get func(context.Context) (T, error)) (value T) {
	t.Helper()
	Wait(t, bound, what, func(ctx context.Context) (err error) {
		value, err = get(ctx)
		return err
	})
	return value
}

// WaitFor is [Wait] for a condition that has nothing to say while it does not hold.
func WaitFor(t testing.TB, bound time.Duration, what string, holds func() bool) {
	t.Helper()
	Wait(t, bound, what, func(context.Context) error { return ErrorUnless(holds(), "not yet") })
}

// WaitText waits until ask succeeds with a text that has all of want in it, and returns that text.
func WaitText(t testing.TB, bound time.Duration, ask func(context.Context) (string, error), want ...string) string {
	t.Helper()
	return WaitValue(t, bound, fmt.Sprintf("the words %q", want), func(ctx context.Context) (string, error) {
		text, err := ask(ctx)
		return text, errors.Join(err, CheckContains(text, want...))
	})
}

// ErrorUnless returns an error that shows what was seen, unless that is as it should be.
func ErrorUnless(ok bool, seen any) error {
	if ok {
		return nil
	}
	return fmt.Errorf("%+v", seen)
}

// CheckContains returns an error unless a text has all of want in it.
func CheckContains(text string, want ...string) error {
	for _, part := range want {
		if !strings.Contains(text, part) {
			return fmt.Errorf("nothing about %q in:\n%s", part, text)
		}
	}
	return nil
}

// Sleep lets a case run on for a time. It is for times that are the case, never for something that is expected.
func Sleep(t testing.TB, d time.Duration) {
	select {
	case <-t.Context().Done():
	case <-time.After(d):
	}
}
