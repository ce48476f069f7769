package pairs

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/cluster"
)

// Fault is something that happens to a member or to the witnesses, and lasts until [Pair.Heal].
type Fault struct {
	Name   string
	Effect Effect
	// Scenario is set if the fault is exactly one of the scenarios of the forecast. All other faults
	// are compared with the forecast for a host failure.
	Scenario string
	// Prepare, if set, changes the pair before the forecast is recorded.
	Prepare func(t testing.TB, p *Pair, m *Member)
	Inject  func(t testing.TB, p *Pair, m *Member, dice *rand.Rand)

	PrimaryOnly   bool
	Planned       bool // The fault must lose no write, even with asynchronous replication.
	NeedsDatabase bool // The service must be a [Database].
	NeedsPowerOff bool // Self-fencing does not protect against the fault (docs/dev/lease-agent.md).
}

func (f Fault) scenario() string { return cmp.Or(f.Scenario, cluster.ScenarioHost) }

// Effect is what a fault takes from its member.
type Effect int

// The effects.
const (
	Harmless    Effect = iota // A primary must continue.
	LosesServer               // A primary must be replaced, but its host is healthy.
	LosesHost                 // The agent cannot renew its lease, so its host may be powered off.
)

// Faults lists all faults of a campaign.
var Faults = []Fault{
	{Name: "power-loss", Effect: LosesHost, Scenario: cluster.ScenarioHost, Inject: losePower},
	{Name: "bmc-loss", Effect: LosesHost, Scenario: cluster.ScenarioHostAndBMC, Inject: loseHostAndBMC},
	{Name: "site-loss", Effect: LosesHost, Scenario: cluster.ScenarioSite, Inject: loseSite},
	{Name: "lag-and-loss", Effect: LosesHost, Scenario: cluster.ScenarioHost, Inject: lagAndCrash},
	{Name: "leader-and-loss", Effect: LosesHost, Inject: loseLeaderAndHost},
	{Name: "paused-and-loss", Effect: LosesHost, PrimaryOnly: true, Prepare: pauseCluster, Inject: crash},
	{
		Name: "stale-and-loss", Effect: LosesHost, PrimaryOnly: true, NeedsDatabase: true,
		Prepare: disconnectReplica, Inject: crash,
	},
	{
		Name: "excluded-and-loss", Effect: LosesHost, PrimaryOnly: true, NeedsDatabase: true,
		Prepare: excludeReplica, Inject: crash,
	},
	{Name: "kill-server", Effect: LosesServer, Inject: signalServer(syscall.SIGKILL)},
	{Name: "pause-server", Effect: LosesServer, Inject: signalServer(syscall.SIGSTOP)},
	{Name: "disk-full", Effect: LosesServer, NeedsDatabase: true, Inject: fillDisk},
	{Name: "kill-agent", Effect: LosesHost, Inject: signalAgent(syscall.SIGKILL)},
	{Name: "pause-agent", Effect: LosesHost, Inject: signalAgent(syscall.SIGSTOP)},
	{Name: "pause-host", Effect: LosesHost, NeedsPowerOff: true, Inject: pauseHost},
	{Name: "cut-witnesses", Effect: LosesHost, Inject: cutWitnesses},
	{Name: "cut-all", Effect: LosesHost, Inject: cutAll},
	{Name: "cut-peer", Effect: Harmless, Inject: cutPeer},
	{Name: "leader-lost", Effect: Harmless, Inject: loseLeader},
	{Name: "clock-jump", Effect: Harmless, Inject: jumpClock},
	{Name: "switchover", Effect: LosesServer, PrimaryOnly: true, Planned: true, Inject: switchOver},
}

func crash(t testing.TB, p *Pair, m *Member, _ *rand.Rand) { p.CutPower(t, m) }

// losePower lets the BMC report "Off" one time in three.
func losePower(t testing.TB, p *Pair, m *Member, dice *rand.Rand) {
	p.CutPower(t, m)
	if dice.IntN(3) == 0 {
		m.BMC.SetPower(t, "Off")
	}
}

func loseHostAndBMC(t testing.TB, p *Pair, m *Member, _ *rand.Rand) {
	p.Lab.Isolate(t, m.BMC.Host)
	p.repairs = append(p.repairs, func() { p.Lab.Heal(t, m.BMC.Host) })
	p.CutPower(t, m)
}

func loseSite(t testing.TB, p *Pair, m *Member, dice *rand.Rand) {
	witness := p.Witnesses.Nodes[slices.Index(p.Members, m)]
	p.Lab.Isolate(t, witness.Host)
	witness.Kill()
	loseHostAndBMC(t, p, m, dice)
}

// lagAndCrash cuts the replication link first, because a replica is otherwise hardly ever behind.
func lagAndCrash(t testing.TB, p *Pair, m *Member, dice *rand.Rand) {
	cutPeer(t, p, m, dice)
	lab.Sleep(t, time.Duration(dice.Int64N(int64(p.TTL/10))))
	p.CutPower(t, m)
}

func loseLeader(t testing.TB, p *Pair, _ *Member, dice *rand.Rand) {
	leader := p.Witnesses.WaitLeader(t)
	p.Lab.Isolate(t, leader.Host)
	if dice.IntN(2) == 0 {
		leader.Kill()
	}
}

func loseLeaderAndHost(t testing.TB, p *Pair, m *Member, dice *rand.Rand) {
	loseLeader(t, p, m, dice)
	p.CutPower(t, m)
}

func pauseCluster(t testing.TB, p *Pair, _ *Member) {
	p.setMaintenance(t, "pause")
	p.repairs = append(p.repairs, func() {
		out, err := p.Witnesses.TryCtl(t.Context(), "cluster", "resume", LeaseName, "--timeout", "0s", "--by", "anna", "--reason", "down")
		if err != nil { // The primary's agent is down, and cannot confirm the change.
			must.NoError(t, lab.CheckContains(out+err.Error(), "was changed, but the agents"))
		}
	})
}

// disconnectReplica returns when the primary has writes that the replica must not be promoted without.
func disconnectReplica(t testing.TB, p *Pair, primary *Member) {
	p.Lab.Cut(t, primary.Host, primary.Peer.Host)
	p.awaitNotReady(t, primary.Peer)
}

func excludeReplica(t testing.TB, p *Pair, primary *Member) {
	p.repairs = append(p.repairs, p.Service.(Database).Exclude(t, primary.Peer))
	p.awaitNotReady(t, primary.Peer)
}

func (p *Pair) awaitNotReady(t testing.TB, m *Member) {
	t.Helper()
	lab.Wait(t, lab.DefaultTimeout/2, m.Name+" to be no candidate", func(ctx context.Context) error {
		v, err := p.View(ctx)
		for _, seen := range v.Members {
			if seen.Name == m.Name && !seen.Ready {
				return nil
			}
		}
		return cmp.Or(err, lab.ErrorUnless(false, v))
	})
}

func signalServer(s syscall.Signal) func(testing.TB, *Pair, *Member, *rand.Rand) {
	return func(t testing.TB, p *Pair, m *Member, _ *rand.Rand) { m.Signal(t, s, p.Service.PID(m)) }
}

func signalAgent(s syscall.Signal) func(testing.TB, *Pair, *Member, *rand.Rand) {
	return func(_ testing.TB, _ *Pair, m *Member, _ *rand.Rand) { m.Agent.Signal(s) }
}

// fillDisk fills the file system that holds the server's data and logs, and the agent's state.
func fillDisk(t testing.TB, p *Pair, m *Member, _ *rand.Rand) {
	path := filepath.Join(m.Dir, "filler")
	lab.FillDisk(t, path)
	p.repairs = append(p.repairs, func() { must.NoError(t, os.Remove(path)) })
}

// pauseHost also kills the guard. The kernel would wake it, which a paused machine cannot do.
func pauseHost(t testing.TB, _ *Pair, m *Member, _ *rand.Rand) {
	m.Signal(t, syscall.SIGSTOP)
	for _, pid := range must.Get(m.Host.PIDs())(t) {
		if name, _ := os.ReadFile(fmt.Sprintf("/proc/%d/comm", pid)); string(name) == "witness-guard\n" {
			m.Signal(t, syscall.SIGKILL, pid)
		}
	}
}

func cutWitnesses(t testing.TB, p *Pair, m *Member, _ *rand.Rand) {
	p.Lab.Partition(t, []*lab.Host{m.Host}, p.Witnesses.Hosts())
}

func cutAll(t testing.TB, p *Pair, m *Member, _ *rand.Rand) { p.Lab.Isolate(t, m.Host) }

func cutPeer(t testing.TB, p *Pair, m *Member, _ *rand.Rand) { p.Lab.Cut(t, m.Host, m.Peer.Host) }

// jumpClock leaves the clock wrong during the faults that follow.
func jumpClock(t testing.TB, _ *Pair, m *Member, dice *rand.Rand) {
	jumps := []time.Duration{-48 * time.Hour, -time.Hour, -30 * time.Second, 30 * time.Second, time.Hour, 48 * time.Hour}
	m.SetClockOffset(t, jumps[dice.IntN(len(jumps))])
}

func switchOver(t testing.TB, p *Pair, _ *Member, _ *rand.Rand) {
	p.Witnesses.Ctl(t, "switchover", LeaseName, "--by", "anna", "--reason", "a drill")
}
