package soak

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"testing"
	"time"
)

// bootTest records a fatal error instead of ending the test.
type bootTest struct {
	testing.TB
	getContext func() context.Context
	err        error
}

// Context implements [testing.TB].
func (b *bootTest) Context() context.Context { return b.getContext() }

// Fatal implements [testing.TB].
func (b *bootTest) Fatal(args ...any) {
	b.err = errors.New(fmt.Sprint(args...))
	runtime.Goexit()
}

// Fatalf implements [testing.TB].
func (b *bootTest) Fatalf(format string, args ...any) { b.Fatal(fmt.Sprintf(format, args...)) }

// startUnlessFenced calls start, and returns its fatal error unless the host was fenced meanwhile.
// For example, Pacemaker fences a node that has failed even if that node is already booting again.
func startUnlessFenced(t testing.TB, start func(testing.TB), wasFenced func() bool) error {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	boot, done := &bootTest{TB: t, getContext: func() context.Context { return ctx }}, make(chan struct{})
	go func() {
		defer close(done)
		start(boot)
	}()
	for !wasFenced() {
		select {
		case <-done:
			if boot.err != nil {
				time.Sleep(time.Second) // A BMC reports a power-off only after it has killed the processes.
			}
			if !wasFenced() {
				return boot.err
			}
		case <-time.After(100 * time.Millisecond):
		}
	}
	cancel()
	<-done
	return nil
}
