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

// victim is the holder's agent with its second process, the guard or the keeper.
type victim struct {
	*testing.T
	host          *lab.Host
	agent, second int
}

func (v victim) signal(s syscall.Signal, pids ...int) {
	for _, pid := range pids {
		_ = syscall.Kill(pid, s) // one may have taken the next with it
	}
}

// freeze uses version 2 for "", in which SIGKILL works, and else version 1 where there is one, in which nothing does.
func (v victim) freeze(controller string, pids ...any) {
	dir, v1 := cgroup(v.T, controller)
	if set(v.T, dir, "cgroup.procs", pids...); v1 {
		set(v.T, dir, "freezer.state", "FROZEN")
	} else {
		set(v.T, dir, "cgroup.freeze", 1)
	}
}

// starve leaves the agent a thousandth of a processor, which it has to share with a loop.
func (v victim) starve() {
	dir, v1 := cgroup(v.T, "cpu")
	if v1 {
		set(v.T, dir, "cpu.cfs_period_us", 1000000)
		set(v.T, dir, "cpu.cfs_quota_us", 1000)
	} else {
		set(v.T, dir, "cpu.max", "1000 1000000")
	}
	for _, thread := range must.Get(os.ReadDir(fmt.Sprintf("/proc/%d/task", v.agent)))(v.T) { // as where real time is not allowed
		_ = unix.SchedSetAttr(must.Get(strconv.Atoi(thread.Name()))(v.T), &unix.SchedAttr{Policy: unix.SCHED_NORMAL}, 0)
	}
	loop := v.host.MustStart(v.T, lab.Command{Argv: []string{"sh", "-c", "while :; do :; done"}})
	set(v.T, dir, "cgroup.procs", loop.PID, v.agent)
}

// way is how an agent is kept from its work. The name begins with how it runs.
type way struct {
	name  string
	bring func(v victim)
}

var ways = []way{
	{"run-stop-agent", func(v victim) { v.signal(syscall.SIGSTOP, v.agent) }},
	{"run-stop-both", func(v victim) { v.signal(syscall.SIGSTOP, v.second, v.agent) }},
	{"run-stop-in-promote", func(v victim) { v.signal(syscall.SIGSTOP, v.agent) }},
	{"run-kill-agent", func(v victim) { v.signal(syscall.SIGKILL, v.agent) }},
	{"run-stop-guard-kill-agent", func(v victim) { v.signal(syscall.SIGSTOP, v.second); v.signal(syscall.SIGKILL, v.agent) }},
	{"run-stop-guard", func(v victim) { v.signal(syscall.SIGSTOP, v.second) }},
	{"run-kill-guard", func(v victim) { v.signal(syscall.SIGKILL, v.second) }},
	{"run-freeze-agent", func(v victim) { v.freeze("freezer", v.agent) }},
	{"run-starve-agent", victim.starve},
	{"exec-stop-agent", func(v victim) { v.signal(syscall.SIGSTOP, v.agent) }},
	{"exec-stop-both", func(v victim) { v.signal(syscall.SIGSTOP, v.second, v.agent) }},
	{"exec-stop-keeper-kill-agent", func(v victim) { v.signal(syscall.SIGSTOP, v.second); v.signal(syscall.SIGKILL, v.agent) }},
	{"exec-kill-both", func(v victim) { v.signal(syscall.SIGSTOP, v.agent); v.signal(syscall.SIGKILL, v.second, v.agent) }},
	{"exec-freeze-agent", func(v victim) { v.freeze("freezer", v.agent) }},
	{"exec-freeze-both", func(v victim) { v.freeze("", v.agent, v.second) }},
	{"exec-starve-agent", victim.starve},
	{"exec-plain-stop-both", func(v victim) { v.signal(syscall.SIGSTOP, v.second, v.agent) }},
	{"exec-plain-kill-agent", func(v victim) { v.signal(syscall.SIGKILL, v.agent) }},
	{"exec-plain-kill-keeper", func(v victim) { v.signal(syscall.SIGKILL, v.second) }},
}

// uncovered is what only a watchdog helps against. It shows that the check can fail.
var uncovered = way{"run-stop-agent-kill-guard", func(v victim) { v.signal(syscall.SIGSTOP, v.agent); v.signal(syscall.SIGKILL, v.second) }}

// TestStoppedAgent has a lease for each run, and nothing that could power a host off.
func TestStoppedAgent(t *testing.T) {
	t.Parallel()
	runs := len(ways)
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
	g := openGuarded(t, "4s", names...)
	var all sync.WaitGroup
	var mu sync.Mutex
	margins, room := map[string][]time.Duration{}, make(chan struct{}, 10)
	for i := range runs + 1 {
		w := ways[i%len(ways)]
		if i == runs {
			w = uncovered
		}
		room <- struct{}{}
		all.Go(func() {
			defer func() { <-room }()
			for again := true; again; {
				again = false
				t.Run(w.name, func(t *testing.T) {
					lease, ok := <-leases
					if !ok {
						t.Fatal("too many runs were void: this machine is too slow to keep a lease")
					}
					margin, void := g.stop(t, lease, w)
					if again = void; void {
						return
					} else if (margin < 0) != (i == runs) {
						t.Errorf("%s: the service was last seen writing %s before the next grant", lease, margin)
					}
					mu.Lock()
					defer mu.Unlock()
					margins[w.name] = append(margins[w.name], margin)
				})
			}
		})
	}
	all.Wait()
	t.Logf("%d runs, and %d that were void", runs, len(names)-len(leases)-runs-1)
	for _, w := range append(ways, uncovered) {
		if m := margins[w.name]; len(m) > 0 {
			t.Logf("%-28s %2d runs, last seen writing %6.2f to %6.2f s before the next grant", w.name, len(m), slices.Min(m).Seconds(), slices.Max(m).Seconds())
		}
	}
}

// stop returns for how long before the next grant the holder's service was last seen writing. No delay can make that negative:
// the clock, which is that of the witnesses, is read before the look. A run is void if a slow machine has cost the lease first.
func (g *guarded) stop(t *testing.T, lease string, w way) (margin time.Duration, void bool) {
	second, agents := "witness-guard", map[string]*lab.Process{}
	if strings.HasSuffix(w.name, "in-promote") {
		lab.WriteFile(t, g.dir(lease), "slow", "")
	}
	start := func(member string) {
		if agents[member] != nil && !agents[member].Exited() {
			return
		}
		c := g.run(t, lease, member, "")
		if strings.HasPrefix(w.name, "exec") {
			second, c = "witness-keeper", g.exec(lease, member, "--wait", fmt.Sprint("--no-namespace=", strings.Contains(w.name, "plain")), locker(t), g.dir(lease), "command")
		}
		agents[member] = g.hosts[member].MustStart(t, c)
		t.Cleanup(agents[member].Kill)
	}
	holder, other := "a", "b"
	lab.WaitFor(t, lab.DefaultTimeout, "a holder", func() bool {
		start(holder)
		holder, other = other, holder
		return g.writes(lease, holder)
	})
	start(other)
	lab.Sleep(t, rand.N(3*time.Second)) // anywhere between two renewals
	v, began := victim{t, g.hosts[holder], agents[holder].PID, child(agents[holder].PID, second)}, time.Now()
	if v.second == 0 || !g.writes(lease, holder) {
		return 0, true
	}
	w.bring(v)
	last, down, asked := began, false, began
	var next api.Event
	must.NoError(t, lab.PollEvery(t.Context(), lab.DefaultTimeout, 10*time.Millisecond, "the next grant", func(ctx context.Context) error {
		now := time.Now()
		if down = down || !g.writes(lease, holder); !down {
			last = now
		}
		if !next.Time.IsZero() { // with one more look after it
			return nil
		} else if now.Sub(asked) > time.Second && (down || now.Sub(began) > 8*time.Second) {
			start(other)
			grants, _ := g.events(ctx, lease, "promoted")
			for i, grant := range slices.Backward(grants) { // the first after the fault, or whichever says that it held nothing then
				if grant.Time.UnixMilli() > began.UnixMilli() || i == len(grants)-1 && grant.Host != v.host.Name() {
					next = grant
				}
			}
			asked = now
		}
		return errors.New("there is none")
	}))
	return next.Time.Add(time.Millisecond).Sub(last), next.Host == v.host.Name()
}
