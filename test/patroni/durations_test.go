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

// outageTolerance is the largest accepted difference between the outage in the witnesses' history
// and the outage that a client saw.
const outageTolerance = 500 * time.Millisecond

// failure is a scenario in which clients lose their primary for a while.
type failure struct {
	name         string
	sample       bool   // The scenario also runs without -all-failures, as in CI.
	fastFailover string // The default is "on".
	kind         string // This is the expected kind of transition. The default is a failover.
	inject       func(t *testing.T, s *stack, old *Member)
}

var failures = []failure{
	{name: "power loss", inject: killHost},
	{name: "power loss, waiting for the lease", fastFailover: "off", inject: killHost},
	{name: "silent loss", inject: func(t *testing.T, s *stack, old *Member) {
		s.lab.Isolate(t, old.Host)
		killHost(t, s, old)
	}},
	{name: "cut off and running", inject: isolateHost},
	{name: "cut off and running, waiting for the lease", fastFailover: "off", inject: isolateHost},
	{
		name: "cut off from the witnesses and clients, not from its replicas",
		inject: func(t *testing.T, s *stack, old *Member) {
			s.lab.Partition(t, []*lab.Host{old.Host}, append(s.witnesses.Hosts(), s.client))
		},
	},
	{name: "frozen host", inject: func(t *testing.T, _ *stack, old *Member) { signalAll(t, old, syscall.SIGSTOP) }},
	{name: "slow BMC", inject: func(t *testing.T, s *stack, old *Member) {
		s.bmcs[old.Name].SetPowerDelay(t, 4*time.Second)
		killHost(t, s, old)
	}},
	{name: "unreachable BMC, confirmed by an operator", inject: func(t *testing.T, s *stack, old *Member) {
		s.lab.Isolate(t, s.bmcs[old.Name].Host)
		killHost(t, s, old)
		s.witnesses.WaitView(t, "the cluster to be held", func(v ClusterView) bool { return v.IsBlocked() })
		s.witnesses.Ctl(t, "fence", "confirm-off", old.Host.Name(), "--by", "alice", "--reason",
			"pulled both power cords")
	}},
	{
		name:   "PostgreSQL killed",
		sample: true,
		kind:   cluster.TransitionInterruption,
		inject: func(t *testing.T, s *stack, old *Member) {
			// Kill PostgreSQL right after a Patroni loop. Patroni restarts it in the next loop, and
			// the witnesses can miss a shorter outage (see docs/dev/fencing.md).
			old.waitForNextLoop(t)
			must.NoError(t, syscall.Kill(postmasterPID(t, old), syscall.SIGKILL))
		},
	},
	{
		name: "PostgreSQL restarted by patronictl",
		kind: cluster.TransitionInterruption,
		inject: func(t *testing.T, s *stack, old *Member) {
			s.cluster.Patronictl(t, "restart", scope, old.Name, "--force")
		},
	},
	{name: "Patroni killed, PostgreSQL runs on", inject: func(t *testing.T, _ *stack, old *Member) {
		for _, pid := range patroniPIDs(t, old) {
			must.NoError(t, syscall.Kill(pid, syscall.SIGKILL))
		}
	}},
	{
		name: "Patroni stopped in order",
		kind: cluster.TransitionHandover,
		inject: func(t *testing.T, _ *stack, old *Member) {
			for _, pid := range patroniPIDs(t, old) {
				must.NoError(t, syscall.Kill(pid, syscall.SIGTERM))
			}
		},
	},
	{name: "switchover", sample: true, kind: cluster.TransitionSwitchover, inject: switchOverWithWitnessctl},
	{name: "switchover by patronictl", kind: cluster.TransitionHandover, inject: switchOverWithPatronictl},
	{name: "power loss right after a switchover", inject: killHost},
	{
		name:   "power loss, and the leader of the witnesses dies",
		sample: true,
		inject: func(t *testing.T, s *stack, old *Member) {
			leader := s.witnesses.WaitLeader(t)
			killHost(t, s, old)
			leader.Host.KillAll(t)
		},
	},
	{name: "power loss, and another witness dies", inject: func(t *testing.T, s *stack, old *Member) {
		follower := s.witnesses.Others(s.witnesses.WaitLeader(t))[0]
		killHost(t, s, old)
		follower.Host.KillAll(t)
	}},
	{name: "power loss, and all witnesses are started again", inject: func(t *testing.T, s *stack, old *Member) {
		killHost(t, s, old)
		lab.Sleep(t, time.Second)
		s.witnesses.Kill()
		s.witnesses.Start(t, s.witnesses.Nodes...)
	}},
	{name: "power loss a minute after `patronictl list` on its host", inject: killHost},
	{name: "power loss of a host that one witness could not reach", inject: killHost},
}

// failurePreparations maps the name of a failure to the steps that precede it, while clients are
// writing. undo may be nil.
var failurePreparations = map[string]func(t *testing.T, s *stack) (undo func()){
	"power loss right after a switchover": func(t *testing.T, s *stack) func() {
		old := s.currentLeader(t)
		switchOverWithWitnessctl(t, s, old)
		s.witnesses.WaitView(t, "another holder", func(v ClusterView) bool {
			return v.Primary != "" && v.Primary != old.Name
		})
		s.cluster.WaitHealthy(t)
		return nil
	},
	"power loss a minute after `patronictl list` on its host": func(t *testing.T, s *stack) func() {
		old := s.currentLeader(t)
		for range 3 { // Each run of patronictl uses one of the witnesses.
			old.runPatronictl(t, old.Host, "list")
		}
		lab.Sleep(t, time.Minute)
		return nil
	},
	"power loss of a host that one witness could not reach": func(t *testing.T, s *stack) func() {
		w := s.witnesses.Nodes[0].Host
		s.lab.Cut(t, w, s.currentLeader(t).Host)
		lab.Sleep(t, 30*time.Second)
		return func() { s.lab.Heal(t, w) }
	},
}

func killHost(t *testing.T, _ *stack, old *Member) {
	t.Helper()
	old.Host.KillAll(t)
}

func isolateHost(t *testing.T, s *stack, old *Member) {
	t.Helper()
	s.lab.Isolate(t, old.Host)
}

func switchOverWithWitnessctl(t *testing.T, s *stack, old *Member) {
	t.Helper()
	s.switchTo(t, s.cluster.Replica(old).Name, "measurement")
}

func switchOverWithPatronictl(t *testing.T, s *stack, old *Member) {
	t.Helper()
	s.cluster.Patronictl(t, "switchover", scope, "--leader", old.Name, "--candidate", s.cluster.Replica(old).Name,
		"--force")
}

// waitForNextLoop returns right after the member's Patroni has completed its next loop as the
// leader.
func (m *Member) waitForNextLoop(t *testing.T) {
	t.Helper()
	countLoops := func() int { return strings.Count(m.patroni.Output(), "the leader with the lock") }
	before := countLoops()
	must.NoError(t, lab.PollEvery(t.Context(), waitTimeout, probeInterval, "a turn of "+m.Name,
		func(context.Context) error { return lab.ErrorUnless(countLoops() > before, before) }))
}

func signalAll(t *testing.T, m *Member, sig syscall.Signal) {
	t.Helper()
	pids := must.Get(m.Host.PIDs())(t)
	for _, pid := range pids {
		must.NoError(t, syscall.Kill(pid, sig))
	}
}

// postmasterPID returns the PID of the main process of the member's PostgreSQL.
func postmasterPID(t *testing.T, m *Member) int {
	t.Helper()
	first, _, _ := strings.Cut(lab.ReadFile(t, m.dir, "data", "postmaster.pid"), "\n")
	pid := must.Get(strconv.Atoi(first))(t)
	return pid
}

// patroniPIDs returns the PIDs of the member's Patroni, without those of PostgreSQL.
func patroniPIDs(t *testing.T, m *Member) []int {
	t.Helper()
	pids := must.Get(m.Host.PIDs())(t)
	return slices.DeleteFunc(pids, func(pid int) bool {
		line, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
		return err != nil || !strings.Contains(string(line), "/usr/bin/patroni\x00")
	})
}

// TestReportedOutageMatchesClient compares the outage in the witnesses' history with the outage
// that a continuously writing client saw. It compares times, so it does not run in parallel with
// other tests.
func TestReportedOutageMatchesClient(t *testing.T) {
	s := newWitnessStack(t, stackOptions{fastFailover: "on"})
	fast := "on"
	for _, f := range failures {
		if !f.sample && !*allFailures {
			continue
		}
		t.Run(f.name, func(t *testing.T) {
			f.fastFailover = cmp.Or(f.fastFailover, "on")
			if f.fastFailover != fast {
				s.witnesses.ApplyConfig(t, s.cluster, s.bmcs, Policy{FastFailover: f.fastFailover})
				fast = f.fastFailover
			}
			s.compareDurations(t, f)
		})
	}
}

// compareDurations injects one failure, checks the outage and the kind of the transition that the
// witnesses record, and restores the cluster.
func (s *stack) compareDurations(t *testing.T, f failure) {
	probes := s.startProbes(t)
	if prepare := failurePreparations[f.name]; prepare != nil {
		if undo := prepare(t, s); undo != nil {
			defer undo()
		}
	}
	old := s.currentLeader(t)
	before := s.waitForTransition(t, "the history", func(*api.Transition) bool { return true })
	var overview adminapi.ClusterOverview
	must.NoError(t, s.witnesses.Get(t.Context(), "/v1/clusters/"+scope+"/overview", &overview))
	meter := startDelayMeter()
	start := time.Now()
	f.inject(t, s, old)
	transition := s.waitOutage(t, before)
	probes.waitWrite(t, start.Add(minOutage), "writes again", func(a probe.Ack) bool {
		return a.Node != old.Host.IP() || transition.To == old.Name
	})
	lab.Sleep(t, 2*time.Second) // A witness that observed more of the outage may still report it.
	transition = s.waitOutage(t, before)
	slack := meter.stop()
	probes.stop()
	measured := probes.outageAt(start).Duration()
	reported, uncertainty := transition.Outage.Std(), transition.OutageUncertainty.Std()
	line := fmt.Sprintf("| %s | %.2f s | %.2f s, or up to %.2f less | %+.2f s |",
		f.name, measured.Seconds(), reported.Seconds(), uncertainty.Seconds(), (reported - measured).Seconds())
	t.Logf("%s\n%s took over; the forecast was: %s", line, transition.To, overview.Forecast.Summary)
	for _, p := range transition.Phases {
		t.Logf("%8.3f s (%.3f) %s: %s", p.Offset.Seconds(), p.Uncertainty.Seconds(), p.Name, p.Text)
	}
	if (reported - measured).Abs() > outageTolerance+slack {
		t.Errorf("the history reports %s, but a client measured %s (scheduling delay up to %s)",
			reported, measured, slack)
	}
	f.kind = cmp.Or(f.kind, cluster.TransitionFailover)
	if transition.Kind != f.kind {
		t.Errorf("the history calls it a %s, want a %s", transition.Kind, f.kind)
	}
	s.restoreHealth(t, old)
}

// minOutage is shorter than any outage in these tests.
const minOutage = 100 * time.Millisecond

// waitOutage waits for a transition that is newer than before, which may be nil, until both the
// start and the end of its outage are known.
func (s *stack) waitOutage(t *testing.T, before *api.Transition) *api.Transition {
	t.Helper()
	return s.waitForTransition(t, "a new run with a known outage", func(r *api.Transition) bool {
		if r == nil || before != nil && r.ID == before.ID {
			return false
		}
		return r.OutageObserved()
	})
}

// restoreHealth undoes the faults in the network, the BMCs and the witnesses, brings the former
// primary back, and waits until the cluster is healthy.
func (s *stack) restoreHealth(t *testing.T, old *Member) {
	t.Helper()
	s.lab.Heal(t, old.Host)
	s.lab.Heal(t, s.bmcs[old.Name].Host)
	s.bmcs[old.Name].SetPowerDelay(t, 0)
	for _, n := range s.witnesses.Nodes {
		if pids, err := n.Host.PIDs(); err == nil && len(pids) == 0 {
			s.witnesses.Start(t, n)
		}
	}
	view := s.getClusterView(t)
	for _, m := range view.Members {
		if m.Name == old.Name && m.Fenced {
			s.restoreMember(t, old)
			return
		}
	}
	if len(patroniPIDs(t, old)) == 0 {
		s.cluster.Start(t, old)
	}
	s.cluster.WaitHealthy(t)
	s.waitProtected(t)
}

// delayMeter measures the longest scheduling delay on this machine. Everything that the test
// compares runs on this machine, so the delay is added to the tolerance.
type delayMeter struct {
	end      chan struct{}
	maxDelay chan time.Duration
}

func startDelayMeter() delayMeter {
	meter := delayMeter{end: make(chan struct{}), maxDelay: make(chan time.Duration, 1)}
	go func() {
		longest, last := time.Duration(0), time.Now()
		for {
			select {
			case <-meter.end:
				meter.maxDelay <- longest
				return
			case <-time.After(probeInterval):
			}
			longest = max(longest, time.Since(last)-probeInterval)
			last = time.Now()
		}
	}()
	return meter
}

// stop ends the measurement and returns the longest delay.
func (l delayMeter) stop() time.Duration {
	close(l.end)
	return <-l.maxDelay
}
