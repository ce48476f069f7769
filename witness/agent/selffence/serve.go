package selffence

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/quorate/quorate/witness/agent/hook"
)

// StopFunc stops the service of the named lease. It returns nil only if the service certainly
// cannot accept writes anymore.
type StopFunc func(ctx context.Context, lease string) error

// Serve is the main function of the self-fencing process that [Start] starts. It passes the agent's
// setup data to prepare, and then enforces the deadlines that the agent sends. It returns when the
// agent has exited and no service is armed anymore. Errors during the setup are sent to the agent
// instead of being returned.
func Serve(prepare func(setup []byte) (Config, StopFunc, error), log *slog.Logger) error {
	for fd := requestsFD; fd <= lockFD; fd++ {
		syscall.CloseOnExec(fd)
	}
	_ = os.WriteFile("/proc/self/comm", []byte("witness-guard"), 0)
	// A signal that ends the agent must not end this process. The signals are caught instead of
	// ignored, because child commands would inherit the ignoring.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP, syscall.SIGPIPE,
		syscall.SIGCONT)
	decoder := json.NewDecoder(os.NewFile(requestsFD, "orders"))
	encoder := json.NewEncoder(os.NewFile(repliesFD, "replies"))
	var setup []byte
	if err := decoder.Decode(&setup); err != nil {
		return errors.New("do not run this command manually. `witness-agent run` starts the self-fencing process")
	}
	config, stop, err := prepare(setup)
	var host *machine
	if err == nil {
		host, err = openMachine(config)
	}
	if err != nil {
		return encoder.Encode(reply{Err: err.Error()})
	}
	// A stopped agent must not block this process, so replies are buffered. A reply that does not
	// fit is dropped. The agent then misses the confirmation and steps down.
	requests := make(chan numberedRequest)
	replies := make(chan reply, 1<<14)
	// The first reply tells the agent that the process has started, and what it guarantees.
	replies <- reply{Guarantee: &host.guarantee}
	go func() {
		for r := range replies {
			_ = encoder.Encode(r)
		}
	}()
	go func() {
		defer close(requests)
		for {
			var request numberedRequest
			if decoder.Decode(&request) != nil {
				return
			}
			requests <- request
		}
	}()
	monitor := newDeadlineMonitor(stop, config.StopTimeout, replies, log)
	monitor.run(requests, host)
	return host.close()
}

// deadlineMonitor tracks the deadline of each lease, and stops a service whose deadline passes.
type deadlineMonitor struct {
	stop StopFunc
	// stopTimeout is how long a stop may take before the host is reset.
	stopTimeout time.Duration
	// terms holds the latest term of each lease, by lease name.
	terms map[string]*termState
	// stopFinished receives a term when an attempt to stop its service has finished.
	stopFinished chan *termState
	replies      chan<- reply
	log          *slog.Logger
}

// termState is the state of one term (one promotion) of a lease. The embedded Request holds the
// term's number, its deadline and the scope of its stop commands.
type termState struct {
	Request
	// group is the process group of a running command, or 0.
	group       int
	ended       bool          // ended means that the term cannot be armed again.
	mayWrite    bool          // mayWrite means that the service may be accepting writes.
	stopping    bool          // stopping means that an attempt to stop the service is running.
	nextAttempt time.Duration // nextAttempt is the earliest time for another attempt.
	lastStopErr error         // lastStopErr is the result of the latest attempt.
	// pendingDisarms has the IDs of the disarm requests that wait for the running attempt.
	pendingDisarms []uint64
}

func newDeadlineMonitor(
	stop StopFunc, stopTimeout time.Duration, replies chan<- reply, log *slog.Logger,
) *deadlineMonitor {
	return &deadlineMonitor{
		stop:         stop,
		stopTimeout:  stopTimeout,
		terms:        map[string]*termState{},
		stopFinished: make(chan *termState),
		replies:      replies,
		log:          log,
	}
}

// kernel is the part of the host that a deadlineMonitor uses. Tests replace it with a fake.
type kernel interface {
	now() time.Duration
	feedWatchdog()
	resetHost()
	wakeAt(time.Duration)
}

const (
	// pollInterval is the longest time between two checks of the deadlines. Polling is necessary
	// because Go's timers do not advance while the host is suspended.
	pollInterval = 100 * time.Millisecond
	// stopRetryDelay is the time between two attempts to stop a service.
	stopRetryDelay = 200 * time.Millisecond
)

// run handles requests and enforces deadlines. The requests channel is closed when the agent exits.
// run then stops every armed service, and returns when all of them are down.
//
// The watchdog is fed only while no service that may write is past its deadline. A service that
// cannot be stopped therefore causes a reset, instead of writing alongside a new primary.
func (w *deadlineMonitor) run(requests <-chan numberedRequest, k kernel) {
	for {
		now := k.now()
		agentExited := requests == nil
		status := w.enforceDeadlines(k, now, agentExited)
		if agentExited && !status.busy {
			return
		}
		k.wakeAt(status.earliestDeadline)
		if !status.overdue {
			k.feedWatchdog()
		}

		pause := pollInterval
		if status.earliestDeadline > now {
			pause = min(pause, status.earliestDeadline-now)
		}
		select {
		case request, ok := <-requests:
			if ok {
				w.handleRequest(request, k.now())
			} else {
				requests = nil
			}
		case term := <-w.stopFinished:
			w.finishStop(term, k.now())
		case <-time.After(pause):
		}
	}
}

// deadlineStatus summarizes the terms of all leases.
type deadlineStatus struct {
	// earliestDeadline is the first deadline of a service that may write, or 0 if there is none.
	earliestDeadline time.Duration
	// overdue means that a service that may write is past its deadline.
	overdue bool
	// busy means that a service may write or is being stopped.
	busy bool
}

// enforceDeadlines starts to stop each service whose deadline has passed, or each armed service if
// the agent has exited. It resets the host if a service may still write stopTimeout after its
// deadline, because the witnesses may then promote another member.
func (w *deadlineMonitor) enforceDeadlines(k kernel, now time.Duration, agentExited bool) deadlineStatus {
	var status deadlineStatus
	for _, term := range w.terms {
		deadlinePassed := now >= term.Deadline
		mustStop := term.mayWrite && (agentExited || deadlinePassed)
		canAttempt := !term.stopping && now >= term.nextAttempt
		if mustStop && canAttempt {
			w.startStop(term, now)
		}

		if term.mayWrite || term.stopping {
			status.busy = true
		}
		if !term.mayWrite {
			continue
		}
		if deadlinePassed {
			status.overdue = true
		}
		if status.earliestDeadline == 0 || term.Deadline < status.earliestDeadline {
			status.earliestDeadline = term.Deadline
		}
		if now >= term.Deadline+w.stopTimeout {
			k.resetHost()
		}
	}
	return status
}

// finishStop records the end of an attempt to stop a service, and confirms the disarm requests that
// waited for it. After a failed attempt, an armed term stays armed, so that the stop is retried.
func (w *deadlineMonitor) finishStop(term *termState, now time.Duration) {
	term.stopping = false
	if term.lastStopErr == nil {
		term.mayWrite = false
	}
	term.nextAttempt = now + stopRetryDelay
	for _, id := range term.pendingDisarms {
		w.sendReply(id, "")
	}
	term.pendingDisarms = nil
}

// sendReply queues the reply to a request. An empty refusal confirms the request. If the queue is
// full, the reply is dropped, so that a stopped agent cannot delay a deadline.
func (w *deadlineMonitor) sendReply(id uint64, refusal string) {
	select {
	case w.replies <- reply{ID: id, Err: refusal}:
	default:
	}
}

// handleRequest applies a request from the agent to the term of its lease, and replies to it.
//
// A deadline is never extended after it has passed or its term has ended. The lease may have
// expired by then, so a late renewal must not let the service continue to write.
func (w *deadlineMonitor) handleRequest(request numberedRequest, now time.Duration) {
	term := w.terms[request.Lease]
	if term == nil || term.Term < request.Term && !term.stopping {
		// The agent starts a new term only after the service of the previous term is down. The old
		// state can therefore be replaced, even if this request has overtaken the disarm request.
		term = &termState{Request: Request{Lease: request.Lease, Term: request.Term}}
		w.terms[request.Lease] = term
	}
	switch {
	case request.Term < term.Term:
		w.sendReply(request.ID, "the self-fencing process ignored an outdated update, which the agent sent for an "+
			"earlier lease")
		return
	case request.Term > term.Term:
		w.sendReply(request.ID, "self-fencing was triggered when this member was last the primary, and is still "+
			"stopping the service")
		return
	case request.Disarm:
		term.ended = true
		term.mayWrite = false
		if term.stopping {
			term.pendingDisarms = append(term.pendingDisarms, request.ID)
			return
		}
	case request.Group != nil && *request.Group == 0:
		// The command that the agent ran for this term has exited. Its process group is cleared
		// even if the term has ended.
		term.group = 0
	case term.ended || term.mayWrite && now >= term.Deadline:
		w.sendReply(request.ID, "this member can no longer act as the primary. Either its lease was not renewed in "+
			"time, or it is already stepping down")
		return
	case request.Group != nil:
		term.group = *request.Group
	}
	if request.Scope != nil {
		term.Scope = request.Scope
	}
	if request.Deadline > term.Deadline {
		term.Deadline = request.Deadline
		term.mayWrite = true
	}
	w.sendReply(request.ID, "")
}

// startStop ends the term and starts one attempt to stop its service in the background. The term is
// sent to stopFinished when the attempt is over. The first attempt also kills the term's running
// command, which might otherwise make the service writable after the stop.
func (w *deadlineMonitor) startStop(term *termState, now time.Duration) {
	group := term.group
	if group > 1 && !term.ended {
		_ = syscall.Kill(-term.group, syscall.SIGKILL)
	}
	isFirstAttempt := !term.ended
	previousErr := term.lastStopErr
	ctx := context.Background()
	if term.Scope != nil {
		ctx = hook.WithScope(ctx, *term.Scope)
	}
	term.ended = true
	term.stopping = true
	reason := "no lease renewal was confirmed in time"
	if now < term.Deadline {
		reason = "the agent has exited"
	}
	go func() {
		// Logging has its own goroutines, so that a blocked log cannot delay the stop.
		if isFirstAttempt {
			go w.log.Error("self-fencing is stopping the service, because "+reason, "lease", term.Lease)
		}
		ctx, cancel := context.WithTimeout(ctx, w.stopTimeout)
		defer cancel()
		var err error
		// Until the killed command has exited, it could still make the service writable. If it does
		// not exit in time, the attempt fails, but stopping the service is still worth trying.
		if group > 1 {
			waitCtx, cancel := context.WithTimeout(ctx, w.stopTimeout/2)
			defer cancel()
			err = hook.WaitForGroupExit(waitCtx, group)
		}
		err = errors.Join(err, w.stop(ctx, term.Lease))
		term.lastStopErr = err
		if err != nil && previousErr == nil {
			go w.log.Error("self-fencing could not stop the service, which may still accept writes. "+
				"The agent keeps trying to stop it", "lease", term.Lease, "err", err)
		}
		w.stopFinished <- term
	}()
}
