package core_test

import (
	"errors"
	"testing"
	"time"

	"github.com/quorate/quorate/witness/agent/core"
	"github.com/quorate/quorate/witness/agent/driver"
	"github.com/quorate/quorate/witness/api"
)

const failsafeKey = "the key of b"

// failsafeMember drives one core by hand.
type failsafeMember struct {
	*core.Core
	status  driver.Status
	pending *core.Call
	disk    core.Promises
	diskErr error
	jobs    []core.JobKind
}

func newFailsafeMember(name string) *failsafeMember {
	setup := core.Config{
		Lease:              "db",
		Member:             name,
		SelfFencingTimeout: 2,
		NewSession:         func() string { return "session-1" },
	}
	return &failsafeMember{Core: core.New(0, setup), status: driver.Status{Role: driver.RoleReplica}}
}

func (m *failsafeMember) save(p core.Promises) error {
	if m.diskErr == nil {
		m.disk = p
	}
	return m.diskErr
}

// run steps through a span of time and returns the last failsafe request. The witnesses are
// unreachable if answer is nil.
func (m *failsafeMember) run(from, to time.Duration, answer *api.LeaseResponse) (request core.FailsafeMessage) {
	for now := from; now < to; now += 100 * time.Millisecond {
		_ = m.SavePromises(now, m.save) // The tests observe the effect of an error.
		step := m.Next(now)
		if step.Arm != nil {
			m.HandleArmResult(now, step.Arm, nil)
		}
		if job := step.Job; job != nil {
			m.jobs = append(m.jobs, job.Kind)
			if job.Kind == core.JobPromote {
				m.status.Role = driver.RolePrimary
			}
			m.HandleJobResult(now, core.JobResult{Status: m.status})
		}
		if step.Call != nil {
			m.pending = step.Call
			if answer == nil {
				m.HandleCallError(now, "")
			} else {
				m.HandleResponse(now, *answer)
			}
		}
		for _, r := range step.FailsafeRequests {
			request = r.FailsafeMessage
		}
	}
	return request
}

// failsafePair returns a primary whose renewal is overdue at 8 s, its standby, and its request.
func failsafePair(t *testing.T) (primary, standby *failsafeMember, request core.FailsafeMessage) {
	t.Helper()
	primary, standby = newFailsafeMember("a"), newFailsafeMember("b")
	primary.run(0, time.Second, &api.LeaseResponse{TTL: 10, NextCallIn: 0.1, Action: api.LeaseActionAcquire})
	peers := []api.FailsafePeer{{Member: "b", Key: failsafeKey}}
	primary.run(time.Second, 2*time.Second, &api.LeaseResponse{
		TTL: 10, NextCallIn: 0.1, Epoch: 1, HoldsLease: true, Holder: "a", Action: api.LeaseActionServe,
		Failsafe: &api.FailsafeResponse{Generation: 5, Peers: peers},
	})
	standby.run(0, time.Second, &api.LeaseResponse{
		TTL:      10,
		Epoch:    1,
		Holder:   "a",
		Action:   api.LeaseActionFollow,
		Failsafe: &api.FailsafeResponse{Generation: 5, Key: failsafeKey},
	})
	if probe := primary.run(2*time.Second, 6*time.Second, nil); probe.Duration != 0 {
		t.Fatalf("a promise is requested before the renewal is overdue: %+v", probe)
	}
	request = primary.run(6*time.Second, 8*time.Second, nil)
	if request.Duration != 12*time.Second {
		t.Fatalf("want a request for the ttl and the self-fencing time, got %+v", request)
	}
	return primary, standby, request
}

func TestOnlyAnAuthenticReplyExtendsTheDeadline(t *testing.T) {
	primary, standby, request := failsafePair(t)
	const now = 8 * time.Second
	reply := *standby.HandleFailsafeMessage(now, request, standby.save)
	reflected, longer, later := request, reply, reply
	reflected.Reply = true
	longer.Duration += time.Hour
	later.Sent = now
	before := primary.Record().Expiry
	for _, forged := range []core.FailsafeMessage{
		reflected,
		longer,
		later,
		{Lease: "db", Standby: "b", Reply: true, Sent: now},
	} {
		if primary.HandleFailsafeMessage(now, forged, primary.save); primary.Record().Expiry != before {
			t.Fatalf("the deadline was extended by %+v", forged)
		}
	}
	primary.HandleFailsafeMessage(now+time.Second, reply, primary.save)
	if got, want := primary.Record().Expiry, request.Sent+10*time.Second; got != want {
		t.Errorf("the deadline is %s, want %s: one ttl after the request was sent", got, want)
	}
}

func TestAPromiseIsOnDiskBeforeItIsGiven(t *testing.T) {
	_, standby, request := failsafePair(t)
	forged := request
	forged.Duration += time.Hour
	if standby.HandleFailsafeMessage(time.Minute, forged, standby.save) != nil || standby.disk.Until != 0 {
		t.Errorf("a forged request was accepted: %+v", standby.disk)
	}
	standby.diskErr = errors.New("no space left on device")
	if standby.HandleFailsafeMessage(time.Minute, request, standby.save) != nil {
		t.Error("a promise was given although it could not be saved")
	}
	standby.diskErr = nil
	if standby.HandleFailsafeMessage(time.Minute, request, standby.save) == nil ||
		standby.disk.Until != time.Minute+request.Duration {
		t.Errorf("the promise is not on disk: %+v", standby.disk)
	}
	if standby.HandleFailsafeMessage(time.Hour, request, standby.save); standby.disk.Until != 0 {
		t.Errorf("a replayed request has renewed the promise: %+v", standby.disk)
	}
}

func TestAStandbyReportsItsStopOnlyWhenTheKeyIsGone(t *testing.T) {
	_, standby, request := failsafePair(t)
	standby.HandleFailsafeMessage(8*time.Second, request, standby.save)
	stop := &api.LeaseResponse{
		TTL:      10,
		Epoch:    1,
		Holder:   "a",
		Action:   api.LeaseActionWait,
		Failsafe: &api.FailsafeResponse{Generation: 5, Stop: true},
	}
	standby.diskErr = errors.New("read-only file system")
	standby.run(10*time.Second, 11*time.Second, stop)
	if got := standby.pending.Body.Report.Failsafe; got.Stopped != 0 {
		t.Errorf("a restart would resume the promises, but the standby reports %+v", got)
	}
	standby.diskErr = nil
	standby.run(11*time.Second, 12*time.Second, stop)
	if got := standby.pending.Body.Report.Failsafe; got.Stopped != 5 || got.Remaining.Std() != 10*time.Second {
		t.Errorf("want generation 5 and the 10 s that were left, got %+v", got)
	}
	if standby.HandleFailsafeMessage(12*time.Second, request, standby.save) != nil {
		t.Error("the standby still answers")
	}
}

// A primary in failsafe mode must keep waiting for its replica. The witnesses would otherwise
// promote a standby that lacks acknowledged writes.
func TestAPrimaryInFailsafeModeKeepsWaitingForItsReplica(t *testing.T) {
	primary, standby, request := failsafePair(t)
	primary.status.Sync = driver.SyncStalled
	for now := 8 * time.Second; now < time.Minute; now += 2 * time.Second {
		primary.HandleFailsafeMessage(now, *standby.HandleFailsafeMessage(now, request, standby.save), primary.save)
		request = primary.run(now, now+2*time.Second, nil)
	}
	for _, verb := range primary.jobs {
		if verb == core.JobSetAlone || verb == core.JobDemote {
			t.Fatalf("the primary ran the job %q", verb)
		}
	}
}
