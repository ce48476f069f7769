package pairs

import (
	"context"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

// Database is a service on which a campaign also performs routine administration. Its files are in
// m.Dir, which is a small file system that the campaign can fill.
type Database interface {
	Service
	// Tasks returns the routine work for this service, except for restarts.
	Tasks() []Task
	// Shutdown asks the server to exit cleanly.
	Shutdown(t testing.TB, m *Member)
	// StartCommand returns the command that starts the server and then exits.
	StartCommand(m *Member) []string
	// Exclude uses the server's own means to keep a replica from being promoted.
	Exclude(t testing.TB, replica *Member) (undo func())
}

// Task is routine administration. It must not move the primary or block a later failover. Run
// returns when the work is finished, and may leave changed settings and accounts behind.
type Task struct {
	Name string
	Run  func(t testing.TB, p *Pair, primary *Member, dice *rand.Rand)

	// restartsPrimary allows the same primary to be promoted again in a new epoch.
	restartsPrimary bool
}

// restartTasks are the tasks that work alike for every [Database].
var restartTasks = []Task{
	{Name: "restart-replica", Run: func(t testing.TB, p *Pair, primary *Member, _ *rand.Rand) {
		p.shutDownServer(t, primary.Peer) // Its agent starts it again.
		p.awaitServer(t, primary.Peer)
	}},
	{Name: "restart-replica-agent", Run: func(t testing.TB, _ *Pair, primary *Member, _ *rand.Rand) {
		primary.Peer.Agent.Stop(t)
		primary.Peer.StartAgent(t)
	}},
	{Name: "restart-in-maintenance", restartsPrimary: true, Run: restartInMaintenance},
}

// restartInMaintenance restarts the primary's server while the cluster is in maintenance mode. Half
// of the time it restarts the replica first.
func restartInMaintenance(t testing.TB, p *Pair, primary *Member, rng *rand.Rand) {
	p.setMaintenance(t, "pause")
	for _, m := range []*Member{primary.Peer, primary}[rng.IntN(2):] {
		p.shutDownServer(t, m)
		must.Get(m.Host.Exec(t.Context(), m.Command(p.Service.(Database).StartCommand(m)...)))(t)
		p.awaitServer(t, m)
	}
	p.setMaintenance(t, "resume")
}

// setMaintenance starts maintenance mode with the verb "pause", or ends it with "resume".
func (p *Pair) setMaintenance(t testing.TB, verb string) {
	t.Helper()
	p.Witnesses.Ctl(t, "cluster", verb, LeaseName, "--by", "anna", "--reason", "maintenance")
}

// shutDownServer shuts down the member's server cleanly, and waits until its process has exited.
func (p *Pair) shutDownServer(t testing.TB, m *Member) {
	pid := p.Service.PID(m)
	p.Service.(Database).Shutdown(t, m)
	lab.WaitFor(t, lab.DefaultTimeout, "the server of "+m.Name+" to exit", func() bool {
		return !slices.Contains(must.Get(m.Host.PIDs())(t), pid)
	})
}

// awaitServer waits until the member's server answers queries.
func (p *Pair) awaitServer(t testing.TB, m *Member) {
	lab.Wait(t, lab.DefaultTimeout, "the server of "+m.Name+" to start", func(ctx context.Context) error {
		_, err := m.readRowSet(ctx, p.Service)
		return err
	})
}

// PickSelfOrPeer returns the member or its peer, at random.
func (m *Member) PickSelfOrPeer(rng *rand.Rand) *Member {
	if rng.IntN(2) == 0 {
		return m.Peer
	}
	return m
}
