//go:build integration

package patroni

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"quorate/test/lab"
	"quorate/test/probe"
	"quorate/witness"
)

// With QUORATE_DURATIONS=all every kind of failure is run, which takes half an
// hour; otherwise a sample is. Names, separated by semicolons, run those.
const durationsVariable = "QUORATE_DURATIONS"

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
		must(t, s.lab.Isolate(t.Context(), old.Host))
		powerOff(t, s, old)
	}},
	{name: "cut off and running", bring: cutOff},
	{name: "cut off and running, waiting for the lease", fast: "off", bring: cutOff},
	{name: "cut off from the witnesses and clients, not from its replicas", bring: func(t *testing.T, s *stack, old *Member) {
		var rest []*lab.Host
		for _, n := range s.witnesses.Nodes {
			rest = append(rest, n.Host)
		}
		must(t, s.lab.Split(t.Context(), []*lab.Host{old.Host}, append(rest, s.client)))
	}},
	{name: "frozen host", bring: func(t *testing.T, _ *stack, old *Member) { signalAll(t, old, syscall.SIGSTOP) }},
	{name: "slow BMC", bring: func(t *testing.T, s *stack, old *Member) {
		must(t, s.bmcs[old.Name].post(t.Context(), "/control/fault", map[string]any{"faults": []string{}, "delay": "4s"}))
		powerOff(t, s, old)
	}},
	{name: "unreachable BMC, confirmed by a person", bring: func(t *testing.T, s *stack, old *Member) {
		must(t, s.lab.Isolate(t.Context(), s.bmcs[old.Name].Host))
		powerOff(t, s, old)
		s.waitView(t, "the cluster to be held", func(v ClusterView) bool { return v.State == "held" })
		_, err := s.witnesses.Ctl(t.Context(), "fence", "confirm-off", old.Host.Name(), "--by", "alice", "--reason", "pulled both power cords")
		must(t, err)
	}},
	{name: "PostgreSQL killed", sample: true, kind: witness.RunInterruption, bring: func(t *testing.T, s *stack, old *Member) {
		// Right after a turn of Patroni, which starts it again at the next: a shorter outage can be missed (docs/durations.md).
		turns := func() int {
			log, err := os.ReadFile(s.lab.LogDir() + "/" + old.Host.Name() + "-patroni.log")
			must(t, err)
			return strings.Count(string(log), "the leader with the lock")
		}
		for before, end := turns(), time.Now().Add(bound); turns() == before && time.Now().Before(end); {
			time.Sleep(20 * time.Millisecond)
		}
		must(t, syscall.Kill(postmaster(t, old), syscall.SIGKILL))
	}},
	{name: "PostgreSQL restarted by patronictl", kind: witness.RunInterruption, bring: func(t *testing.T, s *stack, old *Member) {
		_, err := s.cluster.Patronictl(t.Context(), "restart", scope, old.Name, "--force")
		must(t, err)
	}},
	{name: "Patroni killed, PostgreSQL runs on", bring: func(t *testing.T, _ *stack, old *Member) {
		for _, pid := range patroniOf(t, old) {
			must(t, syscall.Kill(pid, syscall.SIGKILL))
		}
	}},
	{name: "Patroni stopped in order", kind: witness.RunHandover, bring: func(t *testing.T, _ *stack, old *Member) {
		for _, pid := range patroniOf(t, old) {
			must(t, syscall.Kill(pid, syscall.SIGTERM))
		}
	}},
	{name: "switchover", sample: true, kind: witness.RunSwitchover, bring: moveAway},
	{name: "switchover by patronictl", kind: witness.RunHandover, bring: func(t *testing.T, s *stack, old *Member) {
		_, err := s.cluster.Patronictl(t.Context(), "switchover", scope, "--leader", old.Name, "--candidate", s.cluster.Replica(old).Name, "--force")
		must(t, err)
	}},
	{name: "power loss right after a switchover", bring: func(t *testing.T, s *stack, old *Member) { powerOff(t, s, old) }},
	{name: "power loss, and the leader of the witnesses dies", sample: true, bring: func(t *testing.T, s *stack, old *Member) {
		leader, err := s.witnesses.WaitLeader(t.Context())
		must(t, err)
		powerOff(t, s, old)
		must(t, leader.Host.KillAll(t.Context()))
	}},
	{name: "power loss, and another witness dies", bring: func(t *testing.T, s *stack, old *Member) {
		leader, err := s.witnesses.WaitLeader(t.Context())
		must(t, err)
		i := slices.IndexFunc(s.witnesses.Nodes, func(n *Witness) bool { return n != leader })
		powerOff(t, s, old)
		must(t, s.witnesses.Nodes[i].Host.KillAll(t.Context()))
	}},
	{name: "power loss, and all witnesses are started again", bring: func(t *testing.T, s *stack, old *Member) {
		powerOff(t, s, old)
		watchFor(t, time.Second)
		for _, n := range s.witnesses.Nodes {
			must(t, n.Host.KillAll(t.Context()))
		}
		for _, n := range s.witnesses.Nodes {
			must(t, s.witnesses.Start(n))
		}
	}},
	{name: "power loss a minute after `patronictl list` on its host", bring: func(t *testing.T, s *stack, old *Member) { powerOff(t, s, old) }},
	{name: "power loss of a host that one witness could not reach", bring: func(t *testing.T, s *stack, old *Member) { powerOff(t, s, old) }},
}

// prepared is what comes before a failure, while clients write.
var prepared = map[string]func(t *testing.T, s *stack) (undo func()){
	"power loss right after a switchover": func(t *testing.T, s *stack) func() {
		old := s.leader(t)
		moveAway(t, s, old)
		s.waitView(t, "another holder", func(v ClusterView) bool { return v.Holder != "" && v.Holder != old.Name })
		must(t, s.cluster.WaitHealthy(t.Context()))
		return nil
	},
	"power loss a minute after `patronictl list` on its host": func(t *testing.T, s *stack) func() {
		old := s.leader(t)
		for range 3 { // it takes one of the witnesses each time
			_, err := old.Host.Exec(t.Context(), lab.Command{
				User: postgresUser, Env: []string{"LC_ALL=C.UTF-8"},
				Argv: []string{"/usr/bin/python3", "/usr/bin/patronictl", "-c", old.config, "list"},
			})
			must(t, err)
		}
		watchFor(t, time.Minute)
		return nil
	},
	"power loss of a host that one witness could not reach": func(t *testing.T, s *stack) func() {
		w := s.witnesses.Nodes[0].Host
		must(t, s.lab.Cut(t.Context(), w, s.leader(t).Host))
		watchFor(t, 30*time.Second)
		return func() { must(t, s.lab.Heal(t.Context(), w)) }
	},
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func powerOff(t *testing.T, _ *stack, old *Member) {
	t.Helper()
	must(t, old.Host.KillAll(t.Context()))
}

func cutOff(t *testing.T, s *stack, old *Member) {
	t.Helper()
	must(t, s.lab.Isolate(t.Context(), old.Host))
}

func moveAway(t *testing.T, s *stack, old *Member) {
	t.Helper()
	_, err := s.witnesses.Ctl(t.Context(), "switchover", scope, "--to", s.cluster.Replica(old).Name, "--by", "alice", "--reason", "measurement")
	must(t, err)
}

func signalAll(t *testing.T, m *Member, sig syscall.Signal) {
	t.Helper()
	pids, err := m.Host.Pids()
	must(t, err)
	for _, pid := range pids {
		must(t, syscall.Kill(pid, sig))
	}
}

// postmaster is the first process of the member's PostgreSQL.
func postmaster(t *testing.T, m *Member) int {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(m.dir, "data", "postmaster.pid"))
	must(t, err)
	first, _, _ := strings.Cut(string(text), "\n")
	pid, err := strconv.Atoi(first)
	must(t, err)
	return pid
}

// patroniOf are the processes of the member's Patroni, without its PostgreSQL.
func patroniOf(t *testing.T, m *Member) []int {
	t.Helper()
	pids, err := m.Host.Pids()
	must(t, err)
	return slices.DeleteFunc(pids, func(pid int) bool {
		line, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
		return err != nil || !strings.Contains(string(line), "/usr/bin/patroni\x00")
	})
}

// TestDurationsAreTrue compares what the history says of an outage with what a
// client saw that wrote all the time.
func TestDurationsAreTrue(t *testing.T) {
	want := os.Getenv(durationsVariable)
	s := witnessStack(t, t.Name(), variant{fast: "on"})
	fast := "on"
	for _, f := range failures {
		if want == "" && !f.sample || want != "" && want != "all" && !slices.Contains(strings.Split(want, ";"), f.name) {
			continue
		}
		t.Run(f.name, func(t *testing.T) {
			if f.fast == "" {
				f.fast = "on"
			}
			if f.fast != fast {
				must(t, s.witnesses.Apply(t.Context(), s.cluster, s.bmcs, Policy{Fast: f.fast}))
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
	before, err := s.witnesses.History(t.Context())
	must(t, err)
	late := newLateness()
	start := time.Now()
	f.bring(t, s, old)
	run := s.waitOutage(t, before)
	o.waitWrite(t, start.Add(shortest), "writes again", func(a probe.Ack) bool { return a.Node != old.Host.IP() || run.To == old.Name })
	watchFor(t, 2*time.Second) // a witness that saw more may say so now
	if again := s.waitOutage(t, before); again != nil {
		run = again
	}
	slack := late.stop()
	o.stop()
	measured := o.outageAt(start).Duration()
	shown, within, _ := run.Outage()
	line := fmt.Sprintf("| %s | %.2f s | %.2f s, or up to %.2f less | %+.2f s |", f.name, measured.Seconds(), shown.Seconds(), within.Seconds(), (shown - measured).Seconds())
	t.Log(line)
	for _, p := range run.Phases {
		t.Logf("%8.3f s (%.3f) %s: %s", (p.At - run.Phases[0].At).Seconds(), p.Within.Seconds(), p.Name, p.Text)
	}
	if (shown - measured).Abs() > closeEnough+slack {
		t.Errorf("the history says %s, a client saw %s; this machine was late by up to %s", shown, measured, slack)
	}
	if f.kind == "" {
		f.kind = witness.RunFailover
	}
	if run.Kind != f.kind {
		t.Errorf("the history calls it a %s, want a %s", run.Kind, f.kind)
	}
	s.makeWhole(t, old)
}

// shortest is less than any outage here takes.
const shortest = 100 * time.Millisecond

// waitOutage waits for a run that is not among those before, until both ends of its
// outage are known.
func (s *stack) waitOutage(t *testing.T, before []*witness.Run) *witness.Run {
	t.Helper()
	var run *witness.Run
	err := lab.Until(t.Context(), bound, "a run with a known outage", func(ctx context.Context) error {
		runs, err := s.witnesses.History(ctx)
		if err != nil {
			return err
		}
		if len(runs) == 0 || len(before) > 0 && runs[len(runs)-1].ID == before[len(before)-1].ID {
			return errors.New("no new run")
		}
		run = runs[len(runs)-1]
		if _, _, ok := run.Outage(); !ok {
			return fmt.Errorf("%+v", run)
		}
		return nil
	})
	must(t, err)
	return run
}

// makeWhole ends what was done to the network, the BMCs and the witnesses, and gets
// the lost member back.
func (s *stack) makeWhole(t *testing.T, old *Member) {
	t.Helper()
	must(t, s.lab.Heal(t.Context(), old.Host))
	must(t, s.lab.Heal(t.Context(), s.bmcs[old.Name].Host))
	must(t, s.bmcs[old.Name].post(t.Context(), "/control/fault", map[string]any{"faults": []string{}, "delay": "0s"}))
	for _, n := range s.witnesses.Nodes {
		if pids, err := n.Host.Pids(); err == nil && len(pids) == 0 {
			must(t, s.witnesses.Start(n))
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
		must(t, s.cluster.Start(old))
	}
	must(t, s.cluster.WaitHealthy(t.Context()))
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
