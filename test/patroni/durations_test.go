//go:build integration

package patroni

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/probe"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
)

var allFailures = flag.Bool("all-failures", false, "measure every kind of failure, which takes half an hour")

// closeEnough is by how much the history may differ from what a client saw.
const closeEnough = 500 * time.Millisecond

// failure is a way in which clients lose their primary for a while.
type failure struct {
	name   string
	sample bool   // run it in CI
	fast   string // default on
	kind   string // of the run; default failover
	bring  func(t *testing.T, s *stack, old *Member)
}

var failures = []failure{
	{name: "power loss", bring: powerOff},
	{name: "power loss, waiting for the lease", fast: "off", bring: powerOff},
	{name: "silent loss", bring: func(t *testing.T, s *stack, old *Member) {
		s.lab.Isolate(t, old.Host)
		powerOff(t, s, old)
	}},
	{name: "cut off and running", bring: cutOff},
	{name: "cut off and running, waiting for the lease", fast: "off", bring: cutOff},
	{name: "cut off from the witnesses and clients, not from its replicas", bring: func(t *testing.T, s *stack, old *Member) {
		s.lab.Partition(t, []*lab.Host{old.Host}, append(s.witnesses.Hosts(), s.client))
	}},
	{name: "frozen host", bring: func(t *testing.T, _ *stack, old *Member) { signalAll(t, old, syscall.SIGSTOP) }},
	{name: "slow BMC", bring: func(t *testing.T, s *stack, old *Member) {
		s.bmcs[old.Name].SetPowerDelay(t, 4*time.Second)
		powerOff(t, s, old)
	}},
	{name: "unreachable BMC, confirmed by a person", bring: func(t *testing.T, s *stack, old *Member) {
		s.lab.Isolate(t, s.bmcs[old.Name].Host)
		powerOff(t, s, old)
		s.witnesses.WaitView(t, "the cluster to be held", func(v ClusterView) bool { return v.IsBlocked() })
		s.witnesses.Ctl(t, "fence", "confirm-off", old.Host.Name(), "--by", "alice", "--reason", "pulled both power cords")
	}},
	{name: "PostgreSQL killed", sample: true, kind: cluster.TransitionInterruption, bring: func(t *testing.T, s *stack, old *Member) {
		// Right after a turn of Patroni, which starts it again at the next: a shorter outage can be missed (docs/dev/fencing.md).
		old.waitTurn(t)
		must.NoError(t, syscall.Kill(postmaster(t, old), syscall.SIGKILL))
	}},
	{name: "PostgreSQL restarted by patronictl", kind: cluster.TransitionInterruption, bring: func(t *testing.T, s *stack, old *Member) {
		s.cluster.Patronictl(t, "restart", scope, old.Name, "--force")
	}},
	{name: "Patroni killed, PostgreSQL runs on", bring: func(t *testing.T, _ *stack, old *Member) {
		for _, pid := range patroniOf(t, old) {
			must.NoError(t, syscall.Kill(pid, syscall.SIGKILL))
		}
	}},
	{name: "Patroni stopped in order", kind: cluster.TransitionHandover, bring: func(t *testing.T, _ *stack, old *Member) {
		for _, pid := range patroniOf(t, old) {
			must.NoError(t, syscall.Kill(pid, syscall.SIGTERM))
		}
	}},
	{name: "switchover", sample: true, kind: cluster.TransitionSwitchover, bring: moveAway},
	{name: "switchover by patronictl", kind: cluster.TransitionHandover, bring: moveByPatronictl},
	{name: "power loss right after a switchover", bring: powerOff},
	{name: "power loss, and the leader of the witnesses dies", sample: true, bring: func(t *testing.T, s *stack, old *Member) {
		leader := s.witnesses.WaitLeader(t)
		powerOff(t, s, old)
		leader.Host.KillAll(t)
	}},
	{name: "power loss, and another witness dies", bring: func(t *testing.T, s *stack, old *Member) {
		follower := s.witnesses.Others(s.witnesses.WaitLeader(t))[0]
		powerOff(t, s, old)
		follower.Host.KillAll(t)
	}},
	{name: "power loss, and all witnesses are started again", bring: func(t *testing.T, s *stack, old *Member) {
		powerOff(t, s, old)
		lab.Sleep(t, time.Second)
		s.witnesses.Kill()
		s.witnesses.Start(t, s.witnesses.Nodes...)
	}},
	{name: "power loss a minute after `patronictl list` on its host", bring: powerOff},
	{name: "power loss of a host that one witness could not reach", bring: powerOff},
}

// prepared is what comes before a failure, while clients write.
var prepared = map[string]func(t *testing.T, s *stack) (undo func()){
	"power loss right after a switchover": func(t *testing.T, s *stack) func() {
		old := s.leader(t)
		moveAway(t, s, old)
		s.witnesses.WaitView(t, "another holder", func(v ClusterView) bool { return v.Primary != "" && v.Primary != old.Name })
		s.cluster.WaitHealthy(t)
		return nil
	},
	"power loss a minute after `patronictl list` on its host": func(t *testing.T, s *stack) func() {
		old := s.leader(t)
		for range 3 { // it takes one of the witnesses each time
			old.patronictl(t, old.Host, "list")
		}
		lab.Sleep(t, time.Minute)
		return nil
	},
	"power loss of a host that one witness could not reach": func(t *testing.T, s *stack) func() {
		w := s.witnesses.Nodes[0].Host
		s.lab.Cut(t, w, s.leader(t).Host)
		lab.Sleep(t, 30*time.Second)
		return func() { s.lab.Heal(t, w) }
	},
}

func powerOff(t *testing.T, _ *stack, old *Member) {
	t.Helper()
	old.Host.KillAll(t)
}

func cutOff(t *testing.T, s *stack, old *Member) {
	t.Helper()
	s.lab.Isolate(t, old.Host)
}

func moveAway(t *testing.T, s *stack, old *Member) {
	t.Helper()
	s.switchTo(t, s.cluster.Replica(old).Name, "measurement")
}

func moveByPatronictl(t *testing.T, s *stack, old *Member) {
	t.Helper()
	s.cluster.Patronictl(t, "switchover", scope, "--leader", old.Name, "--candidate", s.cluster.Replica(old).Name, "--force")
}

// waitTurn returns right after the next turn of a leader's Patroni.
func (m *Member) waitTurn(t *testing.T) {
	t.Helper()
	turns := func() int { return strings.Count(m.patroni.Output(), "the leader with the lock") }
	before := turns()
	must.NoError(t, lab.PollEvery(t.Context(), bound, interval, "a turn of "+m.Name, func(context.Context) error { return lab.ErrorUnless(turns() > before, before) }))
}

func signalAll(t *testing.T, m *Member, sig syscall.Signal) {
	t.Helper()
	pids := must.Get(m.Host.PIDs())(t)
	for _, pid := range pids {
		must.NoError(t, syscall.Kill(pid, sig))
	}
}

// postmaster is the first process of the member's PostgreSQL.
func postmaster(t *testing.T, m *Member) int {
	t.Helper()
	first, _, _ := strings.Cut(lab.ReadFile(t, m.dir, "data", "postmaster.pid"), "\n")
	pid := must.Get(strconv.Atoi(first))(t)
	return pid
}

// patroniOf are the processes of the member's Patroni, without its PostgreSQL.
func patroniOf(t *testing.T, m *Member) []int {
	t.Helper()
	pids := must.Get(m.Host.PIDs())(t)
	return slices.DeleteFunc(pids, func(pid int) bool {
		line, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
		return err != nil || !strings.Contains(string(line), "/usr/bin/patroni\x00")
	})
}

// TestDurationsAreTrue compares what the history says of an outage with what a
// client saw that wrote all the time. It compares times, so no other case of this suite runs beside it.
func TestDurationsAreTrue(t *testing.T) {
	s := witnessStack(t, variant{fast: "on"})
	fast := "on"
	for _, f := range failures {
		if !f.sample && !*allFailures {
			continue
		}
		t.Run(f.name, func(t *testing.T) {
			if f.fast = cmp.Or(f.fast, "on"); f.fast != fast {
				s.witnesses.ApplyConfig(t, s.cluster, s.bmcs, Policy{FastFailover: f.fast})
				fast = f.fast
			}
			s.compareDurations(t, f)
		})
	}
}

func (s *stack) compareDurations(t *testing.T, f failure) {
	o := s.observe(t)
	if prepare := prepared[f.name]; prepare != nil {
		if undo := prepare(t, s); undo != nil {
			defer undo()
		}
	}
	old := s.leader(t)
	before := s.waitRun(t, "the history", func(*api.Transition) bool { return true })
	var overview adminapi.ClusterOverview
	must.NoError(t, s.witnesses.Get(t.Context(), "/v1/clusters/"+scope+"/overview", &overview))
	late := newLateness()
	start := time.Now()
	f.bring(t, s, old)
	run := s.waitOutage(t, before)
	o.waitWrite(t, start.Add(shortest), "writes again", func(a probe.Ack) bool { return a.Node != old.Host.IP() || run.To == old.Name })
	lab.Sleep(t, 2*time.Second) // a witness that saw more may say so now
	run = s.waitOutage(t, before)
	slack := late.stop()
	o.stop()
	measured := o.outageAt(start).Duration()
	shown, within := run.Outage.Std(), run.OutageUncertainty.Std()
	line := fmt.Sprintf("| %s | %.2f s | %.2f s, or up to %.2f less | %+.2f s |", f.name, measured.Seconds(), shown.Seconds(), within.Seconds(), (shown - measured).Seconds())
	t.Logf("%s\n%s took over; the forecast was: %s", line, run.To, overview.Forecast.Summary)
	for _, p := range run.Phases {
		t.Logf("%8.3f s (%.3f) %s: %s", p.Offset.Seconds(), p.Uncertainty.Seconds(), p.Name, p.Text)
	}
	if (shown - measured).Abs() > closeEnough+slack {
		t.Errorf("the history says %s, a client saw %s; this machine was late by up to %s", shown, measured, slack)
	}
	if f.kind = cmp.Or(f.kind, cluster.TransitionFailover); run.Kind != f.kind {
		t.Errorf("the history calls it a %s, want a %s", run.Kind, f.kind)
	}
	s.makeWhole(t, old)
}

// shortest is less than any outage here takes.
const shortest = 100 * time.Millisecond

// waitOutage waits for a run after the one before, until both ends of its outage are known.
func (s *stack) waitOutage(t *testing.T, before *api.Transition) *api.Transition {
	t.Helper()
	return s.waitRun(t, "a new run with a known outage", func(r *api.Transition) bool {
		if r == nil || before != nil && r.ID == before.ID {
			return false
		}
		known := r.OutageObserved()
		return known
	})
}

// makeWhole ends what was done to the network, the BMCs and the witnesses, and gets
// the lost member back.
func (s *stack) makeWhole(t *testing.T, old *Member) {
	t.Helper()
	s.lab.Heal(t, old.Host)
	s.lab.Heal(t, s.bmcs[old.Name].Host)
	s.bmcs[old.Name].SetPowerDelay(t, 0)
	for _, n := range s.witnesses.Nodes {
		if pids, err := n.Host.PIDs(); err == nil && len(pids) == 0 {
			s.witnesses.Start(t, n)
		}
	}
	view := s.view(t)
	for _, m := range view.Members {
		if m.Name == old.Name && m.Fenced {
			s.revive(t, old)
			return
		}
	}
	if len(patroniOf(t, old)) == 0 {
		s.cluster.Start(t, old)
	}
	s.cluster.WaitHealthy(t)
	s.waitProtected(t)
}

// lateness measures by how much this machine is late with what it has to do: all
// that is compared here runs on it.
type lateness struct {
	end  chan struct{}
	most chan time.Duration
}

func newLateness() lateness {
	l := lateness{end: make(chan struct{}), most: make(chan time.Duration, 1)}
	go func() {
		most, last := time.Duration(0), time.Now()
		for {
			select {
			case <-l.end:
				l.most <- most
				return
			case <-time.After(interval):
			}
			most, last = max(most, time.Since(last)-interval), time.Now()
		}
	}()
	return l
}

func (l lateness) stop() time.Duration {
	close(l.end)
	return <-l.most
}
