package recovery

import (
	"cmp"
	"slices"
	"time"

	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
)

// steps returns those that are written, or else those that are generated.
func (p *PlanSpec) steps(cfg Config) []StepSpec {
	if len(p.Steps) > 0 {
		return p.Steps
	}
	return GenerateSteps(cfg, p.Clusters)
}

// ResolvePlan returns a declared plan or that of a cluster, with its steps; nil if there is none.
func ResolvePlan(cfg Config, name string) *PlanSpec {
	p := cfg.RecoveryConfig().Plan(name)
	if p == nil && cfg.Cluster(name) == nil {
		return nil
	}
	out := *cmp.Or(p, &PlanSpec{Name: name, Clusters: []string{name}})
	out.Steps = out.steps(cfg)
	return &out
}

var planned, unplanned = []string{ModePlanned}, []string{ModeFailover}

// writer writes steps one after the other.
type writer struct {
	config Config
	steps  []StepSpec
	last   []string // that the next step needs
}

// then adds steps that run side by side, after those that were added before.
func (w *writer) then(steps ...StepSpec) {
	needs := w.last
	for i, s := range steps {
		s.ID += "-" + cmp.Or(s.Endpoint, s.Cluster)
		if n := len(w.steps); n == 0 || !slices.Equal(needs, []string{w.steps[n-1].ID}) {
			s.Needs = needs
		}
		w.steps, w.last = append(w.steps, s), append(slices.Clip(w.last[:min(i, len(w.last))]), s.ID)
	}
}

// each returns a step for each pooler and balancer of its cluster.
func (w *writer) each(s StepSpec) (out []StepSpec) {
	for _, e := range w.config.RecoveryConfig().EndpointsOf(s.Cluster, DriverHAProxy, DriverPgBouncer) {
		s.Endpoint = e.Name
		out = append(out, s)
	}
	return out
}

// GenerateSteps returns the plan that moves some clusters: nothing moves before all are checked, a cluster moves when those that it
// depends on serve again, and all else happens side by side. Those that are not declared are left out.
func GenerateSteps(cfg Config, clusters []string) []StepSpec {
	clusters = slices.DeleteFunc(slices.Clone(clusters), func(name string) bool { return cfg.Cluster(name) == nil })
	// Whoever depends on another has all of its dependencies, and that one too.
	slices.SortStableFunc(clusters, func(a, b string) int { return len(dependencies(cfg, a)) - len(dependencies(cfg, b)) })
	w := &writer{config: cfg, last: []string{NeedsStart}}
	var checks, lower []StepSpec
	for _, name := range clusters {
		checks = append(checks, StepSpec{ID: "check", Kind: StepCheck, Cluster: name})
		checks = append(checks, w.each(StepSpec{ID: "reach", Kind: StepCheck, Cluster: name, When: planned})...)
		if !cfg.Traits(cfg.Cluster(name)).SinglePrimary {
			checks = append(checks, StepSpec{ID: "agent", Kind: StepCheck, Cluster: name, Checks: []string{CheckAgent}, When: planned})
		}
		if cfg.TTLDifference(cfg.Cluster(name)) > 0 {
			lower = append(lower, StepSpec{ID: "lower-ttl", Kind: StepDNS, Cluster: name, Action: DNSLowerTTL, When: planned})
		}
	}
	w.then(checks...)
	w.then(lower...)
	ready, serves := w.last, map[string][]string{}
	for _, name := range clusters {
		w.last = nil
		for _, other := range clusters {
			if dependencies(cfg, name)[other] {
				w.last = append(w.last, serves[other]...)
			}
		}
		if len(w.last) == 0 {
			w.last = ready
		}
		for _, drains := range inTurn(cfg, w.each(StepSpec{ID: "drain", Kind: StepDrain, Cluster: name, Action: DrainBegin, When: planned})) {
			w.then(drains...)
		}
		w.then(StepSpec{ID: "failover", Kind: StepFailover, Cluster: name, When: unplanned})
		w.then(StepSpec{ID: "switchover", Kind: StepSwitchover, Cluster: name}) // after a failover too: another than the wanted one may have won
		w.follow(name)
		serves[name] = w.last
		w.afterwards(cfg.Cluster(name), CheckLoss, CheckTimeline, CheckRows, CheckChecksums)
	}
	return w.steps
}

// follow leads clients to the new holder.
func (w *writer) follow(name string) {
	w.then(StepSpec{ID: "writable", Kind: StepWait, Cluster: name, Until: UntilWritable})
	resume := StepSpec{ID: "resume", Kind: StepDrain, Cluster: name, Action: DrainEnd, When: planned}
	for _, drains := range inTurn(w.config, w.each(resume)) {
		w.then(drains...)
	}
	// Nothing is paused after a failover, so these steps run in parallel. An endpoint that was lost
	// with its site must neither delay the others nor stop the plan.
	follow := StepSpec{ID: "follow", Kind: StepDrain, Cluster: name, Action: DrainEnd, When: unplanned, OnFailure: OnFailureContinue}
	w.then(w.each(follow)...)
}

// inTurn splits beginnings, or ends, of drains into those that come first and the rest. A pooler may stand before a balancer, and
// its clients see errors if it uses one that is drained: so it is drained first, and let go last.
func inTurn(cfg Config, drains []StepSpec) (turns [2][]StepSpec) {
	for _, s := range drains {
		turn, e := 1, cfg.RecoveryConfig().Endpoint(s.Endpoint)
		if pools := e != nil && e.Driver == DriverPgBouncer; pools == (s.Action == DrainBegin) {
			turn = 0
		}
		turns[turn] = append(turns[turn], s)
	}
	return turns
}

// afterwards measures, and makes the cluster whole again. It powers no old primary on: what only that one has may be wanted, and
// its rejoin would throw it away.
func (w *writer) afterwards(spec *cluster.ClusterSpec, checks ...string) {
	name, d := spec.Name, w.config.RecoveryConfig()
	sql := len(d.EndpointsOf(name, DriverPostgres)) > 0
	if !sql {
		checks = []string{CheckLoss}
	}
	if len(d.EndpointsOf(name, clientDrivers...)) > 0 { // bad news must not keep the backup from being taken
		w.then(StepSpec{ID: "verify", Kind: StepVerify, Cluster: name, Checks: checks, OnFailure: OnFailureContinue})
	}
	if w.config.TTLDifference(spec) > 0 {
		w.then(StepSpec{ID: "restore-ttl", Kind: StepDNS, Cluster: name, Action: DNSRestoreTTL, When: planned})
	}
	long := entry.Duration(time.Hour)
	last := []StepSpec{{ID: "standby", Kind: StepWait, Cluster: name, Until: UntilRejoined, Timeout: long, OnFailure: OnFailureContinue}}
	if sql {
		last = append(last, StepSpec{ID: "rejoin", Kind: StepVerify, Cluster: name, Checks: []string{CheckRejoin}, Timeout: long, OnFailure: OnFailureContinue})
	}
	for _, e := range d.EndpointsOf(name, DriverBackup) {
		last = append(last, StepSpec{ID: "backup", Kind: StepHook, Cluster: name, Command: CommandBackup, Host: e.Settings["host"], Timeout: 12 * long, OnFailure: OnFailureContinue})
	}
	w.then(last...)
}

// aftermath returns the steps that follow a move which no execution has made.
func aftermath(cfg Config, spec *cluster.ClusterSpec) []StepSpec {
	w := &writer{config: cfg, last: []string{NeedsStart}}
	w.follow(spec.Name)
	w.afterwards(spec, CheckLoss, CheckTimeline)
	return w.steps
}
