//go:build integration

package disasters

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/patroni"
	"github.com/quorate/quorate/test/probe"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/forecast"
	"github.com/quorate/quorate/witness/host"
)

// onlyEvidence has one configuration for each kind of evidence that needs no fence device. Evidence
// is the reason for which the witnesses conclude that the old primary can no longer commit.
var onlyEvidence = map[host.Evidence]configuration{
	host.EvidenceSyncReplication: withSyncOnly,
	host.EvidenceSelfFenced:      withWatchdog,
}

// TestWANCutsWithHungPatroni cuts off a primary whose Patroni cannot step down. The cuts are
// divided between four clusters, two for each kind of evidence.
func TestWANCutsWithHungPatroni(t *testing.T) {
	requireFull(t)
	cuts := readCount(t, "QUORATE_ROUNDS", 50)
	evidenceKinds := []host.Evidence{
		host.EvidenceSyncReplication, host.EvidenceSelfFenced, host.EvidenceSyncReplication, host.EvidenceSelfFenced,
	}
	tests := newParallelTests(t)
	for first, evidence := range evidenceKinds[:min(cuts, len(evidenceKinds))] {
		tests.start(fmt.Sprint(evidence, "-", first+1), func(t *testing.T) {
			d := deployWithQuorate(t, onlyEvidence[evidence])
			d.liftRateLimits(t)
			for cut := first; cut < cuts; cut += len(evidenceKinds) {
				old, clients := d.prepareFailure(t)
				lab.Sleep(t, rand.N(loopWait))
				d.cutOffHungPrimary(t, old, evidence)
				d.waitRedundant(t)
				t.Logf("cut %d: %d rows lost", cut+1, clients.stopAndVerify(t))
			}
		})
	}
	tests.wait()
}

// prepareFailure starts clients, and waits until the witnesses forecast an automatic failover for
// the loss of a site. It returns the primary and the clients.
func (d *deployment) prepareFailure(t *testing.T) (*patroni.Member, *clients) {
	t.Helper()
	primary := d.waitRedundant(t)
	clients := d.startClients(t, writeEvery)
	d.waitForecast(t, cluster.ScenarioSite, forecast.Automatic)
	return primary, clients
}

// cutOffHungPrimary stops Patroni on the primary, cuts its site off until a successor has accepted
// writes for a loop, and then checks that the old primary is reset or fenced.
func (d *deployment) cutOffHungPrimary(t *testing.T, old *patroni.Member, evidence host.Evidence) {
	t.Helper()
	cutAt := time.Now()
	old.Signal(syscall.SIGSTOP)
	d.wan.Cut(t, d.siteOf[old.Host])
	first := d.waitSuccessor(t, old)
	t.Logf("%s was cut off, outage %.1f s", old.Name, first.At.Sub(cutAt).Seconds())
	must.Equal(t, host.Evidence(d.waitClusterView(t).LastRelease.Evidence), evidence, "as the evidence")
	lab.Sleep(t, loopWait) // Clients at both sites now try to commit at the same time.

	if d.watchdog {
		isInTime := func(reset time.Time) bool { return reset.After(cutAt) && reset.Before(first.At) }
		if !slices.ContainsFunc(old.Watchdog.Resets(), isInTime) {
			t.Errorf("the successor accepted a commit before the watchdog had reset %s", old.Name)
		}
		d.healMember(t, old)
		return
	}
	requireNotInRecovery(t, old)
	d.healMember(t, old)
	d.bmcs[old.Host].WaitOff(t, recoveryTimeout, cutAt)
}

// healMember undoes every cut of a member's host, its BMC and its site.
func (d *deployment) healMember(t *testing.T, m *patroni.Member) {
	t.Helper()
	d.lab.Heal(t, m.Host)
	d.lab.Heal(t, d.bmcs[m.Host].Host)
	d.lab.Heal(t, d.store.Hosts()[slices.Index(sites, d.siteOf[m.Host])])
	d.wan.Heal(t, d.siteOf[m.Host])
}

// requireNotInRecovery checks that an old primary has not stepped down. This shows that only the
// missing standby keeps it from committing.
func requireNotInRecovery(t *testing.T, m *patroni.Member) {
	t.Helper()
	conn := must.Get(m.Connect(t.Context()))(t)
	defer conn.Close(context.Background())
	var inRecovery bool
	must.NoError(t, conn.QueryRow(t.Context(), "SELECT pg_is_in_recovery()").Scan(&inRecovery))
	if inRecovery {
		t.Errorf("%s has stepped down although its Patroni hangs", m.Name)
	}
}

// TestFailsafePrimaryIsCutOff separates the primary's site from the majority of the witnesses for
// two leases. The primary keeps running because of failsafe_mode, and feeds its watchdog. Then it
// loses its standby too.
//
// The witness at the primary's site stays reachable and has no quorum. If all witnesses timed out,
// Patroni 3.0.2 could demote the primary despite failsafe_mode.
func TestFailsafePrimaryIsCutOff(t *testing.T) {
	requireFull(t)
	tests := newParallelTests(t)
	for evidence, config := range onlyEvidence {
		tests.start(string(evidence), func(t *testing.T) {
			d := deployWithQuorate(t, config)
			old, clients := d.prepareFailure(t)
			local := d.store.Hosts()[slices.Index(sites, d.siteOf[old.Host])]
			majority := slices.DeleteFunc(d.store.Hosts(), func(h *lab.Host) bool { return h == local })
			d.lab.Partition(t, []*lab.Host{old.Host, d.bmcs[old.Host].Host, local}, majority)
			lab.Sleep(t, 2*ttl)
			clients.waitCommitOn(t, old)

			d.cutOffHungPrimary(t, old, evidence)
			d.waitRedundant(t)
			clients.stopAndVerify(t)
		})
	}
	tests.wait()
}

// waitCommitOn waits until a member acknowledges another commit of the client outside of all sites.
func (c *clients) waitCommitOn(t *testing.T, m *patroni.Member) {
	t.Helper()
	since := time.Now()
	lab.WaitFor(t, lab.DefaultTimeout, "a commit on "+m.Name, func() bool {
		isWanted := func(a probe.Ack) bool { return a.At.After(since) && a.Node == m.Host.IP() }
		return slices.ContainsFunc(c.remote[0].Acked(), isWanted)
	})
}

// TestReturningPrimaryKeepsItsPower cuts off a healthy primary with a tested BMC for at least two
// lease periods. No host may be powered off when the site returns.
func TestReturningPrimaryKeepsItsPower(t *testing.T) {
	requireFull(t)
	cases := []struct {
		name     string
		config   configuration
		forecast string
	}{
		{"replaced", withSyncOnly, forecast.Automatic},
		{"reset-by-watchdog", withWatchdog, forecast.Automatic},
		{"blocked", configuration{}, forecast.Manual},
	}
	tests := newParallelTests(t)
	for _, c := range cases {
		tests.start(c.name, func(t *testing.T) {
			d := deployWithQuorate(t, c.config)
			d.testFenceDevices(t, clusterName)
			old := d.waitRedundant(t)
			clients := d.startClients(t, writeEvery)
			d.waitForecast(t, cluster.ScenarioSite, c.forecast)

			cutAt := time.Now()
			d.wan.Cut(t, d.siteOf[old.Host])
			lab.Sleep(t, 2*ttl+rand.N(ttl)) // The return falls at any point between two fencing attempts.
			must.Equal(t, d.waitClusterView(t).Primary != old.Name, c.forecast == forecast.Automatic,
				"for: it was replaced")
			d.wan.Heal(t, d.siteOf[old.Host])
			d.waitRedundant(t)
			lab.Sleep(t, ttl) // A late power-off would have happened by now.
			d.requireNoPowerOff(t, cutAt)
			d.waitRedundant(t)
			clients.stopAndVerify(t)
		})
	}
	tests.wait()
}

// requireNoPowerOff fails the test if any BMC has powered its host off since the given time.
func (d *deployment) requireNoPowerOff(t *testing.T, since time.Time) {
	t.Helper()
	for h, bmc := range d.bmcs {
		if off, err := bmc.OffSince(since); err == nil {
			t.Errorf("%s was powered off at %s", h.Name(), off.At.Format(time.TimeOnly))
		}
	}
}

// TestQuorumCommit checks failovers in a cluster of three members, in which either standby can
// acknowledge a commit.
func TestQuorumCommit(t *testing.T) {
	requireFull(t)
	if version := findVersion(t, "patroni"); strings.HasPrefix(version, "patroni 3.") {
		t.Skip("quorum commit needs Patroni 4, and this is " + version)
	}
	d := deployWithQuorate(t, configuration{synchronous: "quorum", members: 3})
	d.liftRateLimits(t)

	old, clients := d.prepareFailure(t)
	d.cutOffHungPrimary(t, old, host.EvidenceSyncReplication)
	d.waitRedundant(t)
	clients.stopAndVerify(t)

	// The primary now keeps its connection to one standby, which acknowledges commits until it is
	// detached. The successor must not accept writes before that.
	old, clients = d.prepareFailure(t)
	bmc := d.bmcs[old.Host].Host
	cutAt := time.Now()
	old.Signal(syscall.SIGSTOP)
	d.lab.Partition(t, []*lab.Host{old.Host, bmc}, append(d.store.Hosts(), d.cluster.Replica(old).Host))
	t.Logf("%s kept one standby, outage %.1f s", old.Name, d.waitSuccessor(t, old).At.Sub(cutAt).Seconds())
	must.Equal(t, host.Evidence(d.waitClusterView(t).LastRelease.Evidence), host.EvidenceSyncReplication,
		"as the evidence")
	lab.Sleep(t, loopWait)
	requireNotInRecovery(t, old)
	d.healMember(t, old)
	d.bmcs[old.Host].WaitOff(t, recoveryTimeout, cutAt)
	d.waitRedundant(t)
	clients.stopAndVerify(t)
}
