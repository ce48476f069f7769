package pairs

import (
	"fmt"
	"math/rand/v2"
	"os"
	"syscall"
	"testing"
	"time"

	"quorate/test/lab"
	"quorate/test/must"
)

// Fault is something that happens to one member of a pair, or to its witnesses, and lasts until [Pair.Heal].
type Fault struct {
	Name  string
	Bring func(t testing.TB, p *Pair, m *Member, dice *rand.Rand)
}

const (
	clockJump  = "clock-jump"
	switchover = "switchover"
)

// Faults are all that a campaign draws from.
var Faults = []Fault{
	{"power-loss", func(t testing.TB, p *Pair, m *Member, dice *rand.Rand) {
		if p.PowerLoss(t, m); dice.IntN(3) == 0 {
			m.BMC.Press(t, "Off")
		}
	}},
	{"lag-and-loss", func(t testing.TB, p *Pair, m *Member, dice *rand.Rand) { // else a replica is hardly ever behind
		p.Lab.Cut(t, m.Host, m.Peer.Host)
		lab.Sleep(t, time.Duration(dice.Int64N(int64(p.TTL/4))))
		p.PowerLoss(t, m)
	}},
	{"kill-server", func(t testing.TB, p *Pair, m *Member, _ *rand.Rand) { m.Signal(t, syscall.SIGKILL, p.Service.PID(m)) }},
	{"kill-agent", func(_ testing.TB, _ *Pair, m *Member, _ *rand.Rand) { m.Agent.Signal(syscall.SIGKILL) }},
	{"pause-server", func(t testing.TB, p *Pair, m *Member, _ *rand.Rand) { m.Signal(t, syscall.SIGSTOP, p.Service.PID(m)) }},
	{"pause-agent", func(_ testing.TB, _ *Pair, m *Member, _ *rand.Rand) { m.Agent.Signal(syscall.SIGSTOP) }},
	{"pause-host", func(t testing.TB, _ *Pair, m *Member, _ *rand.Rand) {
		m.Signal(t, syscall.SIGSTOP)
		for _, pid := range must.Get(m.Host.Pids())(t) { // the kernel would wake the guard, as that of a paused machine cannot
			if name, _ := os.ReadFile(fmt.Sprintf("/proc/%d/comm", pid)); string(name) == "witness-guard\n" {
				m.Signal(t, syscall.SIGKILL, pid)
			}
		}
	}},
	{"cut-witnesses", func(t testing.TB, p *Pair, m *Member, _ *rand.Rand) {
		p.Lab.Split(t, []*lab.Host{m.Host}, p.Witnesses.Hosts())
	}},
	{"cut-peer", func(t testing.TB, p *Pair, m *Member, _ *rand.Rand) { p.Lab.Cut(t, m.Host, m.Peer.Host) }},
	{"cut-all", func(t testing.TB, p *Pair, m *Member, _ *rand.Rand) { p.Lab.Isolate(t, m.Host) }},
	{"leader-lost", func(t testing.TB, p *Pair, m *Member, dice *rand.Rand) {
		leader := p.Witnesses.WaitLeader(t)
		p.Lab.Isolate(t, leader.Host)
		if dice.IntN(2) == 0 {
			leader.Kill()
		}
		if dice.IntN(2) == 0 { // they stood in one rack
			p.PowerLoss(t, m)
		}
	}},
	{clockJump, func(t testing.TB, _ *Pair, m *Member, dice *rand.Rand) {
		jumps := []time.Duration{-48 * time.Hour, -time.Hour, -30 * time.Second, 30 * time.Second, time.Hour, 48 * time.Hour}
		m.SetClock(t, jumps[dice.IntN(len(jumps))]) // and so it stays, through the faults that follow
	}},
	{switchover, func(t testing.TB, p *Pair, _ *Member, _ *rand.Rand) {
		if _, err := p.Witnesses.Try(t.Context(), "switchover", Lease, "--by", "anna", "--reason", "a drill"); err != nil {
			t.Log(err) // it may be refused; the campaign counts how often the holder changes
		}
	}},
}
