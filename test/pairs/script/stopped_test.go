//go:build integration

package script

import (
	"cmp"
	"context"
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

	"quorate/test/lab"
	"quorate/test/must"
	"quorate/test/pairs"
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
	loop := v.host.Spawn(v.T, lab.Command{Argv: []string{"sh", "-c", "while :; do :; done"}})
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
	runs := len(ways)
	if pairs.Full() {
		runs = 200
	}
	var leases []string
	for i := range runs + 1 {
		leases = append(leases, fmt.Sprint("l", i))
	}
	g := openGuarded(t, leases...)
	var all sync.WaitGroup
	var mu sync.Mutex
	margins, room := map[string][]time.Duration{}, make(chan struct{}, 10)
	for i, lease := range leases {
		w := ways[i%len(ways)]
		if i == runs {
			w = uncovered
		}
		room <- struct{}{}
		all.Go(func() {
			defer func() { <-room }()
			t.Run(w.name, func(t *testing.T) {
				margin := g.stop(t, lease, w)
				if (margin < 0) != (i == runs) {
					t.Errorf("%s: the service was last seen writing %s before the next grant", lease, margin)
				}
				mu.Lock()
				defer mu.Unlock()
				margins[w.name] = append(margins[w.name], margin)
			})
		})
	}
	all.Wait()
	for _, w := range append(ways, uncovered) {
		if m := margins[w.name]; len(m) > 0 {
			t.Logf("%-28s %2d runs, last seen writing %6.2f to %6.2f s before the next grant", w.name, len(m), slices.Min(m).Seconds(), slices.Max(m).Seconds())
		}
	}
}

// stop returns for how long before the next grant the holder's service was last seen writing. No delay can make that negative:
// the clock, which is that of the witnesses, is read before the look.
func (g *guarded) stop(t *testing.T, lease string, w way) time.Duration {
	second, agents := "witness-guard", map[string]*lab.Process{}
	if strings.HasSuffix(w.name, "in-promote") {
		lab.Write(t, g.dir(lease), "slow", "")
	}
	for member, host := range g.hosts {
		c := g.run(t, lease, member, "")
		if strings.HasPrefix(w.name, "exec") {
			second, c = "witness-keeper", g.exec(lease, member, "--wait", fmt.Sprint("--no-namespace=", strings.Contains(w.name, "plain")), locker(t), g.dir(lease), "command")
		}
		agents[member] = host.Spawn(t, c)
		t.Cleanup(agents[member].Kill)
	}
	var holder string
	find := func() bool {
		holder = map[bool]string{true: "a", false: "b"}[g.writes(lease, "a")]
		return g.writes(lease, holder)
	}
	lab.WaitFor(t, lab.Bound, "a holder", find)
	lab.Sleep(t, rand.N(3*time.Second)) // anywhere between two renewals
	lab.WaitFor(t, lab.Bound, "a holder", find)
	v := victim{t, g.hosts[holder], agents[holder].PID, child(t, agents[holder].PID, second)}
	began := time.Now()
	seen := make(chan time.Time, 1)
	watching, enough := context.WithCancel(t.Context())
	defer enough()
	go func() {
		last := began
		for down := false; !down && watching.Err() == nil; time.Sleep(5 * time.Millisecond) {
			now := time.Now()
			if down = !g.writes(lease, holder); !down {
				last = now
			}
		}
		seen <- last
	}()
	w.bring(v)
	var granted time.Time
	err := lab.UntilEvery(t.Context(), lab.Bound, 500*time.Millisecond, "the next grant", func(ctx context.Context) error {
		grants, err := g.events(ctx, lease, "granted")
		if n := len(grants); err == nil && n > 1 && grants[n-1].Host != v.host.Name() {
			granted = time.UnixMilli(grants[n-1].Wall + 1)
			return nil
		}
		return cmp.Or(err, lab.Unless(false, grants))
	})
	now, still := time.Now(), g.writes(lease, holder)
	if enough(); err != nil {
		t.Fatal(err)
	} else if still {
		return granted.Sub(now) - time.Millisecond
	}
	return granted.Sub(<-seen)
}
