package recovery

import (
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
)

// Limits, which bound an entry and the state.
const (
	maxClusters = 50   // of one plan
	maxSteps    = 1000 // of one plan
	maxCuts     = 100  // steps of one plan that switch power or drain: each is compared with the others, inside Apply
	maxTimeout  = 7 * 24 * time.Hour
)

func (c checker) plan(at string, p *PlanSpec) {
	c.CheckName(c.DefinedNames("plan"), at+".name", p.Name, "plan")
	if c.config.Cluster(p.Name) != nil {
		c.Add(at+".name", "the name %q is already used by a cluster. "+
			"Quorate generates a default plan with each cluster's name. Choose another name", p.Name)
	}
	if p.TargetDuration < 0 {
		c.Add(at+".target_duration", "the target duration must not be negative")
	}
	if len(p.Clusters) == 0 || len(p.Clusters) > maxClusters || len(p.Steps) > maxSteps || len(p.steps(c.config)) > maxSteps {
		c.Add(at, "plan %q must have 1 to %d clusters and at most %d steps", p.Name, maxClusters, maxSteps)
		return
	}
	c.clusters(at+".clusters", p.Clusters)
	seen := map[string]bool{NeedsStart: true}
	for i := range p.Steps {
		s, here := &p.Steps[i], fmt.Sprintf("%s.steps[%d]", at, i)
		for j, id := range s.Needs {
			if !seen[id] {
				c.Add(fmt.Sprintf("%s.needs[%d]", here, j), "no earlier step has the ID %q. A step can depend only on steps that are listed before it", id)
			}
		}
		if s.ID == NeedsStart {
			c.Add(here+".id", "the ID %q is reserved for the start of the plan. Choose another ID", NeedsStart)
		} else {
			c.CheckName(seen, here+".id", s.ID, "step")
		}
		c.step(here, p, s)
	}
	if cuts := slices.DeleteFunc(slices.Clone(p.Steps), func(s StepSpec) bool {
		return s.Kind != StepFence && s.Kind != StepFailover && !s.is(StepDrain, DrainBegin)
	}); len(cuts) > maxCuts {
		c.Add(at, "plan %q has %d steps that fence, fail over or start a drain, but the limit is %d", p.Name, len(cuts), maxCuts)
		return
	}
	c.course(at, p)
}

func (c checker) step(at string, p *PlanSpec, s *StepSpec) {
	k, known := kindOf(s.Kind)
	if !known {
		var names []string
		for _, k := range kinds {
			names = append(names, k.name)
		}
		c.choice(at+".kind", s.Kind, names...)
		return
	}
	set := map[string]bool{
		"cluster": s.Cluster != "", "to": s.To != "", "host": s.Host != "", "endpoint": s.Endpoint != "", "action": s.Action != "", "command": s.Command != "",
		"checks": len(s.Checks) > 0, "duration": s.Duration != 0, "until": s.Until != "", "message": s.Message != "", "approvers": len(s.Approvers) > 0, "required_approvals": s.RequiredApprovals != 0,
		"escalate_after": s.EscalateAfter != 0,
	}
	for _, key := range textutil.SortedKeys(set) {
		if set[key] && !slices.Contains(k.settings, key) {
			c.Add(at+"."+key, "%s cannot be used in a step of kind %s", key, s.Kind)
		}
	}
	c.OneOf(at+".on_failure", s.OnFailure, "", OnFailureStop, OnFailureContinue, OnFailureRollback)
	for i, mode := range s.When {
		c.choice(fmt.Sprintf("%s.when[%d]", at, i), mode, ModePlanned, ModeFailover, ModeDrill)
	}
	if k.actions != nil {
		c.choice(at+".action", s.Action, k.actions...)
	}
	if min(s.Timeout, s.Duration, s.EscalateAfter) < 0 || max(s.Timeout, s.Duration, s.EscalateAfter) > entry.Duration(maxTimeout) {
		c.Add(at, "`timeout`, `duration` and `escalate_after` of step %q must each be between 0s and %s", s.ID, maxTimeout)
	}
	if len(s.Message) > textutil.MaxNoteBytes {
		c.Add(at+".message", "the message must be at most %d characters long", textutil.MaxNoteBytes)
	}
	spec := c.config.Cluster(s.Cluster)
	if s.Cluster != "" && !slices.Contains(p.Clusters, s.Cluster) {
		c.Add(at+".cluster", "cluster %q is not listed in the clusters of plan %q", s.Cluster, p.Name)
		spec = nil
	}
	c.named(at, s, k, spec)
	c.complete(at, p, s, spec)
}

// named checks the things that a step names.
func (c checker) named(at string, s *StepSpec, k kind, spec *cluster.ClusterSpec) {
	switch e := c.config.RecoveryConfig().Endpoint(s.Endpoint); {
	case s.Endpoint == "" || k.drivers == nil:
	case e == nil:
		c.AddMissing("endpoint", s.Endpoint, at+".endpoint", "endpoint %q is not configured", s.Endpoint)
	case !slices.Contains(k.drivers, e.Driver):
		c.Add(at+".endpoint", "endpoint %q uses the driver %s, but a step of kind %s requires one of these drivers: %s", e.Name, e.Driver, s.Kind, textutil.JoinFirst(k.drivers, 5))
	case e.Driver != DriverWebhook && s.Cluster != "" && e.Cluster != s.Cluster:
		c.Add(at+".endpoint", "endpoint %q belongs to cluster %q, not to %q", e.Name, e.Cluster, s.Cluster)
	}
	if s.Host != "" && c.config.Host(s.Host) == nil {
		c.AddMissing("host", s.Host, at+".host", "host %q is not configured", s.Host)
	}
	if spec != nil && s.To != "" && s.To != ToOrigin && len(MembersAt(c.config, spec, s.To)) == 0 {
		c.Add(at+".to", "target %q must be a member of cluster %q, a site with such a member, or %q (the original primary)", s.To, spec.Name, ToOrigin)
	}
	for i, check := range s.Checks {
		c.choice(fmt.Sprintf("%s.checks[%d]", at, i), check, textutil.Either(s.Kind == StepCheck, []string{CheckAgent}, []string{CheckLoss, CheckTimeline, CheckRows, CheckChecksums, CheckRejoin})...)
	}
	c.OneOf(at+".until", s.Until, "", UntilWritable, UntilRejoined, UntilProtected)
}

// complete checks that a step has all that it takes.
func (c checker) complete(at string, p *PlanSpec, s *StepSpec, spec *cluster.ClusterSpec) {
	lacks := func(missing bool, what string) {
		if missing {
			c.Add(at, "step %q requires %s", s.ID, what)
		}
	}
	lacks(s.needsCluster() && s.Cluster == "", "a cluster")
	switch s.Kind {
	case StepDrain:
		lacks(s.Endpoint == "", "an endpoint")
	case StepFence:
		lacks(s.Host == "" || c.config.Host(s.Host) != nil && len(clustersOn(c.config, p.Clusters, s.Host)) == 0, "a host that runs a member of one of the plan's clusters")
	case StepHook:
		lacks((s.Endpoint == "") == (s.Command == "") || s.Host != "" && s.Command == "", "either `endpoint` (to call a webhook) or `command` (to run on an agent). `host` is allowed only with `command`")
		lacks(s.Command != "" && !textutil.IsValidName(s.Command), "the name of a command from agent.yaml, not a command line")
	case StepDNS:
		lacks(spec != nil && spec.Zone == "", "a cluster that has a DNS zone")
	case StepWait:
		lacks((s.Duration == 0) == (s.Until == ""), "exactly one of `duration` and `until`")
		lacks(s.Timeout != 0 && s.Timeout <= s.Duration, "a timeout that is longer than its duration")
	case StepCheck:
		lacks(s.asksAgent() && (s.Endpoint != "" || spec != nil && c.config.Traits(spec).SinglePrimary), "a corosync cluster, and must not set `endpoint`. The step's `agent` check queries Pacemaker through witness-agent")
	case StepVerify:
		lacks(len(s.Checks) == 0, "at least one entry in `checks`")
		client := c.config.RecoveryConfig().EndpointsOf(s.Cluster, clientDrivers...)
		lacks(spec != nil && len(client) == 0, "a postgres, mariadb, redis or tcp endpoint for its cluster")
		lacks(len(client) > 0 && client[0].Driver != DriverPostgres && slices.ContainsFunc(s.Checks, func(c string) bool { return c != CheckLoss }), "a postgres endpoint for any check other than `loss`")
	case StepNotify:
		lacks(s.Message == "", "a message")
	case StepApprove:
		c.gate(at, s)
	}
}

// gate refuses an approval that could never be complete, whoever is declared.
func (c checker) gate(at string, s *StepSpec) {
	if s.OnFailure == OnFailureContinue {
		c.Add(at+".on_failure", "approval step %q cannot use `continue`, because the plan would proceed without approval. Use `stop` or `rollback`", s.ID)
	}
	for i, name := range s.Approvers {
		if slices.Contains([]string{"viewer", "operator", "fencer"}, name) {
			c.Add(fmt.Sprintf("%s.approvers[%d]", at, i), "the role %s cannot approve steps. Use the role %s or %s, or the name of a user", name, roleApprover, roleAdmin)
		}
	}
	people := len(s.Approvers) > 0 && !slices.Contains(s.Approvers, roleApprover) && !slices.Contains(s.Approvers, roleAdmin)
	if s.RequiredApprovals < 0 || s.RequiredApprovals > maxApprovals || people && s.RequiredApprovals > len(s.Approvers) {
		c.Add(at+".required_approvals", "approval step %q cannot require %d approvals. The number must be between 1 and %d%s",
			s.ID, s.RequiredApprovals, maxApprovals, textutil.Either(people, ", and must not exceed the number of listed approvers", ""))
	}
	switch last := time.Duration(s.EscalateAfter) * time.Duration(len(s.Approvers)-1); {
	case s.EscalateAfter > 0 && len(s.Approvers) < 2:
		c.Add(at+".escalate_after", "approval step %q has no approver to escalate to. List at least two approvers", s.ID)
	case s.EscalateAfter > 0 && last >= s.EffectiveTimeout():
		c.Add(at+".escalate_after", "the last approver would be notified after %s, but approval step %q times out after %s. "+
			"Shorten `escalate_after`, or raise `timeout`", last, s.ID, s.EffectiveTimeout())
	}
}

// MembersAt returns the members that a target means: the one of that name, or else those at that site.
func MembersAt(cfg Config, spec *cluster.ClusterSpec, to string) (names []string) {
	if spec.Member(to) != nil {
		return []string{to}
	}
	for _, m := range spec.Members {
		if h := cfg.Host(m.Host); h != nil && h.Site == to && to != "" {
			names = append(names, m.Name)
		}
	}
	return names
}

// clustersOn returns those of some clusters that have a member on a host.
func clustersOn(cfg Config, clusters []string, host string) []string {
	return slices.DeleteFunc(slices.Clone(clusters), func(name string) bool { return cfg.Cluster(name) == nil || cfg.Cluster(name).MemberOn(host) == nil })
}
