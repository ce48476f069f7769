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

// needsGuard reports whether the agent's guard is the only evidence that the cluster can have.
func needsGuard(spec *cluster.ClusterSpec) bool {
	return spec.Fencing == cluster.FencingSelf && spec.OnUnconfirmedFencing != cluster.UnconfirmedLeaseExpiry
}

// Evidence returns the state of the primary's hardware watchdog and of the assumptions that the
// operator has chosen. It uses the weakest guard that the primary has reported in its epoch.
func (Kind) Evidence(s *cluster.Registry, c *cluster.Cluster) []cluster.EvidenceStatus {
	r := StateOf(c)
	watchdog := cluster.EvidenceStatus{Kind: host.EvidenceSelfFenced, Available: r.SelfFencing == api.SelfFencingWatchdog}
	if watchdog.Available {
		watchdog.Reason = fmt.Sprintf("the watchdog of %s stops the service within %d s after its lease expires", c.Primary, r.SelfFencingTimeout)
	} else {
		watchdog.Reason = fmt.Sprintf("the agent of %s does not report a hardware watchdog", c.Primary)
		watchdog.Lost = c.ExpectsEvidence(host.EvidenceSelfFenced)
		watchdog.NextSteps = []api.Remedy{{Text: "set `watchdog: /dev/watchdog0` in /etc/quorate/agent.yaml on every member, then restart the agents one at a time"}}
	}

	assumed := cluster.EvidenceStatus{Kind: host.EvidenceAssumed}
	switch {
	case c.Spec.SelfFencing == string(api.SelfFencingSoftware) && r.SelfFencing != "":
		assumed.Available = true
		assumed.Reason = fmt.Sprintf("software self-fencing on %s is assumed to stop the service within %d s after its lease expires. "+
			"This is not verified",
			c.Primary, r.SelfFencingTimeout)
	case c.Spec.OnUnconfirmedFencing == cluster.UnconfirmedLeaseExpiry:
		assumed.Available = true
		assumed.Reason = fmt.Sprintf("%s is assumed to stop before its lease expires, which is not verified", c.Primary)
	case c.Spec.SelfFencing == string(api.SelfFencingSoftware):
		assumed.Reason = c.Primary + " does not report any self-fencing"
	default:
		assumed.Reason = "software self-fencing alone is not accepted as evidence that a failed primary has stopped"
		assumed.NextSteps = []api.Remedy{{Text: "to rely on software self-fencing, set `self_fencing: software`. " +
			"This risks split-brain if the primary's kernel hangs during a network partition"}}
	}

	if c.PendingFence != nil {
		margin := min(cmp.Or(time.Duration(c.Spec.SelfFencingMargin), defaultMargin), entry.Forever)
		watchdog.ReadyAt = guardDeadline(s, c).Add(margin)
		assumed.ReadyAt = watchdog.ReadyAt
	}
	limitByPromises(s, c, &watchdog)
	limitByPromises(s, c, &assumed)
	return []cluster.EvidenceStatus{watchdog, assumed}
}

// TrackEvidence updates the failsafe state, and records that the cluster has had a primary with a
// hardware watchdog.
func (Kind) TrackEvidence(tx cluster.Tx, c *cluster.Cluster) {
	trackFailsafe(tx, c)
	if c.Primary != "" && StateOf(c).SelfFencing == api.SelfFencingWatchdog {
		c.ExpectEvidence(host.EvidenceSelfFenced)
	}
}
