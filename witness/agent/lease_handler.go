package agent

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"reflect"
	"strings"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/witness/agent/core"
	"github.com/quorate/quorate/witness/agent/driver"
	"github.com/quorate/quorate/witness/agent/hook"
	"github.com/quorate/quorate/witness/agent/leaseclient"
	"github.com/quorate/quorate/witness/agent/selffence"
	"github.com/quorate/quorate/witness/agent/vip"
	"github.com/quorate/quorate/witness/api"
)

// loopEvent is a function that runs on the loop of a leaseHandler, with the current time.
type loopEvent func(now time.Duration)

// leaseHandler runs the loop of one lease. The core decides what to do, and the handler does it.
// Only the loop accesses the core: slow work runs in goroutines, which return their results as
// events.
type leaseHandler struct {
	*Lease
	witnesses *leaseclient.Client
	// selfFence stops the service at a deadline even if this agent hangs or dies.
	selfFence interface {
		Send(context.Context, selffence.Request) error
	}
	stopTimeout time.Duration
	log         *slog.Logger
	onResponse  func(api.LeaseResponse, error) // If it is not nil, it observes the result of each call.

	core          *core.Core
	cluster       driver.Cluster // The value that the driver was given last.
	origin        origin
	failsafe      failsafeLink
	store         interface{ save(core.Record) error }
	events        chan loopEvent
	exited        chan struct{}                 // It is closed when run returns.
	writableUntil atomic.Int64                  // A copy of [core.Core.WritableUntil] for the job goroutines.
	lastPromotion atomic.Pointer[driver.Holder] // The last promotion, with its epoch token.
	lastLogged    map[string]string             // The last log message for each subject.
	virtualIPs    vip.Lease                     // It tells the virtual IPs when they may be on this host.
}

// initCore completes config with the settings that `witness-agent run` and `witness-agent exec`
// have in common, and creates the core and the channels of the loop.
func (h *leaseHandler) initCore(guarantee selffence.Guarantee, config core.Config) {
	config.Lease = h.Name
	config.Member = h.Member
	config.JobTimeout = h.Timeout
	config.BusyTimeout = h.BusyTimeout
	config.SelfFencing = guarantee.Method
	config.SelfFencingTimeout = guarantee.TimeoutSeconds
	config.NewSession = rand.Text
	h.core = core.New(selffence.Now(), config)
	h.lastLogged = map[string]string{}
	h.events = make(chan loopEvent)
	h.exited = make(chan struct{})
}

// pendingReleases returns the release that no witness has confirmed, if there is one. Call it only
// after run has returned. The exiting agent passes the release to a detached process, which keeps
// sending it.
func (h *leaseHandler) pendingReleases() []pendingRelease {
	call := h.core.PendingRelease(selffence.Now())
	if call == nil {
		return nil
	}
	return []pendingRelease{{Lease: h.Name, Request: h.origin.addTo(*call)}}
}

// run is the loop of the lease. It asks the core for the next step, saves the state, starts the
// work of the step, and waits for an event. When ctx is done, it begins a shutdown and continues
// until the core has finished. It returns an error if it leaves a service that may still accept
// writes.
func (h *leaseHandler) run(ctx context.Context) error {
	defer close(h.exited)
	defer h.virtualIPs.Set(0, 0)
	go h.runReconciler(ctx)
	if runner, ok := h.Driver.(driver.Runner); ok {
		running, stop := context.WithCancel(context.WithoutCancel(ctx))
		defer stop()
		go runner.Run(running, func() time.Duration { return time.Duration(h.writableUntil.Load()) }, h.log)
	}
	h.startTiebreak(ctx)
	shutdown := ctx.Done()
	cancelJob := func() {}
	defer func() { cancelJob() }()
	for {
		// Promises are what a standby has pledged to the primary in failsafe mode: not to take over
		// for a while.
		promiseErr := h.savePromises()
		now := selffence.Now()
		step := h.core.Next(now)
		h.writableUntil.Store(int64(h.core.WritableUntil()))
		h.virtualIPs.Set(h.core.RoutableUntil(), h.core.TTL())
		saveErr := h.saveRecord()
		// While the agent cannot write to its disk, the core does not acquire the lease.
		h.core.LocalErr = cmp.Or(saveErr, promiseErr)
		if step.Exit {
			return h.core.StopError()
		}
		if step.CancelJob {
			cancelJob()
		}
		if step.Arm != nil {
			h.startArming(step.Arm)
		}
		if step.Job != nil {
			cancelJob = h.startJob(step.Job, saveErr)
		}
		if step.Call != nil {
			h.startCall(step.Call)
		}
		h.sendFailsafeRequests(step.FailsafeRequests)

		select {
		case event := <-h.events:
			event(selffence.Now())
		case d := <-h.failsafe.inbox:
			h.handleDatagram(d)
		case <-shutdown:
			shutdown = nil
			h.core.StartShutdown(selffence.Now())
		case <-time.After(step.WakeAt - selffence.Now()):
		}
	}
}

// startArming sends a new deadline to self-fencing in the background.
func (h *leaseHandler) startArming(arm *core.ArmRequest) {
	h.runInBackground(func() loopEvent {
		err := h.armSelfFencing(arm)
		return func(now time.Duration) { h.handleArmResult(now, arm, err) }
	})
}

// startJob runs a job in the background, and returns a function that cancels it. saveErr is the
// result of saving the record before this step.
//
// A promotion fails without calling the driver if the record is not on disk. After a crash, the
// next agent would otherwise not know that the service may be writable.
func (h *leaseHandler) startJob(job *core.Job, saveErr error) context.CancelFunc {
	ctx, cancel := context.WithCancel(context.Background())
	h.runInBackground(func() loopEvent {
		defer cancel()
		result := core.JobResult{Err: saveErr, DriverNotCalled: true}
		if job.Kind != core.JobPromote || saveErr == nil {
			result = h.runJob(ctx, job)
		}
		return func(now time.Duration) { h.handleJobResult(now, job, result) }
	})
	return cancel
}

// startCall sends a call to the witnesses in the background.
func (h *leaseHandler) startCall(call *core.Call) {
	h.runInBackground(func() loopEvent {
		ctx, cancel := context.WithTimeout(context.Background(), call.Timeout)
		defer cancel()
		response, err := h.witnesses.Call(ctx, h.Name, call.Verb, h.origin.addTo(call.Body))
		return func(now time.Duration) { h.handleCallResult(now, call, response, err) }
	})
}

// runInBackground runs work in a goroutine, and passes the event that it returns to the loop. The
// event is dropped if the loop has exited.
func (h *leaseHandler) runInBackground(work func() loopEvent) {
	go func() {
		event := work()
		select {
		case h.events <- event:
		case <-h.exited:
		}
	}()
}

// saveRecord writes the core's record to disk, and logs a failure such as a full disk. A primary
// keeps running after such a failure, but no service is promoted.
func (h *leaseHandler) saveRecord() error {
	err := h.store.save(h.core.Record())
	if err != nil {
		err = fmt.Errorf("the agent cannot write its state file: %w", err)
	}
	h.warnOnce("disk", "the agent will not acquire the lease until it can save its state, so this member cannot be "+
		"promoted", err)
	return err
}

// hookScope returns the context that hooks and scripts receive about a lease holder. It adds the
// epoch token if this member has obtained one for the same holder and epoch.
func (h *leaseHandler) hookScope(holder driver.Holder) hook.Scope {
	if last := h.lastPromotion.Load(); last != nil && last.Epoch == holder.Epoch && last.Member == holder.Member {
		holder.Token = last.Token
	}
	return hook.Scope{Member: h.Member, Holder: holder}
}

// armSelfFencing tells self-fencing when to stop the service, and waits for the confirmation until
// that deadline at most. The first request of a term (a period as the lease holder) also carries
// the scope for the commands that stop the service.
func (h *leaseHandler) armSelfFencing(arm *core.ArmRequest) error {
	ctx, cancel := context.WithTimeout(context.Background(), arm.Deadline-selffence.Now())
	defer cancel()
	scope := h.hookScope(driver.Holder{Lease: h.Name, Member: h.Member, Epoch: arm.Epoch})
	request := selffence.Request{Lease: h.Name, Term: arm.Term, Deadline: arm.Deadline}
	if arm.FirstInTerm {
		request.Scope = &scope
	}
	return h.selfFence.Send(ctx, request)
}

// handleArmResult logs a failure to arm self-fencing, and passes the result to the core.
func (h *leaseHandler) handleArmResult(now time.Duration, arm *core.ArmRequest, err error) {
	// Once the agent is stepping down, an error is expected: the request to disarm may have arrived
	// first.
	if h.core.WritableUntil() != 0 {
		h.warnOnce("guard",
			"cannot arm self-fencing, so this member cannot be primary. If this persists, restart witness-agent", err)
	}
	h.core.HandleArmResult(now, arm, err)
}

// handleCallResult passes the result of a call to the witnesses to the core and to onResponse, and
// logs what has changed.
func (h *leaseHandler) handleCallResult(now time.Duration, call *core.Call, response api.LeaseResponse, err error) {
	h.warnOnce("call", "the request to "+call.Verb+" the lease failed", err)
	if err != nil {
		h.core.HandleCallError(now, leaseclient.RefusalRule(err))
	} else {
		h.updateCluster(call.Body.Report, response)
		if d, ok := h.Driver.(driver.MultiPrimary); ok && response.Tiebreak != nil {
			d.SetTiebreak(*response.Tiebreak, response.Maintenance)
		}
		h.core.HandleResponse(now, response)
		h.logIfChanged("answer", slog.LevelInfo, response.Reason)
	}
	if h.onResponse != nil {
		h.onResponse(response, err)
	}
}

// updateCluster passes the members of the cluster to a driver that needs them. report is the report
// to which the witnesses have responded.
func (h *leaseHandler) updateCluster(report api.MemberReport, response api.LeaseResponse) {
	clusterAware, ok := h.Driver.(driver.ClusterAware)
	if !ok || len(response.Members) == 0 {
		return
	}
	next := driver.Cluster{Maintenance: response.Maintenance, ReportedHistory: h.cluster.ReportedHistory}
	if report.Primary && response.HoldsLease {
		next.ReportedHistory = report.CurrentHistory
	}
	for _, endpoint := range response.Members {
		if endpoint.Member == h.Member {
			next.Self = endpoint
		} else {
			next.Peers = append(next.Peers, endpoint)
		}
	}
	if !reflect.DeepEqual(next, h.cluster) {
		h.cluster = next
		clusterAware.SetCluster(next)
	}
}

// handleJobResult logs a failed job and any lost writes, and passes the result to the core. A
// status check that was canceled is not logged as a failure.
func (h *leaseHandler) handleJobResult(now time.Duration, job *core.Job, result core.JobResult) {
	if job.Kind != core.JobStatus || !h.core.IsJobCanceled() {
		h.warnOnce(string(job.Kind), jobMessages[job.Kind].failed, result.Err)
	}
	if result.LostWrites != "" {
		h.logIfChanged("lost", slog.LevelError, describeLostWrites(result.LostWrites))
	}
	h.core.HandleJobResult(now, result)
}

// describeLostWrites returns the log message for a loss that a driver has reported.
func describeLostWrites(loss string) string {
	if strings.HasPrefix(loss, api.PossibleLossPrefix) {
		return "the primary may be missing data that this member had. This may affect " +
			strings.TrimPrefix(loss, api.PossibleLossPrefix)
	}
	return "the primary is missing data that this member had. This affects " + loss
}

// warnOnce logs an error only when it first occurs, or when the message or the witnesses' refusal
// rule changes. A nil error resets the subject, so that the next error is logged again.
func (h *leaseHandler) warnOnce(subject, message string, err error) {
	if err == nil {
		delete(h.lastLogged, subject)
	} else if h.lastLogged[subject] != message+leaseclient.RefusalRule(err) {
		h.lastLogged[subject] = message + leaseclient.RefusalRule(err)
		h.log.Warn(message, "err", err)
	}
}

// logIfChanged logs text unless it was also the last message for this subject.
func (h *leaseHandler) logIfChanged(subject string, level slog.Level, text string) {
	if h.lastLogged[subject] != text {
		h.lastLogged[subject] = text
		h.log.Log(context.Background(), level, text)
	}
}
