package synthetic

import (
	"errors"
	"slices"
	"time"

	"github.com/quorate/quorate/witness/service/availability"
)

// maxTimelineSpans limits the timeline of a client. The Raft leader records it twice a minute.
const maxTimelineSpans = 1000

// timeline summarizes the attempts of a client as periods of availability and downtime. As in
// [Measure], an outage lasts from the last confirmed write to the next one.
type timeline struct {
	spans []availability.Span // The times are milliseconds on the clock of [Client.Now].
	last  Attempt
	// isObserving is set by a confirmed write. It is false before the first one and after a setup
	// error, because the failures of a misconfigured client show nothing about the cluster.
	isObserving bool
	isRunning   bool // isRunning reports that an attempt is in progress.
}

// addAttempt adds the time from the end of the previous attempt to the end of this one. interval
// is the configured time between two attempts.
func (t *timeline) addAttempt(attempt Attempt, interval time.Duration, isSetupError bool) {
	// A witness that was paused has observed nothing during the pause.
	wasPaused := attempt.Started-t.last.Ended > interval+stallThreshold
	if t.isObserving && !isSetupError {
		span := availability.Span{From: t.last.Ended.Milliseconds(), To: attempt.Ended.Milliseconds()}
		if wasPaused {
			span.From = attempt.Started.Milliseconds()
		}
		hasStalled := attempt.Ended-attempt.Started > stallThreshold
		if attempt.Result != Confirmed || t.last.Result != Confirmed || hasStalled {
			span.Down = true
			span.Resolution = t.resolutionBefore(attempt).Milliseconds()
		}
		t.spans = availability.Append(t.spans, span)
		t.spans = t.spans[max(len(t.spans)-maxTimelineSpans, 0):]
	}
	t.isObserving = attempt.Result == Confirmed || t.isObserving && !isSetupError
	t.isRunning = false
	t.last = attempt
}

// resolutionBefore returns how precisely the start or the end of an outage is known, if it lies
// between the previous attempt and this one.
func (t *timeline) resolutionBefore(attempt Attempt) time.Duration {
	switch {
	case t.last.Result == Confirmed:
		return t.last.Interval
	case attempt.Result != Confirmed:
		return 0 // The outage continues.
	case t.last.Result == InDoubt: // The cluster may have recovered while that attempt hung.
		return max(t.last.Interval, t.last.Ended-t.last.Started)
	}
	return t.last.Interval
}

// spansUntil returns a copy of the spans, extended to now. The last result is valid until the next
// attempt is overdue. An attempt that hangs for longer than that is an outage.
func (t *timeline) spansUntil(now, interval time.Duration) []availability.Span {
	spans := slices.Clone(t.spans)
	isOverdue := now-t.last.Ended > interval+stallThreshold
	if !t.isObserving || isOverdue && !t.isRunning {
		return spans
	}
	tail := availability.Span{From: t.last.Ended.Milliseconds(), To: now.Milliseconds()}
	if isOverdue || t.last.Result != Confirmed {
		tail.Down = true
		tail.Resolution = t.last.Interval.Milliseconds()
	}
	return availability.Append(spans, tail)
}

// Timeline returns the recent periods in which the client's attempts succeeded or failed, on the
// scale of entry.Log.Elapsed.
func (c *Client) Timeline() availability.Timeline {
	offset := -c.toClientTime(0).Milliseconds()
	c.mu.Lock()
	defer c.mu.Unlock()
	now := c.Now()
	return availability.Timeline{
		Interval: c.Interval.Milliseconds(),
		Spans:    availability.Clip(c.timeline.spansUntil(now, c.Interval), 0, now.Milliseconds(), offset),
	}
}

// isSetupError reports whether err shows that the server rejects the client's account, or lacks the
// test table.
func (c *Client) isSetupError(err error) bool {
	return errors.Is(err, ErrSetup) || c.IsSetupError != nil && c.IsSetupError(err)
}
