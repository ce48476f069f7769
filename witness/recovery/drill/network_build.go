package drill

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/recovery"
)

// These are the steps of a network drill that the Raft leader ends. A colon and the name of a
// cluster follow each prefix. A configured ID cannot contain a colon.
const (
	stepHold          = "hold"     // The step lasts as long as the fault.
	stepPrefixObserve = "observe:" // The witnesses must notice the partition.
	stepPrefixReturn  = "return:"  // The members on the hosts of the fault must work again.
)

// buildNetworkStart returns the command that starts a partition or delay drill. The execution covers
// every cluster that has a member on a host of the fault.
func (v View) buildNetworkStart(spec *Spec, who entry.Attribution) (Start, *entry.Error) {
	cfg, registry := v.DrillState.config, v.DrillState.clusters
	fault := &recovery.NetworkFault{Duration: spec.effectiveDuration(), Delay: time.Duration(spec.Delay)}
	if spec.Site != "" {
		fault.Hosts = spec.candidateHosts(cfg)
	} else {
		// Validation has already applied checkFaultHosts to each host that can run the primary.
		fault.Hosts = []string{registry.Cluster(spec.Cluster).PrimaryHost}
	}
	tested := clustersOnHosts(cfg.ServiceGraph(), fault.Hosts)
	if err := refuseProduction(cfg, tested); err != nil {
		return Start{}, err
	}
	for _, name := range tested {
		if spec.Kind == KindPartition && slices.Contains(fault.Hosts, registry.Cluster(name).PrimaryHost) {
			fault.Failovers = append(fault.Failovers, name)
		}
	}
	builder := &networkStepBuilder{config: cfg, spec: spec, fault: fault, tested: tested}
	execution, err := v.View.BuildExecution(recovery.StartRequest{
		Spec:  &recovery.PlanSpec{Name: spec.Name, Clusters: tested, Steps: builder.buildSteps()},
		Mode:  recovery.ModeDrill,
		Drill: spec.Name,
		Who:   who,
	})
	if err != nil {
		return Start{}, err
	}
	execution.Fault = fault
	start := recovery.StartCommand{Execution: *execution, Timeout: spec.EffectiveTimeout(), BuiltAt: v.Elapsed}
	return Start{Start: start, Subject: cmp.Or(spec.Site, fault.Hosts[0])}, nil
}

// networkStepBuilder builds the steps of a partition or delay drill.
type networkStepBuilder struct {
	config Config
	spec   *Spec
	fault  *recovery.NetworkFault
	tested []string // tested lists the clusters of the execution.
	steps  []recovery.StepSpec
}

// buildSteps returns the steps. No fault starts before every host has agreed to it. The drill then
// observes the fault, ends it, and waits until the clusters have recovered.
func (b *networkStepBuilder) buildSteps() []recovery.StepSpec {
	approved := b.addApproval([]string{recovery.NeedsStart})
	checked := b.addAgentSteps(api.FaultCheck, approved, 0)
	for _, name := range b.fault.Failovers {
		checked = append(checked,
			b.addStep(approved, recovery.StepSpec{ID: "ready:" + name, Kind: recovery.StepCheck, Cluster: name})...)
	}
	begun := b.addAgentSteps(api.FaultBegin, checked, 0)
	held := b.addStep(begun, recovery.StepSpec{
		ID:      stepHold,
		Kind:    recovery.StepDrill,
		Message: b.describeFault(),
		Timeout: b.longTimeout(),
	})
	var observed []string
	if b.spec.Kind == KindPartition {
		for _, name := range b.tested {
			observed = append(observed, b.addObservation(name, begun)...)
		}
	}
	// The agent on a fenced host can respond only after the host has booted.
	ended := b.addAgentSteps(api.FaultEnd, held, b.longTimeout())
	for _, name := range b.tested {
		b.addRecovery(name, slices.Concat(ended, observed))
	}
	return b.steps
}

// longTimeout returns a timeout with which a step never expires before the whole drill does.
func (b *networkStepBuilder) longTimeout() entry.Duration {
	return entry.Duration(2 * b.spec.EffectiveTimeout())
}

// describeFault returns the action of the drill as a phrase, for approvers and for the report.
func (b *networkStepBuilder) describeFault() string {
	hosts := textutil.JoinFirst(b.fault.Hosts, 5)
	if b.spec.Kind == KindDelay {
		return fmt.Sprintf("delay the packets from %s to the witnesses and the other members (delay %s, duration %s)",
			hosts, b.fault.Delay, b.fault.Duration)
	}
	return fmt.Sprintf("isolate %s from the witnesses and the other members for %s", hosts, b.fault.Duration)
}

// addStep adds a step that waits for the steps in needs, and returns its ID as a list.
func (b *networkStepBuilder) addStep(needs []string, step recovery.StepSpec) []string {
	step.Needs = needs
	b.steps = append(b.steps, step)
	return []string{step.ID}
}

// addApproval adds an approval step if a power-off in a tested cluster would need one, because the
// fault can lead to a power-off. It returns the steps that the next stage must wait for.
func (b *networkStepBuilder) addApproval(needs []string) []string {
	for _, name := range b.tested {
		if policy, wait := b.config.ApprovalPolicy(b.config.Cluster(name)); policy == cluster.ApprovalTwoPerson {
			return b.addStep(needs, recovery.StepSpec{
				ID:      "approve",
				Kind:    recovery.StepApprove,
				Message: b.describeFault(),
				Timeout: entry.Duration(wait),
			})
		}
	}
	return needs
}

// addAgentSteps adds a network step with the given action for each host of the fault, and returns
// their IDs. A timeout of 0 selects the default. An agent fetches its tasks by cluster, so each step
// names the drill's cluster, or else the first cluster on its host.
func (b *networkStepBuilder) addAgentSteps(action string, needs []string, timeout entry.Duration) (ids []string) {
	graph := b.config.ServiceGraph()
	for _, name := range b.fault.Hosts {
		ids = append(ids, b.addStep(needs, recovery.StepSpec{
			ID:      action + ":" + name,
			Kind:    recovery.StepNetwork,
			Action:  action,
			Cluster: cmp.Or(b.spec.Cluster, clustersOnHosts(graph, []string{name})[0]),
			Host:    name,
			Timeout: timeout,
		})...)
	}
	return ids
}

// addObservation adds the steps that confirm the effect of a partition on one cluster, and measure
// a failover. It returns the last of these steps.
func (b *networkStepBuilder) addObservation(name string, needs []string) []string {
	observe := recovery.StepSpec{
		ID:      stepPrefixObserve + name,
		Kind:    recovery.StepDrill,
		Cluster: name,
		Message: "wait until the witnesses lose contact with the isolated replicas of " + name,
		Timeout: b.longTimeout(),
	}
	if !slices.Contains(b.fault.Failovers, name) {
		return b.addStep(needs, observe)
	}
	observe.Message = "wait until " + name + " has failed over"
	last := b.addStep(b.addStep(needs, observe), recovery.StepSpec{
		ID:      "writable:" + name,
		Kind:    recovery.StepWait,
		Cluster: name,
		Until:   recovery.UntilWritable,
		Timeout: b.longTimeout(),
	})
	checks := recovery.FailoverChecks(b.config, name)
	if len(checks) == 0 {
		return last
	}
	return b.addStep(last, recovery.StepSpec{
		ID:        "verify:" + name,
		Kind:      recovery.StepVerify,
		Cluster:   name,
		Checks:    checks,
		OnFailure: recovery.OnFailureContinue,
	})
}

// addRecovery adds the steps that wait until a cluster has recovered from the fault.
func (b *networkStepBuilder) addRecovery(name string, needs []string) {
	last := b.addStep(needs, recovery.StepSpec{
		ID:      stepPrefixReturn + name,
		Kind:    recovery.StepDrill,
		Cluster: name,
		Message: "wait until the replicas of " + name + " have caught up after the drill's network fault",
		Timeout: b.longTimeout(),
	})
	// Patroni can report a running replica that receives no WAL, so the database is checked too.
	if len(b.config.RecoveryConfig().EndpointsOf(name, recovery.DriverPostgres)) > 0 {
		last = b.addStep(last, recovery.StepSpec{
			ID:      "rejoin:" + name,
			Kind:    recovery.StepVerify,
			Cluster: name,
			Checks:  []string{recovery.CheckRejoin},
			Timeout: b.longTimeout(),
		})
	}
	b.addStep(last, recovery.StepSpec{
		ID:      "protected:" + name,
		Kind:    recovery.StepWait,
		Cluster: name,
		Until:   recovery.UntilProtected,
		Timeout: b.longTimeout(),
	})
}
