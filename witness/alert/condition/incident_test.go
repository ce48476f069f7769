package condition

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/host"
)

// listIncidents returns the title of each incident, followed by the clusters of its conditions.
func (w *fixture) listIncidents(canReadHosts bool) string {
	v := w.View()
	return formatIncidents(v, w.evaluator.Conditions(v).List(), canReadHosts)
}

func formatIncidents(v witness.View, all []alert.Condition, canReadHosts bool) string {
	var conditions []*alert.Condition
	for i := range all {
		all[i].Severity = alert.KindOf(all[i].Kind).Severity
		conditions = append(conditions, &all[i])
	}
	var lines []string
	for _, incident := range GroupIncidents(v, conditions, func(string) bool { return canReadHosts }) {
		var clusters []string
		for _, c := range incident.Conditions {
			clusters = append(clusters, c.Cluster)
		}
		lines = append(lines, fmt.Sprint(incident.Title, " ", sortedUnique(clusters)))
	}
	slices.Sort(lines)
	return strings.Join(lines, "; ")
}

func TestASiteFailureIsOneIncident(t *testing.T) {
	w := newFixture(t, 2)
	must.Equal(t, w.listIncidents(true), "")
	w.failOver(0)
	w.failOver(1)
	w.SetAlive("w2", "w3")
	must.Equal(t, w.listIncidents(true), "Site s1 is down [c0 c1]")
}

func TestAHostFailureIsNamedOnlyToUsersWhoMayViewTheHost(t *testing.T) {
	w := newFixture(t, 2)
	w.failOver(1)
	must.Equal(t, w.listIncidents(true), "Host c1-1 is fenced [c1]")
	must.Equal(t, strings.Contains(w.listIncidents(false), "c1-1"), false)
}

func TestSimilarIncidentsAreMerged(t *testing.T) {
	w := newFixture(t, maxSimilarIncidents+1)
	for c := range maxSimilarIncidents + 1 {
		w.failOver(c)
	}
	must.Equal(t, w.listIncidents(true), "4 hosts have failed [c0 c1 c2 c3]")
}

func TestEveryKindHasAShortTitle(t *testing.T) {
	for _, kind := range alert.Kinds {
		title := describeCause(&alert.Condition{Kind: kind.ID, Cluster: "orders", Host: "db1", Site: "north"})
		must.Equal(t, len(title) <= 100, true, title)
	}
	must.Equal(t, describeCause(&alert.Condition{Kind: alert.ClusterDown, Cluster: "orders"}), "Cluster orders is down")
	must.Equal(t, describeCause(&alert.Condition{Kind: alert.Degraded, Cluster: "orders"}),
		"A cluster member is down (orders)")
}

func TestAHostIsUpOnlyWhileItIsInContact(t *testing.T) {
	w := newFixture(t, 1)
	status := func() string { return HostStatus(w.View(), "c0-2") }
	must.Equal(t, status(), api.HostUp)

	// A firewall blocks the probes, but the member is still connected to w1.
	w.reportSignal(host.SignalSession, "c0-2", false, "w1")
	w.reportSignal(host.SignalReach, "c0-2", true, "w2", "w3")
	must.Equal(t, status(), api.HostUp)
	w.SetAlive("w2", "w3")
	must.Equal(t, status(), api.HostUnreachable, "the report of a failed witness is outdated")

	w.reportSignal(host.SignalReach, "c0-2", false, "w2", "w3")
	w.ExpireLease(t, leaseID(0, 2))
	must.Equal(t, status(), api.HostUnknown)

	w.noQuorumFor = time.Minute
	must.Equal(t, HostStatus(w.View(), "c0-1"), api.HostUnknown)
}

func TestALoweredSeverityDoesNotHideAnOutage(t *testing.T) {
	conditions := []*alert.Condition{
		{Kind: alert.ClusterDown, Subject: "cluster/c0", Cluster: "c0", Severity: alert.Info},
		{Kind: alert.UntestedDevice, Subject: "untested-device/c0", Cluster: "c0", Severity: alert.Info},
	}
	incidents := GroupIncidents(newFixture(t, 1).View(), conditions, func(string) bool { return true })
	must.Equal(t, len(incidents), 1)
	must.Equal(t, incidents[0].Title, "Cluster c0 is down")
}

func TestAFencedHostThatRunsAgainIsNotShownAsFenced(t *testing.T) {
	w := newFixture(t, 1)
	w.failOver(0)
	// The device has reported Off although the host is alive.
	seenRunning := host.Observation{Kind: host.SignalPower, Host: "c0-1", Device: "c0-1", Down: true, Detail: "alive"}
	w.Must(t, host.Observe{Witness: "w3", Items: []host.Observation{seenRunning}})
	must.Equal(t, HostStatus(w.View(), "c0-1"), api.HostFenceLost)
}

func TestAHostThatMayWriteAgainIsNeverMerged(t *testing.T) {
	w := newFixture(t, maxSimilarIncidents+2)
	for c := range maxSimilarIncidents + 2 {
		w.failOver(c)
	}
	seenRunning := host.Observation{Kind: host.SignalPower, Host: "c0-1", Device: "c0-1", Down: true, Detail: "alive"}
	w.Must(t, host.Observe{Witness: "w3", Items: []host.Observation{seenRunning}})
	must.Contain(t, w.listIncidents(true), "4 hosts have failed", "Host c0-1 was fenced, but may be able to write")
}

func TestAFailedReplicaDoesNotExplainAFailover(t *testing.T) {
	w := newFixture(t, 1)
	w.handOver(0) // The host of the old primary keeps running.
	w.reportSignal(host.SignalReach, "c0-3", true, witnessNames...)
	failover := []alert.Condition{{Kind: alert.Failover, Subject: "cluster/c0", Cluster: "c0"}}
	must.Equal(t, formatIncidents(w.View(), failover, true), describeCause(&failover[0])+" [c0]")
}

func TestAnEarlierHostFailureDoesNotHideThatOfThePrimary(t *testing.T) {
	w := newFixture(t, 1)
	w.handOver(0)
	w.reportSignal(host.SignalReach, "c0-1", true, witnessNames...)
	w.ExpireLease(t, leaseID(0, 2))
	w.decideAndComplete(cluster.OutcomeConfirmed, host.EvidenceObservedOff)
	must.Equal(t, w.listIncidents(true), "Host c0-2 is fenced [c0]")
}
