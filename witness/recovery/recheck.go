package recovery

import (
	"slices"

	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
)

// An execution can wait for hours. It must stop when a permission that it depends on is lost, or
// when a cluster gets a primary that the execution did not ask for (safety rule 12 in
// docs/dev/architecture.md). Otherwise, an approval for one outage could power off the member that
// has just ended that outage.
//
// Changes of primary are detected by a cluster's epoch, which increases with every promotion.

// Stop ends an execution that must not continue. The state machine checks the reason again, and
// never rolls back: a rollback would change primaries in a situation that no operator has reviewed.
type Stop struct {
	Execution uint64 `json:"execution"`
}

// CommandName implements entry.Command.
func (Stop) CommandName() string { return "execution-stop" }

// applyStop applies a Stop command. It does nothing if the execution may continue after all.
func (tx Tx) applyStop(c Stop) {
	if e := tx.State.Execution(c.Execution); e != nil {
		tx.stopIfStale(e) // The reason may be gone, or another entry may have stopped it already.
	}
}

// stopIfStale stops an execution that must not continue, and returns the reason. It returns nil if
// the execution may continue.
func (tx Tx) stopIfStale(e *Execution) *entry.Error {
	reason := tx.State.checkCanContinue(e)
	if reason != nil {
		e = e.clone()
		tx.haltExecution(e, Stopped, reason.Cause())
		tx.advanceExecution(e)
	}
	return reason
}

// RecheckExecution returns the reason why the requests of a running execution must not start any
// more, or nil. It implements [cluster.Policy].
func (b *State) RecheckExecution(id uint64) *entry.Error {
	if e := b.Execution(id); e != nil && e.State == Running {
		return b.checkCanContinue(e)
	}
	return nil
}

// checkCanContinue returns an error if an execution must not continue, because a permission was
// lost or a primary changed unexpectedly. It applies to an execution that is running or rolling
// back. An execution that only has to route clients, verify data or clean up always continues.
func (b *State) checkCanContinue(e *Execution) *entry.Error {
	continues := e.State == Running || e.FinalState == RolledBack
	if !continues || e.Mode == ModeAfterFailover || !slices.ContainsFunc(e.Steps, b.mayStillDisrupt) {
		return nil
	}
	if e.State == Running { // The requests of a rollback check their own permissions.
		if err := b.recheckPermissions(e); err != nil {
			return entry.Refuse(err.Rule, message.New("execution.permission-lost", "cause", err.Cause()))
		}
	}
	if change := b.unexpectedPrimary(e); change != message.None {
		return entry.Refuse(cluster.RuleStale, message.New("execution.stale", "change", change))
	}
	return nil
}

// mayStillDisrupt reports whether a step can still start something that affects a service: a hook,
// a change of primary, a drain, a network fault, or a power action that is not an undo step. A step
// that has started still counts while its request waits and has had no effect yet.
func (b *State) mayStillDisrupt(s *Step) bool {
	if s.Kind == StepHook { // A running hook may be waiting for its agent.
		return !s.HasEnded() && !s.isFinalization()
	}
	if s.beginsNetworkFault() {
		return s.State == Pending
	}
	switchesPower := s.Kind == StepFence && s.Undoes == ""
	interferes := s.ChangesPrimary() || switchesPower || s.hasAction(StepDrain, DrainBegin)
	r := b.clusters.Request(s.Request)
	requestWaits := r != nil && r.Effect() == api.EffectPending
	return interferes && (s.State == Pending || requestWaits)
}

// recheckPermissions returns an error if the author of an execution, or any user who approved one
// of its steps, no longer has the required permissions.
func (b *State) recheckPermissions(execution *Execution) *entry.Error {
	access := b.clusters.AccessChecker
	authorNeeds := b.ExecutionPermissions(execution)
	if err := access.Reauthorize(execution.Who.Principal, execution.Credential, authorNeeds...); err != nil {
		return err
	}
	for _, step := range execution.Steps {
		if len(step.Approvals) == 0 || step.ID == AlertAckStepID {
			continue
		}
		var needs []entry.RequiredPermission
		for _, name := range b.ClustersAffectedBy(execution) {
			needs = append(needs, entry.RequiredPermission{Permission: entry.PermissionApprove, Cluster: name})
		}
		for _, approval := range step.Approvals {
			if err := access.Reauthorize(approval.Who.Principal, approval.Credential, needs...); err != nil {
				return err
			}
		}
	}
	return nil
}

// ExecutionPermissions returns the permissions that the author of an execution must have: each step
// requires what its request would require alone. An execution without clusters requires a role
// without a scope.
func (b *State) ExecutionPermissions(e *Execution) (needs []entry.RequiredPermission) {
	if len(e.Targets) == 0 {
		needs = append(needs, entry.RequiredPermission{Permission: entry.PermissionSwitchover})
	}
	for _, a := range e.Targets {
		needs = append(needs, entry.RequiredPermission{Permission: entry.PermissionSwitchover, Cluster: a.Cluster})
		// Overriding RuleBehind accepts data loss, which is as serious as confirming a power-off.
		if slices.Contains(e.Override, cluster.RuleBehind) {
			needs = append(needs, entry.RequiredPermission{Permission: entry.PermissionConfirmOff, Cluster: a.Cluster})
		}
	}
	for _, name := range b.RuleClusters(e.Override) {
		needs = append(needs, entry.RequiredPermission{Permission: entry.PermissionSwitchover, Cluster: name})
	}
	for _, host := range b.poweredHosts(e) {
		needs = append(needs, entry.RequiredPermission{Permission: entry.PermissionFence, Host: host})
	}
	return needs
}

// poweredHosts returns the sorted hosts that the steps of an execution may power off or on. A
// failover powers off the primary's host. If that primary cannot be predicted, the hosts of all
// members are included.
func (b *State) poweredHosts(execution *Execution) (hosts []string) {
	movedBefore := map[string]bool{}
	for _, step := range execution.Steps {
		// The witnesses may fence a host that a network fault has made unreachable.
		if step.Kind == StepFence || step.beginsNetworkFault() {
			hosts = append(hosts, step.Host)
		}
		c := b.clusters.Cluster(step.Cluster)
		if c == nil || !step.ChangesPrimary() {
			continue
		}
		primaryIsKnown := c.Traits().SinglePrimary && !movedBefore[c.Name] && execution.Target(c.Name).From != ""
		for _, member := range c.Spec.Members {
			mayBePrimary := !primaryIsKnown || member.Name == execution.Target(c.Name).From
			if step.Kind == StepFailover && mayBePrimary {
				hosts = append(hosts, member.Host)
			}
		}
		for name := range b.clusters.AffectedClusterNames(c.Name, "") {
			movedBefore[name] = true
		}
	}
	slices.Sort(hosts)
	return slices.Compact(hosts)
}

// ClustersAffectedBy returns the sorted names of all clusters that an execution may affect. These
// are the clusters of its plan, the clusters that are colocated with them, and the clusters on the
// hosts that it powers off or on.
func (b *State) ClustersAffectedBy(e *Execution) []string {
	names := e.Clusters()
	for _, a := range e.Targets {
		names = slices.AppendSeq(names, b.clusters.AffectedClusterNames(a.Cluster, ""))
	}
	for _, host := range b.poweredHosts(e) {
		names = slices.AppendSeq(names, b.clusters.AffectedClusterNames("", host))
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// currentPrimaries returns the value for Execution.ExpectedEpochs that accepts the present
// situation. For each affected cluster with a single primary, it has the epoch, and whether the
// primary is working or has failed. The value is recorded when an execution or its rollback starts,
// so that an unexpected change of primary stops the execution.
func (b *State) currentPrimaries(e *Execution) (all []cluster.Precondition) {
	for _, name := range b.ClustersAffectedBy(e) {
		if c := b.clusters.Cluster(name); c != nil && c.Traits().SinglePrimary {
			all = append(all, b.clusters.PreconditionOf(c, ""))
		}
	}
	return all
}

// initialPrimaries returns Execution.ExpectedEpochs for an execution from a start command. If a
// cluster outside the plan has had a promotion that the author did not see, the earlier epoch is
// kept. The execution then still stops before a later step powers the new primary off.
func (b *State) initialPrimaries(e *Execution) []cluster.Precondition {
	all := b.currentPrimaries(e)
	for _, seen := range e.ExpectedEpochs {
		i := slices.IndexFunc(all, func(p cluster.Precondition) bool { return p.Cluster == seen.Cluster })
		if i >= 0 && e.Target(seen.Cluster) == nil && seen.Epoch < all[i].Epoch {
			all[i] = seen
		}
	}
	return all
}

// unexpectedPrimary describes the first cluster whose primary is not the one that the execution
// expects, or returns message.None. A primary that had failed and has since recovered is also
// unexpected.
func (b *State) unexpectedPrimary(execution *Execution) message.Message {
	for _, expected := range execution.ExpectedEpochs {
		c := b.clusters.Cluster(expected.Cluster)
		if c == nil {
			continue
		}
		replaced := c.Epoch > expected.Epoch
		recovered := expected.Role == cluster.RoleFailedPrimary && !c.LacksLivePrimary()
		switch {
		case execution.wouldAcceptUnseenLoss(c, expected):
			return message.New("change.primary-failed", "cluster", c.Name)
		case !replaced && !recovered, b.acceptsPrimary(execution, c, expected):
		case replaced:
			return message.New("change.new-primary",
				"cluster", c.Name, "old_epoch", expected.Epoch, "epoch", c.Epoch)
		default:
			return message.New("change.member-recovered", "member", c.Primary, "cluster", c.Name)
		}
	}
	return message.None
}

// wouldAcceptUnseenLoss reports whether a pending step would accept the data loss of a failure that
// happened after the execution started. An execution accepts data loss by overriding
// cluster.RuleBehind. want is the cluster's epoch and role as the execution last saw them.
func (e *Execution) wouldAcceptUnseenLoss(c *cluster.Cluster, want cluster.Precondition) bool {
	failedSince := want.Role == cluster.RolePrimary && c.Epoch == want.Epoch && c.LacksLivePrimary()
	if !failedSince || !slices.Contains(e.Override, cluster.RuleBehind) {
		return false
	}
	for _, s := range e.Steps {
		if s.Cluster == c.Name && s.ChangesPrimary() && !s.HasEnded() {
			return s.State == Pending
		}
	}
	return false
}

// acceptsPrimary reports whether an execution can continue although the primary of a cluster has
// changed or recovered. expected is the cluster's epoch and role as the execution last saw them.
//
// Invariant: an execution never replaces or powers off a primary that its author did not know of.
func (b *State) acceptsPrimary(execution *Execution, c *cluster.Cluster, expected cluster.Precondition) bool {
	var nextChange *Step // This is the next pending disruptive step of the cluster.
	var runsHook, disruptsLater bool
	for _, step := range execution.Steps {
		isForCluster := step.Cluster == c.Name
		switch {
		case step.State == Running && isForCluster && step.ChangesPrimary():
			return true // The execution is changing this primary itself.
		case step.State == Running && isForCluster && step.Kind == StepHook:
			runsHook = true
		case step.State != Pending || !step.IsDisruptive():
		case isForCluster && nextChange == nil:
			nextChange = step
			disruptsLater = true
		case b.willPowerOff(execution, step, c.PrimaryHost) && !execution.changesPrimaryBefore(c.Name, step):
			return false // The step would power off the new primary.
		default:
			disruptsLater = true
		}
	}
	switch {
	case execution.Target(c.Name) == nil: // The cluster only shares a host, and its new primary is not in danger.
		return true
	case nextChange != nil: // The step has nothing to do if the new primary is one of its targets.
		return slices.Contains(b.acceptableMembers(execution, c, nextChange.To), c.Primary)
	case runsHook && !disruptsLater: // The hook may have changed the primary on purpose.
		return true
	}
	// If the primary had already failed, its recovery or one promotion is no surprise.
	return expected.Role == cluster.RoleFailedPrimary && c.Epoch <= expected.Epoch+1
}

// changesPrimaryBefore reports whether a pending step that is listed before the step later changes
// the primary of a cluster.
func (e *Execution) changesPrimaryBefore(name string, later *Step) bool {
	return slices.ContainsFunc(e.Steps[:slices.Index(e.Steps, later)], func(s *Step) bool {
		return s.State == Pending && s.ChangesPrimary() && s.Cluster == name
	})
}

// willPowerOff reports whether a step would power off a host if it began now.
func (b *State) willPowerOff(e *Execution, s *Step, host string) bool {
	c := b.clusters.Cluster(s.Cluster)
	if s.Kind == StepFailover && c != nil {
		return c.PrimaryHost == host && !slices.Contains(b.acceptableMembers(e, c, s.To), c.Primary)
	}
	return s.hasAction(StepFence, FenceOff) && s.Host == host
}

// expectEpoch records the highest epoch of a cluster that the execution accepts without further
// checks.
func (e *Execution) expectEpoch(name string, epoch uint64) {
	i := slices.IndexFunc(e.ExpectedEpochs, func(p cluster.Precondition) bool { return p.Cluster == name })
	if i >= 0 {
		e.ExpectedEpochs = slices.Clone(e.ExpectedEpochs)
		e.ExpectedEpochs[i] = cluster.Precondition{Cluster: name, Epoch: epoch, Role: cluster.RolePrimary}
	}
}

// expectEffect updates the expected epochs when a step starts, so that the promotions that the step
// causes do not stop its own execution. One promotion is expected for each cluster whose primary's
// host the step powers off. The same holds for the step's cluster and those that move with it, if
// the step has submitted a request or their primary is down.
func (b *State) expectEffect(e *Execution, s *Step) {
	if !s.IsDisruptive() {
		return
	}
	moved := slices.Collect(b.clusters.AffectedClusterNames(s.Cluster, ""))
	for c := range b.clusters.AffectedClusters(s.Cluster, s.FencedHost) {
		losesHost := s.FencedHost != "" && c.PrimaryHost == s.FencedHost
		moves := slices.Contains(moved, c.Name)
		switch {
		case losesHost, moves && (s.Request != 0 || c.LacksLivePrimary()):
			e.expectEpoch(c.Name, c.Epoch+1)
		case moves:
			e.expectEpoch(c.Name, c.Epoch)
		}
	}
}

// expectOutcome corrects the expected epochs when a step has ended. If the step's request had no
// effect, the promotions that were expected from it are no longer accepted. Otherwise, the
// execution accepts the primary that the step has produced. It also accepts any change by a hook,
// provided that no disruptive step is pending.
func (b *State) expectOutcome(execution *Execution, step *Step) {
	if request := b.clusters.Request(step.Request); request != nil && request.Effect() == api.EffectNone {
		for c := range b.clusters.AffectedClusters(step.Cluster, step.FencedHost) {
			execution.ExpectedEpochs = slices.Clone(execution.ExpectedEpochs)
			for i, want := range execution.ExpectedEpochs {
				if want.Cluster == c.Name && want.Epoch > c.Epoch {
					execution.ExpectedEpochs[i] = b.clusters.PreconditionOf(c, "")
				}
			}
		}
		return
	}
	c := b.clusters.Cluster(step.Cluster)
	if c == nil || !step.Dispatched {
		return
	}
	disruptsLater := slices.ContainsFunc(execution.Steps, func(other *Step) bool {
		return other.State == Pending && other.IsDisruptive()
	})
	switch {
	case step.ChangesPrimary() && c.Epoch > step.Epoch:
		execution.expectEpoch(c.Name, c.Epoch)
	case step.Kind == StepHook && !disruptsLater && c.LacksLivePrimary():
		execution.expectEpoch(c.Name, c.Epoch+1)
	case step.Kind == StepHook && !disruptsLater:
		execution.expectEpoch(c.Name, c.Epoch)
	}
}
