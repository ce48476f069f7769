package panics_test

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/internal/panics"
)

func indexOutOfRange() {
	var empty []int
	_ = empty[len(empty)]
}

func TestPanicIsLoggedAndListed(t *testing.T) {
	var log bytes.Buffer
	panics.SetLogger(slog.New(slog.NewTextHandler(&log, nil)))
	defer panics.SetLogger(slog.New(slog.DiscardHandler))
	before := time.Now().Add(-time.Millisecond)
	for range 3 {
		err := panics.Catch(indexOutOfRange)
		if err == nil || !strings.Contains(err.Error(), "panics_test.indexOutOfRange") {
			t.Fatalf("Catch returned %v", err)
		}
	}
	recent := panics.Recent(before)
	if len(recent) != 1 || !strings.HasSuffix(recent[0].Function, ".indexOutOfRange") {
		t.Errorf("Recent returned %+v", recent)
	}
	if strings.Count(log.String(), "index out of range") != 1 || !strings.Contains(log.String(), "panics_test.go:") {
		t.Errorf("the log should have one record with the stack:\n%s", &log)
	}
	if later := panics.Recent(time.Now().Add(time.Second)); len(later) > 0 {
		t.Errorf("old panics are still listed: %+v", later)
	}
}

func TestGroupPassesAPanicToItsCaller(t *testing.T) {
	finished := false
	err := panics.Catch(func() {
		var group panics.Group
		group.Go(func() { panic("bug") })
		group.Wait()
		finished = true
	})
	if err == nil || finished {
		t.Errorf("the caller continued with a missing result: %v", err)
	}
}

func TestSupervisorRestartsAJobWithBackoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		supervisor, ctx := panics.NewSupervisor(t.Context())
		errFatal := errors.New("fatal")
		var pauses []time.Duration
		last := time.Now()
		supervisor.Go(func() error {
			pauses = append(pauses, time.Since(last))
			last = time.Now()
			if ctx.Err() != nil || len(pauses) == 6 {
				return errFatal
			}
			panic("bug")
		})
		supervisor.Go(func() error {
			<-ctx.Done()
			return nil
		})
		if err := supervisor.Wait(); !errors.Is(err, errFatal) {
			t.Errorf("Wait returned %v", err)
		}
		if !slices.IsSorted(pauses) || len(slices.Compact(pauses)) != 6 {
			t.Errorf("the pauses do not grow: %v", pauses)
		}
	})
}

func TestLoopEndsWithItsContext(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	var jobs panics.Jobs
	jobs.Loop(ctx, func() {
		cancel()
		panic("bug")
	})
	jobs.Wait()
}
