package lease

import (
	"cmp"
	"fmt"
	"time"

	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
)

// requiresSelfFencing reports whether only the agent's self-fencing can show that a failed primary
// has stopped. This is the case if the cluster uses no fence devices and does not rely on lease
// expiry.
func requiresSelfFencing(spec *cluster.ClusterSpec) bool {
	return spec.Fencing == cluster.FencingSelf && spec.OnUnconfirmedFencing != cluster.UnconfirmedLeaseExpiry
}

// Evidence returns the two ways in which elapsed time can show that a failed primary has stopped:
// its hardware watchdog, and an assumption that the operator has chosen. Each status says whether
// the evidence is available and, after the lease is lost, from when it counts. The result is based
// on the weakest self-fencing that the primary has reported since its promotion.
func (Kind) Evidence(s *cluster.Registry, c *cluster.Cluster) []cluster.EvidenceStatus {
	if IsMultiPrimary(c) {
		return multiPrimaryEvidence(c)
	}
	state := StateOf(c)
	watchdog := cluster.EvidenceStatus{
		Kind:      host.EvidenceSelfFenced,
		Available: state.SelfFencing == api.SelfFencingWatchdog,
	}
	if watchdog.Available {
		watchdog.Reason = fmt.Sprintf("the watchdog of %s stops the service within %d s after its lease expires",
			c.Primary, state.SelfFencingTimeout)
	} else {
		watchdog.Reason = fmt.Sprintf("the agent of %s does not report a hardware watchdog", c.Primary)
		watchdog.Lost = c.ExpectsEvidence(host.EvidenceSelfFenced)
		watchdog.NextSteps = []api.Remedy{
			{
				Text: "to rely on a watchdog, first check which hosts have a hardware watchdog device. On those " +
					"hosts only, set `watchdog: /dev/watchdog0` in /etc/quorate/agent.yaml. Then restart the agents " +
					"one at a time",
			},
		}
	}

	assumed := cluster.EvidenceStatus{Kind: host.EvidenceAssumed}
	switch {
	case c.Spec.SelfFencing == string(api.SelfFencingSoftware) && state.SelfFencing != "":
		assumed.Available = true
		assumed.Reason = fmt.Sprintf("%s is assumed to stop itself within %d s after its lease expires (software "+
			"self-fencing). The witnesses cannot verify this assumption",
			c.Primary, state.SelfFencingTimeout)
	case c.Spec.OnUnconfirmedFencing == cluster.UnconfirmedLeaseExpiry:
		assumed.Available = true
		assumed.Reason = fmt.Sprintf("%s is assumed to stop before its lease expires. "+
			"The witnesses do not verify this assumption", c.Primary)
	case c.Spec.SelfFencing == string(api.SelfFencingSoftware):
		assumed.Reason = c.Primary + " does not report that self-fencing is enabled"
	default:
		assumed.Reason = "software self-fencing is not accepted as evidence that a failed primary has stopped"
		assumed.NextSteps = []api.Remedy{{Text: "to rely on software self-fencing, set `self_fencing: software`. " +
			"This risks split-brain if the primary's kernel hangs during a network partition"}}
	}

	if c.PendingFence != nil {
		margin := min(cmp.Or(time.Duration(c.Spec.SelfFencingMargin), defaultMargin), entry.Forever)
		watchdog.ReadyAt = selfFencingDeadline(s, c).Add(margin)
		assumed.ReadyAt = watchdog.ReadyAt
	}
	// In failsafe mode, a primary keeps running without its lease while its replicas promise not to
	// take over. Evidence from elapsed time is unavailable if the witnesses cannot learn when these
	// promises end.
	limitByPromises(s, c, &watchdog)
	limitByPromises(s, c, &assumed)
	return []cluster.EvidenceStatus{watchdog, assumed}
}

// TrackEvidence updates the failsafe state whenever the cluster is stored. It also records that the
// cluster has had a primary with a hardware watchdog, so that a later lack of one can be reported.
func (Kind) TrackEvidence(tx cluster.Tx, c *cluster.Cluster) {
	trackFailsafe(tx, c)
	if c.Primary != "" && StateOf(c).SelfFencing == api.SelfFencingWatchdog {
		c.ExpectEvidence(host.EvidenceSelfFenced)
	}
}
