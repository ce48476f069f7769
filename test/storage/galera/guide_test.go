//go:build integration

package galera

import (
	"context"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/pairs"
)

// runAsOperator runs a witnessctl command that requires an author and a reason. It repeats a
// command that is refused, for example during a Raft election or while a lease is still valid.
func (p pair) runAsOperator(t *testing.T, args ...string) {
	t.Helper()
	must.NoError(t, lab.PollEvery(t.Context(), lab.DefaultTimeout, time.Second, args[0],
		func(ctx context.Context) error {
			_, err := p.Witnesses.TryCtl(ctx, append(args, "--by", "anna", "--reason", "a test")...)
			return err
		}))
}

func (p pair) waitShown(t *testing.T, want string) {
	t.Helper()
	lab.WaitText(t, lab.DefaultTimeout, func(ctx context.Context) (string, error) {
		lab.Sleep(t, time.Second)
		out, _ := p.Witnesses.TryCtl(ctx, "cluster", "show", pairs.LeaseName)
		return strings.Join(strings.Fields(out), " "), nil
	}, want)
}

// TestReplaceGarbd follows the guide on a running cluster. No write may fail.
func TestReplaceGarbd(t *testing.T) {
	t.Parallel()
	p := preparePair(t, false)
	a, b := p.Members[0], p.Members[1]
	garbd := p.startGarbd(t, p.Lab.AddHost(t, "garbd", 60), p.Members)
	began := time.Now()

	safe := lab.ReadFile(t, a.Dir, "my.cnf")
	lab.WriteFile(t, a.Dir, "my.cnf",
		safe+"wsrep_cluster_address = gcomm://\nwsrep_provider_options = pc.ignore_sb=1\n")
	p.execSQL(t, a, "CREATE TABLE shop.old (n INT) ENGINE = MyISAM; SET GLOBAL innodb_flush_log_at_trx_commit = 2; "+
		"SET GLOBAL wsrep_provider_options = 'pc.weight=2'")
	check := []string{lab.Build(t, "cmd/witness-agent"), "galera-check", "--config", a.Config()}
	out, err := a.Host.TryRun(t.Context(), check...)
	must.NoError(t, lab.ErrorUnless(lab.ExitCode(err) == 2, err))
	must.NoError(t, lab.CheckContains(out, "wsrep_cluster_address", "pc.recovery", "pc.ignore_sb", "pc.weight", "garbd",
		"innodb_flush_log_at_trx_commit", "shop.old"))
	lab.WriteFile(t, a.Dir, "my.cnf", safe)
	p.execSQL(t, a, "DROP TABLE shop.old; SET GLOBAL innodb_flush_log_at_trx_commit = 1; "+
		"SET GLOBAL wsrep_provider_options = 'pc.weight=1'")

	a.StartAgent(t)
	b.StartAgent(t)
	p.waitShown(t, "is unsafe: the Galera cluster has more than two nodes")
	garbd.Stop(t)
	holder := p.healBoth(t)
	must.NoError(t, lab.CheckContains(a.Host.Run(t, append(check, "-o", "json")...), `"passed":true`))
	p.waitShown(t, "co-primary")
	holder.Agent.Stop(t)
	p.healBoth(t)
	p.runAsOperator(t, "switchover", pairs.LeaseName)
	holder = p.healBoth(t)
	for _, w := range p.Client.Writes() {
		if w.Start.After(began) && !w.Acked {
			t.Fatalf("a write failed: %+v", w)
		}
	}

	// A commit on one node aborts a conflicting transaction on the other.
	tx := must.Get(p.connect(a).BeginTx(t.Context(), nil))(t)
	must.Get(tx.Exec("INSERT INTO shop.t VALUES (-1)"))(t)
	must.NoError(t, p.Write(t.Context(), b, -1))
	must.NoError(t, lab.ErrorUnless(tx.Commit() != nil, "no conflict"))
	metric := regexp.MustCompile(`quorate_cluster_certification_conflicts_total\{.*member="a".*\} 1`)
	lab.Wait(t, lab.DefaultTimeout, "the conflict in the metrics", func(ctx context.Context) error {
		lab.Sleep(t, time.Second)
		_, page, err := p.Witnesses.Client.APIClient(lab.DefaultTimeout, nil).Call(ctx, "GET",
			p.Witnesses.Nodes[0].URL()+"/metrics", "", nil)
		return lab.ErrorUnless(metric.MatchString(page), err)
	})

	// In maintenance mode, a stopped server stays stopped.
	p.runAsOperator(t, "cluster", "pause", pairs.LeaseName)
	round{pair: p, t: t, m: holder.Peer}.shutDown()
	lab.Sleep(t, 2*p.TTL)
	p.waitShown(t, "the server is stopped")
	p.runAsOperator(t, "cluster", "resume", pairs.LeaseName)
	p.healBoth(t)
	p.checkSafety(t)
}

// A node that rejects clients must lose the lease, and must not keep the other node from continuing.
func TestNodeThatRejectsClients(t *testing.T) {
	t.Parallel()
	p := preparePair(t, false)
	waitHolder := func(m *pairs.Member) {
		lab.Wait(t, lab.DefaultTimeout, "the lease on "+m.Name, func(ctx context.Context) error {
			view, err := p.View(ctx)
			if err != nil {
				return err
			}
			return lab.ErrorUnless(view.Primary == m.Name && !view.SurvivesHostFailure(), view)
		})
	}
	holder := p.healBoth(t)
	p.execSQL(t, holder, "SET GLOBAL read_only = ON")
	waitHolder(holder.Peer)
	p.execSQL(t, holder, "SET GLOBAL read_only = OFF")

	holder = p.healBoth(t)
	p.execSQL(t, holder, "SET GLOBAL wsrep_reject_queries = 'ALL'")
	waitHolder(holder.Peer)
	p.waitShown(t, "wsrep_reject_queries")
	p.CutPower(t, holder)
	round{pair: p, t: t, m: holder}.expectSurvivor()
	p.healBoth(t)
	p.checkSafety(t)
}

// This is the failure in which TestCheckersDetectManualBootstrap loses a write.
func TestLastWriteSurvivesSiteLoss(t *testing.T) {
	t.Parallel()
	p := preparePair(t, false)
	holder := p.healBoth(t)
	wan := p.Lab.AddWAN(t, lab.Link{RoundTrip: slowLink.RoundTrip / 2})
	wan.Place(t, holder.Name, holder.Host)
	last := p.writeAndCut(t, wan, holder, -1)
	round{pair: p, t: t, m: holder}.expectSurvivor()
	must.NoError(t, p.checkNoWriteLost(t, append(p.Client.Writes(), last), holder.Peer))
}

// The node with the newest data is lost, so the other node must wait for an operator.
func TestForcedBootstrap(t *testing.T) {
	t.Parallel()
	p := preparePair(t, false)
	newest := p.healBoth(t)
	stale := newest.Peer
	p.Lab.Isolate(t, stale.Host)
	round{pair: p, t: t, m: stale}.expectSurvivor()
	must.NoError(t, p.Write(t.Context(), newest, -1))
	p.CutPower(t, newest)
	lostAt := time.Now()
	p.Lab.Heal(t, stale.Host)
	p.waitShown(t, "may still be accepting writes, separately from the other Galera node")
	p.runAsOperator(t, "fence", "confirm-off", newest.Host.Name())
	lab.Sleep(t, p.TTL)
	must.NoError(t, lab.ErrorUnless(p.Client.CheckAckedSince(lostAt, "") != nil, "a write on the stale node"))
	p.waitShown(t, "--override")
	p.runAsOperator(t, "switchover", pairs.LeaseName, "--to", stale.Name, "--override", "lease.behind")
	waitWrite(t, p.Client, stale.Name)

	// The lost node was alone, and boots while it is still cut off. It must give up.
	if _, err := newest.Host.TryRun(t.Context(), "sh", newest.Dir+"/start"); err == nil {
		t.Fatal("the fenced node started without the other node")
	}
	p.Lab.Heal(t, newest.Host)
	newest.StartAgent(t)
	p.waitSynced(t, 2, p.Members...)
	if p.checkNoWriteLost(t, []pairs.Write{{Row: -1, Acked: true}}, newest) == nil {
		t.Fatal("the nodes have diverged, because the returning node kept a write that the other node lacks")
	}
	p.healBoth(t)
}

// An operator who bootstraps the wrong node must not cost the only copy of the newest writes.
func TestManualBootstrapKeepsNewerData(t *testing.T) {
	t.Parallel()
	p := preparePair(t, false)
	newest := p.healBoth(t)
	stale := newest.Peer
	p.CutPower(t, stale)
	round{pair: p, t: t, m: stale}.expectSurvivor()
	for row := range int64(500) {
		must.NoError(t, p.Write(t.Context(), newest, -1-row))
	}
	p.CutPower(t, newest)
	// The second bootstrap starts above the position at which the witnesses saw the last component.
	for attempt := range int64(2) {
		stale.Host.KillAll(t)
		// The killed server can hold its lock a little longer, and the start script would then do nothing.
		stale.Host.Run(t, "flock", "--wait", "60", stale.Dir+"/lock", "true")
		stale.Host.Run(t, "sed", "-i", "s/safe_to_bootstrap: 0/safe_to_bootstrap: 1/", stale.Dir+"/data/grastate.dat")
		stale.Host.Run(t, "sh", stale.Dir+"/start", "--wsrep-new-cluster")
		p.waitSynced(t, 1, stale)
		for row := range int64(20) {
			must.NoError(t, p.Write(t.Context(), stale, -1000*(attempt+1)-row))
		}
	}
	for _, m := range p.Members {
		p.Lab.Heal(t, m.Host)
		m.StartAgent(t)
	}
	p.waitShown(t, "writes that the other node lacks")
	lab.Sleep(t, 2*p.TTL)
	p.waitSynced(t, 1, stale)
}
