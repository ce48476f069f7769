package recovery

import (
	"slices"

	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
)

// An execution can wait for hours. It must stop when a permission that it rests on ends, or when a
// cluster gets a primary that the execution did not ask for (safety rule 12). Otherwise an approval
// for one outage could power off the member that has just ended that outage.

// Stop ends an execution that must not continue. Apply checks the reason again, and never rolls back:
// a rollback would move clusters in a situation that nobody has looked at.
type Stop struct {
	Execution uint64 `json:"execution"`
}

// CommandName implements entry.Command.
func (Stop) CommandName() string { return "execution-stop" }

func (tx Tx) stop(c Stop) {
	if e := tx.State.Execution(c.Execution); e != nil {
		tx.stopIfStale(e) // The reason may be gone, or another entry may have stopped it already.
	}
}

// stopIfStale stops an execution that must not continue, and returns the reason.
func (tx Tx) stopIfStale(e *Execution) *entry.Error {
	reason := tx.State.recheck(e)
	if reason != nil {
		e = e.copy()
		tx.halt(e, Stopped, reason.Cause())
		tx.settle(e)
	}
	return reason
}

// RecheckExecution returns the reason why the requests of a running execution must not start any
// more, or nil. It implements [cluster.Policy].
func (b *State) RecheckExecution(id uint64) *entry.Error {
	if e := b.Execution(id); e != nil && e.State == Running {
		return b.recheck(e)
	}
	return nil
}

// recheck returns the reason why an execution must not continue, or nil. An execution that only has
// to route clients, verify data or clean up always continues.
func (b *State) recheck(e *Execution) *entry.Error {
	continues := e.State == Running || e.FinalState == RolledBack
	if !continues || e.Mode == ModeAfterFailover || !slices.ContainsFunc(e.Steps, b.mayStillInterfere) {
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

// mayStillInterfere reports whether the step can still start something that affects a service.
func (b *State) mayStillInterfere(s *Step) bool {
	if s.Kind == StepHook { // A running hook may be waiting for its agent.
		return !s.HasEnded() && !s.aftercare()
	}
	switchesPower := s.Kind == StepFence && s.Undoes == ""
	interferes := s.ChangesPrimary() || switchesPower || s.is(StepDrain, DrainBegin)
	r := b.clusters.Request(s.Request)
	requestWaits := r != nil && r.Effect() == api.EffectPending
	return interferes && (s.State == Pending || requestWaits)
}

// recheckPermissions checks the author of an execution and everyone who approved one of its steps.
func (b *State) recheckPermissions(e *Execution) *entry.Error {
	people := b.clusters.AccessChecker
	if err := people.Reauthorize(e.Who.Principal, e.Credential, b.ExecutionPermissions(e)...); err != nil {
		return err
	}
	for _, s := range e.Steps {
		if len(s.Approvals) == 0 || s.ID == AlertAckStepID {
			continue
		}
		var needs []entry.RequiredPermission
		for _, name := range b.ClustersAffectedBy(e) {
			needs = append(needs, entry.RequiredPermission{Permission: entry.PermissionApprove, Cluster: name})
		}
		for _, a := range s.Approvals {
			if err := people.Reauthorize(a.Who.Principal, a.Credential, needs...); err != nil {
				return err
			}
		}
	}
	return nil
}

// ExecutionPermissions returns the permissions that the author of an execution must have: each step requires what
// its request would require alone. An execution without clusters requires a role without a scope.
func (b *State) ExecutionPermissions(e *Execution) (needs []entry.RequiredPermission) {
	if len(e.Targets) == 0 {
		needs = append(needs, entry.RequiredPermission{Permission: entry.PermissionSwitchover})
	}
	for _, a := range e.Targets {
		needs = append(needs, entry.RequiredPermission{Permission: entry.PermissionSwitchover, Cluster: a.Cluster})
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

// poweredHosts returns the hosts that the steps of an execution may power off or on.
func (b *State) poweredHosts(e *Execution) (hosts []string) {
	movedBefore := map[string]bool{}
	for _, s := range e.Steps {
		if s.Kind == StepFence {
			hosts = append(hosts, s.Host)
		}
		c := b.clusters.Cluster(s.Cluster)
		if c == nil || !s.ChangesPrimary() {
			continue
		}
		primaryIsKnown := c.Traits().SinglePrimary && !movedBefore[c.Name] && e.Target(c.Name).From != ""
		for _, m := range c.Spec.Members {
			mayBePrimary := !primaryIsKnown || m.Name == e.Target(c.Name).From
			if s.Kind == StepFailover && mayBePrimary {
				hosts = append(hosts, m.Host)
			}
		}
		for name := range b.clusters.AffectedClusterNames(c.Name, "") {
			movedBefore[name] = true
		}
	}
	slices.Sort(hosts)
	return slices.Compact(hosts)
}

// ClustersAffectedBy returns the sorted names of all clusters that an execution may affect. These are the
// clusters of its plan, the clusters that move with them, and those on the hosts that it switches.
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

// currentPrimaries returns the value for Execution.ExpectedEpochs that accepts the present situation.
func (b *State) currentPrimaries(e *Execution) (all []cluster.Precondition) {
	for _, name := range b.ClustersAffectedBy(e) {
		if c := b.clusters.Cluster(name); c != nil && c.Traits().SinglePrimary {
			all = append(all, b.clusters.PreconditionOf(c, ""))
		}
	}
	return all
}

// unexpectedPrimary describes the first cluster whose primary is not the one that the execution
// expects, or returns "".
func (b *State) unexpectedPrimary(e *Execution) message.Message {
	for _, want := range e.ExpectedEpochs {
		c := b.clusters.Cluster(want.Cluster)
		if c == nil {
			continue
		}
		replaced := c.Epoch > want.Epoch
		recovered := want.Role == cluster.RoleFailedPrimary && !c.LacksLivePrimary()
		switch {
		case e.wouldAcceptUnseenLoss(c, want):
			return message.New("change.primary-failed", "cluster", c.Name)
		case !replaced && !recovered, b.acceptsPrimary(e, c, want):
		case replaced:
			return message.New("change.new-primary",
				"cluster", c.Name, "old_epoch", want.Epoch, "epoch", c.Epoch)
		default:
			return message.New("change.member-recovered", "member", c.Primary, "cluster", c.Name)
		}
	}
	return message.None
}

// wouldAcceptUnseenLoss reports whether a pending step would accept the data loss of a failure that
// happened after the execution started.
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

// acceptsPrimary reports whether an execution can continue although the primary of a cluster changed.
func (b *State) acceptsPrimary(e *Execution, c *cluster.Cluster, want cluster.Precondition) bool {
	var nextMove *Step
	var runsHook, disruptsLater bool
	for _, s := range e.Steps {
		own := s.Cluster == c.Name
		switch {
		case s.State == Running && own && s.ChangesPrimary():
			return true
		case s.State == Running && own && s.Kind == StepHook:
			runsHook = true
		case s.State != Pending || !s.IsDisruptive():
		case own && nextMove == nil:
			nextMove, disruptsLater = s, true
		case b.willPowerOff(e, s, c.PrimaryHost) && !e.movesBefore(c.Name, s):
			return false
		default:
			disruptsLater = true
		}
	}
	switch {
	case e.Target(c.Name) == nil: // It only shares a host, and its new primary is not in danger.
		return true
	case nextMove != nil:
		return slices.Contains(b.wanted(e, c, nextMove.To), c.Primary)
	case runsHook && !disruptsLater: // The hook may have changed the primary on purpose.
		return true
	}
	return want.Role == cluster.RoleFailedPrimary && c.Epoch <= want.Epoch+1
}

// movesBefore reports whether a pending step moves a cluster before another step.
func (e *Execution) movesBefore(name string, later *Step) bool {
	return slices.ContainsFunc(e.Steps[:slices.Index(e.Steps, later)], func(s *Step) bool {
		return s.State == Pending && s.ChangesPrimary() && s.Cluster == name
	})
}

// willPowerOff reports whether a step would power off a host if it began now.
func (b *State) willPowerOff(e *Execution, s *Step, host string) bool {
	c := b.clusters.Cluster(s.Cluster)
	if s.Kind == StepFailover && c != nil {
		return c.PrimaryHost == host && !slices.Contains(b.wanted(e, c, s.To), c.Primary)
	}
	return s.is(StepFence, FenceOff) && s.Host == host
}

// expect records the highest epoch of a cluster that the execution accepts without further checks.
func (e *Execution) expect(name string, epoch uint64) {
	i := slices.IndexFunc(e.ExpectedEpochs, func(p cluster.Precondition) bool { return p.Cluster == name })
	if i >= 0 {
		e.ExpectedEpochs = slices.Clone(e.ExpectedEpochs)
		e.ExpectedEpochs[i] = cluster.Precondition{Cluster: name, Epoch: epoch, Role: cluster.RolePrimary}
	}
}

// expectEffect lets an execution accept the changes of primary that a step causes by beginning.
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
			e.expect(c.Name, c.Epoch+1)
		case moves:
			e.expect(c.Name, c.Epoch)
		}
	}
}

// expectOutcome corrects the expected epochs when a step that began has ended.
func (b *State) expectOutcome(e *Execution, s *Step) {
	if r := b.clusters.Request(s.Request); r != nil && r.Effect() == api.EffectNone {
		for c := range b.clusters.AffectedClusters(s.Cluster, s.FencedHost) {
			e.ExpectedEpochs = slices.Clone(e.ExpectedEpochs)
			for i, want := range e.ExpectedEpochs {
				if want.Cluster == c.Name && want.Epoch > c.Epoch {
					e.ExpectedEpochs[i] = b.clusters.PreconditionOf(c, "")
				}
			}
		}
		return
	}
	c := b.clusters.Cluster(s.Cluster)
	if c == nil || !s.Dispatched {
		return
	}
	disruptsLater := slices.ContainsFunc(e.Steps, func(o *Step) bool { return o.State == Pending && o.IsDisruptive() })
	switch {
	case s.ChangesPrimary() && c.Epoch > s.Epoch:
		e.expect(c.Name, c.Epoch)
	case s.Kind == StepHook && !disruptsLater && c.LacksLivePrimary():
		e.expect(c.Name, c.Epoch+1)
	case s.Kind == StepHook && !disruptsLater:
		e.expect(c.Name, c.Epoch)
	}
}
