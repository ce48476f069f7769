package risk

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/forecast"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/service"
	"github.com/quorate/quorate/witness/service/whatif"
)

// breadth orders the kinds of infrastructure by how much they contain. A hypervisor is connected to
// a power feed and to an uplink, and all three are at a site.
var breadth = map[service.Kind]int{
	service.KindWitness:    0,
	service.KindHost:       1,
	service.KindHypervisor: 2,
	service.KindFeed:       3,
	service.KindUplink:     3,
	service.KindSite:       4,
}

// failoverKinds lists the risks that are visible only if a cluster can fail over.
var failoverKinds = []string{KindNoFencing, KindNoStandby, KindSplitBrain, KindSlowRecovery, KindDataLoss}

// failure is the effect on one cluster of losing one component.
type failure struct {
	lost service.Component
	forecast.Effect
}

// predictFailures predicts the loss of each component that can affect a cluster alone. It returns
// the failures that cause or may cause an outage, ordered by breadth.
func (a *analyzer) predictFailures(c *cluster.Cluster) []failure {
	components := a.whatif.HostComponents(c.Spec)
	for _, lost := range a.quorumComponents {
		if !slices.Contains(components, lost) {
			components = append(components, lost)
		}
	}
	slices.SortStableFunc(components, func(x, y service.Component) int { return breadth[x.Kind()] - breadth[y.Kind()] })

	out := make([]failure, 0, len(components))
	for _, lost := range components {
		scenario := a.scenarios[lost]
		if scenario == nil {
			scenario = a.whatif.Lose(lost)
			a.scenarios[lost] = scenario
		}
		if effect := scenario.ClusterEffect(c); effect.Outcome.Rank() > forecast.OutcomeDegraded.Rank() {
			out = append(out, failure{lost, effect})
		}
	}
	return out
}

// assessFailures runs the rules about the failures that can affect a cluster.
func (a *analyzer) assessFailures(c *usedCluster) {
	stops, recoveries := a.stops[:0], a.recoveries[:0]
	for i := range c.prediction.failures {
		switch f := &c.prediction.failures[i]; {
		case f.Outcome == forecast.OutcomeStops:
			stops = append(stops, *f)
		case f.Outcome.RecoversAutomatically():
			recoveries = append(recoveries, *f)
		case f.Outcome == forecast.OutcomeUnknown || f.Outcome == forecast.OutcomeAlreadyDown:
			a.addUnknownFailure(c, f)
		}
	}
	a.stops, a.recoveries = stops, recoveries
	a.addStops(c, stops)
	a.assessSharedLocations(c, stops)
	if !slices.ContainsFunc(recoveries, func(f failure) bool { return f.Outcome == forecast.OutcomeFailsOver }) {
		a.markUndecided(c.component, failoverKinds...)
	}
	a.assessRecoveryTime(c, recoveries)
	a.assessEvidence(c, recoveries)
	// If a failure leaves no successor, the data loss is unknown, but that failure is a risk anyway.
	hasNoEstimate := func(f failure) bool { return f.DataLoss.Kind != forecast.LossPossible }
	a.assessDataLoss(c, append(recoveries, slices.DeleteFunc(stops, hasNoEstimate)...))
}

// addUnknownFailure records that the effect of a failure cannot be predicted.
func (a *analyzer) addUnknownFailure(c *usedCluster, f *failure) {
	unknown := finding{cluster: c.Name, services: c.services, detail: c.Name + ": " + f.Reason}
	switch f.Cause {
	case forecast.CauseUnknownSite: // The rules about placement report the missing sites.
		a.markUndecided(f.lost, KindSinglePoint, KindWitnessQuorum)
		return
	case forecast.CauseUnknownFencing:
		a.markUndecided(c.component, failoverKinds...)
		unknown.kind = KindNoFencing
		unknown.subject = "not-visible"
		unknown.text = "It is unknown whether a failed member of {clusters} could be fenced."
		unknown.remedy = "Run `witnessctl status`, and follow the steps that it shows for the cluster."
	default:
		a.undecidedClusters[c.Name] = true
		unknown.kind = KindNoFailover
		unknown.subject = "not-running"
		unknown.text = "Failures of {clusters} cannot be simulated, because there is no stable primary."
		unknown.remedy = "Start the cluster, or wait until its failover, switchover or maintenance has ended."
	}
	unknown.command = "witnessctl status"
	a.addUnknown(unknown)
}

// addStops records the failures that stop a cluster, which must be ordered by breadth. If several
// failures stop the cluster for the same reason, the narrowest one is the risk, and implies the
// others. For example, two members on one hypervisor also share its power feed and its site.
func (a *analyzer) addStops(c *usedCluster, stops []failure) {
	findings := make([]finding, len(stops))
	for i := range stops {
		findings[i] = describeStop(c, &stops[i])
		for j := range i {
			if !findings[j].isImplied && impliesStop(&stops[j], &stops[i], &findings[j], &findings[i]) {
				findings[i].isImplied = true
				findings[j].related = append(findings[j].related, stops[i].lost)
				break
			}
		}
	}
	for _, f := range findings {
		a.addRisk(f)
	}
}

// impliesStop reports whether a failure has the same root cause as a later, at least as broad one.
func impliesStop(first, later *failure, firstFinding, laterFinding *finding) bool {
	if firstFinding.id() == laterFinding.id() {
		return true
	}
	isNarrower := breadth[first.lost.Kind()] < breadth[later.lost.Kind()]
	if firstFinding.kind == KindWitnessQuorum && laterFinding.kind == KindWitnessQuorum {
		// If the quorum needs one witness, it needs each of the remaining witnesses.
		return isNarrower || first.lost.Kind() == service.KindWitness
	}
	return isNarrower && first.Cause == later.Cause
}

// describeStop returns the finding for a failure that stops a cluster. The root cause is the lost
// component if too much depends on that component, and otherwise the setup of the cluster.
func describeStop(c *usedCluster, f *failure) finding {
	out := finding{
		component: c.component,
		cluster:   c.Name,
		services:  c.services,
		detail:    c.Name + ": " + f.Reason,
		command:   "witnessctl cluster show " + c.Name,
	}
	var effect string
	isSharedByCandidates := f.Cause == forecast.CauseNoSuccessor && f.lost.Kind() != service.KindHost
	switch {
	case f.Cause == forecast.CauseAllMembersLost || isSharedByCandidates:
		out.kind = KindSinglePoint
		effect = "would stop {clusters}, and therefore {services}"
		out.remedy = singlePointRemedies[f.lost.Kind()]
		if !isSharedByCandidates {
			out.detail = "no member would be left to take over" // All clusters have the same reason.
		}
	case f.Cause == forecast.CauseWitnessQuorum || f.Cause == forecast.CauseNoDNS:
		out.kind = KindWitnessQuorum
		out.needsFullAccess = true
		out.detail = f.Reason // Most clusters have the same reason.
		effect = "would break the witness quorum and stop {services}"
		out.remedy = "Relocate a witness so that a majority of the witnesses would survive the loss " +
			"of " + f.lost.Describe() + "."
		if f.lost.Kind() == service.KindWitness {
			out.remedy = "Restore any witness that is already down. Keep at least three healthy witnesses running, " +
				"each at a different site."
		}
	case f.Cause == forecast.CauseNoFencing:
		out.kind = KindNoFencing
		effect = "would stop {services}, because the primary of {clusters} cannot be fenced"
		out.remedy = "Add a fence device that still works after this failure. Alternatively, set up a watchdog or " +
			"synchronous replication."
		if f.lost.Kind() == service.KindHypervisor {
			out.remedy = "Set up synchronous replication, so that an isolated primary cannot commit writes. " +
				"For alternatives, see docs/guides/virtual-machines.md."
		}
	case f.Cause == forecast.CauseNoStandby:
		out.kind = KindNoStandby
		effect = "would block commits on {clusters}, and therefore stop {services}"
		out.remedy = "Add a synchronous standby that survives this failure, or turn off synchronous_mode_strict."
	default:
		out.kind = KindNoFailover
		effect = "would stop {services}, because {clusters} cannot fail over"
		out.remedy = "Make sure that a replica is running and can be promoted, and that maintenance mode is off."
	}
	if out.kind == KindSinglePoint || out.kind == KindWitnessQuorum {
		out.component = f.lost
		out.command = whatifCommand(f.lost)
	}
	out.text = "Losing " + f.lost.Describe() + " " + effect + "."
	return out
}

var singlePointRemedies = map[service.Kind]string{
	service.KindHost:       "Add a replica on a host at another site.",
	service.KindHypervisor: "Move a member to another hypervisor, preferably at another site.",
	service.KindFeed:       "Give the hosts a second power feed, or move a member to another site.",
	service.KindUplink:     "Give the hosts a second uplink, or move a member to another site.",
	service.KindSite:       "At another site, run a replica that can be promoted.",
}

func whatifCommand(lost service.Component) string {
	return "witnessctl whatif --lose " + quoteArgument(string(lost))
}

// assessRecoveryTime compares the longest automatic recovery of a cluster with the RTOs.
func (a *analyzer) assessRecoveryTime(c *usedCluster, recoveries []failure) {
	if len(recoveries) == 0 {
		return
	}
	slowest := slices.MaxFunc(recoveries, func(x, y failure) int { return cmp.Compare(x.Seconds, y.Seconds) })
	outage := time.Duration(slowest.Seconds * float64(time.Second))
	services := a.servicesWithRTOBelow(c.services, outage)
	if len(services) == 0 {
		return
	}
	a.addRisk(finding{
		kind:      KindSlowRecovery,
		component: c.component,
		text: fmt.Sprintf("Losing %s would stop {clusters} for about %s, longer than the RTO of {services}.",
			slowest.lost.Describe(), textutil.FormatAge(outage)),
		detail:   slowest.Reason,
		remedy:   "Shorten the cluster's leader lease (TTL), test its fence devices, or agree on a longer RTO.",
		command:  whatifCommand(slowest.lost),
		cluster:  c.Name,
		services: services,
	})
}

// assessEvidence reports failovers that would not rely on verified evidence.
func (a *analyzer) assessEvidence(c *usedCluster, recoveries []failure) {
	if i := slices.IndexFunc(recoveries, func(f failure) bool { return f.Assumption }); i >= 0 {
		a.addRisk(finding{
			kind:      KindSplitBrain,
			component: c.component,
			text:      "Cluster {clusters} fails over without fencing, which risks split-brain for {services}.",
			detail: "if " + recoveries[i].lost.Describe() + " fails, " +
				"nothing confirms that the old primary has stopped",
			remedy: "Configure the cluster to require fencing. " +
				"Then set up a fence device, a watchdog or synchronous replication.",
			command:  "witnessctl cluster show " + c.Name,
			cluster:  c.Name,
			services: c.services,
		})
	}
	isByStorage := func(f failure) bool { return f.Untested && f.Evidence == host.EvidenceStorage }
	if slices.ContainsFunc(recoveries, isByStorage) {
		a.addUnknown(finding{
			kind:     KindNoFencing,
			subject:  "storage",
			text:     "It is unknown whether the Ceph blocklist would stop all writes of {clusters}.",
			remedy:   "Test the storage fence of each host manually, as described in docs/guides/ceph-fencing.md.",
			cluster:  c.Name,
			services: c.services,
		})
	}
	if slices.ContainsFunc(recoveries, func(f failure) bool { return f.Untested && !isByStorage(f) }) {
		a.addUnknown(finding{
			kind:     KindNoFencing,
			subject:  "untested",
			text:     "It is unknown whether fencing works for {clusters}, because a fence device is untested.",
			remedy:   "Test the fence devices of each cluster with `witnessctl cluster test-fencing`.",
			cluster:  c.Name,
			services: c.services,
		})
	}
}

// assessDataLoss compares the data loss of each failure with the RPOs. It modifies the list.
func (a *analyzer) assessDataLoss(c *usedCluster, failures []failure) {
	// Most failures of a cluster lose the same data, and the first of them represents the others.
	failures = slices.CompactFunc(failures, func(x, y failure) bool { return x.DataLoss == y.DataLoss })
	for i, name := range c.dataOwners {
		rpo := a.graph.Objectives(name).RPO
		findVerdict := func(verdict string) int {
			return slices.IndexFunc(failures, func(f failure) bool {
				return whatif.CheckRPO(f.DataLoss, rpo).Verdict == verdict
			})
		}
		f := finding{kind: KindDataLoss, cluster: c.Name, services: c.dataOwners[i : i+1]}
		if missed := findVerdict(whatif.VerdictMissed); missed >= 0 {
			worst := &failures[missed]
			f.component = c.component
			f.text = "Cluster {clusters} replicates asynchronously, so data loss can exceed the RPO of {services}."
			f.detail = "expected data loss if " + worst.lost.Describe() + " fails: " + worst.DataLoss.Text
			f.remedy = "Turn on synchronous replication, or agree on a longer RPO."
			f.command = whatifCommand(worst.lost)
			a.addRisk(f)
		} else if findVerdict(whatif.VerdictUnknown) >= 0 {
			a.markUndecided(c.component, KindDataLoss)
			f.subject = "not-measured"
			f.text = "It is unknown whether {clusters} can meet the RPO, because replication lag is not measured."
			f.remedy = "Measure the lag as described in docs/guides/measuring.md, or use synchronous replication."
			a.addUnknown(f)
		}
	}
}
