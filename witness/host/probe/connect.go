package probe

import (
	"context"
	"errors"
	"os"
	"runtime"
	"slices"
	"syscall"
	"time"

	"github.com/quorate/quorate/internal/panics"
)

const (
	// retryInterval is the time between two connection attempts to a host that does not answer.
	// The kernel would repeat a lost SYN only after a second.
	retryInterval = 200 * time.Millisecond
	// otherTargetsEvery is the number of retries between two attempts at the other targets.
	otherTargetsEvery = 4
	// shortWait is the step in which a probe counts silence after a stall of this process.
	shortWait = retryInterval / 8
)

// probeRequest describes one probe of a host.
type probeRequest struct {
	targets   []string
	preferred string        // preferred is the target that responded last. It is tried first and most often.
	timeout   time.Duration // timeout limits the whole probe.
	retry     time.Duration // retry is the time between two attempts.
	// refusalIsResponse makes a refused connection count as a response of the host.
	refusalIsResponse bool
}

// probeResponse is the result of a probe. Both target and err are empty if this witness could not
// probe.
type probeResponse struct {
	target    string        // target is the address that responded.
	roundTrip time.Duration // roundTrip is the duration of the attempt that got the response.
	gap       time.Duration // gap is how long the host was silent before it responded.
	err       error         // err is the reason why no target responded.
	accepted  bool          // accepted is true if the target accepted the connection.
	refused   bool          // refused is true if every target refused the connection.
}

// dialAttempt is the result of one connection attempt.
type dialAttempt struct {
	target string
	took   time.Duration
	err    error
}

// silenceCounter measures how long a host has not responded, as the sum of a series of waits.
//
// Only the waits that end on schedule count. A witness that is starved of CPU may not have sent its
// attempts or read their responses, and must not blame the host. Such a witness may never run for a
// whole retry interval, so the waits are shorter after a stall.
type silenceCounter struct {
	total time.Duration
	wait  time.Duration // wait is the length of the current wait, which ends at due.
	due   time.Time
	// shortWaitsLeft is positive until the process has run for a retry interval without a stall.
	shortWaitsLeft int
}

func (c *silenceCounter) hasStalledRecently() bool { return c.shortWaitsLeft > 0 }

// startWait starts the next wait, which lasts for at most limit.
func (c *silenceCounter) startWait(limit time.Duration) {
	c.wait = limit
	if c.hasStalledRecently() {
		c.wait = min(limit, shortWait)
	}
	c.due = time.Now().Add(c.wait)
}

// endWait counts the current wait if it has ended on schedule.
func (c *silenceCounter) endWait() {
	if c.hasStalledRecently() {
		runtime.Gosched() // The delay then includes the wait that the attempts have too.
		c.shortWaitsLeft--
	}
	if onSchedule := time.Since(c.due) < retryInterval/2; onSchedule {
		c.total += c.wait
	} else {
		c.shortWaitsLeft = int(retryInterval / shortWait)
	}
}

// connectToAny dials the targets until one responds, all refuse, or the host has been silent for the
// timeout. Time in which this process was stalled does not count. See silenceCounter.
func (r *Reporter) connectToAny(ctx context.Context, req probeRequest) probeResponse {
	if len(req.targets) == 0 {
		return probeResponse{}
	}
	if !slices.Contains(req.targets, req.preferred) {
		req.preferred = slices.Max(req.targets) // The highest port is usually that of Patroni's REST API.
	}
	others := slices.DeleteFunc(slices.Clone(req.targets), func(target string) bool { return target == req.preferred })

	var running panics.Group
	defer running.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results := make(chan dialAttempt)
	var silence silenceCounter
	var lastAttempt time.Time
	start := func(targets ...string) {
		lastAttempt = time.Now()
		withTimeout := context.WithTimeout
		if silence.hasStalledRecently() {
			withTimeout = withAwakeTimeout // Another stall must not discard a response.
		}
		for _, target := range targets {
			running.Go(func() {
				attemptCtx, cancel := withTimeout(ctx, r.Timing.Timeout)
				defer cancel()
				select {
				case results <- r.dialOnce(attemptCtx, target):
				case <-ctx.Done():
				}
			})
		}
	}

	var cause error = os.ErrDeadlineExceeded
	refused := map[string]bool{}
	silence.startWait(min(req.retry, req.timeout))
	start(req.preferred)
	for retries := 0; ; {
		select {
		case <-ctx.Done():
			return probeResponse{}

		case result := <-results:
			isRefusal := errors.Is(result.err, syscall.ECONNREFUSED)
			switch {
			case result.err == nil, isRefusal && req.refusalIsResponse:
				// The duration is capped, so that a stall of this process does not count as a slow
				// link.
				roundTrip := min(result.took, silence.total+req.retry)
				return probeResponse{
					target:    result.target,
					accepted:  result.err == nil,
					roundTrip: roundTrip,
					gap:       silence.total,
				}
			case r.Overload.RecordError(result.err):
				return probeResponse{} // This witness lacks resources, which says nothing about the host.
			case isRefusal && !refused[result.target]:
				refused[result.target] = true
				if len(refused) == len(req.targets) {
					return probeResponse{err: result.err, refused: true}
				}
				if result.target == req.preferred {
					start(others...)
				}
			}
			if !errors.Is(result.err, context.DeadlineExceeded) && !errors.Is(result.err, context.Canceled) {
				cause = result.err
			}

		case <-time.After(time.Until(silence.due)):
			isRetryDue := !silence.hasStalledRecently() || time.Since(lastAttempt) >= req.retry
			silence.endWait()
			if silence.total >= req.timeout {
				return probeResponse{err: cause}
			}
			if isRetryDue {
				start(req.preferred)
				if retries%otherTargetsEvery == 0 {
					start(others...)
				}
				retries++
			}
			silence.startWait(min(req.retry, req.timeout-silence.total))
		}
	}
}

// dialOnce opens one connection and closes it again.
func (r *Reporter) dialOnce(ctx context.Context, target string) dialAttempt {
	began := time.Now()
	conn, err := r.Dial(ctx, "tcp", target)
	if err == nil {
		_ = conn.Close()
	}
	return dialAttempt{target: target, took: time.Since(began), err: err}
}
