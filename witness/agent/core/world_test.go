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

// world is two machines with the real core, and the real API and state machine, in virtual time. Nothing can power a host off.
type world struct {
	*testing.T
	*rand.Rand
	*memapi.Backend
	api      http.Handler
	now      time.Duration
	machines [2]*machine
	later    []func() bool // what is on its way; true when it has arrived
	rough    bool          // calls are lost, late and doubled, jobs slow or failing
	sync     bool
	apart    time.Duration // until then nothing is replicated
	acked    api.Position
}

// machine is a database, its agent, and its guard.
type machine struct {
	name, address string
	core          *core.Core // nil while no agent runs
	disk          core.Record
	frozen, cut   time.Duration // until
	heard         time.Duration // when a call has last reached the witnesses
	cancelled     bool

	strike     time.Duration // 0 = not armed
	spent      uint64        // the guard's last term that is over
	role       driver.Role
	rows       api.Position // by epoch
	epoch      uint64
	source     *machine
	waits      bool
	rebooted   bool
	boots      int
	timid      bool // its agent does not get as far as Promote
	deaf       bool // to Demote, which says that it is done
	hung       bool
	unfit      string
	promotions int

	checkErr error // What every check returns, for a service that is alive.
	stalls   bool  // Promote waits for a backlog that is never applied.
	starts   int   // How often the service has been started.
}

func (w *world) after(d time.Duration, do func()) {
	at := w.now + d
	w.later = append(w.later, func() bool {
		if w.now >= at {
			do()
		}
		return w.now >= at
	})
}

// tell reaches this very agent, once it runs.
func (w *world) tell(m *machine, c *core.Core, do func()) {
	w.later = append(w.later, func() bool {
		if m.core == c && w.now >= m.frozen {
			do()
		}
		return m.core != c || w.now >= m.frozen
	})
}

func (w *world) oneIn(n int) bool { return w.rough && w.IntN(n) == 0 }

func (w *world) delay() time.Duration {
	if w.oneIn(12) {
		return time.Duration(w.Int64N(int64(ttl)))
	}
	return 0
}

func (w *world) start(m *machine) {
	session := func() string { return fmt.Sprint("session-", w.Uint64()) }
	m.spent, m.frozen = 0, 0
	m.core = core.New(w.now, core.Config{Lease: "db", Member: m.name, SelfFencing: api.SelfFencingSoftware, SelfFencingTimeout: 1, JobTimeout: time.Minute, BusyTimeout: 10 * ttl, NewSession: session, Previous: m.disk, Rebooted: m.rebooted})
	if m.rebooted {
		m.boots++
	}
	m.rebooted = false
}

func (w *world) step(m *machine) {
	if m.strike != 0 && (w.now >= m.strike || m.core == nil) {
		m.role, m.hung, m.strike = driver.RoleStopped, false, 0
	}
	c := m.core
	if c == nil || w.now < m.frozen {
		return
	}
	s := c.Next(w.now)
	if m.disk, m.cancelled = c.Record(), s.CancelJob; s.Exit {
		m.core = nil
	}
	if m.disk.Expiry > m.heard+ttl {
		w.Fatalf("%s: %s counts on its lease until %s, and was last heard at %s", w.now, m.name, m.disk.Expiry, m.heard)
	}
	if a := s.Arm; a != nil {
		err := errors.New("its time is over")
		if a.Term > m.spent && (a.FirstInTerm || m.strike != 0) {
			m.strike, err = a.Deadline, nil
		}
		w.tell(m, c, func() { c.HandleArmResult(w.now, a, err) })
	}
	if j := s.Job; j != nil && j.Kind == core.JobPromote && m.stalls {
		w.later = append(w.later, func() bool {
			if m.cancelled {
				c.HandleJobResult(w.now, core.JobResult{Err: driver.ErrNotPromoted})
			}
			return m.cancelled
		})
	} else if j != nil {
		// A look is as old as it can be, and an order takes effect as late.
		seen, d := w.status(m), min(w.delay(), max(j.DemoteTimeout, 0))
		w.after(d, func() {
			w.tell(m, c, func() {
				if j.Kind != core.JobStatus {
					seen = w.work(m, j)
				}
				c.HandleJobResult(w.now, seen)
			})
		})
	}
	if s.Call != nil {
		w.call(m, c, s.Call)
	}
}

func (w *world) call(m *machine, c *core.Core, call *core.Call) {
	waiting := true
	end := func(do func()) {
		if waiting {
			waiting = false
			w.tell(m, c, do)
		}
	}
	w.after(call.Timeout, func() { end(func() { c.HandleCallError(w.now, "") }) })
	call.Body.MachineID, call.Body.BootID = m.name, fmt.Sprint(m.boots)
	call.Body.Uptime = api.Duration(w.now)
	var body any = call.Body.LeaseRequest
	if call.Verb == "release" {
		body = call.Body
	}
	send := func() {
		req, res := httptest.NewRequest("POST", "/v1/leases/db/"+call.Verb, bytes.NewReader(must.Get(json.Marshal(body))(w.T))), httptest.NewRecorder()
		req.Header.Set("Content-Type", "application/json")
		req.RemoteAddr = m.address + ":4000"
		w.api.ServeHTTP(res, req)
		m.heard = w.now
		var a api.LeaseResponse
		var refusal api.Error
		_, _ = json.Unmarshal(res.Body.Bytes(), &a), json.Unmarshal(res.Body.Bytes(), &refusal)
		w.Logf("%s %s %s %+v: %s%s", w.now, m.name, call.Verb, call.Body, a.Reason, refusal.Message)
		switch {
		case res.Code != http.StatusOK && refusal.Rule == "":
			w.Fatalf("%s: %s", call.Verb, res.Body)
		case w.now < m.cut || w.oneIn(20):
		case res.Code != http.StatusOK:
			w.after(w.delay(), func() { end(func() { c.HandleCallError(w.now, refusal.Rule) }) })
		default:
			w.after(w.delay(), func() { end(func() { c.HandleResponse(w.now, a) }) })
		}
	}
	for i := range time.Duration(5) { // the client asks anew while nobody answers
		w.after(i*400*time.Millisecond, func() {
			if waiting && m.core == c && (i == 0 || w.now >= m.frozen) && w.now >= m.cut && !w.oneIn(20) {
				w.after(w.delay(), send)
			}
		})
	}
	if w.oneIn(20) { // the witness that was asked first
		w.after(time.Duration(w.Int64N(int64(ttl))), send)
	}
}

func (w *world) peer(m *machine) *machine {
	return w.machines[map[bool]int{true: 1}[m == w.machines[0]]]
}

// copies says whether a replica receives now.
func (w *world) copies(m *machine) bool {
	from := m.source
	return from != nil && from.role == driver.RolePrimary && m.role == driver.RoleReplica && !m.hung && !from.hung && w.now >= w.apart && from.rows.Covers(m.rows)
}

func (w *world) status(m *machine) core.JobResult {
	if m.checkErr != nil {
		return core.JobResult{Err: m.checkErr}
	}
	s := driver.Status{Role: m.role, IneligibleReason: m.unfit, Instance: fmt.Sprint(m.starts)}
	switch near := w.copies(w.peer(m)) && w.peer(m).rows.Covers(m.rows); {
	case m.hung || w.oneIn(40):
		return core.JobResult{Err: errors.New("no answer")}
	case m.role == driver.RoleStopped:
		return core.JobResult{Status: s}
	case w.copies(m):
		s.Source = m.source.address
	case m.role == driver.RolePrimary && w.sync:
		s.Sync = map[[2]bool]driver.SyncState{{true, true}: driver.InSync, {true, false}: driver.SyncStalled, {false, true}: driver.SyncRejoined, {false, false}: driver.SyncAlone}[[2]bool{m.waits, near}]
	}
	s.Position = maps.Clone(m.rows)
	return core.JobResult{Status: s}
}

func (w *world) work(m *machine, j *core.Job) core.JobResult {
	failed := core.JobResult{Err: errors.New("it has failed")}
	switch {
	case j.Kind == core.JobDemote && w.oneIn(15):
		return failed
	case j.Kind == core.JobDemote || j.Kind == core.JobDisarm:
		if m.strike, m.spent = 0, j.Term; j.Kind == core.JobDemote && (m.hung || j.DemoteTimeout <= 0) {
			m.role, m.hung = driver.RoleStopped, false
		} else if j.Kind == core.JobDemote && m.role == driver.RolePrimary && !m.deaf {
			m.role = driver.RoleReplica
		}
		return core.JobResult{}
	case m.hung || m.cancelled || m.role == driver.RoleStopped && j.Kind != core.JobStart:
		return failed
	case j.Kind == core.JobStart && m.role == driver.RoleStopped:
		m.startService()
	case j.Kind == core.JobPromote && m.timid:
		return core.JobResult{Err: failed.Err, DriverNotCalled: true}
	case j.Kind == core.JobPromote && w.now >= m.core.WritableUntil():
		return failed
	case j.Kind == core.JobPromote:
		m.role, m.epoch, m.source, m.waits = driver.RolePrimary, j.Holder.Epoch, nil, false
		m.promotions++
	case j.Kind == core.JobFollow:
		m.source = w.peer(m)
		for history, n := range m.rows {
			m.rows[history] = min(n, m.source.rows[history])
		}
	case j.Kind == core.JobSetAlone || j.Kind == core.JobClearAlone:
		m.waits = j.Kind == core.JobClearAlone
	}
	if w.oneIn(25) { // though it was done
		return failed
	}
	return core.JobResult{}
}

func (w *world) cluster() *cluster.Cluster { return w.State().Cluster("db") }

func (m *machine) startService() {
	m.role, m.source = driver.RoleReplica, nil
	m.starts++
}
