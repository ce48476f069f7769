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
	return spec.Fencing == cluster.FencingSelf && spec.OnUnproven != cluster.UnprovenLeaseExpiry
}

// Evidence returns the state of the primary's hardware watchdog and of the assumptions that the
// operator has chosen. It uses the weakest guard that the primary has reported in its epoch.
func (Kind) Evidence(s *cluster.Registry, c *cluster.Cluster) []cluster.Evidence {
	r := Of(c)
	watchdog := cluster.Evidence{Grade: host.GradeSelf, Holds: r.Guard == api.GuardWatchdog}
	if watchdog.Holds {
		watchdog.Why = fmt.Sprintf("the watchdog of %s stops the service within %d s after its lease expires", c.Holder, r.Within)
	} else {
		watchdog.Why = fmt.Sprintf("the agent of %s does not report a hardware watchdog", c.Holder)
		watchdog.Lost = c.Expects(host.GradeSelf)
		watchdog.Fix = []api.Remedy{{Text: "set `watchdog: /dev/watchdog0` in /etc/quorate/agent.yaml on every member, then restart the agents one at a time"}}
	}

	assumed := cluster.Evidence{Grade: host.GradeAssumed}
	switch {
	case c.Spec.Guard == string(api.GuardSoftware) && r.Guard != "":
		assumed.Holds = true
		assumed.Why = fmt.Sprintf("software self-fencing on %s is assumed to stop the service within %d s after its lease expires. "+
			"This is not verified",
			c.Holder, r.Within)
	case c.Spec.OnUnproven == cluster.UnprovenLeaseExpiry:
		assumed.Holds = true
		assumed.Why = fmt.Sprintf("%s is assumed to stop before its lease expires, which is not verified", c.Holder)
	case c.Spec.Guard == string(api.GuardSoftware):
		assumed.Why = c.Holder + " does not report any self-fencing"
	default:
		assumed.Why = "software self-fencing alone is not accepted as evidence that a failed primary has stopped"
		assumed.Fix = []api.Remedy{{Text: "to rely on software self-fencing, set `self_fencing: software`. " +
			"This risks split-brain if the primary's kernel hangs during a network partition"}}
	}

	if c.PendingFence != nil {
		margin := min(cmp.Or(time.Duration(c.Spec.ReleaseAfter), defaultMargin), entry.Forever)
		watchdog.ReadyAt = guardDeadline(s, c).Add(margin)
		assumed.ReadyAt = watchdog.ReadyAt
	}
	limitByPromises(s, c, &watchdog)
	limitByPromises(s, c, &assumed)
	return []cluster.Evidence{watchdog, assumed}
}

// TrackEvidence updates the failsafe state, and records that the cluster has had a primary with a
// hardware watchdog.
func (Kind) TrackEvidence(tx cluster.Tx, c *cluster.Cluster) {
	trackFailsafe(tx, c)
	if c.Holder != "" && Of(c).Guard == api.GuardWatchdog {
		c.ExpectEvidence(host.GradeSelf)
	}
}
