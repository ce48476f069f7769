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

// connectToAny dials the targets until one responds, all refuse, or the timeout has passed.
//
// Only the time in which this process ran on schedule counts as silence. A witness that is starved
// of CPU may not have sent its attempts or read their responses, and must not blame the host. Such
// a witness may never run for a whole retry interval, so after a stall it counts in shorter steps.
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
	// shortWaitsLeft is positive until the process has run for a retry interval without a stall.
	var shortWaitsLeft int
	var lastAttempt time.Time
	start := func(targets ...string) {
		lastAttempt = time.Now()
		withTimeout := context.WithTimeout
		if shortWaitsLeft > 0 {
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

	var silence time.Duration
	var cause error = os.ErrDeadlineExceeded
	refused := map[string]bool{}
	wait := min(req.retry, req.timeout)
	due := time.Now().Add(wait)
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
				roundTrip := min(result.took, silence+req.retry)
				return probeResponse{
					target:    result.target,
					accepted:  result.err == nil,
					roundTrip: roundTrip,
					gap:       silence,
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

		case <-time.After(time.Until(due)):
			wasShortWait := shortWaitsLeft > 0
			if wasShortWait {
				runtime.Gosched() // The delay then includes the wait that the attempts have too.
				shortWaitsLeft--
			}
			if onSchedule := time.Since(due) < retryInterval/2; onSchedule {
				silence += wait
			} else {
				shortWaitsLeft = int(retryInterval / shortWait)
			}
			if silence >= req.timeout {
				return probeResponse{err: cause}
			}
			if !wasShortWait || time.Since(lastAttempt) >= req.retry {
				start(req.preferred)
				if retries%otherTargetsEvery == 0 {
					start(others...)
				}
				retries++
			}
			wait = min(req.retry, req.timeout-silence)
			if shortWaitsLeft > 0 {
				wait = min(wait, shortWait)
			}
			due = time.Now().Add(wait)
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
