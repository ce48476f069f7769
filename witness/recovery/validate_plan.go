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
	c.Name(c.Declared("plan"), at+".name", p.Name, "plan")
	if c.config.Cluster(p.Name) != nil {
		c.Add(at+".name", "%q is the name of a cluster, and stands for its generated plan: take another one", p.Name)
	}
	if p.Objective < 0 {
		c.Add(at+".objective", "the objective is negative")
	}
	if len(p.Clusters) == 0 || len(p.Clusters) > maxClusters || len(p.Steps) > maxSteps || len(p.steps(c.config)) > maxSteps {
		c.Add(at, "plan %q needs 1 to %d clusters, and has at most %d steps", p.Name, maxClusters, maxSteps)
		return
	}
	c.clusters(at+".clusters", p.Clusters)
	seen := map[string]bool{Start: true}
	for i := range p.Steps {
		s, here := &p.Steps[i], fmt.Sprintf("%s.steps[%d]", at, i)
		for j, id := range s.Needs {
			if !seen[id] {
				c.Add(fmt.Sprintf("%s.needs[%d]", here, j), "there is no step %q before this one; steps that need later ones could wait for each other for ever", id)
			}
		}
		if s.ID == Start {
			c.Add(here+".id", "%q stands for the start of the plan: take another id", Start)
		} else {
			c.Name(seen, here+".id", s.ID, "step")
		}
		c.step(here, p, s)
	}
	if cuts := slices.DeleteFunc(slices.Clone(p.Steps), func(s StepSpec) bool {
		return s.Kind != StepFence && s.Kind != StepFailover && !s.is(StepDrain, DrainBegin)
	}); len(cuts) > maxCuts {
		c.Add(at, "plan %q has %d steps that switch power or begin a drain; the limit is %d", p.Name, len(cuts), maxCuts)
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
		"checks": len(s.Checks) > 0, "for": s.For != 0, "until": s.Until != "", "text": s.Text != "", "approvers": len(s.Approvers) > 0, "count": s.Count != 0,
		"next_after": s.NextAfter != 0,
	}
	for _, key := range textutil.SortedKeys(set) {
		if set[key] && !slices.Contains(k.settings, key) {
			c.Add(at+"."+key, "%s means nothing for a step of kind %s", key, s.Kind)
		}
	}
	c.OneOf(at+".on_failure", s.OnFailure, "", FailStop, FailContinue, FailRollback)
	for i, mode := range s.When {
		c.choice(fmt.Sprintf("%s.when[%d]", at, i), mode, ModePlanned, ModeFailover, ModeDrill)
	}
	if k.actions != nil {
		c.choice(at+".action", s.Action, k.actions...)
	}
	if min(s.Timeout, s.For, s.NextAfter) < 0 || max(s.Timeout, s.For, s.NextAfter) > entry.Duration(maxTimeout) {
		c.Add(at, "the times of step %q are not within 0s and %s", s.ID, maxTimeout)
	}
	if len(s.Text) > textutil.MaxNote {
		c.Add(at+".text", "the text is longer than %d characters", textutil.MaxNote)
	}
	spec := c.config.Cluster(s.Cluster)
	if s.Cluster != "" && !slices.Contains(p.Clusters, s.Cluster) {
		c.Add(at+".cluster", "%q is not among the clusters of plan %q", s.Cluster, p.Name)
		spec = nil
	}
	c.named(at, s, k, spec)
	c.complete(at, p, s, spec)
}

// named checks the things that a step names.
func (c checker) named(at string, s *StepSpec, k kind, spec *cluster.ClusterSpec) {
	switch e := c.config.Recovery().Endpoint(s.Endpoint); {
	case s.Endpoint == "" || k.drivers == nil:
	case e == nil:
		c.Missing("endpoint", s.Endpoint, at+".endpoint", "endpoint %q is not declared", s.Endpoint)
	case !slices.Contains(k.drivers, e.Driver):
		c.Add(at+".endpoint", "endpoint %q is a %s; a step of kind %s speaks to %s", e.Name, e.Driver, s.Kind, textutil.Some(k.drivers, 5))
	case e.Driver != DriverWebhook && s.Cluster != "" && e.Cluster != s.Cluster:
		c.Add(at+".endpoint", "endpoint %q belongs to cluster %q, not to %q", e.Name, e.Cluster, s.Cluster)
	}
	if s.Host != "" && c.config.Host(s.Host) == nil {
		c.Missing("host", s.Host, at+".host", "host %q is not declared", s.Host)
	}
	if spec != nil && s.To != "" && s.To != Origin && len(MembersAt(c.config, spec, s.To)) == 0 {
		c.Add(at+".to", "%q is neither a member of cluster %q, nor the site of one, nor %q", s.To, spec.Name, Origin)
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
			c.Add(at, "step %q needs %s", s.ID, what)
		}
	}
	lacks(s.needsCluster() && s.Cluster == "", "a cluster")
	switch s.Kind {
	case StepDrain:
		lacks(s.Endpoint == "", "an endpoint")
	case StepFence:
		lacks(s.Host == "" || c.config.Host(s.Host) != nil && len(clustersOn(c.config, p.Clusters, s.Host)) == 0, "the host of a member of one of the plan's clusters")
	case StepHook:
		lacks((s.Endpoint == "") == (s.Command == "") || s.Host != "" && s.Command == "", "either an endpoint, or a command and perhaps its host")
		lacks(s.Command != "" && !textutil.GoodName(s.Command), "as its command the name that it has in the agent's configuration, not a command line")
	case StepDNS:
		lacks(spec != nil && spec.Zone == "", "a cluster that has names in a zone")
	case StepWait:
		lacks((s.For == 0) == (s.Until == ""), "one of for and until")
		lacks(s.Timeout != 0 && s.Timeout <= s.For, "a timeout that is longer than it waits")
	case StepCheck:
		lacks(s.asksAgent() && (s.Endpoint != "" || spec != nil && c.config.Traits(spec).SinglePrimary), "a corosync cluster and no endpoint for the check agent")
	case StepVerify:
		lacks(len(s.Checks) == 0, "checks")
		client := c.config.Recovery().EndpointsOf(s.Cluster, clientDrivers...)
		lacks(spec != nil && len(client) == 0, "an endpoint with the driver postgres, mariadb, redis or tcp for its cluster")
		lacks(len(client) > 0 && client[0].Driver != DriverPostgres && slices.ContainsFunc(s.Checks, func(c string) bool { return c != CheckLoss }), "an endpoint with the driver postgres for checks other than loss")
	case StepNotify:
		lacks(s.Text == "", "a text")
	case StepApprove:
		c.gate(at, s)
	}
}

// gate refuses an approval that could never be complete, whoever is declared.
func (c checker) gate(at string, s *StepSpec) {
	if s.OnFailure == FailContinue {
		c.Add(at+".on_failure", "gate %q would open by itself when nobody answers: take stop or rollback", s.ID)
	}
	for i, name := range s.Approvers {
		if slices.Contains([]string{"viewer", "operator", "fencer"}, name) {
			c.Add(fmt.Sprintf("%s.approvers[%d]", at, i), "role %s may not approve: name %s, %s or a person", name, roleApprover, roleAdmin)
		}
	}
	people := len(s.Approvers) > 0 && !slices.Contains(s.Approvers, roleApprover) && !slices.Contains(s.Approvers, roleAdmin)
	if s.Count < 0 || s.Count > maxApprovals || people && s.Count > len(s.Approvers) {
		c.Add(at+".count", "gate %q could never be opened: it wants %d people, of %s", s.ID, s.Count, textutil.Either(people, textutil.Some(s.Approvers, 5), fmt.Sprint("at most ", maxApprovals)))
	}
	switch last := time.Duration(s.NextAfter) * time.Duration(len(s.Approvers)-1); {
	case s.NextAfter > 0 && len(s.Approvers) < 2:
		c.Add(at+".next_after", "gate %q has nobody who is next: name two approvers or more", s.ID)
	case s.NextAfter > 0 && last >= s.Limit():
		c.Add(at+".next_after", "the last in line would be asked after %s, and gate %q closes after %s", last, s.ID, s.Limit())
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
