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
	// Scenario is set if the fault is exactly one of the scenarios of the forecast. All other
	// faults are compared with the forecast for a host failure.
	Scenario string
	// Prepare, if set, changes the pair before the forecast is recorded.
	Prepare func(t testing.TB, p *Pair, m *Member)
	Inject  func(t testing.TB, p *Pair, m *Member, dice *rand.Rand)

	PrimaryOnly   bool
	Planned       bool // The fault must lose no write, even with asynchronous replication.
	NeedsDatabase bool // The service must be a [Database].
	NeedsPowerOff bool // Self-fencing does not protect against the fault (docs/dev/lease-agent.md).
}

// forecastScenario returns the scenario of the witnesses' failover forecast with which the fault is
// compared.
func (f Fault) forecastScenario() string { return cmp.Or(f.Scenario, cluster.ScenarioHost) }

// Effect describes what a fault disables on its member.
type Effect int

// These are the possible effects of a fault.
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
	{Name: "paused-and-loss", Effect: LosesHost, PrimaryOnly: true, Prepare: pauseCluster, Inject: crashHost},
	{
		Name: "stale-and-loss", Effect: LosesHost, PrimaryOnly: true, NeedsDatabase: true,
		Prepare: disconnectReplica, Inject: crashHost,
	},
	{
		Name: "excluded-and-loss", Effect: LosesHost, PrimaryOnly: true, NeedsDatabase: true,
		Prepare: excludeReplica, Inject: crashHost,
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

// crashHost cuts the power of the member's host. Its BMC keeps reporting "On".
func crashHost(t testing.TB, p *Pair, m *Member, _ *rand.Rand) { p.CutPower(t, m) }

// losePower cuts the power of the member's host. One time in three, the BMC also reports "Off".
func losePower(t testing.TB, p *Pair, m *Member, rng *rand.Rand) {
	p.CutPower(t, m)
	if rng.IntN(3) == 0 {
		m.BMC.SetPower(t, "Off")
	}
}

// loseHostAndBMC makes the member's BMC unreachable and cuts the power of its host, so that the
// host cannot be fenced.
func loseHostAndBMC(t testing.TB, p *Pair, m *Member, _ *rand.Rand) {
	p.Lab.Isolate(t, m.BMC.Host)
	p.repairs = append(p.repairs, func() { p.Lab.Heal(t, m.BMC.Host) })
	p.CutPower(t, m)
}

// loseSite takes down everything at the member's site: the witness, the BMC and the host.
func loseSite(t testing.TB, p *Pair, m *Member, rng *rand.Rand) {
	witness := p.Witnesses.Nodes[slices.Index(p.Members, m)]
	p.Lab.Isolate(t, witness.Host)
	witness.Kill()
	loseHostAndBMC(t, p, m, rng)
}

// lagAndCrash cuts the replication link, and shortly afterwards the power of the member's host.
// Without the first step, a replica is hardly ever behind.
func lagAndCrash(t testing.TB, p *Pair, m *Member, rng *rand.Rand) {
	cutPeer(t, p, m, rng)
	lab.Sleep(t, time.Duration(rng.Int64N(int64(p.TTL/10))))
	p.CutPower(t, m)
}

// loseLeader isolates the Raft leader of the witnesses, and half of the time also kills it.
func loseLeader(t testing.TB, p *Pair, _ *Member, rng *rand.Rand) {
	leader := p.Witnesses.WaitLeader(t)
	p.Lab.Isolate(t, leader.Host)
	if rng.IntN(2) == 0 {
		leader.Kill()
	}
}

func loseLeaderAndHost(t testing.TB, p *Pair, m *Member, rng *rand.Rand) {
	loseLeader(t, p, m, rng)
	p.CutPower(t, m)
}

// pauseCluster puts the cluster into maintenance mode until the pair is healed.
func pauseCluster(t testing.TB, p *Pair, _ *Member) {
	p.setMaintenance(t, "pause")
	p.repairs = append(p.repairs, func() {
		out, err := p.Witnesses.TryCtl(t.Context(), "cluster", "resume", LeaseName, "--timeout", "0s", "--by", "anna",
			"--reason", "down")
		if err != nil { // The primary's agent is down, and cannot confirm the change.
			must.NoError(t, lab.CheckContains(out+err.Error(), "some agents have not confirmed"))
		}
	})
}

// disconnectReplica cuts the replication link. It returns when the primary has writes without which
// the replica must not be promoted.
func disconnectReplica(t testing.TB, p *Pair, primary *Member) {
	p.Lab.Cut(t, primary.Host, primary.Peer.Host)
	p.awaitNotReady(t, primary.Peer)
}

// excludeReplica uses the server's own settings to keep the replica from being promoted until the
// pair is healed.
func excludeReplica(t testing.TB, p *Pair, primary *Member) {
	p.repairs = append(p.repairs, p.Service.(Database).Exclude(t, primary.Peer))
	p.awaitNotReady(t, primary.Peer)
}

// awaitNotReady waits until the witnesses report that the member cannot take over.
func (p *Pair) awaitNotReady(t testing.TB, m *Member) {
	t.Helper()
	lab.Wait(t, lab.DefaultTimeout/2, m.Name+" to be no candidate", func(ctx context.Context) error {
		v, err := p.View(ctx)
		for _, seen := range v.Members {
			if seen.Name == m.Name && !seen.Ready {
				return nil
			}
		}
		if err != nil {
			return err
		}
		return lab.ErrorUnless(false, v)
	})
}

// signalServer returns a fault that sends a signal to the member's server.
func signalServer(s syscall.Signal) func(testing.TB, *Pair, *Member, *rand.Rand) {
	return func(t testing.TB, p *Pair, m *Member, _ *rand.Rand) { m.Signal(t, s, p.Service.PID(m)) }
}

// signalAgent returns a fault that sends a signal to the member's agent.
func signalAgent(s syscall.Signal) func(testing.TB, *Pair, *Member, *rand.Rand) {
	return func(_ testing.TB, _ *Pair, m *Member, _ *rand.Rand) { m.Agent.Signal(s) }
}

// fillDisk fills the file system that holds the server's data and logs, and the agent's state.
func fillDisk(t testing.TB, p *Pair, m *Member, _ *rand.Rand) {
	path := filepath.Join(m.Dir, "filler")
	lab.FillDisk(t, path)
	p.repairs = append(p.repairs, func() { must.NoError(t, os.Remove(path)) })
}

// pauseHost simulates a paused machine by stopping all processes of the member's host. It also
// kills the self-fencing process, witness-guard. The kernel would wake that process, which cannot
// happen on a paused machine.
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

// jumpClock shifts the wall clock of the member's server by a random offset. The clock stays wrong
// during the faults that follow.
func jumpClock(t testing.TB, _ *Pair, m *Member, rng *rand.Rand) {
	jumps := []time.Duration{
		-48 * time.Hour, -time.Hour, -30 * time.Second, 30 * time.Second, time.Hour, 48 * time.Hour,
	}
	m.SetClockOffset(t, jumps[rng.IntN(len(jumps))])
}

func switchOver(t testing.TB, p *Pair, _ *Member, _ *rand.Rand) {
	p.Witnesses.Ctl(t, "switchover", LeaseName, "--by", "anna", "--reason", "a drill")
}
