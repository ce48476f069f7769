//go:build integration

package script

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/pairs"
	"github.com/quorate/quorate/witness/api"
)

// faultTarget identifies the processes on the primary's host into which a fault is injected.
type faultTarget struct {
	*testing.T
	host *lab.Host
	// agent is the PID of witness-agent.
	agent int
	// helper is the PID of the child process that stops the service if the agent fails:
	// witness-guard under `witness-agent run`, or witness-keeper under `witness-agent exec`.
	helper int
}

func (v faultTarget) sendSignal(s syscall.Signal, pids ...int) {
	for _, pid := range pids {
		_ = syscall.Kill(pid, s) // The process may have exited together with the previous one.
	}
}

// freezeProcesses moves the processes into a new cgroup and freezes it. An empty controller selects
// cgroup v2, in which SIGKILL still works. Otherwise cgroup v1 is used if it is available, and
// there no signal has any effect.
func (v faultTarget) freezeProcesses(controller string, pids ...any) {
	group := lab.NewCgroup(v.T, controller)
	group.Write(v.T, "cgroup.procs", pids...)
	if group.IsV1 {
		group.Write(v.T, "freezer.state", "FROZEN")
	} else {
		group.Write(v.T, "cgroup.freeze", 1)
	}
}

// starveAgent limits the agent to a thousandth of a CPU core, which it has to share with a busy
// loop.
func (v faultTarget) starveAgent() {
	group := lab.NewCgroup(v.T, "cpu")
	group.LimitCPU(v.T, time.Millisecond, time.Second)
	// Use normal scheduling, as on a host that does not allow real-time priorities.
	for _, thread := range must.Get(os.ReadDir(fmt.Sprintf("/proc/%d/task", v.agent)))(v.T) {
		_ = unix.SchedSetAttr(must.Get(strconv.Atoi(thread.Name()))(v.T), &unix.SchedAttr{Policy: unix.SCHED_NORMAL}, 0)
	}
	loop := v.host.MustStart(v.T, lab.Command{Argv: []string{"sh", "-c", "while :; do :; done"}})
	group.Write(v.T, "cgroup.procs", loop.PID, v.agent)
}

// agentFault is a way to keep an agent from doing its work. The name also selects the setup: it
// starts with the agent's subcommand ("run" or "exec"), "plain" disables the PID namespace, and
// "in-promote" makes the promotion hang.
type agentFault struct {
	name   string
	inject func(v faultTarget)
}

var agentFaults = []agentFault{
	{"run-stop-agent", func(v faultTarget) { v.sendSignal(syscall.SIGSTOP, v.agent) }},
	{"run-stop-both", func(v faultTarget) { v.sendSignal(syscall.SIGSTOP, v.helper, v.agent) }},
	{"run-stop-in-promote", func(v faultTarget) { v.sendSignal(syscall.SIGSTOP, v.agent) }},
	{"run-kill-agent", func(v faultTarget) { v.sendSignal(syscall.SIGKILL, v.agent) }},
	{
		"run-stop-guard-kill-agent",
		func(v faultTarget) { v.sendSignal(syscall.SIGSTOP, v.helper); v.sendSignal(syscall.SIGKILL, v.agent) },
	},
	{"run-stop-guard", func(v faultTarget) { v.sendSignal(syscall.SIGSTOP, v.helper) }},
	{"run-kill-guard", func(v faultTarget) { v.sendSignal(syscall.SIGKILL, v.helper) }},
	{"run-freeze-agent", func(v faultTarget) { v.freezeProcesses("freezer", v.agent) }},
	{"run-starve-agent", faultTarget.starveAgent},
	{"exec-stop-agent", func(v faultTarget) { v.sendSignal(syscall.SIGSTOP, v.agent) }},
	{"exec-stop-both", func(v faultTarget) { v.sendSignal(syscall.SIGSTOP, v.helper, v.agent) }},
	{
		"exec-stop-keeper-kill-agent",
		func(v faultTarget) { v.sendSignal(syscall.SIGSTOP, v.helper); v.sendSignal(syscall.SIGKILL, v.agent) },
	},
	{"exec-kill-both", func(v faultTarget) {
		v.sendSignal(syscall.SIGSTOP, v.agent)
		v.sendSignal(syscall.SIGKILL, v.helper, v.agent)
	}},
	{"exec-freeze-agent", func(v faultTarget) { v.freezeProcesses("freezer", v.agent) }},
	{"exec-freeze-both", func(v faultTarget) { v.freezeProcesses("", v.agent, v.helper) }},
	{"exec-starve-agent", faultTarget.starveAgent},
	{"exec-plain-stop-both", func(v faultTarget) { v.sendSignal(syscall.SIGSTOP, v.helper, v.agent) }},
	{"exec-plain-kill-agent", func(v faultTarget) { v.sendSignal(syscall.SIGKILL, v.agent) }},
	{"exec-plain-kill-keeper", func(v faultTarget) { v.sendSignal(syscall.SIGKILL, v.helper) }},
}

// uncoveredFault is a fault against which only a watchdog protects. It shows that the check in
// TestStoppedAgent can fail.
var uncoveredFault = agentFault{
	"run-stop-agent-kill-guard",
	func(v faultTarget) { v.sendSignal(syscall.SIGSTOP, v.agent); v.sendSignal(syscall.SIGKILL, v.helper) },
}

// TestStoppedAgent checks that the service of a stopped, killed, frozen or starved agent stops
// writing before another member acquires the lease. Each run has its own lease, and no fence device
// can power a host off. A void run is repeated with a spare lease.
func TestStoppedAgent(t *testing.T) {
	t.Parallel()
	runs := len(agentFaults)
	if pairs.IsFullRun() {
		runs = 200
	}
	var names []string
	leases := make(chan string, runs+50)
	for i := range cap(leases) {
		names = append(names, fmt.Sprint("l", i))
		leases <- names[i]
	}
	close(leases)
	env := newSelfFencedEnv(t, "4s", names...)
	var group sync.WaitGroup
	var mu sync.Mutex
	margins, slots := map[string][]time.Duration{}, make(chan struct{}, 10)
	for i := range runs + 1 {
		fault := agentFaults[i%len(agentFaults)]
		if i == runs {
			fault = uncoveredFault
		}
		slots <- struct{}{}
		group.Go(func() {
			defer func() { <-slots }()
			for again := true; again; {
				again = false
				t.Run(fault.name, func(t *testing.T) {
					lease, ok := <-leases
					if !ok {
						t.Fatal("too many runs were void: this machine is too slow to keep a lease")
					}
					margin, void := env.measureStopMargin(t, lease, fault)
					again = void
					if void {
						return
					}
					hadOverlap := margin < 0
					wantOverlap := i == runs // Only the uncovered fault lets the old primary write for too long.
					if hadOverlap != wantOverlap {
						t.Errorf("%s: the service was last seen writing %s before the next grant", lease, margin)
					}
					mu.Lock()
					defer mu.Unlock()
					margins[fault.name] = append(margins[fault.name], margin)
				})
			}
		})
	}
	group.Wait()
	t.Logf("%d runs, and %d that were void", runs, len(names)-len(leases)-runs-1)
	for _, fault := range append(agentFaults, uncoveredFault) {
		if measured := margins[fault.name]; len(measured) > 0 {
			shortest := slices.Min(measured).Seconds()
			longest := slices.Max(measured).Seconds()
			t.Logf("%-28s %2d runs, last seen writing %6.2f to %6.2f s before the next grant",
				fault.name, len(measured), shortest, longest)
		}
	}
}

// measureStopMargin starts both agents of a lease and injects the fault on the primary. It returns
// how long before the next promotion the old primary's service was last seen writing. A negative
// margin means that the service wrote for too long.
//
// A delay in the test cannot make the margin negative, because the clock, which the witnesses
// share, is read before each check. The run is void if a slow machine made the primary lose its
// lease before the fault.
func (g *selfFencedEnv) measureStopMargin(
	t *testing.T, lease string, fault agentFault,
) (margin time.Duration, void bool) {
	helperName := "witness-guard"
	agents := map[string]*lab.Process{}
	if strings.HasSuffix(fault.name, "in-promote") {
		lab.WriteFile(t, g.leaseDir(lease), "slow", "")
	}
	ensureAgent := func(member string) {
		if agents[member] != nil && !agents[member].Exited() {
			return
		}
		command := g.runCommand(t, lease, member, "")
		if strings.HasPrefix(fault.name, "exec") {
			helperName = "witness-keeper"
			namespaceFlag := fmt.Sprint("--no-namespace=", strings.Contains(fault.name, "plain"))
			command = g.execCommand(lease, member, "--wait", namespaceFlag, lockerPath(t), g.leaseDir(lease), "command")
		}
		agents[member] = g.hosts[member].MustStart(t, command)
		t.Cleanup(agents[member].Kill)
	}
	holder, other := "a", "b"
	lab.WaitFor(t, lab.DefaultTimeout, "a holder", func() bool {
		ensureAgent(holder)
		holder, other = other, holder
		return g.isWriting(lease, holder)
	})
	ensureAgent(other)
	lab.Sleep(t, rand.N(3*time.Second)) // The fault occurs at a random time between two renewals.
	agentPID := agents[holder].PID
	target := faultTarget{T: t, host: g.hosts[holder], agent: agentPID, helper: findChildPID(agentPID, helperName)}
	began := time.Now()
	if target.helper == 0 || !g.isWriting(lease, holder) {
		return 0, true
	}
	fault.inject(target)
	lastWriteSeen := began
	hasStopped := false
	lastQuery := began
	var nextGrant api.Event
	must.NoError(t, lab.PollEvery(t.Context(), lab.DefaultTimeout, 10*time.Millisecond, "the next grant",
		func(ctx context.Context) error {
			now := time.Now()
			hasStopped = hasStopped || !g.isWriting(lease, holder)
			if !hasStopped {
				lastWriteSeen = now
			}
			// Polling ends one round after the promotion was found, so the service is checked once
			// more.
			if !nextGrant.Time.IsZero() {
				return nil
			}
			isGrantExpected := hasStopped || now.Sub(began) > 8*time.Second
			if now.Sub(lastQuery) > time.Second && isGrantExpected {
				ensureAgent(other)
				grants, _ := g.getEvents(ctx, lease, "promoted")
				// Find the first promotion after the fault. The latest promotion also counts if it
				// names another host, because the target then no longer had the lease at the time
				// of the fault.
				for i, grant := range slices.Backward(grants) {
					isAfterFault := grant.Time.UnixMilli() > began.UnixMilli()
					isLatestOnOtherHost := i == len(grants)-1 && grant.Host != target.host.Name()
					if isAfterFault || isLatestOnOtherHost {
						nextGrant = grant
					}
				}
				lastQuery = now
			}
			return errors.New("there is none")
		}))
	return nextGrant.Time.Add(time.Millisecond).Sub(lastWriteSeen), nextGrant.Host == target.host.Name()
}
