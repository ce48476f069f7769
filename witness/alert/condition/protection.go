package condition

import (
	"slices"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/health"
)

// protectionConditions returns the conditions about the failure scenarios that a running cluster
// would not survive. known holds the other conditions of the cluster, so that no problem is
// reported twice. The status Partial means that the cluster survives a host failure, but is not
// fully protected.
func protectionConditions(
	s *witness.State, c *cluster.Cluster, h *health.Health, known []alert.Condition,
) (out []alert.Condition) {
	if !h.Status.OK() && h.Status != health.Unprotected {
		return nil
	}
	// Evidence is a way to know that a lost primary can no longer commit, such as a watchdog or
	// synchronous replication. It can be lost only if the cluster was set up for some.
	if len(c.ExpectedEvidence) > 0 {
		for _, e := range s.Evidence(c) {
			if e.Lost {
				lost := alert.NewCondition(alert.EvidenceLost, c.Name+"/"+string(e.Kind),
					"Quorate can no longer rely on %s to prevent split-brain, because %s. Failover may be blocked "+
						"if the witnesses cannot power off a failed primary",
					cluster.DescribeEvidence(e.Kind), e.Reason)
				out = append(out, withSteps(lost, e.NextSteps...))
			}
		}
	}
	if err := s.CheckSyncPlacement(c); err != nil {
		placement := alert.NewCondition(alert.SyncAtOneSite, c.Name, "%s", err.Error())
		elsewhere := func(m cluster.MemberSpec) bool { return s.SiteOf(m.Host) != s.SiteOf(c.PrimaryHost) }
		if !slices.ContainsFunc(c.Spec.Members, elsewhere) {
			placement.Severity = alert.Info
		}
		out = append(out, withSteps(placement, api.Remedy{
			Text:    "make a standby at another site synchronous. For instructions, run:",
			Command: "witnessctl explain " + alert.SyncAtOneSite,
		}))
	}
	untested := slices.ContainsFunc(known, func(o alert.Condition) bool { return o.Kind == alert.UntestedDevice })
	reported := h.Cause == health.CauseEvidenceLost || h.Cause == health.CauseUntestedDevice && untested
	hasOwnAlert := h.Cause == health.CauseResidency || h.Cause == health.CauseWitnessCPUStarved
	if h.Status == health.Partial && !reported && !hasOwnAlert {
		out = append(out, withSteps(alert.NewCondition(alert.Partial, c.Name, "%s", h.Reason), h.NextSteps...))
	}
	return out
}

// residencyConditions returns one condition if a cluster violates data residency, and otherwise nil.
func residencyConditions(c *cluster.Cluster) []alert.Condition {
	violations := c.ResidencyViolations()
	if len(violations) == 0 {
		return nil
	}
	condition := alert.NewCondition(alert.ResidencyViolated, c.Name, "%s", violations[0].Text)
	if more := len(violations) - 1; more > 0 {
		condition.Text += ". The cluster has " + textutil.FormatCount(more, "more violation")
	}
	return []alert.Condition{withSteps(condition, violations[0].Remedy)}
}

// placementConditions returns a condition for each hypervisor or availability zone on which too
// much of a cluster depends.
func placementConditions(v witness.View, c *cluster.Cluster) (out []alert.Condition) {
	for _, shared := range v.Clusters().SharedLocations(c) {
		condition := alert.NewCondition(alert.VMPlacement, c.Name+"/"+shared.Hypervisor+shared.Zone,
			"%s", shared.Describe())
		out = append(out, withSteps(condition, api.Remedy{Text: shared.NextStep()}))
	}
	return out
}
