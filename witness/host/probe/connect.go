package probe

import (
	"context"
	"errors"
	"os"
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
)

// request describes one probe of a host.
type request struct {
	targets   []string
	preferred string        // the target that answered last; it is tried first and most often
	timeout   time.Duration // of the whole probe
	retry     time.Duration // between two attempts
	// refusalAnswers makes a refused connection count as an answer of the host.
	refusalAnswers bool
}

// response is the result of a probe. Both target and err are empty if this witness could not probe.
type response struct {
	target    string        // that answered
	roundTrip time.Duration // of the attempt that was answered
	gap       time.Duration // for how long the host was silent before that
	err       error         // why no target answered
	accepted  bool          // the target accepted the connection
	refused   bool          // every target refused the connection
}

// attempt is the result of one connection attempt.
type attempt struct {
	target string
	took   time.Duration
	err    error
}

// connect tries the targets until one answers, all refuse, or the timeout has passed.
//
// Only the time in which this process ran on schedule counts as silence. A witness that is starved
// of CPU may not have sent its attempts or read their answers, and must not blame the host.
func (r *Reporter) connect(ctx context.Context, q request) response {
	if len(q.targets) == 0 {
		return response{}
	}
	if !slices.Contains(q.targets, q.preferred) {
		q.preferred = slices.Max(q.targets) // usually the port of Patroni's REST API
	}
	others := slices.DeleteFunc(slices.Clone(q.targets), func(target string) bool { return target == q.preferred })

	var running panics.Group
	defer running.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results := make(chan attempt)
	start := func(targets ...string) {
		for _, target := range targets {
			running.Go(func() {
				select {
				case results <- r.dialOnce(ctx, target):
				case <-ctx.Done():
				}
			})
		}
	}

	var silence time.Duration
	var cause error = os.ErrDeadlineExceeded
	refused := map[string]bool{}
	wait := min(q.retry, q.timeout)
	due := time.Now().Add(wait)
	start(q.preferred)
	for retries := 0; ; {
		select {
		case <-ctx.Done():
			return response{}

		case a := <-results:
			isRefusal := errors.Is(a.err, syscall.ECONNREFUSED)
			switch {
			case a.err == nil, isRefusal && q.refusalAnswers:
				roundTrip := min(a.took, silence+q.retry)
				return response{target: a.target, accepted: a.err == nil, roundTrip: roundTrip, gap: silence}
			case r.Overload.RecordError(a.err):
				return response{}
			case isRefusal && !refused[a.target]:
				refused[a.target] = true
				if len(refused) == len(q.targets) {
					return response{err: a.err, refused: true}
				}
				if a.target == q.preferred {
					start(others...)
				}
			}
			if !errors.Is(a.err, context.DeadlineExceeded) {
				cause = a.err
			}

		case <-time.After(time.Until(due)):
			if onSchedule := time.Since(due) < retryInterval/2; onSchedule {
				silence += wait
			}
			if silence >= q.timeout {
				return response{err: cause}
			}
			start(q.preferred)
			if retries%otherTargetsEvery == 0 {
				start(others...)
			}
			retries++
			wait = min(q.retry, q.timeout-silence)
			due = time.Now().Add(wait)
		}
	}
}

// dialOnce opens one connection and closes it again.
func (r *Reporter) dialOnce(ctx context.Context, target string) attempt {
	ctx, cancel := context.WithTimeout(ctx, r.Timing.Timeout)
	defer cancel()
	began := time.Now()
	conn, err := r.Dial(ctx, "tcp", target)
	if err == nil {
		_ = conn.Close()
	}
	return attempt{target: target, took: time.Since(began), err: err}
}
