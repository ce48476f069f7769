package lease_test

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/forecast"
	"github.com/quorate/quorate/witness/cluster/lease"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
)

var (
	seed      = flag.Uint64("seed", 0, "the one schedule to play")
	schedules = flag.Uint64("schedules", 60, "how many to play")
)

// server is a database with an agent that keeps the rules of docs/guides/custom-services.md. Its position is its data: rows of each epoch.
type server struct {
	who, host    string
	rows         api.Position
	epoch, spent uint64     // that it serves or has to release; the last one that it has given up
	writes       bool       // it is the primary
	until        entry.Time // of its lease
	alone        bool       // it does not wait for a replica
	hung         bool       // the agent, not the database
	stalled      bool       // A promotion does not finish, because the server is applying its backlog.
	opened       uint64     // The last epoch in which it accepted writes.
	report       lease.MemberReport
}

type schedule struct {
	*world
	*rand.Rand
	spec    cluster.ClusterSpec
	sync    bool
	servers []*server
	down    map[string]string // by host: off, cut (from the witnesses), apart (from the other hosts)
	renewed map[int64]entry.Time
	late    []lease.MemberUpdate    // entries on their way
	acked   map[string]api.Position // by lease

	rollbacks int // Promotions that the witnesses cancelled because they were overdue.
}

// TestSchedules runs two clusters through late and lost requests, partitions, hung agents, failing fence
// devices, stalled promotions and maintenance mode. There must never be two primaries, a synchronous
// primary must have every acknowledged write, and each cluster must have a primary after the repairs.
func TestSchedules(t *testing.T) {
	moves, forecasts := uint64(0), map[string]int{}
	rollbacks := 0
	memlog.RunSeeds(t, *seed, *schedules, func(seed uint64) {
		s := &schedule{Rand: rand.New(rand.NewPCG(seed, 1)), down: map[string]string{}, renewed: map[int64]entry.Time{}, acked: map[string]api.Position{"one": {}, "two": {}}}
		s.spec, s.sync = spec("one", "abc"[:2+s.IntN(2)]), s.IntN(3) > 0
		s.spec.Fencing, s.spec.ColocationGroup = []string{"", cluster.FencingSelf}[s.IntN(2)], []string{"", "g"}[s.IntN(3)/2]
		s.spec.FenceLimit = 1000
		if s.spec.Fencing == cluster.FencingSelf || seed%2 == 0 {
			s.spec.AcceptedEvidence = nil // the default, which accepts the watchdog
		}
		two := s.spec
		two.Name = "two"
		s.world = open(t, s.spec, two)
		s.RestartAfterEachEntry = false
		for _, m := range s.spec.Members {
			s.servers = append(s.servers, &server{who: "one/" + m.Name, host: m.Host, rows: api.Position{"0": 0}}, &server{who: "two/" + m.Name, host: m.Host, rows: api.Position{"0": 0}})
		}
		for range 400 {
			s.fault()
			s.step(true)
		}
		for _, m := range s.servers {
			m.hung, m.stalled = false, false
			s.setMaintenance(m, false)
		}
		rollbacks += s.rollbacks
		for range 100 {
			clear(s.down)
			s.step(false)
		}
		for _, name := range []string{"one", "two"} {
			c := s.State().Cluster(name)
			if moves += c.Epoch; s.State().CurrentPrimary(c) == "" && s.spec.ColocationGroup == "" { // the newest data of a group may be in two places
				t.Errorf("seed %d ends with %s", seed, s.View().Health(name).Reason)
			}
		}
		forecasts[s.failsAsForecast(seed)]++
	})
	if t.Log(forecasts); (moves < 3**schedules || min(forecasts[forecast.Failover], forecasts[forecast.Down]) == 0) && *seed == 0 {
		t.Errorf("only %d grants", moves)
	}
	if t.Log(rollbacks, "rollbacks"); rollbacks == 0 && *seed == 0 {
		t.Error("no promotion was rolled back")
	}
}

// failsAsForecast takes the forecast, perhaps while a standby is off, lets the host of the holder fail, and looks who takes over.
func (s *schedule) failsAsForecast(seed uint64) (outcome string) {
	steps := func(n int) {
		for range n {
			s.step(false)
		}
	}
	if m := s.servers[s.IntN(len(s.servers))]; m.host != s.State().Cluster("one").PrimaryHost {
		s.down[m.host] = "off"
		steps(60) // it may hold the other lease: one failure at a time
	}
	f := forecast.Compute(s.View(), s.State().Cluster("one"), nil)
	if f.FailedMember != "" {
		s.down[f.FailedMember] = "off"
		steps(100)
		c := s.State().Cluster("one")
		if (f.Outcome == forecast.Down) != c.LacksLivePrimary() && !strings.Contains(f.Summary, "one host that has the newest data") || !c.LacksLivePrimary() && !slices.Contains(f.Candidates, c.Primary) {
			s.T.Errorf("seed %d: %s Then %s", seed, f.Summary, s.View().Health("one").Reason)
		}
	}
	return f.Outcome
}

func (s *schedule) fault() {
	m := s.servers[s.IntN(len(s.servers))]
	switch n := s.IntN(120); {
	case n < 3 && s.down[m.host] == "":
		s.down[m.host] = []string{"off", "cut", "apart"}[n]
	case n < 4:
		m.hung = true
	case n < 5:
		s.Do(cluster.RequestCmd{Request: cluster.Request{Kind: cluster.RequestSwitchover, Cluster: m.who[:3], By: "anna", Reason: "x"}})
	case n < 6:
		s.Restart()
	case n < 14:
		delete(s.down, m.host)
	case n < 24:
		m.hung = false
	case n < 27:
		m.stalled = s.IntN(2) == 0
	case n < 28:
		s.setMaintenance(m, s.IntN(4) == 0)
	}
}

func (s *schedule) setMaintenance(m *server, enabled bool) {
	s.Must(lease.SetMaintenance{Cluster: m.who[:3], Enabled: enabled, By: "anna", Reason: "upgrade"})
}

func (s *schedule) step(hostile bool) {
	s.wait(time.Second)
	for _, id := range slices.Sorted(maps.Keys(s.renewed)) {
		if s.Now().Sub(s.renewed[id]) >= ttl {
			s.ExpireLease(s.T, id)
			delete(s.renewed, id)
		}
	}
	s.late = slices.DeleteFunc(s.late, func(m lease.MemberUpdate) bool { return s.IntN(6) == 0 && s.propose(m) })
	if plan := witness.Decide(s.View()); plan != nil {
		s.Must(cluster.DecisionCmd{Decision: *plan})
	}
	for _, a := range s.State().PendingActions() {
		outcome := []cluster.Outcome{cluster.OutcomeConfirmed, cluster.OutcomeUnknown}[s.IntN(3)/2]
		if outcome == cluster.OutcomeConfirmed {
			s.down[a.Host] = "off"
		}
		s.Must(cluster.ActionResult{Action: a.ID, Outcome: outcome, EvidenceKind: host.EvidenceObservedOff})
	}
	for _, m := range s.servers {
		steppedDown := !m.hung && s.Now() >= m.until
		watchdogFired := s.spec.AcceptsEvidence(host.EvidenceSelfFenced) && s.Now() >= m.until.Add(4*time.Second)
		if s.down[m.host] == "off" || steppedDown || watchdogFired {
			m.writes, m.spent = false, m.epoch
		}
	}
	for _, i := range s.Perm(len(s.servers)) {
		if m := s.servers[i]; s.down[m.host] != "off" && !m.hung {
			s.call(m, hostile)
		}
		s.write(s.servers[i])
	}
}

// propose also begins the time of a new session, as the leader does.
func (s *schedule) propose(m lease.MemberUpdate) bool {
	s.Do(m)
	if l, ok := s.State().KV.Lease(m.Session); ok && !l.Dead && s.renewed[m.Session] == 0 {
		s.renewed[m.Session] = s.Now()
	}
	return true
}

// replicas are those that a primary reaches, and that have nothing of their own.
func (s *schedule) replicas(of *server) []*server {
	near := func(m *server) bool { return s.down[m.host] == "" || s.down[m.host] == "cut" }
	return slices.DeleteFunc(slices.Clone(s.servers), func(m *server) bool {
		return m == of || m.who[:3] != of.who[:3] || !near(m) || !near(of) || m.report.Follows != of.epoch || !of.rows.Covers(m.rows)
	})
}

func (s *schedule) write(m *server) {
	if !m.writes {
		return
	}
	for _, o := range s.servers {
		if o != m && o.writes && (o.who[:3] == m.who[:3] || s.spec.ColocationGroup != "" && o.host != m.host) {
			s.T.Fatalf("%s and %s write", m.who, o.who)
		}
	}
	if s.sync && !m.rows.Covers(s.acked[m.who[:3]]) {
		s.T.Fatalf("%s writes with %s, and %s was acknowledged: %+v", m.who, m.rows, s.acked[m.who[:3]], lease.StateOf(s.State().Cluster(m.who[:3])))
	}
	m.rows[fmt.Sprint(m.epoch)]++
	replicas := s.replicas(m)
	if len(replicas) > 0 && (s.sync || s.IntN(2) == 0) {
		replicas[s.IntN(len(replicas))].rows = maps.Clone(m.rows)
	}
	if m.alone || len(replicas) > 0 {
		s.acked[m.who[:3]] = maps.Clone(m.rows)
	}
}

func (s *schedule) call(m *server, hostile bool) {
	r := &m.report
	r.Ready, r.SelfFencing, r.SelfFencingTimeout, r.Primary, r.Position = true, api.SelfFencingWatchdog, 4, m.writes, maps.Clone(m.rows)
	if synced := slices.ContainsFunc(s.replicas(m), func(o *server) bool { return o.rows.Covers(m.rows) }); s.sync && m.writes && synced != (r.Mode == api.ModeSync) {
		r.Mode, r.Seq, m.alone = map[bool]api.ReplicationMode{true: api.ModeSync, false: api.ModeAlone}[synced], r.Seq+1, m.alone && !synced
	}
	call := s.said(m.who, *r)
	call.Release, call.Epoch = m.epoch != 0 && m.spent == m.epoch, m.epoch
	call.Acquire = !call.Release && !m.writes
	call.Unused = call.Release && m.opened != m.epoch
	fate := s.IntN(12)
	if s.down[m.host] == "cut" || hostile && fate == 0 {
		return
	}
	c, left := s.State().Cluster(call.Lease), int64(0)
	if s.renewed[call.Session] != 0 {
		s.renewed[call.Session], left = s.Now(), 10
	}
	if err := call.CheckSession(c); err != nil && !call.Release {
		if m.writes, m.spent = false, m.epoch; m.epoch == 0 && err.Rule == api.RuleLeaseEnded {
			call.Release, call.Leave, call.Report.Primary = true, true, false
			s.propose(call)
			s.lives[m.who]++
		}
		return
	}
	if need := call.Urgency(&s.State().Registry, c, s.Now()); need == lease.UrgencyBatched {
		later := call
		later.Acquire = false // as the API does, or the position of a standby would be ignored
		s.Must(lease.PositionBatch{Items: []lease.MemberUpdate{later}})
	} else if need == lease.UrgencyImmediate && hostile && fate < 3 {
		s.late = append(s.late, call)
		return
	} else if need == lease.UrgencyImmediate {
		s.propose(call)
	}
	if !hostile || fate != 3 {
		s.obey(m, &call, call.Response(&s.State().Registry, s.State().Cluster(call.Lease), s.Now(), left))
	}
}

func (s *schedule) obey(m *server, call *lease.MemberUpdate, a api.LeaseResponse) {
	r := &m.report
	if r.Follows = 0; a.Holder == "" {
		r.After = a.Epoch
	}
	switch {
	case call.Release:
		m.epoch, r.Mode, r.Seq = 0, "", r.Seq+1
	case a.Action == api.LeaseActionRelease:
		if a.RollBack {
			s.rollbacks++
		}
		m.writes, m.epoch, m.spent = false, a.Epoch, a.Epoch
	case a.HoldsLease && !m.writes && m.stalled:
		m.epoch, m.until = a.Epoch, s.Now().Add(ttl)
	case a.HoldsLease && !m.writes:
		m.opened = a.Epoch
		m.writes, m.epoch, m.until, m.alone = true, a.Epoch, s.Now().Add(ttl), true
		if s.sync {
			r.Mode, r.Seq = api.ModeAlone, r.Seq+1
		}
	case a.HoldsLease:
		m.until, m.alone = s.Now().Add(ttl), m.alone || r.Mode == api.ModeAlone && a.Mode == api.ModeAlone
	case a.Action == api.LeaseActionFollow && s.down[m.host] == "":
		holder := s.servers[slices.IndexFunc(s.servers, func(o *server) bool { return o.who == a.Lease+"/"+a.Holder })]
		if r.Follows = a.Epoch; !holder.rows.Covers(m.rows) { // it is made anew
			m.rows = api.Position{"0": 0}
		}
	}
}
