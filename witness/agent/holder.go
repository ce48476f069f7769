package agent

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"reflect"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/witness/agent/core"
	"github.com/quorate/quorate/witness/agent/driver"
	"github.com/quorate/quorate/witness/agent/hook"
	"github.com/quorate/quorate/witness/agent/leaseclient"
	"github.com/quorate/quorate/witness/agent/selffence"
	"github.com/quorate/quorate/witness/api"
)

// holder is the loop of one lease. It alone touches the core: what it has begun comes back as an event.
type holder struct {
	*Lease
	witnesses *leaseclient.Client
	guard     interface {
		Send(context.Context, selffence.Request) error
	}
	stopLimit time.Duration
	log       *slog.Logger
	heard     func(api.LeaseResponse, error) // may be nil

	core      *core.Core
	cluster   driver.Cluster // The value that the driver was given last.
	origin    origin
	failsafe  failsafeLink
	store     interface{ save(core.Record) error }
	events    chan func(now time.Duration)
	ended     chan struct{}
	openUntil atomic.Int64
	token     atomic.Pointer[driver.Holder] // of the last promotion
	said      map[string]string             // the last line of the log, by its subject
}

// open completes s with what `run` and `exec` have in common, and creates the core.
func (h *holder) open(p selffence.Guarantee, s core.Config) {
	s.Lease, s.Member, s.JobTimeout = h.Name, h.Member, h.Timeout
	s.BusyTimeout = h.BusyTimeout
	s.SelfFencing, s.SelfFencingTimeout = p.Guard, p.Within
	s.NewSession = rand.Text
	h.core, h.said = core.New(selffence.Now(), s), map[string]string{}
	h.events, h.ended = make(chan func(time.Duration)), make(chan struct{})
}

// unreleased returns the release that no witness has answered when run has returned, if there is one.
func (h *holder) unreleased() []pendingRelease {
	call := h.core.PendingRelease(selffence.Now())
	if call == nil {
		return nil
	}
	return []pendingRelease{{Lease: h.Name, Request: h.origin.addTo(*call)}}
}

// run returns an error if it has to leave a service that may still write.
func (h *holder) run(ctx context.Context) error {
	defer close(h.ended)
	go h.tend(ctx)
	leave, cancel := ctx.Done(), func() {}
	defer func() { cancel() }()
	for {
		unsavedPromises := h.savePromises()
		now := selffence.Now()
		step := h.core.Next(now)
		h.openUntil.Store(int64(h.core.WritableUntil()))
		unsaved := h.save()
		if h.core.LocalErr = cmp.Or(unsaved, unsavedPromises); step.Exit {
			return h.core.StopError()
		}
		if step.CancelJob {
			cancel()
		}
		if a := step.Arm; a != nil {
			h.begin(func() func(time.Duration) {
				err := h.arm(a)
				return func(now time.Duration) { h.armed(now, a, err) }
			})
		}
		if j := step.Job; j != nil {
			job, stop := context.WithCancel(context.Background())
			cancel = stop
			h.begin(func() func(time.Duration) {
				defer stop()
				r := core.JobResult{Err: unsaved, DriverNotCalled: true}
				if j.Kind != core.JobPromote || unsaved == nil {
					r = h.work(job, j)
				}
				return func(now time.Duration) { h.done(now, j, r) }
			})
		}
		if c := step.Call; c != nil {
			h.begin(func() func(time.Duration) {
				ctx, cancel := context.WithTimeout(context.Background(), c.Timeout)
				defer cancel()
				a, err := h.witnesses.Call(ctx, h.Name, c.Verb, h.origin.addTo(c.Body))
				return func(now time.Duration) { h.answered(now, c, a, err) }
			})
		}
		h.sendRequests(step.FailsafeRequests)
		select {
		case event := <-h.events:
			event(selffence.Now())
		case d := <-h.failsafe.inbox:
			h.receive(d)
		case <-leave:
			leave = nil
			h.core.StartShutdown(selffence.Now())
		case <-time.After(step.WakeAt - selffence.Now()):
		}
	}
}

func (h *holder) begin(do func() func(time.Duration)) {
	go func() {
		select {
		case h.events <- do():
		case <-h.ended:
		}
	}()
}

// save fails on a full disk. A holder goes on then, but nothing is promoted.
func (h *holder) save() error {
	err := h.store.save(h.core.Record())
	if err != nil {
		err = fmt.Errorf("the agent cannot write its state file: %w", err)
	}
	h.fault("disk", "the agent will not acquire the lease until it can save its state", err)
	return err
}

func (h *holder) scope(of driver.Holder) hook.Scope {
	if last := h.token.Load(); last != nil && last.Epoch == of.Epoch && last.Member == of.Member {
		of.Token = last.Token
	}
	return hook.Scope{Member: h.Member, Holder: of}
}

func (h *holder) arm(a *core.ArmRequest) error {
	ctx, cancel := context.WithTimeout(context.Background(), a.Deadline-selffence.Now())
	defer cancel()
	scope := h.scope(driver.Holder{Lease: h.Name, Member: h.Member, Epoch: a.Epoch})
	o := selffence.Request{Lease: h.Name, Term: a.Term, Strike: a.Deadline}
	if a.FirstInTerm {
		o.Scope = &scope
	}
	return h.guard.Send(ctx, o)
}

func (h *holder) armed(now time.Duration, a *core.ArmRequest, err error) {
	if h.core.WritableUntil() != 0 { // else the order to disarm may have been first
		h.fault("guard", "cannot arm self-fencing", err)
	}
	h.core.HandleArmResult(now, a, err)
}

func (h *holder) answered(now time.Duration, c *core.Call, a api.LeaseResponse, err error) {
	if h.fault("call", "the request to "+c.Verb+" the lease failed", err); err != nil {
		h.core.HandleCallError(now, leaseclient.RefusalRule(err))
	} else {
		h.updateCluster(a)
		h.core.HandleResponse(now, a)
		h.say("answer", slog.LevelInfo, a.Reason)
	}
	if h.heard != nil {
		h.heard(a, err)
	}
}

// updateCluster passes the members of the cluster to a driver that needs them.
func (h *holder) updateCluster(a api.LeaseResponse) {
	d, ok := h.Driver.(driver.ClusterAware)
	if !ok || len(a.Members) == 0 {
		return
	}
	next := driver.Cluster{Maintenance: a.Maintenance}
	for _, endpoint := range a.Members {
		if endpoint.Member == h.Member {
			next.Self = endpoint
		} else {
			next.Peers = append(next.Peers, endpoint)
		}
	}
	if !reflect.DeepEqual(next, h.cluster) {
		h.cluster = next
		d.SetCluster(next)
	}
}

func (h *holder) done(now time.Duration, j *core.Job, r core.JobResult) {
	if j.Kind != core.JobStatus || !h.core.IsJobCanceled() {
		h.fault(string(j.Kind), jobMessages[j.Kind].failed, r.Err)
	}
	if r.LostWrites != "" {
		h.say("lost", slog.LevelError, "this member had data that the primary lacks: "+r.LostWrites)
	}
	h.core.HandleJobResult(now, r)
}

// fault logs an error when it begins, and not every time.
func (h *holder) fault(subject, what string, err error) {
	if err == nil {
		delete(h.said, subject)
	} else if h.said[subject] != what+leaseclient.RefusalRule(err) {
		h.said[subject] = what + leaseclient.RefusalRule(err)
		h.log.Warn(what, "err", err)
	}
}

func (h *holder) say(subject string, level slog.Level, text string) {
	if h.said[subject] != text {
		h.said[subject] = text
		h.log.Log(context.Background(), level, text)
	}
}
