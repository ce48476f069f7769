package lab

import (
	"slices"

	"github.com/quorate/quorate/witness/health"
)

// ClusterStatus has the fields of GET /v1/clusters/{name} that most tests wait for.
type ClusterStatus struct {
	Epoch   uint64
	Primary string `json:"primary"`
	Health  health.Health
}

// IsServing reports whether the cluster has a primary, and is neither down nor failing over.
func (c ClusterStatus) IsServing() bool {
	return c.Primary != "" && c.Health.Status != health.Down && c.Health.Status != health.Failover
}

// IsBlocked reports whether the primary has failed and the failover cannot proceed.
func (c ClusterStatus) IsBlocked() bool { return c.Primary != "" && c.Health.Status == health.Down }

// SurvivesHostFailure reports whether nothing is known that would block a failover after the
// failure of the primary's host.
func (c ClusterStatus) SurvivesHostFailure() bool {
	ready := slices.Contains([]string{health.CauseReady, health.CauseSwitchover, health.CauseDeviceUnchecked},
		c.Health.Cause)
	return c.IsServing() && (ready || c.Health.Status == health.Partial)
}
