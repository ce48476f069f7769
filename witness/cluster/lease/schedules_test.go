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

// server simulates a database with an agent that follows the rules in
// docs/guides/custom-services.md.
type server struct {
	id                string // The name in the form "cluster/member".
	host              string
	rows              api.Position // The data, as the number of rows that were written in each epoch.
	epoch             uint64       // The epoch that the server serves or has to release, or 0.
	givenUpEpoch      uint64       // The last epoch in which the server stopped serving.
	writes            bool         // The server is running as the primary.
	leaseEnd          entry.Time   // The time at which its lease expires.
	alone             bool         // The server does not wait for a replica.
	hung              bool         // The agent hangs, but the database keeps running.
	stalled           bool         // A promotion does not finish, because the server is applying its backlog.
	lastWritableEpoch uint64       // The last epoch in which the server accepted writes.
	report            lease.MemberReport
}

// clusterName returns "one" or "two".
func (srv *server) clusterName() string { return srv.id[:3] }

// schedule is one random sequence of faults in the clusters one and two, which share their hosts.
type schedule struct {
	*testEnv
	*rand.Rand
	spec    cluster.ClusterSpec
	sync    bool // Replication is synchronous.
	servers []*server
	// down has the fault of each host: "off", "cut" (cannot reach the witnesses), or "apart"
	// (cannot reach the other hosts).
	down    map[string]string
	renewed map[int64]entry.Time    // The last renewal of each live session.
	late    []lease.MemberUpdate    // The delayed updates that have not been applied yet.
	acked   map[string]api.Position // The acknowledged writes of each cluster.

	rollbacks int // The number of promotions that the witnesses canceled because they were overdue.
}

// TestSchedules runs two clusters through late and lost requests, partitions, hung agents, failing
// fence devices, stalled promotions and maintenance mode. There must never be two primaries, a
// synchronous primary must have every acknowledged write, and each cluster must have a primary
// after the repairs.
func TestSchedules(t *testing.T) {
	promotions, forecasts := uint64(0), map[string]int{}
	rollbacks := 0
	memlog.RunSeeds(t, *seed, *schedules, func(seed uint64) {
		s := &schedule{
			Rand:    rand.New(rand.NewPCG(seed, 1)),
			down:    map[string]string{},
			renewed: map[int64]entry.Time{},
			acked:   map[string]api.Position{"one": {}, "two": {}},
		}
		s.spec = leaseSpec("one", "abc"[:2+s.IntN(2)])
		s.sync = s.IntN(3) > 0
		s.spec.Fencing = []string{"", cluster.FencingSelf}[s.IntN(2)]
		s.spec.ColocationGroup = []string{"", "g"}[s.IntN(3)/2]
		s.spec.FenceLimit = 1000
		if s.spec.Fencing == cluster.FencingSelf || seed%2 == 0 {
			s.spec.AcceptedEvidence = nil // The default accepts the watchdog.
		}
		two := s.spec
		two.Name = "two"
		s.testEnv = newTestEnv(t, s.spec, two)
		s.RestartAfterEachEntry = false
		for _, m := range s.spec.Members {
			s.servers = append(s.servers, &server{id: "one/" + m.Name, host: m.Host, rows: api.Position{"0": 0}},
				&server{id: "two/" + m.Name, host: m.Host, rows: api.Position{"0": 0}})
		}
		for range 400 {
			s.injectFault()
			s.runStep(true)
		}
		for _, m := range s.servers {
			m.hung = false
			m.stalled = false
			s.setMaintenance(m, false)
		}
		rollbacks += s.rollbacks
		for range 100 {
			clear(s.down)
			s.runStep(false)
		}
		for _, name := range []string{"one", "two"} {
			c := s.State().Cluster(name)
			promotions += c.Epoch
			// A colocation group may stay down, because its newest data can be on two different
			// hosts.
			if s.State().CurrentPrimary(c) == "" && s.spec.ColocationGroup == "" {
				t.Errorf("seed %d ends with %s", seed, s.View().Health(name).Reason)
			}
		}
		forecasts[s.checkForecast(seed)]++
	})
	t.Log(forecasts)
	hasTooFewPromotions := promotions < 3*(*schedules)
	lacksAnOutcome := min(forecasts[forecast.Failover], forecasts[forecast.Down]) == 0
	if (hasTooFewPromotions || lacksAnOutcome) && *seed == 0 {
		t.Errorf("only %d grants", promotions)
	}
	t.Log(rollbacks, "rollbacks")
	if rollbacks == 0 && *seed == 0 {
		t.Error("no promotion was rolled back")
	}
}

// checkForecast computes the forecast, possibly while a standby is off. It then powers off the
// primary's host, checks that the result matches the forecast, and returns the predicted outcome.
func (s *schedule) checkForecast(seed uint64) (outcome string) {
	steps := func(n int) {
		for range n {
			s.runStep(false)
		}
	}
	if m := s.servers[s.IntN(len(s.servers))]; m.host != s.State().Cluster("one").PrimaryHost {
		s.down[m.host] = "off"
		steps(60) // The host may run the primary of the other cluster, so let that failover finish first.
	}
	f := forecast.Compute(s.View(), s.State().Cluster("one"), nil)
	if f.FailedMember != "" {
		s.down[f.FailedMember] = "off"
		steps(100)
		c := s.State().Cluster("one")
		isDown := c.LacksLivePrimary()
		hasGroupCaveat := strings.Contains(f.Summary, "must have the most up-to-date replica")
		isWrongOutcome := (f.Outcome == forecast.Down) != isDown && !hasGroupCaveat
		isWrongSuccessor := !isDown && !slices.Contains(f.Candidates, c.Primary)
		if isWrongOutcome || isWrongSuccessor {
			s.T.Errorf("seed %d: %s Then %s", seed, f.Summary, s.View().Health("one").Reason)
		}
	}
	return f.Outcome
}

// injectFault may apply a random fault, repair or operator request to a random server.
func (s *schedule) injectFault() {
	m := s.servers[s.IntN(len(s.servers))]
	switch n := s.IntN(120); {
	case n < 3 && s.down[m.host] == "":
		s.down[m.host] = []string{"off", "cut", "apart"}[n]
	case n < 4:
		m.hung = true
	case n < 5:
		s.Do(cluster.RequestCmd{
			Request: cluster.Request{
				Kind:    cluster.RequestSwitchover,
				Cluster: m.clusterName(),
				By:      "anna",
				Reason:  "x",
			},
		})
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

func (s *schedule) setMaintenance(srv *server, enabled bool) {
	s.MustApply(lease.SetMaintenance{Cluster: srv.clusterName(), Enabled: enabled, By: "anna", Reason: "upgrade"})
}

// runStep simulates one second: sessions expire, delayed updates arrive, the witnesses decide and
// fence, and each server calls the witnesses and writes. If hostile is true, some requests and
// responses are lost or delayed.
func (s *schedule) runStep(hostile bool) {
	s.advanceTime(time.Second)
	for _, id := range slices.Sorted(maps.Keys(s.renewed)) {
		if s.Now().Sub(s.renewed[id]) >= ttl {
			s.ExpireLease(s.T, id)
			delete(s.renewed, id)
		}
	}
	s.late = slices.DeleteFunc(s.late, func(m lease.MemberUpdate) bool {
		arrives := s.IntN(6) == 0
		if arrives {
			s.propose(m)
		}
		return arrives
	})
	if plan := witness.Decide(s.View()); plan != nil {
		s.MustApply(cluster.DecisionCmd{Decision: *plan})
	}
	for _, a := range s.State().PendingActions() {
		outcome := []cluster.Outcome{cluster.OutcomeConfirmed, cluster.OutcomeUnknown}[s.IntN(3)/2]
		if outcome == cluster.OutcomeConfirmed {
			s.down[a.Host] = "off"
		}
		s.MustApply(cluster.ActionResult{Action: a.ID, Outcome: outcome, EvidenceKind: host.EvidenceObservedOff})
	}
	for _, m := range s.servers {
		steppedDown := !m.hung && s.Now() >= m.leaseEnd
		watchdogFired := s.spec.AcceptsEvidence(host.EvidenceSelfFenced) && s.Now() >= m.leaseEnd.Add(4*time.Second)
		if s.down[m.host] == "off" || steppedDown || watchdogFired {
			m.writes = false
			m.givenUpEpoch = m.epoch
		}
	}
	for _, i := range s.Perm(len(s.servers)) {
		if m := s.servers[i]; s.down[m.host] != "off" && !m.hung {
			s.callWitnesses(m, hostile)
		}
		s.writeRow(s.servers[i])
	}
}

// propose applies an update. If the update starts a session, propose starts the session's timer, as
// the Raft leader does.
func (s *schedule) propose(m lease.MemberUpdate) {
	s.Do(m)
	if l, ok := s.State().KV.Lease(m.Session); ok && !l.Dead && s.renewed[m.Session] == 0 {
		s.renewed[m.Session] = s.Now()
	}
}

// reachableReplicas returns the servers that follow a primary, can be reached by it, and have not
// diverged from it.
func (s *schedule) reachableReplicas(primary *server) []*server {
	near := func(m *server) bool { return s.down[m.host] == "" || s.down[m.host] == "cut" }
	return slices.DeleteFunc(slices.Clone(s.servers), func(m *server) bool {
		isPeer := m != primary && m.clusterName() == primary.clusterName()
		isReachable := near(m) && near(primary)
		isFollowing := m.report.Follows == primary.epoch && primary.rows.Covers(m.rows)
		return !isPeer || !isReachable || !isFollowing
	})
}

// writeRow lets a primary write and replicate one row. It fails the test if the cluster has a
// second primary, if a colocation group is split, or if a synchronous primary lacks an acknowledged
// write.
func (s *schedule) writeRow(srv *server) {
	if !srv.writes {
		return
	}
	name := srv.clusterName()
	for _, other := range s.servers {
		if other == srv || !other.writes {
			continue
		}
		splitsGroup := s.spec.ColocationGroup != "" && other.host != srv.host
		if other.clusterName() == name || splitsGroup {
			s.T.Fatalf("%s and %s write", srv.id, other.id)
		}
	}
	if s.sync && !srv.rows.Covers(s.acked[name]) {
		s.T.Fatalf("%s writes with %s, and %s was acknowledged: %+v",
			srv.id, srv.rows, s.acked[name], lease.StateOf(s.State().Cluster(name)))
	}
	srv.rows[fmt.Sprint(srv.epoch)]++
	replicas := s.reachableReplicas(srv)
	if len(replicas) > 0 && (s.sync || s.IntN(2) == 0) {
		replicas[s.IntN(len(replicas))].rows = maps.Clone(srv.rows)
	}
	if srv.alone || len(replicas) > 0 {
		s.acked[name] = maps.Clone(srv.rows)
	}
}

// callWitnesses simulates one request of a server's agent, its handling by the HTTP API, and the
// agent's reaction. If hostile is true, the request may be lost or delayed, or the response may be
// lost.
func (s *schedule) callWitnesses(srv *server, hostile bool) {
	report := &srv.report
	report.Ready = true
	report.SelfFencing = api.SelfFencingWatchdog
	report.SelfFencingTimeout = 4
	report.Primary = srv.writes
	report.Position = maps.Clone(srv.rows)
	synced := slices.ContainsFunc(s.reachableReplicas(srv), func(o *server) bool { return o.rows.Covers(srv.rows) })
	if s.sync && srv.writes && synced != (report.Mode == api.ModeSync) {
		report.Seq++
		if synced {
			report.Mode = api.ModeSync
			srv.alone = false
		} else {
			report.Mode = api.ModeAlone
		}
	}
	call := s.newUpdate(srv.id, *report)
	call.Release = srv.epoch != 0 && srv.givenUpEpoch == srv.epoch
	call.Epoch = srv.epoch
	call.Acquire = !call.Release && !srv.writes
	call.Unused = call.Release && srv.lastWritableEpoch != srv.epoch
	fate := s.IntN(12)
	if s.down[srv.host] == "cut" || hostile && fate == 0 {
		return
	}
	c, left := s.State().Cluster(call.Lease), int64(0)
	if s.renewed[call.Session] != 0 {
		s.renewed[call.Session] = s.Now()
		left = 10
	}
	if err := call.CheckSession(c); err != nil && !call.Release {
		srv.writes = false
		srv.givenUpEpoch = srv.epoch
		if srv.epoch == 0 && err.Rule == api.RuleLeaseEnded {
			call.Release = true
			call.Leave = true
			call.Report.Primary = false
			s.propose(call)
			s.sessionNumbers[srv.id]++
		}
		return
	}
	if need := call.Urgency(&s.State().Registry, c, s.Now()); need == lease.UrgencyBatched {
		later := call
		later.Acquire = false // The API does the same. Otherwise the position of a standby would be ignored.
		s.MustApply(lease.PositionBatch{Items: []lease.MemberUpdate{later}})
	} else if need == lease.UrgencyImmediate && hostile && fate < 3 {
		s.late = append(s.late, call)
		return
	} else if need == lease.UrgencyImmediate {
		s.propose(call)
	}
	if !hostile || fate != 3 {
		s.followResponse(srv, &call, call.Response(&s.State().Registry, s.State().Cluster(call.Lease), s.Now(), left))
	}
}

// followResponse updates a server as its agent would after the response to a request.
func (s *schedule) followResponse(srv *server, call *lease.MemberUpdate, response api.LeaseResponse) {
	report := &srv.report
	report.Follows = 0
	if response.Holder == "" {
		report.After = response.Epoch
	}
	switch {
	case call.Release:
		srv.epoch = 0
		report.Mode = ""
		report.Seq++
	case response.Action == api.LeaseActionRelease:
		if response.RollBack {
			s.rollbacks++
		}
		srv.writes = false
		srv.epoch = response.Epoch
		srv.givenUpEpoch = response.Epoch
	case response.HoldsLease && !srv.writes && srv.stalled:
		srv.epoch = response.Epoch
		srv.leaseEnd = s.Now().Add(ttl)
	case response.HoldsLease && !srv.writes:
		srv.lastWritableEpoch = response.Epoch
		srv.writes = true
		srv.epoch = response.Epoch
		srv.leaseEnd = s.Now().Add(ttl)
		srv.alone = true
		if s.sync {
			report.Mode = api.ModeAlone
			report.Seq++
		}
	case response.HoldsLease:
		srv.leaseEnd = s.Now().Add(ttl)
		isAloneConfirmed := report.Mode == api.ModeAlone && response.Mode == api.ModeAlone
		srv.alone = srv.alone || isAloneConfirmed
	case response.Action == api.LeaseActionFollow && s.down[srv.host] == "":
		holder := s.servers[slices.IndexFunc(s.servers, func(o *server) bool {
			return o.id == response.Lease+"/"+response.Holder
		})]
		report.Follows = response.Epoch
		if !holder.rows.Covers(srv.rows) { // The server has diverged, and is rebuilt.
			srv.rows = api.Position{"0": 0}
		}
	}
}
