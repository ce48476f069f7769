package recovery

import (
	"cmp"
	"slices"
	"time"

	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
)

// effectiveSteps returns the configured steps of a plan, or generated steps if it has none.
func (p *PlanSpec) effectiveSteps(cfg Config) []StepSpec {
	if len(p.Steps) > 0 {
		return p.Steps
	}
	return GenerateSteps(cfg, p.Clusters)
}

// ResolvePlan returns the configured plan with a name, or else the default plan of the cluster with
// that name. The result includes generated steps. It is nil if there is no such plan or cluster.
func ResolvePlan(cfg Config, name string) *PlanSpec {
	p := cfg.RecoveryConfig().Plan(name)
	if p == nil && cfg.Cluster(name) == nil {
		return nil
	}
	out := *cmp.Or(p, &PlanSpec{Name: name, Clusters: []string{name}})
	out.Steps = out.effectiveSteps(cfg)
	return &out
}

// These values of StepSpec.When restrict a step to one mode.
var plannedOnly, failoverOnly = []string{ModePlanned}, []string{ModeFailover}

// stepBuilder builds the steps of a generated plan, one stage after another.
type stepBuilder struct {
	config Config
	steps  []StepSpec
	last   []string // last holds the IDs of the steps that the next stage depends on.
}

// addParallel adds a stage of steps that run in parallel after the previous stage. It makes each ID
// unique by appending the step's endpoint or cluster. Without steps, it does nothing.
func (w *stepBuilder) addParallel(steps ...StepSpec) {
	if len(steps) == 0 {
		return
	}
	var ids []string
	for _, s := range steps {
		s.ID += "-" + cmp.Or(s.Endpoint, s.Cluster)
		// By default, a step needs the step before it, so Needs is set only if it differs.
		if n := len(w.steps); n == 0 || !slices.Equal(w.last, []string{w.steps[n-1].ID}) {
			s.Needs = w.last
		}
		w.steps = append(w.steps, s)
		ids = append(ids, s.ID)
	}
	w.last = ids
}

// copyPerDrainEndpoint returns a copy of a step for each pooler and load balancer of its cluster.
func (w *stepBuilder) copyPerDrainEndpoint(s StepSpec) (out []StepSpec) {
	for _, e := range w.config.RecoveryConfig().EndpointsOf(s.Cluster, DriverHAProxy, DriverPgBouncer) {
		s.Endpoint = e.Name
		out = append(out, s)
	}
	return out
}

// GenerateSteps returns the default steps for changing the primaries of some clusters. Clusters
// that are not configured are omitted.
//
// No primary changes before all clusters have been checked. A cluster's primary changes once the
// clusters that it depends on are serving again. Everything else runs in parallel.
func GenerateSteps(cfg Config, clusters []string) []StepSpec {
	clusters = slices.DeleteFunc(slices.Clone(clusters), func(name string) bool { return cfg.Cluster(name) == nil })
	// This is a topological sort: a cluster has more transitive dependencies than any of them has.
	slices.SortStableFunc(clusters, func(a, b string) int {
		return len(transitiveDependencies(cfg, a)) - len(transitiveDependencies(cfg, b))
	})
	builder := &stepBuilder{config: cfg, last: []string{NeedsStart}}
	var checks, lowerTTL []StepSpec
	for _, name := range clusters {
		checks = append(checks, StepSpec{ID: "check", Kind: StepCheck, Cluster: name})
		checks = append(checks, builder.copyPerDrainEndpoint(StepSpec{
			ID:      "reach",
			Kind:    StepCheck,
			Cluster: name,
			When:    plannedOnly,
		})...)
		// In a corosync cluster, an agent moves the resources through Pacemaker, so that agent is
		// checked.
		if !cfg.Traits(cfg.Cluster(name)).SinglePrimary {
			checks = append(checks, StepSpec{
				ID:      "agent",
				Kind:    StepCheck,
				Cluster: name,
				Checks:  []string{CheckAgent},
				When:    plannedOnly,
			})
		}
		if cfg.TTLDifference(cfg.Cluster(name)) > 0 {
			lowerTTL = append(lowerTTL, StepSpec{
				ID:      "lower-ttl",
				Kind:    StepDNS,
				Cluster: name,
				Action:  DNSLowerTTL,
				When:    plannedOnly,
			})
		}
	}
	builder.addParallel(checks...)
	builder.addParallel(lowerTTL...)
	ready := builder.last
	serves := map[string][]string{} // Each cluster is serving again after these steps.
	for _, name := range clusters {
		builder.last = nil
		for _, other := range clusters {
			if transitiveDependencies(cfg, name)[other] {
				builder.last = append(builder.last, serves[other]...)
			}
		}
		if len(builder.last) == 0 {
			builder.last = ready
		}
		for _, drains := range orderDrains(cfg, builder.copyPerDrainEndpoint(StepSpec{
			ID:      "drain",
			Kind:    StepDrain,
			Cluster: name,
			Action:  DrainBegin,
			When:    plannedOnly,
		})) {
			builder.addParallel(drains...)
		}
		builder.addParallel(StepSpec{ID: "failover", Kind: StepFailover, Cluster: name, When: failoverOnly})
		// This step also follows a failover, which may have promoted a member other than the
		// target.
		builder.addParallel(StepSpec{ID: "switchover", Kind: StepSwitchover, Cluster: name})
		builder.addClientRouting(name)
		serves[name] = builder.last
		builder.addFollowUp(cfg.Cluster(name), CheckLoss, CheckTimeline, CheckRows, CheckChecksums)
	}
	return builder.steps
}

// addClientRouting adds the steps that wait until the new primary of a cluster accepts writes, and
// then direct the clients to it.
func (w *stepBuilder) addClientRouting(name string) {
	w.addParallel(StepSpec{ID: "writable", Kind: StepWait, Cluster: name, Until: UntilWritable})
	resume := StepSpec{ID: "resume", Kind: StepDrain, Cluster: name, Action: DrainEnd, When: plannedOnly}
	for _, drains := range orderDrains(w.config, w.copyPerDrainEndpoint(resume)) {
		w.addParallel(drains...)
	}
	// Nothing is paused after a failover, so these steps run in parallel. An endpoint that was lost
	// with its site must neither delay the others nor stop the plan.
	follow := StepSpec{
		ID:        "follow",
		Kind:      StepDrain,
		Cluster:   name,
		Action:    DrainEnd,
		When:      failoverOnly,
		OnFailure: OnFailureContinue,
	}
	w.addParallel(w.copyPerDrainEndpoint(follow)...)
}

// orderDrains splits drain steps, which all begin or all end a drain, into two stages. Poolers are
// drained first and resumed last. A pooler may connect through a load balancer, and its clients
// would see errors if it used a drained one.
func orderDrains(cfg Config, drains []StepSpec) (stages [2][]StepSpec) {
	for _, s := range drains {
		endpoint := cfg.RecoveryConfig().Endpoint(s.Endpoint)
		isPooler := endpoint != nil && endpoint.Driver == DriverPgBouncer
		stage := 1
		if isPooler == (s.Action == DrainBegin) {
			stage = 0
		}
		stages[stage] = append(stages[stage], s)
	}
	return stages
}

// addFollowUp adds the steps that verify the data, restore the DNS TTL, wait for the old primary to
// rejoin, and take backups. Without a postgres endpoint, only the loss is verified.
//
// These steps never power the old primary on. It may have data that exists nowhere else, and
// rejoining would discard that data.
func (w *stepBuilder) addFollowUp(spec *cluster.ClusterSpec, checks ...string) {
	name, specs := spec.Name, w.config.RecoveryConfig()
	hasPostgres := len(specs.EndpointsOf(name, DriverPostgres)) > 0
	if !hasPostgres {
		checks = []string{CheckLoss}
	}
	if len(specs.EndpointsOf(name, clientDrivers...)) > 0 { // A failed verification must not prevent the backup.
		w.addParallel(StepSpec{
			ID:        "verify",
			Kind:      StepVerify,
			Cluster:   name,
			Checks:    checks,
			OnFailure: OnFailureContinue,
		})
	}
	if w.config.TTLDifference(spec) > 0 {
		w.addParallel(StepSpec{
			ID:      "restore-ttl",
			Kind:    StepDNS,
			Cluster: name,
			Action:  DNSRestoreTTL,
			When:    plannedOnly,
		})
	}
	longTimeout := entry.Duration(time.Hour)
	last := []StepSpec{
		{
			ID:        "standby",
			Kind:      StepWait,
			Cluster:   name,
			Until:     UntilRejoined,
			Timeout:   longTimeout,
			OnFailure: OnFailureContinue,
		},
	}
	if hasPostgres {
		last = append(last, StepSpec{
			ID:        "rejoin",
			Kind:      StepVerify,
			Cluster:   name,
			Checks:    []string{CheckRejoin},
			Timeout:   longTimeout,
			OnFailure: OnFailureContinue,
		})
	}
	for _, endpoint := range specs.EndpointsOf(name, DriverBackup) {
		last = append(last, StepSpec{
			ID:        "backup",
			Kind:      StepHook,
			Cluster:   name,
			Command:   CommandBackup,
			Host:      endpoint.Settings["host"],
			Timeout:   12 * longTimeout,
			OnFailure: OnFailureContinue,
		})
	}
	w.addParallel(last...)
}

// postFailoverSteps returns the steps that follow a change of primary that no execution has made.
func postFailoverSteps(cfg Config, spec *cluster.ClusterSpec) []StepSpec {
	w := &stepBuilder{config: cfg, last: []string{NeedsStart}}
	w.addClientRouting(spec.Name)
	w.addFollowUp(spec, CheckLoss, CheckTimeline)
	return w.steps
}
