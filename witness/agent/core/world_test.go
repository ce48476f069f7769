package core_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab/memapi"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/agent/core"
	"github.com/quorate/quorate/witness/agent/driver"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
)

const (
	ttl  = 4 * time.Second
	tick = 50 * time.Millisecond
)

// world simulates two machines with the real core, API and state machine in virtual time. It has no
// fence device, so no host can be powered off.
type world struct {
	*testing.T
	*rand.Rand
	*memapi.Backend
	api          http.Handler
	now          time.Duration
	machines     [2]*machine
	inFlight     []func() bool // Pending events. Each returns true once it has been delivered.
	injectFaults bool          // Calls are lost, delayed and duplicated, and jobs are slow or fail.
	// The databases support synchronous replication.
	sync             bool
	partitionedUntil time.Duration // Nothing is replicated until this time.
	// The writes that were acknowledged to clients.
	acked api.Position
}

// machine simulates a database, its agent and its self-fencing.
type machine struct {
	name, address string
	core          *core.Core // It is nil while no agent runs.
	disk          core.Record
	// Until these times, the agent is paused or cannot reach the witnesses.
	frozenUntil, cutOffUntil time.Duration
	lastHeardAt              time.Duration // When a call has last reached the witnesses.
	jobCanceled              bool

	selfFenceAt        time.Duration // When self-fencing stops the service, or 0 if it is not armed.
	disarmedTerm       uint64        // The last term for which self-fencing was disarmed.
	role               driver.Role
	rows               api.Position // The number of rows for each epoch.
	epoch              uint64
	source             *machine
	waitsForReplica    bool
	hasBypassedSync    bool // The next check reports a write that did not wait for the replica.
	rebooted           bool
	boots              int
	failsBeforePromote bool // The agent fails before it calls Promote.
	ignoresDemote      bool // Demote reports success without any effect.
	demotionKills      bool // Demote times out, so the agent kills the service.
	hung               bool
	ineligibleReason   string
	promotions         int

	checkErr error // What every check returns, for a service that is alive.
	stalls   bool  // Promote waits for a backlog that is never applied.
	starts   int   // How often the service has been started.
}

// scheduleAfter runs do once d has passed in the world's time.
func (w *world) scheduleAfter(d time.Duration, do func()) {
	at := w.now + d
	w.inFlight = append(w.inFlight, func() bool {
		if w.now >= at {
			do()
		}
		return w.now >= at
	})
}

// deliverToAgent runs do as soon as the agent c is not frozen. It drops the event if that agent has
// exited or was replaced.
func (w *world) deliverToAgent(m *machine, c *core.Core, do func()) {
	w.inFlight = append(w.inFlight, func() bool {
		if m.core == c && w.now >= m.frozenUntil {
			do()
		}
		return m.core != c || w.now >= m.frozenUntil
	})
}

// oneIn returns true with a chance of one in n while faults are injected, and false otherwise.
func (w *world) oneIn(n int) bool { return w.injectFaults && w.IntN(n) == 0 }

// randomDelay usually returns 0, and sometimes up to one TTL while faults are injected.
func (w *world) randomDelay() time.Duration {
	if w.oneIn(12) {
		return time.Duration(w.Int64N(int64(ttl)))
	}
	return 0
}

// startAgent starts a new agent on m with the record that is on its disk.
func (w *world) startAgent(m *machine) {
	session := func() string { return fmt.Sprint("session-", w.Uint64()) }
	m.disarmedTerm, m.frozenUntil = 0, 0
	m.core = core.New(w.now, core.Config{
		Lease:              "db",
		Member:             m.name,
		SelfFencing:        api.SelfFencingSoftware,
		SelfFencingTimeout: 1,
		JobTimeout:         time.Minute,
		BusyTimeout:        10 * ttl,
		NewSession:         session,
		Previous:           m.disk,
		Rebooted:           m.rebooted,
	})
	if m.rebooted {
		m.boots++
	}
	m.rebooted = false
}

// stepMachine fires self-fencing if it is due or the agent has died, and then executes one step of
// the agent. It checks that the agent never relies on its lease for more than a TTL after it last
// reached the witnesses.
func (w *world) stepMachine(m *machine) {
	if m.selfFenceAt != 0 && (w.now >= m.selfFenceAt || m.core == nil) {
		m.role = driver.RoleStopped
		m.hung = false
		m.selfFenceAt = 0
	}
	agent := m.core
	if agent == nil || w.now < m.frozenUntil {
		return
	}
	step := agent.Next(w.now)
	m.disk = agent.Record()
	m.jobCanceled = step.CancelJob
	if step.Exit {
		m.core = nil
	}
	if m.disk.Expiry > m.lastHeardAt+ttl {
		w.Fatalf("%s: %s counts on its lease until %s, and was last heard at %s",
			w.now, m.name, m.disk.Expiry, m.lastHeardAt)
	}
	if until := agent.RoutableUntil(); until != 0 && until > m.disk.Expiry {
		w.Fatalf("%s: %s keeps its virtual IP until %s, but its lease until %s", w.now, m.name, until, m.disk.Expiry)
	}
	if arm := step.Arm; arm != nil {
		err := errors.New("its time is over")
		if arm.Term > m.disarmedTerm && (arm.FirstInTerm || m.selfFenceAt != 0) {
			m.selfFenceAt, err = arm.Deadline, nil
		}
		w.deliverToAgent(m, agent, func() { agent.HandleArmResult(w.now, arm, err) })
	}
	if job := step.Job; job != nil && job.Kind == core.JobPromote && m.stalls {
		w.inFlight = append(w.inFlight, func() bool {
			if m.jobCanceled {
				agent.HandleJobResult(w.now, core.JobResult{Err: driver.ErrNotPromoted})
			}
			return m.jobCanceled
		})
	} else if job != nil {
		// This is the worst case: a status is read when the job starts, and a change takes effect
		// when the job ends.
		result, delay := w.checkStatus(m), min(w.randomDelay(), max(job.Timeout, 0))
		w.scheduleAfter(delay, func() {
			w.deliverToAgent(m, agent, func() {
				if job.Kind != core.JobStatus {
					result = w.runJob(m, job)
				}
				agent.HandleJobResult(w.now, result)
			})
		})
	}
	if step.Call != nil {
		w.simulateCall(m, agent, step.Call)
	}
}

// simulateCall sends a call to the real API over a network that may lose, delay and duplicate it.
// The agent receives exactly one result: the first response, or the timeout.
func (w *world) simulateCall(m *machine, agent *core.Core, call *core.Call) {
	waiting := true
	finish := func(do func()) {
		if waiting {
			waiting = false
			w.deliverToAgent(m, agent, do)
		}
	}
	w.scheduleAfter(call.Timeout, func() { finish(func() { agent.HandleCallError(w.now, "") }) })
	call.Body.MachineID, call.Body.BootID = m.name, fmt.Sprint(m.boots)
	call.Body.Uptime = api.Duration(w.now)
	var body any = call.Body.LeaseRequest
	if call.Verb == "release" {
		body = call.Body
	}
	send := func() {
		encoded := must.Get(json.Marshal(body))(w.T)
		req := httptest.NewRequest("POST", "/v1/leases/db/"+call.Verb, bytes.NewReader(encoded))
		res := httptest.NewRecorder()
		req.Header.Set("Content-Type", "application/json")
		req.RemoteAddr = m.address + ":4000"
		w.api.ServeHTTP(res, req)
		m.lastHeardAt = w.now
		var response api.LeaseResponse
		var refusal api.Error
		_, _ = json.Unmarshal(res.Body.Bytes(), &response), json.Unmarshal(res.Body.Bytes(), &refusal)
		w.Logf("%s %s %s %+v: %s%s", w.now, m.name, call.Verb, call.Body, response.Reason, refusal.Message)
		switch {
		case res.Code != http.StatusOK && refusal.Rule == "":
			w.Fatalf("%s: %s", call.Verb, res.Body)
		case w.now < m.cutOffUntil || w.oneIn(20):
		case res.Code != http.StatusOK:
			w.scheduleAfter(w.randomDelay(), func() { finish(func() { agent.HandleCallError(w.now, refusal.Rule) }) })
		default:
			w.scheduleAfter(w.randomDelay(), func() { finish(func() { agent.HandleResponse(w.now, response) }) })
		}
	}
	for i := range time.Duration(5) { // The client retries until it gets a response.
		w.scheduleAfter(i*400*time.Millisecond, func() {
			if !waiting || m.core != agent {
				return
			}
			isRetryFrozen := i != 0 && w.now < m.frozenUntil
			if !isRetryFrozen && w.now >= m.cutOffUntil && !w.oneIn(20) {
				w.scheduleAfter(w.randomDelay(), send)
			}
		})
	}
	if w.oneIn(20) { // A late duplicate arrives through the witness that was asked first.
		w.scheduleAfter(time.Duration(w.Int64N(int64(ttl))), send)
	}
}

func (w *world) peerOf(m *machine) *machine {
	if m == w.machines[0] {
		return w.machines[1]
	}
	return w.machines[0]
}

// isReplicating reports whether m is a replica that is receiving writes from its source now.
func (w *world) isReplicating(m *machine) bool {
	from := m.source
	if from == nil || from.role != driver.RolePrimary || m.role != driver.RoleReplica {
		return false
	}
	isConnected := !m.hung && !from.hung && w.now >= w.partitionedUntil
	return isConnected && from.rows.Covers(m.rows)
}

// checkStatus simulates the driver's Status method.
func (w *world) checkStatus(m *machine) core.JobResult {
	if m.checkErr != nil {
		return core.JobResult{Err: m.checkErr}
	}
	s := driver.Status{Role: m.role, IneligibleReason: m.ineligibleReason, Instance: fmt.Sprint(m.starts)}
	peer := w.peerOf(m)
	isPeerCaughtUp := w.isReplicating(peer) && peer.rows.Covers(m.rows)
	switch {
	case m.hung || w.oneIn(40):
		return core.JobResult{Err: errors.New("no answer")}
	case m.role == driver.RoleStopped:
		return core.JobResult{Status: s}
	case w.isReplicating(m):
		s.Source = m.source.address
	case m.role == driver.RolePrimary && w.sync:
		s.Sync = syncStateOf(m.waitsForReplica, isPeerCaughtUp)
		s.SyncBypassed, m.hasBypassedSync = m.hasBypassedSync, false
	}
	s.Position = maps.Clone(m.rows)
	s.StartsReadOnly = true
	return core.JobResult{Status: s}
}

// syncStateOf returns the state that a synchronous primary reports.
func syncStateOf(waitsForReplica, isPeerCaughtUp bool) driver.SyncState {
	switch {
	case waitsForReplica && isPeerCaughtUp:
		return driver.InSync
	case waitsForReplica:
		return driver.SyncStalled
	case isPeerCaughtUp:
		return driver.SyncRejoined
	}
	return driver.SyncAlone
}

// runJob applies a job other than a status check to the simulated database, and may inject a
// failure.
func (w *world) runJob(m *machine, job *core.Job) core.JobResult {
	failed := core.JobResult{Err: errors.New("it has failed")}
	switch {
	case job.Kind == core.JobDemote && w.oneIn(15):
		return failed
	case job.Kind == core.JobDemote || job.Kind == core.JobDisarm:
		m.selfFenceAt = 0
		m.disarmedTerm = job.Term
		mustKill := m.hung || m.demotionKills || job.Timeout <= 0
		if job.Kind == core.JobDemote && mustKill {
			m.role, m.hung = driver.RoleStopped, false
		} else if job.Kind == core.JobDemote && m.role == driver.RolePrimary && !m.ignoresDemote {
			m.role = driver.RoleReplica
		}
		return core.JobResult{}
	case m.hung, m.jobCanceled, m.role == driver.RoleStopped && job.Kind != core.JobStart:
		return failed
	case job.Kind == core.JobStart && m.role == driver.RoleStopped:
		m.startService()
	case job.Kind == core.JobPromote && m.failsBeforePromote:
		return core.JobResult{Err: failed.Err, DriverNotCalled: true}
	case job.Kind == core.JobPromote && w.now >= m.core.WritableUntil():
		return failed
	case job.Kind == core.JobPromote:
		m.role = driver.RolePrimary
		m.epoch = job.Holder.Epoch
		m.source = nil
		m.waitsForReplica = false
		m.promotions++
	case job.Kind == core.JobFollow:
		m.source = w.peerOf(m)
		for history, n := range m.rows {
			m.rows[history] = min(n, m.source.rows[history])
		}
	case job.Kind == core.JobSetAlone || job.Kind == core.JobClearAlone:
		m.waitsForReplica = job.Kind == core.JobClearAlone
	}
	if w.oneIn(25) { // The job reports a failure although it took effect.
		return failed
	}
	return core.JobResult{}
}

func (w *world) currentCluster() *cluster.Cluster { return w.State().Cluster("db") }

func (m *machine) startService() {
	m.role, m.source = driver.RoleReplica, nil
	m.starts++
}
