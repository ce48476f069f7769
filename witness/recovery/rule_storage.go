package recovery

import (
	"fmt"

	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/health"
)

// isAboutStorage reports whether the rule depends on the state of a GlusterFS or Ceph check.
func (r RuleSpec) isAboutStorage() bool { return r.condition() == ConditionStorageHealthy }

// evaluateStorageRule checks the state of the storage before a step. Only an observed outage blocks
// a failover, because the loss of a site degrades the storage and can leave its state unknown.
func (w *projection) evaluateStorageRule(rule *RuleSpec, step *StepSpec) health.Finding {
	status := api.StorageStatus{State: api.StorageUnknown}
	if w.StorageStatus != nil {
		status = w.StorageStatus(rule.Check)
	}
	isMet, required := status.State == api.StorageHealthy, "healthy"
	if w.execution.Mode == ModeFailover {
		isMet, required = status.IsUp() || status.State == api.StorageUnknown, "free of known outages"
	}
	return health.Finding{
		Rule:    "rule." + rule.Name,
		Verdict: health.VerdictOf(isMet),
		Inputs:  "state=" + status.State,
		Text: fmt.Sprintf("rule %s requires storage %s to be %s before step %q. The storage's state is %s. "+
			"For details, run `witnessctl check list %[2]s`", rule.Name, rule.Check, required, step.ID, status.State),
	}
}

// checkStorageRule validates the settings that concern the condition storage-healthy. Package
// witness validates the name of the check.
func (c checker) checkStorageRule(path string, rule *RuleSpec) {
	if rule.isAboutStorage() != (rule.Check != "") {
		c.Add(path, "rule %q must set `check` and `precondition: storage-healthy` together", rule.Name)
	}
	if rule.isAboutStorage() && (rule.AtLeast != 0 || len(rule.ConditionClusters) > 0) {
		c.Add(path, "`at_least` and `condition_clusters` cannot be used with the condition `storage-healthy`")
	}
}
