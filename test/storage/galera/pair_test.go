//go:build integration

package galera

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/pairs"
)

// pair is a Galera cluster with its witnesses and a writer on each node.
type pair struct {
	*pairs.Pair
	*service
}

// preparePair starts the servers and the witnesses, but no agent. Unless usesBMCs is set, the
// witnesses get the configuration of the example, which has no fence devices.
func preparePair(t testing.TB, usesBMCs bool) pair {
	s := &service{}
	p := pair{service: s, Pair: pairs.Prepare(t, pairs.Options{
		Service: s, Port: 3306, TTL: 5 * time.Second, RealClock: true, WriteInterval: 100 * time.Millisecond,
	})}
	names := strings.NewReplacer("shop", pairs.LeaseName, "db1", "h1", "db2", "h2", "north", "site1", "south", "site2",
		"west", "site3", "10.0.1.21", p.Members[0].Host.IP(), "10.0.2.21", p.Members[1].Host.IP())
	if !usesBMCs {
		p.Witnesses.Apply(t, names.Replace(lab.ReadExample(t, "galera/quorate.yaml")))
	}
	_, leases, _ := strings.Cut(names.Replace(lab.ReadExample(t, "galera/agent.yaml")), "leases:")
	for _, m := range p.Members {
		connection, _, _ := strings.Cut(lab.ReadFile(t, m.Config()), "leases:")
		own := strings.NewReplacer("member: a", "member: "+m.Name, "galera: {}", driverSection(m))
		lab.WriteFile(t, m.Dir, "agent.yaml", connection+"leases:"+own.Replace(leases))
	}
	s.startCluster(t, p.Members)
	return p
}

// healBoth ends all faults, and waits until both nodes accept writes and either could continue alone.
// It returns the lease holder.
func (p pair) healBoth(t testing.TB) *pairs.Member {
	t.Helper()
	return lab.WaitValue(t, 3*lab.DefaultTimeout, "a protected pair", func(ctx context.Context) (*pairs.Member, error) {
		since := time.Now()
		holder := p.Heal(t)
		lab.Sleep(t, time.Second)
		view, err := p.View(ctx)
		return holder, errors.Join(err, p.Client.CheckAckedSince(since, holder.Peer.Name),
			lab.ErrorUnless(view.SurvivesHostFailure() && view.Primary == holder.Name, view))
	})
}

// waitWrite waits until the named member, or any member for "", acknowledges a new write.
func waitWrite(t testing.TB, client *pairs.Client, member string) {
	t.Helper()
	since := time.Now()
	lab.Wait(t, lab.DefaultTimeout, "a write", func(context.Context) error {
		return client.CheckAckedSince(since, member)
	})
}

// checkSafety applies both checkers to a healed pair.
func (p pair) checkSafety(t testing.TB) {
	t.Helper()
	must.NoError(t, checkOnePrimaryComponent(t, p.Members))
	for _, m := range p.Members {
		must.NoError(t, p.checkNoWriteLost(t, p.Client.Writes(), m))
	}
}

// startGarbd starts Galera's own arbitrator on a new host, and waits until it has joined.
func (s *service) startGarbd(t testing.TB, host *lab.Host, members []*pairs.Member) *lab.Process {
	garbd := host.MustStart(t, lab.Command{Dir: t.TempDir(), Argv: []string{
		"garbd", "--group", "shop", "--address", "gcomm://" + members[0].Host.IP() + "," + members[1].Host.IP(),
	}})
	s.waitSynced(t, 3, members...)
	return garbd
}
